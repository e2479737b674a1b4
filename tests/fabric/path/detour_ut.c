/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Who listens on any address keeps sending from the one that the peer has accepted, whatever routing says afterwards. The linker
 * wraps connect, which the packets of the handshake do not go by: all who ask there are given another source.
 */
#include "path/path_private.h"
#include "side.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <netinet/in.h>
#include <stdlib.h>

#define TRIPS 600u /* more than it takes for a connected socket */

int __real_connect(int fd, const struct sockaddr_in *to, socklen_t len);
int __wrap_connect(int fd, const struct sockaddr_in *to, socklen_t len);
int __wrap_connect(int fd, const struct sockaddr_in *to, socklen_t len)
{
	struct sockaddr_in nowhere = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_UNSPEC_GROUP)}};
	struct in_addr other = {htonl(INADDR_LOOPBACK + 8)};

	if (to->sin_family == AF_INET && !IN_MULTICAST(ntohl(to->sin_addr.s_addr))) {
		CU_ASSERT(!setsockopt(fd, IPPROTO_IP, IP_MULTICAST_IF, &other, sizeof other));
		CU_ASSERT(!__real_connect(fd, &nowhere, sizeof nowhere));
	}
	return __real_connect(fd, to, len);
}

static void count(struct side_end *end, const struct weft_rx_frame *frame)
{
	(void)frame;
	end->got++;
}

static void packets_come_from_where_the_knock_did(void)
{
	static struct side near, far;
	struct side_end *here = &near.ends[0], *there = &far.ends[0];

	setenv("WEFT_TEST_ADDRESSES", ":0,127.0.0.1:0", 1);
	side_driver = weft__path_driver_over(weft_net_driver_find("udp"), NULL);
	side_open(&near, "near", 1, 0);
	side_open(&far, "far", 1, 0);
	side_join(here, there);
	here->on_frame = there->on_frame = count;
	for (unsigned int i = 0; i < TRIPS; i++) {
		CU_ASSERT_EQUAL_FATAL(here->port->send(here->path, WEFT_CLASS_NORMAL, 0, "", 1, 0), 0);
		CU_ASSERT_TRUE_FATAL(SIDES_UNTIL(there->got > i));
	}
	CU_ASSERT_EQUAL(weft__port_of(there->port)->path_stats.bad_packets, 0);
	side_close(&near);
	side_close(&far);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {SUITE_CASE(packets_come_from_where_the_knock_did)};

	return suite_main("path detour", cases, SUITE_COUNT(cases), argc, argv);
}
