/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A link: everything between one of our workers and one of a peer's. It has one path, the lanes that our senders opened on it,
 * and the lanes that the peer opened towards us. Each part of the struct names the file that owns it.
 */
#ifndef LINK_LINK_H
#define LINK_LINK_H

#include "context/context.h"
#include "link/lane.h"
#include "link/selector.h"

#define WEFT__LINK_FIRST_LANES 4 /* most links have no more */

enum weft__link_state {
	WEFT__LINK_CONNECTING,
	WEFT__LINK_UP,
	WEFT__LINK_FAILOVER, /* between two paths, see failover.h */
	WEFT__LINK_RETRYING, /* the connect failed, and a sender waits for the peer */
	WEFT__LINK_DORMANT,  /* closed because it was idle; the next send opens it */
	WEFT__LINK_DOWN,     /* ended; kept loans may still be read */
};

/* What a link has under the number of a lane. */
struct weft__lane_number {
	struct weft__tx_lane *tx;
	struct weft__rx_lane *rx;
	uint16_t replies; /* that found the ring full, to requests of the peer's lane; they may outlast it */
};

/* numbers.c, tx.c and rx.c: the lanes by number, and their control frames that are due. */
struct weft__link_lanes {
	struct weft__lane_number *numbers; /* first_numbers, until a lane beyond those is opened */
	uint16_t number_count;
	uint32_t next_generation;
	struct weft__lane_number first_numbers[WEFT__LINK_FIRST_LANES];
	struct weft_list tx_dirty, rx_dirty;
	uint64_t closes_due[WEFT_CLASS_COUNT]; /* a bit per lane number: a close is to follow its data */
};

/* connect.c: the attempt to connect. */
struct weft__link_connect {
	bool is_pending;                /* the outcome of a connect has yet to come */
	bool is_stale;                  /* and is of no use, because the link has gone dormant since */
	uint8_t candidate;              /* being tried; see struct weft__candidates */
	struct weft__ip_choice ip;      /* if the candidate is a host name */
	int16_t error;                  /* of the last attempt that failed; 0: none did */
	struct weft__connecting *entry; /* in the runner's table; NULL: the peer connected, or no memory */
	struct weft_work_item refused;  /* reports that the runner could not even start it */
	uint64_t retry_ns;
	struct weft_timer retry;
};

/* Progress of an idle close. Nothing is sent unless it is WEFT__AWAKE. */
enum weft__idle_state {
	WEFT__AWAKE,
	WEFT__IDLE_ASKED,   /* we asked */
	WEFT__IDLE_AGREED,  /* the peer asked, and may close the path */
	WEFT__IDLE_CLOSING, /* it said that it does */
	WEFT__IDLE_DUE,     /* the peer agreed: we close the path with this turn */
};

/* idle.c: the handshake that closes an idle link. */
struct weft__link_idle {
	uint8_t state;               /* enum weft__idle_state */
	uint8_t asked_classes;       /* in which the peer's request has arrived */
	uint8_t agreed_classes;      /* in which its consent to ours has */
	uint8_t tx_kind, tx_classes; /* the frame to send, and in which classes */
	bool wake_wanted;            /* something wants to send */
	bool is_extended;            /* the timeout is in its last part */
	uint32_t round, tx_round;
	uint32_t peer_round, peer_canceled_round;
	struct weft_timer timeout;    /* while we wait for the peer */
	uint64_t activity, active_ns; /* a sum that traffic changes, and when it last did */
};

/* promise.c: the link's share of the worker's loans. */
struct weft__link_promises {
	unsigned int waiting;        /* received messages that nothing has taken yet */
	unsigned int waiting_closed; /* of those: on lanes that are closed */
	unsigned int promised;       /* messages that have credit and may have to wait */
	uint16_t starved_count;      /* lanes that could not be given any credit */
	bool served;                 /* waiting or promised is not 0 */
};

/* channel/: what it has on the link. link/ only initializes and reads this. */
struct weft__link_users {
	struct weft_list senders;
	struct weft_list replies;                     /* that found the ring full */
	struct weft_list staged[WEFT_PRIORITY_COUNT]; /* lanes with staged operations, in round-robin order */
	struct weft__caller *caller;                  /* accounts for deferred requests; NULL unless the link is up */
	uint64_t kept_bytes;
	uint64_t release_by_ns; /* see awaits_release in reply_queue.c */
	uint16_t kept_loans;    /* received loans that the application keeps, at most WEFT__LOANS */
	uint16_t latest_count;  /* lanes with a WEFT_LATEST message that waits */
	uint16_t call_count;    /* deferred requests */
	uint16_t reply_count;
};

/* What a peer has proved. Events about the peer share it with the link, and may outlive that. Thread: the worker's. */
struct weft__peer_auth {
	unsigned int references;
	struct weft_auth auth;
};

struct weft__link {
	struct weft__context *context;
	struct weft_path *path;          /* NULL unless UP or DOWN */
	enum weft__link_state state;     /* changed only by weft__link_set_state */
	bool closing;                    /* ends as soon as nothing is pending */
	bool end_reported;               /* see pending.h */
	bool shunned;                    /* takes no new senders */
	bool is_placeholder;             /* see path_switch.h */
	struct weft__failover *failover; /* NULL: the link ends with its path */
	struct weft__link_metrics *metrics;
	struct weft__link_lanes lanes;
	struct weft__link_users users;
	struct weft__link_promises promises;
	struct weft__link_idle idle;
	struct weft__link_connect connect;

	struct weft_list in_context, in_busy;
	union {
		struct weft_hash_node by_name; /* until it is DOWN */
		struct weft_list in_ended;     /* from then on */
	};
	struct weft__link *held_for; /* of a placeholder: the link that will take its path */
	uint64_t token;              /* identifies the link to the peer on another path; 0: none yet */

	struct weft__path_metrics *path_metrics; /* NULL unless UP and sampled since */

	struct weft__selector selector;
	const char *peer_node, *peer_worker; /* the parts of peer; the second may be "" */
	uint64_t peer_incarnation;           /* 0: it was never up */
	struct weft__peer_auth *peer_auth;   /* of its last path; NULL: local or plain text */
	uint32_t peer_uid;         /* fixed for the link's life: the same name under another user is another peer */
	uint8_t peer_index;        /* of the peer's worker */
	uint8_t peer_worker_count; /* that take links; 0: the peer has not said */
	uint8_t peer_role;
	bool peer_reads_series : 1, peer_reads_trace : 1, peer_reads_tracestate : 1, peer_reads_deadlines : 1;
	bool had_tolerant_lane : 1, had_other_lane : 1; /* see pending.h */
	bool may_use_inbound : 1;                       /* a sender has set inbound_incarnation */
	bool is_peer_full : 1;                          /* the peer has refused it for its links_max */
	bool is_suspect : 1; /* the peer may have exited, so a failed connect ends unsent requests */
	bool is_probe;       /* see standby_probe.h */
	char peer[];         /* as senders name it: "NODE" or "NODE/WORKER" */
};

#define WEFT__PEER_BYTES (2 * WEFT_NAME_MAX + 2)

/* Who sent the hello, as senders name it. */
void weft__hello_peer(const struct weft__hello *hello, char peer[WEFT__PEER_BYTES]);

/* The peer's name in the address table. */
static inline const char *weft__link_address_key(const struct weft__link *link)
{
	return *link->selector.address_key ? link->selector.address_key : link->peer_node;
}

/* Where the link may find its peer, in the order of its worker's preference. Thread: any. */
struct weft__candidates weft__link_candidates(const struct weft__link *link);
/* The address of one of those candidates, from 1 on; false if it has been forgotten. Thread: any; locks. */
bool weft__link_address(const struct weft__link *link, unsigned int candidate, struct weft__address *out);

/* The lane with any number; NULL: none is open. */
static inline struct weft__tx_lane *weft__tx_lane_at(const struct weft__link *link, unsigned int id)
{
	return id < link->lanes.number_count ? link->lanes.numbers[id].tx : NULL;
}

static inline struct weft__rx_lane *weft__rx_lane_at(const struct weft__link *link, unsigned int id)
{
	return id < link->lanes.number_count ? link->lanes.numbers[id].rx : NULL;
}

/* ---- state.c ---- */

/* The only place where a link changes state. Keeps the worker's table and its count of open links in step. */
void weft__link_set_state(struct weft__link *link, enum weft__link_state state);

/* ---- link.c ---- */

/* The link to peer, made if there is none: -WEFT_ENOMEM, -WEFT_EAGAIN (the runner's mailbox is full). */
int weft__link_to(struct weft__context *context, const char *peer, const struct weft__selector *selector,
		  struct weft__link **out);
/* Gives the selector to an unused link that this incarnation of the peer has opened, unless another link has it already. */
void weft__link_claim_inbound(struct weft__context *context, const char *peer, uint64_t incarnation,
			      const struct weft__selector *selector);
/* Events of the driver. */
void weft__link_path_up(void *port_user, struct weft_path *path, const struct weft_hello *theirs, void *request);
void weft__link_connect_failed(void *port_user, void *request, int error, const char *why);
void weft__link_path_down(void *port_user, struct weft_path *path, enum weft_down_reason reason);
/* Whether the link on this path would survive its loss. */
bool weft__link_can_fail_over(const struct weft_path *path);
/* Ends the link, and the others to the same process, as if that had died. */
void weft__link_abort_peer(struct weft__link *link);
/* Whether the path's peer has the user and the credentials that the link's peer had, if it had a peer. */
bool weft__link_same_user(const struct weft__link *link, const struct weft_path *path);
/* Records what the peer of the link's new path has proved. False: no memory. */
bool weft__link_take_auth(struct weft__link *link);
/* Drops a reference. Accepts NULL. */
void weft__peer_auth_release(struct weft__peer_auth *auth);
/* A link that is up to the same peer and, if that is known, the same user. NULL: none. */
struct weft__link *weft__link_up_like(const struct weft__link *like);
/* The senders of a link that is not up go to one that is. */
void weft__link_merge(struct weft__link *from, struct weft__link *to);
/* The peer broke the protocol: counts it and ends the link. */
void weft__link_violation(struct weft__link *link, const char *what);
/* Closes the path of a link with nothing in flight, and makes it DORMANT. Its senders stay. */
void weft__link_rest(struct weft__link *link);
/* Something wants to send on a link that is dormant, or about to be. */
void weft__link_wake(struct weft__link *link);
/* Ends a link at once: lanes are lost, and nothing more is sent. weft__links_reap frees it. */
void weft__link_end(struct weft__link *link, int cause);

/* ---- numbers.c ---- */

/* Makes a slot for a lane number. False without memory. */
bool weft__link_make_number(struct weft__link *link, unsigned int id);
void weft__link_numbers_init(struct weft__link *link);
void weft__link_numbers_fini(struct weft__link *link);

#endif
