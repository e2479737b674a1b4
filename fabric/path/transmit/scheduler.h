/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A path's transmit queues, and which unit is sent next.
 */
#ifndef PATH_SCHEDULER_H
#define PATH_SCHEDULER_H

#include <weft/driver.h>
#include <weft/list.h>

struct weft__path;
struct weft__unit;

/* A queue per class, and one for control frames. Those go first: no receiver refuses them, and messages wait for them. */
#define WEFT__QUEUE_CONTROL WEFT_CLASS_COUNT
#define WEFT__QUEUES (WEFT_CLASS_COUNT + 1u)

struct weft__path_scheduler {
	struct weft_list waiting[WEFT__QUEUES];
	struct weft_list retransmit[WEFT__QUEUES]; /* lost units, in order of loss; they go before waiting */
	struct weft__unit *open[WEFT__QUEUES];     /* being filled; may be NULL */
	struct weft_list small_sent; /* unacknowledged units with small messages, in order of first transmission */
	uint32_t small_sent_count;   /* small messages sent so far */
	unsigned int chunks_behind;  /* units with is_chunk_behind */
	bool large_next[WEFT_CLASS_COUNT]; /* small messages and chunks alternate */
	bool filled_last[WEFT__QUEUES];    /* the last unit filled up, so the next gets a large buffer */
};

bool weft__scheduler_has_work(const struct weft__path *path);
/* Whether control frames or express messages are queued; they wait neither for pacing nor for bulk. */
bool weft__scheduler_has_urgent(const struct weft__path *path);
/* Whether only new chunks of the normal class are ready. */
bool weft__scheduler_has_only_bulk(const struct weft__path *path);
/* Whether a new small message would have nothing ahead of it. */
bool weft__scheduler_is_idle(const struct weft__path *path);
/* The same for an express message. */
bool weft__scheduler_admits_urgent(const struct weft__path *path);
/* Dequeues the next unit; NULL: none may be sent. */
struct weft__unit *weft__scheduler_next(struct weft__path *path);
/* A unit that may overtake one that was just requeued for lack of window, or NULL. */
struct weft__unit *weft__scheduler_bypass(const struct weft__unit *stuck, uint64_t now_ns);
/* Puts a unit that could not be sent back at the front of its queue. */
void weft__scheduler_requeue(struct weft__unit *unit);
/* Records the first transmission of a unit with small messages. */
void weft__scheduler_first_send(struct weft__unit *unit);
/* Whether more small messages could overflow the receiver's reorder queue, behind ones that are still unacknowledged. */
bool weft__scheduler_is_far_ahead(const struct weft__path *path, uint32_t messages);

#endif
