/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A leaf whose time to find its member runs out, in each turn of their handshake; one thread turns both. And what a leaf is told
 * of its member's shortest packets.
 */
#include "hub.h"
#include "member/leaf.h"
#include "member/switch_private.h"
#include "patience.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/log.h>

static struct hub hub;
static int turns_left;

static unsigned int turn_member(void *clock)
{
	if (turns_left-- > 0)
		hub_look(&hub);
	else
		weft_clock_virtual_set(clock, weft_clock_now(clock) + PATIENCE_NS);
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

/* ---- the shortest packets ---- */

static _Atomic unsigned int warnings;

static void count_warning(enum weft_log_level level, const char *component, const char *line, void *user)
{
	(void)level, (void)component, (void)user;
	if (strstr(line, "shorter packets"))
		atomic_fetch_add_explicit(&warnings, 1, memory_order_relaxed);
}

static void hub_open_with(uint32_t payload_least)
{
	hub_open(&hub);
	hub_rest(&hub);
	hub.sw->queues->card->payload_least = payload_least;
	hub_go_on(&hub);
}

static void turn(struct leaf *leaf)
{
	struct weft_net_rx packet;

	weft_worker_poll(leaf->worker);
	(void)leaf->door->rx(leaf->door, &packet, 1);
	(void)leaf->port->rx(leaf->port, &packet, 1);
}

static bool has_lines(const struct leaf *leaf)
{
	return leaf_port_of(leaf->door)->line && leaf_port_of(leaf->port)->line;
}

static bool has_no_line(const struct leaf *leaf)
{
	return !leaf_port_of(leaf->door)->line && !leaf_port_of(leaf->port)->line;
}

/* Of a leaf whose member comes again with another network. */
static unsigned int warnings_of(uint32_t first_least, uint32_t second_least)
{
	struct leaf leaf;

	atomic_store_explicit(&warnings, 0, memory_order_relaxed);
	hub_open_with(first_least);
	leaf_open(&leaf, &hub, "leaf");
	CU_ASSERT_TRUE(leaf.door->payload_least == first_least && leaf.port->payload_least == first_least);
	CU_ASSERT_TRUE(PATIENCE_UNTIL(turn(&leaf), has_lines(&leaf)));
	hub_close(&hub);
	CU_ASSERT_TRUE(PATIENCE_UNTIL(turn(&leaf), has_no_line(&leaf)));
	hub_open_with(second_least);
	CU_ASSERT_TRUE(PATIENCE_UNTIL(turn(&leaf), has_lines(&leaf)));
	leaf_close(&leaf);
	hub_remove(&hub);
	return atomic_load_explicit(&warnings, memory_order_relaxed);
}

static void a_leaf_says_so_if_its_member_comes_again_with_shorter_packets(void)
{
	weft_log_set_sink(count_warning, WEFT_LOG_WARN, NULL);
	CU_ASSERT_EQUAL(warnings_of(0, 1024), 1);
	CU_ASSERT_EQUAL(warnings_of(1024, 1024), 0);
	CU_ASSERT_EQUAL(warnings_of(1024, 0), 0);
	weft_log_set_sink(NULL, WEFT_LOG_WARN, NULL);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_leaf_that_gives_up_leaves_no_mail_for_its_runner),
		SUITE_CASE(a_leaf_says_so_if_its_member_comes_again_with_shorter_packets),
	};

	return suite_main("a leaf's net", cases, SUITE_COUNT(cases), argc, argv);
}
