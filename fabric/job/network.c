/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Chooses the networks on which a rank listens, and their interface: the fastest NIC, and of equally fast ones the nearest to the rank's CPUs.
 */
#include "network.h"

#include <arpa/inet.h>
#include <glob.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/cpuset.h>
#include <weft/errors.h>
#include <weft/log.h>

#define PATH_BYTES 128

static bool read_line(const char *path, char *text, int size_bytes)
{
	FILE *file = fopen(path, "re");
	bool found;

	if (!file)
		return false;
	found = fgets(text, size_bytes, file);
	fclose(file);
	if (found)
		text[strcspn(text, "\n")] = 0;
	return found;
}

static bool read_attribute(const char *interface, const char *attribute, char *text, int size_bytes)
{
	char path[PATH_BYTES];

	snprintf(path, sizeof path, "/sys/class/net/%s/%s", interface, attribute);
	return read_line(path, text, size_bytes);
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

/* A device names the interface of each of its addresses. Unlike device/infiniband, that covers bonds, VLANs and software RDMA. */
static bool has_rdma(const char *interface)
{
	bool found = has_entry(interface, "device/infiniband");
	glob_t names = {0};

	if (!found && glob("/sys/class/infiniband/*/ports/*/gid_attrs/ndevs/?", GLOB_NOSORT, NULL, &names) == 0)
		for (size_t i = 0; i < names.gl_pathc && !found; i++) {
			char name[IF_NAMESIZE + 1];

			found = read_line(names.gl_pathv[i], name, sizeof name) && strcmp(name, interface) == 0;
		}
	globfree(&names);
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
	result = result << 1 | (needs_rdma && has_rdma(name));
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

int weft__job_choose_interface(const char *driver, const char *wanted, char *address, size_t size_bytes)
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
			return weft__job_choose_interface(drivers[i], network[len] ? network + len + 1 : NULL, address,
							  size_bytes);
	return weft_set_error(
		WEFT_EINVAL,
		"WEFT_JOB_NETWORK: \"%.40s\" is not auto, udp, ud or verbs, each with an optional :INTERFACE, or "
		"member. For dpdk, give each rank its own address in WEFT_LISTEN",
		network);
}

bool weft__job_has_rdma(const char *interface)
{
	struct ifaddrs *all;
	bool found = false;

	if (getifaddrs(&all) < 0)
		return false;
	for (const struct ifaddrs *entry = all; entry && !found; entry = entry->ifa_next)
		found = (!interface || strcmp(entry->ifa_name, interface) == 0) && entry->ifa_flags & IFF_RUNNING &&
			weft__job_interface_score(entry, false, false) && has_rdma(entry->ifa_name);
	freeifaddrs(all);
	return found;
}

bool weft__job_allows_verbs(const char *security)
{
	return security && (strcmp(security, "none") == 0 || strstr(security, "allow-unencrypted-verbs"));
}

static bool is_rdma(const char *addresses)
{
	return strncmp(addresses, "verbs:", 6) == 0 || strncmp(addresses, "ud:", 3) == 0;
}

static int open_with_rdma(const struct weft_node_opts *opts, const char *driver, const char *interface,
			  struct weft_node **out)
{
	struct weft_node_opts both = *opts;
	char listen[2 * PATH_BYTES];
	int rc = weft__job_choose_interface(driver, interface, listen, PATH_BYTES);

	if (rc < 0)
		return rc;
	snprintf(listen + strlen(listen), PATH_BYTES, ",%s", opts->listen);
	both.listen = listen;
	rc = weft_node_open(&both, out);
	if (rc < 0 || (weft_node_address(*out, 0, listen, sizeof listen) == 0 && is_rdma(listen)))
		return rc;
	/* The node has left the network out, and lists why. */
	rc = weft_set_error(WEFT_ENODEV, "its device or module is not usable");
	for (unsigned int i = 0; weft_node_degraded(*out, i); i++)
		if (weft_node_degraded_require(*out, i) == WEFT_REQUIRE_NETWORKS)
			weft_set_error(WEFT_ENODEV, "%s", weft_node_degraded(*out, i));
	weft_node_close(out);
	return rc;
}

int weft__job_open_fastest(const struct weft_node_opts *opts, const char *interface, bool explains,
			   struct weft_node **out)
{
	const char *security = opts->security ? opts->security : getenv("WEFT_SECURITY");
	bool allows_verbs = weft__job_allows_verbs(security);
	char reason[256];
	int rc;

	if (!weft__job_has_rdma(interface))
		return weft_node_open(opts, out);
	if (open_with_rdma(opts, allows_verbs ? "verbs" : "ud", interface, out) == 0) {
		if (explains && !allows_verbs)
			weft_log_print(
				"weft: using encrypted RDMA datagrams (ud) between hosts. RDMA connections (verbs) are "
				"faster, but not encrypted: on a trusted fabric, use `weft mpi-env --trusted-fabric` or "
				"WEFT_SECURITY=%s,allow-unencrypted-verbs",
				security && *security                     ? security
				: opts->tls_dir || getenv("WEFT_TLS_DIR") ? "tls"
									  : "key");
		return 0;
	}
	snprintf(reason, sizeof reason, "%s", weft_last_error());
	rc = weft_node_open(opts, out);
	if (rc == 0 && explains)
		weft_log_print("weft: using UDP between hosts, because RDMA cannot be used: %s", reason);
	return rc;
}

void weft__job_explain_fallback(const struct weft_node *node, const char *peer_addresses)
{
	static atomic_flag has_explained = ATOMIC_FLAG_INIT;
	char ours[PATH_BYTES];

	if (weft_node_address(node, 0, ours, sizeof ours) == 0 && is_rdma(ours) && !is_rdma(peer_addresses) &&
	    !atomic_flag_test_and_set_explicit(&has_explained, memory_order_relaxed))
		weft_log_print("weft: using UDP to reach %s, because that host has no usable RDMA", peer_addresses);
}
