/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The addresses of peers, from text into the address table: when a node opens, and while it runs.
 */
#include "context/upcalls.h"
#include "node/networks.h"
#include "node/node_private.h"
#include "wire/control.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

/* Returns WEFT_ADDRESS_IS_NAME for a host name. */
static int check_host(const struct weft__network *network, const char *peer, const char *address)
{
	struct weft_net_address parsed;
	int rc = weft_address_read(network->net, address, &parsed);

	if (rc < 0 || weft_net_is_host(network->net, &parsed))
		return rc;
	return weft_set_error(
		WEFT_EINVAL,
		"peers: nothing can be sent to %s at %s:%s: name its host and the port at which it listens, "
		"such as udp:10.0.0.1:7000",
		peer, network->name, address);
}

/* ---- host names ---- */

/* The IP addresses of a host that the node may send to and has a rail for. Returns how many, or why there is none. */
static int usable_addresses(const struct weft__opening *opening, const struct weft__network *network, const char *named,
			    const struct weft__ips *ips, struct weft__address out[WEFT__HOST_IPS_MAX])
{
	int count = 0, rc = 0;

	for (unsigned int i = 0; i < ips->count; i++) {
		struct weft__address *address = &out[count];

		snprintf(address->text, sizeof address->text, "%s%s", ips->texts[i], strchr(named, ':'));
		rc = check_host(network, named, address->text);
		if (rc == 0)
			rc = weft__network_check(network, address->text, opening->has_security);
		if (rc == 0)
			rc = weft__rail_to(opening, network, address->text);
		address->rail = (unsigned int)rc;
		count += rc >= 0;
	}
	return count ? count : weft_set_error(-rc, "%s: %s", named, weft_last_error());
}

static struct weft__opening opening_of_running(struct weft_node *node)
{
	return (struct weft__opening){.node = node, .has_security = node->goes_beyond, .is_over = true};
}

int weft__address_resolve(struct weft__node_core *core, struct weft__ip_choice *choice, struct weft__address *address)
{
	struct weft_node *node = weft__node_of(core);
	const struct weft__rail *rail = &node->core.rails[address->rail];
	struct weft__network network = {rail->driver, rail->net, rail->driver->name, rail->datagrams};
	struct weft__opening opening = opening_of_running(node);
	struct weft__address usable[WEFT__HOST_IPS_MAX] = {0};
	struct weft__ips ips;
	int rc;

	if (!address->is_name)
		return 0;
	rc = weft__hosts_get(&node->hosts, address->text, choice->may_wait ? WEFT__HOST_FRESH : WEFT__HOST_KNOWN, &ips);
	if (rc < 0)
		return rc;
	rc = usable_addresses(&opening, &network, address->text, &ips, usable);
	if (rc < 0) {
		weft__hosts_warn(&node->hosts, address->text);
		return rc == -WEFT_EINVAL ? -WEFT_EUNREACHABLE : rc;
	}
	choice->has_next = choice->index + 1 < rc;
	*address = usable[choice->index % rc];
	if (rail->net->caps & WEFT_NET_SINGLE)
		address->rail = (unsigned int)(rail - node->core.rails);
	return 0;
}

/* 0: none is open. */
static int any_rail(const struct weft_node *node, const struct weft__network *network)
{
	for (unsigned int i = 1; i < node->core.rail_count; i++)
		if (node->core.rails[i].driver == network->driver)
			return (int)i;
	return 0;
}

/* A host may get its name later, as containers do. Its IP address may then be any, so security has to allow that. */
static int rail_to_unresolved(const struct weft__opening *opening, const struct weft__network *network,
			      const char *peer)
{
	int rail = any_rail(opening->node, network);

	if (!opening->has_security && !rail)
		return weft_set_error(WEFT_EACCES,
				      "peers: %s; check the name, or allow any address for it by security none, "
				      "key or tls (--security, or WEFT_SECURITY)",
				      weft_last_error());
	weft__node_degrade(&opening->node->core, WEFT_REQUIRE_NETWORKS, "%s cannot be reached yet: %s", peer,
			   weft_last_error());
	return rail ? rail : weft__rail_to(opening, network, "0.0.0.0:1");
}

/* A name is looked up here only while the node opens, to learn which rails it needs. */
static int rail_to_name(const struct weft__opening *opening, const struct weft__network *network, const char *peer,
			const char *named)
{
	struct weft__opening running = opening_of_running(opening->node);
	struct weft__address usable[WEFT__HOST_IPS_MAX] = {0};
	struct weft__ips ips;
	int rc;

	if (opening->is_over)
		return any_rail(opening->node, network);
	if (weft__hosts_get(&opening->node->hosts, named, WEFT__HOST_BLOCK, &ips) < 0)
		return rail_to_unresolved(opening, network, peer);
	rc = usable_addresses(&running, network, named, &ips, usable);
	if (rc < 0)
		rc = usable_addresses(opening, network, named, &ips, usable);
	return rc < 0 ? rc : (int)usable[0].rail;
}

/* ---- reading ---- */

struct reading {
	const struct weft__opening *opening;
	struct weft__peer_addresses *entry;
	bool faults; /* "fault" has been read, and the '+' behind it: "fault+udp:10.0.0.1:7000" is one address */
	/* Addresses whose network cannot be had here: the others do, and that is said. */
	char lacking[WEFT__ADDRESSES_MAX][256];
	unsigned int lacking_count;
	unsigned int shared_count; /* of addresses so far that are reached through a shared network */
	int error;
};

/* 0: noted, the next address may do. */
static int leave_out(struct reading *reading, int error)
{
	/* What was written wrong is wrong on each machine. */
	if (error == -WEFT_EINVAL || reading->lacking_count == WEFT__ADDRESSES_MAX)
		return error;
	snprintf(reading->lacking[reading->lacking_count++], sizeof reading->lacking[0], "%s", weft_last_error());
	reading->error = error;
	return 0;
}

/* Falls back to the addresses that are left, if there are any. */
static int tell_left_out(struct reading *reading)
{
	if (!reading->entry->count && reading->error)
		return weft_set_error(reading->error, "%s", reading->lacking[reading->lacking_count - 1]);
	for (unsigned int i = 0; !reading->opening->is_over && i < reading->lacking_count; i++)
		weft__node_degrade(&reading->opening->node->core, WEFT_REQUIRE_NETWORKS,
				   "an address of %s is left out, and another one used: %s", reading->entry->peer,
				   reading->lacking[i]);
	return 0;
}

/* What is not in the address table is not fallen back to: neither when a link is made, nor when its path breaks. */
static bool is_forbidden(const struct reading *reading, const struct weft__network *network)
{
	const struct weft_node *node = reading->opening->node;
	const struct weft__peer_addresses *entry = reading->entry;

	return node->core.opts.require & WEFT_REQUIRE_NETWORKS && entry->count &&
	       strcmp(node->core.rails[entry->addresses[0].rail].driver->name, network->name) != 0;
}

static int address_part(void *user, const char *part)
{
	struct reading *reading = user;
	struct weft__peer_addresses *entry = reading->entry;
	char name[WEFT_NAME_MAX + 1], text[WEFT_NAME_MAX + WEFT_HOST_PORT_MAX + 8];
	struct weft__network network = {0};
	const char *address = NULL;
	bool is_name;
	int rc;

	snprintf(text, sizeof text, "%s%s", reading->faults ? "fault+" : "", part);
	reading->faults = strcmp(text, "fault") == 0;
	if (reading->faults)
		return 0;
	rc = weft__network_split("peers", text, name, &address);
	if (rc < 0)
		return rc;
	if (entry->count == WEFT__ADDRESSES_MAX)
		return weft_set_error(WEFT_EINVAL, "peers: \"%s\" has more than %u addresses", entry->peer,
				      WEFT__ADDRESSES_MAX);
	rc = weft__rail_network(reading->opening, name, &network);
	if (rc == -WEFT_ENODEV)
		return leave_out(reading, rc);
	if (rc == 0)
		rc = check_host(&network, entry->peer, address);
	is_name = rc == WEFT_ADDRESS_IS_NAME;
	if (rc == 0)
		rc = weft__network_check(&network, address, reading->opening->has_security);
	if (rc < 0)
		return rc;
	if (is_forbidden(reading, &network))
		return 0;
	rc = is_name ? rail_to_name(reading->opening, &network, entry->peer, address)
		     : weft__rail_to(reading->opening, &network, address);
	if (rc < 0)
		return leave_out(reading, rc);
	entry->addresses[entry->count].is_name = is_name;
	/* Hosts list their shared networks in the same order. */
	if (rc > 0 && network.net->caps & WEFT_NET_SINGLE)
		rc = (int)weft__rail_nth_shared(reading->opening->node, (unsigned int)rc, reading->shared_count++);
	entry->addresses[entry->count].rail = (unsigned int)rc;
	entry->addresses[entry->count].is_connection = !network.datagrams;
	strcpy(entry->addresses[entry->count++].text, address);
	return 0;
}

/* "NET:ADDRESS+NET:ADDRESS", in the order of preference. */
static int read_addresses(const struct weft__opening *opening, const char *text, struct weft__peer_addresses *entry)
{
	struct reading reading = {.opening = opening, .entry = entry};
	int rc = weft__network_each(text, '+', address_part, &reading);

	return rc < 0 ? rc : tell_left_out(&reading);
}

/* "NAME=ADDRESSES"; of a name that is there twice the first counts. */
static int peer_part(void *user, const char *part)
{
	const struct weft__opening *opening = user;
	struct weft__address_table *table = &opening->node->core.addresses;
	const char *equals = strchr(part, '=');
	size_t len = equals ? (size_t)(equals - part) : 0;
	struct weft__peer_addresses entry = {0};
	int rc;

	while (len && isspace((unsigned char)part[len - 1]))
		len--;
	if (len && len <= WEFT_NAME_MAX)
		memcpy(entry.peer, part, len);
	if (!weft__name_valid(entry.peer))
		return weft_set_error(
			WEFT_EINVAL,
			"peers: \"%.100s\" is not of the form NAME=NET:ADDRESS, such as book=udp:10.0.0.1:7000", part);
	rc = read_addresses(opening, equals + 1, &entry);
	return rc < 0 || weft__address_table_candidates(table, entry.peer).count > 1
		       ? rc
		       : weft__address_table_set(table, &entry);
}

int weft__peers_read(const struct weft__opening *opening)
{
	const struct weft_node_opts *opts = opening->opts;

	return weft__network_each(weft__network_addresses(opts ? opts->peers : NULL, "WEFT_PEERS"), ',', peer_part,
				  (void *)opening);
}

int weft_node_set_peer(struct weft_node *node, const char *name, const char *addresses)
{
	struct weft__opening opening = opening_of_running(node);
	struct weft__peer_addresses entry = {0};
	int rc = weft__node_fork_check(&node->core);

	if (rc < 0)
		return rc;
	if (!weft__name_valid(name))
		return weft_set_error(WEFT_EINVAL, "\"%.100s\" is not a valid node name: 1 to %d of [A-Za-z0-9._-]",
				      name, WEFT_NAME_MAX);
	strcpy(entry.peer, name);
	rc = read_addresses(&opening, addresses, &entry);
	return rc < 0 ? rc : weft__address_table_set(&node->core.addresses, &entry);
}

int weft__node_set_peer(struct weft__node_core *core, const char *name, const char *addresses)
{
	return weft_node_set_peer(weft__node_of(core), name, addresses);
}
