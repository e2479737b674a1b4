/* SPDX-License-Identifier: Apache-2.0 */
/*
 * See interface.h. Each parameter is a list of interface names and subnets, such as "eth1,10.1.0.0/16".
 */
#include "interface.h"
#include "transport.h"

#include <arpa/inet.h>
#include <ompi/communicator/communicator.h>
#include <opal/util/argv.h>
#include <weft/log.h>
#include <weft_internal/nic.h>

struct interface_lists {
	char **included, **excluded;
};

/* Open MPI reads a parameter from its files and the environment only when it is registered, which btl tcp may not have done. */
static char **read_list(const char *name)
{
	int index = mca_base_var_find("opal", "btl", "tcp", name);
	const char *const *value = NULL;
	char *storage = NULL, **list;
	bool is_ours = index < 0;

	if (is_ours)
		index = mca_base_var_register("opal", "btl", "tcp", name, "Interfaces", MCA_BASE_VAR_TYPE_STRING, NULL,
					      0, 0, OPAL_INFO_LVL_1, MCA_BASE_VAR_SCOPE_READONLY, &storage);
	if (index < 0)
		return NULL;
	mca_base_var_get_value(index, &value, NULL, NULL);
	list = value && *value ? opal_argv_split(*value, ',') : NULL;
	if (is_ours)
		mca_base_var_deregister(index);
	return list;
}

static bool is_in_subnet(const struct in6_addr *ip, const char *subnet)
{
	char host[INET_ADDRSTRLEN], digits[3];
	struct in_addr network;
	unsigned long bits;

	if (!IN6_IS_ADDR_V4MAPPED(ip) || sscanf(subnet, " %15[0-9.]/%2[0-9]", host, digits) != 2 ||
	    inet_pton(AF_INET, host, &network) != 1)
		return false;
	bits = strtoul(digits, NULL, 10);
	return bits <= 32 && (uint64_t)ntohl(ip->s6_addr32[3] ^ network.s_addr) >> (32 - bits) == 0;
}

static bool is_listed(const struct weft__nic *nic, const char *label, const void *user)
{
	for (char *const *list = user; list && *list; list++)
		if (strcmp(*list, label) == 0 || is_in_subnet(&nic->ip, *list))
			return true;
	return false;
}

static bool is_allowed(const struct weft__nic *nic, const char *label, const void *user)
{
	const struct interface_lists *lists = user;
	const struct weft__nic_query exclusion = {.name = label, .filter = is_listed, .user = lists->excluded};
	struct weft__nic excluded;

	if (nic->is_loopback)
		return false;
	/* As in Open MPI, an excluded subnet excludes its interface, including the interface's other addresses. */
	return lists->included ? is_listed(nic, label, lists->included) : !weft__nic_choose(&exclusion, &excluded);
}

bool wompi_site_address(char *address, size_t size_bytes)
{
	const struct interface_lists lists = {read_list("if_include"), read_list("if_exclude")};
	const struct weft__nic_query query = {.prefers_near = true, .filter = is_allowed, .user = &lists};
	bool is_set = lists.included || lists.excluded;
	struct weft__nic nic;
	bool is_found = is_set && weft__nic_choose(&query, &nic);

	if (is_found)
		snprintf(address, size_bytes, "udp:%s:0", nic.host);
	else if (is_set && wmpi_is_first_on_host() &&
		 (uint32_t)opal_process_info.num_local_peers + 1 < ompi_process_info.num_procs)
		weft_log_print(
			"weft-fi: btl_tcp_if_%s leaves no interface that reaches other hosts, so weft ignores it",
			lists.included ? "include" : "exclude");
	opal_argv_free(lists.included);
	opal_argv_free(lists.excluded);
	return is_found;
}
