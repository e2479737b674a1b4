/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The terms of the overlay: members, their states, messages and settings. weft/mesh.h runs the overlay on real nodes and
 * weft/overlay_sim.h in a simulator, with the same protocol code. See docs/operate/cluster.md.
 */
#ifndef WEFT_OVERLAY_H
#define WEFT_OVERLAY_H

#include <weft/api.h>

WEFT_BEGIN_DECLS

#define WEFT_OVERLAY_MEMBERS_MAX 16384
#define WEFT_OVERLAY_MESSAGE_MAX 61440  /* bytes of payload */
#define WEFT_OVERLAY_TOPOLOGY_MAX 32768 /* bytes of a topology's text */
#define WEFT_OVERLAY_HOPS_MAX 64
#define WEFT_OVERLAY_SERVICES 16 /* 0 to 7 are weft's own */

enum weft_overlay_state {
	WEFT_OVERLAY_ALIVE,
	WEFT_OVERLAY_SUSPECT, /* it does not answer, and will be declared dead unless it refutes that */
	WEFT_OVERLAY_DEAD,
	WEFT_OVERLAY_LEFT,
};

/* Why a member is in its state. */
enum weft_overlay_reason {
	WEFT_OVERLAY_JOINED,
	WEFT_OVERLAY_RESTARTED,    /* a new process has its name */
	WEFT_OVERLAY_UNRESPONSIVE, /* direct and indirect probes failed */
	WEFT_OVERLAY_REFUTED,      /* it answered a suspicion */
	WEFT_OVERLAY_TIMED_OUT,    /* it did not answer a suspicion */
	WEFT_OVERLAY_RECOVERED,    /* it came back after being declared dead */
	WEFT_OVERLAY_SHUT_DOWN,    /* it left gracefully */
	WEFT_OVERLAY_DAMPED,       /* as recovered, but it flaps, so others relay little through it */
	WEFT_OVERLAY_EXPIRED,      /* it has been dead or gone for so long that it is removed from the table */
};

/* Return "alive", "suspect", "dead", "left"; and "joined", "timed-out" and so on; or "?". The strings are static.
 * Thread: any. */
WEFT_API const char *weft_overlay_state_name(enum weft_overlay_state state);
WEFT_API const char *weft_overlay_reason_name(enum weft_overlay_reason reason);
/* Returns the id of the member with this name, the same on every host, never 0. Borrows its arguments. Thread: any. */
WEFT_API uint64_t weft_overlay_id(const char *name);

/* Read-only, and borrowed for the callback that gets it. Fields may be added at the end. */
struct weft_overlay_member {
	uint64_t id;
	const char *name;
	const char *addresses; /* "NET:ADDRESS+..."; "" if it is reachable only on its own host */
	const char *zone;
	uint64_t boot_id;     /* differs for each process that has had the name */
	uint32_t incarnation; /* raised by the member itself; of two reports about it the higher one wins */
	enum weft_overlay_state state;
	enum weft_overlay_reason reason;
	bool is_neighbour; /* of the member that reports it */
	uint64_t rtt_ns;   /* to a neighbour; 0: unknown */
};
typedef void weft_overlay_member_fn(const struct weft_overlay_member *member, void *user);

/* Read-only, and borrowed for the callback that gets it. Fields may be added at the end. */
struct weft_overlay_message {
	uint64_t origin; /* the member's id */
	uint64_t origin_boot_id;
	unsigned int service;
	bool is_broadcast;
	uint64_t missed; /* messages from the origin, of any service, that were lost for good just before this one */
	const void *data;
	size_t len_bytes;
};
typedef void weft_overlay_message_fn(const struct weft_overlay_message *message, void *user);

/* The result of a ping. Read-only, and borrowed for the callback that gets it. Fields may be added at the end. */
struct weft_overlay_route {
	uint64_t target;
	uint64_t cookie; /* as given to the ping */
	int status;      /* 0, -WEFT_EUNREACHABLE or -WEFT_ETIMEDOUT */
	uint64_t rtt_ns;
	unsigned int hop_count;
	const uint64_t *hops; /* the ids of the relays, then the target's */
};
typedef void weft_overlay_route_fn(const struct weft_overlay_route *route, void *user);

/* Counters since the member started. Fields may be added at the end. */
struct weft_overlay_stats {
	uint64_t sent_messages, sent_bytes; /* to other members, of all kinds */
	uint64_t received_messages, received_bytes;
	uint64_t malformed; /* dropped: they could not be decoded */
	uint64_t foreign;   /* dropped: from another cluster, or from another user on this host */
	uint64_t suspicions, refutations;
	uint64_t broadcasts_delivered, broadcasts_duplicate, broadcasts_repaired, broadcasts_missed;
	uint64_t relayed, route_discoveries, retransmitted, undelivered;
};

/* Checks the text of a topology: "mesh", "hyparview", "client-server:SERVER,..." or "static:A+B,B+C,...". Borrows
 * its arguments. Errors: -WEFT_EINVAL; the last error says why. Thread: any. */
WEFT_API int weft_overlay_topology_check(const char *topology);

WEFT_END_DECLS

#endif
