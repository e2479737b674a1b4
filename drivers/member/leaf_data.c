/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A worker's ports on the member's data networks (weft_internal/direct_socket.h). The leaf opens them itself, since a queue pair
 * cannot be handed over. Each is a net of its own, so that a packet needs no steering to reach its worker.
 */
#include "ip/address.h"
#include "member/leaf.h"
#include "udp/handover.h"

#include <stdio.h>
#include <sys/param.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/log.h>
#include <weft/problem.h>
#include <weft/random.h>
#include <weft_internal/backoff.h>
#include <weft_internal/nic_route.h>

#define V4_OFFSET 12 /* in a mapped address */
#define RETRY_MIN_NS UINT64_C(1000000000)
#define RETRY_MAX_NS UINT64_C(16000000000)

static struct in6_addr ip_of(const struct weft_net_address *address)
{
	struct in6_addr ip;

	if (weft__ip_address_split(address, ip.s6_addr) == 4)
		return (struct in6_addr){.s6_addr32 = {0, 0, htonl(0xffff), ip.s6_addr32[0]}};
	return ip;
}

static int open_udp(struct leaf_port *port, const struct weft_net_address *address, struct weft_net_port **out)
{
	int fd = weft__udp_bind_for_handover(address);
	const struct in6_addr ip = ip_of(address);
	uint16_t number;

	/* Overriding the route makes peers send all programs' packets to this NIC, where a strict filter would drop them. */
	if (fd >= 0 && weft__nic_choose(&(struct weft__nic_query){.ip = &ip}, &port->data.nic) &&
	    !weft__nic_has_strict_rp_filter(&port->data.nic))
		(void)weft__nic_slower_in_subnet(&port->data.nic, port->data.slower_in_subnet);
	return fd < 0 ? fd : weft__udp_adopt(fd, port->worker, out, &number);
}

/* The driver reopens its device by itself. This keeps the cause for reports until then. */
static void note_rdma_state(void *user)
{
	struct leaf_port *port = user;
	const struct weft_net_port *rdma = port->data.opened[WEFT__DIRECT_RDMA].port;
	const char *cause = rdma ? rdma->driver->degraded(rdma->net, 0) : NULL;

	pthread_mutex_lock(&port->net->lock);
	port->data.is_rdma_away = cause;
	if (cause)
		snprintf(port->data.error, sizeof port->data.error, "%s", cause);
	pthread_mutex_unlock(&port->net->lock);
	if (cause && !weft_timer_is_set(&port->data.retry))
		weft_timer_set(port->net->runner, &port->data.retry,
			       weft_clock_now(weft_worker_clock(port->net->runner)) + RETRY_MIN_NS);
}

static int open_rdma(struct leaf_port *port, const struct weft_net_address *address, struct weft_net_port **out)
{
	const struct weft_net_driver *driver = weft_net_driver_find("ud");
	struct weft_net_port_opts port_opts;
	char text[WEFT_NET_TEXT_MAX];
	struct weft_net_opts opts;
	struct weft_net *net;
	int rc;

	if (!driver)
		return weft_set_error(WEFT_ENODEV, "the module libweft-ud.so does not load: install weft-rdma");
	weft__ip_address_write(address, text);
	weft_net_opts_init(&opts, sizeof opts);
	opts.address = text;
	opts.runner = port->net->runner;
	opts.takes_all = true;
	opts.cut = note_rdma_state;
	opts.user = port;
	rc = weft_net_open(driver, &opts, &net);
	if (rc < 0)
		return rc;
	weft_net_port_opts_init(&port_opts, sizeof port_opts);
	port_opts.worker = port->worker;
	rc = weft_net_port_open(driver, net, &port_opts, out);
	if (rc < 0)
		driver->close(&net);
	return rc;
}

static int open_at_free_port(struct leaf_port *port, enum weft__direct_kind kind)
{
	struct weft__direct_port *direct = &port->data.opened[kind];
	struct weft_net_address address = port->net->data.hosts[kind];
	struct weft__port_range range = port->net->data.range;
	int count = range.last - range.first + 1, rc = -WEFT_EADDRINUSE;
	uint64_t next = 0;

	(void)weft_random_system(&next);
	for (int i = 0; i < count && rc == -WEFT_EADDRINUSE; i++) {
		direct->number = (uint16_t)(range.first + next++ % (uint64_t)count);
		weft__ip_address_set_port(&address, direct->number);
		rc = (kind == WEFT__DIRECT_RDMA ? open_rdma : open_udp)(port, &address, &direct->port);
	}
	direct->ip = ip_of(&address);
	return rc == -WEFT_EADDRINUSE ? weft_set_error(rc, "all ports of direct_ports are in use") : rc;
}

static void note_failure(struct leaf_port *port)
{
	uint64_t now_ns = weft_clock_now(weft_worker_clock(port->net->runner));

	pthread_mutex_lock(&port->net->lock);
	snprintf(port->data.error, sizeof port->data.error, "%s", weft_last_error());
	pthread_mutex_unlock(&port->net->lock);
	if (!port->data.retry_ns)
		weft_log(WEFT_LOG_WARN, "member",
			 "a data network does not open cause %s action the worker uses a slower one, and tries again",
			 weft_last_error());
	if (!weft_timer_is_set(&port->data.retry))
		weft_timer_set(port->net->runner, &port->data.retry,
			       now_ns + weft__backoff_next(&port->data.retry_ns, RETRY_MIN_NS, RETRY_MAX_NS, now_ns));
}

/* Returns a bit for each kind that it has opened. */
static unsigned int open_missing(struct leaf_port *port)
{
	struct weft_error_scope scope;
	unsigned int kinds = 0;

	weft_error_scope_begin(&scope);
	for (enum weft__direct_kind kind = WEFT__DIRECT_UDP; kind < WEFT__DIRECT_KINDS; kind++) {
		if (!port->net->data.hosts[kind].len_bytes || port->data.opened[kind].port)
			continue;
		if (open_at_free_port(port, kind) == 0)
			kinds |= 1u << kind;
		else
			note_failure(port);
	}
	weft_error_scope_end(&scope, 0);
	return kinds;
}

static void add_to_socket(struct leaf_port *port, unsigned int kinds)
{
	for (unsigned int kind = 0; kind < WEFT__DIRECT_KINDS; kind++)
		if (kinds & 1u << kind)
			port->socket.shown.ports[kind] = port->data.opened[kind];
}

static void on_handover(struct weft_work_item *item, unsigned int kinds)
{
	struct leaf_port *port = WEFT_CONTAINER_OF(item, struct leaf_port, data.handover);

	add_to_socket(port, kinds);
	weft__leaf_socket_on_port(port);
}

static void on_retry(struct weft_timer *timer, void *user)
{
	struct leaf_port *port = user;
	unsigned int kinds;

	(void)timer;
	kinds = open_missing(port);
	note_rdma_state(port);
	if (kinds)
		weft_work_post(port->worker, &port->data.handover, kinds);
}

void weft__leaf_data_open(struct leaf_port *port)
{
	port->socket.shown.fastest = member_fastest_kind(&port->net->data);
	port->data = (struct leaf_data){.handover.run = on_handover};
	weft_timer_init(&port->data.retry, on_retry, port);
	add_to_socket(port, open_missing(port));
}

void weft__leaf_data_stop(struct leaf_port *port)
{
	if (weft_timer_is_set(&port->data.retry))
		weft_timer_cancel(port->net->runner, &port->data.retry);
	add_to_socket(port, weft_work_cancel(port->worker, &port->data.handover));
}

static bool needs_interface(const struct leaf_data *data, const struct in6_addr *peer)
{
	return *data->slower_in_subnet && weft__nic_is_on_link(&data->nic, peer);
}

void weft__data_route_set_interface(struct weft__direct_socket *socket, struct weft_net_route *route)
{
	const struct leaf_data *data = &WEFT_CONTAINER_OF(socket, struct leaf_port, socket.shown)->data;
	const struct in6_addr peer = ip_of(&route->to);

	if (needs_interface(data, &peer))
		weft__udp_route_via(route, data->nic.name);
}

bool weft__data_route_report(struct weft__direct_socket *socket, const struct weft_net_route *route)
{
	const struct leaf_port *port = WEFT_CONTAINER_OF(socket, struct leaf_port, socket.shown);
	const struct leaf_data *data = &port->data;
	const struct in6_addr peer = ip_of(&route->to);
	char slower[IF_NAMESIZE], subject[sizeof "from " + WEFT__NIC_HOST_BYTES];

	if (!socket->is_data_worker && !(port->line && port->line->peer.pid == getpid()))
		return false;
	if (needs_interface(data, &peer)) {
		if (!IN6_IS_ADDR_V4MAPPED(&peer) || !weft__nic_answers_all_arp(data->slower_in_subnet))
			return false;
		snprintf(subject, sizeof subject, "to %s", data->nic.host);
		weft_problem_raise(
			WEFT_PROBLEM_WARNING, WEFT__DATA_PROBLEM, subject, MEMBER_PROBLEM_NS,
			"may arrive on the slower %s, which is in the same subnet as %s. Separate the subnets, or set "
			"net.ipv4.conf.all.arp_ignore=1 and arp_announce=2",
			data->slower_in_subnet, data->nic.name);
		return true;
	}
	if (!weft__nic_slower_route(&data->nic, &peer, slower))
		return false;
	snprintf(subject, sizeof subject, "from %s", data->nic.host);
	weft_problem_raise(
		WEFT_PROBLEM_WARNING, WEFT__DATA_PROBLEM, subject, MEMBER_PROBLEM_NS,
		"uses a slower network than the data NIC: the kernel routes it over %s. Add a route to the other hosts' "
		"data addresses over %s",
		slower, data->nic.name);
	return true;
}

struct weft_net_address weft__data_port_address(const struct in6_addr *ip, uint16_t number)
{
	bool is_v4 = IN6_IS_ADDR_V4MAPPED(ip);
	struct weft_net_address address;

	weft__ip_address_join(is_v4 ? 4 : 6, ip->s6_addr + (is_v4 ? V4_OFFSET : 0), number, &address);
	return address;
}

bool weft__data_verbs_address(struct weft_net_port *port, char text[WEFT_NET_TEXT_MAX])
{
	const struct member_data_networks *data = &leaf_port_of(port)->net->data;
	struct weft_net_address address = data->hosts[WEFT__DIRECT_RDMA];

	if (!data->is_trusted)
		return false;
	weft__ip_address_set_port(&address, 0);
	weft__ip_address_write(&address, text);
	return true;
}

bool weft__data_verbs_is_fenced(struct weft_net_port *port)
{
	const struct leaf_net *net = leaf_port_of(port)->net;

	return net->data.is_trusted && atomic_load_explicit(&net->is_fenced, memory_order_relaxed);
}
