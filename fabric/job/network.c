/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Chooses the networks on which a rank listens.
 */
#include "network.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/log.h>
#include <weft_internal/host_settings.h>
#include <weft_internal/nic.h>
#include <weft_internal/nic_route.h>
#include <weft_internal/node_flags.h>

#define PATH_BYTES 128
#define FAST_MBPS 25000 /* more than a management port has */

int weft__job_choose_interface(const char *driver, const char *wanted, char *address, size_t size_bytes)
{
	const struct weft__nic_query query = {.goal = strcmp(driver, "udp") == 0 ? WEFT__NIC_FASTEST : WEFT__NIC_RDMA,
					      .name = wanted,
					      .prefers_near = true};
	struct weft__nic nic;

	if (weft__nic_choose(&query, &nic) && (wanted || !nic.is_loopback)) {
		snprintf(address, size_bytes, "%s:%s:0", driver, nic.host);
		return 0;
	}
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

static bool has_rdma(const char *interface)
{
	struct weft__nic nic;

	return (interface ? weft__nic_choose(&(struct weft__nic_query){.name = interface}, &nic)
			  : weft__nic_for_data(&nic)) &&
	       nic.is_running && nic.has_rdma;
}

bool weft__job_allows_verbs(const char *security)
{
	return security && (strcmp(security, "none") == 0 || strstr(security, "allow-unencrypted-verbs"));
}

static bool is_rdma(const char *addresses)
{
	return strncmp(addresses, "verbs:", 6) == 0 || strncmp(addresses, "ud:", 3) == 0;
}

/* An MPI component may run with a libweft that lacks the flags. */
static int open_with_flags(const struct weft_node_opts *opts, uint64_t flags, struct weft_node **out)
{
	struct weft_node_opts with = *opts;
	int rc;

	with.flags |= flags;
	rc = weft_node_open(&with, out);
	return rc == -WEFT_EINVAL && flags ? weft_node_open(opts, out) : rc;
}

/* The default route may lead to a public network, so only a node that authenticates its peers listens there. */
static bool find_fallback(const struct weft_node_opts *opts, struct weft__nic *out)
{
	const char *security = (opts->security ?: getenv("WEFT_SECURITY")) ?: "", *udp = strstr(opts->listen, "udp:");
	struct weft__nic fast;

	return strcmp(security, "none") != 0 && !strstr(security, "allow-plaintext") && udp &&
	       weft__nic_choose(&(struct weft__nic_query){.goal = WEFT__NIC_REACHABLE}, out) &&
	       out->has_default_route && weft__nic_of_address(udp, &fast) && fast.speed_mbps > out->speed_mbps &&
	       !weft__nic_is_on_link(&fast, &out->ip);
}

/* Links open at the last address, except with verbs, which also works where a firewall blocks UDP. */
static int open_with_fallback(const struct weft_node_opts *opts, bool has_room, struct weft_node **out)
{
	uint64_t flags = strncmp(opts->listen, "verbs:", 6) == 0 ? 0 : WEFT__NODE_LAST_ADDRESS_FIRST;
	struct weft_node_opts with = *opts;
	char listen[3 * PATH_BYTES];
	struct weft__nic nic;

	if (has_room && find_fallback(opts, &nic)) {
		snprintf(listen, sizeof listen, "%s,udp:%s:0", opts->listen, nic.host);
		with.listen = listen;
		with.flags |= flags | WEFT__NODE_FALLBACK_ADDRESS;
		if (weft_node_open(&with, out) == 0)
			return 0;
	}
	return open_with_flags(opts, flags, out);
}

static int open_with_rdma(const struct weft_node_opts *opts, const char *driver, const char *interface,
			  unsigned int max_addresses, struct weft_node **out)
{
	struct weft_node_opts both = *opts;
	char listen[2 * PATH_BYTES];
	int rc = weft__job_choose_interface(driver, interface, listen, PATH_BYTES);

	if (rc < 0)
		return rc;
	snprintf(listen + strlen(listen), PATH_BYTES, ",%s", opts->listen);
	both.listen = listen;
	rc = open_with_fallback(&both, !interface && max_addresses > 2, out);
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

static int open_with_shared_nic(const struct weft_node_opts *opts, bool explains, struct weft_node **out)
{
	struct weft_node_opts both = *opts;
	char listen[2 * PATH_BYTES];

	snprintf(listen, sizeof listen, "member:,%s", opts->listen);
	both.listen = listen;
	if (weft_node_open(&both, out) == 0)
		return 0;
	if (explains)
		weft_log_print("weft: using UDP between hosts, because weftd's DPDK NIC cannot be used: %s",
			       weft_last_error());
	return weft_node_open(opts, out);
}

int weft__job_open_fastest(const struct weft_node_opts *opts, const char *interface, unsigned int max_addresses,
			   bool explains, struct weft_node **out)
{
	const char *security = opts->security ? opts->security : getenv("WEFT_SECURITY");
	bool allows_verbs = weft__job_allows_verbs(security), has_room = !interface && max_addresses > 1;
	char reason[256];
	int rc;

	if (!interface && weft__nic_has_shared_dpdk())
		return open_with_shared_nic(opts, explains, out);
	if (!has_rdma(interface) || (!interface && weft__host_settings_get().avoids_rdma))
		return open_with_fallback(opts, has_room, out);
	if (open_with_rdma(opts, allows_verbs ? "verbs" : "ud", interface, max_addresses, out) == 0) {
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
	rc = open_with_fallback(opts, has_room, out);
	if (rc == 0 && explains)
		weft_log_print("weft: using UDP between hosts, because RDMA cannot be used: %s", reason);
	return rc;
}

/* ---- a peer's addresses ---- */

/* Empty if the node has none. */
static void own_udp_address(const struct weft_node *node, char text[PATH_BYTES])
{
	for (unsigned int i = 0; weft_node_address(node, i, text, PATH_BYTES) == 0; i++)
		if (strncmp(text, "udp:", 4) == 0)
			return;
	*text = 0;
}

/* The '+' before a peer's second udp address, or NULL. */
static const char *find_peer_fallback(const char *addresses)
{
	const char *udp = strstr(addresses, "udp:");

	return udp ? strstr(udp, "+udp:") : NULL;
}

static bool is_fast(const char *interface)
{
	char speed[32];

	return weft__nic_attribute(interface, "speed", speed, sizeof speed) && strtol(speed, NULL, 10) >= FAST_MBPS;
}

/* Whether this host has no route to the peer's fast NIC, or only a gateway on the interface that leads to the fallback. */
static bool needs_peer_fallback(const struct weft_node *node, const char *addresses)
{
	const char *fallback = find_peer_fallback(addresses);
	struct in6_addr own_ip, fast_ip, fallback_ip;
	struct weft__route fast, slow;
	char own[PATH_BYTES];

	if (!fallback)
		return false;
	own_udp_address(node, own);
	if (!weft__ip_of_address(own, &own_ip) || !weft__ip_of_address(strstr(addresses, "udp:"), &fast_ip) ||
	    !weft__ip_of_address(fallback + 1, &fallback_ip) || !weft__route_get(NULL, &fallback_ip, &slow))
		return false;
	if (!weft__route_get(&own_ip, &fast_ip, &fast))
		return true;
	/* The gateway of a fast NIC may lead only to the fast network. */
	return fast.has_gateway && strcmp(fast.interface, slow.interface) == 0 &&
	       !(slow.has_gateway && is_fast(fast.interface));
}

int weft__job_set_peer(struct weft_node *node, const char *name, const char *addresses)
{
	const char *second = strchr(addresses, '+'), *end;
	char ours[PATH_BYTES], usable[3 * PATH_BYTES];

	/* The node's own NIC may not reach the peer's DPDK NIC. */
	if (second && strncmp(addresses, "member:", 7) == 0 &&
	    (weft_node_address(node, 0, ours, sizeof ours) < 0 || strncmp(ours, "member:", 7) != 0))
		addresses = second + 1;
	/* With a second address, a link keeps a copy of each message for a failover. */
	end = find_peer_fallback(addresses);
	if (!end || needs_peer_fallback(node, addresses))
		return weft_node_set_peer(node, name, addresses);
	snprintf(usable, sizeof usable, "%.*s", (int)(end - addresses), addresses);
	return weft_node_set_peer(node, name, usable);
}

/* A rank leaves the choice of interface to the kernel. */
static bool explain_route(const struct weft__nic *nic, const char *peer_addresses)
{
	const char *theirs = strstr(peer_addresses, "udp:");
	char slower[IF_NAMESIZE];
	struct in6_addr ip;

	if (!theirs || !weft__ip_of_address(theirs, &ip) || !weft__nic_slower_route(nic, &ip, slower))
		return false;
	weft_log_print(
		"weft: traffic from %s leaves by the slower %s to reach %s: give %s a subnet of its own, or a route to that address",
		nic->host, slower, theirs, nic->name);
	return true;
}

void weft__job_explain_fallback(const struct weft_node *node, const char *peer_addresses)
{
	static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
	static bool has_explained_rdma, has_explained_route;
	static struct weft__nic nic; /* kept, since finding it reads sysfs */
	char ours[PATH_BYTES];

	if (weft_node_address(node, 0, ours, sizeof ours) < 0)
		return;
	pthread_mutex_lock(&lock);
	if (!has_explained_route && needs_peer_fallback(node, peer_addresses)) {
		has_explained_route = true;
		weft_log_print(
			"weft: using a slower network to reach %s, because no route leads to that host's fast NIC",
			peer_addresses);
	}
	if (!has_explained_route && strncmp(ours, "udp:", 4) == 0)
		has_explained_route = !(*nic.name || weft__nic_of_address(ours, &nic)) ||
				      explain_route(&nic, peer_addresses);
	if (!has_explained_rdma && is_rdma(ours) && !is_rdma(peer_addresses)) {
		has_explained_rdma = true;
		weft_log_print("weft: using UDP to reach %s, because that host has no usable RDMA", peer_addresses);
	}
	pthread_mutex_unlock(&lock);
}
