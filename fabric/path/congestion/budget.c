/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The grant budget shrinks in proportion to the share of packets with an ECN mark, and otherwise grows a little each
 * round. This is DCTCP (RFC 8257) applied to a receiver's grants, as in SIRD (Prasopoulos and others, NSDI 2025). In an
 * incast, new messages need a grant from their first byte.
 *
 * Without ECN, the queue is estimated as queueing delay times arrival rate. That signal is later and weaker, so it does
 * not shrink the budget as far.
 *
 * A mark or a long RTT counts only if the last one of another host agrees, as it does at a shared bottleneck. So a peer
 * that marks its own packets, or is congested on its own route, does not slow down the others.
 */
#include "path/congestion/budget.h"

#include "path/path_private.h"
#include "path/recovery/rtt.h"
#include "path/transmit/control_frames.h"

#include <sys/param.h>

#define BUDGET_FIRST_BYTES (6u << 20)
#define ROUND_RTTS 6u /* the budget exceeds its first value only up to this many bandwidth-delay products */
#define BUDGET_MIN_BYTES 32768u
#define MORE_BYTES 4096u
/*
 * Without ECN: a queue this long counts as congestion, and RTT samples do not shrink the budget below the second value.
 */
#define WAITING_BYTES 262144u
#define WAITING_MIN_BYTES 524288u
#define LOSSY_SHARE 128u /* losing one packet in so many shrinks the budget, */
#define LOSSY_RTTS 4u    /* to this many bandwidth-delay products */
#define ASKED_A_ROUND 4u
#define WEIGHT 0.25
#define UNLIMITED UINT32_MAX
#define CAPACITY_STEPS 12u
#define CROWDED_NS UINT64_C(10000000000)

void weft__budget_init(struct weft__path_port *port)
{
	port->budget.bytes = BUDGET_FIRST_BYTES;
}

/* ---- helpers ---- */

static uint64_t smaller(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

static uint64_t above(uint64_t bytes, uint64_t floor_bytes)
{
	return bytes > floor_bytes ? bytes - floor_bytes : 0;
}

/* What the socket or queue pair holds. On a long path nearly all data in flight is on the wire, and that limit would cripple it. */
static uint64_t capacity_of(const struct weft__path *path)
{
	const struct weft_net_driver *driver = path->net->driver;

	if (!driver->rx_capacity_bytes || weft__rtt_is_long(&path->recovery))
		return UNLIMITED;
	return driver->rx_capacity_bytes(path->net) ?: UNLIMITED;
}

static bool is_contended(const struct weft__path *path)
{
	return weft__path_port(path)->budget.senders.receiving > 1 || path->source->senders.receiving > 1;
}

/* ---- RTT samples and losses, for networks without ECN ---- */

/* Estimates the queue from the queueing delay and the last round's arrival rate. */
static uint64_t queue_of(const struct weft__path_port *port, const struct weft__path *path)
{
	return path->recovery.queue.latest_ns * port->budget.span_bytes / (port->budget.span_ns + 1);
}

/* Called for each packet; its ACK may have brought a new sample. */
static void time_round_trip(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);

	if (port->budget.round_bytes - port->budget.asked_bytes > port->budget.bytes / ASKED_A_ROUND &&
	    port->budget.bytes > WAITING_MIN_BYTES && path->state == WEFT__PATH_UP) {
		port->budget.asked_bytes = port->budget.round_bytes;
		weft__path_request_ack(path);
	}
	if (path->recovery.waited_at_ns == path->budget.sampled_ns)
		return;
	path->budget.sampled_ns = path->recovery.waited_at_ns;
	if (path->source != port->budget.timed_source) {
		port->budget.other_long = port->budget.timed_long;
		port->budget.timed_source = path->source;
	}
	port->budget.queue_bytes = queue_of(port, path);
	port->budget.timed_long = port->budget.queue_bytes > WAITING_BYTES;
	port->budget.round_timed++;
	port->budget.round_long += port->budget.timed_long && port->budget.other_long;
}

/* A shallow buffer drops packets before it shows a queue, and then only grants keep the shares equal. */
static void count_gap(const struct weft__path *path)
{
	struct weft__port_budget *budget = &weft__path_port(path)->budget;
	const struct weft__ranges *ranges = &path->ack.received;

	if (ranges->count < 2 || ranges->at[0].first != ranges->at[0].last)
		return;
	if (!path->budget.granted_bytes || ranges->capacity > WEFT__RANGES_MAX)
		return; /* no grant has caused the gap, or the path reorders */
	if (budget->gap_source && budget->gap_source != path->source)
		budget->round_lost += (uint32_t)smaller(ranges->at[0].first - ranges->at[1].last - 1, WEFT__TX_BURST);
	budget->gap_source = path->source;
}

/* ---- rounds ---- */

/* The other hosts' signals expire with the round. */
static void begin_round(struct weft__path_port *port)
{
	port->budget.span_ns = weft_worker_now(port->worker) - port->budget.round_at_ns;
	port->budget.round_at_ns += port->budget.span_ns;
	port->budget.span_bytes = port->budget.round_bytes;
	port->budget.round++;
	port->budget.asked_bytes = port->budget.round_timed = port->budget.round_long = 0;
	port->budget.round_bytes = port->budget.round_packets = port->budget.round_marked = port->budget.round_lost = 0;
	port->budget.last_source = port->budget.timed_source = port->budget.gap_source = NULL;
	port->budget.last_marked = port->budget.other_marked = port->budget.has_other = false;
	port->budget.timed_long = port->budget.other_long = false;
}

static uint64_t bandwidth_delay_product(struct weft__path *path)
{
	const struct weft__path_port *port = weft__path_port(path);
	uint64_t span_ns = weft_worker_now(port->worker) - port->budget.round_at_ns;

	return weft__path_min_rtt_ns(&path->base) * port->budget.round_bytes / (span_ns + 1);
}

/* Less would idle the link. Senders react to occasional marks too, and grants then wait for their congestion windows. */
static uint64_t floor_of(const struct weft__port_budget *budget, uint64_t product_bytes)
{
	return (uint64_t)((double)product_bytes * (budget->round_marked ? 5 * (1 - budget->marked_share) : 1.5));
}

/* Runs about once per RTT while the budget is the limit. */
static __attribute__((noinline)) void adapt(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);
	uint64_t product_bytes = bandwidth_delay_product(path);
	uint64_t least_bytes = smaller(port->budget.bytes, floor_of(&port->budget, product_bytes));
	uint64_t excess_bytes = above(port->budget.bytes, MAX(LOSSY_RTTS * product_bytes, WAITING_MIN_BYTES));
	bool is_lossy = port->budget.round_lost > port->budget.round_packets / LOSSY_SHARE;
	double share = port->budget.round_packets ? (double)port->budget.round_marked / port->budget.round_packets : 0;

	port->budget.marked_share += (share - port->budget.marked_share) * WEIGHT;
	if (port->budget.round_marked)
		port->budget.bytes -= (uint64_t)((double)port->budget.bytes * port->budget.marked_share / 2);
	else if (port->budget.round_long * 2 > port->budget.round_timed)
		port->budget.bytes -= smaller(smaller(port->budget.bytes, port->budget.queue_bytes) / 4,
					      above(port->budget.bytes, WAITING_MIN_BYTES));
	else if (is_lossy && port->budget.was_lossy && excess_bytes)
		port->budget.bytes -= smaller(port->budget.bytes / 4, excess_bytes);
	else
		port->budget.bytes += port->budget.bytes / 16 + MORE_BYTES;
	port->budget.bytes = MAX(port->budget.bytes, least_bytes);
	if (port->budget.bytes < BUDGET_MIN_BYTES)
		port->budget.bytes = BUDGET_MIN_BYTES;
	port->budget.bytes = smaller(port->budget.bytes, smaller(MAX(ROUND_RTTS * product_bytes, BUDGET_FIRST_BYTES),
								 WEFT__BUDGET_MAX_BYTES));
	/*
	 * A grant takes a round trip, so the capacity is the limit if nearly all that may be granted arrives in that time. A long RTT
	 * is either a busy host's first sample, or will soon exempt its path.
	 */
	if (path->incoming.receiving_count && path->recovery.min_rtt_ns < WEFT__LONG_RTT_NS &&
	    product_bytes > capacity_of(path) / 32 * 7 * (is_contended(path) ? 3 : 4))
		weft__log_capacity_limit(path, capacity_of(path));
	port->budget.was_lossy = is_lossy;
	begin_round(port);
}

__attribute__((noinline)) void weft__budget_on_packet(struct weft__path *path, uint32_t len_bytes, bool marked)
{
	struct weft__path_port *port = weft__path_port(path);

	if (path->source != port->budget.last_source) {
		port->budget.has_other = port->budget.last_source != NULL;
		port->budget.other_marked = port->budget.last_marked;
		port->budget.last_source = path->source;
	}
	time_round_trip(path);
	count_gap(path);
	port->budget.last_marked = marked;
	port->budget.round_bytes += len_bytes;
	port->budget.round_packets += port->budget.has_other;
	port->budget.round_marked += marked && port->budget.other_marked;
	if (port->budget.round_bytes >= port->budget.bytes)
		adapt(path);
}

void weft__budget_on_packets(struct weft__path *path, uint32_t len_bytes, unsigned int count)
{
	struct weft__port_budget *budget = &weft__path_port(path)->budget;
	uint64_t round_bytes = budget->round_bytes + (uint64_t)count * len_bytes;

	/* Mostly they bring no sample, ask for none, and end no round. */
	if (WEFT_LIKELY(path->source == budget->last_source && path->recovery.waited_at_ns == path->budget.sampled_ns &&
			round_bytes < budget->bytes &&
			round_bytes - budget->asked_bytes <= budget->bytes / ASKED_A_ROUND)) {
		budget->last_marked = false;
		budget->round_bytes = round_bytes;
		budget->round_packets += count * budget->has_other;
		return;
	}
	while (count--)
		weft__budget_on_packet(path, len_bytes, false);
}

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

/* A sender that its congestion window holds back would tie up budget that others could use. */
void weft__budget_sample_rate(struct weft__path *path)
{
	struct weft__path_budget *budget = &path->budget;
	uint64_t span_ns = weft_worker_now(weft__path_port(path)->worker) - budget->rate_from_ns;
	uint32_t bytes = (uint32_t)budget->received_bytes - budget->rate_from_bytes;

	if (span_ns <= 2 * path->recovery.smoothed_rtt_ns)
		return;
	if (is_contended(path) && bytes < budget->proven_bytes)
		budget->proven_bytes = MAX(bytes, WEFT__UNSCHEDULED_BYTES);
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

static uint32_t count_of(const struct weft__senders *senders)
{
	uint32_t count = senders->in_round > senders->in_last ? senders->in_round : senders->in_last;

	return senders->receiving > count ? senders->receiving : count;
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
