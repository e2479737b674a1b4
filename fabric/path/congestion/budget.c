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
#include "path/congestion/budget_private.h"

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

void weft__budget_init(struct weft__path_port *port)
{
	port->budget.bytes = BUDGET_FIRST_BYTES;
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
