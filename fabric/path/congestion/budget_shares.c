/* SPDX-License-Identifier: Apache-2.0 */
/* Counts what a receiver has granted, and divides the budget (budget.c) and its receive capacity among the senders. */
#include "path/congestion/budget_private.h"

#include <sys/param.h>

#define CAPACITY_STEPS 12u
#define CROWDED_NS UINT64_C(10000000000)

/* ---- accounting ---- */

/* What its sender may send and has not; 0 for a slow one. */
static uint64_t expected(const struct weft__incoming *incoming)
{
	return incoming->slow ? 0 : incoming->told_bytes - incoming->received_bytes;
}

/* Adds all that a long path is expected to bring to the exempt bytes, or removes it. */
static void count_exempt(struct weft__path *path, bool it_does)
{
	uint64_t bytes;

	if (WEFT_LIKELY(!path->budget.is_exempt))
		return;
	bytes = path->budget.granted_bytes + smaller(path->budget.ungranted_bytes, WEFT__UNSCHEDULED_BYTES);
	weft__path_port(path)->budget.exempt_bytes += it_does ? bytes : -bytes;
	path->source->exempt_bytes += it_does ? bytes : -bytes;
}

/*
 * Adds the message to the totals, or removes it. A path's ungranted bytes count up to the allowance, however much it
 * announces.
 */
static void count(struct weft__incoming *incoming, bool it_does)
{
	struct weft__path *path = incoming->path;
	struct weft__path_port *port = weft__path_port(path);
	uint64_t bytes = expected(incoming), before = smaller(path->budget.ungranted_bytes, WEFT__UNSCHEDULED_BYTES);
	uint64_t open_bytes = incoming->told_bytes - incoming->received_bytes;

	WEFT_DASSERT(incoming->received_bytes <= incoming->told_bytes && incoming->told_bytes <= incoming->total_bytes);
	count_exempt(path, false);
	/* The RTT can change at any time, so bytes are removed as they were added. */
	if (it_does)
		path->budget.is_exempt = incoming->is_exempt = weft__rtt_is_long(&path->recovery);
	if (incoming->slow && !incoming->is_exempt)
		port->budget.slow_bytes += it_does ? open_bytes : -open_bytes;
	if (!incoming->granted) {
		path->budget.ungranted_bytes += it_does ? (uint32_t)bytes : -(uint32_t)bytes;
		bytes = smaller(path->budget.ungranted_bytes, WEFT__UNSCHEDULED_BYTES);
		bytes = it_does ? bytes - before : before - bytes;
	} else {
		path->budget.granted_bytes += it_does ? (uint32_t)bytes : -(uint32_t)bytes;
	}
	WEFT_DASSERT(it_does || bytes <= path->source->expected_bytes);
	WEFT_DASSERT(path->source->expected_bytes <= port->budget.expected_bytes);
	port->budget.expected_bytes += it_does ? bytes : -bytes;
	path->source->expected_bytes += it_does ? bytes : -bytes;
	count_exempt(path, true);
	WEFT_DASSERT(path->source->exempt_bytes <= path->source->expected_bytes);
	if (!port->budget.heaviest || path->source->expected_bytes > port->budget.heaviest->expected_bytes)
		port->budget.heaviest = path->source;
}

static void set_slow(struct weft__incoming *incoming, bool slow)
{
	incoming->path->budget.slow_count += slow - incoming->slow;
	incoming->slow = slow;
}

void weft__budget_expect(struct weft__incoming *incoming, uint64_t told_bytes)
{
	count(incoming, false);
	incoming->told_bytes = told_bytes;
	count(incoming, true);
}

void weft__budget_grant(struct weft__incoming *incoming, uint64_t told_bytes)
{
	count(incoming, false);
	incoming->granted = true;
	incoming->told_bytes = told_bytes;
	count(incoming, true);
}

void weft__budget_on_data(struct weft__incoming *incoming, uint64_t bytes)
{
	uint64_t left_bytes = incoming->total_bytes - incoming->received_bytes;

	count(incoming, false);
	incoming->received_bytes += bytes < left_bytes ? bytes : left_bytes; /* the last grain is not whole */
	incoming->path->budget.received_bytes += bytes;
	/* A grant crossed the sender's report that it was blocked. */
	if (incoming->told_bytes < incoming->received_bytes)
		incoming->told_bytes = incoming->received_bytes;
	if (incoming->path->budget.proven_bytes < WEFT__WINDOW_BYTES)
		incoming->path->budget.proven_bytes = (uint32_t)smaller(incoming->path->budget.proven_bytes + bytes,
									WEFT__WINDOW_BYTES);
	if (incoming->received_bytes == incoming->told_bytes)
		set_slow(incoming, false);
	count(incoming, true);
}

void weft__budget_mark_slow(struct weft__incoming *incoming)
{
	count(incoming, false);
	set_slow(incoming, true);
	count(incoming, true);
	incoming->path->budget.proven_bytes = WEFT__UNSCHEDULED_BYTES;
}

void weft__budget_forget(struct weft__incoming *incoming)
{
	count(incoming, false);
	set_slow(incoming, false);
}

/* As seen by other hosts, one host holds at most half of the budget, whatever it leaves unused. */
static uint64_t expected_beside(const struct weft__path_port *port, const struct weft__path_source *source)
{
	uint64_t most_bytes = port->budget.bytes / 2;

	if (!port->budget.heaviest || port->budget.heaviest == source)
		return port->budget.expected_bytes;
	return port->budget.expected_bytes - above(port->budget.heaviest->expected_bytes, most_bytes);
}

bool weft__budget_is_short(const struct weft__path_port *port, uint64_t bytes)
{
	return expected_beside(port, NULL) + bytes > port->budget.bytes;
}

static uint64_t capacity_held(const struct weft__path_source *source)
{
	return source->expected_bytes - source->exempt_bytes;
}

/*
 * Several senders leave a quarter for messages that have not been announced. A slow sender may still use its grants, so those
 * count, but only up to a half, or dead ones would block the others. So do the grants of the heaviest host.
 */
static uint64_t capacity_left(const struct weft__path *path, const struct weft__path_source *source)
{
	const struct weft__path_port *port = weft__path_port(path);
	uint64_t capacity_bytes = capacity_of(path), quarter_bytes = capacity_bytes / 4;
	uint64_t held_bytes = port->budget.expected_bytes - port->budget.exempt_bytes;

	if (!is_contended(path))
		return above(capacity_bytes, held_bytes);
	if (port->budget.heaviest && port->budget.heaviest != source)
		held_bytes -= above(capacity_held(port->budget.heaviest), capacity_bytes / 2);
	return above(3 * quarter_bytes, held_bytes + smaller(port->budget.slow_bytes, 2 * quarter_bytes));
}

/* Hosts get equal parts, or at least two steps, so that one that is descheduled holds little. */
static uint64_t host_capacity_left(const struct weft__path *path)
{
	uint64_t hosts = weft__path_port(path)->budget.senders.receiving, capacity_bytes = capacity_of(path);

	if (hosts < 2)
		return UNLIMITED;
	return above(MAX(capacity_bytes / 4 * 3 / hosts, 2 * (capacity_bytes / CAPACITY_STEPS)),
		     capacity_held(path->source));
}

bool weft__budget_can_hold(const struct weft__incoming *incoming, uint64_t bytes)
{
	return bytes <= capacity_left(incoming->path, NULL);
}

uint64_t weft__budget_spare(const struct weft__path *path)
{
	const struct weft__port_budget *budget = &weft__path_port(path)->budget;

	return above(smaller(budget->bytes, capacity_of(path)) / 4, budget->expected_bytes);
}

bool weft__budget_is_capped(const struct weft__path *path)
{
	return capacity_of(path) < weft__path_port(path)->budget.bytes;
}

/* Nearly all of the budget is granted, and yet the network shows neither a queue nor a loss. */
static bool has_unused_grants(const struct weft__path_port *port)
{
	return weft__budget_is_short(port, port->budget.bytes / 8) &&
	       port->budget.queue_bytes < WEFT__UNSCHEDULED_BYTES && !port->budget.round_lost &&
	       !port->budget.was_lossy;
}

/*
 * A sender that its congestion window holds back would tie up budget that others could use. It keeps what it has sent in two
 * round trips, or in one while such grants idle the link.
 */
void weft__budget_sample_rate(struct weft__path *path)
{
	struct weft__path_budget *budget = &path->budget;
	uint64_t span_ns = weft_worker_now(weft__path_port(path)->worker) - budget->rate_from_ns;
	uint32_t bytes = (uint32_t)budget->received_bytes - budget->rate_from_bytes;

	if (span_ns <= 2 * path->recovery.smoothed_rtt_ns)
		return;
	if (is_contended(path) && bytes < budget->proven_bytes)
		budget->proven_bytes = MAX(has_unused_grants(weft__path_port(path)) ? bytes / 2 : bytes,
					   WEFT__UNSCHEDULED_BYTES);
	budget->rate_from_ns += span_ns;
	budget->rate_from_bytes += bytes;
}

/*
 * One message may have a quarter of the budget once its sender has shown that it uses its grants. An idle port always
 * grants a step.
 */
uint64_t weft__budget_left(const struct weft__incoming *incoming)
{
	const struct weft__path_port *port = weft__path_port(incoming->path);
	uint64_t left_bytes = above(port->budget.bytes, expected_beside(port, incoming->path->source));
	uint64_t open_bytes = incoming->told_bytes - incoming->received_bytes, own_bytes = port->budget.bytes / 4;

	own_bytes = own_bytes < incoming->path->budget.proven_bytes ? own_bytes : incoming->path->budget.proven_bytes;
	own_bytes = own_bytes > open_bytes ? own_bytes - open_bytes : 0;
	if (is_contended(incoming->path) && incoming->sequence != incoming->path->rx.next[incoming->stream])
		own_bytes = smaller(own_bytes,
				    above(incoming->path->budget.proven_bytes, incoming->path->budget.granted_bytes));
	own_bytes = smaller(own_bytes, capacity_left(incoming->path, incoming->path->source));
	own_bytes = smaller(own_bytes, host_capacity_left(incoming->path));
	if (!port->budget.expected_bytes && !open_bytes)
		return weft__budget_step(incoming) > own_bytes ? weft__budget_step(incoming) : own_bytes;
	return left_bytes < own_bytes ? left_bytes : own_bytes;
}

uint64_t weft__budget_step(const struct weft__incoming *incoming)
{
	uint64_t of_all_bytes = weft__path_port(incoming->path)->budget.bytes / 16;
	uint64_t of_own_bytes = incoming->path->budget.proven_bytes / 4;
	uint64_t step_bytes = smaller(smaller(of_all_bytes, of_own_bytes),
				      capacity_of(incoming->path) / CAPACITY_STEPS);

	return step_bytes / WEFT__GRAIN_BYTES * WEFT__GRAIN_BYTES;
}

/* ---- the allowance ---- */

/* At least 1, since the sender that asks is among them. */
static uint32_t count_of(const struct weft__senders *senders)
{
	uint32_t count = senders->in_round > senders->in_last ? senders->in_round : senders->in_last;

	return MAX(senders->receiving, count) ?: 1;
}

static void go_to_round(struct weft__senders *senders, uint32_t round)
{
	if (senders->round == round)
		return;
	senders->in_last = senders->round + 1 == round ? senders->in_round : 0;
	senders->in_round = 0;
	senders->round = round;
}

/*
 * The budget is divided equally among the sending hosts, and then among a host's paths. Light senders leave theirs unused, so
 * a path may also have half of what it brings in a round. Among heavy senders, that converges on equal shares.
 */
uint64_t weft__budget_share(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);
	struct weft__senders *machines = &port->budget.senders, *paths = &path->source->senders;
	uint32_t own_bytes = (uint32_t)path->budget.received_bytes - path->budget.round_from_bytes, equal_bytes;

	go_to_round(machines, port->budget.round);
	go_to_round(paths, port->budget.round);
	if (path->budget.begun_round != port->budget.round + 1) {
		machines->in_round += !paths->in_round++;
		path->budget.last_round_bytes = path->budget.begun_round == port->budget.round ? own_bytes : 0;
		path->budget.round_from_bytes += own_bytes;
		path->budget.begun_round = port->budget.round + 1;
		own_bytes = 0;
	}
	equal_bytes = (uint32_t)port->budget.bytes / (count_of(machines) * count_of(paths));
	own_bytes = (uint32_t)smaller(MAX(own_bytes, path->budget.last_round_bytes), port->budget.bytes) / 2;
	return own_bytes > WEFT__UNSCHEDULED_BYTES ? MAX(own_bytes, equal_bytes) : equal_bytes;
}

/*
 * Many peers seldom use their allowances at once, and a grant costs a round trip. So each keeps its first allowance, unless
 * a backlog has recently filled half of the capacity.
 */
uint64_t weft__budget_capacity_share(struct weft__path *path, uint64_t share_bytes, uint64_t message_bytes)
{
	struct weft__path_port *port = weft__path_port(path);
	struct weft__port_budget *budget = &port->budget;
	uint64_t capacity_bytes = capacity_of(path), now_ns = weft_worker_now(port->worker);

	if (capacity_bytes >= budget->bytes)
		return share_bytes;
	if (budget->backlog_from_ns != port->rx.drained_ns) {
		budget->backlog_from_ns = port->rx.drained_ns;
		budget->backlog_bytes = 0;
	}
	budget->backlog_bytes += smaller(message_bytes, WEFT__UNSCHEDULED_BYTES);
	if (budget->backlog_bytes > capacity_bytes / 2)
		budget->crowded_until_ns = now_ns + CROWDED_NS;
	if (share_bytes < budget->bytes) /* the other senders' grants need room too */
		share_bytes /= 2;
	share_bytes = share_bytes * capacity_bytes / budget->bytes;
	return now_ns < budget->crowded_until_ns ? share_bytes : MAX(share_bytes, weft__initial_allowance(path));
}
