/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Chooses the interface on which a rank listens: the fastest NIC, and of equally fast ones the nearest to the rank's CPUs.
 */
#include "network.h"

#include <arpa/inet.h>
#include <glob.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/cpuset.h>
#include <weft/errors.h>

#define PATH_BYTES 128

static bool read_attribute(const char *interface, const char *attribute, char *text, int size_bytes)
{
	char path[PATH_BYTES];
	FILE *file;
	bool found;

	snprintf(path, sizeof path, "/sys/class/net/%s/%s", interface, attribute);
	file = fopen(path, "re");
	if (!file)
		return false;
	found = fgets(text, size_bytes, file);
	fclose(file);
	if (found)
		text[strcspn(text, "\n")] = 0;
	return found;
}

static bool has_entry(const char *interface, const char *pattern)
{
	char path[PATH_BYTES];
	glob_t matches = {0};
	bool found;

	snprintf(path, sizeof path, "/sys/class/net/%s/%s", interface, pattern);
	found = glob(path, GLOB_NOSORT, NULL, &matches) == 0;
	globfree(&matches);
	return found;
}

static bool is_near(const char *interface)
{
	struct weft_cpuset near, mine = {0};
	char text[1024];

	if (!read_attribute(interface, "device/local_cpulist", text, sizeof text) ||
	    weft_cpuset_parse(text, &near) < 0 || sched_getaffinity(0, sizeof mine.words, (cpu_set_t *)mine.words) < 0)
		return false;
	weft_cpuset_and(&near, &near, &mine);
	return !weft_cpuset_is_empty(&near);
}

static bool has_default_route(const char *interface)
{
	FILE *file = fopen("/proc/thread-self/net/route", "re");
	char line[256], name[IF_NAMESIZE], destination[9];
	bool found = false;

	while (file && !found && fgets(line, sizeof line, file))
		found = sscanf(line, "%15s %8s", name, destination) == 2 && strcmp(name, interface) == 0 &&
			strcmp(destination, "00000000") == 0;
	if (file)
		fclose(file);
	return found;
}

uint64_t weft__job_interface_score(const struct ifaddrs *entry, bool needs_rdma, bool prefers_near)
{
	const char *name = entry->ifa_name;
	const struct sockaddr_in6 *v6 = (const struct sockaddr_in6 *)entry->ifa_addr;
	bool is_v4 = v6 && v6->sin6_family == AF_INET, is_hardware;
	uint64_t result;
	char text[32];
	long mbits = 0;

	if (!v6 || !(entry->ifa_flags & IFF_UP) ||
	    (!is_v4 && (v6->sin6_family != AF_INET6 || IN6_IS_ADDR_LINKLOCAL(&v6->sin6_addr))))
		return 0;
	/* Bonds and VLANs count as hardware. The speed of other virtual interfaces, such as a container bridge, is made up. */
	is_hardware = has_entry(name, "device") || has_entry(name, "lower_*/device") ||
		      has_entry(name, "lower_*/lower_*/device");
	if (is_hardware && read_attribute(name, "speed", text, sizeof text))
		mbits = strtol(text, NULL, 10);

	result = 2 | !!(entry->ifa_flags & IFF_RUNNING);
	result = result << 1 | (needs_rdma && has_entry(name, "device/infiniband"));
	result = result << 1 | is_hardware;
	result = result << 32 | (mbits > 0 && mbits < INT32_MAX ? (uint64_t)mbits : 0);
	result = result << 1 | (prefers_near && is_near(name));
	result = result << 1 | has_default_route(name);
	return result << 1 | is_v4;
}

static void format_address(const char *driver, const struct sockaddr *ip, char *address, size_t size_bytes)
{
	char text[INET6_ADDRSTRLEN];

	if (ip->sa_family == AF_INET)
		snprintf(address, size_bytes, "%s:%s:0", driver,
			 inet_ntop(AF_INET, &((const struct sockaddr_in *)ip)->sin_addr, text, sizeof text));
	else
		snprintf(address, size_bytes, "%s:[%s]:0", driver,
			 inet_ntop(AF_INET6, &((const struct sockaddr_in6 *)ip)->sin6_addr, text, sizeof text));
}

/* wanted is an interface's name, or NULL for any but loopback. */
static int choose_interface(const char *driver, const char *wanted, char *address, size_t size_bytes)
{
	struct ifaddrs *all;
	uint64_t best = 0;

	if (getifaddrs(&all) < 0)
		return weft_set_error(WEFT_ENODEV, "cannot list the network interfaces: %m; set WEFT_LISTEN");
	for (const struct ifaddrs *entry = all; entry; entry = entry->ifa_next) {
		bool allowed = wanted ? strcmp(entry->ifa_name, wanted) == 0 : !(entry->ifa_flags & IFF_LOOPBACK);
		uint64_t points = allowed ? weft__job_interface_score(entry, strcmp(driver, "udp") != 0, true) : 0;

		if (points > best) {
			best = points;
			format_address(driver, entry->ifa_addr, address, size_bytes);
		}
	}
	freeifaddrs(all);
	if (best)
		return 0;
	if (wanted)
		return weft_set_error(WEFT_ENODEV, "WEFT_JOB_NETWORK: no interface \"%.40s\" is up and has an address",
				      wanted);
	return weft_set_error(WEFT_ENODEV, "the job spans several hosts, but no interface besides loopback is up and "
					   "has an address: set WEFT_JOB_NETWORK or WEFT_LISTEN");
}

int weft__job_listen_address(const char *network, char *address, size_t size_bytes)
{
	static const char *const drivers[] = {"udp", "ud", "verbs"};
	size_t len = strcspn(network, ":");

	if (strcmp(network, "member") == 0) {
		snprintf(address, size_bytes, "member:");
		return 0;
	}
	for (size_t i = 0; i < sizeof drivers / sizeof *drivers; i++)
		if (strlen(drivers[i]) == len && strncmp(network, drivers[i], len) == 0)
			return choose_interface(drivers[i], network[len] ? network + len + 1 : NULL, address,
						size_bytes);
	return weft_set_error(
		WEFT_EINVAL,
		"WEFT_JOB_NETWORK: \"%.40s\" is not udp, ud or verbs, each with an optional :INTERFACE, or "
		"member. For dpdk, give each rank its own address in WEFT_LISTEN",
		network);
}
