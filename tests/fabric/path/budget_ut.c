/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What marks of congestion do to the budget of grants: a crowd of strangers sends large messages as they are granted, and one
 * of them, or all, mark their packets as if they had met congestion.
 */
#include "stranger.h"
#include "suite.h"

#include <CUnit/Basic.h>

#define CROWD 8u
#define LONG_BYTES (UINT64_C(4) << 20)
#define PIECE_BYTES 1280u
#define MANY_BYTES 100000u /* granted at a time, where marks have not made it less; round trips may have */
#define FEW_BYTES 65536u
#define MANY_PATHS 200u
#define CAPACITY_BYTES 266240u /* of a socket on a stock kernel */
#define MS UINT64_C(1000000)

/* Large messages of one stranger, one after the other. */
struct flow {
	struct stranger *stranger;
	struct stranger_path *path;
	uint32_t sequence;
	uint64_t sent_bytes;                             /* of this one */
	uint64_t all_bytes, open_bytes, most_open_bytes; /* sent; granted and not sent, at most */
};

static struct flow flows[CROWD];

static void on_frame(struct side_end *end, const struct weft_rx_frame *frame)
{
	end->got++;
	frame->path->port->release(frame->path, frame->loan_id);
}

/* What he was granted; or that he has more to say, if he was granted nothing yet. */
static void feed(struct flow *flow)
{
	struct stranger_path *path = flow->path;

	if (flow->sent_bytes == LONG_BYTES) {
		path->granted_bytes = flow->sent_bytes = 0;
		flow->sequence++;
	}
	if (!path->granted_bytes)
		stranger_say_large(flow->stranger, path, 0, flow->sequence, LONG_BYTES, 0, 0);
	flow->open_bytes = path->granted_bytes - flow->sent_bytes;
	if (flow->open_bytes > flow->most_open_bytes)
		flow->most_open_bytes = flow->open_bytes;
	while (flow->sent_bytes < path->granted_bytes) {
		uint64_t left_bytes = path->granted_bytes - flow->sent_bytes;
		uint32_t len_bytes = left_bytes < PIECE_BYTES ? (uint32_t)left_bytes : PIECE_BYTES;

		stranger_say_large(flow->stranger, path, 0, flow->sequence, LONG_BYTES, flow->sent_bytes, len_bytes);
		flow->sent_bytes += len_bytes;
		flow->all_bytes += len_bytes;
	}
}

static void feed_all_for(uint64_t span_ns)
{
	uint64_t until_ns = world_now_ns() + span_ns;

	for (unsigned int i = 0; i < CROWD; i++)
		flows[i].most_open_bytes = flows[i].all_bytes = 0;
	while (world_now_ns() < until_ns) {
		for (unsigned int i = 0; i < CROWD; i++)
			feed(&flows[i]);
		world_pass(MS / 20);
	}
}

static void gather(uint64_t seed)
{
	char name[16];

	world_open(seed, 0);
	world.far.ends[0].on_frame = on_frame;
	side_grow(&world.far.ends[0], 64 << 20);
	for (unsigned int i = 0; i < CROWD; i++) {
		snprintf(name, sizeof name, "stranger-%u", i);
		flows[i] = (struct flow){.stranger = stranger_open(name)};
		flows[i].path = stranger_join(flows[i].stranger);
		CU_ASSERT_PTR_NOT_NULL_FATAL(flows[i].path);
	}
}

static void who_marks_his_own_packets_makes_nobody_wait(void)
{
	gather(1);
	flows[0].stranger->marks = true;
	feed_all_for(30 * MS);
	feed_all_for(20 * MS);
	for (unsigned int i = 1; i < CROWD; i++) {
		CU_ASSERT_TRUE(flows[i].most_open_bytes > MANY_BYTES);
		CU_ASSERT_TRUE(flows[i].all_bytes > 2 * LONG_BYTES);
		CU_ASSERT_FALSE(flows[i].path->closed);
	}
	world_close();
}

static void what_all_find_marked_is_granted_less_to_all(void)
{
	gather(2);
	for (unsigned int i = 0; i < CROWD; i++)
		flows[i].stranger->marks = true;
	feed_all_for(30 * MS);
	feed_all_for(20 * MS);
	for (unsigned int i = 0; i < CROWD; i++)
		CU_ASSERT_TRUE(flows[i].most_open_bytes < FEW_BYTES);
	world_close();
}

/* He has sent alone for long. */
static void who_comes_after_one_that_marks_his_packets_has_as_much_as_any(void)
{
	uint64_t until_ns;

	gather(3);
	flows[0].stranger->marks = true;
	for (until_ns = world_now_ns() + 30 * MS; world_now_ns() < until_ns; world_pass(MS / 20))
		feed(&flows[0]);
	CU_ASSERT_TRUE(flows[0].all_bytes > 2 * LONG_BYTES);
	CU_ASSERT_TRUE(weft__port_of(world.far.ends[0].port)->budget.bytes > LONG_BYTES);
	feed_all_for(20 * MS);
	for (unsigned int i = 1; i < CROWD; i++)
		CU_ASSERT_TRUE(flows[i].most_open_bytes > MANY_BYTES);
	world_close();
}

/* A grant was on its way when the sender said that he waits; what he sends by it comes before the next one is given. Were it
 * expected for ever, he would count as one who does not use his grants, and after a pause never get another. */
static void what_comes_beyond_what_was_told_is_expected_no_more(void)
{
	static struct weft__path_port port;
	static struct weft__path_source source;
	static struct weft__path path;
	struct weft__incoming message = {.path = &path, .total_bytes = LONG_BYTES};

	path.base.port = &port.base;
	path.net = &(struct weft_net_port){.driver = &(struct weft_net_driver){0}};
	path.source = &source;
	path.budget.proven_bytes = WEFT__UNSCHEDULED_BYTES;
	port.budget.bytes = LONG_BYTES;
	weft__budget_expect(&message, 300 * WEFT__GRAIN_BYTES);
	weft__budget_expect(&message, WEFT__GRAIN_BYTES);
	weft__budget_on_data(&message, 300 * WEFT__GRAIN_BYTES);
	weft__budget_expect(&message, 400 * WEFT__GRAIN_BYTES);
	CU_ASSERT_EQUAL(port.budget.expected_bytes, 100 * WEFT__GRAIN_BYTES);
	weft__budget_on_data(&message, 100 * WEFT__GRAIN_BYTES);
	CU_ASSERT_EQUAL(port.budget.expected_bytes, 0);
	CU_ASSERT_TRUE(weft__budget_left(&message) >= WEFT__UNSCHEDULED_BYTES);
}

/* As many as would have less than a packet each, were the budget divided by paths. */
static void a_machine_with_many_paths_leaves_others_what_needs_no_grant(void)
{
	struct stranger *stranger;

	world_open(4, 0);
	world.far.ends[0].on_frame = on_frame;
	CU_ASSERT_EQUAL_FATAL(side_connect(&world.near.ends[0], world.far.name, 0, &world), 0);
	CU_ASSERT_TRUE_FATAL(WORLD_WITHIN(100 * MS, world.near.ends[0].path && world.far.ends[0].path));
	stranger = stranger_open("stranger");
	for (unsigned int i = 0; i < MANY_PATHS; i++)
		CU_ASSERT_PTR_NOT_NULL_FATAL(stranger_join(stranger));
	weft__port_of(world.far.ends[0].port)->budget.bytes = MANY_PATHS * UINT64_C(2048);
	for (unsigned int i = 0; i < MANY_PATHS; i++)
		stranger_say_large(stranger, &stranger->paths[i], 0, 0, 64, 0, 64);
	world_pass(MS);
	CU_ASSERT_EQUAL(world.far.ends[0].got, MANY_PATHS);
	for (unsigned int i = 0; i < 4; i++) {
		struct weft_tx_frame frame = {.loan_len_bytes = 64};

		CU_ASSERT_EQUAL_FATAL(weft_pool_get(world.near.ends[0].pool, 64, &frame.loan), 0);
		CU_ASSERT_EQUAL(world.near.ends[0].port->tx(world.near.ends[0].path, WEFT_CLASS_NORMAL, &frame, 1, 0,
							    NULL),
				1);
		weft_buf_put(frame.loan);
		world_pass(MS);
	}
	CU_ASSERT_EQUAL(world.far.ends[0].got, MANY_PATHS + 4);
	CU_ASSERT_EQUAL(weft__path_of(world.near.ends[0].path)->admission.allowance_bytes, WEFT__UNSCHEDULED_BYTES);
	world_close();
}

static uint32_t stock_capacity(struct weft_net_port *net)
{
	(void)net;
	return CAPACITY_BYTES;
}

static void long_paths_take_none_of_the_capacity(void)
{
	static const struct weft_net_driver driver = {.rx_capacity_bytes = stock_capacity};
	static struct weft_net_port net = {.driver = &driver};
	static struct weft__path_port port;
	static struct weft__path_source sources[3];
	static struct weft__path paths[3];
	struct weft__incoming messages[3], *local = &messages[2];
	uint64_t left_bytes;

	port.budget.bytes = LONG_BYTES;
	port.budget.senders.receiving = 3;
	for (unsigned int i = 0; i < 3; i++) {
		paths[i].base.port = &port.base;
		paths[i].net = &net;
		paths[i].source = &sources[i];
		paths[i].budget.proven_bytes = WEFT__UNSCHEDULED_BYTES;
		paths[i].recovery.min_rtt_ns = i < 2 ? 30 * MS : MS / 50;
		messages[i] = (struct weft__incoming){.path = &paths[i], .total_bytes = LONG_BYTES};
	}
	left_bytes = weft__budget_left(local);
	CU_ASSERT_TRUE(left_bytes >= weft__budget_step(local));
	weft__budget_expect(&messages[0], WEFT__UNSCHEDULED_BYTES);
	weft__budget_grant(&messages[1], LONG_BYTES / 4);
	CU_ASSERT_EQUAL(weft__budget_left(local), left_bytes);
	weft__budget_grant(&messages[0], LONG_BYTES / 4);
	weft__budget_mark_slow(&messages[1]);
	CU_ASSERT_TRUE(weft__budget_can_hold(local, CAPACITY_BYTES / 4 * 3));

	/* Paths that turn out to be short count again. */
	for (unsigned int i = 0; i < 2; i++) {
		paths[i].recovery.min_rtt_ns = MS / 50;
		weft__budget_on_data(&messages[i], WEFT__GRAIN_BYTES);
	}
	CU_ASSERT_EQUAL(weft__budget_left(local), 0);
	for (unsigned int i = 0; i < 2; i++) {
		paths[i].recovery.min_rtt_ns = 30 * MS;
		weft__budget_forget(&messages[i]);
	}
	CU_ASSERT_EQUAL(port.budget.expected_bytes | port.budget.exempt_bytes | port.budget.slow_bytes, 0);
}

static void a_stopped_sender_is_found_although_the_port_never_drains(void)
{
	const struct weft_net_driver *real;
	struct weft_net_driver capped;
	struct weft__path_port *port;
	struct weft__incoming *message;

	gather(5);
	port = weft__port_of(world.far.ends[0].port);
	real = port->net->driver;
	capped = *real;
	capped.rx_capacity_bytes = stock_capacity;
	port->net->driver = &capped;
	feed(&flows[0]);
	CU_ASSERT_TRUE_FATAL(WORLD_WITHIN(100 * MS, flows[0].path->granted_bytes));
	message = WEFT_CONTAINER_OF(port->incoming.receiving.next, struct weft__incoming, in_receiving);
	message->path->recovery.min_rtt_ns = 0; /* no time passes between the checks */
	port->rx.is_drained = false;
	port->rx.drained_ns = 0;
	for (unsigned int checks = 0; checks < 32; checks++) {
		CU_ASSERT_TRUE(checks > 4 || !message->slow);
		weft__grants_check_slow(NULL, port);
	}
	CU_ASSERT_TRUE(message->slow);
	port->net->driver = real;
	world_close();
}

static bool finds_cross_traffic(unsigned int samples, uint64_t gap_ns)
{
	struct weft__recovery recovery = {.min_rtt_ns = MS / 50, .smoothed_rtt_ns = MS / 10, .waited_ns = MS / 12};
	struct weft__yield yield = {0};

	while (samples--) {
		recovery.waited_at_ns += gap_ns;
		weft__yield_check_queue(&yield, &recovery);
	}
	return weft__yield_has_cross_traffic(&yield, &recovery);
}

static void only_consecutive_long_rtts_show_cross_traffic(void)
{
	CU_ASSERT_TRUE(finds_cross_traffic(20, MS / 10));
	CU_ASSERT_FALSE(finds_cross_traffic(10, MS / 10));
	CU_ASSERT_FALSE(finds_cross_traffic(20, 10 * MS));
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(what_comes_beyond_what_was_told_is_expected_no_more),
		SUITE_CASE(who_marks_his_own_packets_makes_nobody_wait),
		SUITE_CASE(what_all_find_marked_is_granted_less_to_all),
		SUITE_CASE(who_comes_after_one_that_marks_his_packets_has_as_much_as_any),
		SUITE_CASE(a_machine_with_many_paths_leaves_others_what_needs_no_grant),
		SUITE_CASE(long_paths_take_none_of_the_capacity),
		SUITE_CASE(a_stopped_sender_is_found_although_the_port_never_drains),
		SUITE_CASE(only_consecutive_long_rtts_show_cross_traffic),
	};

	return suite_main("path budget", cases, SUITE_COUNT(cases), argc, argv);
}
