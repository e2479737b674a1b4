/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a path costs on which nothing is said: memory of the heap, at each of its ends, over a simulated network. With
 * WEFT_TEST_PATHS there are so many (1,000), and it prints the figure.
 */
#include "simulated.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>

#define SECOND UINT64_C(1000000000)
#define MS UINT64_C(1000000)
#define MOST_BYTES 4096u
#define AT_A_TIME 1000u
/* A listener remembers whom it accepted for so long, and has room for some thousand of one machine. */
#define FORGOTTEN_NS (5 * SECOND)

static struct {
	struct simulated net;
	struct side near, far;
} world;

static uint8_t stream_of(uint64_t meta, enum weft_class class_)
{
	(void)class_;
	return meta & 0x3f;
}

static size_t heap_bytes(void)
{
	struct mallinfo2 info = mallinfo2();

	return info.uordblks + info.hblkhd;
}

static void pass(uint64_t span_ns)
{
	uint64_t end_ns = simulated_now_ns(&world.net) + span_ns;

	while (simulated_now_ns(&world.net) < end_ns) {
		uint64_t next_ns = simulated_next_ns(simulated_next_ns(end_ns, &world.near), &world.far);

		sides_turn();
		simulated_go_on(&world.net, next_ns, 10000);
	}
}

static void connect_all(unsigned int count)
{
	unsigned int ups = world.far.ends[0].ups + count;

	for (unsigned int i = 0; i < count; i++) {
		CU_ASSERT_EQUAL_FATAL(side_connect(&world.near.ends[0], world.far.name, 0, &world), 0);
		if (i % 16 == 15)
			pass(MS);
		if (i % AT_A_TIME == AT_A_TIME - 1 && i + 1 < count)
			pass(FORGOTTEN_NS);
	}
	for (unsigned int i = 0; i < 1000 && world.far.ends[0].ups < ups; i++)
		pass(10 * MS);
}

static void an_idle_path_takes_four_kilobytes(void)
{
	const char *asked = getenv("WEFT_TEST_PATHS");
	unsigned int count = asked ? (unsigned int)strtoul(asked, NULL, 10) : 1000;
	struct weft_sim_opts opts;
	size_t before_bytes, each_bytes;

	weft_sim_opts_init(&opts, sizeof opts);
	simulated_open(&world.net, &opts, stream_of);
	side_open(&world.near, "near", 1, 0);
	side_open(&world.far, "far", 1, 0);
	connect_all(1); /* what all have in common is there now */
	pass(3 * SECOND);
	before_bytes = heap_bytes();
	connect_all(count);
	CU_ASSERT_EQUAL(world.near.ends[0].ups, count + 1);
	CU_ASSERT_EQUAL(world.far.ends[0].ups, count + 1);
	pass(3 * SECOND);
	each_bytes = (heap_bytes() - before_bytes) / 2 / count;
	CU_ASSERT_TRUE(each_bytes <= MOST_BYTES);
	CU_ASSERT_EQUAL(world.near.ends[0].downs + world.far.ends[0].downs, 0);
	printf("%u paths, each of %zu bytes\n", count, each_bytes);
	side_close(&world.near);
	side_close(&world.far);
	simulated_close(&world.net);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {SUITE_CASE(an_idle_path_takes_four_kilobytes)};

	return suite_main("idle paths", cases, SUITE_COUNT(cases), argc, argv);
}
