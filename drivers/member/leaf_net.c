/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The driver "member": nets whose packets go through another process of this machine.
 */
#include "core/counters.h"
#include "ip/address.h"
#include "member/leaf.h"

#include <stdio.h>
#include <stdlib.h>
#include <weft/errors.h>
#include <weft/random.h>

#define WAIT_NS UINT64_C(2000000000)
#define WAIT_SLICES 8u
#define LAST_TURNS 64u

static struct leaf_net *net_of(const struct weft_net *base)
{
	return (struct leaf_net *)(void *)base;
}

/* ---- opening: the member is there, or it is an error ---- */

static int open_device(struct leaf_net *net, const struct weft_net_opts *opts)
{
	struct weft_device_opts device_opts;

	weft_device_opts_init(&device_opts, sizeof device_opts);
	device_opts.runtime_dir = opts->runtime_dir;
	device_opts.runner = opts->runner;
	device_opts.arena = opts->arena;
	device_opts.allowed_uids = opts->allowed_uids;
	device_opts.allowed_uid_count = opts->allowed_uid_count;
	device_opts.events = &weft__leaf_events;
	device_opts.incarnation = opts->incarnation;
	return weft_device_open(net->shm, &device_opts, &net->device);
}

/* The runner does not run yet: it is turned here until the member has answered. */
static int wait_for_member(struct leaf_net *net)
{
	struct weft_clock *clock = weft_worker_clock(net->runner);
	struct weft_net_rx packets[MEMBER_BURST];

	/* In slices, so that a stall of this process uses up one of them and not the whole time. */
	for (unsigned int slice = 0; slice < WAIT_SLICES; slice++) {
		uint64_t until_ns = weft_clock_now(clock) + WAIT_NS / WAIT_SLICES;

		while (!net->runner_port->line && weft_clock_now(clock) < until_ns) {
			weft_worker_turn(net->runner, until_ns);
			(void)net->runner_port->base.rx(&net->runner_port->base, packets, MEMBER_BURST);
		}
	}
	/* The last turn may have posted the answer, which must not stay in the mailbox when the net is gone. */
	for (unsigned int turns = 0; !net->runner_port->line && turns < LAST_TURNS && weft_worker_poll(net->runner);)
		turns++;
	if (net->runner_port->line)
		return 0;
	if (net->refusal == -WEFT_EADDRINUSE)
		return weft_set_error(
			WEFT_ENODEV,
			"member: another node named \"%s\" uses the shared network \"%s\": choose another name",
			net->name, net->member + 1);
	/* The text of errno makes the message name the limit. */
	if (net->refusal == -WEFT_EMFILE || net->refusal == -WEFT_ENOMEM)
		return weft_set_error(WEFT_ENODEV, "member: no connection to the shared network \"%s\": %s",
				      net->member + 1, strerror(-net->refusal));
	if (!net->refusal) /* the handshake is still in flight */
		return weft_set_error(WEFT_ENODEV,
				      "member: no answer from the shared network \"%s\": its process is stopped, or "
				      "this one has too few free descriptors (ulimit -n)",
				      net->member + 1);
	if (net->refusal != -WEFT_ECONNREFUSED)
		return weft_set_error(WEFT_ENODEV, "member: the shared network \"%s\" refuses this process: %s",
				      net->member + 1, weft_error_text(net->refusal));
	return weft_set_error(
		WEFT_ENODEV,
		"member: no process called \"%s\" shares a network on this machine: start one (weft share "
		"NET:ADDRESS), or name it in WEFT_MEMBER",
		net->member + 1);
}

static void net_close(struct weft_net **out)
{
	struct leaf_net *net = net_of(*out);

	weft__direct_net_close(net);
	if (net->runner_port)
		weft__leaf_port_free(net->runner_port);
	weft_timer_cancel(net->runner, &net->retry_timer);
	if (net->device)
		net->shm->device_close(&net->device);
	pthread_mutex_destroy(&net->lock);
	free(net);
	*out = NULL;
}

/* Which member, of those on this machine: the address "@NAME" says so, else the environment. */
static int name_member(struct leaf_net *net, const char *address)
{
	const char *name = address && *address == '@' ? address + 1 : secure_getenv("WEFT_MEMBER");

	if (!name || !*name)
		name = WEFT_SWITCH_NAME;
	if (strlen(name) > WEFT_SWITCH_NAME_MAX)
		return weft_set_error(WEFT_EINVAL, "WEFT_MEMBER: a name has at most %d letters", WEFT_SWITCH_NAME_MAX);
	weft__member_name(name, net->member);
	return 0;
}

static int net_open(const struct weft_net_opts *opts, struct weft_net **out)
{
	struct weft_net_port_opts port_opts;
	struct leaf_net *net = calloc(1, sizeof *net);
	struct weft_net *opened = (struct weft_net *)(void *)net;
	int rc;

	if (!net)
		return weft_set_error(WEFT_ENOMEM, "no memory for a net");
	net->runner = opts->runner;
	pthread_mutex_init(&net->lock, NULL);
	weft_list_init(&net->ports);
	weft_timer_init(&net->retry_timer, weft__leaf_reconnect, net);
	snprintf(net->name, sizeof net->name, "%s", opts->name ? opts->name : "");
	net->shm = weft_driver_find("shm");
	rc = name_member(net, opts->address);
	for (unsigned int i = 0; rc == 0 && i < 2; i++)
		rc = weft_random_system(&net->key[i]);
	if (rc == 0)
		rc = open_device(net, opts);
	weft_net_port_opts_init(&port_opts, sizeof port_opts);
	port_opts.worker = opts->runner;
	if (rc == 0)
		rc = weft__leaf_port_make(net, &port_opts, &net->runner_port);
	if (rc == 0)
		rc = wait_for_member(net);
	if (rc < 0) {
		net_close(&opened);
		return rc;
	}
	*out = opened;
	return 0;
}

static void net_address(const struct weft_net *base, struct weft_net_address *out)
{
	*out = net_of(base)->address;
}

/* ---- ports: the first was made with the net ---- */

static bool is_open(struct leaf_net *net, unsigned int index)
{
	bool found = false;

	if (index == 0)
		return net->is_runner_port_open;
	pthread_mutex_lock(&net->lock);
	WEFT_LIST_FOR_EACH(at, &net->ports)
		found |= WEFT_CONTAINER_OF(at, struct leaf_port, in_net)->base.index == index;
	pthread_mutex_unlock(&net->lock);
	return found;
}

static int port_open(struct weft_net *base, const struct weft_net_port_opts *opts, struct weft_net_port **out)
{
	struct leaf_net *net = net_of(base);
	struct leaf_port *port = net->runner_port;
	int rc = 0;

	if (is_open(net, opts->index))
		return weft_set_error(WEFT_EEXIST, "member: port %u of this net is open already", opts->index);
	if (opts->index == 0)
		net->is_runner_port_open = true;
	else if (opts->queue && weft__direct_pair(net, opts->queue))
		rc = weft__direct_port_open(net, opts, &port);
	else
		rc = weft__leaf_port_make(net, opts, &port);
	if (rc < 0)
		return rc;
	port->base.payload_least = net->payload_least;
	if (opts->index)
		weft__leaf_data_open(port);
	*out = &port->base;
	return 0;
}

static void port_close(struct weft_net_port **out)
{
	struct leaf_port *port = leaf_port_of(*out);

	if (port->base.index)
		weft__leaf_data_stop(port);
	if (port == port->net->runner_port)
		port->net->is_runner_port_open = false;
	else if (port->queue)
		weft__direct_port_close(port);
	else
		weft__leaf_port_free(port);
	*out = NULL;
}

static void port_arm(struct weft_net_port *base, bool on)
{
	struct weft_port *shm = leaf_port_of(base)->shm;

	if (shm) /* a direct port is armed with its queue */
		shm->driver->arm(shm, on);
}

static void port_describe(struct weft_net_port *base, struct weft_net_stats *out)
{
	struct leaf_port *port = leaf_port_of(base);
	struct weft_driver_stats line;

	weft__counters_read(&port->stats, out, sizeof *out);
	if (!port->shm)
		return;
	port->shm->driver->describe(port->shm, &line);
	out->wakes = line.wakes;
}

/* "" and "@NAME" are what the member has. */
static int address_read(const char *text, struct weft_net_address *out)
{
	if (*text && *text != '@')
		return weft__ip_address_read(text, out);
	memset(out, 0, sizeof *out);
	return 0;
}

static uint64_t relay_delay_ns(struct weft_net_port *port)
{
	return leaf_port_of(port)->relay_delay_us * UINT64_C(1000);
}

static uint32_t rx_capacity_bytes(struct weft_net_port *base)
{
	const struct leaf_port *port = leaf_port_of(base);

	return port->queue ? weft__direct_rx_capacity_bytes(port) : port->capacity_kib * 1024u;
}

static bool is_rx_shared(struct weft_net_port *port)
{
	return leaf_port_of(port)->rx.is_shared;
}

const struct weft_net_driver weft__member_driver = {
	.size = sizeof(struct weft_net_driver),
	.name = "member",
	.caps = WEFT_NET_WAKES | WEFT_NET_ECN | WEFT_NET_SINGLE | WEFT_NET_SHORT_BURSTS | WEFT_NET_RELAYED,
	/* Between those of the networks that it may be: two processes more have to have their turns. */
	.timing = {.granularity_ns = 500000,
		   .ack_delay_ns = 100000,
		   .probe_floor_ns = 5000000,
		   .first_rtt_ns = 2000000},
	.open = net_open,
	.close = net_close,
	.address = net_address,
	.port_open = port_open,
	.port_close = port_close,
	.address_read = address_read,
	.address_write = weft__ip_address_write,
	.is_loopback = weft__ip_address_is_loopback,
	.host = weft__ip_address_host,
	.route_open = weft__leaf_route_open,
	.route_close = weft__leaf_route_close,
	.arm = port_arm,
	.describe = port_describe,
	.copies =
		"each packet into shared memory, unless encryption does that or the member's NIC reads it in place, and out of "
		"it if the member is another user's, except most bulk data; besides what the member's network copies",
	.route_from = weft__leaf_route_from,
	.is_host = weft__ip_address_is_host,
	.route_refresh = weft__leaf_route_refresh,
	.route_spread = weft__leaf_route_spread,
	.relay_delay_ns = relay_delay_ns,
	.is_rx_shared = is_rx_shared,
	.rx_capacity_bytes = rx_capacity_bytes,
	.reserve = weft__leaf_reserve,
	.commit = weft__leaf_commit,
	.region_open = weft__direct_region_open,
	.region_close = weft__direct_region_close,
};
