/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Questions and answers, one at a time, over a simulated network: what is left out between the two is made up for.
 */
#include "path/path_private.h"
#include "path/transmit/control_frames.h"
#include "simulated.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <string.h>

#define WAY_NS UINT64_C(10000)
#define STEP_NS UINT64_C(100)
#define MESSAGE_BYTES 64u
#define BULK_BYTES (1u << 20)
#define BULK UINT64_MAX

static struct {
	struct simulated net;
	struct side near, far;
	uint64_t last;        /* message that is sent: each side answers n by n + 1 */
	uint64_t next;        /* that is to arrive */
	unsigned int untimed; /* that were handed up before the clock was read */
	bool are_urgent;
} world;

static struct side_end *const near = &world.near.ends[0], *const far = &world.far.ends[0];

static uint8_t stream_of(uint64_t meta, enum weft_class class_)
{
	(void)meta;
	return (uint8_t)class_;
}

static void say(struct weft_path *path, enum weft_class class_, uint64_t number)
{
	unsigned char bytes[MESSAGE_BYTES];

	side_fill(bytes, sizeof bytes, number);
	CU_ASSERT_EQUAL(path->port->send(path, class_, number, bytes, sizeof bytes, 0), 0);
}

static void on_frame(struct side_end *end, const struct weft_rx_frame *frame)
{
	if (frame->meta == BULK) {
		frame->path->port->release(frame->path, frame->loan_id);
		return;
	}
	end->wrong += frame->meta != world.next++ || frame->len_bytes != MESSAGE_BYTES ||
		      !side_holds(frame->data, MESSAGE_BYTES, frame->meta);
	world.untimed += weft__port_of(end->port)->fast.untimed != NULL;
	if (frame->meta < world.last)
		say(frame->path, world.are_urgent ? WEFT_CLASS_EXPRESS : WEFT_CLASS_NORMAL, frame->meta + 1);
}

static void step(void)
{
	uint64_t next_ns;

	sides_turn();
	sides_turn(); /* as a worker does before it sleeps */
	next_ns = simulated_next_ns(simulated_next_ns(weft_sim_next_ns(world.net.sim), &world.near), &world.far);
	simulated_go_on(&world.net, next_ns, STEP_NS);
}

static bool is_quiet(void)
{
	return !weft__path_of(near->path)->units.count && !weft__path_of(far->path)->units.count;
}

static void open_world(double faults)
{
	static unsigned int worlds;
	struct weft_sim_opts opts;

	memset(&world, 0, sizeof world);
	weft_sim_opts_init(&opts, sizeof opts);
	opts.seed = suite_seed() + worlds++;
	opts.link.delay = WEFT_SIM_CONSTANT;
	opts.link.delay_ns = WAY_NS;
	opts.link.loss = opts.link.duplicate = opts.link.corrupt = opts.link.reorder = faults;
	opts.link.reorder_ns = 4 * WAY_NS;
	simulated_open(&world.net, &opts, stream_of);
	side_open(&world.near, "near", 1, 0);
	side_open(&world.far, "far", 1, 0);
	near->on_frame = far->on_frame = on_frame;
	CU_ASSERT_EQUAL_FATAL(side_connect(near, world.far.name, 0, &world), 0);
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(step(), near->path && far->path && is_quiet()));
}

static void close_world(void)
{
	CU_ASSERT_EQUAL(near->wrong + far->wrong + near->downs + far->downs, 0);
	side_close(&world.near);
	side_close(&world.far);
	simulated_close(&world.net);
}

static void talk(unsigned int count)
{
	world.last = world.next + count - 1;
	say(near->path, world.are_urgent ? WEFT_CLASS_EXPRESS : WEFT_CLASS_NORMAL, world.next);
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(step(), world.next > world.last));
}

static void most_are_answered_before_the_clock_is_read(void)
{
	struct weft__path_port *port;
	uint64_t packets;

	open_world(0);
	port = weft__port_of(far->port);
	packets = port->path_stats.tx_packets;
	talk(1000);
	CU_ASSERT_TRUE(world.untimed > 800 && world.untimed < 900);
	/* Each acknowledgement rides with an answer. */
	CU_ASSERT_EQUAL(port->path_stats.tx_packets - packets, 500);
	close_world();
}

static void they_do_so_again_soon_after_a_loss(void)
{
	open_world(0);
	talk(10);
	weft__path_of(near->path)->recovery.next_number++; /* as if a lone acknowledgement was lost */
	talk(100);
	CU_ASSERT_EQUAL(weft__path_of(far->path)->ack.received.count, 2);
	talk(2 * WEFT__RANGES_CALM);
	world.untimed = 0;
	talk(200);
	CU_ASSERT_TRUE(world.untimed > 150);
	close_world();
}

/* How many packets far sends beyond its answers, when one that waits for its acknowledgement comes between two questions. */
static uint64_t packets_beyond_answers(bool are_urgent)
{
	const uint64_t *packets;
	uint64_t before;

	open_world(0);
	world.are_urgent = are_urgent;
	packets = &weft__port_of(far->port)->path_stats.tx_packets;
	before = *packets;
	world.last = 19;
	say(near->path, are_urgent ? WEFT_CLASS_EXPRESS : WEFT_CLASS_NORMAL, 0);
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(step(), world.next == 10));
	weft__path_request_ack(weft__path_of(near->path));
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(step(), world.next > world.last));
	before = *packets - before - 10;
	close_world();
	return before;
}

static void an_acknowledgement_that_is_waited_for_goes_with_the_next_urgent_answer(void)
{
	CU_ASSERT_EQUAL(packets_beyond_answers(false), 1);
	CU_ASSERT_EQUAL(packets_beyond_answers(true), 0);
}

/* From when near asks, so long after urgent talk, until it has the acknowledgement; where those may wait for long. */
static uint64_t acknowledged_within_ns(uint64_t pause_ns)
{
	uint64_t at_ns;

	open_world(0);
	weft__path_of(far->path)->recovery.timing.ack_delay_ns = 100 * WAY_NS;
	world.are_urgent = true;
	talk(20);
	simulated_go_on(&world.net, 0, pause_ns);
	at_ns = simulated_now_ns(&world.net);
	weft__path_request_ack(weft__path_of(near->path));
	while (weft__path_of(near->path)->units.count) {
		simulated_go_on(&world.net, 0, STEP_NS);
		sides_turn();
	}
	at_ns = simulated_now_ns(&world.net) - at_ns;
	close_world();
	return at_ns;
}

static void it_waits_little_for_an_answer_that_does_not_come(void)
{
	uint64_t waited_ns = acknowledged_within_ns(0);

	CU_ASSERT_TRUE(waited_ns > 10 * WAY_NS && waited_ns < 20 * WAY_NS);
	CU_ASSERT_TRUE(acknowledged_within_ns(20 * WAY_NS) < 3 * WAY_NS);
}

static void round_trips_are_measured_all_the_same(void)
{
	open_world(0);
	talk(100);
	for (unsigned int i = 0; i < 2; i++)
		weft__path_of((i ? far : near)->path)->recovery.smoothed_rtt_ns = 100 * WAY_NS;
	talk(4000);
	for (unsigned int i = 0; i < 2; i++) {
		const struct weft__recovery *recovery = &weft__path_of((i ? far : near)->path)->recovery;

		CU_ASSERT_TRUE(recovery->smoothed_rtt_ns < 3 * WAY_NS);
		CU_ASSERT_TRUE(recovery->min_rtt_ns >= 2 * WAY_NS);
	}
	close_world();
}

/* Who is put aside just after he has sent reads his clock when the answer is nearly back. */
static unsigned int (*real_tx)(struct weft_net_port *port, const struct weft_net_tx *packets, unsigned int count);

static unsigned int tx_and_stand_still(struct weft_net_port *port, const struct weft_net_tx *packets,
				       unsigned int count)
{
	unsigned int sent = real_tx(port, packets, count);

	simulated_go_on(&world.net, 0, WAY_NS / 2);
	return sent;
}

static void a_packet_that_is_timed_late_tells_of_no_round_trip(void)
{
	struct weft_net_port *net;

	open_world(0);
	net = weft__port_of(far->port)->net;
	real_tx = net->tx;
	net->tx = tx_and_stand_still;
	for (unsigned int count = 2; count < 40; count += 2) { /* so that the last answer is one of any kind */
		talk(count);
		CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(step(), is_quiet()));
	}
	CU_ASSERT_TRUE(weft__path_of(far->path)->recovery.min_rtt_ns >= 2 * WAY_NS);
	net->tx = real_tx;
	close_world();
}

static uint32_t buffers_out(const struct side_end *end)
{
	struct weft_pool_stats stats;

	weft_pool_describe(end->pool, &stats);
	return stats.out_count;
}

static void the_last_is_acknowledged_without_an_answer_and_no_buffer_stays(void)
{
	open_world(0);
	for (unsigned int count = 1; count < 40; count++) {
		talk(count);
		CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(step(), is_quiet()));
		CU_ASSERT_EQUAL(buffers_out(near) + buffers_out(far), 0);
	}
	CU_ASSERT_EQUAL(weft__port_of(near->port)->path_stats.probes + weft__port_of(far->port)->path_stats.probes, 0);
	close_world();
}

static void each_arrives_once_and_as_it_was_whatever_befalls_packets(void)
{
	/* A gap keeps packets from being taken for ones that came alone for long, so it takes many paths to meet each fault there. */
	for (unsigned int round = 1; round <= 40; round++) {
		open_world(0.001 * round);
		talk(400);
		close_world();
	}
}

static void send_bulk(void)
{
	struct weft_tx_frame frame = {.meta = BULK, .loan_len_bytes = BULK_BYTES, .cookie = 1};

	side_grow(near, BULK_BYTES);
	side_grow(far, BULK_BYTES);
	CU_ASSERT_EQUAL_FATAL(weft_pool_get(near->pool, BULK_BYTES, &frame.loan), 0);
	CU_ASSERT_EQUAL(near->port->tx(near->path, WEFT_CLASS_NORMAL, &frame, 1, WEFT_TX_MORE, NULL), 1);
	weft_buf_put(frame.loan);
}

static void only_an_urgent_one_passes_a_large_one(void)
{
	struct weft__path_port *port;
	uint64_t packets;

	open_world(0);
	talk(10);
	world.last = 0;
	port = weft__port_of(near->port);
	send_bulk();
	packets = port->path_stats.tx_packets;
	say(near->path, WEFT_CLASS_EXPRESS, world.next);
	CU_ASSERT_EQUAL(port->path_stats.tx_packets, packets + 1);
	say(near->path, WEFT_CLASS_NORMAL, world.next + 1);
	CU_ASSERT_TRUE(port->path_stats.tx_packets > packets + 2);
	CU_ASSERT_TRUE(PATIENCE_UNTIL(step(), world.next == 12 && near->homes));
	close_world();
}

static void who_asks_for_frames_gets_none_fetched_by_reaping(void)
{
	struct weft_rx_frame frame;
	uint64_t cookie;

	open_world(0);
	say(far->path, WEFT_CLASS_NORMAL, 0);
	CU_ASSERT_EQUAL(near->port->rx(near->port, &frame, 1), 0);
	simulated_go_on(&world.net, 0, 2 * WAY_NS);
	(void)near->port->reap(near->port, &cookie, 1);
	CU_ASSERT_FALSE(weft__path_has_unread(near->port));
	(void)near->port->reap(near->port, &cookie, 1);
	CU_ASSERT_TRUE(weft__path_has_unread(near->port));
	close_world();
}

/* Its worker has not read the clock for a while, and sees to the acknowledgement before it does. */
static void an_acknowledgement_that_is_timed_early_tells_of_no_round_trip(void)
{
	struct weft_rx_frame frame;
	struct weft__path *path;
	uint64_t cookie;

	open_world(0);
	path = weft__path_of(near->path);
	talk(10);
	world.last = world.next + 1;
	near->on_frame = NULL;
	say(near->path, WEFT_CLASS_NORMAL, world.next);
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(step(), world.next == world.last));
	CU_ASSERT_TRUE_FATAL(
		PATIENCE_UNTIL(simulated_go_on(&world.net, 0, STEP_NS), near->port->rx(near->port, &frame, 1)));
	CU_ASSERT_PTR_NOT_NULL(weft__port_of(near->port)->fast.untimed);
	path->lifecycle.last_rx_ns = path->lifecycle.last_tx_ns + 1;
	(void)near->port->reap(near->port, &cookie, 1);
	CU_ASSERT_TRUE(!path->recovery.packets_in_flight && path->recovery.min_rtt_ns >= 2 * WAY_NS);
	close_world();
}

static void the_end_of_a_path_is_told_while_another_brings_something_each_time(void)
{
	struct weft_path *busy_here, *busy_there;
	struct weft_rx_frame frame;

	open_world(0);
	busy_here = near->path;
	busy_there = far->path;
	CU_ASSERT_EQUAL_FATAL(side_connect(near, world.far.name, 0, &world), 0);
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(step(), near->path != busy_here && far->path != busy_there && is_quiet()));
	for (unsigned int i = 0; i < 3; i++)
		say(busy_there, WEFT_CLASS_NORMAL, i);
	simulated_go_on(&world.net, 0, 2 * WAY_NS);
	weft__path_end(weft__path_of(near->path), WEFT_DOWN_BROKEN);
	CU_ASSERT_EQUAL(near->port->rx(near->port, &frame, 1), 1);
	CU_ASSERT_EQUAL(near->downs, 1);
	near->downs = 0;
	close_world();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(most_are_answered_before_the_clock_is_read),
		SUITE_CASE(they_do_so_again_soon_after_a_loss),
		SUITE_CASE(an_acknowledgement_that_is_waited_for_goes_with_the_next_urgent_answer),
		SUITE_CASE(it_waits_little_for_an_answer_that_does_not_come),
		SUITE_CASE(round_trips_are_measured_all_the_same),
		SUITE_CASE(a_packet_that_is_timed_late_tells_of_no_round_trip),
		SUITE_CASE(an_acknowledgement_that_is_timed_early_tells_of_no_round_trip),
		SUITE_CASE(the_last_is_acknowledged_without_an_answer_and_no_buffer_stays),
		SUITE_CASE(each_arrives_once_and_as_it_was_whatever_befalls_packets),
		SUITE_CASE(only_an_urgent_one_passes_a_large_one),
		SUITE_CASE(who_asks_for_frames_gets_none_fetched_by_reaping),
		SUITE_CASE(the_end_of_a_path_is_told_while_another_brings_something_each_time),
	};

	return suite_main("messages that travel alone", cases, SUITE_COUNT(cases), argc, argv);
}
