/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Services: what they send, and what they are told.
 */
#include "mesh/mesh.h"

#include <string.h>
#include <weft/opts.h>

#define COOKIE_BITS 56 /* the service's number travels above them */
#define SHORT_MESSAGE_BYTES 2048
#define EXTENDED_MARK 0xff /* then the number. Neither JSON nor a CRL message starts with it */

#define CALL(mesh, service, callback, ...)                \
	do {                                              \
		(mesh)->callback_depth++;                 \
		if ((service)->callback)                  \
			(service)->callback(__VA_ARGS__); \
		(mesh)->callback_depth--;                 \
	} while (0)

static bool is_extended(unsigned int service)
{
	return service >= WEFT__MESH_FIRST_EXTENDED && service < WEFT__MESH_FIRST_EXTENDED + WEFT__MESH_EXTENDED_COUNT;
}

static struct weft_mesh_service *service_at(struct weft_mesh *mesh, unsigned int service)
{
	return &mesh->services[is_extended(service) ? service - WEFT__MESH_FIRST_EXTENDED + WEFT_OVERLAY_SERVICES
						    : service % WEFT_OVERLAY_SERVICES];
}

static bool carries_extended(const struct weft_overlay_message *message)
{
	return message->service == WEFT__MESH_MEMBERS && message->len_bytes >= WEFT__MESH_EXTENDED_PREFIX_BYTES &&
	       *(const uint8_t *)message->data == EXTENDED_MARK;
}

static void receive_extended(struct weft_mesh *mesh, struct weft_overlay_message message)
{
	const uint8_t *bytes = message.data;
	const struct weft_mesh_service *service = service_at(mesh, bytes[1]);

	message.service = bytes[1];
	message.data = bytes + WEFT__MESH_EXTENDED_PREFIX_BYTES;
	message.len_bytes -= WEFT__MESH_EXTENDED_PREFIX_BYTES;
	if (is_extended(message.service))
		CALL(mesh, service, on_message, &message, service->user);
}

/* To all members if to is NULL. */
static int send_message(struct weft_mesh *mesh, const uint64_t *to, unsigned int service, const void *data,
			size_t len_bytes)
{
	if (!is_extended(service))
		return weft__mesh_send(mesh, to, service, data, len_bytes);
	if (len_bytes > WEFT__MESH_EXTENDED_MESSAGE_MAX)
		return weft_set_error(WEFT_EMSGSIZE, "cannot send %zu bytes: split it into messages of at most %d",
				      len_bytes, WEFT__MESH_EXTENDED_MESSAGE_MAX);
	mesh->traced[0] = EXTENDED_MARK;
	mesh->traced[1] = (uint8_t)service;
	if (len_bytes)
		memcpy(mesh->traced + WEFT__MESH_EXTENDED_PREFIX_BYTES, data, len_bytes);
	return weft__mesh_send(mesh, to, WEFT__MESH_MEMBERS, mesh->traced,
			       WEFT__MESH_EXTENDED_PREFIX_BYTES + len_bytes);
}

static void on_member(const struct weft_overlay_member *member, void *user)
{
	struct weft_mesh *mesh = user;

	weft__mesh_roster_update(mesh, member);
	if (member->reason == WEFT_OVERLAY_RESTARTED)
		weft__mesh_peers_restarted(mesh, member);
	for (unsigned int i = 0; i < MESH_SERVICE_SLOTS; i++)
		CALL(mesh, &mesh->services[i], on_member, member, mesh->services[i].user);
}

/* A loss is reported with the origin's next broadcast, whatever its service. Topics must hear of it: it may have had interest. */
static void report_missed(struct weft_mesh *mesh, struct weft_overlay_message message)
{
	const struct weft_mesh_service *topics = &mesh->services[WEFT__MESH_TOPICS];

	message.service = WEFT__MESH_TOPICS;
	message.len_bytes = 0;
	CALL(mesh, topics, on_message, &message, topics->user);
}

void weft__mesh_services_readmit(struct weft_mesh *mesh, uint64_t id)
{
	struct weft_overlay_member member;

	if (weft__membership_find(mesh->overlay.membership, id, &member))
		report_missed(mesh, (struct weft_overlay_message){.origin = id,
								  .origin_boot_id = member.boot_id,
								  .missed = 1});
}

static void on_message(const struct weft_overlay_message *message, void *user)
{
	struct weft_mesh *mesh = user;
	const struct weft_mesh_service *service = &mesh->services[message->service];

	WEFT_ASSERT(message->service < WEFT_OVERLAY_SERVICES);
	if (weft__mesh_excludes(mesh, message->origin))
		return;
	if (message->missed && message->is_broadcast && message->service != WEFT__MESH_TOPICS)
		report_missed(mesh, *message);
	if (message->service == WEFT__MESH_TRACE)
		weft__mesh_receive_traced(mesh, *message, on_message);
	else if (carries_extended(message))
		receive_extended(mesh, *message);
	else
		CALL(mesh, service, on_message, message, service->user);
}

static void on_route(const struct weft_overlay_route *route, void *user)
{
	struct weft_mesh *mesh = user;
	const struct weft_mesh_service *service = service_at(mesh, (unsigned int)(route->cookie >> COOKIE_BITS));
	struct weft_overlay_route result = *route;

	result.cookie &= (UINT64_C(1) << COOKIE_BITS) - 1;
	CALL(mesh, service, on_route, &result, service->user);
}

static void on_undelivered(uint64_t member, uint64_t count, void *user)
{
	struct weft_mesh *mesh = user;

	for (unsigned int i = 0; i < MESH_SERVICE_SLOTS; i++)
		CALL(mesh, &mesh->services[i], on_undelivered, member, count, mesh->services[i].user);
}

static void on_writable(void *user)
{
	struct weft_mesh *mesh = user;

	for (unsigned int i = 0; i < MESH_SERVICE_SLOTS; i++)
		CALL(mesh, &mesh->services[i], on_writable, mesh->services[i].user);
}

void weft__mesh_services_io(struct weft__overlay_io *io)
{
	io->on_member = on_member;
	io->on_message = on_message;
	io->on_relay = weft__mesh_on_relay;
	io->on_route = on_route;
	io->on_undelivered = on_undelivered;
	io->on_writable = on_writable;
}

static int check_service(unsigned int service)
{
	if (service == WEFT__MESH_TRACE)
		return weft_set_error(WEFT_EINVAL, "service %u carries trace context: applications use 8 to %d",
				      service, WEFT_OVERLAY_SERVICES - 1);
	if (service < WEFT_OVERLAY_SERVICES || is_extended(service))
		return 0;
	return weft_set_error(WEFT_EINVAL, "service %u: the numbers are 0 to %d", service, WEFT_OVERLAY_SERVICES - 1);
}

int weft_mesh_serve(struct weft_mesh *mesh, unsigned int service, const struct weft_mesh_service *calls)
{
	struct weft_mesh_service full = {.size = calls ? sizeof full : 0};
	int rc = check_service(service);

	if (rc == 0 && calls && service_at(mesh, service)->size)
		rc = weft_set_error(WEFT_EEXIST, "service %u is attached already", service);
	if (rc == 0 && calls)
		rc = weft_opts_take(&full, sizeof full, calls, "weft_mesh_service");
	if (rc == 0)
		*service_at(mesh, service) = full;
	return rc;
}

int weft__mesh_send_control(struct weft_mesh *mesh, uint64_t member, unsigned int service, const void *data,
			    size_t len_bytes)
{
	int rc;

	weft__mesh_begin(mesh);
	rc = weft__router_send_control(mesh->overlay.router, member, service, data, len_bytes);
	weft__mesh_end(mesh);
	return rc;
}

static bool follows_links(const struct weft_mesh *mesh, unsigned int service, size_t len_bytes)
{
	/* A subscriber polls every host, and most have nothing to report. */
	if (service == WEFT__MESH_EVENTS)
		return len_bytes <= SHORT_MESSAGE_BYTES;
	/* The origin of a broadcast or a removal exchanges a few short messages with every host. */
	if (service == WEFT__MESH_CACHE)
		return len_bytes <= SHORT_MESSAGE_BYTES &&
		       weft__membership_count(mesh->overlay.membership, WEFT_OVERLAY_ALIVE) > OVERLAY_SMALL_MEMBERS;
	return service < WEFT_OVERLAY_SERVICES && WEFT__MESH_CONTROL_SERVICES & 1u << service;
}

int weft_mesh_send(struct weft_mesh *mesh, uint64_t member, unsigned int service, const void *data, size_t len_bytes)
{
	int rc;

	if (follows_links(mesh, service, len_bytes))
		return weft__mesh_send_control(mesh, member, service, data, len_bytes);
	weft__mesh_begin(mesh);
	rc = check_service(service) ?: send_message(mesh, &member, service, data, len_bytes);
	weft__mesh_end(mesh);
	return rc;
}

int weft__mesh_send_priority(struct weft_mesh *mesh, uint64_t member, unsigned int service, const void *data,
			     size_t len_bytes)
{
	int rc;

	WEFT_ASSERT(service < WEFT_OVERLAY_SERVICES);
	weft__mesh_begin(mesh);
	rc = weft__router_send_datagram(mesh->overlay.router, member, service, data, len_bytes);
	weft__mesh_end(mesh);
	return rc == -WEFT_EUNREACHABLE ? weft_mesh_send(mesh, member, service, data, len_bytes) : rc;
}

int weft_mesh_broadcast(struct weft_mesh *mesh, unsigned int service, const void *data, size_t len_bytes)
{
	int rc;

	weft__mesh_begin(mesh);
	rc = check_service(service) ?: send_message(mesh, NULL, service, data, len_bytes);
	weft__mesh_end(mesh);
	return rc;
}

int weft_mesh_ping(struct weft_mesh *mesh, uint64_t member, unsigned int service, uint64_t cookie)
{
	int rc;

	if (cookie >> COOKIE_BITS)
		return weft_set_error(WEFT_EINVAL, "the cookie of a ping must be below 2^%d", COOKIE_BITS);
	cookie |= (uint64_t)service << COOKIE_BITS;
	weft__mesh_begin(mesh);
	rc = check_service(service) ?: weft__router_ping(mesh->overlay.router, member, cookie);
	weft__mesh_end(mesh);
	return rc;
}
