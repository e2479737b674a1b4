/* SPDX-License-Identifier: Apache-2.0 */
#include <weft_internal/nic.h>

#include <arpa/inet.h>
#include <glob.h>
#include <ifaddrs.h>
#include <limits.h>
#include <linux/if_addr.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/un.h>
#include <unistd.h>
#include <weft/errors.h>

#define INTERFACES "/sys/class/net/"
#define DEVICES "{,lower_*/,lower_*/lower_*/}device" /* of an interface, and of those below it */
#define GID_INTERFACES "/sys/class/infiniband/*/ports/*/gid_attrs/ndevs/"
#define PATH_BYTES 256
#define HOST_BITS 128u

/* ---- sysfs ---- */

static bool read_line(const char *directory, const char *name, char *text, int size_bytes)
{
	char path[PATH_MAX];
	FILE *file = snprintf(path, sizeof path, "%s%s", directory, name) < PATH_MAX ? fopen(path, "re") : NULL;
	bool found;

	if (!file)
		return false;
	found = fgets(text, size_bytes, file);
	fclose(file);
	if (found)
		text[strcspn(text, "\n")] = 0;
	return found;
}

bool weft__nic_attribute(const char *name, const char *attribute, char *text, int size_bytes)
{
	char path[PATH_BYTES];

	snprintf(path, sizeof path, INTERFACES "%s/", name);
	return read_line(path, attribute, text, size_bytes);
}

static unsigned int read_number(const char *name, const char *attribute)
{
	char text[32];
	long number = weft__nic_attribute(name, attribute, text, sizeof text) ? strtol(text, NULL, 10) : 0;

	return number > 0 && number < INT_MAX ? (unsigned int)number : 0;
}

static bool read_locality(const char *device, struct weft__nic *nic)
{
	struct weft_error_scope scope;
	char text[1024];

	if (!read_line(device, "/local_cpulist", text, sizeof text))
		return false;
	weft_error_scope_begin(&scope);
	(void)weft_cpuset_parse(text, &nic->cpus);
	weft_error_scope_end(&scope, 0);
	if (read_line(device, "/numa_node", text, sizeof text))
		nic->numa_node = (int)strtol(text, NULL, 10);
	snprintf(nic->pci, sizeof nic->pci, "%.15s", basename(device));
	return true;
}

/* A bond, a VLAN or a bridge takes its place from the first NIC below it. */
static bool read_hardware(struct weft__nic *nic)
{
	char path[PATH_MAX];
	glob_t devices = {0};
	bool found;

	snprintf(path, sizeof path, INTERFACES "%s/" DEVICES, nic->name);
	found = glob(path, GLOB_BRACE, NULL, &devices) == 0 && realpath(devices.gl_pathv[0], path);
	globfree(&devices);
	/* A virtio device is a child of its PCI function. */
	for (char *slash; found && !read_locality(path, nic) && (slash = strrchr(path, '/'));)
		*slash = 0;
	return found;
}

/*
 * Soft-RoCE is not listed below its NIC's device, and a container's macvlan has no device, but each GID names its interface. The
 * tables are long, and only an interface on top of another can have a late entry.
 */
static bool has_rdma(const char *name)
{
	const char *gids = read_number(name, "iflink") == read_number(name, "ifindex") ? GID_INTERFACES "?"
										       : GID_INTERFACES "*";
	char text[PATH_BYTES];
	glob_t names = {0};
	bool found;

	snprintf(text, sizeof text, INTERFACES "%s/" DEVICES "/infiniband", name);
	found = glob(text, GLOB_BRACE, NULL, &names) == 0;
	if (!found && glob(gids, GLOB_NOSORT, NULL, &names) == 0)
		for (size_t i = 0; i < names.gl_pathc && !found; i++)
			found = read_line(names.gl_pathv[i], "", text, sizeof text) && strcmp(text, name) == 0;
	globfree(&names);
	return found;
}

/* ---- routes and addresses ---- */

static bool has_default_route(const struct weft__nic *nic)
{
	bool is_v4 = IN6_IS_ADDR_V4MAPPED(&nic->ip), found = false;
	FILE *file = fopen(is_v4 ? "/proc/thread-self/net/route" : "/proc/thread-self/net/ipv6_route", "re");
	char line[256], name[IF_NAMESIZE], mask[9];

	while (file && !found && fgets(line, sizeof line, file))
		found = (is_v4 ? sscanf(line, "%15s %*s %*s %*s %*s %*s %*s %8s", name, mask)
			       : sscanf(line, "%*s %2s %*s %*s %*s %*s %*s %*s %*s %15s", mask, name)) == 2 &&
			strcmp(name, nic->name) == 0 && !mask[strspn(mask, "0")];
	if (file)
		fclose(file);
	return found;
}

/* The IFA_F_ flags of an IPv6 address; 0 for IPv4. */
static unsigned long address_flags(const struct in6_addr *ip)
{
	FILE *file = IN6_IS_ADDR_V4MAPPED(ip) ? NULL : fopen("/proc/thread-self/net/if_inet6", "re");
	char line[128], hex[2 * sizeof *ip + 1], flags[9] = "0";

	if (!file)
		return 0;
	for (size_t i = 0; i < sizeof *ip; i++)
		snprintf(hex + 2 * i, 3, "%02x", ip->s6_addr[i]);
	while (fgets(line, sizeof line, file))
		if (strncmp(line, hex, strlen(hex)) == 0 && sscanf(line, "%*s %*s %*s %*s %8s", flags) == 1)
			break;
	fclose(file);
	return strtoul(flags, NULL, 16);
}

bool weft__ip_of_socket_address(const struct sockaddr *from, struct in6_addr *out)
{
	*out = (struct in6_addr){.s6_addr = {[10] = 0xff, [11] = 0xff}};
	if (from && from->sa_family == AF_INET)
		memcpy(out->s6_addr + 12, &((const struct sockaddr_in *)from)->sin_addr, 4);
	else if (from && from->sa_family == AF_INET6)
		*out = ((const struct sockaddr_in6 *)from)->sin6_addr;
	else
		return false;
	return !IN6_IS_ADDR_LINKLOCAL(out);
}

static void describe_address(const struct ifaddrs *entry, struct weft__nic *nic)
{
	bool is_v4 = IN6_IS_ADDR_V4MAPPED(&nic->ip);
	size_t first = is_v4 ? 12 : 0;
	char text[INET6_ADDRSTRLEN];
	struct in6_addr mask;

	inet_ntop(is_v4 ? AF_INET : AF_INET6, nic->ip.s6_addr + first, text, sizeof text);
	snprintf(nic->host, sizeof nic->host, is_v4 ? "%s" : "[%s]", text);
	(void)weft__ip_of_socket_address(entry->ifa_netmask, &mask);
	nic->prefix_bits = 8 * (unsigned int)first;
	for (size_t i = first; i < sizeof mask; i++)
		nic->prefix_bits += (unsigned int)__builtin_popcount(mask.s6_addr[i]);
	nic->is_stable = true;
	nic->is_running = entry->ifa_flags & IFF_RUNNING;
	/* A host that routes over several NICs has its own address on the loopback interface. */
	nic->is_loopback = is_v4 ? nic->ip.s6_addr[first] == IN_LOOPBACKNET : IN6_IS_ADDR_LOOPBACK(&nic->ip);
}

static void apply_address_flags(struct weft__nic *nic)
{
	unsigned long flags = address_flags(&nic->ip);

	nic->is_stable = !(flags & (IFA_F_TEMPORARY | IFA_F_DEPRECATED | IFA_F_DADFAILED));
	/* No socket can bind an address that has not passed duplicate address detection. */
	nic->is_running &= (flags & (IFA_F_TENTATIVE | IFA_F_OPTIMISTIC)) != IFA_F_TENTATIVE;
}

static void describe_interface(const struct ifaddrs *entry, const char *name, struct weft__nic *nic)
{
	*nic = (struct weft__nic){.ip = nic->ip, .numa_node = -1};
	snprintf(nic->name, sizeof nic->name, "%s", name);
	nic->has_default_route = !(entry->ifa_flags & IFF_LOOPBACK) && has_default_route(nic);
	nic->is_hardware = read_hardware(nic);
	nic->speed_mbps = nic->is_hardware ? read_number(name, "speed") : 0; /* a virtual interface makes one up */
	nic->mtu_bytes = read_number(name, "mtu");
	nic->has_rdma = has_rdma(name);
}

/* False: the entry does not match. nic holds the previous entry, since one interface can have thousands of addresses. */
static bool describe(const struct weft__nic_query *query, const struct ifaddrs *entry, struct weft__nic *nic)
{
	bool was_v4 = IN6_IS_ADDR_V4MAPPED(&nic->ip);
	char name[IF_NAMESIZE];
	struct in6_addr ip;

	if (!(entry->ifa_flags & IFF_UP) || !weft__ip_of_socket_address(entry->ifa_addr, &ip) ||
	    (query->name && strcmp(query->name, entry->ifa_name) != 0) ||
	    (query->ip && !IN6_ARE_ADDR_EQUAL(query->ip, &ip)) || (query->needs_ipv6 && IN6_IS_ADDR_V4MAPPED(&ip)))
		return false;
	snprintf(name, sizeof name, "%.*s", (int)strcspn(entry->ifa_name, ":"), entry->ifa_name);
	nic->ip = ip;
	if (strcmp(name, nic->name) != 0 || was_v4 != IN6_IS_ADDR_V4MAPPED(&ip))
		describe_interface(entry, name, nic);
	describe_address(entry, nic);
	return !query->filter || query->filter(nic, entry->ifa_name, query->user);
}

/* ---- choosing ---- */

/* Such a bridge leads only to the host's own containers or virtual machines. */
static bool is_local_bridge(const struct weft__nic *nic)
{
	static const char *const prefixes[] = {"docker", "br-", "virbr", "podman", "cni", "lxcbr", "lxdbr"};

	for (size_t i = 0; i < sizeof prefixes / sizeof *prefixes; i++)
		if (strncmp(nic->name, prefixes[i], strlen(prefixes[i])) == 0)
			return !nic->is_hardware && !nic->has_default_route;
	return false;
}

/* 169.254.0.0/16 is usually the USB link to the host's own BMC, with the same address on every host. */
static bool is_link_local(const struct weft__nic *nic)
{
	return IN6_IS_ADDR_V4MAPPED(&nic->ip) && nic->ip.s6_addr[12] == 169 && nic->ip.s6_addr[13] == 254 &&
	       !nic->has_rdma;
}

static bool is_near(const struct weft__nic *nic)
{
	struct weft_cpuset own = {0};

	(void)sched_getaffinity(0, sizeof own.words, (cpu_set_t *)own.words);
	weft_cpuset_and(&own, &own, &nic->cpus);
	return !weft_cpuset_is_empty(&own);
}

/* Two subnets may have no router between them. An address without a subnet is routed. */
static bool is_same_network(const struct weft__nic *a, const struct weft__nic *b)
{
	unsigned int whole = a->prefix_bits / 8, rest = a->prefix_bits % 8;

	return a->prefix_bits == HOST_BITS ||
	       (memcmp(&a->ip, &b->ip, whole) == 0 && (a->ip.s6_addr[whole] ^ b->ip.s6_addr[whole]) >> (8 - rest) == 0);
}

static uint64_t score(const struct weft__nic *nic, enum weft__nic_goal goal, bool is_preferred)
{
	bool is_v4 = IN6_IS_ADDR_V4MAPPED(&nic->ip);
	uint64_t points = 2 | !nic->is_loopback;

	points = points << 1 | (goal == WEFT__NIC_REACHABLE && nic->has_default_route);
	points = points << 1 | !is_local_bridge(nic);
	points = points << 1 | nic->is_running;
	points = points << 1 | !is_link_local(nic);
	points = points << 1 | (strcmp(nic->name, "lo") != 0); /* its address may be a load balancer's */
	points = points << 1 | (goal == WEFT__NIC_RDMA && nic->has_rdma);
	points = points << 1 | nic->is_hardware;
	points = points << 32 | nic->speed_mbps;
	points = points << 1 | is_preferred;
	points = points << 1 | nic->is_stable;
	points = points << 1 | is_v4;
	points = points << 1 | nic->has_default_route;
	return points << 1 | !(is_v4 && nic->prefix_bits == HOST_BITS); /* a /32 is often a floating address */
}

/* Hosts may number their NICs differently, so the lower address decides between equal ones. */
static bool is_better(const struct weft__nic *nic, uint64_t points, const struct weft__nic *best, uint64_t best_points)
{
	return !best_points || points > best_points ||
	       (points == best_points && nic->is_hardware && strcmp(nic->name, best->name) != 0 &&
		memcmp(&nic->ip, &best->ip, sizeof nic->ip) < 0);
}

/* Near NICs are preferred on the network of `first`, unless that is NULL. */
static bool choose(const struct ifaddrs *all, const struct weft__nic_query *query, const struct weft__nic *first,
		   struct weft__nic *out)
{
	struct weft__nic nic = {0};
	uint64_t best = 0;

	for (const struct ifaddrs *entry = all; entry; entry = entry->ifa_next) {
		bool is_preferred;
		uint64_t points;

		if (!describe(query, entry, &nic))
			continue;
		is_preferred = first && is_same_network(first, &nic) && is_near(&nic);
		/* The flags take long to read, and can only lower the score. */
		if (!is_better(&nic, score(&nic, query->goal, is_preferred), out, best))
			continue;
		apply_address_flags(&nic);
		points = score(&nic, query->goal, is_preferred);
		if (is_better(&nic, points, out, best)) {
			best = points;
			*out = nic;
		}
	}
	return best;
}

bool weft__nic_choose(const struct weft__nic_query *query, struct weft__nic *out)
{
	struct ifaddrs *all;
	bool found;

	if (getifaddrs(&all) < 0)
		return false;
	found = choose(all, query, NULL, out);
	if (found && query->prefers_near && !is_near(out)) {
		const struct weft__nic first = *out;

		(void)choose(all, query, &first, out);
	}
	freeifaddrs(all);
	return found;
}

bool weft__nic_for_data(struct weft__nic *out)
{
	struct weft__nic rdma;

	if (!weft__nic_choose(&(struct weft__nic_query){.goal = WEFT__NIC_FASTEST}, out))
		return false;
	if (!out->has_rdma && weft__nic_choose(&(struct weft__nic_query){.goal = WEFT__NIC_RDMA}, &rdma) &&
	    (!rdma.speed_mbps || rdma.speed_mbps >= out->speed_mbps))
		*out = rdma;
	return out->is_running && !out->is_loopback;
}

bool weft__nic_unconfigured_rdma(struct weft__nic *out)
{
	struct if_nameindex *all = if_nameindex();
	bool found = false;

	for (const struct if_nameindex *at = all; at && at->if_name && !found; at++) {
		if (!has_rdma(at->if_name) || weft__nic_choose(&(struct weft__nic_query){.name = at->if_name}, out))
			continue;
		*out = (struct weft__nic){.numa_node = -1,
					  .has_rdma = true,
					  .speed_mbps = read_number(at->if_name, "speed")};
		snprintf(out->name, sizeof out->name, "%s", at->if_name);
		out->is_hardware = read_hardware(out);
		found = true;
	}
	if (all)
		if_freenameindex(all);
	return found;
}

bool weft__nic_of_pci(const char *pci, struct weft__nic *out)
{
	int len = (int)strspn(pci, "0123456789abcdef:.");
	char path[PATH_BYTES];

	*out = (struct weft__nic){.numa_node = -1, .is_hardware = true};
	snprintf(path, sizeof path, "/sys/bus/pci/devices/%s%.*s", len == sizeof "3b:00.0" - 1 ? "0000:" : "", len,
		 pci);
	return read_locality(path, out);
}

/* The variable has entries "[HOST[/ROUTES]=]DEVICE[,ARGUMENTS]", between semicolons. */
static bool find_dpdk_nic(const char *host, struct weft__nic *out)
{
	const char *device = "";

	for (const char *at = secure_getenv("WEFT_DPDK_DEVICE"); at; at = strchr(at, ';')) {
		size_t len;

		at += strspn(at, ";[");
		len = strcspn(at, "=,;");
		if (at[len] != '=')
			device = at;
		else if (strcspn(at, "]/+=") == strlen(host) && strncmp(at, host, strlen(host)) == 0)
			return weft__nic_of_pci(at + len + 1, out);
	}
	return weft__nic_of_pci(device, out);
}

static bool read_host(const char *address, char host[INET6_ADDRSTRLEN])
{
	return sscanf(address, "%*[^:]:[%45[^]]", host) == 1 || sscanf(address, "%*[^:]:%45[^:]", host) == 1;
}

bool weft__ip_of_address(const char *address, struct in6_addr *out)
{
	char host[INET6_ADDRSTRLEN];

	*out = (struct in6_addr){.s6_addr = {[10] = 0xff, [11] = 0xff}};
	return read_host(address, host) &&
	       (inet_pton(AF_INET, host, out->s6_addr + 12) == 1 || inet_pton(AF_INET6, host, out) == 1);
}

bool weft__nic_of_address(const char *address, struct weft__nic *out)
{
	char host[INET6_ADDRSTRLEN];
	struct in6_addr ip;

	if (strncmp(address, "dpdk:", strlen("dpdk:")) == 0)
		return read_host(address, host) && find_dpdk_nic(host, out);
	return weft__ip_of_address(address, &ip) && weft__nic_choose(&(struct weft__nic_query){.ip = &ip}, out);
}

/* ---- a shared DPDK NIC, which sysfs does not show ---- */

/* Joining a shared network that does not exist takes seconds to fail, so jobs look for this socket first. It carries nothing. */
static const struct sockaddr_un marker = {.sun_family = AF_UNIX, .sun_path = "\0weft-shared-dpdk"};

int weft__nic_announce_shared_dpdk(unsigned int speed_mbps)
{
	struct weft__nic other;
	int fd;

	if (weft__nic_for_data(&other) &&
	    (speed_mbps && other.speed_mbps && other.speed_mbps != speed_mbps ? other.speed_mbps > speed_mbps
									      : other.has_rdma))
		return -1;
	fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	if (fd < 0 || (bind(fd, (const struct sockaddr *)&marker, sizeof marker) == 0 && shutdown(fd, SHUT_RD) == 0))
		return fd;
	close(fd);
	return -1;
}

bool weft__nic_has_shared_dpdk(void)
{
	int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	bool found = fd >= 0 && connect(fd, (const struct sockaddr *)&marker, sizeof marker) == 0;

	if (fd >= 0)
		close(fd);
	return found;
}
