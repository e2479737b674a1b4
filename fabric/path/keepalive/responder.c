/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The runner's replies to keepalive requests. It replies only for a stalled worker: if one that runs is not heard, the path is
 * broken and must time out. Of a path it reads only what the handshake has fixed.
 */
#include "path/device.h"

/* Path ids are keyed hashes already, but for the slot in their low bits. */
static uint64_t hash_of(uint64_t id)
{
	return id / WEFT__PORT_SLOTS;
}

void weft__keepalive_register(struct weft__path *path)
{
	struct weft__path_device *device = weft__path_port(path)->device;

	WEFT_ASSERT(!path->keepalive.is_registered);
	pthread_mutex_lock(&device->lock);
	weft_hash_table_insert(&device->paths, &path->keepalive.in_device, hash_of(path->id));
	path->keepalive.is_registered = true;
	path->keepalive.heartbeat = UINT64_MAX;
	pthread_mutex_unlock(&device->lock);
}

void weft__keepalive_unregister(struct weft__path *path)
{
	struct weft__path_device *device = weft__path_port(path)->device;

	pthread_mutex_lock(&device->lock);
	if (path->keepalive.is_registered)
		weft_hash_table_remove(&device->paths, &path->keepalive.in_device);
	path->keepalive.is_registered = false;
	pthread_mutex_unlock(&device->lock);
}

/* The path of a new, authentic request, or NULL. With the lock. */
static struct weft__path *find_path(struct weft__path_device *device, const struct weft__keepalive *request)
{
	WEFT_HASH_FOR_EACH(at, &device->paths, hash_of(request->path)) {
		struct weft__path *path = WEFT_CONTAINER_OF(at, struct weft__path, keepalive.in_device);

		if (path->id == request->path && request->number > path->keepalive.received &&
		    weft__keepalive_is_authentic(path, request))
			return path;
	}
	return NULL;
}

/* Whether the worker has not been polled since the path's previous request. Asks it for the next heartbeat. With the lock. */
static bool check_stalled(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);
	uint64_t previous = path->keepalive.heartbeat;

	if (!port->takes_notices)
		return false;
	path->keepalive.heartbeat = atomic_load_explicit(&port->keepalive.heartbeat, memory_order_relaxed);
	weft_work_post(port->worker, &port->notice, WEFT__PORT_HEARTBEAT);
	return path->keepalive.heartbeat == previous;
}

/* The worker ends such a path as soon as it runs. */
static bool has_verdict(const struct weft__path *path)
{
	return path->keys && atomic_load_explicit(&path->keys->verdict, memory_order_relaxed);
}

bool weft__keepalive_on_request(struct weft__path_device *device, const struct weft_net_rx *packet)
{
	unsigned char reply[WEFT__KEEPALIVE_BYTES];
	struct weft_net_address to, own;
	struct weft__keepalive request;
	struct weft__path *path;
	bool replies = false;

	if (!weft__keepalive_read(packet, WEFT__KEEPALIVE_REQUEST, &request))
		return false;
	pthread_mutex_lock(&device->lock);
	path = find_path(device, &request);
	if (path) {
		path->keepalive.received = request.number;
		replies = check_stalled(path) && !has_verdict(path);
	}
	if (replies) {
		weft__keepalive_write(path, WEFT__KEEPALIVE_REPLY, request.number, reply);
		to = path->to;
		own = path->own;
	}
	pthread_mutex_unlock(&device->lock);
	if (replies)
		weft__stateless_send(device->listener, &to, &own, reply, sizeof reply);
	return true;
}
