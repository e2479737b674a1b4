/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The listener: validates connect requests with a cookie, and accepts or refuses them.
 */
#include "path/device.h"
#include "path/handshake/accepted.h"
#include "path/handshake/retry_time.h"

#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/hash.h>

#define LISTENER_BURST 16u

void weft__listener_reply(struct weft__path_device *device, const struct weft_net_rx *packet,
			  const struct weft__handshake *request, const struct weft__handshake *handshake)
{
	struct weft_net_route *route;
	int rc;

	device->listener->answers = true;
	rc = device->driver->route_open(device->listener, &packet->from, &route);
	device->listener->answers = false;
	if (rc < 0)
		return; /* no memory or no free route: the connector retransmits */
	weft_net_route_from(route, &packet->to);
	weft__handshake_send(device, route, (uint16_t)request->code, handshake);
	device->driver->route_close(&route);
}

static void cookie_make(const struct weft__path_device *device, const struct weft_net_address *from,
			const struct weft__handshake *request, uint64_t time_ns,
			unsigned char cookie[WEFT__COOKIE_BYTES])
{
	unsigned char bytes[sizeof *from + 24];
	uint64_t mac;

	memcpy(bytes, from, sizeof *from);
	memcpy(bytes + sizeof *from, &time_ns, 8);
	memcpy(bytes + sizeof *from + 8, &request->incarnation, 8);
	memcpy(bytes + sizeof *from + 16, &request->from_path, 8);
	mac = weft_siphash(device->cookie_key, bytes, sizeof bytes);
	memcpy(cookie, &time_ns, 8);
	memcpy(cookie + 8, &mac, 8);
}

static bool cookie_is_valid(const struct weft__path_device *device, const struct weft_net_address *from,
			    const struct weft__handshake *request)
{
	unsigned char expected[WEFT__COOKIE_BYTES];
	uint64_t time_ns;

	memcpy(&time_ns, request->cookie, 8);
	cookie_make(device, from, request, time_ns, expected);
	return request->has_cookie && weft__device_now(device) - time_ns < WEFT__COOKIE_LIFE_NS &&
	       memcmp(expected, request->cookie, sizeof expected) == 0;
}

/* An accepted path on its way from the runner to its worker. */
struct accepted_path {
	struct weft_work_item work;
	struct weft__path *path;
};

static void accepted_begin(struct weft_work_item *work, unsigned int events)
{
	struct accepted_path *accepted = WEFT_CONTAINER_OF(work, struct accepted_path, work);

	if (events & WEFT__PORT_CLOSING || weft__path_begin(weft__path_port(accepted->path), accepted->path) < 0)
		weft__path_discard(accepted->path);
	free(accepted);
}

void weft__listener_refuse(struct weft__path_device *device, const struct weft__handshake *request,
			   const struct weft_net_rx *packet, int code)
{
	struct weft__handshake refusal = {.form = WEFT__FORM_REFUSE,
					  .to_path = request->from_path,
					  .code = (uint32_t)-code};

	if (request->form == WEFT__FORM_CONNECT)
		refusal.features = request->features & WEFT__FEATURE_SHARED_LINK;
	weft__listener_reply(device, packet, request, &refusal);
}

/* The paths of the sender's host on all ports, without subflows; 0 for our own host. */
static uint32_t count_of_machine(struct weft__path_device *device, const struct weft_net_rx *packet)
{
	unsigned int index = weft__source_index(device, &packet->from);
	struct weft_net_address own = packet->to;
	uint32_t count = 0;

	if (!own.len_bytes)
		device->driver->address(device->net, &own);
	if (weft__source_index(device, &own) == index)
		return 0;
	pthread_mutex_lock(&device->lock);
	for (unsigned int i = 1; i < WEFT_NET_PORTS_MAX; i++)
		if (device->ports[i]) {
			const struct weft__path_source *source = &device->ports[i]->shares.sources[index];
			uint32_t paths = atomic_load_explicit(&source->paths, memory_order_relaxed);
			uint32_t subflows = atomic_load_explicit(&source->subflows, memory_order_relaxed);

			count += paths > subflows ? paths - subflows : 0;
		}
	pthread_mutex_unlock(&device->lock);
	return count;
}

void weft__listener_accept(struct weft__path_device *device, const struct weft__handshake *request,
			   const struct weft_net_rx *packet, struct weft__session **session)
{
	struct weft_peer_identity peer = {.incarnation = request->incarnation,
					  .pid = -1,
					  .uid = UINT32_MAX,
					  .machine_paths = count_of_machine(device, packet)};
	struct weft__handshake mine = {.form = WEFT__FORM_ACCEPT,
				       .to_path = request->from_path,
				       .incarnation = device->opts.incarnation,
				       .features = weft__flow_features(device->listener, &packet->from)};
	struct weft__path_port *port;
	struct weft_port *base = NULL;
	struct accepted_path *accepted;
	int rc;

	device->secure.is_tie_broken = session && weft__simultaneous_applies(device, request);
	rc = device->opts.events->accept(device->opts.user, &peer, &request->hello, &mine.hello, &base);
	if (rc < 0) {
		weft__listener_refuse(device, request, packet, rc);
		return;
	}
	port = weft__port_of(base);
	accepted = calloc(1, sizeof *accepted);
	if (!accepted || !(accepted->path = weft__path_new(device, port, &packet->from))) {
		free(accepted);
		weft__listener_refuse(device, request, packet, -WEFT_EAGAIN);
		return;
	}
	accepted->path->own = packet->to;
	weft__path_set_peer(accepted->path, request);
	mine.features |= port->stripes.node ? WEFT__FEATURE_STRIPES : 0;
	mine.from_path = accepted->path->id;
	mine.steer = weft__net_port_steer(port->net);
	if (session) {
		weft__tls_seal_hello(*session, &mine);
		if (!weft__keys_install(accepted->path, *session)) {
			weft__path_discard(accepted->path);
			free(accepted);
			weft__listener_refuse(device, request, packet, -WEFT_EAGAIN);
			return;
		}
		*session = NULL;
	}
	weft__accepted_add(device, request, &packet->from, &mine);
	weft__port_post(port, &accepted->work, accepted_begin);
	weft__listener_reply(device, packet, request, &mine);
	if (device->secure.is_tie_broken)
		weft__simultaneous_on_accept(device, request, &packet->from);
}

static void on_request(struct weft__path_device *device, const struct weft__handshake *request,
		       const struct weft_net_rx *packet)
{
	const struct weft__security *security = device->opts.security;
	const struct weft__handshake *before;

	if (!device->opts.name || !request->from_path || !request->steer)
		return;
	if (request->version != WEFT__WIRE_VERSION) {
		weft__log_version_mismatch(device, request, &packet->from);
		weft__listener_refuse(device, request, packet, -WEFT_EVERSION);
		return;
	}
	if (weft__simultaneous_refuses(device, request, &packet->from)) {
		weft__listener_refuse(device, request, packet, -WEFT_EBUSY);
		return;
	}
	if (!cookie_is_valid(device, &packet->from, request)) {
		struct weft__handshake cookie = {.form = WEFT__FORM_COOKIE,
						 .to_path = request->from_path,
						 .has_cookie = true};

		if (security) {
			cookie.features = weft__device_mode(device);
			cookie.steer = weft__net_port_steer(device->listener); /* a shared NIC needs it */
			cookie.code = weft__retry_time_ms(device->secure.busy_until_ns, weft__device_now(device));
			cookie.hello.len_bytes = WEFT__SECURE_KEY_ID_BYTES;
			security->module->key_hint(security->credentials, cookie.hello.bytes);
		}
		if (weft__simultaneous_applies(device, request)) {
			cookie.features |= WEFT__FEATURE_SHARED_LINK;
			cookie.incarnation = device->opts.incarnation;
		}
		cookie_make(device, &packet->from, request, weft__device_now(device), cookie.cookie);
		weft__listener_reply(device, packet, request, &cookie);
		return;
	}
	before = weft__accepted_find(device, request, &packet->from);
	/* Without space to remember the reply, the connector retransmits. */
	if (before && !request->piece.refusal)
		weft__listener_reply(device, packet, request, before);
	else if (weft__accepted_has_space(device, &packet->from) &&
		 !weft__tls_server_on_request(device, request, packet))
		weft__listener_accept(device, request, packet, NULL);
}

unsigned int weft__listener_poll(void *user)
{
	struct weft__path_device *device = user;
	struct weft_net_rx packets[LISTENER_BURST];
	unsigned int count;

	WEFT_DASSERT(weft_worker_is_owner(device->opts.runner));
	count = device->listener->rx(device->listener, packets, LISTENER_BURST);
	for (unsigned int i = 0; i < count; i++) {
		struct weft__handshake handshake;
		int rc = weft__handshake_read(packets[i].data, packets[i].len_bytes, &handshake);

		if (rc < 0 && rc != -WEFT_EVERSION) {
			/* A packet of a path comes here if it is for a port that we do not have. */
			if (!weft__reset_received(device, &packets[i]) &&
			    !weft__keepalive_on_request(device, &packets[i]))
				weft__reset_send(device->listener, &device->reset_limit, weft__device_now(device),
						 &packets[i]);
			continue;
		}
		if (handshake.form == WEFT__FORM_CONNECT || (handshake.form == WEFT__FORM_TLS && !handshake.to_path))
			on_request(device, &handshake, &packets[i]);
		else
			weft__connect_on_reply(device, &handshake, &packets[i]);
	}
	if (device->listener->reap_due)
		device->listener->reap(device->listener);
	return count;
}
