/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How a switch divides its NIC's receive queue among the ports that share it.
 */
#include "hub.h"
#include "member/switch_private.h"
#include "other.h"
#include "patience.h"
#include "suite.h"

#define KIB 1024u
#define MIB (1024u * KIB)
#define LATER_NS UINT64_C(100000000)

static uint32_t nic_bytes;

static uint32_t nic_capacity(struct weft_net_port *port)
{
	(void)port;
	return nic_bytes;
}

static void receivers_of_bulk_get_equal_parts(void)
{
	static const struct weft_net_driver driver = {.rx_capacity_bytes = nic_capacity};
	static struct weft_net_port nic = {.driver = &driver};
	static struct weft_switch sw = {.opts.leaf_quota_bytes = UINT64_C(4) << 20};
	static struct weft_switch_queue queue = {.sw = &sw, .card = &nic};
	static struct switch_rx_load loads[100];
	struct weft_worker_opts opts;

	weft_worker_opts_init(&opts, sizeof opts);
	CU_ASSERT_EQUAL_FATAL(weft_clock_virtual_open(0, &opts.clock), 0);
	CU_ASSERT_EQUAL_FATAL(weft_worker_open(&opts, &queue.worker), 0);
	nic_bytes = 768 * KIB;
	for (unsigned int i = 0; i < 100; i++)
		weft__switch_count_load(&queue, &loads[i], i < 3 ? MIB : KIB);
	CU_ASSERT_TRUE(queue.capacity.share_bytes == 256 * KIB && queue.capacity.leaf_kib == 256);
	for (unsigned int i = 0; i < 100; i++)
		weft__switch_count_load(&queue, &loads[i], (uint64_t)MIB);
	CU_ASSERT_TRUE(queue.capacity.share_bytes == 32 * KIB && queue.capacity.leaf_kib == 32);

	/* The others have stopped. A large or an unknown capacity leaves the limit of a leaf's loans. */
	for (unsigned int i = 0; i < 2; i++) {
		nic_bytes = i * 5 * MIB;
		weft_clock_virtual_set(opts.clock, (i + 1) * LATER_NS);
		(void)weft_worker_renew_now(queue.worker);
		weft__switch_count_load(&queue, &loads[0], (uint64_t)MIB);
		CU_ASSERT_TRUE(queue.capacity.share_bytes == nic_bytes && queue.capacity.leaf_kib == 1920);
	}
	weft_worker_close(&queue.worker);
	weft_clock_virtual_close(&opts.clock);
}

static uint32_t capacity_after_a_packet(struct other *other, struct weft_net_route *route, struct leaf *leaf)
{
	unsigned char bytes[64];
	struct weft_net_tx packet = {.route = route, .pieces = {{bytes, sizeof bytes, NULL}}, .piece_count = 1};

	lay_out(bytes, sizeof bytes, leaf->port->steer);
	(void)other->port->tx(other->port, &packet, 1);
	turn(leaf->worker, leaf->port);
	return leaf->port->driver->rx_capacity_bytes(leaf->port);
}

static void a_leaf_learns_its_part_from_its_packets(void)
{
	struct weft_net_address own;
	struct weft_net_route *route;
	struct hub hub = {0};
	struct other other;
	struct leaf leaf;

	hub_open(&hub);
	leaf_open(&leaf, &hub, "leaf");
	other_open(&other);
	leaf.port->driver->address(leaf.net, &own);
	CU_ASSERT_EQUAL_FATAL(other.driver->route_open(other.port, &own, &route), 0);
	CU_ASSERT_TRUE(PATIENCE_UNTIL((void)0, capacity_after_a_packet(&other, route, &leaf) > 0));
	CU_ASSERT_TRUE(leaf.port->driver->rx_capacity_bytes(leaf.port) <= 1920 * KIB);
	other.driver->route_close(&route);
	other_close(&other);
	leaf_close(&leaf);
	hub_remove(&hub);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(receivers_of_bulk_get_equal_parts),
		SUITE_CASE(a_leaf_learns_its_part_from_its_packets),
	};

	return suite_main("the capacity of a switch", cases, SUITE_COUNT(cases), argc, argv);
}
