/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves that bursts cross a switch whole and without a copy, and that packets reach their leaves from any queue.
 */
#include "hub.h"
#include "member/leaf.h"
#include "other.h"
#include "patience.h"
#include "suite.h"

#include <netinet/in.h>
#include <netinet/udp.h>
#include <stdlib.h>
#include <unistd.h>

static struct hub hub;

enum { BURST = 24, EACH = 1200, LAST = 333 };

static unsigned char bytes[BURST][EACH];

/* A packet of the burst, which ends with its number. Returns its length. */
static uint32_t write_packet(unsigned int number, unsigned int steer)
{
	uint32_t len_bytes = number + 1 < BURST ? EACH : LAST;

	lay_out(bytes[number], len_bytes, steer);
	bytes[number][len_bytes - 1] = (unsigned char)number;
	return len_bytes;
}

/* One datagram with packets for two leaves in turn, as a NIC may coalesce them. */
static void send_mixed(const struct leaf leaves[2])
{
	struct sockaddr_in to = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0), each = EACH;
	size_t len_bytes = 0;

	to.sin_port = htons((uint16_t)strtoul(strchr(hub.address, ':') + 1, NULL, 10));
	for (unsigned int i = 0; i < BURST; i++)
		len_bytes += write_packet(i, leaves[i % 2].port->steer);
	CU_ASSERT_EQUAL(setsockopt(fd, IPPROTO_UDP, UDP_SEGMENT, &each, sizeof each), 0);
	CU_ASSERT_EQUAL(sendto(fd, bytes, len_bytes, 0, (struct sockaddr *)&to, sizeof to), (ssize_t)len_bytes);
	close(fd);
}

static void send_burst(struct weft_net_port *port, const struct weft_net_address *to, unsigned int steer)
{
	struct weft_net_tx packets[BURST];
	struct weft_net_route *route;

	CU_ASSERT_EQUAL_FATAL(port->driver->route_open(port, to, &route), 0);
	for (unsigned int i = 0; i < BURST; i++)
		packets[i] = (struct weft_net_tx){.route = route,
						  .pieces = {{bytes[i], write_packet(i, steer), NULL}},
						  .piece_count = 1};
	(void)port->tx(port, packets, BURST);
	port->driver->route_close(&route);
}

/* Takes a few at a time, and returns a bit for the number of each. */
static uint32_t receive_numbers(struct weft_worker *worker, struct weft_net_port *port)
{
	unsigned char expected[EACH];
	struct weft_net_rx packets[5];
	uint32_t seen = 0;
	unsigned int count;

	lay_out(expected, EACH, port->steer);
	weft_worker_poll(worker);
	while ((count = port->rx(port, packets, 5)))
		for (const struct weft_net_rx *packet = packets; packet < packets + count; packet++) {
			unsigned int number = ((const unsigned char *)packet->data)[packet->len_bytes - 1];

			CU_ASSERT_TRUE_FATAL(number < BURST && packet->len_bytes == (number + 1 < BURST ? EACH : LAST));
			CU_ASSERT_EQUAL(memcmp(packet->data, expected, packet->len_bytes - 1), 0);
			seen |= 1u << number;
		}
	return seen;
}

static struct weft_switch_queue_stats queue_stats(unsigned int index)
{
	struct weft_switch_queue_stats stats;

	hub_rest(&hub);
	weft_switch_queue_describe(weft_switch_queue_at(hub.sw, index), &stats);
	hub_go_on(&hub);
	return stats;
}

/* Whether a whole burst reaches the leaf, and the switch copies nothing meanwhile. */
static bool arrives_by_reference(struct other *other, struct leaf *leaf, const struct weft_net_address *own)
{
	uint64_t copied_bytes = queue_stats(0).copied_bytes;
	uint32_t seen = 0;

	send_burst(other->port, own, leaf->port->steer);
	for (unsigned int turns = 0; turns < 100; turns++) {
		(void)queue_stats(0); /* which gives the hub a turn */
		seen |= receive_numbers(leaf->worker, leaf->port);
	}
	return seen == (1u << BURST) - 1 && queue_stats(0).copied_bytes == copied_bytes;
}

static void bursts_cross_the_switch_by_reference(void)
{
	struct weft_net_address own;
	struct other other;
	struct leaf leaf;

	hub_open(&hub);
	leaf_open(&leaf, &hub, "leaf");
	other_open(&other);
	leaf.port->driver->address(leaf.net, &own);
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(turn(leaf.worker, leaf.port), leaf_port_of(leaf.port)->sends_bursts));
	CU_ASSERT_TRUE(PATIENCE_UNTIL((turn(leaf.worker, leaf.port), send_burst(leaf.port, &other.address, 3)),
				      receive_numbers(other.worker, other.port) == (1u << BURST) - 1));
	CU_ASSERT_TRUE(PATIENCE_UNTIL((void)0, arrives_by_reference(&other, &leaf, &own)));
	other_close(&other);
	leaf_close(&leaf);
	hub_remove(&hub);
}

/* Whether a packet that is too long for the ring comes up, and how often the leaf has copied it. */
static bool receives_one(struct other *other, struct leaf *leaf, struct weft_net_rx *packet, uint64_t *copies)
{
	uint64_t before = leaf_port_of(leaf->port)->stats.copies;
	struct weft_net_address own;
	bool has_come;

	leaf->port->driver->address(leaf->net, &own);
	send_burst(other->port, &own, leaf->port->steer);
	weft_worker_poll(leaf->worker);
	has_come = leaf->port->rx(leaf->port, packet, 1) && packet->len_bytes == EACH;
	*copies = leaf_port_of(leaf->port)->stats.copies - before;
	return has_come;
}

static void a_trusted_members_packets_are_read_in_place_even_across_its_restart(void)
{
	unsigned char expected[EACH];
	struct weft_net_rx packet;
	struct leaf_port *port;
	struct other other;
	struct leaf leaf;
	uint64_t copies;

	hub_open(&hub);
	leaf_open(&leaf, &hub, "leaf");
	other_open(&other);
	port = leaf_port_of(leaf.port);
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(turn(leaf.worker, leaf.port), port->sends_bursts));
	CU_ASSERT_TRUE(port->trusts_member);
	for (unsigned int is_trusted = 0; is_trusted < 2; is_trusted++) {
		port->trusts_member = is_trusted;
		CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL((void)0, receives_one(&other, &leaf, &packet, &copies)));
		CU_ASSERT_EQUAL(copies, !is_trusted);
	}
	memcpy(expected, packet.data, EACH);
	hub_close(&hub);
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL((weft_worker_poll(leaf.worker),
					     port->shm->rx(port->shm, (struct weft_rx_frame[1]){0}, 1)),
					    !port->line));
	hub_open(&hub);
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(weft_worker_poll(leaf.worker), port->line != NULL));
	CU_ASSERT_TRUE(port->rx.has_lender_ended);
	CU_ASSERT_EQUAL(memcmp(packet.data, expected, EACH), 0);
	CU_ASSERT_TRUE(PATIENCE_UNTIL((void)0, receives_one(&other, &leaf, &packet, &copies)));
	CU_ASSERT_FALSE(port->rx.has_lender_ended);
	other_close(&other);
	leaf_close(&leaf);
	hub_remove(&hub);
}

/* The kernel steers a coalesced burst by its first packet. */
static void each_leaf_gets_a_queue_and_its_packets_from_the_other(void)
{
	struct weft_net_address own;
	struct leaf leaves[2];
	struct other other;
	uint32_t seen[2] = {0};

	hub.has_two_queues = true;
	hub_open(&hub);
	leaf_open(&leaves[0], &hub, "one");
	leaf_open(&leaves[1], &hub, "two");
	other_open(&other);
	leaves->port->driver->address(leaves->net, &own);
	for (unsigned int i = 0; i < 2; i++)
		CU_ASSERT_TRUE(PATIENCE_UNTIL(send_burst(other.port, &own, leaves[i].port->steer),
					      receive_numbers(leaves[i].worker, leaves[i].port)));
	for (unsigned int i = 0; i < 2; i++)
		CU_ASSERT_TRUE(queue_stats(i).rx_packets > 0 && queue_stats(i).handoffs == 0);
	CU_ASSERT_TRUE(PATIENCE_UNTIL((send_mixed(leaves), seen[0] |= receive_numbers(leaves[0].worker, leaves[0].port),
				       seen[1] |= receive_numbers(leaves[1].worker, leaves[1].port)),
				      (seen[0] | seen[1]) == (1u << BURST) - 1 &&
					      queue_stats(0).handoffs + queue_stats(1).handoffs > 0));
	other_close(&other);
	leaf_close(&leaves[0]);
	leaf_close(&leaves[1]);
	hub_remove(&hub);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(bursts_cross_the_switch_by_reference),
		SUITE_CASE(a_trusted_members_packets_are_read_in_place_even_across_its_restart),
		SUITE_CASE(each_leaf_gets_a_queue_and_its_packets_from_the_other),
	};

	return suite_main("bursts and queues of a switch", cases, SUITE_COUNT(cases), argc, argv);
}
