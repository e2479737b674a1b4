/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Striping between simulated nodes. WEFT_TEST_SEEDS sets the number of random runs.
 */
#include "striped_stream.h"
#include "suite.h"

#include <stdio.h>
#include <stdlib.h>
#include <weft/simulation.h>

#define SECOND (1000 * MS)
#define GBIT UINT64_C(1000000000)

static struct {
	struct weft_clock *clock;
	struct weft_simulation *simulation;
	struct weft_sim *network;
	struct weft_node *a, *b;
} world;

struct setup {
	uint64_t seed, bits_per_second;
	unsigned int worker_count, a_stripes, b_stripes;
	bool has_second_nic;
	double faults;
};

static void world_open(struct setup setup)
{
	struct weft_node_opts node;
	struct weft_sim_opts sim;

	OK(weft_clock_virtual_open(SECOND, &world.clock));
	weft_sim_opts_init(&sim, sizeof sim);
	sim.seed = setup.seed;
	sim.clock = world.clock;
	sim.link.payload_max = 8972;
	sim.link.bits_per_second = setup.bits_per_second ?: 100 * GBIT;
	sim.link.loss = sim.link.duplicate = sim.link.reorder = sim.link.corrupt = setup.faults;
	sim.link.reorder_ns = MS / 10;
	OK(weft_simulation_open(&sim, &world.simulation));
	world.network = weft_simulation_network(world.simulation);
	weft_node_opts_init(&node, sizeof node);
	node.worker_count = setup.worker_count;
	node.stripe_addresses = 1 + setup.has_second_nic;
	node.name = "b";
	node.stripe_workers = setup.b_stripes;
	node.listen = setup.has_second_nic ? "sim:b2" : NULL;
	OK(weft_simulation_node_open(world.simulation, &node, &world.b));
	node.name = "a";
	node.stripe_workers = setup.a_stripes;
	node.listen = setup.has_second_nic ? "sim:a2" : NULL;
	node.peers = setup.has_second_nic ? "b=sim:b2" : NULL;
	OK(weft_simulation_node_open(world.simulation, &node, &world.a));
}

static void world_close(void)
{
	weft_node_close(&world.a);
	weft_node_close(&world.b);
	weft_simulation_close(&world.simulation);
	weft_clock_virtual_close(&world.clock);
}

static void run_for(uint64_t span_ns)
{
	weft_simulation_run(world.simulation, weft_clock_now(world.clock) + span_ns, NULL, NULL);
}

/* Returns the virtual time that it took. */
static uint64_t transfer(struct stream *stream, unsigned int count)
{
	uint64_t start_ns = weft_clock_now(world.clock);

	stream_send(stream, count);
	CU_ASSERT_TRUE_FATAL(weft_simulation_run(world.simulation, start_ns + 60 * SECOND, stream_is_done, stream));
	CU_ASSERT_EQUAL_FATAL(stream->wrong + stream->lost, 0);
	return weft_clock_now(world.clock) - start_ns;
}

/* Its first message makes the subflows connect. */
static void start(struct stream *stream)
{
	stream_open(stream, world.a, world.b);
	transfer(stream, 1);
	run_for(50 * MS);
}

static int stripes_at_b(unsigned int workers)
{
	int count = 0;

	for (unsigned int i = 0; i < workers; i++)
		count += worker_stripes(node_worker(world.b, i));
	return count;
}

static void cut(const char *host, bool is_cut)
{
	for (unsigned int i = 0; i < 2; i++) {
		OK(weft_sim_cut(world.network, i ? "a" : "a2", host, is_cut));
		OK(weft_sim_cut(world.network, host, i ? "a" : "a2", is_cut));
	}
}

static void nodes_stripe_over_as_many_workers_as_both_have(void)
{
	static const struct {
		unsigned int workers, a_stripes, b_stripes, b_total;
		size_t len_bytes;
		int stripes; /* of each message, beside the primary's */
	} rows[] = {{2, 0, 0, 2, MIB / 4, 1}, {2, 0, 0, 2, MIB / 4 - 1, 0}, {9, 0, 0, 9, MIB, 7}, {0, 3, 5, 5, MIB, 2},
		    {1, 5, 3, 3, MIB, 2},     {4, 1, 0, 4, MIB, 0},         {4, 0, 1, 4, MIB, 0}};

	for (size_t i = 0; i < SUITE_COUNT(rows); i++) {
		struct stream stream = {.name = "s", .len_bytes = rows[i].len_bytes};
		int before;

		world_open((struct setup){.worker_count = rows[i].workers,
					  .a_stripes = rows[i].a_stripes,
					  .b_stripes = rows[i].b_stripes});
		start(&stream);
		before = stripes_at_b(rows[i].b_total);
		transfer(&stream, 10);
		CU_ASSERT_EQUAL(stripes_at_b(rows[i].b_total) - before, 10 * rows[i].stripes);
		world_close();
	}
}

static void options_past_their_limits_are_refused(void)
{
	struct weft_node_opts opts;
	struct weft_node *node;

	world_open((struct setup){0});
	weft_node_opts_init(&opts, sizeof opts);
	opts.name = "c";
	opts.stripe_workers = 9;
	CU_ASSERT_EQUAL(weft_simulation_node_open(world.simulation, &opts, &node), -WEFT_EINVAL);
	opts.stripe_workers = 8;
	opts.stripe_addresses = 5;
	CU_ASSERT_EQUAL(weft_simulation_node_open(world.simulation, &opts, &node), -WEFT_EINVAL);
	world_close();
}

static uint64_t gbit_per_second(struct setup setup, enum stream_mode mode, size_t len_bytes)
{
	struct stream stream = {.name = "s", .mode = mode, .len_bytes = len_bytes};
	unsigned int count = (unsigned int)(64 * MIB / len_bytes);
	uint64_t rate;

	world_open(setup);
	start(&stream);
	transfer(&stream, count);
	rate = 64 * MIB * 8 / transfer(&stream, count);
	world_close();
	printf("%u Gb/s ", (unsigned int)rate);
	return rate;
}

static void stripes_fill_one_link_or_two(void)
{
	CU_ASSERT_TRUE(gbit_per_second((struct setup){.worker_count = 2}, STREAM_HANDLER, MIB / 4) >= 90);
	CU_ASSERT_TRUE(gbit_per_second((struct setup){.worker_count = 8}, STREAM_HANDLER, MIB) >= 90);
	CU_ASSERT_TRUE(gbit_per_second((struct setup){.worker_count = 4}, STREAM_PLACED, 8 * MIB) >= 85);
	CU_ASSERT_TRUE(
		gbit_per_second((struct setup){.worker_count = 2, .has_second_nic = true}, STREAM_HANDLER, MIB) >= 170);
}

static void a_subflow_that_is_cut_off_delays_little_and_comes_back(void)
{
	struct stream stream = {.name = "s", .len_bytes = MIB};
	int before;

	world_open((struct setup){.worker_count = 2, .has_second_nic = true});
	start(&stream);
	stream_send(&stream, 20);
	run_for(MS / 5);
	cut("b2", true);
	CU_ASSERT_TRUE(transfer(&stream, 0) < 150 * MS);
	for (unsigned int i = 0; i < 30; i++) { /* its connects fail meanwhile */
		CU_ASSERT_TRUE(transfer(&stream, 1) < 10 * MS);
		run_for(SECOND);
	}
	cut("b2", false);
	before = stripes_at_b(2);
	for (unsigned int i = 0; i < 30; i++) {
		transfer(&stream, 1);
		run_for(SECOND);
	}
	CU_ASSERT_TRUE(stripes_at_b(2) > before);
	world_close();
}

static void the_pause_between_attempts_to_stripe_stops_doubling_at_64_seconds(void)
{
	struct stream stream = {.name = "s", .len_bytes = MIB / 4};
	int before;

	world_open((struct setup){.worker_count = 2, .has_second_nic = true});
	start(&stream);
	cut("b2", true);
	for (unsigned int i = 0; i < 10; i++) { /* an attempt takes up to 10 s, and jitter adds up to 16 s */
		transfer(&stream, 1);
		run_for(91 * SECOND);
	}
	transfer(&stream, 1);
	run_for(20 * SECOND);
	cut("b2", false);
	before = stripes_at_b(2);
	for (unsigned int seconds = 20; seconds <= 100; seconds += 5) {
		transfer(&stream, 1);
		CU_ASSERT_TRUE(seconds >= 48 || stripes_at_b(2) == before);
		run_for(5 * SECOND);
	}
	CU_ASSERT_TRUE(stripes_at_b(2) > before);
	world_close();
}

static void a_much_slower_second_network_is_left(void)
{
	struct weft_sim_line slow = {.bits_per_second = GBIT};
	struct stream stream = {.name = "s", .len_bytes = MIB};

	world_open((struct setup){.worker_count = 2, .has_second_nic = true});
	OK(weft_sim_set_downlink(world.network, "b2", &slow));
	start(&stream);
	CU_ASSERT_TRUE(transfer(&stream, 100) < 150 * MS); /* its half would take 420 ms */
	world_close();
}

static void a_link_fails_over_in_the_middle_of_striped_messages(void)
{
	struct stream stream = {.name = "s", .mode = STREAM_PLACED, .len_bytes = MIB};

	world_open((struct setup){.worker_count = 2, .has_second_nic = true});
	start(&stream);
	stream_send(&stream, 20);
	run_for(MS / 5);
	cut("b", true);
	transfer(&stream, 0);
	world_close();
}

static bool has_arrived(void *user)
{
	const struct stream *stream = user;

	return stream->got == stream->wanted;
}

static void a_loss_is_reported_if_there_is_one(void)
{
	for (unsigned int is_early = 0; is_early < 2; is_early++) {
		struct stream stream = {.name = "s", .len_bytes = MIB};
		struct weft_flush_result result;

		world_open((struct setup){.worker_count = 2});
		start(&stream);
		stream_send(&stream, 1);
		weft_simulation_run(world.simulation, weft_clock_now(world.clock) + (is_early ? MS / 20 : SECOND),
				    has_arrived, &stream);
		weft_node_close(&world.b);
		CU_ASSERT_EQUAL(stream.got, 2 - is_early);
		CU_ASSERT_EQUAL(weft_flush(stream.from, WEFT_NEVER, &result, sizeof result) < 0, is_early);
		run_for(10 * SECOND);
		CU_ASSERT_EQUAL(stream.lent, 0);
		world_close();
	}
}

static uint64_t idle_packets(unsigned int workers)
{
	struct stream stream = {.name = "s", .len_bytes = MIB};
	struct weft_sim_stats before, after;

	world_open((struct setup){.worker_count = workers});
	start(&stream);
	run_for(35 * SECOND);
	weft_sim_describe(world.network, &before);
	run_for(20 * SECOND);
	weft_sim_describe(world.network, &after);
	world_close();
	return after.sent - before.sent;
}

static void idle_subflows_close(void)
{
	CU_ASSERT_TRUE(idle_packets(8) <= idle_packets(1) + 4);
}

/* Three streams, one of them in the other direction. */
static void run_seed(uint64_t seed)
{
	struct stream streams[] = {{.name = "s"}, {.name = "t"}, {.name = "back"}};
	struct weft_random random;

	weft_random_seed(&random, seed);
	world_open((struct setup){.seed = seed,
				  .a_stripes = 2 + seed % 3,
				  .b_stripes = 4,
				  .has_second_nic = seed % 2,
				  .faults = seed % 5 ? 0.004 : 0});
	for (unsigned int i = 0; i < 3; i++) {
		streams[i].mode = weft_random_next(&random) % STREAM_MODES;
		stream_open(&streams[i], i < 2 ? world.a : world.b, i < 2 ? world.b : world.a);
		transfer(&streams[i], 4);
	}
	run_for(SECOND);
	for (unsigned int step = 0; step < 200; step++) {
		struct stream *stream = &streams[weft_random_next(&random) % 3];
		uint64_t action = weft_random_next(&random) % 100;

		if (action < 30)
			stream_send(stream, 1);
		else if (action < 96)
			stream_toggle_receive(stream);
		else if (step > 50)
			cut("b2", action == 96);
		run_for(action == 99 ? 3 * SECOND : weft_random_next(&random) % (MS / 10));
	}
	for (unsigned int i = 0; i < 3; i++) {
		if (seed % 7) /* else the nodes close in the middle of it */
			transfer(&streams[i], 0);
		stream_stop(&streams[i]);
	}
	CU_ASSERT_TRUE(stripes_at_b(4) > 0);
	world_close();
	for (unsigned int i = 0; i < 3; i++)
		CU_ASSERT_EQUAL_FATAL(streams[i].wrong + streams[i].lent, 0);
}

static void messages_arrive_whole_and_in_order_whatever_happens(void)
{
	const char *count = getenv("WEFT_TEST_SEEDS");
	uint64_t first = suite_seed();

	for (uint64_t i = 0; i < (count ? strtoull(count, NULL, 10) : 7); i++) {
		printf("%llu ", (unsigned long long)first + i);
		run_seed(first + i);
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(nodes_stripe_over_as_many_workers_as_both_have),
		SUITE_CASE(options_past_their_limits_are_refused),
		SUITE_CASE(stripes_fill_one_link_or_two),
		SUITE_CASE(a_subflow_that_is_cut_off_delays_little_and_comes_back),
		SUITE_CASE(the_pause_between_attempts_to_stripe_stops_doubling_at_64_seconds),
		SUITE_CASE(a_much_slower_second_network_is_left),
		SUITE_CASE(a_link_fails_over_in_the_middle_of_striped_messages),
		SUITE_CASE(a_loss_is_reported_if_there_is_one),
		SUITE_CASE(idle_subflows_close),
		SUITE_CASE(messages_arrive_whole_and_in_order_whatever_happens),
	};

	return suite_main("striping", cases, SUITE_COUNT(cases), argc, argv);
}
