/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The memory of a station: the runner makes it, the worker adopts it.
 */
#include "node/node_private.h"

#include <stdio.h>
#include <weft/errors.h>
#include <weft/log.h>

#define GROWING "more memory is being mapped: try again after a turn"
#define FIRST_MEMORY_BYTES ((size_t)1 << 20)
#define FIRST_NETWORK_MEMORY_BYTES ((size_t)6 << 20)
#define SEGMENT_HEAD_BYTES ((size_t)1 << 20) /* before its payload */
#define RETRY_NS UINT64_C(50000000)          /* after the system has refused memory */
#define GIVE_UP_NS UINT64_C(500000000)       /* of such refusals, until callers get an error */
#define REFUSE_NS UINT64_C(2000000000)       /* and until a peer whose message does not fit is disconnected */

static int adopt(struct weft__station *station, const struct weft_segment *segment)
{
	size_t len_bytes = segment->len_bytes - SEGMENT_HEAD_BYTES;
	int rc = weft_pool_adopt(station->pool, segment);

	if (rc < 0)
		return rc;
	station->largest_bytes = len_bytes > station->largest_bytes ? len_bytes : station->largest_bytes;
	return 0;
}

static void note_failure(struct weft__station *station, size_t len_bytes)
{
	struct weft__grow_failure *failure = &station->grow_failure;
	struct weft_pool_stats pool;

	weft_pool_describe(station->pool, &pool);
	failure->last_ns = weft_worker_now(station->worker);
	/* While buffers that may be large enough come back, it is only backpressure. */
	if (!failure->len_bytes || (len_bytes <= station->largest_bytes && pool.puts != failure->puts))
		failure->first_ns = failure->last_ns;
	failure->len_bytes = len_bytes;
	failure->puts = pool.puts;
	failure->unseen = true;
	if (len_bytes > station->largest_bytes && failure->last_ns - failure->first_ns >= REFUSE_NS)
		weft_pool_refuse(station->pool, len_bytes);
	if (!failure->logged)
		weft_log(WEFT_LOG_ERROR, "node", "no more memory for messages: %s", failure->why);
	failure->logged = true;
}

static int report_failure(struct weft__grow_failure *failure, size_t len_bytes)
{
	failure->unseen = false;
	if (failure->last_ns - failure->first_ns < GIVE_UP_NS)
		return weft_set_error(WEFT_EAGAIN, "waiting for memory: %s", failure->why);
	return weft_set_error(WEFT_ENOMEM, "no memory for a message of %zu bytes: %s", len_bytes, failure->why);
}

/* On the worker. A segment that the pool lacks private memory for is kept for the next attempt. */
static bool try_adopt(struct weft__station *station, const struct weft_segment *segment)
{
	struct weft__grow_failure *failure = &station->grow_failure;
	struct weft_error_scope scope;

	weft_error_scope_begin(&scope);
	failure->segment = adopt(station, segment) < 0 ? segment : NULL;
	if (failure->segment)
		snprintf(failure->why, sizeof failure->why, "%s", weft_last_error());
	else if (segment->len_bytes > failure->len_bytes)
		failure->len_bytes = 0;
	weft_error_scope_end(&scope, 0);
	return !failure->segment;
}

static void grown(struct weft_worker *worker, const struct weft_message *message)
{
	struct weft__station *station = weft__station_of(worker);
	const struct weft_segment *segment = message->with.pointers[0];
	size_t least_bytes = message->with.numbers[1];
	bool over_quota = message->with.numbers[2];

	station->grow_asked = false;
	if (over_quota) { /* for good: nothing is ever taken from the limit */
		if (least_bytes && least_bytes < station->refused_bytes)
			station->refused_bytes = least_bytes;
	} else if (!segment || !try_adopt(station, segment)) {
		note_failure(station, least_bytes ? least_bytes : 1);
	}
	station->unblock_ns = WEFT__UNBLOCK_FIRST_NS;
}

static void runner_grow(struct weft_worker *runner, const struct weft_message *message)
{
	struct weft__station *station = message->with.pointers[0];
	struct weft__grow_failure *failure = &station->grow_failure;
	struct weft_message *answer = &station->grown.message;
	const struct weft_segment *segment = failure->segment;
	size_t best_bytes = message->with.numbers[1], least_bytes = message->with.numbers[2];
	int rc = segment ? 0 : weft__station_memory(station, best_bytes, &segment);

	(void)runner;
	/* A limit of the system may allow for half: segments are few, and each takes a descriptor. */
	while (rc < 0 && least_bytes < best_bytes) {
		best_bytes = rc == -WEFT_EQUOTA || best_bytes / 2 < least_bytes ? least_bytes : best_bytes / 2;
		rc = weft__station_memory(station, best_bytes, &segment);
	}
	if (rc < 0)
		snprintf(failure->why, sizeof failure->why, "%s", weft_last_error());
	*answer = (struct weft_message){.run = grown};
	answer->with.pointers[0] = (void *)(uintptr_t)segment;
	answer->with.numbers[1] = least_bytes;
	answer->with.numbers[2] = rc == -WEFT_EQUOTA;
	weft__mail_send(station, &station->grown);
}

int weft__station_grow(struct weft__station *station, size_t len_bytes)
{
	struct weft_message message = {.run = runner_grow};
	struct weft__grow_failure *failure = &station->grow_failure;
	size_t wanted;

	if (len_bytes > station->largest_bytes && len_bytes >= station->refused_bytes)
		return weft_set_error(WEFT_ENOMEM,
				      "no memory for a message of %zu bytes: memory_max_bytes %zu of node \"%s\" "
				      "does not allow for it beside what is there already",
				      len_bytes, station->node->opts.memory_max_bytes, station->node->name);
	if (station->grow_asked)
		return weft_set_error_static(WEFT_EAGAIN, GROWING);
	if (failure->len_bytes && len_bytes >= failure->len_bytes &&
	    (failure->unseen || weft_worker_now(station->worker) - failure->last_ns < RETRY_NS))
		return report_failure(failure, len_bytes);
	wanted = weft_pool_wants(station->pool);
	/* A driver has looked already, or somebody wants more than there can be. */
	if (wanted < len_bytes || wanted >= station->refused_bytes || failure->len_bytes)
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
	struct weft_error_scope scope;

	weft_error_scope_begin(&scope);
	(void)weft__station_grow(port_user, len_bytes);
	weft_error_scope_end(&scope, 0); /* no call of the application has failed */
}

bool weft__station_is_short(const struct weft__station *station)
{
	return (station->refused_bytes != SIZE_MAX || station->grow_failure.len_bytes) &&
	       weft_pool_is_low(station->pool);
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
