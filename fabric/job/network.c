/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Chooses the networks on which a rank listens.
 */
#include "network.h"

#include <errno.h>
#include <ifaddrs.h>
#include <stdatomic.h>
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

int weft__job_choose_interface(const char *driver, const char *wanted, char *address, size_t size_bytes)
{
	const struct weft__nic_query query = {.goal = strcmp(driver, "udp") == 0 ? WEFT__NIC_FASTEST : WEFT__NIC_RDMA,
					      .name = wanted,
					      .prefers_near = true};
	struct ifaddrs *all;
	struct weft__nic nic;

	if (weft__nic_choose(&query, &nic) && (wanted || !nic.is_loopback)) {
		snprintf(address, size_bytes, "%s:%s:0", driver, nic.host);
		return 0;
	}
	if (getifaddrs(&all) < 0)
		return weft_set_error(WEFT_ENODEV,
				      "cannot list the network interfaces: %s: allow AF_NETLINK, or set WEFT_LISTEN",
				      strerror(errno));
	freeifaddrs(all);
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
	if (strcmp(driver, "ud") == 0) /* it needs UDP anyway, whereas verbs also works where a firewall blocks that */
		both.flags |= WEFT__NODE_LAST_ADDRESS_FIRST;
	rc = weft_node_open(&both, out);
	if (rc == -WEFT_EINVAL) { /* an MPI component may run with a libweft that lacks the flag */
		both.flags = opts->flags;
		rc = weft_node_open(&both, out);
	}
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

int weft__job_open_fastest(const struct weft_node_opts *opts, const char *interface, bool explains,
			   struct weft_node **out)
{
	const char *security = opts->security ? opts->security : getenv("WEFT_SECURITY");
	bool allows_verbs = weft__job_allows_verbs(security);
	char reason[256];
	int rc;

	if (!interface && weft__nic_has_shared_dpdk())
		return open_with_shared_nic(opts, explains, out);
	if (!has_rdma(interface) || (!interface && weft__host_settings_get().avoids_rdma))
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

const char *weft__job_common_addresses(const struct weft_node *node, const char *peer_addresses)
{
	const char *second = strchr(peer_addresses, '+');
	char ours[PATH_BYTES];

	if (!second || strncmp(peer_addresses, "member:", 7) != 0 ||
	    (weft_node_address(node, 0, ours, sizeof ours) == 0 && strncmp(ours, "member:", 7) == 0))
		return peer_addresses;
	return second + 1;
}

/* A rank has no other network to fall back on, so it leaves the choice of interface to the kernel. */
static void explain_route(const char *ours, const char *peer_addresses)
{
	const char *theirs = strstr(peer_addresses, "udp:");
	char slower[IF_NAMESIZE];
	struct weft__nic nic;
	struct in6_addr ip;

	if (theirs && strncmp(ours, "udp:", 4) == 0 && weft__nic_of_address(ours, &nic) &&
	    weft__ip_of_address(theirs, &ip) && weft__nic_slower_route(&nic, &ip, slower))
		weft_log_print(
			"weft: traffic from %s leaves by the slower %s: give %s a subnet of its own, or a route to the other hosts",
			nic.host, slower, nic.name);
}

void weft__job_explain_fallback(const struct weft_node *node, const char *peer_addresses)
{
	static atomic_flag has_explained = ATOMIC_FLAG_INIT, has_checked_route = ATOMIC_FLAG_INIT;
	char ours[PATH_BYTES];

	if (weft_node_address(node, 0, ours, sizeof ours) < 0)
		return;
	if (!atomic_flag_test_and_set_explicit(&has_checked_route, memory_order_relaxed))
		explain_route(ours, peer_addresses);
	if (is_rdma(ours) && !is_rdma(peer_addresses) &&
	    !atomic_flag_test_and_set_explicit(&has_explained, memory_order_relaxed))
		weft_log_print("weft: using UDP to reach %s, because that host has no usable RDMA", peer_addresses);
}
