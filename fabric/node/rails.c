/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which drivers a node opens: the machine's own, and the networks that it listens on or has peers on.
 */
#include "node/rails.h"

#include "link/link.h"
#include "node/networks.h"
#include "node/node_private.h"
#include "path/path.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft_internal/local_socket.h>

/* ---- one rail ---- */

/* What its net could not have; each thing once, however many rails say so. */
static void tell_degraded(struct weft__rail *rail)
{
	const char *text, *said;

	if (!(rail->driver->caps & WEFT_DRIVER_WAKES))
		weft__node_degrade(&rail->node->core, WEFT_REQUIRE_SLEEP,
				   "%s: packets do not wake a sleeping worker, which polls for them each millisecond: "
				   "idle spin does not sleep",
				   rail->driver->name);
	for (unsigned int i = 0; rail->datagrams && (text = weft__path_degraded(rail->device, i)); i++) {
		unsigned int j = 0;

		while ((said = weft_node_degraded(rail->node, j)) && strcmp(said, text) != 0)
			j++;
		if (!said)
			weft__node_degrade(&rail->node->core, 0, "%s", text);
	}
}

/* Whether what the faults are for is a network. */
static bool has_faulty_network(const struct weft_node_opts *opts)
{
	const char *listen = weft__network_addresses(opts ? opts->listen : NULL, "WEFT_LISTEN");
	const char *peers = weft__network_addresses(opts ? opts->peers : NULL, "WEFT_PEERS");

	return (listen && strstr(listen, "fault+")) || (peers && strstr(peers, "fault+"));
}

/* A node with keys uses no driver that would send its messages in plain text, unless it was told to. */
static int check_security(const struct weft__rail *rail, const struct weft__security *security)
{
	const struct weft_driver *driver = rail->driver;

	if (!security->credentials || rail->datagrams || driver->caps & WEFT_DRIVER_LOCAL)
		return 0;
	if (!driver->auth)
		return weft_set_error(WEFT_EACCES,
				      "driver %s can neither encrypt nor authenticate: use udp, dpdk or ud",
				      driver->name);
	if (!security->allow_verbs)
		return weft_set_error(WEFT_EACCES,
				      "%s cannot encrypt, because the NIC moves the data: use ud:ADDRESS for encrypted "
				      "RDMA, or only authenticate peers, with security \"%s,allow-unencrypted-verbs\"",
				      driver->name, security->certificates ? "tls" : "key");
	return 0;
}

static int rail_open(struct weft__rail *rail, struct weft_node *node, const struct weft_node_opts *node_opts,
		     const char *address)
{
	const char *trust = weft__option_or_environment(node_opts ? node_opts->trust : NULL, "WEFT_TRUST");
	struct weft_device_opts opts;
	int rc = check_security(rail, &node->security.shared);

	if (rc < 0)
		return rc;
	if (trust && strcmp(trust, "job") != 0 && strcmp(trust, "none") != 0)
		return weft_set_error(WEFT_EINVAL, "trust \"%.20s\" is not known: there are \"none\" and \"job\"",
				      trust);
	weft_device_opts_init(&opts, sizeof opts);
	opts.name = node->core.name;
	opts.address = address;
	opts.runtime_dir = weft__option_or_environment(node->core.opts.runtime_dir, "WEFT_RUNTIME_DIR");
	opts.runner = node->core.runner;
	opts.arena = node->core.arena;
	opts.incarnation = node->core.incarnation;
	opts.worker_count = node->striping.width > node->core.opts.worker_count ? node->striping.width
										: node->core.opts.worker_count;
	opts.allowed_uids = node->core.opts.allowed_uids;
	opts.allowed_uid_count = node->core.opts.allowed_uid_count;
	opts.connections_max = node->core.opts.connections_max;
	opts.peer_timeout_ns = node->core.opts.peer_timeout_ns;
	opts.stall_timeout_ns = node->core.opts.stall_timeout_ns;
	opts.connect_timeout_ns = node->core.opts.connect_timeout_ns;
	opts.round_robin_pings = node->core.opts.flags & WEFT_NODE_MANY_PEERS;
	opts.trusts_peers = trust && strcmp(trust, "job") == 0;
	opts.events = &weft__rail_events;
	opts.user = rail;
	opts.stream_of = weft__network_stream_of;
	opts.has_other_way = weft__link_can_fail_over;
	/* A driver that makes none refuses them, so that nobody waits for faults in vain. */
	if (rail->driver->caps & WEFT_DRIVER_FAULTS || (!rail->net && !has_faulty_network(node_opts)))
		opts.faults = weft__option_or_environment(node_opts ? node_opts->faults : NULL, "WEFT_FAULT");
	opts.congestion = weft__option_or_environment(node_opts ? node_opts->congestion : NULL, "WEFT_CONGESTION");
	opts.random = node->core.simulation ? &node->core.random : NULL;
	opts.security = node->security.shared.credentials ? &node->security.shared : NULL;
	rail->node = node;
	rc = weft_device_open(rail->driver, &opts, &rail->device);
	if (rc == 0 && rail->net && !node->core.simulation)
		tell_degraded(rail);
	return rc;
}

static int open_own(struct weft_node *node, const struct weft_node_opts *opts)
{
	const char *name = weft__option_or_environment(opts ? opts->driver : NULL, "WEFT_DRIVER");
	struct weft__rail *rail = &node->core.rails[0];
	const char *dir = weft__option_or_environment(node->core.opts.runtime_dir, "WEFT_RUNTIME_DIR");
	struct weft__local_user_dir user_dir;
	size_t len = strlen(node->core.name);
	int rc;

	rail->driver = weft_driver_find(name ? name : "shm");
	if (!rail->driver)
		return -WEFT_ENODEV;
	node->core.rail_count = 1;
	if (opts && opts->name)
		return rail_open(rail, node, opts, NULL);
	/* Other users' sockets are in other subdirectories, where a name that is taken would go unnoticed. */
	rc = weft__local_find_user_dir(dir, &user_dir) ? -WEFT_EADDRINUSE : rail_open(rail, node, opts, NULL);
	if (rc != -WEFT_EADDRINUSE)
		return rc;
	/* Processes in different PID namespaces have the same default name. */
	snprintf(node->core.name + len, sizeof node->core.name - len, "-%06x",
		 (unsigned int)(node->core.incarnation & 0xffffff));
	return rail_open(rail, node, opts, NULL);
}

static struct weft__rail *rail_of(struct weft_node *node, const struct weft__network *network)
{
	for (unsigned int i = 1; i < node->core.rail_count; i++)
		if (node->core.rails[i].driver == network->driver)
			return &node->core.rails[i];
	return NULL;
}

static int open_network(struct weft_node *node, const struct weft_node_opts *opts, const struct weft__network *network,
			const char *address)
{
	struct weft__rail *rail = &node->core.rails[node->core.rail_count];
	int rc;

	if (node->core.rail_count == WEFT__RAILS_MAX)
		return weft_set_error(WEFT_ENOSPC, "a node has at most %u networks", WEFT__RAILS_MAX - 1);
	rail->net = network->net;
	rail->driver = network->driver;
	rail->datagrams = network->datagrams;
	rc = rail_open(rail, node, opts, address);
	if (rc < 0)
		*rail = (struct weft__rail){0};
	else
		node->core.rail_count++;
	return rc;
}

/* In place of the machine's own rail: there too peers are reached by name, as each is the host of its own. */
static int open_simulated(struct weft_node *node, const struct weft_node_opts *opts)
{
	struct weft__network network = {0};
	int rc = weft__network_find(node, "sim", &network);

	return rc < 0 ? rc : open_network(node, opts, &network, node->core.name);
}

/* ---- what to listen on ---- */

static int listen_on(const struct weft__opening *opening, const char *text)
{
	char name[WEFT_NAME_MAX + 1], numeric[WEFT_NET_TEXT_MAX];
	struct weft__network network = {0};
	const char *address = NULL;
	int rc = weft__network_split("listen", text, name, &address);

	if (rc == 0)
		rc = weft__network_find(opening->node, name, &network);
	if (rc < 0)
		return rc;
	/* Where each address has a card of its own a node may have several, as it may of the host's shared networks. */
	if (!network.driver->near && *address != '@' && rail_of(opening->node, &network))
		return weft_set_error(WEFT_EINVAL, "listen: %s is named twice, a node has one address on each network",
				      name);
	rc = weft__host_resolve_own(network.net, address, numeric);
	if (rc == 0)
		rc = weft__network_check(&network, numeric, opening->has_security);
	return rc < 0 ? rc : open_network(opening->node, opening->opts, &network, numeric);
}

static int listen_part(void *user, const char *part)
{
	return listen_on(user, part);
}

static int open_listen(struct weft__opening *opening)
{
	const struct weft_node_opts *opts = opening->opts;
	const char *given = opts ? opts->listen : NULL, *listen = weft__option_or_environment(given, "WEFT_LISTEN");
	struct weft__join *join = &opening->node->join;

	if (listen ? strcmp(listen, "auto") != 0 : given != NULL)
		return weft__network_each(weft__network_addresses(given, "WEFT_LISTEN"), ',', listen_part, opening);
	join->is_allowed = !opening->node->core.simulation;
	if (opts && opts->congestion)
		snprintf(join->congestion, sizeof join->congestion, "%s", opts->congestion);
	return 0;
}

int weft__rail_open_shared(struct weft_node *node, const char *name, const char *congestion)
{
	const struct weft_node_opts opts = {.congestion = congestion};
	char address[WEFT_SWITCH_NAME_MAX + 2];
	struct weft__network network = {0};
	int rc = weft__network_find(node, "member", &network);

	if (rc < 0 || rail_of(node, &network))
		return rc;
	/* This opens nothing else: a rail that leads beyond the machine could not have been opened without it. */
	node->goes_beyond = true;
	snprintf(address, sizeof address, "@%s", name);
	return open_network(node, &opts, &network, address);
}

int weft__rail_open_verbs(struct weft_node *node, const char *address)
{
	struct weft__network network = {0};
	int rc = weft__network_find(node, "verbs", &network);

	if (rc < 0)
		return rc;
	node->core.rails[node->core.rail_count].is_optional = true;
	return open_network(node, NULL, &network, address);
}

/* ---- where a peer is ---- */

/* The same host with a port that is free, for an address with a port; NULL: it has none. */
static const char *beside(const char *address, char own[WEFT_NET_TEXT_MAX])
{
	const char *colon = strrchr(address, ':');

	if (!colon ||
	    snprintf(own, WEFT_NET_TEXT_MAX, "%.*s:0", (int)(colon - address), address) >= (int)WEFT_NET_TEXT_MAX)
		return NULL;
	return own;
}

static bool is_loopback(const struct weft_net_driver *net, const char *address)
{
	struct weft_net_address parsed;

	return net->address_read(address, &parsed) == 0 && net->is_loopback(&parsed);
}

static bool is_same_host(const char *one, const char *other)
{
	size_t len = (size_t)(strrchr(one, ':') - one);

	return strncmp(one, other, len + 1) == 0;
}

/* From which address of this machine a network gets to another; "": from any. */
static void find_near(const struct weft_driver *driver, const char *address, char near[WEFT_DEVICE_ADDRESS_MAX])
{
	*near = 0;
	if (driver->near)
		driver->near(address, near);
}

/* Whether what this rail sends gets to an address, if it must come from near: not to the other IP, whose addresses are in
 * brackets, nor from loopback to elsewhere. ":PORT" gets everywhere. */
static bool rail_reaches(const struct weft__rail *rail, const char *address, const char *near)
{
	char own[WEFT_DEVICE_ADDRESS_MAX];

	if (rail->net->caps & WEFT_NET_SINGLE)
		return true;
	weft_device_address(rail->driver, rail->device, own);
	if (*near && !is_same_host(near, own))
		return false;
	return own[0] == ':' || ((own[0] == '[') == (address[0] == '[') &&
				 (!is_loopback(rail->net, own) || is_loopback(rail->net, address)));
}

/* 0: none that is open. */
static unsigned int find_rail(const struct weft_node *node, const struct weft__network *network, const char *address,
			      const char *near)
{
	for (unsigned int i = 1; i < node->core.rail_count; i++)
		if (node->core.rails[i].driver == network->driver && rail_reaches(&node->core.rails[i], address, near))
			return i;
	return 0;
}

/* Their packets are the same on the wire. */
static bool speaks_udp(const char *name)
{
	return strcmp(name, "udp") == 0 || strcmp(name, "dpdk") == 0 || strcmp(name, "member") == 0;
}

int weft__rail_network(const struct weft__opening *opening, const char *name, struct weft__network *out)
{
	const struct weft_node *node = opening->node;
	const struct weft__rail *found = NULL;

	if (!opening->is_over || node->core.simulation)
		return weft__network_find(node, name, out);
	for (unsigned int i = 1; i < node->core.rail_count; i++) {
		const char *own = node->core.rails[i].driver->name;

		if (strcmp(own, name) == 0 || (!found && speaks_udp(own) && speaks_udp(name)))
			found = &node->core.rails[i];
	}
	if (!found)
		return weft_set_error(WEFT_ENODEV, "node \"%s\" is not on the network %s: let it listen there",
				      node->core.name, name);
	*out = (struct weft__network){found->driver, found->net, found->driver->name, found->datagrams};
	return 0;
}

unsigned int weft__rail_nth_shared(const struct weft_node *node, unsigned int first, unsigned int n)
{
	const struct weft__rail *rails = node->core.rails;

	for (unsigned int i = first; rails[first].net->caps & WEFT_NET_SINGLE && i < node->core.rail_count; i++)
		if (rails[i].driver == rails[first].driver && n-- == 0)
			return i;
	return first;
}

int weft__rail_to(const struct weft__opening *opening, const struct weft__network *network, const char *address)
{
	struct weft_node *node = opening->node;
	char own[WEFT_NET_TEXT_MAX], near[WEFT_DEVICE_ADDRESS_MAX];
	unsigned int rail;
	int rc;

	if (node->core.simulation)
		return 0; /* which reaches all hosts */
	find_near(network->driver, address, near);
	rail = find_rail(node, network, address, near);
	/* This machine has more cards than a node has rails: the network may get there from another one. */
	if (!rail && (node->core.rail_count == WEFT__RAILS_MAX || opening->is_over))
		rail = find_rail(node, network, address, "");
	if (rail)
		return (int)rail;
	if (opening->is_over)
		return weft_set_error(WEFT_ENODEV, "node \"%s\" listens at no address from which %s:%s is reached",
				      node->core.name, network->name, address);
	rc = open_network(node, opening->opts, network,
			  is_loopback(network->net, address) ? beside(address, own)
			  : *near                            ? near
							     : ":0");
	return rc < 0 ? rc : (int)node->core.rail_count - 1;
}

/* ---- all of it ---- */

/* Else a worker would refuse peers just when its connections are used up, and datagrams are to take over. */
static void allow_links_beyond_connections(struct weft_node *node)
{
	uint64_t links = node->core.opts.links_max;
	bool has_datagrams = false;

	for (unsigned int i = 1; i < node->core.rail_count; i++)
		if (node->core.rails[i].datagrams)
			has_datagrams = true;
		else
			links += node->core.opts.connections_max;
	if (has_datagrams)
		node->core.opts.links_max = links < UINT32_MAX ? (unsigned int)links : UINT32_MAX;
}

int weft__rails_open(struct weft_node *node, const struct weft_node_opts *opts)
{
	struct weft__opening opening = {.node = node, .opts = opts, .has_security = node->security.is_set};
	int rc;

	node->goes_beyond = opening.has_security;
	rc = node->core.simulation ? open_simulated(node, opts) : open_own(node, opts);
	if (rc == 0)
		rc = open_listen(&opening);
	if (rc == 0)
		rc = weft__peers_read(&opening);
	if (rc == 0)
		allow_links_beyond_connections(node);
	return rc;
}

void weft__rails_close(struct weft_node *node)
{
	for (unsigned int i = node->core.rail_count; i-- > 0;)
		if (node->core.rails[i].device)
			node->core.rails[i].driver->device_close(&node->core.rails[i].device);
}

int weft_node_address(const struct weft_node *node, unsigned int index, char *text, size_t size_bytes)
{
	char address[WEFT_DEVICE_ADDRESS_MAX];
	const struct weft__rail *rail = index + 1 < node->core.rail_count ? &node->core.rails[index + 1] : NULL;
	int len;

	if (!rail)
		return weft_set_error_static(WEFT_ENOENT, "the node has no address with this index");
	weft_device_address(rail->driver, rail->device, address);
	len = snprintf(text, size_bytes, "%s:%s", rail->driver->name, address);
	if (len < 0 || (size_t)len >= size_bytes)
		return weft_set_error(WEFT_ERANGE, "the node's address needs %d bytes, not %zu", len + 1, size_bytes);
	return 0;
}
