/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Congestion control on a simulated network, beside hosts that poll rarely or pause and flows that ignore delay.
 */
#include "path/path_private.h"
#include "path/recovery/rtt.h"
#include "simulated.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <stdio.h>
#include <string.h>

#define US UINT64_C(1000)
#define MS UINT64_C(1000000)
#define SLOW_BITS UINT64_C(200000000)
#define FAST_BITS UINT64_C(2000000000)
#define FLOWS_MAX 3u

static struct {
	struct simulated net;
	struct side sink, flows[FLOWS_MAX];
	char address[WEFT_DEVICE_ADDRESS_MAX]; /* the sink's */
	unsigned int flow_count, sending_count;
	uint64_t bytes[FLOWS_MAX]; /* received in the last run */
	uint64_t sink_period_ns;   /* the sink polls only in the first tenth of it; 0: always */
	bool has_rival;            /* flow 0 ignores delay and never drains, like TCP's CUBIC */
} world;

static struct weft__path *path_of(unsigned int flow)
{
	return weft__path_of(world.flows[flow].ends[0].path);
}

static void on_frame(struct side_end *end, const struct weft_rx_frame *frame)
{
	(void)end;
	world.bytes[frame->meta] += frame->len_bytes;
}

static int send_one(unsigned int flow, enum weft_class class_, unsigned int flags)
{
	static const char message[WEFT__INLINE_MAX];
	struct side_end *end = &world.flows[flow].ends[0];

	return end->port->send(end->path, class_, flow, message, sizeof message, flags);
}

/* Small messages need no grants, so that only the senders' windows are at work. */
static void run_for(uint64_t span_ns, uint64_t step_ns)
{
	memset(world.bytes, 0, sizeof world.bytes);
	for (uint64_t at_ns = 0; at_ns < span_ns; at_ns += step_ns) {
		for (unsigned int i = 0; i < world.sending_count; i++)
			while (send_one(i, WEFT_CLASS_NORMAL, WEFT_TX_MORE) == 0)
				;
		if (world.has_rival)
			path_of(0)->recovery.queue = (struct weft__queue_estimate){0};
		if (world.sink_period_ns)
			world.sink.stopped = at_ns % world.sink_period_ns > world.sink_period_ns / 10;
		sides_turn();
		simulated_go_on(&world.net, 0, step_ns);
	}
}

static void open_world(unsigned int flow_count, uint64_t bits_per_second, uint64_t queue_bytes)
{
	struct weft_sim_line line = {.bits_per_second = bits_per_second, .queue_bytes = queue_bytes};
	struct weft_sim_opts opts;

	memset(&world, 0, sizeof world);
	weft_sim_opts_init(&opts, sizeof opts);
	opts.seed = suite_seed();
	simulated_open(&world.net, &opts, NULL);
	side_open(&world.sink, "sink", 1, 0);
	side_grow(&world.sink.ends[0], 16 << 20);
	world.sink.ends[0].on_frame = on_frame;
	CU_ASSERT_EQUAL_FATAL(weft_sim_set_downlink(world.net.sim, side_address(world.sink.name, world.address), &line),
			      0);
	for (unsigned int i = 0; i < flow_count; i++) {
		struct side_end *end = &world.flows[i].ends[0];

		side_open(&world.flows[i], (char[]){'f', (char)('0' + i), 0}, 1, 0);
		side_grow(end, 16 << 20);
		end->on_frame = on_frame;
		CU_ASSERT_EQUAL_FATAL(side_connect(end, world.sink.name, 0, &world), 0);
		while (!end->path)
			run_for(100 * US, 10 * US);
		path_of(i)->recovery.timing = weft_net_driver_find("udp")->timing;
		CU_ASSERT_EQUAL(send_one(i, WEFT_CLASS_NORMAL, 0), 0);
		run_for(MS, 10 * US);
	}
	world.flow_count = world.sending_count = flow_count;
}

static void close_world(void)
{
	world.sink.stopped = false;
	for (unsigned int i = 0; i < world.flow_count; i++)
		side_close(&world.flows[i]);
	side_close(&world.sink);
	simulated_close(&world.net);
}

static double link_share(uint64_t bytes, uint64_t bits_per_second, uint64_t span_ns)
{
	double share = (double)bytes * 8e9 / (double)bits_per_second / (double)span_ns;

	printf("%.2f ", share);
	CU_ASSERT_TRUE(share <= 1);
	return share;
}

static void a_receiver_that_polls_rarely_is_not_a_queue(void)
{
	open_world(1, FAST_BITS, 0);
	world.sink_period_ns = 4 * MS;
	run_for(100 * MS, 5 * US);
	run_for(100 * MS, 5 * US);
	CU_ASSERT_TRUE(link_share(world.bytes[0], FAST_BITS, 100 * MS) > 0.7);
	close_world();
}

static void a_pause_leaves_the_rtt_and_the_throughput_alone(void)
{
	open_world(1, FAST_BITS, 0);
	run_for(50 * MS, 5 * US);
	world.sink.stopped = true;
	run_for(1000 * MS, MS);
	world.sink.stopped = false;
	run_for(200 * US, 5 * US);
	CU_ASSERT_TRUE(path_of(0)->recovery.smoothed_rtt_ns < 5 * MS);
	run_for(20 * MS, 5 * US);
	CU_ASSERT_TRUE(link_share(world.bytes[0], FAST_BITS, 20 * MS) > 0.8);
	close_world();
}

static void a_flow_that_fills_the_buffer_gets_only_its_share(void)
{
	for (uint64_t queue_bytes = 125000; queue_bytes <= 1000000; queue_bytes *= 2) {
		double share;

		open_world(2, SLOW_BITS, queue_bytes);
		world.has_rival = true;
		run_for(3000 * MS, 40 * US);
		run_for(5000 * MS, 40 * US);
		share = link_share(world.bytes[1], SLOW_BITS, 5000 * MS);
		CU_ASSERT_TRUE(share > 0.33 && share < 0.62); /* headers take 5 % */
		close_world();
	}
}

static void a_latecomer_to_a_full_buffer_catches_up(void)
{
	double share;

	open_world(2, SLOW_BITS, 500000);
	world.has_rival = true;
	world.sending_count = 1;
	run_for(3000 * MS, 40 * US);
	/* As if it had connected only now. */
	path_of(1)->recovery.min_rtt_ns = path_of(1)->recovery.measured_ns = UINT64_MAX;
	path_of(1)->recovery.smoothed_rtt_ns = path_of(0)->recovery.smoothed_rtt_ns;
	world.sending_count = 2;
	run_for(2000 * MS, 40 * US);
	run_for(3000 * MS, 40 * US);
	share = link_share(world.bytes[1], SLOW_BITS, 3000 * MS);
	CU_ASSERT_TRUE(share > 0.33 && share < 0.62);
	close_world();
}

/* A path in a full buffer of 20 ms, whose drains have left these RTTs. */
static struct weft__recovery after_drains(const unsigned int *rtts_ms, unsigned int count)
{
	struct weft__recovery recovery = {.min_rtt_ns = MS, .smoothed_rtt_ns = 20 * MS};

	for (unsigned int i = 0; i < count; i++) {
		recovery.queue.drain_from = 1;
		recovery.latest_rtt_ns = rtts_ms[i] * MS;
		weft__queue_sample(&recovery, 0, 1, recovery.latest_rtt_ns, 0);
	}
	recovery.latest_rtt_ns = 20 * MS;
	recovery.queue.least_ns = 19 * MS;
	recovery.bytes_in_flight = 200000;
	return recovery;
}

static void only_a_path_that_is_behind_a_few_flows_backs_off_gently(void)
{
	static const unsigned int cross_ms[] = {1, 10, 13, 16};

	for (unsigned int i = 0; i < SUITE_COUNT(cross_ms); i++) {
		struct weft__recovery recovery = after_drains((unsigned int[]){cross_ms[i], cross_ms[i]}, 2);

		CU_ASSERT_EQUAL(weft__queue_unqueued_permille(&recovery, false) > 0, cross_ms[i] == 13);
	}
}

static void a_flow_that_backs_off_still_counts_until_it_has_gone(void)
{
	struct weft__recovery backed_off = after_drains((unsigned int[]){13, 13, 9}, 3);
	struct weft__recovery gone = after_drains((unsigned int[]){13, 13, 1}, 3);

	CU_ASSERT_FALSE(weft__queue_is_standing(&backed_off));
	CU_ASSERT_TRUE(weft__queue_is_standing(&gone));
}

static void a_longer_route_shows_soon_and_a_slow_host_does_not(void)
{
	for (uint64_t host_ns = 0; host_ns <= 60 * MS; host_ns += 60 * MS) {
		struct weft__recovery recovery = {.min_rtt_ns = 100 * US};

		weft__queue_sample(&recovery, 0, 0, 60 * MS, host_ns);
		CU_ASSERT_FALSE(weft__rtt_has_become_long(&recovery));
		for (uint64_t number = 1; number < 64; number++)
			weft__queue_sample(&recovery, 0, number, 60 * MS, host_ns);
		CU_ASSERT_EQUAL(weft__rtt_has_become_long(&recovery), host_ns == 0);
	}
}

static void paths_do_not_take_each_other_for_cross_traffic(void)
{
	uint64_t queued_bytes;

	open_world(FLOWS_MAX, SLOW_BITS, 4000000);
	run_for(5000 * MS, 40 * US);
	queued_bytes = weft_sim_downlink_waiting(world.net.sim, world.address, 99);
	printf("p99 queue %llu B, ", (unsigned long long)queued_bytes);
	CU_ASSERT_TRUE(queued_bytes < FLOWS_MAX * UINT64_C(50000));
	CU_ASSERT_TRUE(link_share(world.bytes[0] + world.bytes[1] + world.bytes[2], SLOW_BITS, 5000 * MS) > 0.9);
	close_world();
}

static void heartbeats_do_not_throttle_bulk(void)
{
	for (unsigned int flags = 0; flags <= WEFT_TX_NO_THROTTLE; flags += WEFT_TX_NO_THROTTLE) {
		open_world(1, FAST_BITS, 0);
		for (int i = 0; i < 20; i++) {
			world.sending_count = 0;
			while (send_one(0, WEFT_CLASS_EXPRESS, flags) < 0)
				run_for(5 * US, 5 * US);
			world.sending_count = 1;
			run_for(MS, 5 * US);
		}
		CU_ASSERT_EQUAL(path_of(0)->yield.window_bytes == 0, flags != 0);
		close_world();
	}
}

static void heartbeats_throttle_bulk_that_delays_them_on_a_slow_link(void)
{
	open_world(1, SLOW_BITS / 100, 0);
	run_for(2000 * MS, 200 * US);
	world.sending_count = 0;
	while (send_one(0, WEFT_CLASS_EXPRESS, WEFT_TX_NO_THROTTLE) < 0)
		run_for(MS, 200 * US);
	run_for(500 * MS, 200 * US);
	CU_ASSERT_TRUE(path_of(0)->yield.window_bytes > 0);
	close_world();
}

static void the_reported_host_delay_is_a_close_upper_bound(void)
{
	for (uint64_t delay_ns = 0; delay_ns < 10000 * MS; delay_ns += delay_ns / 50 + 100) {
		uint8_t code = weft__host_delay_encode(delay_ns);

		CU_ASSERT_TRUE(code < WEFT__STREAMS); /* which released peers check */
		CU_ASSERT_TRUE(weft__host_delay_decode(code) + 1024 > delay_ns);
		CU_ASSERT_TRUE(delay_ns > 200 * MS || weft__host_delay_decode(code) <= delay_ns + delay_ns / 8);
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_receiver_that_polls_rarely_is_not_a_queue),
		SUITE_CASE(a_pause_leaves_the_rtt_and_the_throughput_alone),
		SUITE_CASE(a_flow_that_fills_the_buffer_gets_only_its_share),
		SUITE_CASE(a_latecomer_to_a_full_buffer_catches_up),
		SUITE_CASE(only_a_path_that_is_behind_a_few_flows_backs_off_gently),
		SUITE_CASE(a_flow_that_backs_off_still_counts_until_it_has_gone),
		SUITE_CASE(a_longer_route_shows_soon_and_a_slow_host_does_not),
		SUITE_CASE(paths_do_not_take_each_other_for_cross_traffic),
		SUITE_CASE(heartbeats_do_not_throttle_bulk),
		SUITE_CASE(heartbeats_throttle_bulk_that_delays_them_on_a_slow_link),
		SUITE_CASE(the_reported_host_delay_is_a_close_upper_bound),
	};

	return suite_main("path busy host", cases, SUITE_COUNT(cases), argc, argv);
}
