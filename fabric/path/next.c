/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which parcel of a path goes out next.
 */
#include "path/parcel.h"

/* Whether its receiver might have to hold more small messages than it can, for some that were sent before and have not arrived. */
static bool is_far_ahead(const struct weft__path *path, uint32_t messages)
{
	const struct weft__parcel *oldest;

	if (weft_list_empty(&path->small_sent))
		return false;
	oldest = WEFT_CONTAINER_OF(path->small_sent.next, struct weft__parcel, in_sent);
	return path->small_sent_count + messages - oldest->sent_before > WEFT__PATH_HELD;
}

static bool is_held_back(const struct weft__parcel *parcel)
{
	return parcel->messages && weft_list_empty(&parcel->in_sent) &&
	       (is_far_ahead(parcel->path, parcel->messages) || weft__outgoing_holds_up(parcel));
}

/* What was lost so often that it waits behind those that may wait for it: the oldest small ones, or a chunk of a large one. */
static struct weft__parcel *left_behind(const struct weft__path *path, unsigned int queue)
{
	const struct weft_list *waiting = &path->waiting[queue];
	struct weft__parcel *parcel;

	if (!weft_list_empty(&path->small_sent)) {
		parcel = WEFT_CONTAINER_OF(path->small_sent.next, struct weft__parcel, in_sent);
		if (!weft_list_empty(&parcel->link))
			return parcel;
	}
	for (struct weft_list *at = waiting->next; path->chunks_behind && at != waiting; at = at->next) {
		parcel = WEFT_CONTAINER_OF(at, struct weft__parcel, link);
		if (parcel->is_chunk_behind)
			return parcel;
	}
	return NULL;
}

void weft__next_goes_first(struct weft__parcel *parcel)
{
	struct weft__path *path = parcel->path;

	parcel->sent_before = path->small_sent_count;
	path->small_sent_count += parcel->messages;
	weft_list_push_back(&path->small_sent, &parcel->in_sent);
}

/* None while its receiver might have to hold more than it can, unless that waits for what is left behind. */
static struct weft__parcel *take_waiting(struct weft__path *path, unsigned int queue)
{
	struct weft__parcel *parcel;

	if (weft_list_empty(&path->waiting[queue]) && path->open[queue])
		weft__parcel_shut(path, queue);
	if (weft_list_empty(&path->waiting[queue]))
		return NULL;
	parcel = WEFT_CONTAINER_OF(path->waiting[queue].next, struct weft__parcel, link);
	if (is_held_back(parcel))
		parcel = left_behind(path, queue);
	if (!parcel)
		return NULL;
	weft__parcel_take(parcel);
	if (parcel->messages && weft_list_empty(&parcel->in_sent))
		weft__next_goes_first(parcel);
	return parcel;
}

static struct weft__parcel *take_lost(struct weft__path *path, unsigned int queue)
{
	struct weft_list *first = weft_list_pop_front(&path->again[queue]);

	return first ? WEFT_CONTAINER_OF(first, struct weft__parcel, link) : NULL;
}

/* Small ones and chunks of large ones take turns, so that neither waits for all of the other. */
static struct weft__parcel *take_of_class(struct weft__path *path, enum weft_class class_)
{
	struct weft__parcel *parcel = take_lost(path, class_);

	if (parcel)
		return parcel;
	if (path->large_next && weft__outgoing_ready(path, class_) && (parcel = weft__outgoing_next(path, class_))) {
		path->large_next = false;
		return parcel;
	}
	path->large_next = true;
	parcel = take_waiting(path, class_);
	if (!parcel && weft__outgoing_ready(path, class_))
		parcel = weft__outgoing_next(path, class_);
	return parcel;
}

struct weft__parcel *weft__next_take(struct weft__path *path)
{
	struct weft__parcel *parcel = take_lost(path, WEFT__QUEUE_OWN);

	if (!parcel)
		parcel = take_waiting(path, WEFT__QUEUE_OWN);
	if (!parcel)
		parcel = take_of_class(path, WEFT_CLASS_EXPRESS);
	return parcel ? parcel : take_of_class(path, WEFT_CLASS_NORMAL);
}

/* Only where the path stands still: else small ones could keep the window full, and the chunk would never go. */
struct weft__parcel *weft__next_take_past(const struct weft__parcel *stuck, uint64_t now_ns)
{
	struct weft__path *path = stuck->path;

	if (stuck->queue != WEFT_CLASS_EXPRESS || !stuck->chunk_len_bytes ||
	    now_ns <= path->said_ns + 2 * path->recovery.smoothed_rtt_ns)
		return NULL;
	return take_waiting(path, WEFT_CLASS_EXPRESS);
}

void weft__next_put_back(struct weft__parcel *parcel)
{
	parcel->state = WEFT__PARCEL_WAITING;
	weft_list_push_front(&parcel->path->again[parcel->queue], &parcel->link);
}

static bool has_parcel(const struct weft__path *path, unsigned int queue)
{
	return !weft_list_empty(&path->again[queue]) || !weft_list_empty(&path->waiting[queue]) || path->open[queue];
}

bool weft__next_is_urgent(const struct weft__path *path)
{
	return has_parcel(path, WEFT__QUEUE_OWN) || has_parcel(path, WEFT_CLASS_EXPRESS);
}

bool weft__next_is_there(const struct weft__path *path)
{
	return weft__next_is_urgent(path) || has_parcel(path, WEFT_CLASS_NORMAL) ||
	       weft__outgoing_ready(path, WEFT_CLASS_EXPRESS) || weft__outgoing_ready(path, WEFT_CLASS_NORMAL);
}

bool weft__next_is_bulk(const struct weft__path *path)
{
	return weft__outgoing_ready(path, WEFT_CLASS_NORMAL) && !weft__outgoing_ready(path, WEFT_CLASS_EXPRESS) &&
	       !weft__next_is_urgent(path) && !has_parcel(path, WEFT_CLASS_NORMAL);
}

bool weft__next_is_free(const struct weft__path *path)
{
	return !path->outgoing_count && !weft__next_is_urgent(path) && !has_parcel(path, WEFT_CLASS_NORMAL) &&
	       !is_far_ahead(path, 1);
}

bool weft__next_lets_urgent_pass(const struct weft__path *path)
{
	return !weft__next_is_urgent(path) && !weft__outgoing_ready(path, WEFT_CLASS_EXPRESS) &&
	       !is_far_ahead(path, 1) && !weft__outgoing_is_far_behind(path, path->small_number + 1);
}
