/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whole nodes in a simulation, by the public interface. WEFT_TEST_SEEDS sets the number of runs of each case.
 */
#include "seed.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/simulation.h>
#include <weft/weft.h>

#define MS UINT64_C(1000000)
#define SECOND (1000 * MS)
#define MESSAGES 400u
#define LONGEST_BYTES 100000u
#define OK(call) CU_ASSERT_EQUAL_FATAL(call, 0)

/* "a" sends numbered messages to "b" as fast as credit comes, every requests_each-th as a request. */
static struct {
	struct weft_clock *clock;
	struct weft_simulation *simulation;
	struct weft_sim *network;
	struct weft_node *a, *b;
	struct weft_sender *sender;
	unsigned int requests_each, wanted, sent, got, asked, answered, failed, wrong, lost;
	int cause;
} world;
static uint64_t idle_ns;    /* of the next world's links; 0: the default */
static uint64_t timeout_ns; /* of the next world's peers and handshakes; 0: the default */

static uint64_t after(uint64_t span_ns)
{
	return weft_clock_now(world.clock) + span_ns;
}

static size_t make_message(unsigned int number, unsigned char *bytes)
{
	size_t len_bytes = number % 97 == 96 ? LONGEST_BYTES : sizeof number + number * 37 % 3000;

	for (size_t i = 0; i < len_bytes; i++)
		bytes[i] = (unsigned char)(number + i % 251);
	memcpy(bytes, &number, sizeof number);
	return len_bytes;
}

static void on_message(struct weft_rx *rx, void *user)
{
	static unsigned char bytes[LONGEST_BYTES];

	(void)user;
	world.wrong += make_message(world.got++, bytes) != rx->len_bytes || memcmp(bytes, rx->data, rx->len_bytes) != 0;
	if (rx->is_request)
		world.wrong += weft_reply(rx, rx->data, sizeof world.got) != 0;
}

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	unsigned int number = (unsigned int)(uintptr_t)user;

	if (status < 0) {
		world.failed++;
		world.cause = status;
		return;
	}
	world.answered++;
	world.wrong += reply->len_bytes != sizeof number || memcmp(reply->data, &number, sizeof number) != 0;
}

static void send_more(void)
{
	static unsigned char bytes[LONGEST_BYTES];

	for (; world.sent < world.wanted; world.sent++) {
		size_t len_bytes = make_message(world.sent, bytes);
		bool asks = world.requests_each && world.sent % world.requests_each == 0;
		int rc = asks ? weft_request(world.sender, bytes, len_bytes, WEFT_NEVER, on_reply,
					     (void *)(uintptr_t)world.sent, NULL)
			      : weft_send(world.sender, bytes, len_bytes);

		if (rc < 0)
			return;
		world.asked += asks;
	}
}

static void on_event(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	(void)sender;
	(void)cause;
	(void)user;
	world.lost += event == WEFT_SENDER_LOST;
	if (event == WEFT_SENDER_READY || event == WEFT_SENDER_WRITABLE)
		send_more();
}

static struct weft_channel *node_open(const char *name, const char *listen, const char *peers, struct weft_node **node)
{
	struct weft_channel_opts channel_opts;
	struct weft_channel *channel = NULL;
	struct weft_node_opts opts;

	weft_node_opts_init(&opts, sizeof opts);
	opts.name = name;
	opts.worker_count = 2;
	opts.listen = listen;
	opts.peers = peers;
	opts.peer_timeout_ns = opts.connect_timeout_ns = timeout_ns;
	if (idle_ns)
		opts.link_idle_ns = idle_ns;
	OK(weft_simulation_node_open(world.simulation, &opts, node));
	weft_channel_opts_init(&channel_opts, sizeof channel_opts);
	channel_opts.window_messages = 16;
	OK(weft_channel_open(*node, "numbers", &channel_opts, &channel));
	weft_channel_handle(channel, on_message, NULL);
	return channel;
}

static void world_open(uint64_t seed, const char *peers)
{
	struct weft_sender_opts sender_opts;
	struct weft_channel *channel;
	struct weft_sim_opts opts;

	memset(&world, 0, sizeof world);
	world.requests_each = 3;
	OK(weft_clock_virtual_open(0, &world.clock));
	weft_sim_opts_init(&opts, sizeof opts);
	opts.seed = nth_seed(seed);
	opts.clock = world.clock;
	opts.link.delay = WEFT_SIM_UNIFORM;
	opts.link.spread_ns = opts.link.reorder_ns = 50000;
	opts.link.loss = 0.05;
	opts.link.duplicate = opts.link.corrupt = opts.link.reorder = 0.02;
	OK(weft_simulation_open(&opts, &world.simulation));
	world.network = weft_simulation_network(world.simulation);
	channel = node_open("a", NULL, peers, &world.a);
	node_open("b", "sim:b2", NULL, &world.b);
	weft_sender_opts_init(&sender_opts, sizeof sender_opts);
	sender_opts.on_event = on_event;
	sender_opts.wait_for_peer = true;
	OK(weft_sender_open(weft_node_worker(world.a, 1), channel, "b", &sender_opts, &world.sender));
	CU_ASSERT_EQUAL(weft_sender_wait(world.sender, after(10 * SECOND)), 0);
}

/* Returns the trace. */
static uint64_t world_close(void)
{
	struct weft_sim_stats stats;

	idle_ns = timeout_ns = 0;
	CU_ASSERT_EQUAL(world.wrong, 0);
	weft_sim_describe(world.network, &stats);
	weft_node_close(&world.a);
	weft_node_close(&world.b);
	weft_simulation_close(&world.simulation);
	weft_clock_virtual_close(&world.clock);
	return stats.trace;
}

static bool half_has_come(void *user)
{
	(void)user;
	return world.got >= world.wanted - MESSAGES / 2;
}

static bool all_has_come(void *user)
{
	(void)user;
	return world.got == world.wanted && world.answered + world.failed == world.asked;
}

static bool run(uint64_t span_ns, weft_simulation_done_fn *done)
{
	return weft_simulation_run(world.simulation, after(span_ns), done, NULL);
}

static bool stream(weft_simulation_done_fn *done)
{
	world.wanted += MESSAGES;
	send_more();
	return run(2 * SECOND, done); /* less than it takes to give a path up */
}

static void cut(const char *host, bool is_cut)
{
	OK(weft_sim_cut(world.network, "a", host, is_cut));
	OK(weft_sim_cut(world.network, host, "a", is_cut));
}

/* Each seed twice, to the same trace, which is not that of the seed before. */
static void with_seeds(void (*story)(void), const char *peers)
{
	const char *many = getenv("WEFT_TEST_SEEDS");
	uint64_t count = many ? strtoull(many, NULL, 0) : 3, before = 0;

	for (uint64_t seed = 1; seed <= count; seed++) {
		unsigned int failures = CU_get_number_of_failures();
		uint64_t traces[2];

		for (unsigned int i = 0; i < 2; i++) {
			world_open(seed, peers);
			story();
			traces[i] = world_close();
		}
		CU_ASSERT_EQUAL(traces[0], traces[1]);
		CU_ASSERT_NOT_EQUAL(traces[0], before);
		before = traces[0];
		if (CU_get_number_of_failures() > failures)
			printf("\nrun %llu failed\n", (unsigned long long)seed);
	}
}

static void short_partition(void)
{
	struct weft_sim_stats stats;

	CU_ASSERT_TRUE(stream(half_has_come));
	cut("b", true);
	CU_ASSERT_FALSE(run(500 * MS, all_has_come));
	CU_ASSERT_TRUE(world.sent < world.wanted); /* for lack of credit */
	cut("b", false);
	CU_ASSERT_TRUE(run(10 * SECOND, all_has_come));
	CU_ASSERT_EQUAL(world.lost + world.failed, 0);
	weft_sim_describe(world.network, &stats);
	CU_ASSERT_TRUE(stats.lost && stats.corrupted && stats.duplicated && stats.reordered && stats.cut);
}

static void messages_and_requests_outlive_loss_and_a_short_partition(void)
{
	with_seeds(short_partition, NULL);
}

static void long_partition(void)
{
	cut("b", true);
	world.wanted = 1;
	send_more();
	run(30 * SECOND, NULL);
	CU_ASSERT_TRUE(world.lost == 1 && world.failed == 1 && world.got == 0);
	CU_ASSERT_EQUAL(world.cause, -WEFT_EPEERRESET);
	world.got = 1; /* which must never come */
	cut("b", false);
	CU_ASSERT_EQUAL(weft_sender_wait(world.sender, after(10 * SECOND)), 0);
	CU_ASSERT_TRUE(stream(all_has_come));
	CU_ASSERT_EQUAL(world.failed, 1);
}

static void a_long_partition_ends_requests_and_the_peer_is_found_when_it_heals(void)
{
	with_seeds(long_partition, NULL);
}

static void move_and_back(void)
{
	world.requests_each = 0;
	CU_ASSERT_TRUE(stream(half_has_come));
	cut("b", true);
	CU_ASSERT_TRUE(run(20 * SECOND, all_has_come));
	cut("b", false);
	run(60 * SECOND, NULL);
	cut("b2", true);
	CU_ASSERT_TRUE(stream(all_has_come));
	CU_ASSERT_EQUAL(world.lost, 0);
}

static void a_link_resumes_by_another_host_and_comes_back(void)
{
	with_seeds(move_and_back, "b=sim:b2");
}

static void move_with_a_long_timeout(void)
{
	OK(weft_node_set_peer_timeout(world.a, 90 * SECOND) | weft_node_set_peer_timeout(world.b, 90 * SECOND));
	move_and_back();
	cut("b", true); /* both addresses are silent now */
	run(80 * SECOND, NULL);
	cut("b2", false);
	CU_ASSERT((stream(all_has_come) || run(20 * SECOND, all_has_come)) && !world.lost);
}

static void a_long_peer_timeout_does_not_delay_a_failover(void)
{
	with_seeds(move_with_a_long_timeout, "b=sim:b2");
}

static void restart(void)
{
	uint64_t incarnation = weft_node_incarnation(world.b);

	cut("b", true); /* so no farewell is heard */
	weft_node_close(&world.b);
	cut("b", false);
	node_open("b", NULL, NULL, &world.b);
	CU_ASSERT_NOT_EQUAL(weft_node_incarnation(world.b), incarnation);
	run(30 * SECOND, NULL);
	CU_ASSERT_EQUAL(world.lost, 1);
	CU_ASSERT_TRUE(stream(all_has_come));
}

static void a_node_that_crashes_comes_again_as_another(void)
{
	with_seeds(restart, NULL);
}

static void a_deadline_is_on_the_virtual_clock(void)
{
	uint64_t deadline_ns;

	world_open(1, NULL);
	cut("b", true);
	deadline_ns = after(700 * MS);
	OK(weft_request(world.sender, "", 0, deadline_ns, on_reply, NULL, NULL));
	world.asked = 1;
	CU_ASSERT_TRUE(run(SECOND, all_has_come));
	CU_ASSERT_EQUAL(world.cause, -WEFT_ETIMEDOUT);
	CU_ASSERT_TRUE(after(0) - deadline_ns < 2 * MS);
	world_close();
}

static unsigned int entries_of(const char *path)
{
	DIR *directory = opendir(path);
	unsigned int count = 0;

	if (!directory)
		abort();
	while (readdir(directory))
		count++;
	closedir(directory);
	return count;
}

static void nodes_take_nothing_of_the_machine(void)
{
	unsigned int threads = entries_of("/proc/self/task"), fds = entries_of("/proc/self/fd");
	struct weft_node *node = NULL;
	struct weft_node_opts opts;

	setenv("WEFT_LISTEN", "udp:127.0.0.1:0", 1);
	world_open(1, NULL);
	unsetenv("WEFT_LISTEN");
	CU_ASSERT_EQUAL(entries_of("/proc/self/task"), threads);
	CU_ASSERT_EQUAL(entries_of("/proc/self/fd"), fds);
	CU_ASSERT_EQUAL(weft_node_run(world.a), -WEFT_EINVAL);
	weft_node_opts_init(&opts, sizeof opts);
	CU_ASSERT_EQUAL(weft_simulation_node_open(world.simulation, &opts, &node), -WEFT_EINVAL);
	opts.name = "a";
	CU_ASSERT_EQUAL(weft_simulation_node_open(world.simulation, &opts, &node), -WEFT_EADDRINUSE);
	opts.name = "c";
	opts.listen = "udp:127.0.0.1:0";
	CU_ASSERT_EQUAL(weft_simulation_node_open(world.simulation, &opts, &node), -WEFT_EINVAL);
	CU_ASSERT_TRUE(stream(all_has_come));
	world_close();
}

static void steady_silence(void)
{
	cut("b", true);
	for (unsigned int beat = 0; beat < 12; beat++) {
		(void)weft_send(world.sender, "", 0);
		run(350 * MS, NULL);
	}
	CU_ASSERT_EQUAL(world.lost, 1);
}

static void a_silent_peer_is_given_up_in_time_though_it_is_sent_heartbeats(void)
{
	with_seeds(steady_silence, NULL);
}

static void shun(struct weft_rx *reply, int status, void *user)
{
	(void)user;
	world.answered += status == 0 && weft_rx_shun(reply, true);
}

static unsigned int links_after(uint64_t span_ns)
{
	struct weft_node_stats stats;

	weft_simulation_run(world.simulation, after(span_ns), NULL, NULL);
	weft_node_describe(world.a, &stats);
	return stats.links;
}

static void a_shunned_link_that_wakes_to_another_node_is_used_again(void)
{
	unsigned int number = 0;

	idle_ns = 8 * SECOND;
	world_open(1, NULL);
	OK(weft_request(world.sender, &number, sizeof number, WEFT_NEVER, shun, NULL, NULL));
	CU_ASSERT(links_after(30 * SECOND) == 0 && world.answered == 1 && !world.lost);
	weft_node_close(&world.b);
	node_open("b", NULL, NULL, &world.b);
	OK(weft_sender_wait(world.sender, after(10 * SECOND)));
	CU_ASSERT_EQUAL(links_after(4 * SECOND), 1);
	world_close();
}

/* Both ends find it idle within a round trip, so their questions cross in all ways. With few seeds, the last frame is lost. */
static void an_idle_link_is_closed_at_the_first_try(void)
{
	for (uint64_t seed = 1; seed <= 300; seed++) {
		idle_ns = 8 * SECOND;
		world_open(seed, NULL);
		world.wanted = 1;
		send_more();
		CU_ASSERT(links_after(15 * SECOND) == 0 && !world.lost);
		world_close();
	}
}

static void a_silent_peer_is_dead_after_the_peer_timeout_and_no_sooner(void)
{
	static const uint64_t timeouts_ns[] = {300 * MS, 60 * SECOND};

	for (unsigned int i = 0; i < 2 * SUITE_COUNT(timeouts_ns); i++) {
		timeout_ns = timeouts_ns[i / 2];
		world_open(i + 1, NULL);
		cut("b", true);
		world.wanted = i % 2; /* with and without a message in flight */
		send_more();
		run(timeout_ns * 9 / 10, NULL);
		CU_ASSERT_EQUAL(world.lost, 0);
		run(timeout_ns, NULL);
		CU_ASSERT_EQUAL(world.lost, 1);
		world_close();
	}
}

static void a_peer_that_returns_within_the_peer_timeout_gets_everything(void)
{
	timeout_ns = WEFT_NEVER;
	world_open(1, NULL);
	cut("b", true);
	stream(NULL);
	run(20 * SECOND, NULL);
	cut("b", false);
	CU_ASSERT(run(20 * SECOND, all_has_come) && !world.lost && !world.failed);
	world_close();
}

static void the_peer_timeout_can_be_raised_or_cut_short(void)
{
	world_open(1, NULL);
	OK(weft_node_set_peer_timeout(world.a, 60 * SECOND));
	cut("b", true);
	CU_ASSERT(!run(50 * SECOND, NULL) && !world.lost);
	weft_sender_abort_peer(world.sender);
	run(MS, NULL);
	CU_ASSERT_EQUAL(world.lost, 1);
	world_close();
}

static void a_handshake_fails_after_the_connect_timeout(void)
{
	struct weft_channel *channel;
	struct weft_sender *sender;
	struct weft_node *node;

	timeout_ns = 20 * SECOND;
	world_open(1, NULL);
	channel = node_open("c", NULL, NULL, &node);
	OK(weft_sim_cut(world.network, "c", "b", true));
	OK(weft_sender_open(weft_node_worker(node, 0), channel, "b", NULL, &sender));
	CU_ASSERT_EQUAL(weft_sender_wait(sender, after(19 * SECOND)), -WEFT_ETIMEDOUT);
	CU_ASSERT_STRING_EQUAL(weft_last_error(), "no connection to \"b\" in time: it has not answered");
	CU_ASSERT_EQUAL(weft_sender_wait(sender, after(2 * SECOND)), -WEFT_EUNREACHABLE);
	weft_node_close(&node);
	world_close();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(messages_and_requests_outlive_loss_and_a_short_partition),
		SUITE_CASE(a_long_partition_ends_requests_and_the_peer_is_found_when_it_heals),
		SUITE_CASE(a_long_peer_timeout_does_not_delay_a_failover),
		SUITE_CASE(the_peer_timeout_can_be_raised_or_cut_short),
		SUITE_CASE(a_silent_peer_is_given_up_in_time_though_it_is_sent_heartbeats),
		SUITE_CASE(a_silent_peer_is_dead_after_the_peer_timeout_and_no_sooner),
		SUITE_CASE(a_peer_that_returns_within_the_peer_timeout_gets_everything),
		SUITE_CASE(a_handshake_fails_after_the_connect_timeout),
		SUITE_CASE(a_link_resumes_by_another_host_and_comes_back),
		SUITE_CASE(a_node_that_crashes_comes_again_as_another),
		SUITE_CASE(a_deadline_is_on_the_virtual_clock),
		SUITE_CASE(nodes_take_nothing_of_the_machine),
		SUITE_CASE(a_shunned_link_that_wakes_to_another_node_is_used_again),
		SUITE_CASE(an_idle_link_is_closed_at_the_first_try),
	};

	return suite_main("simulation", cases, SUITE_COUNT(cases), argc, argv);
}
