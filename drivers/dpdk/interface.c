/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the kernel says of its interface that a device is made of. DPDK's drivers for such do not ask it.
 */
#include "dpdk/dpdk.h"

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>
#include <weft/errors.h>

/* False: there is no such interface. */
static bool ask(unsigned int interface, unsigned long what, struct ifreq *request)
{
	int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	bool ok;

	if (fd < 0)
		return false;
	ok = if_indextoname(interface, request->ifr_name) && ioctl(fd, what, request) == 0;
	close(fd);
	return ok;
}

unsigned int weft__interface_mtu(unsigned int interface)
{
	struct ifreq request = {.ifr_mtu = 0};

	return ask(interface, SIOCGIFMTU, &request) ? (unsigned int)request.ifr_mtu : 0;
}

bool weft__interface_is_up(unsigned int interface)
{
	struct ifreq request = {.ifr_flags = 0};

	return ask(interface, SIOCGIFFLAGS, &request) && request.ifr_flags & IFF_RUNNING;
}

/* ---- whose packets come there ---- */

/* Without those that the kernel gives itself as soon as an interface is up. */
static bool is_given(const struct sockaddr *address)
{
	if (!address)
		return false;
	if (address->sa_family == AF_INET6)
		return !IN6_IS_ADDR_LINKLOCAL(&((const struct sockaddr_in6 *)(const void *)address)->sin6_addr);
	return address->sa_family == AF_INET;
}

static const void *bytes_of(const struct sockaddr *address)
{
	return address->sa_family == AF_INET
		       ? (const void *)&((const struct sockaddr_in *)(const void *)address)->sin_addr
		       : (const void *)&((const struct sockaddr_in6 *)(const void *)address)->sin6_addr;
}

/* An address that the kernel has there; false: none. */
static bool find_address(const char *interface, char text[INET6_ADDRSTRLEN])
{
	struct ifaddrs *all, *at;

	if (getifaddrs(&all) < 0)
		return false;
	for (at = all; at && (strcmp(at->ifa_name, interface) != 0 || !is_given(at->ifa_addr)); at = at->ifa_next)
		;
	if (at)
		inet_ntop(at->ifa_addr->sa_family, bytes_of(at->ifa_addr), text, INET6_ADDRSTRLEN);
	freeifaddrs(all);
	return at;
}

int weft__interface_is_free(const char *device)
{
	const char *words = strstr(device, ",iface=");
	char name[IF_NAMESIZE], address[INET6_ADDRSTRLEN];

	/* A program of the user's own chooses what it takes. */
	if (strncmp(device, "net_af_xdp", 10) != 0 || !words || strstr(device, ",xdp_prog="))
		return 0;
	words += strlen(",iface=");
	snprintf(name, sizeof name, "%.*s", (int)strcspn(words, ","), words);
	if (!find_address(name, address))
		return 0;
	return weft_set_error(
		WEFT_EBUSY,
		"dpdk device \"%.120s\" would take all packets of %s from the kernel, which has the address %s "
		"there: it needs an interface of its own, see \"af_xdp\" in docs/operate/networks.md",
		device, name, address);
}
