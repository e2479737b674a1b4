/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Nets and ports of dpdk: opened, closed, described.
 */
#include "dpdk/dpdk.h"

#include <rte_errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/random.h>

#define PORT_FIRST 49152u /* of those that nobody is given */

static struct dpdk_net *net_of(const struct weft_net *base)
{
	return (struct dpdk_net *)(void *)base;
}

/* ---- what could not be had ---- */

WEFT_PRINTF(2, 3) static void degrade(struct dpdk_net *net, const char *format, ...)
{
	va_list arguments;

	if (net->degraded_count == DPDK_DEGRADED_MAX)
		return;
	va_start(arguments, format);
	vsnprintf(net->degraded[net->degraded_count++], sizeof net->degraded[0], format, arguments);
	va_end(arguments);
}

static void find_degraded(struct dpdk_net *net)
{
	if (!weft__dpdk_has_huge_pages())
		degrade(net,
			"dpdk: its memory is not in huge pages, which costs speed: sysctl vm.nr_hugepages=128 before it "
			"starts");
	if (net->worker_count > 1 && !net->steers)
		degrade(net,
			"dpdk: %s, so workers hand packets over to each other: with a NIC that hashes (RSS), and a queue "
			"for each worker, packets reach the right one",
			net->device.queue_count > 1 ? "the device does not choose queues by workers"
						    : "there is one queue");
	else if (net->worker_count > net->device.queue_count)
		degrade(net, "dpdk: %u workers share %u queues, and hand packets over to each other", net->worker_count,
			net->device.queue_count);
	if (net->device.copies_why)
		degrade(net, "dpdk: %s, which a NIC bound to DPDK does not", net->device.copies_why);
	if (net->device.memory.why)
		degrade(net, "dpdk: long packets, too, are copied into buffers%s before they are sent: %s",
			net->device.memory.reach == REACH_EAL ? " in DPDK's own memory" : "", net->device.memory.why);
}

static const char *net_degraded(const struct weft_net *base, unsigned int i)
{
	const struct dpdk_net *net = net_of(base);

	return i < net->degraded_count ? net->degraded[i] : NULL;
}

/* ---- nets ---- */

static int refuse(const char *text, const char *why)
{
	return weft_set_error(WEFT_EINVAL, "dpdk: \"%.80s\" is not a reachable address: %s", text, why);
}

static int choose_port(struct dpdk_net *net)
{
	uint64_t random;
	int rc;

	if (net->own.port)
		return 0;
	/* Nobody else is at this address. */
	rc = weft_random_system(&random);
	if (rc < 0)
		return rc;
	net->own.port = (uint16_t)(PORT_FIRST + random % (UINT16_MAX + 1 - PORT_FIRST));
	weft__ip_address_set_port(&net->address, net->own.port);
	return 0;
}

static int read_address(struct dpdk_net *net, const char *text)
{
	static const struct frame_host any_v4 = {.version = 4}, any_v6 = {.version = 6};
	int rc;

	if (!text)
		return weft_set_error(WEFT_EINVAL,
				      "dpdk: no address is given, and dpdk cannot use the kernel's: write one, "
				      "such as dpdk:10.0.0.1:7000");
	rc = weft__ip_address_read(text, &net->address);
	if (rc < 0)
		return rc;
	/* What a node that only connects asks for, too. */
	if (weft__ip_address_is_any(&net->address))
		return weft_set_error(
			WEFT_EINVAL,
			"dpdk: this node needs an address of its own there, as dpdk cannot use the kernel's: "
			"name it, such as WEFT_LISTEN=dpdk:10.0.0.1:7000");
	weft__dpdk_end_of(&net->address, &net->own);
	if (weft__ip_address_is_loopback(&net->address))
		return refuse(text, "a device cannot use it as a source address");
	if (memcmp(&net->own.host, &any_v4, sizeof any_v4) == 0 || memcmp(&net->own.host, &any_v6, sizeof any_v6) == 0)
		return refuse(text, "name the host");
	if (strchr(text, '%'))
		return refuse(text, "its device is not a kernel interface; use an address that is not link-local");
	return choose_port(net);
}

/* A machine without a device needs no address either: that is said first, as other networks may do then. */
static int read_address_and_device(struct dpdk_net *net, const char *address)
{
	/* Not for programs with more rights than their caller. */
	const char *text = secure_getenv("WEFT_DPDK_DEVICE");
	int rc;

	if (!text || !*text)
		return weft_set_error(WEFT_ENODEV,
				      "dpdk: no device is named: set WEFT_DPDK_DEVICE to one in DPDK's words, such as "
				      "0000:3b:00.0 or net_af_packet0,iface=eth1");
	rc = read_address(net, address);
	return rc < 0 ? rc : weft__dpdk_spec_read(text, &net->own.host, &net->spec);
}

static int net_open(const struct weft_net_opts *opts, struct weft_net **out)
{
	struct dpdk_net *net = aligned_alloc(WEFT_CACHE_LINE, RTE_ALIGN(sizeof *net, WEFT_CACHE_LINE));
	int rc;

	if (!net)
		return weft_set_error(WEFT_ENOMEM, "no memory for a net");
	memset(net, 0, sizeof *net);
	net->takes_all = opts->takes_all;
	net->any_index = opts->flags & WEFT_NET_ANY_INDEX;
	net->checked = opts->checks_itself ? FRAME_CHECKED_UDP : 0;
	net->worker_count = opts->worker_count ?: net->takes_all;
	net->runner = opts->runner;
	net->device.memory.arena = opts->arena;
	net->cut = opts->cut;
	net->user = opts->user;
	weft__dpdk_wakeup_init(net);
	weft__dpdk_link_init(net);
	rc = read_address_and_device(net, opts->address);
	if (rc == 0)
		rc = weft__dpdk_start(&net->spec);
	if (rc == 0)
		rc = weft__dpdk_device_open(net);
	if (rc < 0) {
		free(net);
		return rc;
	}
	net->reads_plain = net->own.host.version == 4 && !net->device.vlan && net->checked & FRAME_CHECKED_UDP;
	find_degraded(net);
	*out = (struct weft_net *)(void *)net;
	return 0;
}

static void empty(struct rte_ring *ring)
{
	void *mbuf = NULL;

	while (rte_ring_dequeue(ring, &mbuf) == 0)
		rte_pktmbuf_free(mbuf);
}

static void net_close(struct weft_net **out)
{
	struct dpdk_net *net = net_of(*out);

	for (unsigned int i = 0; i < WEFT_NET_PORTS_MAX; i++) {
		struct rte_ring *ring = atomic_load_explicit(&net->rings[i], memory_order_relaxed);

		if (ring)
			empty(ring);
		rte_ring_free(ring);
	}
	weft__dpdk_wakeup_fini(net);
	weft__dpdk_device_close(net);
	free(net);
	*out = NULL;
}

static void net_address(const struct weft_net *base, struct weft_net_address *out)
{
	*out = net_of(base)->address;
}

/* ---- ports ---- */

/* The ring of an index, which stays until the net is closed: a late packet may still be put into it. */
static int take_ring(struct dpdk_net *net, unsigned int index, struct rte_ring **out)
{
	struct rte_ring *ring = atomic_load_explicit(&net->rings[index], memory_order_relaxed);
	char name[RTE_RING_NAMESIZE];

	if (net->ports[index])
		return weft_set_error(WEFT_EEXIST, "dpdk: port %u of this net is open already", index);
	if (!ring) {
		snprintf(name, sizeof name, "weft_%u_%u", net->device.id, index);
		ring = rte_ring_create(name, DPDK_RING_PACKETS, rte_eth_dev_socket_id(net->device.id),
				       RING_F_MP_RTS_ENQ | RING_F_SC_DEQ);
		if (!ring)
			return weft_set_error(WEFT_ENOMEM, "dpdk: no memory for a ring: %s", rte_strerror(rte_errno));
		atomic_store_explicit(&net->rings[index], ring, memory_order_relaxed);
	}
	*out = ring;
	return 0;
}

static int port_open(struct weft_net *base, const struct weft_net_port_opts *opts, struct weft_net_port **out)
{
	struct dpdk_net *net = net_of(base);
	struct dpdk_port *port = calloc(1, sizeof *port);
	unsigned int worker; /* from 1 on; 0: the runner */
	int rc;

	if (!port)
		return weft_set_error(WEFT_ENOMEM, "no memory for a port");
	port->net = net;
	rc = take_ring(net, opts->index, &port->ring);
	if (rc == 0)
		rc = weft__dpdk_attach_open(port, opts);
	if (rc < 0) {
		free(port);
		return rc;
	}
	port->worker = opts->worker;
	weft__dpdk_port_adopt_mac(port);
	/* The runner, and workers beyond the number of queues, share the queues of others. */
	worker = opts->index + net->takes_all;
	port->queue = (uint16_t)((worker ? worker - 1 : 0) % net->device.queue_count);
	port->owns_queue = worker && worker <= net->device.queue_count;
	port->other = port->queue;
	port->rx_lock = &net->device.rx[port->queue];
	port->tx_lock = &net->device.tx[port->queue];
	weft_list_init(&port->waiting);
	port->base.tx = weft__dpdk_tx;
	port->base.rx = weft__dpdk_rx;
	port->base.reap = weft__dpdk_reap;
	port->base.max_burst = DPDK_BURST;
	weft__dpdk_rx_forget(port);
	net->ports[opts->index] = port;
	/* release: pairs with the acquire of who hands packets over. */
	atomic_store_explicit(&net->open[opts->index], true, memory_order_release);
	weft__dpdk_announce(port);
	*out = &port->base;
	return 0;
}

static void port_close(struct weft_net_port **out)
{
	struct dpdk_port *port = weft__dpdk_port_of(*out);

	/* A port that saw it open may still enqueue a packet, which the next port or the net frees. */
	atomic_store_explicit(&port->net->open[port->base.index], false, memory_order_relaxed);
	weft__dpdk_rx_forget(port);
	weft__dpdk_attach_close(port);
	weft__dpdk_unprepare(port);
	port->net->ports[port->base.index] = NULL;
	free(port);
	*out = NULL;
}

static void release_buffers(struct weft_net_port *port)
{
	weft__dpdk_attach_close(weft__dpdk_port_of(port));
}

static void port_describe(struct weft_net_port *base, struct weft_net_stats *out)
{
	const struct dpdk_port *port = weft__dpdk_port_of(base);
	const uint64_t *from = (const uint64_t *)&port->stats;
	uint64_t *to = (uint64_t *)out;

	/* Word by word, as another thread writes them: see decision 0013. */
	_Static_assert(sizeof *out % sizeof *to == 0, "whole words");
	for (size_t i = 0; i < sizeof *out / sizeof *to; i++)
		to[i] = __atomic_load_n(&from[i], __ATOMIC_RELAXED);
	out->copies += port->net->device.copies * out->rx_packets;
	out->copied_bytes += port->net->device.copies * out->rx_bytes;
}

/* Whatever a device leads to, it may be another machine. */
static bool is_loopback(const struct weft_net_address *address)
{
	(void)address;
	return false;
}

static const struct weft_net_driver driver = {
	.size = sizeof(struct weft_net_driver),
	.name = "dpdk",
	.caps = WEFT_NET_ECN | WEFT_NET_CHECKSUM | WEFT_NET_REFERS | WEFT_NET_KNOCKS | WEFT_NET_TAKES_ALL |
		WEFT_NET_OWNS | WEFT_NET_QUEUES | WEFT_NET_LEAF_MEMORY,
	.timing = {.granularity_ns = 50000, .ack_delay_ns = 25000, .probe_floor_ns = 500000, .first_rtt_ns = 200000},
	.open = net_open,
	.close = net_close,
	.address = net_address,
	.port_open = port_open,
	.port_close = port_close,
	.address_read = weft__ip_address_read,
	.address_write = weft__ip_address_write,
	.is_loopback = is_loopback,
	.host = weft__ip_address_host,
	.route_open = weft__dpdk_route_open,
	.route_close = weft__dpdk_route_close,
	.arm = weft__dpdk_arm,
	.describe = port_describe,
	.degraded = net_degraded,
	.is_also_from = weft__dpdk_is_also_from,
	.release_buffers = release_buffers,
	.route_spread = weft__dpdk_route_spread,
	.route_refresh = weft__dpdk_route_refresh,
	.region_open = weft__dpdk_region_open,
	.region_close = weft__dpdk_region_close,
	.reserve = weft__dpdk_reserve,
	.commit = weft__dpdk_commit,
	.copies = "short packets into a device buffer, but no long or received packets; where a device needs "
		  "or makes more copies, that is in the degraded list",
};

WEFT_NET_DRIVER_MODULE(driver);
