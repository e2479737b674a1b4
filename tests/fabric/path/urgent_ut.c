/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Small urgent messages beside a bulk stream on one path, over a simulated network: how long they are under way. Of virtual
 * time, and so the same on every machine.
 */
#include "path/path_private.h"
#include "seed.h"
#include "simulated.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <weft/histogram.h>

#define MS UINT64_C(1000000)
#define EACH_NS UINT64_C(50000)
#define SPAN_NS (50 * MS)
#define BULK_BYTES (1u << 20)
#define BULK UINT64_MAX

static struct {
	struct simulated net;
	struct side near, far;
	struct weft_histogram *took_ns;
	uint64_t sent_ns[4096], bulk_sent, bulk_bytes;
} world;

static uint8_t stream_of(uint64_t meta, enum weft_class class_)
{
	(void)meta;
	return (uint8_t)class_;
}

static void on_frame(struct side_end *end, const struct weft_rx_frame *frame)
{
	if (frame->meta == BULK) {
		world.bulk_bytes += frame->loan_len_bytes;
		frame->path->port->release(frame->path, frame->loan_id);
		return;
	}
	end->got++;
	weft_histogram_record(world.took_ns, simulated_now_ns(&world.net) - world.sent_ns[frame->meta]);
}

static void step(void)
{
	uint64_t next_ns = weft_sim_next_ns(world.net.sim);

	sides_turn();
	next_ns = simulated_next_ns(simulated_next_ns(next_ns, &world.near), &world.far);
	simulated_go_on(&world.net, next_ns, 500);
}

static void send_bulk(struct weft_buf *buf)
{
	struct side_end *near = &world.near.ends[0];
	struct weft_tx_frame frame = {.meta = BULK, .loan = buf, .loan_len_bytes = BULK_BYTES, .cookie = 1};

	while (world.bulk_sent - near->homes < 8 &&
	       near->port->tx(near->path, WEFT_CLASS_NORMAL, &frame, 1, 0, NULL) == 1)
		world.bulk_sent++;
}

static void open_world(const struct weft_sim_link *link)
{
	struct side_end *near = &world.near.ends[0];
	struct weft_sim_opts opts;

	memset(&world, 0, sizeof world);
	CU_ASSERT_EQUAL_FATAL(weft_histogram_open(&world.took_ns), 0);
	weft_sim_opts_init(&opts, sizeof opts);
	opts.seed = nth_seed(1);
	opts.link = *link;
	simulated_open(&world.net, &opts, stream_of);
	side_open(&world.near, "near", 1, 0);
	side_open(&world.far, "far", 1, 0);
	side_grow(near, BULK_BYTES);
	side_grow(&world.far.ends[0], 64 << 20);
	world.far.ends[0].on_frame = world.near.ends[0].on_frame = on_frame;
	CU_ASSERT_EQUAL_FATAL(side_connect(near, world.far.name, 0, &world), 0);
	while (!near->path)
		step();
}

static void close_world(void)
{
	side_close(&world.near);
	side_close(&world.far);
	simulated_close(&world.net);
	weft_histogram_close(&world.took_ns);
}

/* p99 of the small ones, one way. */
static uint64_t measure(const struct weft_sim_link *link, bool beside_bulk)
{
	struct side_end *near = &world.near.ends[0];
	uint64_t start_ns, sent = 0, p99_ns;
	unsigned char bytes[64] = {0};
	struct weft_buf *buf;

	open_world(link);
	CU_ASSERT_EQUAL_FATAL(weft_pool_get(near->pool, BULK_BYTES, &buf), 0);
	start_ns = simulated_now_ns(&world.net);
	while (sent < SPAN_NS / EACH_NS) {
		if (beside_bulk)
			send_bulk(buf);
		if (simulated_now_ns(&world.net) >= start_ns + sent * EACH_NS) {
			world.sent_ns[sent] = simulated_now_ns(&world.net);
			CU_ASSERT_EQUAL(near->port->send(near->path, WEFT_CLASS_EXPRESS, sent, bytes, sizeof bytes, 0),
					0);
			sent++;
		}
		step();
	}
	while (world.far.ends[0].got < sent)
		step();
	p99_ns = weft_histogram_percentile(world.took_ns, 99);
	printf("p50 %llu p99 %llu max %llu ns, %.2f GB/s ",
	       (unsigned long long)weft_histogram_percentile(world.took_ns, 50), (unsigned long long)p99_ns,
	       (unsigned long long)weft_histogram_max(world.took_ns), (double)world.bulk_bytes / (double)SPAN_NS);
	weft_buf_put(buf);
	close_world();
	return p99_ns;
}

static void they_do_not_wait_for_bulk_to_arrive(void)
{
	struct weft_sim_opts opts;
	uint64_t alone_ns;

	weft_sim_opts_init(&opts, sizeof opts);
	opts.link.delay_ns = 50000;
	alone_ns = measure(&opts.link, false);
	CU_ASSERT_TRUE(measure(&opts.link, true) <= alone_ns * 5 / 4);
	opts.link.loss = 0.001;
	CU_ASSERT_TRUE(measure(&opts.link, true) <= alone_ns * 5 / 4);
}

static void they_wait_for_little_on_a_line_that_bulk_fills(void)
{
	struct weft_sim_opts opts;
	uint64_t alone_ns;

	weft_sim_opts_init(&opts, sizeof opts);
	opts.link.bits_per_second = UINT64_C(10000000000);
	opts.link.queue_bytes = 1 << 20;
	alone_ns = measure(&opts.link, false);
	/* Three times as long there and back, which is as alone. */
	CU_ASSERT_TRUE(measure(&opts.link, true) + alone_ns <= 6 * alone_ns);
	CU_ASSERT_TRUE(world.bulk_bytes > SPAN_NS); /* of 1.25 bytes a nanosecond */
	opts.link.mark_bytes = 50000;
	CU_ASSERT_TRUE(measure(&opts.link, true) + alone_ns <= 6 * alone_ns);
	opts.link.loss = 0.001;
	CU_ASSERT_TRUE(measure(&opts.link, true) + alone_ns <= 6 * alone_ns);
}

/* There what congestion control leaves in the queue is many round trips long. */
static void they_wait_for_little_where_round_trips_are_short(void)
{
	struct weft_sim_opts opts;
	uint64_t alone_ns;

	weft_sim_opts_init(&opts, sizeof opts);
	opts.link.delay_ns = 1000;
	opts.link.bits_per_second = UINT64_C(10000000000);
	opts.link.queue_bytes = 1 << 20;
	alone_ns = measure(&opts.link, false);
	CU_ASSERT_TRUE(measure(&opts.link, true) + alone_ns <= 6 * alone_ns);
	CU_ASSERT_TRUE(world.bulk_bytes > SPAN_NS / 4);
}

/* The most bulk that is under way in so long a time. */
static uint32_t stream_for(struct weft_buf *buf, uint64_t span_ns)
{
	const struct weft__yield *yield = &weft__path_of(world.near.ends[0].path)->yield;
	uint64_t end_ns = simulated_now_ns(&world.net) + span_ns;
	uint32_t most_bytes = 0;

	while (simulated_now_ns(&world.net) < end_ns) {
		send_bulk(buf);
		step();
		most_bytes = yield->bytes_in_flight > most_bytes ? yield->bytes_in_flight : most_bytes;
	}
	return most_bytes;
}

static void bulk_does_not_take_a_standstill_for_their_end(void)
{
	struct side_end *near = &world.near.ends[0];
	struct weft_sim_opts opts;
	uint32_t beside_bytes = 0;
	struct weft_buf *buf;

	weft_sim_opts_init(&opts, sizeof opts);
	opts.link.delay_ns = 1000;
	opts.link.bits_per_second = UINT64_C(10000000000);
	opts.link.queue_bytes = 1 << 20;
	open_world(&opts.link);
	CU_ASSERT_EQUAL_FATAL(weft_pool_get(near->pool, BULK_BYTES, &buf), 0);
	for (unsigned int i = 0; i < 40; i++) {
		CU_ASSERT_EQUAL(near->port->send(near->path, WEFT_CLASS_EXPRESS, 0, "?", 1, 0), 0);
		beside_bytes = stream_for(buf, EACH_NS);
	}
	simulated_go_on(&world.net, 0, 5 * MS);
	CU_ASSERT_TRUE(stream_for(buf, 4 * opts.link.delay_ns) <= 2 * beside_bytes);
	CU_ASSERT_TRUE(stream_for(buf, MS) > 2 * beside_bytes);
	weft_buf_put(buf);
	close_world();
}

static void only_acknowledgements_of_bulk_count_towards_their_end(void)
{
	static struct weft__recovery recovery;
	struct weft__yield yield = {.window_bytes = 2000, .bytes_in_flight = 1000};

	weft__yield_to(&yield, &recovery, 0);
	recovery.waited_at_ns = 5 * MS;
	for (unsigned int i = 0; i < 20; i++)
		weft__yield_on_ack(&yield, &recovery, yield.bytes_in_flight);
	CU_ASSERT_EQUAL(weft__yield_window(&yield, &recovery, 5 * MS), 2000);
	for (unsigned int i = 0; i < 20; i++)
		weft__yield_on_ack(&yield, &recovery, yield.bytes_in_flight + 1000);
	CU_ASSERT_EQUAL(weft__yield_window(&yield, &recovery, 5 * MS), UINT32_MAX);
}

/* What bulk is left with after it has carried so much in each round trip, all of which seem long. */
static uint32_t least_window_after(uint32_t carried_bytes)
{
	static struct weft__recovery recovery;
	struct weft__yield yield = {0};

	recovery.smoothed_rtt_ns = recovery.waited_ns = 400000;
	recovery.min_rtt_ns = 100000;
	recovery.congestion.packet_bytes = 1000;
	recovery.congestion.at.window_bytes = 1 << 20;
	for (unsigned int i = 1; i <= 100; i++) {
		recovery.waited_at_ns = i * recovery.smoothed_rtt_ns;
		weft__yield_to(&yield, &recovery, recovery.waited_at_ns);
		weft__yield_on_ack(&yield, &recovery, carried_bytes);
	}
	return weft__yield_window(&yield, &recovery, recovery.waited_at_ns);
}

static void what_bulk_keeps_does_not_fill_a_slow_way(void)
{
	CU_ASSERT_EQUAL(least_window_after(16000), 4000);
	CU_ASSERT_EQUAL(least_window_after(500000), 25000); /* half a gigabit a second */
}

/* Four of them are always under way, which alone make round trips long. */
static void however_many_there_are_bulk_goes_on(void)
{
	struct side_end *near = &world.near.ends[0];
	unsigned char bytes[1024] = {0};
	struct weft_sim_opts opts;
	struct weft_buf *buf;
	uint64_t end_ns, sent = 0;

	weft_sim_opts_init(&opts, sizeof opts);
	opts.link.delay_ns = 1000;
	opts.link.bits_per_second = UINT64_C(10000000000);
	opts.link.loss = 0.001;
	open_world(&opts.link);
	CU_ASSERT_EQUAL_FATAL(weft_pool_get(near->pool, BULK_BYTES, &buf), 0);
	for (end_ns = simulated_now_ns(&world.net) + SPAN_NS; simulated_now_ns(&world.net) < end_ns; step()) {
		send_bulk(buf);
		if (sent < world.far.ends[0].got + 4)
			sent += near->port->send(near->path, WEFT_CLASS_EXPRESS, 0, bytes, sizeof bytes, 0) == 0;
	}
	CU_ASSERT_TRUE(world.bulk_bytes > SPAN_NS / 16);
	while (near->homes < world.bulk_sent)
		step();
	CU_ASSERT_EQUAL(weft__path_of(near->path)->yield.bytes_in_flight, 0);
	weft_buf_put(buf);
	close_world();
}

/* Floods a path that no window fills with urgent messages. Returns the most bytes that were in flight. */
static uint32_t flood_long_path(bool has_credit)
{
	struct weft__path *path;
	struct side_end *near = &world.near.ends[0];
	uint32_t limit_bytes = 0, most_bytes = 0, excesses = 0;
	unsigned char bytes[WEFT__INLINE_MAX] = {0};
	struct weft_sim_opts opts;
	uint64_t end_ns;

	weft_sim_opts_init(&opts, sizeof opts);
	opts.link.delay_ns = 5 * MS;
	open_world(&opts.link);
	path = weft__path_of(near->path);
	if (!has_credit)
		path->peer_features &= ~WEFT__FEATURE_CREDIT;
	for (end_ns = simulated_now_ns(&world.net) + 200 * MS; simulated_now_ns(&world.net) < end_ns; step()) {
		while (near->port->send(near->path, WEFT_CLASS_EXPRESS, 0, bytes, sizeof bytes, 0) == 0)
			;
		limit_bytes = MAX(limit_bytes, weft__flight_max_bytes(&path->flight));
		most_bytes = MAX(most_bytes, path->recovery.bytes_in_flight);
		excesses += most_bytes > limit_bytes + WEFT__URGENT_BYTES;
	}
	CU_ASSERT_TRUE(most_bytes > limit_bytes);
	CU_ASSERT_EQUAL(excesses, 0);
	close_world();
	return most_bytes;
}

static void they_go_little_beyond_what_the_receiver_may_have_to_keep(void)
{
	CU_ASSERT_TRUE(flood_long_path(false) <= WEFT__FLIGHT_BYTES + WEFT__URGENT_BYTES);
}

static void they_go_little_beyond_a_limit_that_grows_with_credit(void)
{
	CU_ASSERT_TRUE(flood_long_path(true) > 2 * WEFT__FLIGHT_BYTES);
}

/* As heartbeats do whose sender is too busy to take acknowledgements. */
static void they_pass_a_large_urgent_one_that_has_filled_the_window(void)
{
	struct weft_tx_frame frame = {.meta = BULK, .loan_len_bytes = BULK_BYTES, .cookie = 1};
	struct side_end *near = &world.near.ends[0];
	const struct weft__recovery *recovery;
	struct weft_sim_opts opts;

	weft_sim_opts_init(&opts, sizeof opts);
	open_world(&opts.link);
	recovery = &weft__path_of(near->path)->recovery;
	CU_ASSERT_EQUAL_FATAL(weft_pool_get(near->pool, BULK_BYTES, &frame.loan), 0);
	CU_ASSERT_EQUAL(near->port->tx(near->path, WEFT_CLASS_EXPRESS, &frame, 1, 0, NULL), 1);
	while (weft_list_empty(&weft__path_of(near->path)->scheduler.retransmit[WEFT_CLASS_EXPRESS]) && !near->homes)
		step();
	CU_ASSERT_FALSE(near->homes);
	for (unsigned int i = 0; i < 20; i++) {
		uint64_t packets = recovery->next_number;

		simulated_go_on(&world.net, 0, 10 * MS);
		CU_ASSERT_EQUAL(near->port->send(near->path, WEFT_CLASS_EXPRESS, 0, "?", 1, 0), 0);
		CU_ASSERT_TRUE(recovery->next_number > packets);
	}
	while (world.far.ends[0].got < 20 || !near->homes)
		step();
	weft_buf_put(frame.loan);
	close_world();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(they_do_not_wait_for_bulk_to_arrive),
		SUITE_CASE(they_wait_for_little_on_a_line_that_bulk_fills),
		SUITE_CASE(they_wait_for_little_where_round_trips_are_short),
		SUITE_CASE(bulk_does_not_take_a_standstill_for_their_end),
		SUITE_CASE(only_acknowledgements_of_bulk_count_towards_their_end),
		SUITE_CASE(what_bulk_keeps_does_not_fill_a_slow_way),
		SUITE_CASE(however_many_there_are_bulk_goes_on),
		SUITE_CASE(they_go_little_beyond_what_the_receiver_may_have_to_keep),
		SUITE_CASE(they_go_little_beyond_a_limit_that_grows_with_credit),
		SUITE_CASE(they_pass_a_large_urgent_one_that_has_filled_the_window),
	};

	return suite_main("path urgent", cases, SUITE_COUNT(cases), argc, argv);
}
