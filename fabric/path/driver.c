/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Builds a reliable driver over a net driver.
 */
#include "path/device.h"

#include <weft/errors.h>

const struct weft_net_driver *weft__path_net_of(const struct weft_driver *driver)
{
	return WEFT_CONTAINER_OF(driver, struct weft__path_over, driver)->net;
}

weft__stream_fn *weft__path_streams_of(const struct weft_driver *driver)
{
	return WEFT_CONTAINER_OF(driver, struct weft__path_over, driver)->stream_of;
}

static uint8_t by_class(uint64_t meta, enum weft_class class_)
{
	(void)meta;
	return (uint8_t)class_;
}

static void arm(struct weft_port *base, bool on)
{
	struct weft__path_port *port = weft__port_of(base);

	if (on)
		weft__paths_before_sleep(port);
	port->device->driver->arm(port->net, on);
	weft__migration_arm(port, on);
}

static void describe(struct weft_port *base, struct weft_driver_stats *out)
{
	*out = weft__port_of(base)->stats;
}

void weft__path_describe(struct weft_port *base, struct weft__path_stats *out)
{
	*out = weft__port_of(base)->path_stats;
}

uint64_t weft__path_packet_count(struct weft_port *base)
{
	const struct weft__path_port *port = weft__port_of(base);

	return port->path_stats.rx_packets + port->path_stats.tx_packets;
}

uint64_t weft__path_transfer_progress(struct weft_port *base, uint64_t before_ns)
{
	struct weft__path_port *port = weft__port_of(base);
	uint64_t sum = 0;

	WEFT_LIST_FOR_EACH(at, &port->outgoing.all) {
		const struct weft__outgoing *outgoing = WEFT_CONTAINER_OF(at, struct weft__outgoing, in_port);

		if (outgoing->started_ns >= before_ns)
			break;
		sum += 1 + outgoing->granted_bytes + outgoing->arrived_bytes;
	}
	WEFT_LIST_FOR_EACH(at, &port->incoming.receiving) {
		const struct weft__incoming *incoming = WEFT_CONTAINER_OF(at, struct weft__incoming, in_receiving);

		if (incoming->started_ns >= before_ns)
			break;
		sum += 1 + incoming->received_bytes;
	}
	return sum;
}

bool weft__path_is_low_latency(struct weft_port *port)
{
	return weft__port_is_low_latency(weft__port_of(port));
}

static int share(struct weft_path *path, uint32_t segment_id)
{
	(void)path;
	(void)segment_id; /* nothing is shared: bytes are sent */
	return 0;
}

static void address(const struct weft_device *base, char *text)
{
	const struct weft__path_device *device = (const struct weft__path_device *)(const void *)base;
	struct weft_net_address own;

	device->driver->address(device->net, &own);
	device->driver->address_write(&own, text);
}

const char *weft__path_degraded(const struct weft_device *base, unsigned int i)
{
	const struct weft__path_device *device = (const struct weft__path_device *)(const void *)base;

	return device->driver->degraded ? device->driver->degraded(device->net, i) : NULL;
}

bool weft__path_verbs_address(const struct weft_device *base, char text[WEFT_NET_TEXT_MAX])
{
	return weft__data_verbs_address(((const struct weft__path_device *)(const void *)base)->listener, text);
}

void weft__path_set_peer_timeout(struct weft_device *base, uint64_t timeout_ns)
{
	struct weft__path_device *device = (struct weft__path_device *)(void *)base;

	__atomic_store_n(&device->opts.peer_timeout_ns, timeout_ns, __ATOMIC_RELAXED);
}

static const struct weft_auth *auth(const struct weft_path *base)
{
	const struct weft__path_keys *keys = WEFT_CONTAINER_OF(base, const struct weft__path, base)->keys;

	return keys ? &keys->session->auth : NULL;
}

static bool can_lend(const struct weft_path *base, const struct weft_buf *buf)
{
	const struct weft_net_driver *net = weft__port_of(base->port)->device->driver;

	(void)buf;
	return !(net->caps & WEFT_NET_REFERS) || net->region_open;
}

static int region_open(struct weft_device *base, const struct weft_driver_region *region)
{
	const struct weft__path_device *device = (const struct weft__path_device *)(const void *)base;

	return device->driver->region_open ? device->driver->region_open(device->net, region) : 0;
}

static void region_close(struct weft_device *base, const struct weft_driver_region *region)
{
	const struct weft__path_device *device = (const struct weft__path_device *)(const void *)base;

	if (device->driver->region_close)
		device->driver->region_close(device->net, region);
}

#define OVERS_MAX 64
static struct weft__path_over overs[OVERS_MAX];
static unsigned int over_count;
static pthread_mutex_t overs_lock = PTHREAD_MUTEX_INITIALIZER;

void weft__path_over_init(struct weft__path_over *over, const struct weft_net_driver *net, weft__stream_fn *stream_of)
{
	over->net = net;
	over->stream_of = stream_of;
	over->driver = (struct weft_driver){
		.size = sizeof over->driver,
		.name = net->name,
		.caps = WEFT_DRIVER_RELIABLE | WEFT_DRIVER_LOANS |
			(net->caps & WEFT_NET_WAKES ? WEFT_DRIVER_WAKES : 0) |
			(net->caps & WEFT_NET_FAULTS ? WEFT_DRIVER_FAULTS : 0),
		.device_open = weft__path_device_open,
		.device_close = weft__path_device_close,
		.port_open = weft__path_port_open,
		.port_close = weft__path_port_close,
		.connect = weft__path_connect,
		.disconnect = weft__path_disconnect,
		.share = share,
		.arm = arm,
		.describe = describe,
		.address = address,
		.copies = net->copies,
		.unacked_bytes = weft__path_unacked_bytes,
		.auth = auth,
		.can_lend = can_lend,
		.region_open = region_open,
		.region_close = region_close,
	};
}

const struct weft_driver *weft__path_driver_over(const struct weft_net_driver *net, weft__stream_fn *stream_of)
{
	struct weft__path_over *over = NULL;

	if (!stream_of)
		stream_of = by_class;

	pthread_mutex_lock(&overs_lock);
	for (unsigned int i = 0; i < over_count && !over; i++)
		if (overs[i].net == net && overs[i].stream_of == stream_of)
			over = &overs[i];
	if (!over && over_count < OVERS_MAX) {
		over = &overs[over_count++];
		weft__path_over_init(over, net, stream_of);
	}
	pthread_mutex_unlock(&overs_lock);
	if (!over) {
		weft_set_error(WEFT_ENOSPC, "more than %d kinds of network", OVERS_MAX);
		return NULL;
	}
	return &over->driver;
}
