/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whom a port asks where he is, when many strangers want an answer. Run in a guest with RDMA devices.
 */
#include "patience.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <errno.h>
#include <infiniband/verbs.h>
#include <stdio.h>
#include <weft/errors.h>
#include <weft/net.h>

#define STRANGERS_MAX 1000u
#define SECOND_NS UINT64_C(1000000000)

static const struct weft_net_driver *driver;
static struct weft_clock *own_clock; /* NULL: the real one */
static struct weft_worker *worker;
static struct weft_net *net;
static struct weft_net_port *door;

static void open_port(bool takes_all)
{
	struct weft_net_port_opts port_opts;
	struct weft_worker_opts worker_opts;
	struct weft_net_opts opts;

	driver = weft_net_driver_find("ud");
	CU_ASSERT_PTR_NOT_NULL_FATAL(driver);
	weft_worker_opts_init(&worker_opts, sizeof worker_opts);
	worker_opts.clock = own_clock;
	CU_ASSERT_EQUAL_FATAL(weft_worker_open(&worker_opts, &worker), 0);
	weft_net_opts_init(&opts, sizeof opts);
	opts.runner = worker;
	opts.address = "10.77.0.1:0";
	opts.takes_all = takes_all;
	CU_ASSERT_EQUAL_FATAL(weft_net_open(driver, &opts, &net), 0);
	weft_net_port_opts_init(&port_opts, sizeof port_opts);
	port_opts.worker = worker;
	CU_ASSERT_EQUAL_FATAL(weft_net_port_open(driver, net, &port_opts, &door), 0);
}

static void open_door(void)
{
	open_port(false);
}

static void close_door(void)
{
	driver->port_close(&door);
	driver->close(&net);
	weft_worker_close(&worker);
}

/* What a route there is opened with; it is closed at once, as that of an answer is. */
static int try_route(const char *host, unsigned int port)
{
	struct weft_net_address address;
	struct weft_net_route *route;
	char text[64];
	int rc;

	snprintf(text, sizeof text, "%s:%u", host, port);
	CU_ASSERT_EQUAL_FATAL(driver->address_read(text, &address), 0);
	rc = driver->route_open(door, &address, &route);
	if (rc == 0)
		driver->route_close(&route);
	return rc;
}

/* How many ports of a host are asked for. */
static unsigned int answer_many(const char *host)
{
	unsigned int count = 0;

	door->answers = true;
	while (count < STRANGERS_MAX && try_route(host, 1000 + count) == 0)
		count++;
	door->answers = false;
	return count;
}

static void strangers_of_one_host_leave_answers_for_others(void)
{
	unsigned int first;

	open_door();
	first = answer_many("10.77.0.20");
	CU_ASSERT_TRUE(first > 0 && first < STRANGERS_MAX);
	CU_ASSERT_TRUE(answer_many("10.77.0.21") >= first / 4);
	close_door();
}

static void whoever_knocks_we_reach_whom_we_want(void)
{
	char host[16];

	open_door();
	for (unsigned int i = 0; i < 20; i++) {
		snprintf(host, sizeof host, "10.77.0.%u", 20 + i);
		(void)answer_many(host);
	}
	CU_ASSERT_EQUAL(answer_many("10.77.0.20"), 0);
	CU_ASSERT_EQUAL(try_route("10.77.0.2", 7000), 0);
	close_door();
}

static void who_has_the_other_ip_is_not_asked(void)
{
	open_door();
	CU_ASSERT_EQUAL(try_route("[fd00::1]", 7000), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(try_route("10.77.0.2", 7000), 0);
	close_door();
}

/* ---- a member's port, which is the door of all its leaves ---- */

static struct weft_net_route *route_to(const char *text)
{
	struct weft_net_address address;
	struct weft_net_route *route = NULL;

	CU_ASSERT_EQUAL_FATAL(driver->address_read(text, &address), 0);
	CU_ASSERT_EQUAL_FATAL(driver->route_open(door, &address, &route), 0);
	return route;
}

/* Offers packets for a leaf, which must all be taken; returns how many of them are lost at once. The runner has no turn. */
static uint64_t lost_of(const char *to, unsigned int count)
{
	struct weft_net_tx packet = {.route = route_to(to), .pieces = {{"\x12\x01", 2, NULL}}, .piece_count = 1};
	struct weft_net_stats before, after;
	unsigned int taken = 0;

	driver->describe(door, &before);
	for (unsigned int i = 0; i < count; i++)
		taken += door->tx(door, &packet, 1);
	CU_ASSERT_EQUAL(taken, count);
	driver->describe(door, &after);
	driver->route_close(&packet.route);
	return after.tx_dropped - before.tx_dropped;
}

static void a_member_waits_for_nobody_who_does_not_answer(void)
{
	uint64_t lost;

	open_port(true);
	lost = lost_of("10.77.0.20:7000", 100);
	CU_ASSERT_TRUE(lost > 0 && lost < 100);
	close_door();
}

static void a_member_does_not_ask_for_strangers_without_end(void)
{
	open_port(true);
	for (unsigned int i = 0; i < STRANGERS_MAX; i++)
		CU_ASSERT_EQUAL(try_route("10.77.0.20", 1000 + i), 0);
	CU_ASSERT_EQUAL(lost_of("10.77.0.20:7000", 1), 1);
	CU_ASSERT_EQUAL(lost_of("10.77.0.21:7000", 1), 0);
	close_door();
}

/* Each of these is another host, where nobody is. */
static const char *nobody(unsigned int i)
{
	static char text[32];

	snprintf(text, sizeof text, "10.78.%u.%u:7000", i / 200, 1 + i % 200);
	return text;
}

static void a_leaf_that_sends_to_many_strangers_leaves_questions_for_others(void)
{
	open_port(true);
	door->leaf = 1;
	for (unsigned int i = 0; i < STRANGERS_MAX; i++)
		(void)lost_of(nobody(i), 0);
	CU_ASSERT_EQUAL(lost_of("10.77.0.2:7000", 1), 1);
	door->leaf = 2;
	CU_ASSERT_EQUAL(lost_of("10.77.0.2:7000", 1), 0);
	close_door();
}

/* Else the others' questions would wait for seconds behind its own, and each turn of the member would go through them all. */
static void a_leaf_with_many_routes_has_only_some_of_them_asked_for(void)
{
	static struct weft_net_route *routes[2 * STRANGERS_MAX];

	open_port(true);
	door->leaf = 1;
	for (unsigned int i = 0; i < 2 * STRANGERS_MAX; i++)
		routes[i] = route_to(nobody(i));
	CU_ASSERT_EQUAL(lost_of("10.77.0.2:7000", 1), 1);
	door->leaf = 2;
	CU_ASSERT_EQUAL(lost_of("10.77.0.2:7000", 1), 0);
	for (unsigned int i = 0; i < 2 * STRANGERS_MAX; i++)
		driver->route_close(&routes[i]);
	close_door();
}

/* An answer to a knock is sent once, on a route of its own: if it cannot wait, nobody can connect. */
static void a_leaf_whose_peers_are_silent_leaves_room_for_what_others_send(void)
{
	open_port(true);
	door->leaf = 1;
	for (unsigned int i = 0; i < 20; i++)
		(void)lost_of(nobody(i), 100);
	door->leaf = 2;
	CU_ASSERT_EQUAL(lost_of("10.77.0.2:7000", 1), 0);
	close_door();
}

/* ---- who answers, and is not reached by the device: at another interface, say ---- */

static _Atomic unsigned int ways_tried;

static void pass_time(uint64_t span_ns)
{
	weft_clock_virtual_set(own_clock, weft_clock_now(own_clock) + span_ns);
}

/* The module finds this one before that of libibverbs, and calls it on another thread. */
__attribute__((visibility("default"))) struct ibv_ah *ibv_create_ah(struct ibv_pd *pd, struct ibv_ah_attr *attr)
{
	(void)pd;
	(void)attr;
	ways_tried++;
	errno = ETIMEDOUT;
	return NULL;
}

static void send_and_turn(struct weft_net_route *route)
{
	struct weft_net_tx packet = {.route = route, .pieces = {{"\0\0", 2, NULL}}, .piece_count = 1};

	(void)door->tx(door, &packet, 1);
	weft_worker_poll(worker);
	door->reap(door);
}

static void a_host_to_which_there_is_no_way_does_not_hold_up_the_runner_again_and_again(void)
{
	struct weft_net_route *routes[8];
	struct weft_net_address own;

	CU_ASSERT_EQUAL_FATAL(weft_clock_virtual_open(SECOND_NS, &own_clock), 0);
	open_port(true);
	driver->address(net, &own); /* which answers */
	for (unsigned int i = 0; i < 8; i++)
		CU_ASSERT_EQUAL_FATAL(driver->route_open(door, &own, &routes[i]), 0);
	CU_ASSERT_TRUE(PATIENCE_UNTIL(send_and_turn(routes[0]), ways_tried));
	for (unsigned int i = 0; i < 100; i++)
		send_and_turn(routes[i % 8]);
	CU_ASSERT_EQUAL(ways_tried, 1);
	/* The pause begins only when the runner learns of the failure, so the clock keeps running. */
	CU_ASSERT_TRUE(PATIENCE_UNTIL((pass_time(SECOND_NS / 100), send_and_turn(routes[0])), ways_tried > 1));
	for (unsigned int i = 0; i < 8; i++)
		driver->route_close(&routes[i]);
	close_door();
	weft_clock_virtual_close(&own_clock);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(strangers_of_one_host_leave_answers_for_others),
		SUITE_CASE(whoever_knocks_we_reach_whom_we_want),
		SUITE_CASE(who_has_the_other_ip_is_not_asked),
		SUITE_CASE(a_member_waits_for_nobody_who_does_not_answer),
		SUITE_CASE(a_member_does_not_ask_for_strangers_without_end),
		SUITE_CASE(a_leaf_that_sends_to_many_strangers_leaves_questions_for_others),
		SUITE_CASE(a_leaf_with_many_routes_has_only_some_of_them_asked_for),
		SUITE_CASE(a_leaf_whose_peers_are_silent_leaves_room_for_what_others_send),
		SUITE_CASE(a_host_to_which_there_is_no_way_does_not_hold_up_the_runner_again_and_again),
	};

	return suite_main("ud door", cases, SUITE_COUNT(cases), argc, argv);
}
