/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves that leaves are on the network of their member: packets reach the port that they name, strangers the leaf for which
 * they ask, whatever else comes and goes.
 */
#include "hub.h"
#include "member/leaf.h"
#include "other.h"
#include "patience.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <string.h>
#include <weft/errors.h>

#define ROOM_BYTES 8984u

static struct hub hub;

static unsigned int send_bytes(struct weft_net_port *port, const struct weft_net_address *to, const void *bytes,
			       uint32_t len_bytes)
{
	struct weft_net_tx packet = {.piece_count = 1, .ecn = WEFT_ECN_ECT0};
	unsigned int taken;

	CU_ASSERT_EQUAL_FATAL(port->driver->route_open(port, to, &packet.route), 0);
	packet.pieces[0] = (struct weft_net_piece){.data = bytes, .len_bytes = len_bytes};
	taken = port->tx(port, &packet, 1);
	port->driver->route_close(&packet.route);
	return taken;
}

/* One that is right has come; who sent it. */
static bool receive(struct weft_worker *worker, struct weft_net_port *port, uint32_t len_bytes,
		    struct weft_net_address *from)
{
	unsigned char expected[WEFT_NET_PAYLOAD_MAX];
	struct weft_net_rx packet;

	weft_worker_poll(worker);
	if (!port->rx(port, &packet, 1))
		return false;
	lay_out(expected, len_bytes, port->steer);
	*from = packet.from;
	CU_ASSERT_EQUAL((uintptr_t)packet.data % 8, 0);
	return packet.len_bytes == len_bytes && memcmp(packet.data, expected, len_bytes) == 0;
}

/* Sent again and again: packets may be lost, above all before the way for them stands. */
static struct weft_net_address exchange(struct weft_worker *worker, struct weft_net_port *port,
					const struct weft_net_address *to, struct weft_worker *far_worker,
					struct weft_net_port *far, uint32_t len_bytes)
{
	unsigned char bytes[WEFT_NET_PAYLOAD_MAX];
	struct weft_net_address from = {0};

	lay_out(bytes, len_bytes, far->steer);
	CU_ASSERT_TRUE(PATIENCE_UNTIL((turn(worker, port), send_bytes(port, to, bytes, len_bytes)),
				      receive(far_worker, far, len_bytes, &from)));
	return from;
}

static void a_leaf_and_a_node_without_a_member_reach_each_other(void)
{
	static const uint32_t lengths[] = {2, 3, 64, 240, 241, 1200};
	struct weft_net_address own;
	struct other other;
	struct leaf leaf;

	hub_open(&hub);
	leaf_open(&leaf, &hub, "leaf");
	other_open(&other);
	leaf.port->driver->address(leaf.net, &own);
	for (unsigned int i = 0; i < sizeof lengths / sizeof *lengths; i++) {
		struct weft_net_address from = exchange(leaf.worker, leaf.port, &other.address, other.worker,
							other.port, lengths[i]);

		CU_ASSERT_EQUAL(memcmp(&from, &own, sizeof own), 0);
		from = exchange(other.worker, other.port, &own, leaf.worker, leaf.port, lengths[i]);
		CU_ASSERT_EQUAL(memcmp(&from, &other.address, sizeof from), 0);
	}
	other_close(&other);
	leaf_close(&leaf);
	hub_remove(&hub);
}

/* As long as its peers find that the network carries them. */
static void whatever_comes_for_a_leaf_is_not_too_long(void)
{
	static const uint32_t lengths[] = {ROOM_BYTES, ROOM_BYTES + 1, WEFT_NET_PAYLOAD_MAX};
	struct weft_net_address own;
	struct other other;
	struct leaf leaf;

	hub_open(&hub);
	leaf_open(&leaf, &hub, "leaf");
	other_open(&other);
	leaf.port->driver->address(leaf.net, &own);
	for (unsigned int i = 0; i < sizeof lengths / sizeof *lengths; i++)
		exchange(other.worker, other.port, &own, leaf.worker, leaf.port, lengths[i]);
	other_close(&other);
	leaf_close(&leaf);
	hub_remove(&hub);
}

/* How long packets to an address may be, as far as the leaf knows now. */
static uint32_t room_to(struct leaf *leaf, const struct weft_net_address *to)
{
	struct weft_net_route *route = NULL;
	struct weft_net_rx packet;
	uint32_t room_bytes;

	weft_worker_poll(leaf->worker);
	(void)leaf->port->rx(leaf->port, &packet, 1);
	CU_ASSERT_EQUAL_FATAL(leaf->port->driver->route_open(leaf->port, to, &route), 0);
	room_bytes = route->payload_max;
	leaf->port->driver->route_close(&route);
	return room_bytes;
}

static void a_way_learns_how_long_its_packets_may_be(void)
{
	struct other other;
	struct leaf leaf;

	hub_open(&hub);
	leaf_open(&leaf, &hub, "leaf");
	other_open(&other);
	CU_ASSERT_EQUAL(room_to(&leaf, &other.address), 1200); /* nothing is known of it yet */
	exchange(leaf.worker, leaf.port, &other.address, other.worker, other.port, 64);
	CU_ASSERT_TRUE(PATIENCE_UNTIL((void)0, room_to(&leaf, &other.address) == ROOM_BYTES));
	exchange(leaf.worker, leaf.port, &other.address, other.worker, other.port, ROOM_BYTES);
	other_close(&other);
	leaf_close(&leaf);
	hub_remove(&hub);
}

static bool knocked(struct leaf *leaf, const char *name)
{
	struct weft_net_rx packet;

	weft_worker_poll(leaf->worker);
	return leaf->door->rx(leaf->door, &packet, 1) && packet.len_bytes == 2 + strlen(name) &&
	       memcmp(packet.data, "\0", 2) == 0 && memcmp((const char *)packet.data + 2, name, strlen(name)) == 0;
}

static void a_stranger_reaches_the_leaf_that_he_asks_for(void)
{
	static const char *const names[] = {"one", "other", "third"};
	struct weft_net_address address;
	struct leaf leaves[3];
	struct other other;

	hub_open(&hub);
	other_open(&other);
	for (unsigned int i = 0; i < 3; i++)
		leaf_open(&leaves[i], &hub, names[i]);
	leaves[0].door->driver->address(leaves[0].net, &address);
	for (unsigned int i = 0; i < 3; i++) {
		char knock[16] = {0};

		strcpy(knock + 2, names[i]);
		CU_ASSERT_TRUE(PATIENCE_UNTIL(send_bytes(other.port, &address, knock, 2 + (uint32_t)strlen(names[i])),
					      knocked(&leaves[i], names[i])));
		for (unsigned int j = 0; j < 3; j++)
			CU_ASSERT_FALSE(j != i && knocked(&leaves[j], names[i]));
	}
	for (unsigned int i = 0; i < 3; i++)
		leaf_close(&leaves[i]);
	other_close(&other);
	hub_remove(&hub);
}

/* They lie before his knock when the member looks; what comes last says that it has looked. */
static bool heard_after_others(struct leaf *leaf, struct other *other, const char *knock, uint32_t len_bytes)
{
	struct weft_net_address address, from;
	unsigned char last[64];
	bool heard = false;

	leaf->door->driver->address(leaf->net, &address);
	lay_out(last, sizeof last, leaf->port->steer);
	hub_rest(&hub);
	for (unsigned int i = 0; i < 25; i++)
		CU_ASSERT_EQUAL(send_bytes(other->port, &address, knock, 2), 1);
	CU_ASSERT_EQUAL(send_bytes(other->port, &address, knock, len_bytes), 1);
	CU_ASSERT_EQUAL(send_bytes(other->port, &address, last, sizeof last), 1);
	hub_go_on(&hub);
	CU_ASSERT_TRUE(
		PATIENCE_UNTIL(heard |= knocked(leaf, "one"), receive(leaf->worker, leaf->port, sizeof last, &from)));
	return heard || knocked(leaf, "one");
}

static void what_asks_for_nobody_keeps_no_stranger_out(void)
{
	static const char knock[] = "\0\0one";
	struct weft_switch_leaf told;
	struct other other;
	struct leaf leaf;

	hub_open(&hub);
	other_open(&other);
	leaf_open(&leaf, &hub, "one");
	CU_ASSERT_TRUE(PATIENCE_UNTIL(weft_worker_poll(leaf.worker), hub_leaf(&hub, "one", &told) && told.ports == 2));
	CU_ASSERT_TRUE(heard_after_others(&leaf, &other, knock, sizeof knock - 1));
	leaf_close(&leaf);
	other_close(&other);
	hub_remove(&hub);
}

static void a_member_that_comes_again_is_the_same_to_its_leaves(void)
{
	struct other other;
	struct leaf leaf;
	uint16_t steer;

	hub_open(&hub);
	leaf_open(&leaf, &hub, "leaf");
	other_open(&other);
	exchange(leaf.worker, leaf.port, &other.address, other.worker, other.port, 500);
	steer = leaf.port->steer;
	for (unsigned int i = 0; i < 3; i++) {
		struct weft_net_address own;

		hub_close(&hub);
		hub_open(&hub);
		exchange(leaf.worker, leaf.port, &other.address, other.worker, other.port, 500);
		leaf.port->driver->address(leaf.net, &own);
		exchange(other.worker, other.port, &own, leaf.worker, leaf.port, 500);
		CU_ASSERT_EQUAL(leaf.port->steer, steer);
	}
	other_close(&other);
	leaf_close(&leaf);
	hub_remove(&hub);
}

static void a_leaf_with_faults_is_reached_at_another_place_if_its_own_was_taken(void)
{
	struct leaf quick, slow;
	struct weft_net_address own;
	struct other other;
	uint16_t steer;

	hub_open(&hub);
	leaf_open(&quick, &hub, "quick");
	hub.leaf_driver = "fault+member";
	leaf_open(&slow, &hub, "slow");
	other_open(&other);
	exchange(slow.worker, slow.port, &other.address, other.worker, other.port, 500);
	steer = slow.port->steer;
	hub_close(&hub);
	/* As if both had had it, each of another member before. */
	atomic_store_explicit(&((struct leaf_net *)(void *)quick.net)->slot, steer / MEMBER_STRIDE,
			      memory_order_relaxed);
	hub_open(&hub);
	CU_ASSERT_TRUE(PATIENCE_UNTIL(turn(quick.worker, quick.port), quick.port->steer == steer));
	CU_ASSERT_TRUE(PATIENCE_UNTIL(turn(slow.worker, slow.port), slow.port->steer != steer));
	slow.port->driver->address(slow.net, &own);
	exchange(other.worker, other.port, &own, slow.worker, slow.port, 500);
	other_close(&other);
	leaf_close(&slow);
	leaf_close(&quick);
	hub_remove(&hub);
}

static void a_leaf_that_takes_nothing_holds_up_no_other(void)
{
	struct weft_switch_leaf told = {.rx_dropped = 0};
	unsigned char bytes[1200];
	struct weft_net_address own;
	struct leaf deaf, good;
	struct other other;

	hub_open(&hub);
	leaf_open(&deaf, &hub, "deaf");
	leaf_open(&good, &hub, "good");
	other_open(&other);
	good.port->driver->address(good.net, &own);
	exchange(other.worker, other.port, &own, deaf.worker, deaf.port, sizeof bytes);
	lay_out(bytes, sizeof bytes, deaf.port->steer);
	for (unsigned int i = 0; i < 200 || !told.rx_dropped; i++) {
		for (unsigned int j = 0; j < 50; j++)
			send_bytes(other.port, &own, bytes, sizeof bytes);
		exchange(other.worker, other.port, &own, good.worker, good.port, sizeof bytes);
		if (i % 20 == 0)
			CU_ASSERT_TRUE(hub_leaf(&hub, "deaf", &told));
	}
	CU_ASSERT_TRUE(told.rx_dropped > 0);
	CU_ASSERT_TRUE(told.lent_bytes > sizeof bytes);
	CU_ASSERT_TRUE(
		PATIENCE_UNTIL(turn(deaf.worker, deaf.port), hub_leaf(&hub, "deaf", &told) && told.lent_bytes == 0));
	leaf_close(&deaf);
	leaf_close(&good);
	other_close(&other);
	hub_remove(&hub);
}

/* ---- who sends much ---- */

#define MANY 4u

/* A way that the member knows, since a packet of this length has come over it. */
static struct weft_net_route *open_way(struct leaf *leaf, struct other *other, uint32_t len_bytes)
{
	struct weft_net_route *route;
	struct weft_net_address from;
	unsigned char bytes[ROOM_BYTES];
	struct weft_net_tx packet = {.piece_count = 1, .pieces = {{.data = bytes, .len_bytes = len_bytes}}};
	unsigned int turns = 0; /* one packet in many: the line is to be empty afterwards */

	lay_out(bytes, len_bytes, other->port->steer);
	CU_ASSERT_EQUAL_FATAL(leaf->port->driver->route_open(leaf->port, &other->address, &route), 0);
	packet.route = route;
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL((turn(leaf->worker, leaf->port),
					     turns++ % 512 == 0 && leaf->port->tx(leaf->port, &packet, 1)),
					    receive(other->worker, other->port, len_bytes, &from)));
	return route;
}

/* Three bytes each, the last one of which says whose they are. A line of 64 may still count a quarter of it as taken. */
#define SENT_EACH 30u
static void send_many(struct leaf *leaf, struct weft_net_route *route, unsigned char whose)
{
	unsigned char bytes[] = {0, 3, whose};
	struct weft_net_tx packet = {.route = route,
				     .piece_count = 1,
				     .pieces = {{.data = bytes, .len_bytes = sizeof bytes}}};

	for (unsigned int i = 0; i < SENT_EACH; i++)
		CU_ASSERT_EQUAL(leaf->port->tx(leaf->port, &packet, 1), 1);
}

/* How many of them come until there was one of each leaf. */
static unsigned int come_until_all_have(struct other *other)
{
	unsigned int count = 0, seen = 0;
	struct weft_net_rx packet;

	while (seen != (1u << MANY) - 1) {
		CU_ASSERT_TRUE_FATAL(
			PATIENCE_UNTIL(weft_worker_poll(other->worker), other->port->rx(other->port, &packet, 1)));
		if (packet.len_bytes != 3) /* on its way since the ways were opened */
			continue;
		seen |= 1u << ((const unsigned char *)packet.data)[2];
		count++;
	}
	return count;
}

static void who_sends_much_does_not_keep_others_waiting(void)
{
	struct weft_net_route *ways[MANY];
	struct leaf leaves[MANY];
	struct other other;

	hub_open(&hub);
	other_open(&other);
	for (unsigned int i = 0; i < MANY; i++) {
		char name[] = {(char)('a' + i), 0};

		leaf_open(&leaves[i], &hub, name);
		ways[i] = open_way(&leaves[i], &other, 64 + i);
	}
	hub_rest(&hub);
	for (unsigned int i = 0; i < MANY; i++)
		send_many(&leaves[i], ways[i], (unsigned char)i);
	hub_go_on(&hub);
	CU_ASSERT_TRUE(come_until_all_have(&other) < (MANY - 1) * SENT_EACH); /* else the last one came last */
	for (unsigned int i = 0; i < MANY; i++) {
		leaves[i].port->driver->route_close(&ways[i]);
		leaf_close(&leaves[i]);
	}
	other_close(&other);
	hub_remove(&hub);
}

static void a_process_has_sixteen_places_and_a_name_is_one_s(void)
{
	struct leaf leaves[16], more;
	char name[] = "a";

	hub_open(&hub);
	leaf_open(&leaves[0], &hub, name);
	CU_ASSERT_EQUAL(leaf_try(&more, &hub, name), -WEFT_ENODEV); /* somebody has that name */
	for (unsigned int i = 1; i < 16; i++) {
		name[0]++;
		leaf_open(&leaves[i], &hub, name);
	}
	CU_ASSERT_EQUAL(leaf_try(&more, &hub, "more"), -WEFT_ENODEV);
	leaf_close(&leaves[0]);
	leaf_open(&more, &hub, "a");
	leaf_close(&more);
	for (unsigned int i = 1; i < 16; i++)
		leaf_close(&leaves[i]);
	hub_remove(&hub);
}

static void without_a_member_there_is_no_network(void)
{
	struct hub nowhere = {.directory = "/tmp"};
	struct leaf leaf;

	CU_ASSERT_EQUAL(leaf_try(&leaf, &nowhere, "leaf"), -WEFT_ENODEV);
	CU_ASSERT_PTR_NOT_NULL(strstr(weft_last_error(), "weft share"));
}

static void who_uses_it_is_told(void)
{
	struct weft_switch_leaf told;
	struct other other;
	struct leaf leaf;

	hub_open(&hub);
	CU_ASSERT_FALSE(hub_leaf(&hub, "leaf", &told));
	leaf_open(&leaf, &hub, "leaf");
	other_open(&other);
	exchange(leaf.worker, leaf.port, &other.address, other.worker, other.port, 100);
	/* One that was sent again may be counted just now. */
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL((void)0, hub_leaf(&hub, "leaf", &told) && told.tx_packets >= 1 &&
							     told.tx_bytes == 100 * told.tx_packets));
	CU_ASSERT_EQUAL(told.ports, 2);
	leaf_close(&leaf);
	CU_ASSERT_TRUE(PATIENCE_UNTIL((void)0, !hub_leaf(&hub, "leaf", &told)));
	other_close(&other);
	hub_remove(&hub);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_leaf_and_a_node_without_a_member_reach_each_other),
		SUITE_CASE(whatever_comes_for_a_leaf_is_not_too_long),
		SUITE_CASE(a_way_learns_how_long_its_packets_may_be),
		SUITE_CASE(a_stranger_reaches_the_leaf_that_he_asks_for),
		SUITE_CASE(what_asks_for_nobody_keeps_no_stranger_out),
		SUITE_CASE(a_member_that_comes_again_is_the_same_to_its_leaves),
		SUITE_CASE(a_leaf_with_faults_is_reached_at_another_place_if_its_own_was_taken),
		SUITE_CASE(a_leaf_that_takes_nothing_holds_up_no_other),
		SUITE_CASE(who_sends_much_does_not_keep_others_waiting),
		SUITE_CASE(a_process_has_sixteen_places_and_a_name_is_one_s),
		SUITE_CASE(without_a_member_there_is_no_network),
		SUITE_CASE(who_uses_it_is_told),
	};

	return suite_main("members and leaves", cases, SUITE_COUNT(cases), argc, argv);
}
