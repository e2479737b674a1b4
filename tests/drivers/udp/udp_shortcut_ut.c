/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves when packets go by a connected socket, that no peer can tell, and that nothing depends on it. The linker wraps send,
 * which the driver calls for that socket only.
 */
#include "node.h"
#include "suite.h"
#include "udp/udp.h"

#include <CUnit/Basic.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>

#define LEN 100u

static struct {
	bool refuses; /* to send, and to connect */
	unsigned int sends, sockets;
	int fd; /* of the last send */
} kernel;

ssize_t __real_send(int fd, const void *data, size_t len, int flags);
ssize_t __wrap_send(int fd, const void *data, size_t len, int flags);
ssize_t __wrap_send(int fd, const void *data, size_t len, int flags)
{
	kernel.sends++;
	kernel.fd = fd;
	errno = ENETUNREACH;
	return kernel.refuses ? -1 : __real_send(fd, data, len, flags);
}

int __real_connect(int fd, const struct sockaddr_in *to, socklen_t len);
int __wrap_connect(int fd, const struct sockaddr_in *to, socklen_t len);
int __wrap_connect(int fd, const struct sockaddr_in *to, socklen_t len)
{
	bool to_peer = !IN_MULTICAST(ntohl(to->sin_addr.s_addr));

	kernel.sockets += to_peer;
	errno = ENETUNREACH;
	return kernel.refuses && to_peer ? -1 : __real_connect(fd, to, len);
}

static struct node near, far;
static struct node_port *const here = &near.ports[0], *const there = &far.ports[0];
static struct weft_net_route *way, *other_way;

static void open_both(const char *near_kind)
{
	kernel.refuses = false;
	node_use(near_kind);
	node_open(&near, 1, (unsigned int[]){1});
	node_use("udp4");
	node_open(&far, 1, (unsigned int[]){1});
	way = node_route(here, &far);
	other_way = node_route(here, &far);
	kernel.sends = kernel.sockets = 0;
	kernel.fd = -1;
}

static void close_both(void)
{
	CU_ASSERT_EQUAL(there->wrong, 0);
	node_driver->route_close(&way);
	node_driver->route_close(&other_way);
	CU_ASSERT_EQUAL(fcntl(kernel.fd, F_GETFD), -1);
	node_close(&near);
	node_close(&far);
}

/* One or two in one call, until they have come. */
static void send_together(struct weft_net_route *route, unsigned int count)
{
	struct weft_net_tx packet = {.route = route, .piece_count = 1, .ecn = UDP_ECN};
	uint64_t wanted = there->got + count;
	unsigned char bytes[LEN];

	packet.pieces[0] = (struct weft_net_piece){node_packet(bytes, LEN, 1, 7), LEN, NULL};
	CU_ASSERT_EQUAL(here->port->tx(here->port, (struct weft_net_tx[]){packet, packet}, count), count);
	CU_ASSERT_TRUE_FATAL(NODES_UNTIL(there->got == wanted));
}

/* Returns how many were given to a connected socket. */
static unsigned int send_singly(struct weft_net_route *route, unsigned int count)
{
	unsigned int before = kernel.sends;

	while (count--)
		send_together(route, 1);
	return kernel.sends - before;
}

static void check_that_both_sockets_look_alike(const char *source)
{
	struct weft_net_address from;

	CU_ASSERT_EQUAL_FATAL(weft__ip_address_read(source, &from), 0);
	weft_net_route_from(way, &from);
	CU_ASSERT_EQUAL(send_singly(way, UDP_SHORTCUT_RUN), 0);
	from = there->last_from;
	CU_ASSERT_EQUAL(send_singly(way, 2), 2);
	CU_ASSERT_EQUAL(memcmp(&there->last_from, &from, sizeof from), 0);
	CU_ASSERT_EQUAL(there->last_ecn, UDP_ECN);
}

static void the_peer_sees_no_difference_and_reaches_all_ports(void)
{
	static const char *const kinds[] = {"udp4", "udpany4", "udpany"};

	for (unsigned int i = 0; i < SUITE_COUNT(kinds); i++) {
		struct weft_net_route *back;
		struct node_port *later;

		open_both(kinds[i]);
		check_that_both_sockets_look_alike("127.0.0.1:0");
		later = node_port(&near, 2);
		CU_ASSERT_EQUAL_FATAL(node_driver->route_open(there->port, &there->last_from, &back), 0);
		CU_ASSERT_TRUE(node_send(back, 1, 1, LEN) && node_send(back, 2, 2, LEN));
		CU_ASSERT_TRUE(NODES_UNTIL(here->got == 1 && later->got == 1));
		node_driver->route_close(&back);
		close_both();
	}
}

static void packets_come_from_the_address_that_was_chosen(void)
{
	static const char *const kinds[] = {"udpany4", "udpany"};

	for (unsigned int i = 0; i < SUITE_COUNT(kinds); i++) {
		open_both(kinds[i]);
		check_that_both_sockets_look_alike("127.0.0.1:0");
		check_that_both_sockets_look_alike("127.0.0.9:0");
		close_both();
	}
}

static void there_is_none_while_the_kernel_chooses_the_source(void)
{
	open_both("udpany4");
	CU_ASSERT_EQUAL(send_singly(way, UDP_SHORTCUT_RUN + 1), 0);
	close_both();
}

static void a_burst_or_another_peer_ends_the_run(void)
{
	open_both("udp4");
	CU_ASSERT_EQUAL(send_singly(way, UDP_SHORTCUT_RUN + 1), 1);
	send_together(way, 2);
	CU_ASSERT_EQUAL(send_singly(way, UDP_SHORTCUT_RUN + 1), 1);
	CU_ASSERT_EQUAL(send_singly(other_way, 1), 0);
	CU_ASSERT_EQUAL(send_singly(way, UDP_SHORTCUT_RUN + 1), 1);
	CU_ASSERT_EQUAL(kernel.sockets, 1);
	CU_ASSERT_EQUAL(send_singly(other_way, UDP_SHORTCUT_RUN + 1), 1);
	CU_ASSERT_EQUAL(kernel.sockets, 2);
	close_both();
}

static void nothing_is_lost_where_the_system_refuses(void)
{
	open_both("udp4");
	CU_ASSERT_EQUAL(send_singly(way, UDP_SHORTCUT_RUN + 1), 1);
	kernel.refuses = true;
	CU_ASSERT_EQUAL(send_singly(way, 3 * UDP_SHORTCUT_RUN), 1);
	CU_ASSERT_EQUAL(kernel.sockets, 2);
	close_both();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(the_peer_sees_no_difference_and_reaches_all_ports),
		SUITE_CASE(packets_come_from_the_address_that_was_chosen),
		SUITE_CASE(there_is_none_while_the_kernel_chooses_the_source),
		SUITE_CASE(a_burst_or_another_peer_ends_the_run),
		SUITE_CASE(nothing_is_lost_where_the_system_refuses),
	};

	return suite_main("udp shortcut", cases, SUITE_COUNT(cases), argc, argv);
}
