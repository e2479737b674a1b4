/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Nets over RDMA datagrams, and the module's table.
 */
#include "core/counters.h"
#include "ud/ud.h"
#include "verbs/wanted.h"

#include <stdlib.h>
#include <sys/epoll.h>
#include <weft/errors.h>
#include <weft/random.h>

static struct ud_net *net_of(const struct weft_net *base)
{
	return (struct ud_net *)(void *)base;
}

/* ---- nets ---- */

static void net_close(struct weft_net **out)
{
	struct ud_net *net = net_of(*out);

	for (unsigned int i = 0; i < WEFT_NET_PORTS_MAX; i++)
		if (net->ports[i])
			weft__ud_port_free(net->ports[i]);
	weft__ud_resolver_close(net);
	weft__ud_device_close(net);
	pthread_rwlock_destroy(&net->regions_lock);
	free(net->sources);
	free(net);
	*out = NULL;
}

static int configure(struct ud_net *net)
{
	int traffic_class = -1, rc = weft__verbs_read_settings(&traffic_class) ?: weft__verbs_check_wanted();

	/* The ECN bits belong to the address handle, so they cannot vary by packet as WEFT_NET_ECN requires. */
	net->traffic_class = traffic_class < 0 ? WEFT_ECN_ECT0 : (uint8_t)traffic_class;
	for (unsigned int i = 0; rc == 0 && i < 2; i++)
		rc = weft_random_system(&net->secret[i]);
	return rc;
}

static int net_open(const struct weft_net_opts *opts, struct weft_net **out)
{
	struct ud_net *net = calloc(1, sizeof *net);
	struct weft_net *base = (struct weft_net *)(void *)net;
	uint8_t host[16];
	int rc;

	if (!net)
		return weft_set_error(WEFT_ENOMEM, "no memory for a net");
	net->runner = opts->runner;
	net->takes_all = opts->takes_all;
	net->recovery.cut = opts->cut;
	net->recovery.user = opts->user;
	pthread_rwlock_init(&net->regions_lock, NULL);
	weft_list_init(&net->handles);
	weft_list_init(&net->later);
	rc = weft__ip_address_read(opts->address ? opts->address : ":0", &net->address);
	if (rc == 0)
		rc = configure(net);
	if (rc == 0)
		rc = weft__ud_device_open(net);
	if (rc == 0)
		rc = weft__ud_resolver_open(net);
	if (rc < 0) {
		net_close(&base);
		return rc;
	}
	net->version = weft__ip_address_split(&net->address, host);
	*out = base;
	return 0;
}

static void net_address(const struct weft_net *base, struct weft_net_address *out)
{
	*out = net_of(base)->address;
}

static const char *net_degraded(const struct weft_net *base, unsigned int i)
{
	const struct ud_recovery *recovery = &net_of(base)->recovery;

	return i == 0 && *recovery->cause ? recovery->cause : NULL;
}

/* ---- ports ---- */

/* Level-triggered; a worker that is awake polls anyway. */
static void woken(struct weft_fd_watch *watch, uint32_t events, void *user)
{
	struct ud_port *port = user;
	unsigned int event_count = 0;
	struct ibv_cq *queue;
	void *context;

	(void)watch;
	(void)events;
	while (ibv_get_cq_event(port->events, &queue, &context) == 0)
		event_count++;
	if (event_count)
		ibv_ack_cq_events(port->rx_queue, event_count);
	port->stats.wakes += event_count;
}

/* The descriptor is watched from the first sleep on: before that nobody owns the worker for certain. */
static void port_arm(struct weft_net_port *base, bool on)
{
	struct ud_port *port = weft__ud_port_of(base);

	if (!on || !port->qp)
		return;
	if (!port->watched) {
		port->watch = (struct weft_fd_watch){
			.fd = port->events->fd, .events = EPOLLIN, .ready = woken, .user = port, .lazy = true};
		port->watched = weft_worker_add_fd(port->worker, &port->watch) == 0;
	}
	ibv_req_notify_cq(port->rx_queue, 0);
}

static void port_describe(struct weft_net_port *base, struct weft_net_stats *out)
{
	weft__counters_read(&weft__ud_port_of(base)->stats, out, sizeof *out);
}

/* An RDMA device never has a loopback address. */
static bool is_loopback(const struct weft_net_address *address)
{
	(void)address;
	return false;
}

/*
 * Headers, short packets and the last burst, which the caller still reads, take a quarter of the posted receives. A packet takes a
 * whole receive, so the smallest MTU counts.
 */
static uint32_t rx_capacity_bytes(struct weft_net_port *base)
{
	const struct ud_port *port = weft__ud_port_of(base);

	return port->rx_count / 4 * 3 * weft__ud_min_mtu_bytes(port);
}

static const struct weft_net_driver driver = {
	.size = sizeof(struct weft_net_driver),
	.name = "ud",
	.caps = WEFT_NET_WAKES | WEFT_NET_CHECKSUM | WEFT_NET_REFERS | WEFT_NET_TAKES_ALL | WEFT_NET_UDP_SOCKET |
		WEFT_NET_QUEUES,
	.timing = {.granularity_ns = 100000, .ack_delay_ns = 50000, .probe_floor_ns = 1000000, .first_rtt_ns = 1000000},
	.open = net_open,
	.close = net_close,
	.address = net_address,
	.port_open = weft__ud_port_open,
	.port_close = weft__ud_port_close,
	.address_read = weft__ip_address_read,
	.address_write = weft__ip_address_write,
	.is_loopback = is_loopback,
	.host = weft__ip_address_host,
	.route_open = weft__ud_route_open,
	.route_close = weft__ud_route_close,
	.arm = port_arm,
	.describe = port_describe,
	.degraded = net_degraded,
	.copies =
		"each sent packet into registered memory, even if a leaf has lent it, but none that encryption writes there and no payload in a region; no received packets",
	.is_host = weft__ip_address_is_host,
	.payload_least = UD_PAYLOAD_LEAST,
	.route_refresh = weft__ud_route_refresh,
	.region_open = weft__ud_region_open,
	.region_close = weft__ud_region_close,
	.reserve = weft__ud_reserve,
	.commit = weft__ud_commit,
	.rx_capacity_bytes = rx_capacity_bytes,
};

WEFT_NET_DRIVER_MODULE(driver);
