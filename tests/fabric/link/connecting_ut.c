/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves that a connection of our own is known from its beginning to its end, and that those which have ended are not
 * gathered, also where nobody ever connects to us.
 */
#include "context/context.h"
#include "suite.h"

#include <CUnit/Basic.h>

static struct weft__node_core node;
static struct weft__context context = {.node = &node}, another = {.node = &node};

static unsigned int count_all(void)
{
	unsigned int count = 0;

	WEFT_LIST_FOR_EACH(at, &node.connecting.all)
		count++;
	return count;
}

static void a_connection_is_known_from_its_beginning_to_its_end(void)
{
	struct weft__connecting *first, *second;

	weft_list_init(&node.connecting.all);
	CU_ASSERT_FALSE(weft__connecting_to(&context, "peer", false));
	first = weft__connecting_begin(&context, "peer", false);
	second = weft__connecting_begin(&context, "peer/worker", false);
	CU_ASSERT_TRUE(weft__connecting_to(&context, "peer", false));
	CU_ASSERT_FALSE(weft__connecting_to(&another, "peer", false));
	weft__connecting_end(first);
	CU_ASSERT_FALSE(weft__connecting_to(&context, "peer", false));
	CU_ASSERT_TRUE(weft__connecting_to(&context, "peer/worker", false));
	weft__connecting_end(second);
	CU_ASSERT_FALSE(weft__connecting_to(&context, "peer/worker", false));
	CU_ASSERT_EQUAL(count_all(), 0);
	weft__connecting_end(NULL);
	weft__connecting_drop(&node);
}

/* As a sender does that waits for days for a peer which is not there. */
static void those_that_have_ended_are_not_gathered(void)
{
	struct weft__connecting *stays;

	weft_list_init(&node.connecting.all);
	stays = weft__connecting_begin(&context, "stays", false);
	for (unsigned int i = 0; i < 1000; i++) {
		weft__connecting_end(weft__connecting_begin(&context, "peer", false));
		CU_ASSERT_TRUE(count_all() <= 2);
	}
	CU_ASSERT_TRUE(weft__connecting_to(&context, "stays", false));
	weft__connecting_end(stays);
	weft__connecting_drop(&node);
	CU_ASSERT_EQUAL(count_all(), 0);
}

static void a_peer_elsewhere_that_keeps_asking_is_let_in(void)
{
	struct weft_worker_opts opts;

	weft_worker_opts_init(&opts, sizeof opts);
	CU_ASSERT_FATAL(weft_clock_virtual_open(0, &opts.clock) == 0 && weft_worker_open(&opts, &node.runner) == 0);
	weft_list_init(&node.connecting.all);
	weft__connecting_begin(&context, "peer", false);
	weft_clock_virtual_set(opts.clock, 1000000000);
	CU_ASSERT_TRUE(weft__connecting_to(&context, "peer", true));
	weft_clock_virtual_set(opts.clock, 2000000000);
	CU_ASSERT_FALSE(weft__connecting_to(&context, "peer", true));
	CU_ASSERT_TRUE(weft__connecting_to(&context, "peer", false));
	weft__connecting_begin(&context, "remote", true);
	CU_ASSERT_TRUE(weft__connecting_to(&context, "remote", false));
	weft_clock_virtual_set(opts.clock, 3000000000);
	CU_ASSERT_FALSE(weft__connecting_to(&context, "remote", false)); /* a local node with that name */
	weft__connecting_drop(&node);
	weft_worker_close(&node.runner);
	weft_clock_virtual_close(&opts.clock);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_peer_elsewhere_that_keeps_asking_is_let_in),
		SUITE_CASE(a_connection_is_known_from_its_beginning_to_its_end),
		SUITE_CASE(those_that_have_ended_are_not_gathered),
	};

	return suite_main("connecting", cases, SUITE_COUNT(cases), argc, argv);
}
