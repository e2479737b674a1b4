/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A node's free memory serves any size and any worker, and returns to the system. WEFT_TEST_SEED chooses other runs.
 */
#include "channel/sender.h"
#include "fabric/pair.h"
#include "shm/shm.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/random.h>
#include <weft/simulation.h>

#define OK(call) CU_ASSERT_EQUAL_FATAL(call, 0)
#define MIB ((size_t)1 << 20)
#define MS UINT64_C(1000000)
#define WORKERS 4u
#define SLOTS 64u

static struct weft_clock *virtual_clock;
static struct weft_simulation *simulation;
static struct weft_node *node;
static struct weft_worker *workers[WORKERS];

static void begin(size_t limit_bytes)
{
	struct weft_sim_opts network;
	struct weft_node_opts opts;

	OK(weft_clock_virtual_open(MS, &virtual_clock));
	weft_sim_opts_init(&network, sizeof network);
	network.clock = virtual_clock;
	OK(weft_simulation_open(&network, &simulation));
	weft_node_opts_init(&opts, sizeof opts);
	opts.name = "node";
	opts.memory_max_bytes = limit_bytes;
	OK(weft_simulation_node_open(simulation, &opts, &node));
	workers[0] = weft_node_worker(node, 0);
	for (unsigned int i = 1; i < WORKERS; i++)
		OK(weft_attach(node, (char[]){(char)('a' + i), 0}, &workers[i]));
}

static void end(void)
{
	weft_node_close(&node);
	weft_simulation_close(&simulation);
	weft_clock_virtual_close(&virtual_clock);
}

static void run(uint64_t span_ns)
{
	weft_simulation_run(simulation, weft_clock_now(virtual_clock) + span_ns, NULL, NULL);
}

static int get(unsigned int worker, size_t len_bytes, struct weft_loan **out)
{
	int rc = weft_loan_get(workers[worker], len_bytes, out);

	for (unsigned int i = 0; rc == -WEFT_EAGAIN && i < 2000; i++) {
		run(MS);
		rc = weft_loan_get(workers[worker], len_bytes, out);
	}
	return rc;
}

static size_t memory_bytes(struct weft_node *of)
{
	struct weft_node_stats stats;

	weft_node_describe(of, &stats);
	return stats.memory_bytes;
}

/* Low slots are replaced often and high ones seldom. The range of sizes and the busiest worker change in phases. */
static unsigned int count_failures(uint64_t seed, size_t limit_bytes)
{
	struct weft_loan *loans[SLOTS] = {NULL};
	unsigned int failures = 0, busiest = 0;
	size_t used_bytes = 0, scale_bytes = 0;
	struct weft_random random;

	weft_random_seed(&random, seed);
	begin(limit_bytes);
	for (unsigned int step = 0; step < 3000; step++) {
		uint64_t draw = weft_random_next(&random), slot = draw % (1 + (draw >> 8) % SLOTS);
		size_t len_bytes;

		if (step % 50 == 0) {
			scale_bytes = limit_bytes / 4 >> (draw >> 16) % 8;
			busiest = (draw >> 24) % WORKERS;
		}
		len_bytes = 1 + weft_random_next(&random) % (draw >> 32 & 3 ? scale_bytes : 30000);
		for (uint64_t at = slot, next = 0; loans[slot] || used_bytes + len_bytes > limit_bytes / 4;
		     at = next++) {
			if (!loans[at] ||
			    (at != slot && weft_loan_len(loans[at]) < MIB / 32 && len_bytes < limit_bytes / 5))
				continue;
			used_bytes -= weft_loan_len(loans[at]);
			weft_loan_release(loans[at]);
			loans[at] = NULL;
		}
		if (get(draw >> 40 & 1 ? busiest : (draw >> 48) % WORKERS, len_bytes, &loans[slot]) == 0)
			used_bytes += len_bytes;
		else
			failures++;
		CU_ASSERT(memory_bytes(node) <= limit_bytes);
	}
	end();
	return failures;
}

static void no_allocation_fails_while_a_quarter_of_the_limit_is_in_use(void)
{
	for (uint64_t seed = suite_seed(), left = 8; left > 0; left--, seed++) {
		unsigned int failures = count_failures(seed, (seed % 2 ? 1024 : 256) * MIB);

		if (failures)
			printf("seed %llu: %u failures ", (unsigned long long)seed, failures);
		CU_ASSERT_EQUAL(failures, 0);
	}
}

static void the_limit_refuses_only_while_the_memory_is_in_use(void)
{
	struct weft_loan *first, *second;

	begin(256 * MIB);
	OK(get(1, 150 * MIB, &first));
	CU_ASSERT_EQUAL(get(0, 150 * MIB, &second), -WEFT_ENOMEM);
	weft_loan_release(first);
	OK(get(0, 150 * MIB, &second));
	end();
}

/* As a NIC's driver does. */
static void pin_segments(void)
{
	for (uint32_t id = 1; id < 64; id++)
		(void)weft_arena_segment(weft__context_of(workers[0])->node->arena, id);
}

static void messages_grow_to_a_quarter_of_the_limit_in_pinned_segments(void)
{
	struct weft_loan *loans[4];

	for (size_t count = 1; count <= SUITE_COUNT(loans); count++) {
		begin(1024 * MIB);
		for (size_t len_bytes = MIB; count * len_bytes <= 256 * MIB; len_bytes += MIB) {
			for (size_t i = 0; i < count; i++)
				OK(get(0, len_bytes, &loans[i]));
			pin_segments();
			for (size_t i = 0; i < count; i++)
				weft_loan_release(loans[i]);
		}
		end();
	}
}

static void pinned_segments_of_one_size_fill_the_limit(void)
{
	struct weft_loan *loans[15];

	begin(1024 * MIB);
	for (size_t i = 0; i < SUITE_COUNT(loans); i++) {
		OK(get(0, 65 * MIB, &loans[i]));
		pin_segments();
	}
	for (size_t i = 0; i < SUITE_COUNT(loans); i++)
		weft_loan_release(loans[i]);
	end();
}

static void a_former_size_waits_for_busy_segments_but_not_for_pinned_ones(void)
{
	struct weft_loan *large, *loans[10];
	int rc = -WEFT_EAGAIN;

	begin(256 * MIB);
	OK(get(0, 100 * MIB, &large));
	weft_loan_release(large);
	for (size_t i = 0; i < SUITE_COUNT(loans); i++)
		OK(get(0, 16 * MIB, &loans[i]));
	for (unsigned int i = 0; i < 4; i++)
		CU_ASSERT_EQUAL(get(0, 100 * MIB, &large), -WEFT_EAGAIN);
	pin_segments();
	for (size_t i = 0; i < SUITE_COUNT(loans); i++)
		weft_loan_release(loans[i]);
	for (unsigned int i = 0; rc == -WEFT_EAGAIN && i < 4; i++)
		rc = get(0, 100 * MIB, &large);
	CU_ASSERT_EQUAL(rc, -WEFT_ENOMEM);
	OK(get(0, 16 * MIB, &large));
	end();
}

static void make_peak(unsigned int worker)
{
	struct weft_loan *loans[100];

	for (size_t i = 0; i < SUITE_COUNT(loans); i++)
		OK(get(worker, i % 20 ? 4 * MIB : 70 * MIB, &loans[i]));
	for (size_t i = 0; i < SUITE_COUNT(loans); i++)
		weft_loan_release(loans[i]);
}

static void a_peak_is_returned_and_usual_messages_stay_ready(void)
{
	static const size_t usual[] = {100, 8 * MIB, 150 * MIB};
	struct weft_loan *loan;
	size_t before_bytes;

	begin(2048 * MIB);
	for (size_t i = 0; i < 2 * SUITE_COUNT(usual); i++) {
		OK(get(0, usual[i / 2], &loan));
		weft_loan_release(loan);
	}
	before_bytes = memory_bytes(node);
	make_peak(0);
	run(20000 * MS);
	CU_ASSERT(memory_bytes(node) <= before_bytes + 64 * MIB);
	for (size_t i = 0; i < SUITE_COUNT(usual); i++)
		OK(weft_loan_get(workers[0], usual[i], &loan));
	before_bytes = memory_bytes(node);
	make_peak(1);
	weft_detach(node, &workers[1]);
	CU_ASSERT(memory_bytes(node) < before_bytes);
	end();
}

static void a_peak_that_recurs_keeps_its_memory(void)
{
	begin(1024 * MIB);
	for (unsigned int i = 0; i < 3; i++) {
		make_peak(0);
		run(60000 * MS);
		CU_ASSERT_EQUAL(memory_bytes(node) > 700 * MIB, i > 0);
	}
	end();
}

/* What this process maps of its peers' segments. */
static size_t borrowed_bytes(void)
{
	FILE *maps = fopen("/proc/self/maps", "re");
	char line[512], *rest;
	size_t bytes = 0;

	CU_ASSERT_PTR_NOT_NULL_FATAL(maps);
	while (fgets(line, sizeof line, maps)) {
		size_t start = strtoul(line, &rest, 16);

		if (strstr(line, "r--s") && strstr(line, "memfd:weft"))
			bytes += strtoul(rest + 1, NULL, 16) - start;
	}
	fclose(maps);
	return bytes;
}

static void keep(struct weft_rx *rx, void *loan)
{
	CU_ASSERT_EQUAL(weft_rx_keep(rx, loan), 0);
}

static void borrowers_unmap_closed_segments_and_map_their_successors(void)
{
	struct weft_loan *loan, *kept = NULL;
	struct weft_channel_opts opts;
	struct pair pair;

	weft_channel_opts_init(&opts, sizeof opts);
	opts.max_message_bytes = 24 * MIB;
	pair_open_memory(&pair, &opts, 32 * MIB);
	weft_channel_handle(pair.far_channel, keep, &kept);
	pair_connect(&pair);
	for (unsigned char i = 0; i < 16; i++) {
		size_t len_bytes = (9 + i % 8 * 2) * MIB;

		CU_ASSERT_FATAL(PAIR_UNTIL(&pair, weft_loan_get(pair.near_worker, len_bytes, &loan) == 0));
		((unsigned char *)weft_loan_data(loan))[len_bytes - 1] = i + 1;
		CU_ASSERT_FATAL(PAIR_UNTIL(&pair, weft_send_loan(pair.sender, loan, NULL) == 0));
		CU_ASSERT_FATAL(PAIR_UNTIL(&pair, kept != NULL));
		CU_ASSERT_FATAL(
			PAIR_UNTIL(&pair, borrowed_bytes() <= memory_bytes(pair.near) + memory_bytes(pair.far)));
		CU_ASSERT_EQUAL(((unsigned char *)weft_loan_data(kept))[len_bytes - 1], i + 1);
		weft_loan_release(kept);
		kept = NULL;
	}
	CU_ASSERT_EQUAL(pair.events[WEFT_SENDER_LOST], 0);
	pair_close(&pair);
}

/* Plays a faulty lender on the pair's own control socket. */
static void unsharing_a_lent_segment_ends_the_link_and_leaves_the_loan_readable(void)
{
	struct shm_wire wire = {.magic = SHM_WIRE_MAGIC, .version = WEFT__SHM_VERSION, .type = SHM_UNSHARE};
	struct weft_loan *loan, *kept = NULL;
	struct weft_node_stats stats;
	struct shm_path *path;
	struct pair pair;

	pair_open(&pair, NULL);
	weft_channel_handle(pair.far_channel, keep, &kept);
	pair_connect(&pair);
	OK(weft_loan_get(pair.near_worker, MIB, &loan));
	CU_ASSERT_FATAL(PAIR_UNTIL(&pair, weft_send_loan(pair.sender, loan, NULL) == 0));
	CU_ASSERT_FATAL(PAIR_UNTIL(&pair, kept != NULL));
	path = WEFT_CONTAINER_OF(pair.sender->path, struct shm_path, base);
	wire.rings.segment_id = path->lent[0].buf->segment_id;
	OK(shm_wire_send(path->control_fd, &wire, NULL, 0));
	CU_ASSERT(PAIR_UNTIL(&pair, (weft_node_describe(pair.far, &stats), stats.links == 0)));
	CU_ASSERT_EQUAL(((volatile char *)weft_loan_data(kept))[MIB - 1], 0);
	weft_loan_release(kept);
	pair_close(&pair);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(no_allocation_fails_while_a_quarter_of_the_limit_is_in_use),
		SUITE_CASE(the_limit_refuses_only_while_the_memory_is_in_use),
		SUITE_CASE(messages_grow_to_a_quarter_of_the_limit_in_pinned_segments),
		SUITE_CASE(pinned_segments_of_one_size_fill_the_limit),
		SUITE_CASE(a_former_size_waits_for_busy_segments_but_not_for_pinned_ones),
		SUITE_CASE(a_peak_is_returned_and_usual_messages_stay_ready),
		SUITE_CASE(a_peak_that_recurs_keeps_its_memory),
		SUITE_CASE(borrowers_unmap_closed_segments_and_map_their_successors),
		SUITE_CASE(unsharing_a_lent_segment_ends_the_link_and_leaves_the_loan_readable),
	};

	return suite_main("reclaim", cases, SUITE_COUNT(cases), argc, argv);
}
