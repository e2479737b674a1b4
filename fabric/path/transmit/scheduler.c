/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Strict priority: control frames, express, normal. Within a queue, retransmissions go first.
 */
#include "path/transmit/scheduler.h"

#include "path/path_private.h"

bool weft__scheduler_is_far_ahead(const struct weft__path *path, uint32_t messages)
{
	const struct weft__unit *oldest;

	if (weft_list_empty(&path->scheduler.small_sent))
		return false;
	oldest = WEFT_CONTAINER_OF(path->scheduler.small_sent.next, struct weft__unit, in_sent);
	return path->scheduler.small_sent_count + messages - oldest->sent_before > WEFT__PATH_HELD;
}

static bool is_held_back(const struct weft__unit *unit)
{
	return unit->messages && weft_list_empty(&unit->in_sent) &&
	       (weft__scheduler_is_far_ahead(unit->path, unit->messages) || weft__outgoing_holds_up(unit));
}

/*
 * A unit that was lost so often that it is queued behind units that depend on it: the oldest small messages, or a
 * chunk.
 */
static struct weft__unit *left_behind(const struct weft__path *path, unsigned int queue)
{
	const struct weft_list *waiting = &path->scheduler.waiting[queue];
	struct weft__unit *unit;

	if (!weft_list_empty(&path->scheduler.small_sent)) {
		unit = WEFT_CONTAINER_OF(path->scheduler.small_sent.next, struct weft__unit, in_sent);
		if (!weft_list_empty(&unit->link))
			return unit;
	}
	for (struct weft_list *at = waiting->next; path->scheduler.chunks_behind && at != waiting; at = at->next) {
		unit = WEFT_CONTAINER_OF(at, struct weft__unit, link);
		if (unit->is_chunk_behind)
			return unit;
	}
	return NULL;
}

void weft__scheduler_first_send(struct weft__unit *unit)
{
	struct weft__path *path = unit->path;

	unit->sent_before = path->scheduler.small_sent_count;
	path->scheduler.small_sent_count += unit->messages;
	weft_list_push_back(&path->scheduler.small_sent, &unit->in_sent);
}

/* While the receiver's reorder queue could overflow, only a unit that it is waiting for. */
static struct weft__unit *take_waiting(struct weft__path *path, unsigned int queue)
{
	struct weft__unit *unit;

	if (weft_list_empty(&path->scheduler.waiting[queue]) && path->scheduler.open[queue])
		weft__unit_finish(path, queue);
	if (weft_list_empty(&path->scheduler.waiting[queue]))
		return NULL;
	unit = WEFT_CONTAINER_OF(path->scheduler.waiting[queue].next, struct weft__unit, link);
	if (is_held_back(unit))
		unit = left_behind(path, queue);
	if (!unit)
		return NULL;
	weft__unit_dequeue(unit);
	if (unit->messages && weft_list_empty(&unit->in_sent))
		weft__scheduler_first_send(unit);
	return unit;
}

static struct weft__unit *take_retransmission(struct weft__path *path, unsigned int queue)
{
	struct weft_list *first = weft_list_pop_front(&path->scheduler.retransmit[queue]);

	return first ? WEFT_CONTAINER_OF(first, struct weft__unit, link) : NULL;
}

/* Small ones and chunks of large ones take turns, so that neither waits for all of the other. */
static struct weft__unit *take_of_class(struct weft__path *path, enum weft_class class_)
{
	struct weft__unit *unit = take_retransmission(path, class_);

	if (unit)
		return unit;
	if (path->scheduler.large_next[class_] && weft__outgoing_ready(path, class_) &&
	    (unit = weft__outgoing_next(path, class_))) {
		path->scheduler.large_next[class_] = false;
		return unit;
	}
	path->scheduler.large_next[class_] = true;
	unit = take_waiting(path, class_);
	if (!unit && weft__outgoing_ready(path, class_))
		unit = weft__outgoing_next(path, class_);
	return unit;
}

struct weft__unit *weft__scheduler_next(struct weft__path *path)
{
	struct weft__unit *unit = take_retransmission(path, WEFT__QUEUE_CONTROL);

	if (!unit)
		unit = take_waiting(path, WEFT__QUEUE_CONTROL);
	if (!unit)
		unit = take_of_class(path, WEFT_CLASS_EXPRESS);
	return unit ? unit : take_of_class(path, WEFT_CLASS_NORMAL);
}

/* Only if the path has stalled: otherwise small messages could keep the window full, and starve the chunk. */
struct weft__unit *weft__scheduler_bypass(const struct weft__unit *stuck, uint64_t now_ns)
{
	struct weft__path *path = stuck->path;

	if (stuck->queue != WEFT_CLASS_EXPRESS || !stuck->chunk_len_bytes ||
	    now_ns <= path->lifecycle.last_tx_ns + 2 * path->recovery.smoothed_rtt_ns)
		return NULL;
	return take_waiting(path, WEFT_CLASS_EXPRESS);
}

void weft__scheduler_requeue(struct weft__unit *unit)
{
	unit->state = WEFT__UNIT_WAITING;
	weft_list_push_front(&unit->path->scheduler.retransmit[unit->queue], &unit->link);
}

static bool has_unit(const struct weft__path *path, unsigned int queue)
{
	return !weft_list_empty(&path->scheduler.retransmit[queue]) ||
	       !weft_list_empty(&path->scheduler.waiting[queue]) || path->scheduler.open[queue];
}

bool weft__scheduler_has_urgent(const struct weft__path *path)
{
	return has_unit(path, WEFT__QUEUE_CONTROL) || has_unit(path, WEFT_CLASS_EXPRESS);
}

bool weft__scheduler_has_work(const struct weft__path *path)
{
	return weft__scheduler_has_urgent(path) || has_unit(path, WEFT_CLASS_NORMAL) ||
	       weft__outgoing_ready(path, WEFT_CLASS_EXPRESS) || weft__outgoing_ready(path, WEFT_CLASS_NORMAL);
}

bool weft__path_has_unsent(struct weft_path *base)
{
	const struct weft__path *path = weft__path_of(base);

	if (path->fast.is_clear)
		return false;
	if (path->outgoing.queued_count || weft__scheduler_has_work(path))
		return true;
	WEFT_LIST_FOR_EACH(at, &path->outgoing.streams)
		if (!weft_list_empty(&WEFT_CONTAINER_OF(at, struct weft__tx_stream, link)->ungranted))
			return true;
	return false;
}

bool weft__scheduler_has_only_bulk(const struct weft__path *path)
{
	return weft__outgoing_ready(path, WEFT_CLASS_NORMAL) && !weft__outgoing_ready(path, WEFT_CLASS_EXPRESS) &&
	       !weft__scheduler_has_urgent(path) && !has_unit(path, WEFT_CLASS_NORMAL);
}

bool weft__scheduler_is_idle(const struct weft__path *path)
{
	return !path->outgoing.count && !weft__scheduler_has_urgent(path) && !has_unit(path, WEFT_CLASS_NORMAL) &&
	       !weft__scheduler_is_far_ahead(path, 1);
}

bool weft__scheduler_admits_urgent(const struct weft__path *path)
{
	return !weft__scheduler_has_urgent(path) && !weft__outgoing_ready(path, WEFT_CLASS_EXPRESS) &&
	       !weft__scheduler_is_far_ahead(path, 1) &&
	       !weft__outgoing_is_far_behind(path, path->units.small_number + 1);
}
