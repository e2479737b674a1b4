/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Faults over drivers of datagrams: the tables, one for each driver below, and nets.
 */
#include "fault/fault_net.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <weft/errors.h>
#include <weft/log.h>

struct fault_net_driver {
	struct weft_net_driver driver;
	const struct weft_net_driver *below;
	struct fault_net_driver *next;
	char name[64];
};

static struct fault_net *net_of(const struct weft_net *base)
{
	return (struct fault_net *)(void *)base;
}

/* ---- nets ---- */

static int read_spec(struct fault_net *net, const char *text)
{
	const char *needs_paths;
	int rc = weft__fault_spec_parse(text, &net->spec);

	if (rc < 0)
		return rc;
	needs_paths = weft__fault_spec_needs_paths(&net->spec);
	if (needs_paths)
		return weft_set_error(
			WEFT_EINVAL,
			"faults: %s is for drivers with paths, as in fault+shm; %s has only packets: use drop",
			needs_paths, net->below_driver->name);
	return net->spec.has_seed ? 0 : weft_random_system(&net->spec.seed);
}

static void tell(const struct fault_net *net, const char *faults)
{
	struct weft_net_address address;
	char text[WEFT_NET_TEXT_MAX];

	if (!faults || !*faults)
		return;
	net->below_driver->address(net->below, &address);
	net->below_driver->address_write(&address, text);
	weft_log(WEFT_LOG_INFO, "fault", "net %s over %s faults %s seed %llu", text, net->below_driver->name, faults,
		 (unsigned long long)net->spec.seed);
}

/* As the driver of a card looks at its line. */
static void look(struct weft_timer *timer, void *user)
{
	struct fault_net *net = user;

	if (atomic_load_explicit(&net->is_cut, memory_order_relaxed))
		net->cut(net->user);
	else
		weft_timer_set(net->runner, timer, weft_worker_now(net->runner) + net->spec.notice_us * 1000);
}

static int net_open(const struct weft_net_opts *opts, struct weft_net **out)
{
	struct fault_net *net = calloc(1, sizeof *net);
	struct weft_net_opts below = *opts;
	int rc;

	if (!net)
		return weft_set_error(WEFT_ENOMEM, "no memory for a net");
	net->below_driver = WEFT_CONTAINER_OF(opts->driver, struct fault_net_driver, driver)->below;
	below.faults = NULL;
	rc = read_spec(net, opts->faults);
	if (rc == 0)
		rc = weft__fault_strikes(&net->spec, net->calls, FAULT_DEVICE_OPEN);
	if (rc == 0)
		rc = weft_net_open(net->below_driver, &below, &net->below);
	if (rc < 0) {
		free(net);
		return rc;
	}
	tell(net, opts->faults);
	if (net->spec.notice_us && opts->cut) {
		net->runner = opts->runner;
		net->cut = opts->cut;
		net->user = opts->user;
		weft_timer_init(&net->look, look, net);
		look(&net->look, net);
	}
	*out = (struct weft_net *)(void *)net;
	return 0;
}

static void net_close(struct weft_net **out)
{
	struct fault_net *net = net_of(*out);

	if (net->runner)
		weft_timer_cancel(net->runner, &net->look);
	net->below_driver->close(&net->below);
	free(net);
	*out = NULL;
}

static void net_address(const struct weft_net *base, struct weft_net_address *out)
{
	net_of(base)->below_driver->address(net_of(base)->below, out);
}

static const char *net_degraded(const struct weft_net *base, unsigned int i)
{
	const struct fault_net *net = net_of(base);

	return net->below_driver->degraded ? net->below_driver->degraded(net->below, i) : NULL;
}

static int net_region_open(struct weft_net *base, const struct weft_driver_region *region)
{
	return net_of(base)->below_driver->region_open(net_of(base)->below, region);
}

static void net_region_close(struct weft_net *base, const struct weft_driver_region *region)
{
	net_of(base)->below_driver->region_close(net_of(base)->below, region);
}

static uint32_t rx_capacity_bytes(struct weft_net_port *base)
{
	struct fault_net_port *port = weft__fault_net_port_of(base);

	return port->net->below_driver->rx_capacity_bytes(port->below);
}

/* ---- tables ---- */

static struct fault_net_driver *compose(const struct weft_net_driver *below)
{
	struct fault_net_driver *made = calloc(1, sizeof *made);

	if (!made)
		return NULL;
	snprintf(made->name, sizeof made->name, FAULT_PREFIX "%s", below->name);
	made->below = below;
	made->driver = (struct weft_net_driver){
		.size = sizeof made->driver,
		.name = made->name,
		.caps = (below->caps & ~(uint32_t)(WEFT_NET_RELAYED | WEFT_NET_LEAF_MEMORY)) | WEFT_NET_FAULTS,
		.timing = below->timing,
		.open = net_open,
		.close = net_close,
		.address = net_address,
		.port_open = weft__fault_net_port_open,
		.port_close = weft__fault_net_port_close,
		.address_read = below->address_read,
		.address_write = below->address_write,
		.is_loopback = below->is_loopback,
		.host = below->host,
		.route_open = weft__fault_net_route_open,
		.route_close = weft__fault_net_route_close,
		.arm = weft__fault_net_arm,
		.describe = weft__fault_net_describe,
		.degraded = net_degraded,
		.copies = below->copies,
		.route_from = weft__fault_net_route_from,
		.is_host = below->is_host,
		.is_also_from = weft__fault_net_is_also_from,
		.route_spread = below->route_spread ? weft__fault_net_route_spread : NULL,
		.payload_least = below->payload_least,
		.region_open = below->region_open ? net_region_open : NULL,
		.region_close = below->region_close ? net_region_close : NULL,
		.rx_capacity_bytes = below->rx_capacity_bytes ? rx_capacity_bytes : NULL,
	};
	return made;
}

const struct weft_net_driver *weft__fault_net_over(const struct weft_net_driver *below)
{
	static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
	static struct fault_net_driver *all;
	struct fault_net_driver *at;

	pthread_mutex_lock(&lock);
	for (at = all; at && at->below != below; at = at->next)
		;
	if (!at && (at = compose(below))) {
		at->next = all;
		all = at;
	}
	pthread_mutex_unlock(&lock);
	if (!at)
		weft_set_error(WEFT_ENOMEM, "no memory for driver " FAULT_PREFIX "%s", below->name);
	return at ? &at->driver : NULL;
}
