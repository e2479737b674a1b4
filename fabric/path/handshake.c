/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How paths are made, on the runner: the door, and who answers there. Who knocks is in knock.c.
 */
#include "path/device.h"

#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/hash.h>
#include <weft/log.h>

#define DOOR_BURST 16u

void weft__greeting_send(struct weft__path_device *device, struct weft_net_route *route, uint16_t steer,
			 const struct weft__greeting *greeting)
{
	unsigned char packet[WEFT__KNOCK_BYTES];
	struct weft_net_tx tx = {.route = route, .piece_count = 1};

	/* Should the door be full: it is said again, or asked again. */
	tx.pieces[0] = (struct weft_net_piece){.data = packet,
					       .len_bytes = weft__greeting_write(greeting, steer, packet)};
	(void)device->door->tx(device->door, &tx, 1);
}

/* To who knocked, from where he did. */
static void answer(struct weft__path_device *device, const struct weft_net_rx *packet,
		   const struct weft__greeting *knock, const struct weft__greeting *greeting)
{
	struct weft_net_route *route;
	int rc;

	device->door->answers = true;
	rc = device->driver->route_open(device->door, &packet->from, &route);
	device->door->answers = false;
	if (rc < 0)
		return; /* no memory, or so many knock: who does will do so again */
	weft_net_route_from(route, &packet->to);
	weft__greeting_send(device, route, (uint16_t)knock->code, greeting);
	device->driver->route_close(&route);
}

/* ---- a path that is to be ---- */

struct weft__path *weft__path_new(struct weft__path_device *device, struct weft__path_port *port,
				  const struct weft_net_address *to)
{
	struct weft__path *path = calloc(1, sizeof *path);

	if (!path)
		return NULL;
	path->base.port = &port->base;
	path->to = *to;
	path->source = weft__source_of(port, to);
	path->base.peer.pid = -1;
	path->base.peer.uid = UINT32_MAX;
	path->allowance_bytes = path->allowed_bytes = path->proven_bytes = WEFT__UNSCHEDULED_BYTES;
	weft__ranges_init(&path->came);
	for (unsigned int queue = 0; queue < WEFT__QUEUES; queue++) {
		weft_list_init(&path->waiting[queue]);
		weft_list_init(&path->again[queue]);
	}
	for (unsigned int class_ = 0; class_ < WEFT_CLASS_COUNT; class_++) {
		weft_list_init(&path->large[class_]);
		weft_list_init(&path->untold[class_]);
	}
	weft_list_init(&path->in_port);
	weft_list_init(&path->in_dirty);
	weft_list_init(&path->outgoing);
	weft_list_init(&path->small);
	weft_list_init(&path->small_sent);
	weft_list_init(&path->incoming);
	weft_list_init(&path->held);
	path->hello = malloc(sizeof *path->hello);
	if (!path->hello || weft__device_slot_take(device, path) < 0) {
		free(path->hello);
		free(path);
		return NULL;
	}
	return path;
}

void weft__path_forget(struct weft__path *path)
{
	weft__device_slot_free(path);
	free(path->hello);
	free(path);
}

void weft__path_know_peer(struct weft__path *path, const struct weft__greeting *greeting)
{
	path->peer_id = greeting->from_path;
	path->peer_steer = greeting->steer;
	path->peer_features = greeting->features & WEFT__FEATURES;
	path->base.peer.incarnation = greeting->incarnation;
	*path->hello = greeting->hello;
}

/* ---- who answers ---- */

static void cookie_make(const struct weft__path_device *device, const struct weft_net_address *from,
			const struct weft__greeting *knock, uint64_t time_ns, unsigned char cookie[WEFT__COOKIE_BYTES])
{
	unsigned char bytes[sizeof *from + 24];
	uint64_t mac;

	memcpy(bytes, from, sizeof *from);
	memcpy(bytes + sizeof *from, &time_ns, 8);
	memcpy(bytes + sizeof *from + 8, &knock->incarnation, 8);
	memcpy(bytes + sizeof *from + 16, &knock->from_path, 8);
	mac = weft_siphash(device->cookie_key, bytes, sizeof bytes);
	memcpy(cookie, &time_ns, 8);
	memcpy(cookie + 8, &mac, 8);
}

static bool cookie_good(const struct weft__path_device *device, const struct weft_net_address *from,
			const struct weft__greeting *knock)
{
	unsigned char expected[WEFT__COOKIE_BYTES];
	uint64_t time_ns;

	memcpy(&time_ns, knock->cookie, 8);
	cookie_make(device, from, knock, time_ns, expected);
	return knock->has_cookie && weft__device_now(device) - time_ns < WEFT__COOKIE_LIFE_NS &&
	       memcmp(expected, knock->cookie, sizeof expected) == 0;
}

/* On the worker: a path that was accepted. */
struct embryo {
	struct weft__errand errand;
	struct weft__path *path;
};

static void embryo_drop(struct weft__errand *errand)
{
	struct embryo *embryo = WEFT_CONTAINER_OF(errand, struct embryo, errand);

	weft__path_forget(embryo->path);
	free(embryo);
}

static void embryo_begin(struct weft__errand *errand)
{
	struct embryo *embryo = WEFT_CONTAINER_OF(errand, struct embryo, errand);

	if (weft__path_begin(embryo->errand.port, embryo->path) < 0)
		weft__path_forget(embryo->path); /* the peer hears nothing, and gives up */
	free(embryo);
}

static void refuse(struct weft__path_device *device, const struct weft__greeting *knock,
		   const struct weft_net_rx *packet, int code)
{
	struct weft__greeting refusal = {.form = WEFT__FORM_REFUSE,
					 .to_path = knock->from_path,
					 .code = (uint32_t)-code};

	answer(device, packet, knock, &refusal);
}

/* All that the machine has, with whatever port; none if it is ours. */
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
		if (device->ports[i])
			count += atomic_load_explicit(&device->ports[i]->sources[index].paths, memory_order_relaxed);
	pthread_mutex_unlock(&device->lock);
	return count;
}

static void accept_knock(struct weft__path_device *device, const struct weft__greeting *knock,
			 const struct weft_net_rx *packet)
{
	struct weft_peer_identity peer = {.incarnation = knock->incarnation,
					  .pid = -1,
					  .uid = UINT32_MAX,
					  .machine_paths = count_of_machine(device, packet)};
	struct weft__greeting mine = {.form = WEFT__FORM_ACCEPT,
				      .to_path = knock->from_path,
				      .incarnation = device->opts.incarnation,
				      .features = WEFT__FEATURES};
	struct weft__path_port *port;
	struct weft_port *base = NULL;
	struct embryo *embryo;
	int rc;

	if (!weft__accepted_room(device, &packet->from))
		return; /* so many at once: it will knock again */
	rc = device->opts.events->accept(device->opts.user, &peer, &knock->hello, &mine.hello, &base);
	if (rc < 0) {
		refuse(device, knock, packet, rc);
		return;
	}
	port = weft__port_of(base);
	embryo = calloc(1, sizeof *embryo);
	if (!embryo || !(embryo->path = weft__path_new(device, port, &packet->from))) {
		free(embryo);
		refuse(device, knock, packet, -WEFT_EAGAIN);
		return;
	}
	embryo->path->own = packet->to;
	weft__path_know_peer(embryo->path, knock);
	mine.from_path = embryo->path->id;
	mine.steer = weft__net_port_steer(port->net);
	weft__accepted_add(device, knock, &packet->from, &mine);
	embryo->errand.port = port;
	embryo->errand.run = embryo_begin;
	embryo->errand.drop = embryo_drop;
	weft__errand_run(device, &embryo->errand);
	answer(device, packet, knock, &mine);
}

static void knocked(struct weft__path_device *device, const struct weft__greeting *knock,
		    const struct weft_net_rx *packet)
{
	const struct weft__accepted *before;

	if (!device->opts.name || !knock->from_path || !knock->steer)
		return;
	if (knock->version != WEFT__WIRE_VERSION) {
		weft__version_differs(device, knock, &packet->from);
		refuse(device, knock, packet, -WEFT_EVERSION);
		return;
	}
	if (!cookie_good(device, &packet->from, knock)) {
		struct weft__greeting cookie = {.form = WEFT__FORM_COOKIE,
						.to_path = knock->from_path,
						.has_cookie = true};

		cookie_make(device, &packet->from, knock, weft__device_now(device), cookie.cookie);
		answer(device, packet, knock, &cookie);
		return;
	}
	before = weft__accepted_find(device, knock, &packet->from);
	if (before)
		answer(device, packet, knock, &before->answer);
	else
		accept_knock(device, knock, packet);
}

/* ---- the door ---- */

void weft__version_differs(struct weft__path_device *device, const struct weft__greeting *greeting,
			   const struct weft_net_address *from)
{
	char text[WEFT_NET_TEXT_MAX];

	if (device->version_said) /* whoever does not fit comes again and again */
		return;
	device->version_said = true;
	device->driver->address_write(from, text);
	weft_log(WEFT_LOG_WARN, "path",
		 "%s speaks version %u of packets, this is version %u action run versions of weft that fit together",
		 text, greeting->version, WEFT__WIRE_VERSION);
}

unsigned int weft__handshake_poll(void *user)
{
	struct weft__path_device *device = user;
	struct weft_net_rx packets[DOOR_BURST];
	unsigned int count = device->door->rx(device->door, packets, DOOR_BURST);

	for (unsigned int i = 0; i < count; i++) {
		struct weft__greeting greeting;
		int rc = weft__greeting_read(packets[i].data, packets[i].len_bytes, &greeting);

		if (rc < 0 && rc != -WEFT_EVERSION) {
			/* A packet of a path comes here if it is for a port that we do not have. */
			if (!weft__reset_received(device, &packets[i]))
				weft__reset_send(device->door, &device->reset_limit, weft__device_now(device),
						 &packets[i]);
			continue;
		}
		if (greeting.form == WEFT__FORM_KNOCK)
			knocked(device, &greeting, &packets[i]);
		else
			weft__knock_answered(device, &greeting, &packets[i]);
	}
	if (device->door->reap_due)
		device->door->reap(device->door);
	return count;
}
