/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Waiting until accepted messages have reached their peers: on request (weft_flush), and before workers close.
 */
#include "channel/channel_private.h"

#include <string.h>
#include <unistd.h>
#include <weft/simulation.h>

/* An acknowledgement is no work that ends a turn's sleep for good, and several workers may share the thread. */
#define SLEEP_MAX_NS UINT64_C(1000000)
#define CATCH_UP_TURNS 64

static uint64_t now_of(const struct weft__station *station)
{
	return weft_clock_now(weft_worker_clock(station->worker));
}

/* NULL: nothing is pending. */
static const struct weft__link *first_pending(const struct weft__station *station)
{
	WEFT_LIST_FOR_EACH(at, &station->links)
		if (weft__link_pending_bytes(WEFT_CONTAINER_OF(at, struct weft__link, in_station)))
			return WEFT_CONTAINER_OF(at, struct weft__link, in_station);
	return NULL;
}

/* Runs what was posted, commits what WEFT_MORE held back, and hears of peers that are gone. */
static void catch_up(struct weft__station *station)
{
	for (unsigned int turns = 0; turns < CATCH_UP_TURNS && weft_worker_poll(station->worker); turns++)
		;
}

/* Turns the workers until nothing is pending on any. Those that are done still serve the others, which may send to them. */
static void drain(struct weft__station *const *stations, unsigned int count, uint64_t deadline_ns)
{
	for (;;) {
		struct weft__station *waiting = NULL;
		unsigned int done = 0;
		uint64_t now_ns;

		for (unsigned int i = 0; i < count; i++)
			done += stations[i] ? weft_worker_poll(stations[i]->worker) : 0;
		for (unsigned int i = 0; i < count && !waiting; i++)
			if (stations[i] && first_pending(stations[i]))
				waiting = stations[i];
		if (!waiting)
			return;
		now_ns = now_of(waiting);
		if (now_ns >= deadline_ns)
			return;
		if (!done)
			weft_worker_turn(waiting->worker,
					 deadline_ns - now_ns < SLEEP_MAX_NS ? deadline_ns : now_ns + SLEEP_MAX_NS);
	}
}

/* ---- closing ---- */

void weft__station_stop_accepting(struct weft__station *station)
{
	station->closing = true;
	WEFT_LIST_FOR_EACH(view, &station->views)
		WEFT_LIST_FOR_EACH(at, &WEFT_CONTAINER_OF(view, struct weft__view, in_station)->senders) {
			struct weft_sender *sender = WEFT_CONTAINER_OF(at, struct weft_sender, in_view);

			sender->quick = false;
			sender->opts.wait_for_peer = false; /* so a connect that fails ends the wait */
		}
}

void weft__stations_linger(struct weft_node *node, struct weft__station *const *stations, unsigned int count)
{
	uint64_t deadline_ns = weft_clock_now(weft_worker_clock(node->runner)) + node->opts.linger_ns;

	for (unsigned int i = 0; i < count; i++)
		if (stations[i]) {
			catch_up(stations[i]);
			weft__station_stop_accepting(stations[i]);
		}
	drain(stations, count, deadline_ns);
}

/* ---- weft_flush ---- */

struct flush {
	struct weft__station *station;
	struct weft_flush_result result;
};

static bool is_flushed(void *station)
{
	return !first_pending(station);
}

static int check_flushed(void *argument)
{
	return is_flushed(((struct flush *)argument)->station);
}

/* Fills in the result, and takes the worker's losses. Thread: owner. */
static int conclude(void *argument)
{
	struct flush *flush = argument;
	struct weft__station *station = flush->station;
	const struct weft__link *pending = first_pending(station);
	struct weft__loss *loss = &station->loss;

	WEFT_LIST_FOR_EACH(at, &station->links)
		flush->result.pending_bytes += weft__link_pending_bytes(
			WEFT_CONTAINER_OF(at, struct weft__link, in_station));
	flush->result.lost_bytes = loss->bytes;
	loss->bytes = 0;
	if (flush->result.lost_bytes)
		return weft_set_error(loss->cause,
				      "up to %llu bytes may not have arrived, the first of them at \"%s\": %s",
				      (unsigned long long)flush->result.lost_bytes, loss->peer,
				      weft_error_text(loss->cause));
	if (pending)
		return weft_set_error(WEFT_ETIMEDOUT,
				      "up to %llu bytes have not arrived yet, among them some for \"%s\": flush again",
				      (unsigned long long)flush->result.pending_bytes, pending->peer);
	return 0;
}

/* For a worker that has a thread of its own. */
static int flush_from_outside(struct flush *flush, uint64_t deadline_ns)
{
	struct weft_worker *worker = flush->station->worker;

	while (!weft__worker_call(worker, check_flushed, flush) && now_of(flush->station) < deadline_ns)
		usleep(SLEEP_MAX_NS / 1000);
	return weft__worker_call(worker, conclude, flush);
}

static int flush_station(struct flush *flush, uint64_t deadline_ns)
{
	struct weft__station *station = flush->station;
	struct weft_node *node = station->node;
	int rc = weft__node_fork_check(node);

	if (rc < 0)
		return rc;
	if (!node->simulation && station->index < node->own_count && !weft_worker_is_owner(station->worker))
		return flush_from_outside(flush, deadline_ns);
	rc = weft__station_check_thread(station, "weft_flush");
	if (rc < 0)
		return rc;
	if (weft_worker_in_callback(station->worker))
		return weft_set_error(WEFT_EINVAL,
				      "weft_flush cannot wait inside a callback: send with WEFT_DELIVERED");
	if (node->simulation) {
		weft_simulation_run(node->simulation, deadline_ns, is_flushed, station);
	} else {
		catch_up(station);
		drain(&station, 1, deadline_ns);
	}
	return conclude(flush);
}

int weft_flush(struct weft_worker *worker, uint64_t deadline_ns, struct weft_flush_result *result, size_t size)
{
	struct flush flush = {.station = weft__station_of(worker)};
	struct weft_error_scope scope;
	int rc;

	weft_error_scope_begin(&scope);
	rc = flush_station(&flush, deadline_ns);
	if (result) {
		memset(result, 0, size);
		memcpy(result, &flush.result, size < sizeof flush.result ? size : sizeof flush.result);
	}
	return weft_error_scope_end(&scope, rc);
}
