/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Pacing, on a way whose round trip is long: a path that has met congestion spreads its window over it, and one that has not
 * waits for no timer. Of virtual time.
 */
#include "path/transmit/packetize.h"
#include "stranger.h"
#include "suite.h"

#include <CUnit/Basic.h>

#define SECOND_NS UINT64_C(1000000000)
#define ROUND_TRIP_NS UINT64_C(40000000)
#define MESSAGE_BYTES 1000u

static struct side_end *const near = &world.near.ends[0], *const far = &world.far.ends[0];
static struct weft__path *path; /* near's */
static uint64_t sent, first_ns, last_ns;

static void on_frame(struct side_end *end, const struct weft_rx_frame *frame)
{
	(void)frame;
	end->got++;
	last_ns = world_now_ns();
	first_ns = first_ns ? first_ns : last_ns;
}

static void set_loss(double loss)
{
	char one[WEFT_DEVICE_ADDRESS_MAX], other[WEFT_DEVICE_ADDRESS_MAX];
	struct weft_sim_opts opts;

	weft_sim_opts_init(&opts, sizeof opts);
	opts.link.delay_ns = ROUND_TRIP_NS / 2;
	opts.link.bits_per_second = UINT64_C(100000000000);
	side_address(world.near.name, one);
	side_address(world.far.name, other);
	CU_ASSERT_EQUAL(weft_sim_set_link(world.net.sim, other, one, &opts.link), 0);
	opts.link.loss = loss;
	CU_ASSERT_EQUAL(weft_sim_set_link(world.net.sim, one, other, &opts.link), 0);
}

static void meet(void)
{
	side_congestion = "cubic";
	world_open(1, 0);
	set_loss(0);
	near->on_frame = far->on_frame = on_frame;
	CU_ASSERT_EQUAL_FATAL(side_connect(near, world.far.name, 0, &world), 0);
	CU_ASSERT_TRUE_FATAL(WORLD_WITHIN(SECOND_NS, near->path && far->path));
	path = weft__path_of(near->path);
	sent = 0;
}

static void send_bytes(uint64_t len_bytes)
{
	static const unsigned char bytes[MESSAGE_BYTES];

	for (uint64_t i = 0; i < len_bytes / MESSAGE_BYTES; i++, sent++)
		CU_ASSERT_EQUAL_FATAL(near->port->send(near->path, WEFT_CLASS_NORMAL, 0, bytes, sizeof bytes, 0), 0);
}

static void come_to_rest(void)
{
	CU_ASSERT_TRUE_FATAL(WORLD_WITHIN(5 * SECOND_NS, far->got == sent && !path->units.count));
	world_pass(2 * ROUND_TRIP_NS);
}

/* Half a window is sent at once, so that nothing waits for an acknowledgement: from the first arrival to the last. */
static uint64_t half_a_window_takes_ns(void)
{
	come_to_rest();
	first_ns = 0;
	send_bytes(path->recovery.congestion.at.window_bytes / 2);
	come_to_rest();
	return last_ns - first_ns;
}

static void a_path_that_has_met_no_congestion_sends_at_once(void)
{
	meet();
	CU_ASSERT_TRUE(half_a_window_takes_ns() < ROUND_TRIP_NS / 100);
	world_close();
}

/* A window goes in four fifths of a round trip (RFC 9002, 7.7), so half of it in two. */
static void after_losses_packets_are_spread_over_the_round_trip(void)
{
	uint64_t span_ns;

	meet();
	come_to_rest();
	set_loss(1);
	send_bytes(40 * MESSAGE_BYTES); /* a few would pass for a bad line */
	world_pass(ROUND_TRIP_NS / 10);
	set_loss(0);
	send_bytes(8 * MESSAGE_BYTES);
	span_ns = half_a_window_takes_ns();
	CU_ASSERT_TRUE(span_ns > ROUND_TRIP_NS / 4);
	CU_ASSERT_TRUE(span_ns < ROUND_TRIP_NS / 2);
	world_close();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_path_that_has_met_no_congestion_sends_at_once),
		SUITE_CASE(after_losses_packets_are_spread_over_the_round_trip),
	};

	return suite_main("pace", cases, SUITE_COUNT(cases), argc, argv);
}
