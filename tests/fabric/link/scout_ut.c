/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The way that a link would take after a break is tried while the link stands.
 */
#include "moving.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static struct moving both;

/* Far is said to be at a socket that answers nothing, as behind a firewall. */
static int silence(void)
{
	struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	socklen_t len = sizeof at;
	int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	static char address[32];

	CU_ASSERT_EQUAL_FATAL(bind(fd, (struct sockaddr *)&at, sizeof at), 0);
	CU_ASSERT_EQUAL_FATAL(getsockname(fd, (struct sockaddr *)&at, &len), 0);
	snprintf(address, sizeof address, "udp:127.0.0.1:%u", ntohs(at.sin_port));
	moving_init(&both);
	both.far_address = address;
	return fd;
}

static int begin_with_silence(const char *faults)
{
	int fd = silence();

	moving_begin(&both, faults);
	return fd;
}

static void a_way_that_leads_to_the_peer_changes_nothing(void)
{
	struct weft_node_stats stats;

	moving_init(&both);
	moving_begin(&both, NULL);
	CU_ASSERT_TRUE(MOVING_UNTIL(&both, both.reached == 1));
	moving_send_more(&both, 0, 500);
	moving_expect(&both, 500);
	CU_ASSERT_EQUAL(both.unreached + both.broken + both.on_udp + both.on_first, 0);
	weft_node_describe(both.far_node, &stats);
	CU_ASSERT_EQUAL(stats.links, 1);
	CU_ASSERT_EQUAL(stats.peers_lost + stats.violations, 0);
	moving_close_quickly(&both);
}

static void a_way_that_leads_nowhere_is_told_and_holds_nothing_up(void)
{
	int fd = begin_with_silence(NULL);

	moving_send_more(&both, 0, 500);
	moving_expect(&both, 500);
	CU_ASSERT_TRUE(MOVING_UNTIL(&both, both.unreached == 1));
	moving_send_more(&both, 500, 500);
	moving_expect(&both, 1000);
	CU_ASSERT_EQUAL(both.reached + both.broken, 0);
	moving_close(&both);
	close(fd);
}

/* The next way that is tried is the first once more. */
static void a_link_that_breaks_meanwhile_goes_on(void)
{
	int fd = begin_with_silence("cut=20");

	moving_send_more(&both, 0, 22);
	moving_expect(&both, 22);
	CU_ASSERT_TRUE(both.on_first > 0);
	moving_close(&both);
	close(fd);
}

/* The scout would give up after 2 s. */
static void take_turns_for_longer(void)
{
	uint64_t end_ns = weft_clock_now(weft_clock_real()) + 2500000000u;

	MOVING_UNTIL(&both, weft_clock_now(weft_clock_real()) > end_ns);
}

static void nothing_is_said_of_a_peer_that_has_left_meanwhile(void)
{
	int fd = begin_with_silence(NULL);

	weft_node_close(&both.far_node);
	take_turns_for_longer();
	CU_ASSERT_EQUAL(both.unreached, 0);
	moving_close(&both);
	close(fd);
}

static struct weft_node *open_other(const char *name, const char *runtime_dir, char address[96])
{
	struct weft_node_opts opts;
	struct weft_node *node = NULL;

	weft_node_opts_init(&opts, sizeof opts);
	opts.name = name;
	opts.runtime_dir = runtime_dir;
	opts.listen = "udp:127.0.0.1:0";
	opts.worker_count = 0;
	CU_ASSERT_EQUAL_FATAL(weft_node_open(&opts, &node), 0);
	CU_ASSERT_EQUAL_FATAL(weft_node_address(node, 0, address, 96), 0);
	return node;
}

static void meet_another_node(bool of_same_name)
{
	char runtime_dir[] = "/tmp/weft-scout-XXXXXX", address[96], name[48];
	struct weft_node *other;

	CU_ASSERT_PTR_NOT_NULL_FATAL(mkdtemp(runtime_dir));
	snprintf(name, sizeof name, "move-%d-%s", (int)getpid(), of_same_name ? "far" : "other");
	other = open_other(name, runtime_dir, address);
	moving_init(&both);
	both.far_address = address;
	moving_begin(&both, NULL);
	CU_ASSERT_TRUE(MOVING_UNTIL(&both, both.reached + both.unreached == 1));
	CU_ASSERT_EQUAL(both.unreached, 1);
	CU_ASSERT_PTR_NULL(weft_sender_stranger(both.sender));
	moving_send_more(&both, 0, 10);
	moving_expect(&both, 10);
	weft_node_close(&other);
	moving_close(&both);
	CU_ASSERT_EQUAL(rmdir(runtime_dir), 0);
}

static void another_node_at_the_address_is_told_also_if_it_has_the_same_name(void)
{
	meet_another_node(false);
	meet_another_node(true);
}

/* Lets the link end, and makes a new one. */
static void link_anew(void)
{
	struct weft_node_stats stats;

	weft_sender_close(&both.sender);
	CU_ASSERT_TRUE(MOVING_UNTIL(&both, (weft_node_describe(both.near_node, &stats), stats.links == 0)));
	moving_connect(&both);
}

static void it_is_tried_once_for_a_peer_and_again_for_other_addresses(void)
{
	char address[96], addresses[200];

	moving_init(&both);
	both.opts.link_idle_ns = 100000000;
	moving_begin(&both, NULL);
	CU_ASSERT_TRUE(MOVING_UNTIL(&both, both.reached == 1));
	CU_ASSERT_EQUAL_FATAL(weft_node_address(both.far_node, 0, address, sizeof address), 0);
	CU_ASSERT_EQUAL(weft_node_set_peer(both.near_node, weft_node_name(both.far_node), address), 0);
	link_anew();
	link_anew();
	CU_ASSERT_EQUAL(both.reached, 1);
	snprintf(addresses, sizeof addresses, "%s+udp:127.0.0.1:9", address);
	CU_ASSERT_EQUAL(weft_node_set_peer(both.near_node, weft_node_name(both.far_node), addresses), 0);
	link_anew();
	CU_ASSERT_TRUE(MOVING_UNTIL(&both, both.reached == 2));
	moving_close_quickly(&both);
}

static void a_link_makes_room_for_another_meanwhile(void)
{
	char address[96], name[48];
	struct weft_node *other;
	struct weft_sender *sender = NULL;
	int fd = silence();

	snprintf(name, sizeof name, "move-%d-other", (int)getpid());
	other = open_other(name, NULL, address);
	both.opts.links_max = 1;
	moving_begin(&both, NULL);
	weft_sender_close(&both.sender);
	CU_ASSERT_TRUE(
		MOVING_UNTIL(&both, weft_sender_open(both.near_worker, both.near_channel, name, NULL, &sender) == 0));
	CU_ASSERT_EQUAL(both.unreached, 0); /* it has not waited for that */
	weft_sender_close(&sender);
	moving_close(&both);
	weft_node_close(&other);
	close(fd);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_way_that_leads_to_the_peer_changes_nothing),
		SUITE_CASE(a_way_that_leads_nowhere_is_told_and_holds_nothing_up),
		SUITE_CASE(a_link_that_breaks_meanwhile_goes_on),
		SUITE_CASE(nothing_is_said_of_a_peer_that_has_left_meanwhile),
		SUITE_CASE(another_node_at_the_address_is_told_also_if_it_has_the_same_name),
		SUITE_CASE(it_is_tried_once_for_a_peer_and_again_for_other_addresses),
		SUITE_CASE(a_link_makes_room_for_another_meanwhile),
	};

	return suite_main("scout", cases, SUITE_COUNT(cases), argc, argv);
}
