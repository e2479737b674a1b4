/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A process that is stopped while large messages are on their way to it, and goes on: before its peer has given it up it gets all
 * of them; later both know that the path has ended.
 */
#include "path/path_private.h"
#include "stranger.h"
#include "suite.h"

#include <CUnit/Basic.h>

#define MS UINT64_C(1000000)
#define LONG_BYTES (UINT64_C(256) << 10)
#define MESSAGES 40u

static void on_frame(struct side_end *end, const struct weft_rx_frame *frame)
{
	end->wrong += frame->meta != end->got++ << 6 || frame->loan_len_bytes != LONG_BYTES;
	frame->path->port->release(frame->path, frame->loan_id);
}

static void meet(uint64_t seed)
{
	world_open(seed, 0);
	world.near.ends[0].on_frame = world.far.ends[0].on_frame = on_frame;
	side_grow(&world.near.ends[0], 64 << 20);
	side_grow(&world.far.ends[0], 64 << 20);
	CU_ASSERT_EQUAL_FATAL(side_connect(&world.near.ends[0], world.far.name, 0, &world), 0);
	CU_ASSERT_TRUE_FATAL(WORLD_WITHIN(100 * MS, world.near.ends[0].path && world.far.ends[0].path));
}

static void send_all(struct side_end *end)
{
	for (uint64_t i = 0; i < MESSAGES; i++) {
		struct weft_tx_frame frame = {.meta = i << 6, .loan_len_bytes = LONG_BYTES};

		CU_ASSERT_EQUAL_FATAL(weft_pool_get(end->pool, LONG_BYTES, &frame.loan), 0);
		CU_ASSERT_EQUAL_FATAL(end->port->tx(end->path, WEFT_CLASS_NORMAL, &frame, 1, 0, NULL), 1);
		weft_buf_put(frame.loan);
	}
}

/* Near is stopped for so long, after both began to send. What comes in the first keeps_ns it finds when it goes on; then there
 * is no more room, and packets are lost. */
static void stop_near(uint64_t after_ns, uint64_t span_ns, uint64_t keeps_ns)
{
	char from[WEFT_DEVICE_ADDRESS_MAX], to[WEFT_DEVICE_ADDRESS_MAX];

	send_all(&world.near.ends[0]);
	send_all(&world.far.ends[0]);
	world_pass(after_ns);
	world.near.stopped = true;
	keeps_ns = keeps_ns < span_ns ? keeps_ns : span_ns;
	world_pass(keeps_ns);
	side_address(world.far.name, from);
	side_address(world.near.name, to);
	CU_ASSERT_EQUAL(weft_sim_cut(world.net.sim, from, to, true), 0);
	world_pass(span_ns - keeps_ns);
	CU_ASSERT_EQUAL(weft_sim_cut(world.net.sim, from, to, false), 0);
	world.near.stopped = false;
}

static void all_comes_when_it_goes_on_in_time(void)
{
	static const uint64_t spans_ns[] = {MS, 30 * MS, 700 * MS, 2000 * MS, 2900 * MS};

	for (unsigned int i = 0; i < 10; i++) {
		meet(1 + i);
		stop_near((10 + i * 822) * MS / 1000, spans_ns[i % 5], i % 2 ? MS / 10 : 10000 * MS);
		CU_ASSERT_TRUE(WORLD_WITHIN(2000 * MS,
					    world.near.ends[0].got == MESSAGES && world.far.ends[0].got == MESSAGES));
		CU_ASSERT_EQUAL(world.near.ends[0].wrong + world.far.ends[0].wrong, 0);
		CU_ASSERT_EQUAL(world.near.ends[0].downs + world.far.ends[0].downs, 0);
		world_close();
	}
}

static void who_was_given_up_finds_out(void)
{
	meet(100);
	stop_near(2 * MS, 8000 * MS, MS);
	CU_ASSERT_EQUAL(world.far.ends[0].downs, 1);
	CU_ASSERT_TRUE(WORLD_WITHIN(6000 * MS, world.near.ends[0].downs == 1));
	world_close();
}

static void who_stood_still_while_he_knocked_is_let_in(void)
{
	world_open(200, 0);
	CU_ASSERT_EQUAL(side_connect(&world.near.ends[0], world.far.name, 0, &world), 0);
	world.near.stopped = true;
	world_pass(5000 * MS);
	world.near.stopped = false;
	CU_ASSERT_TRUE(WORLD_WITHIN(100 * MS, world.near.ends[0].ups + world.near.ends[0].failures));
	CU_ASSERT_EQUAL(world.near.ends[0].ups, 1);
	world_close();
}

/* Its answers to the first attempt come too late, and show that it is slow but there. */
static void a_listener_that_is_slower_than_the_timeout_is_reached(void)
{
	struct side_end *end = &world.near.ends[0];

	world_open(201, 0);
	world.far.stopped = true;
	CU_ASSERT_EQUAL(side_connect(end, world.far.name, 0, &world), 0);
	CU_ASSERT_TRUE(WORLD_WITHIN(3000 * MS, end->failures));
	CU_ASSERT_EQUAL(side_connect(end, world.far.name, 0, &world), 0);
	world_pass(1500 * MS);
	world.near.stopped = true;
	for (unsigned int step = 0; step < 2; step++) {
		world.far.stopped = false;
		world_pass(10 * MS);
		world.far.stopped = true;
		world.near.stopped = false;
		world_pass(step ? 10 * MS : 3000 * MS);
	}
	CU_ASSERT_EQUAL(end->ups, 1);
	CU_ASSERT_EQUAL(end->failures, 1);
	world.far.stopped = false;
	world_close();
}

static void a_busy_worker_drops_the_probe_timeout_that_late_acks_have_raised(void)
{
	struct weft__path *path;
	struct weft__path_port *port;

	meet(202);
	path = WEFT_CONTAINER_OF(world.near.ends[0].path, struct weft__path, base);
	port = weft__path_port(path);
	path->recovery.timing.probe_floor_ns = port->ack.late_ns = 500 * MS;
	port->ack.late_at_ns = world_now_ns();
	send_all(&world.near.ends[0]);
	CU_ASSERT_TRUE(WORLD_WITHIN(2000 * MS, world.far.ends[0].got == MESSAGES));
	CU_ASSERT_EQUAL(path->recovery.timing.probe_floor_ns, path->net->driver->timing.probe_floor_ns);
	world_close();
}

static unsigned int take_nothing(struct weft_net_port *port, const struct weft_net_tx *packets, unsigned int count)
{
	(void)port;
	(void)packets;
	(void)count;
	return 0;
}

/* As memif whose other end was killed. */
static void a_silent_peer_is_given_up_though_the_net_takes_no_packet(void)
{
	struct weft__path_port *port;
	struct stranger *stranger;

	world_open(9, 0);
	stranger = stranger_open("killed");
	CU_ASSERT_PTR_NOT_NULL_FATAL(stranger_join(stranger));
	world_pass(UINT64_C(500000000));
	port = weft__port_of(world.far.ends[0].port);
	port->net->tx = take_nothing;
	CU_ASSERT_FALSE(WORLD_WITHIN(UINT64_C(3000000000), !port->stats.paths));
	CU_ASSERT_TRUE(WORLD_WITHIN(UINT64_C(2000000000), !port->stats.paths));
	world_close();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_silent_peer_is_given_up_though_the_net_takes_no_packet),
		SUITE_CASE(all_comes_when_it_goes_on_in_time),
		SUITE_CASE(who_was_given_up_finds_out),
		SUITE_CASE(who_stood_still_while_he_knocked_is_let_in),
		SUITE_CASE(a_listener_that_is_slower_than_the_timeout_is_reached),
		SUITE_CASE(a_busy_worker_drops_the_probe_timeout_that_late_acks_have_raised),
	};

	return suite_main("path stopped", cases, SUITE_COUNT(cases), argc, argv);
}
