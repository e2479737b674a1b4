/* SPDX-License-Identifier: Apache-2.0 */
#include <weft_internal/nic_route.h>

#include <ifaddrs.h>
#include <linux/rtnetlink.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define V4_OFFSET 12u /* in a mapped address */

struct route_message {
	struct nlmsghdr header;
	struct rtmsg route;
	char attributes[1024];
};

bool weft__nic_is_on_link(const struct weft__nic *nic, const struct in6_addr *ip)
{
	unsigned int whole = nic->prefix_bits / 8, rest = nic->prefix_bits % 8;

	return !IN6_ARE_ADDR_EQUAL(&nic->ip, ip) && memcmp(&nic->ip, ip, whole) == 0 &&
	       (!rest || (nic->ip.s6_addr[whole] ^ ip->s6_addr[whole]) >> (8 - rest) == 0);
}

/* An unknown speed, such as that of loopback or a VRF, proves nothing. */
static bool is_slower(const char *name, const struct weft__nic *than)
{
	char text[32];
	long speed_mbps = weft__nic_attribute(name, "speed", text, sizeof text) ? strtol(text, NULL, 10) : 0;

	return speed_mbps > 0 && speed_mbps < (long)than->speed_mbps && strcmp(name, than->name) != 0;
}

bool weft__nic_slower_in_subnet(const struct weft__nic *nic, char name[IF_NAMESIZE])
{
	struct ifaddrs *all;
	struct in6_addr ip;
	bool found = false;

	if (getifaddrs(&all) < 0)
		return false;
	for (const struct ifaddrs *at = all; at && !found; at = at->ifa_next) {
		found = at->ifa_flags & IFF_UP && weft__ip_of_socket_address(at->ifa_addr, &ip) &&
			weft__nic_is_on_link(nic, &ip) && is_slower(at->ifa_name, nic);
		if (found)
			snprintf(name, IF_NAMESIZE, "%s", at->ifa_name);
	}
	freeifaddrs(all);
	return found;
}

static void add_address(struct route_message *message, unsigned short type, const struct in6_addr *ip)
{
	size_t offset = message->route.rtm_family == AF_INET ? V4_OFFSET : 0;
	const struct rtattr attribute = {.rta_len = (unsigned short)RTA_LENGTH(sizeof *ip - offset), .rta_type = type};
	char *end = (char *)message + message->header.nlmsg_len;

	memcpy(mempcpy(end, &attribute, sizeof attribute), ip->s6_addr + offset, sizeof *ip - offset);
	message->header.nlmsg_len += attribute.rta_len;
}

/* The index of the route's interface, as `ip route get TO from FROM` finds it; 0: unknown. */
static unsigned int interface_of_route(const struct in6_addr *from, const struct in6_addr *to)
{
	bool is_v4 = IN6_IS_ADDR_V4MAPPED(to);
	struct route_message message = {.header = {.nlmsg_len = NLMSG_LENGTH(sizeof message.route),
						   .nlmsg_type = RTM_GETROUTE,
						   .nlmsg_flags = NLM_F_REQUEST},
					.route = {.rtm_family = is_v4 ? AF_INET : AF_INET6,
						  .rtm_dst_len = is_v4 ? 32 : 128,
						  .rtm_src_len = is_v4 ? 32 : 128}};
	int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, NETLINK_ROUTE);
	unsigned int index = 0;
	ssize_t left = 0;

	if (fd < 0)
		return 0;
	add_address(&message, RTA_SRC, from);
	add_address(&message, RTA_DST, to);
	if (send(fd, &message, message.header.nlmsg_len, 0) > 0)
		left = recv(fd, &message, sizeof message, 0) - (ssize_t)NLMSG_LENGTH(sizeof message.route);
	close(fd);
	if (message.header.nlmsg_type != RTM_NEWROUTE)
		return 0;
	for (struct rtattr *at = (void *)message.attributes; RTA_OK(at, left); at = RTA_NEXT(at, left))
		if (at->rta_type == RTA_OIF && RTA_PAYLOAD(at) == sizeof index)
			memcpy(&index, RTA_DATA(at), sizeof index);
	return index;
}

bool weft__nic_slower_route(const struct weft__nic *nic, const struct in6_addr *to, char name[IF_NAMESIZE])
{
	return nic->speed_mbps && if_indextoname(interface_of_route(&nic->ip, to), name) && is_slower(name, nic);
}

/* A setting of one digit; 0 if it cannot be read. */
static int read_sysctl(const char *interface, const char *setting)
{
	char path[128];
	int digit;
	FILE *file;

	snprintf(path, sizeof path, "/proc/sys/net/ipv4/conf/%s/%s", interface, setting);
	file = fopen(path, "re");
	if (!file)
		return 0;
	digit = fgetc(file);
	fclose(file);
	return digit == EOF ? 0 : digit - '0';
}

/* The kernel uses the higher of the two values. */
static int effective_sysctl(const char *interface, const char *setting)
{
	int all = read_sysctl("all", setting), own = read_sysctl(interface, setting);

	return all > own ? all : own;
}

bool weft__nic_has_strict_rp_filter(const struct weft__nic *nic)
{
	return IN6_IS_ADDR_V4MAPPED(&nic->ip) && effective_sysctl(nic->name, "rp_filter") == 1;
}

bool weft__nic_answers_all_arp(const char *name)
{
	return !effective_sysctl(name, "arp_ignore") && !effective_sysctl(name, "arp_filter");
}
