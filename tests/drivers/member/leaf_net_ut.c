/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A leaf whose time to find its member runs out, in each turn of their handshake. One thread turns both.
 */
#include "hub.h"
#include "patience.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <weft/errors.h>

static struct hub hub;
static int turns_left;

static unsigned int turn_member(void *clock)
{
	if (turns_left-- > 0)
		hub_look(&hub);
	else
		weft_clock_virtual_set(clock, PATIENCE_NS);
	return 0;
}

static bool opens_within(int turns)
{
	const struct weft_net_driver *driver = weft_net_driver_find("member");
	struct weft_poller poller = {.poll = turn_member};
	struct weft_worker_opts runner_opts;
	struct weft_arena_opts arena_opts;
	struct weft_net_opts opts;
	struct weft_net *net;
	int rc;

	weft_worker_opts_init(&runner_opts, sizeof runner_opts);
	weft_arena_opts_init(&arena_opts, sizeof arena_opts);
	weft_net_opts_init(&opts, sizeof opts);
	opts.name = "leaf";
	opts.runtime_dir = hub.directory;
	opts.incarnation = arena_opts.incarnation = 1;
	CU_ASSERT_EQUAL_FATAL(weft_clock_virtual_open(0, &runner_opts.clock), 0);
	CU_ASSERT_EQUAL_FATAL(weft_worker_open(&runner_opts, &opts.runner), 0);
	CU_ASSERT_EQUAL_FATAL(weft_arena_open(&arena_opts, &opts.arena), 0);
	poller.user = runner_opts.clock;
	turns_left = turns;
	weft_worker_add_poller(opts.runner, &poller);
	rc = weft_net_open(driver, &opts, &net);
	weft_worker_remove_poller(opts.runner, &poller);
	if (rc == 0)
		driver->close(&net);
	else
		CU_ASSERT(rc == -WEFT_ENODEV && weft_worker_poll(opts.runner) == 0);
	weft_worker_close(&opts.runner);
	weft_arena_close(&opts.arena);
	weft_clock_virtual_close(&runner_opts.clock);
	return rc == 0;
}

static void a_leaf_that_gives_up_leaves_no_mail_for_its_runner(void)
{
	bool opened = false;

	for (int turns = 0; !opened && turns < 100; turns++) {
		hub.for_one = true;
		hub_open(&hub);
		hub_rest(&hub);
		opened = opens_within(turns);
		hub_go_on(&hub);
		hub_remove(&hub);
	}
	CU_ASSERT_TRUE(opened);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {SUITE_CASE(a_leaf_that_gives_up_leaves_no_mail_for_its_runner)};

	return suite_main("a leaf's net", cases, SUITE_COUNT(cases), argc, argv);
}
