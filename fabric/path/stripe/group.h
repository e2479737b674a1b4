/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A group is what a primary path shares with the workers of its subflows: a ring of stripes for each direction. The receiver
 * numbers the striped messages, and that number is the sequence number of their stripes on every subflow.
 */
#ifndef PATH_STRIPE_GROUP_H
#define PATH_STRIPE_GROUP_H

#include "path/device.h"
#include "path/stripe/striping.h"

#include <weft_internal/external_buf.h>

#define WEFT__RX_STRIPES 64u
#define WEFT__TX_STRIPES (2 * WEFT__RX_STRIPES) /* the sender frees a slot later than the receiver */

enum weft__subflow_state { WEFT__SUBFLOW_CONNECTING, WEFT__SUBFLOW_UP, WEFT__SUBFLOW_DOWN };
enum weft__subflow_access { WEFT__ACCESS_FREE, WEFT__ACCESS_HELD, WEFT__ACCESS_REVOKED };

/* The primary fills a stripe in before it counts it. After that, an rx stripe changes only with the subflow's access. */
struct weft__tx_stripe {
	struct weft__external_buf external;
	struct weft__subflow *subflow;
	bool yields; /* to the primary's urgent messages */
};

struct weft__rx_stripe {
	struct weft__target target;
	uint64_t len_bytes;
	uint64_t written_bytes; /* gaps below it hold zeros, so that a move exposes no stale memory */
};

/* Its worker writes the atomics, and the primary reads them. Both take the access. */
struct weft__subflow {
	_Atomic enum weft__subflow_access access;
	_Atomic enum weft__subflow_state state;
	_Atomic uint32_t tx_done, rx_done; /* stripes that it has finished with */
	_Atomic uint64_t rx_done_ns;
	struct weft__stripe_group *group;
	struct weft__path_port *port; /* set once, before it is up */

	/* Private to its worker: */
	struct weft__path *path;
	struct weft_list in_port;
	unsigned int depth; /* of weft__subflow_enter */
	uint32_t tx_started;
	struct weft__external_buf empty;

	struct weft__tx_stripe tx[WEFT__TX_STRIPES];
	struct weft__rx_stripe rx[WEFT__RX_STRIPES];
};

struct weft__stripe_group {
	struct weft_list in_node;
	struct weft__path_port
		*port; /* the primary's; valid while the group is in the node's list, or an access is held */
	uint64_t token, peer_incarnation;
	struct weft_auth peer_auth;
	bool is_connector;
	_Atomic unsigned int refs;  /* the primary, and each subflow that is up */
	_Atomic unsigned int width; /* 0 until the connector has named it */
	_Atomic uint32_t tx_count,
		rx_count; /* the primary stores them with release, and the subflows load with acquire */
	/* Whether the primary waits for a subflow, and must be woken. See await_done() in messages.c. */
	_Atomic bool is_tx_awaited, is_rx_awaited;
	struct weft__subflow subflows[]; /* one fewer than the node's width */
};

/* Private to the primary's worker. It outlives its groups. */
struct weft__stripe_primary {
	struct weft__path *path;
	struct weft__stripe_group *group; /* may be NULL */
	struct weft_list in_port;
	struct weft_timer timer;
	unsigned int width;  /* 0 until all subflows are up */
	uint32_t generation; /* of the group */
	uint64_t opened_ns, used_ns, retry_ns, backoff_ns;
	bool is_placing; /* the last offer got a target */

	enum weft__stripe_rx_state {
		WEFT__STRIPES_IDLE,
		WEFT__STRIPES_WORKING, /* its own part of a message is incomplete */
		WEFT__STRIPES_WAITING, /* only subflows have parts left */
	} rx_state;
	uint64_t rx_state_ns;
	uint32_t rx_waited;  /* the newest message at that time */
	int64_t lag_ns;      /* by how much striping has been slower than one worker; negative if faster */
	uint64_t tx_wait_ns; /* since when a delivered message waits for a subflow to release it, or WEFT_NEVER */

	uint32_t tx_first, tx_next, rx_first, rx_next;
	struct weft__outgoing *tx[WEFT__TX_STRIPES];
	struct {
		struct weft__incoming *incoming; /* NULL: it is complete */
		uint64_t split_ns;
	} rx[WEFT__RX_STRIPES];
};

/* ---- group.c ---- */

/* A connector passes the width, and starts to connect. A listener passes 0. NULL: no memory. */
struct weft__stripe_group *weft__stripe_group_open(struct weft__path *path, uint64_t token, unsigned int width);
/* Revokes all access, has the subflows close, and drops the primary's reference. */
void weft__stripe_group_close(struct weft__stripe_group *group);
/* Has the workers of its subflows look for new stripes. */
void weft__stripe_group_wake(struct weft__stripe_group *group);
void weft__stripe_group_put(struct weft__stripe_group *group);
/* DOWN if any subflow is, and UP if all are. */
enum weft__subflow_state weft__stripe_group_state(const struct weft__stripe_group *group);
/* Waits for the other worker to finish its burst, which runs no handler. False: the access has been revoked. */
bool weft__subflow_acquire(struct weft__subflow *subflow, enum weft__subflow_access access);
void weft__subflow_release(struct weft__subflow *subflow);

/* ---- subflow.c ---- */

/* Starts new stripes, or closes the subflow if its access has been revoked. */
void weft__subflow_run(struct weft__subflow *subflow);
void weft__subflow_close(struct weft__subflow *subflow);
/* Its path is being freed. */
void weft__subflow_detach(struct weft__subflow *subflow);
/* The release function of a tx stripe. */
void weft__subflow_on_sent(struct weft__external_buf *external);

/* ---- messages.c ---- */

void weft__stripes_on_split(struct weft__stripe_primary *primary, const struct weft__frame *frame);
/* Completes what the subflows have finished, and updates lag_ns and tx_wait_ns. */
void weft__stripes_collect(struct weft__stripe_primary *primary);
/* After the group has closed. */
void weft__stripes_reclaim(struct weft__stripe_primary *primary);

#endif
