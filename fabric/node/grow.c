/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The memory of a station: the runner makes it, the worker adopts it.
 */
#include "node/node_private.h"

#include <weft/errors.h>

#define GROWING "more memory is being mapped: try again after a turn"
#define FIRST_MEMORY_BYTES ((size_t)1 << 20)
#define FIRST_NETWORK_MEMORY_BYTES ((size_t)6 << 20)
#define SEGMENT_HEAD_BYTES ((size_t)1 << 20) /* before its payload */

static int adopt(struct weft__station *station, const struct weft_segment *segment)
{
	size_t len_bytes = segment->len_bytes - SEGMENT_HEAD_BYTES;
	int rc = weft_pool_adopt(station->pool, segment);

	if (rc < 0)
		return rc;
	station->largest_bytes = len_bytes > station->largest_bytes ? len_bytes : station->largest_bytes;
	return 0;
}

static void grown(struct weft_worker *worker, const struct weft_message *message)
{
	struct weft__station *station = weft__station_of(worker);
	const struct weft_segment *segment = message->with.pointers[0];
	size_t refused_bytes = message->with.numbers[1];

	station->grow_asked = false;
	if (segment && adopt(station, segment) < 0)
		weft__node_degrade(station->node, 0, "memory is there but cannot be used: %s", weft_last_error());
	if (refused_bytes && refused_bytes < station->refused_bytes)
		station->refused_bytes = refused_bytes;
	station->unblock_ns = WEFT__UNBLOCK_FIRST_NS;
}

static void runner_grow(struct weft_worker *runner, const struct weft_message *message)
{
	struct weft__station *station = message->with.pointers[0];
	struct weft_message *answer = &station->grown.message;
	const struct weft_segment *segment = NULL;
	size_t best_bytes = message->with.numbers[1], least_bytes = message->with.numbers[2];
	int rc = weft__station_memory(station, best_bytes, &segment);

	(void)runner;
	*answer = (struct weft_message){.run = grown};
	if (rc == -WEFT_EQUOTA && least_bytes < best_bytes)
		rc = weft__station_memory(station, least_bytes, &segment);
	if (rc == 0)
		answer->with.pointers[0] = (void *)(uintptr_t)segment;
	else if (rc == -WEFT_EQUOTA)
		answer->with.numbers[1] = least_bytes; /* for good: nothing is ever taken from the limit */
	weft__mail_send(station, &station->grown);
}

int weft__station_grow(struct weft__station *station, size_t len_bytes)
{
	struct weft_message message = {.run = runner_grow};
	size_t wanted;

	if (len_bytes > station->largest_bytes && len_bytes >= station->refused_bytes)
		return weft_set_error(WEFT_ENOMEM,
				      "no memory for a message of %zu bytes: memory_max_bytes %zu of node \"%s\" "
				      "does not allow for it beside what is there already",
				      len_bytes, station->node->opts.memory_max_bytes, station->node->name);
	if (station->grow_asked)
		return weft_set_error_static(WEFT_EAGAIN, GROWING);
	wanted = weft_pool_wants(station->pool);
	/* A driver has looked already, or somebody wants more than there can be. */
	if (wanted < len_bytes || wanted >= station->refused_bytes)
		wanted = len_bytes;
	if (wanted >= station->refused_bytes)
		return weft_set_error_static(
			WEFT_EAGAIN, "all of memory_max_bytes is in use: try again when buffers have come back");
	message.with.pointers[0] = station;
	message.with.numbers[2] = wanted;
	/* Doubling: a small program stays small, a busy one soon has whole segments. */
	if (wanted < station->next_grow_bytes)
		wanted = station->next_grow_bytes;
	if (station->next_grow_bytes < (size_t)32 << 20)
		station->next_grow_bytes *= 2;
	message.with.numbers[1] = wanted;
	if (weft_worker_post(station->node->runner, &message) == 0)
		station->grow_asked = true;
	return weft_set_error_static(WEFT_EAGAIN, GROWING);
}

void weft__station_more_memory(void *port_user, size_t len_bytes)
{
	(void)weft__station_grow(port_user, len_bytes);
}

bool weft__station_is_short(const struct weft__station *station)
{
	return station->refused_bytes != SIZE_MAX && weft_pool_is_low(station->pool);
}

int weft__station_open_pool(struct weft__station *station)
{
	/* What comes over a network is put together in our own memory. */
	bool networked = station->node->rail_count > 1 || station->node->simulation;
	size_t first_bytes = networked ? FIRST_NETWORK_MEMORY_BYTES : FIRST_MEMORY_BYTES;
	const struct weft_segment *segment;
	struct weft_pool_opts opts;
	int rc;

	weft_pool_opts_init(&opts, sizeof opts);
	opts.remote_put_slots = 2; /* the least: its buffers are put by its own worker only */
	rc = weft_pool_open(&opts, &station->pool);
	if (rc == 0)
		rc = weft__station_memory(station, first_bytes, &segment);
	if (rc == 0)
		rc = adopt(station, segment);
	station->next_grow_bytes = first_bytes * 4;
	return rc;
}
