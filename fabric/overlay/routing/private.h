/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state of the router, which docs/internals/broadcast.md describes.
 *
 * Every frame carries its whole path, so relays keep no routes (forward.c). The source chooses the path (discovery.c) and
 * retransmits until the target acknowledges (transfer.c).
 */
#ifndef WEFT_OVERLAY_ROUTING_PRIVATE_H
#define WEFT_OVERLAY_ROUTING_PRIVATE_H

#include "overlay/message_log.h"
#include "overlay/router.h"
#include "overlay/throttle.h"

#include <weft/clock.h>
#include <weft/mesh.h>
#include <weft_internal/hash_table.h>

enum {
	ROUTING_DATA = OVERLAY_TYPES_ROUTING,
	ROUTING_ACK,
	ROUTING_PING,
	ROUTING_PONG,
	ROUTING_REQUEST, /* flooded; its path grows by each relay */
	ROUTING_REPLY,
	ROUTING_DATAGRAM, /* has no path */
	ROUTING_LINKS,    /* has no path either */
};

#define ROUTING_PATH_MAX (WEFT_OVERLAY_HOPS_MAX + 1)
#define ROUTING_FIELDS_BYTES (ROUTING_PATH_MAX * 8 + 64) /* room for any frame but for its payload */
#define ROUTING_WINDOW_BYTES OVERLAY_MIB
#define ROUTING_LINK_ROUNDS 3                /* of probing, for which a link-state path may be unknown or silent */
#define ROUTING_TIMEOUTS_MAX 4               /* in a row that are counted; each doubles the next */
#define ROUTING_IDLE_NS (10000 * OVERLAY_MS) /* until buffers and routes are freed */

/* From the source to the target, without a repeated member. */
struct weft__route_path {
	unsigned int count;
	uint64_t ids[ROUTING_PATH_MAX];
};

/* What all frames begin with. */
struct weft__route_header {
	uint64_t source_boot_id, target_boot_id;
	unsigned int position; /* of the frame's receiver in the path */
	struct weft__route_path path;
};

/* The body of PING and REQUEST, which PONG and REPLY echo. */
struct weft__route_probe {
	uint64_t sent_ns; /* on the source's clock */
	uint64_t latency_ns, load_ns;
};

/* Bytes, with the older ones counting less and less. */
struct weft__meter {
	uint64_t bytes, period;
};

/* Another process. The record outlives its death, so that numbering continues if it recovers. */
struct weft__route_peer {
	struct weft_hash_node by_process;
	struct weft_list link;
	uint64_t id, boot_id;
	uint64_t start;    /* the number of the first message to it */
	uint64_t sent;     /* of the next one, while there is no session */
	uint64_t expected; /* of the next message from it */
	uint64_t missed;   /* not yet reported */
	struct weft__meter relayed;
	struct weft__route_session *session;
};

/* What exists only while messages flow to or from a peer. */
struct weft__route_session {
	struct weft_list link, pings;
	struct weft__route_peer *peer;
	uint64_t idle_ns;

	struct weft__message_log unacked; /* times are those of acceptance */
	uint64_t next;                    /* to transmit */
	size_t congestion_window_bytes;
	uint64_t ack_delay_ns; /* smoothed, from accepting a message to its acknowledgement */
	uint64_t timeout_ns;   /* the route has failed unless the peer answers by then */
	uint64_t give_up_ns;
	uint64_t transmitted; /* messages before this one have been sent at least once */
	uint64_t undelivered; /* not yet reported */
	unsigned int timeouts;
	bool is_queued;  /* what is overdue is still queued on the direct link, so retransmitting it there is useless */
	bool is_blocked; /* the application waits for on_writable */
	bool is_gone;    /* pings are to fail */

	struct weft__route_path route; /* count 0: none */
	uint64_t route_cost_ns, route_rtt_ns, topology_version;
	uint64_t discover_ns, review_ns;
	unsigned int discoveries;  /* since the route was lost */
	uint64_t direct_until_ns;  /* all messages may open a link until then */
	uint64_t relayed_until_ns; /* all messages follow existing links until then */
	uint64_t path_deadline_ns; /* of the wait for a link-state path; 0: none is awaited */
	bool follows_links;        /* the route is such a path */
	bool is_reviewing;         /* the next PONG starts a search for a cheaper route */

	struct weft__route_path ack_route; /* the reverse of the last message's path */
	size_t unacked_received_bytes;
	uint64_t ack_ns;
};

struct weft__link_state {
	struct weft_hash_table by_id;
	struct weft_list records; /* in the order of their last changes */
	uint64_t change_count;
	struct weft__throttle batches;
	uint64_t sweep_ns, tree_expiry_ns;
	bool is_due, is_own_stale;
};

struct weft__router {
	struct weft__overlay_context *context;
	const struct weft__membership *membership;
	struct weft_hash_table peers, requests_by_key;
	struct weft_list peers_by_use, sessions;
	struct weft_list requests; /* seen lately, oldest first */
	struct weft_list queues;   /* of relayed frames that wait for a link */
	struct weft__link_state links;
	uint64_t deadline_ns;
	uint64_t start; /* above every number that a forgotten peer has seen */
	uint64_t avoided[WEFT_MESH_AVOIDED_MAX], avoided_until_ns; /* ids, or 0 */
	struct weft__meter relayed;
	size_t queue_allocated_bytes;
	unsigned int queue_count, ping_count, neighbour_count;
	bool is_stopped;
};

/* router.c */
void weft__router_wake_at(struct weft__router *router, uint64_t time_ns);
struct weft__route_peer *weft__router_find_peer(const struct weft__router *router, uint64_t id, uint64_t boot_id);
/* These find or create. NULL at the limit or without memory. */
struct weft__route_peer *weft__router_peer(struct weft__router *router, uint64_t id, uint64_t boot_id);
struct weft__route_session *weft__router_session(struct weft__router *router, uint64_t id, uint64_t boot_id);
/* The session for a call of the application. -WEFT_EUNREACHABLE, -WEFT_ENOMEM. */
int weft__router_connect(struct weft__router *router, uint64_t to, struct weft__route_session **out);

/* forward.c */
bool weft__route_contains(const struct weft__route_path *path, uint64_t id);
void weft__route_reverse(struct weft__route_path *reversed, const struct weft__route_path *path);
void weft__route_encode_header(struct weft__encoder *out, uint64_t source_boot_id, uint64_t target_boot_id,
			       const struct weft__route_path *path, unsigned int position);
/* False unless the path leads from the frame's sender to this member. */
bool weft__route_decode_header(const struct weft__router *router, struct weft__overlay_frame *frame,
			       struct weft__route_header *header);
/* As weft__overlay_emit, or -WEFT_EUNREACHABLE if the member is not in the table. */
int weft__route_emit(struct weft__router *router, uint64_t to, unsigned int type, const struct weft__encoder *fields,
		     const void *payload, size_t len_bytes);
/* Passes a frame on to the next member in its path. */
void weft__forward(struct weft__router *router, const struct weft__route_header *header, unsigned int type,
		   const void *body, size_t len_bytes);
/* What relaying to next would add to the cost of the source's route. */
uint64_t weft__forward_load_ns(struct weft__router *router, const struct weft__route_header *header, uint64_t next);
/* Sends one queued frame. False: there is none, or the link is full. */
bool weft__forward_resume(struct weft__router *router, uint64_t id);
void weft__forward_drop(struct weft__router *router, uint64_t id);
/* Frees the queues that have been idle since before time_ns. */
void weft__forward_expire(struct weft__router *router, uint64_t time_ns);

/* discovery.c */
bool weft__probe_decode(const struct weft__router *router, struct weft__overlay_frame *frame,
			struct weft__route_probe *probe);
void weft__probe_encode(struct weft__encoder *out, const struct weft__route_probe *probe);
/* Echoes a probe to its source. */
void weft__probe_answer(struct weft__router *router, const struct weft__route_header *header, unsigned int type,
			const struct weft__route_probe *probe);
/* Before a message or ping: says whether it is worth a link of its own. */
void weft__discovery_choose(struct weft__router *router, struct weft__route_session *session, bool may_connect);
/* Makes sure that the session has a route, or is looking for one. True if it has one. */
bool weft__discovery_prepare(struct weft__router *router, struct weft__route_session *session);
/* Drops the route. If it has failed, not even a direct link is used before it has answered. */
void weft__discovery_reset(struct weft__router *router, struct weft__route_session *session, bool has_failed);
void weft__discovery_search(struct weft__router *router, struct weft__route_session *session);
bool weft__discovery_receive_request(struct weft__router *router, struct weft__overlay_frame *frame,
				     const struct weft__route_header *header);
/* A PONG or REPLY has come back along path. */
void weft__discovery_answered(struct weft__router *router, struct weft__route_session *session, unsigned int type,
			      const struct weft__route_path *path, const struct weft__route_probe *probe);
/* Forgets the requests that were seen before time_ns. */
void weft__discovery_expire(struct weft__router *router, uint64_t time_ns);

/* link_state.c */
/* This member's links have changed. */
void weft__link_state_changed(struct weft__router *router);
bool weft__link_state_receive(struct weft__router *router, struct weft__overlay_frame *frame);
void weft__link_state_tick(struct weft__router *router);
/* The shortest path over existing links. False: none is known. */
bool weft__link_state_path(struct weft__router *router, uint64_t to, struct weft__route_path *out);
void weft__link_state_close(struct weft__router *router);

/* datagram.c */
bool weft__datagram_receive(struct weft__router *router, struct weft__overlay_frame *frame);

/* ping.c */
void weft__ping_send(struct weft__router *router, struct weft__route_session *session);
/* PING, PONG or REPLY. */
bool weft__ping_receive(struct weft__router *router, struct weft__overlay_frame *frame,
			const struct weft__route_header *header);
void weft__ping_tick(struct weft__router *router, struct weft__route_session *session);
void weft__ping_free_all(struct weft__router *router, struct weft__route_session *session);

/* transfer.c */
/* DATA or ACK. */
bool weft__transfer_receive(struct weft__router *router, struct weft__overlay_frame *frame,
			    const struct weft__route_header *header);
/* Transmits one message. False: there is none, no route or no room. */
bool weft__transfer_step(struct weft__router *router, struct weft__route_session *session);
/* Sends all that is unanswered, on a new route. */
void weft__transfer_restart(struct weft__router *router, struct weft__route_session *session);
/* Starts the timeout if an answer is owed and it is not running; stops it if none is owed. */
void weft__transfer_watch(struct weft__router *router, struct weft__route_session *session);
void weft__transfer_give_up(struct weft__router *router, struct weft__route_session *session);
void weft__transfer_tick(struct weft__router *router, struct weft__route_session *session);

/* Whether the peer owes an acknowledgement or a PONG. */
static inline bool weft__session_is_waiting(const struct weft__route_session *session)
{
	return !weft__log_is_empty(&session->unacked) || !weft_list_empty(&session->pings);
}

/* Whether silence is put down to overload. A search or a handshake for every late message would make that permanent. */
static inline bool weft__session_is_patient(const struct weft__router *router,
					    const struct weft__route_session *session)
{
	return session->timeouts < ROUTING_TIMEOUTS_MAX && weft__membership_is_overloaded(router->membership);
}

static inline bool weft__route_is_at_target(const struct weft__route_header *header)
{
	return header->position == header->path.count - 1;
}

#endif
