/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Drivers of datagrams by name, and how nets and ports of them are opened: the driver does it, and what it leaves out of a
 * port is filled in.
 */
#include "core/core.h"

#include "fault/fault_net.h"

#include <string.h>
#include <weft/errors.h>
#include <weft/opts.h>

/* Tables of before it was added end sooner. */
#define HAS(driver, function) ((driver)->size > offsetof(struct weft_net_driver, function) && (driver)->function)

extern const struct weft_net_driver weft__udp_driver, weft__member_driver;

/* An explicit list: no driver registers itself. */
static const struct weft_net_driver *const built_in[] = {&weft__udp_driver, &weft__member_driver};

const struct weft_net_driver *weft_net_driver_at(unsigned int i)
{
	return i < sizeof built_in / sizeof *built_in ? built_in[i] : NULL;
}

static const char *name_at(unsigned int i)
{
	return weft_net_driver_at(i) ? weft_net_driver_at(i)->name : NULL;
}

static const struct weft__module_kind kind = {
	.what = "driver of datagrams",
	.symbol = "weft_net_driver_module",
	.abi = WEFT_NET_DRIVER_ABI,
	.least_bytes = offsetof(struct weft_net_driver, open),
	.complete = weft__net_driver_complete,
	.built_in = name_at,
};

static const struct weft_net_driver *find_plain(const char *name)
{
	for (unsigned int i = 0; weft_net_driver_at(i); i++)
		if (strcmp(weft_net_driver_at(i)->name, name) == 0)
			return weft_net_driver_at(i);
	return weft__module_find(&kind, name);
}

const struct weft_net_driver *weft_net_driver_find(const char *name)
{
	const struct weft_net_driver *below;

	if (strncmp(name, FAULT_PREFIX, strlen(FAULT_PREFIX)) != 0)
		return find_plain(name);
	below = find_plain(name + strlen(FAULT_PREFIX));
	return below ? weft__fault_net_over(below) : NULL;
}

const struct weft_net_driver *weft_net_addresses(const char *name)
{
	const struct weft_net_driver *net = weft_net_driver_find(name);
	const struct weft_driver *driver = net ? NULL : weft_driver_find(name);

	if (driver && driver->addresses)
		return weft_net_driver_find(driver->addresses);
	return net ? net : weft_net_driver_find(name); /* and it says why not */
}

void weft_net_opts_init(struct weft_net_opts *opts, size_t size)
{
	const struct weft_net_opts defaults = {0};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

void weft_net_port_opts_init(struct weft_net_port_opts *opts, size_t size)
{
	const struct weft_net_port_opts defaults = {0};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

int weft_net_open(const struct weft_net_driver *driver, const struct weft_net_opts *opts, struct weft_net **out)
{
	struct weft_net_opts full;
	int rc = WEFT_OPTS_TAKE_UNSIZED(weft_net_opts, &full, opts, checks_itself);

	if (rc < 0)
		return rc;
	full.driver = driver;
	if (full.faults && !(driver->caps & WEFT_NET_FAULTS))
		return weft_set_error(WEFT_EINVAL,
				      "faults \"%.200s\" for driver %s, which injects none: use driver fault+%s",
				      full.faults, driver->name, driver->name);
	if (full.takes_all && !(driver->caps & WEFT_NET_TAKES_ALL))
		return weft_set_error(WEFT_ENOTSUP, "driver %s cannot share its network: udp, dpdk and ud can",
				      driver->name);
	if (full.takes_all && full.worker_count > (driver->caps & WEFT_NET_QUEUES ? WEFT_NET_QUEUES_MAX : 1))
		return weft_set_error(WEFT_ENOTSUP, "driver %s cannot share its network with %u workers", driver->name,
				      full.worker_count);
	return driver->open(&full, out);
}

bool weft_net_is_host(const struct weft_net_driver *driver, const struct weft_net_address *address)
{
	return !HAS(driver, is_host) || driver->is_host(address);
}

bool weft_net_is_from(const struct weft_net_route *route, const struct weft_net_address *from)
{
	const struct weft_net_driver *driver = route->port->driver;

	return memcmp(from, &route->to, sizeof *from) == 0 ||
	       (HAS(driver, is_also_from) && driver->is_also_from(route, from));
}

void weft_net_route_from(struct weft_net_route *route, const struct weft_net_address *own)
{
	const struct weft_net_driver *driver = route->port->driver;

	if (own->len_bytes && HAS(driver, route_from))
		driver->route_from(route, own);
}

int weft_net_port_open(const struct weft_net_driver *driver, struct weft_net *net,
		       const struct weft_net_port_opts *given, struct weft_net_port **out)
{
	struct weft_net_port_opts full, *opts = &full;
	struct weft_net_port *port = NULL;
	int rc = WEFT_OPTS_TAKE_UNSIZED(weft_net_port_opts, &full, given, user);

	if (rc < 0)
		return rc;
	if (opts->index >= WEFT_NET_PORTS_MAX)
		return weft_set_error(WEFT_EINVAL, "a net has no port %u: they count from 0 to %u", opts->index,
				      WEFT_NET_PORTS_MAX - 1);
	rc = driver->port_open(net, opts, &port);
	if (rc < 0)
		return rc;
	port->driver = driver;
	port->net = net;
	port->index = opts->index;
	if (!port->steer)
		port->steer = (uint16_t)opts->index;
	if (!port->payload_least)
		port->payload_least = driver->payload_least;
	port->user = opts->user;
	weft__net_port_complete(port);
	*out = port;
	return 0;
}
