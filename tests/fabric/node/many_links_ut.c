/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One simulated node with a link to each of many others, half of them made by either side, and what that costs. With
 * WEFT_TEST_LINKS there are so many (4000; 300 where the heap cannot be measured).
 */
#include "suite.h"

#include <CUnit/Basic.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>
#include <weft/simulation.h>
#include <weft/weft.h>

#define MS UINT64_C(1000000)
#define SECOND (1000 * MS)
#define NODE_MOST_BYTES (32u << 10) /* the aim */
#define END_MOST_BYTES (6u << 10)   /* what is reached, and a little: see docs/guide/fault.md */
#define RESTING_MOST_BYTES 1024u    /* the aim */
#define MEASURED_LINKS 4000u        /* with fewer, what the hub takes once counts for too much */
#define IDLE_NS (12 * SECOND)
#define OK(call) CU_ASSERT_EQUAL_FATAL(call, 0)

struct party {
	struct weft_node *node;
	struct weft_channel *channel;
	struct weft_sender *sender; /* between it and the hub, at either */
};

static struct {
	struct weft_simulation *simulation;
	struct party hub, *peers;
	unsigned int count, called, answered, lost;
} world;

static size_t heap_bytes(void)
{
	struct mallinfo2 info = mallinfo2();

	return info.uordblks + info.hblkhd;
}

static size_t resident_bytes(void)
{
	FILE *file = fopen("/proc/self/statm", "re");
	char line[128], *second;

	if (!file || !fgets(line, sizeof line, file))
		abort();
	fclose(file);
	(void)strtoul(line, &second, 10);
	return strtoul(second, NULL, 10) * (size_t)sysconf(_SC_PAGESIZE);
}

/* Sanitizers and valgrind bring a heap of their own, of which the C library knows nothing. */
static bool costs_are_known(void)
{
	return heap_bytes() && world.count >= MEASURED_LINKS;
}

/* Larger pages make all larger. */
static void check_costs(size_t node_bytes, size_t end_bytes)
{
	if (!costs_are_known())
		return;
	CU_ASSERT_TRUE(end_bytes <= END_MOST_BYTES);
	if (sysconf(_SC_PAGESIZE) == 4096)
		CU_ASSERT_TRUE(node_bytes <= NODE_MOST_BYTES);
}

static void on_request(struct weft_rx *rx, void *user)
{
	(void)user;
	CU_ASSERT_EQUAL(weft_reply(rx, NULL, 0), 0);
}

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	(void)reply;
	(void)user;
	world.answered += status == 0;
}

static void on_event(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	(void)cause;
	(void)user;
	world.lost += event == WEFT_SENDER_LOST;
	if (event == WEFT_SENDER_READY || event == WEFT_SENDER_WRITABLE) {
		int rc = weft_request(sender, "?", 1, WEFT_NEVER, on_reply, NULL, NULL);

		CU_ASSERT_TRUE(rc == 0 || rc == -WEFT_EAGAIN); /* the hub has fewer operations than links */
	}
}

static void party_open(struct party *party, const char *name, unsigned int links_max)
{
	struct weft_channel_opts channel_opts;
	struct weft_node_opts opts;

	weft_node_opts_init(&opts, sizeof opts);
	opts.name = name;
	opts.links_max = links_max ?: opts.links_max;
	opts.link_idle_ns = IDLE_NS;
	OK(weft_simulation_node_open(world.simulation, &opts, &party->node));
	weft_channel_opts_init(&channel_opts, sizeof channel_opts);
	channel_opts.request_window = 1;
	OK(weft_channel_open(party->node, "ask", &channel_opts, &party->channel));
	weft_channel_handle(party->channel, on_request, NULL);
}

static void call(struct party *from, struct party *to)
{
	struct weft_sender **sender = from == &world.hub ? &to->sender : &from->sender;
	struct weft_sender_opts opts;

	weft_sender_opts_init(&opts, sizeof opts);
	opts.on_event = on_event;
	opts.wait_for_peer = true;
	OK(weft_sender_open(weft_node_worker(from->node, 0), from->channel, weft_node_name(to->node), &opts, sender));
}

static void call_next(struct weft_timer *timer, void *user)
{
	call(&world.hub, &world.peers[world.called++]);
	if (world.called < world.count / 2)
		weft_timer_set(user, timer, weft_worker_now(user) + MS / 10);
}

static bool all_are_answered(void *user)
{
	(void)user;
	return world.answered == world.count;
}

static void link_all(const struct weft_clock *clock)
{
	struct weft_worker *worker = weft_node_worker(world.hub.node, 0);
	struct weft_timer timer;

	weft_timer_init(&timer, call_next, worker);
	weft_timer_set(worker, &timer, 0);
	for (unsigned int i = world.count / 2; i < world.count; i++)
		call(&world.peers[i], &world.hub);
	CU_ASSERT_TRUE(weft_simulation_run(world.simulation, 60 * SECOND, all_are_answered, NULL));
	weft_timer_cancel(worker, &timer);
	/* Long enough for a peer that is not heard to be given up. */
	weft_simulation_run(world.simulation, weft_clock_now(clock) + 5 * SECOND, NULL, NULL);
}

/* Links give their paths up, and the next request finds its way again. */
static void rest_and_wake(const struct weft_clock *clock, size_t unlinked_bytes)
{
	struct weft_node_stats stats;
	size_t end_bytes;

	weft_simulation_run(world.simulation, weft_clock_now(clock) + 2 * IDLE_NS, NULL, NULL);
	end_bytes = (heap_bytes() - unlinked_bytes) / 2 / world.count;
	printf("at rest each end has %zu bytes\n", end_bytes);
	if (costs_are_known())
		CU_ASSERT_TRUE(end_bytes <= RESTING_MOST_BYTES);
	world.answered = 0;
	for (unsigned int i = 0; i < world.count; i++)
		CU_ASSERT_EQUAL(weft_request(world.peers[i].sender, "?", 1, WEFT_NEVER, on_reply, NULL, NULL),
				-WEFT_EAGAIN);
	CU_ASSERT_TRUE(weft_simulation_run(world.simulation, weft_clock_now(clock) + IDLE_NS, all_are_answered, NULL));
	weft_node_describe(world.hub.node, &stats);
	CU_ASSERT_EQUAL(stats.links, world.count);
	CU_ASSERT_EQUAL(world.lost + stats.peers_lost, 0);
}

static void one_node_has_a_link_to_each_of_many(void)
{
	const char *asked = getenv("WEFT_TEST_LINKS");
	unsigned int count = asked ? (unsigned int)strtoul(asked, NULL, 10) : heap_bytes() ? MEASURED_LINKS : 300;
	size_t first_bytes, before_bytes, node_bytes, end_bytes;
	struct weft_node_stats stats;
	struct weft_sim_opts opts;
	char name[16];

	world.count = count;
	(void)prctl(PR_SET_THP_DISABLE, 1, 0, 0, 0); /* or one touch of a table may take 2 MiB */
	if (count < 2 || !(world.peers = calloc(count, sizeof *world.peers)))
		abort();
	weft_sim_opts_init(&opts, sizeof opts);
	OK(weft_clock_virtual_open(0, &opts.clock));
	OK(weft_simulation_open(&opts, &world.simulation));
	party_open(&world.hub, "hub", count > MEASURED_LINKS ? 2 * count : 0);
	first_bytes = resident_bytes();
	for (unsigned int i = 0; i < count; i++) {
		snprintf(name, sizeof name, "n%u", i);
		party_open(&world.peers[i], name, 0);
	}
	CU_ASSERT_FALSE(weft_simulation_run(world.simulation, WEFT_NEVER, NULL, NULL)); /* idle nodes have no timer */
	node_bytes = (resident_bytes() - first_bytes) / count;
	before_bytes = heap_bytes();
	link_all(opts.clock);
	weft_node_describe(world.hub.node, &stats);
	CU_ASSERT_EQUAL(stats.links, count);
	CU_ASSERT_EQUAL(world.lost + stats.peers_lost, 0);
	end_bytes = (heap_bytes() - before_bytes) / 2 / count;
	printf("%u links, each end of %zu bytes, an idle node of %zu bytes, with its link of %zu\n", stats.links,
	       end_bytes, node_bytes, (resident_bytes() - first_bytes) / count);
	check_costs(node_bytes, end_bytes);
	rest_and_wake(opts.clock, before_bytes);
	for (unsigned int i = 0; i < count; i++)
		weft_node_close(&world.peers[i].node);
	weft_simulation_run(world.simulation, weft_clock_now(opts.clock) + SECOND, NULL, NULL);
	weft_node_describe(world.hub.node, &stats);
	CU_ASSERT_EQUAL(stats.links, 0);
	weft_node_close(&world.hub.node);
	weft_simulation_close(&world.simulation);
	weft_clock_virtual_close(&opts.clock);
	free(world.peers);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {SUITE_CASE(one_node_has_a_link_to_each_of_many)};

	return suite_main("many links", cases, SUITE_COUNT(cases), argc, argv);
}
