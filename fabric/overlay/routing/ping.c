/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Measures the round trip and the cost of a route, for the application and for the router itself.
 */
#include "overlay/routing/private.h"

#include <weft/errors.h>

#define PINGS_MAX 1024
#define PING_TIMEOUT_NS (5000 * OVERLAY_MS)

/* A call of weft__router_ping. The answer to any PING that was sent since then completes it. */
struct route_ping {
	struct weft_list link;
	uint64_t cookie, started_ns;
};

void weft__ping_send(struct weft__router *router, struct weft__route_session *session)
{
	uint8_t bytes[ROUTING_FIELDS_BYTES];
	struct weft__encoder out = WEFT__ENCODER(bytes);

	weft__route_encode_header(&out, router->context->boot_id, session->peer->boot_id, &session->route, 1);
	weft__probe_encode(&out, &(struct weft__route_probe){.sent_ns = router->context->now_ns});
	(void)weft__route_emit(router, session->route.ids[1], ROUTING_PING, &out, NULL, 0);
}

int weft__router_ping(struct weft__router *router, uint64_t to, uint64_t cookie)
{
	struct weft__route_session *session;
	struct route_ping *ping;
	bool has_route;
	int rc = weft__router_connect(router, to, &session);

	if (rc < 0)
		return rc;
	ping = router->ping_count < PINGS_MAX ? malloc(sizeof *ping) : NULL;
	if (!ping)
		return weft_set_error(WEFT_EAGAIN, "no room for a ping beside the %u unanswered ones: try again later",
				      router->ping_count);
	weft__discovery_choose(router, session, true);
	has_route = weft__discovery_prepare(router, session);
	*ping = (struct route_ping){.cookie = cookie, .started_ns = router->context->now_ns};
	weft_list_push_back(&session->pings, &ping->link);
	router->ping_count++;
	weft__router_wake_at(router, ping->started_ns + PING_TIMEOUT_NS);
	if (has_route)
		weft__ping_send(router, session);
	weft__transfer_watch(router, session);
	return 0;
}

/* Reports the pings that were started by time_ns, but none that a callback adds. */
static void complete(struct weft__router *router, struct weft__route_session *session, uint64_t time_ns,
		     struct weft_overlay_route *result)
{
	struct weft__overlay_io *io = &router->context->io;
	struct weft_list done;

	weft_list_init(&done);
	WEFT_LIST_FOR_EACH(link, &session->pings) {
		if (WEFT_CONTAINER_OF(link, struct route_ping, link)->started_ns > time_ns)
			break;
		weft_list_remove(link);
		weft_list_push_back(&done, link);
	}
	result->target = session->peer->id;
	WEFT_LIST_FOR_EACH(link, &done) {
		struct route_ping *ping = WEFT_CONTAINER_OF(link, struct route_ping, link);

		result->cookie = ping->cookie;
		free(ping);
		router->ping_count--;
		if (io->on_route)
			io->on_route(result, io->user);
	}
}

void weft__ping_tick(struct weft__router *router, struct weft__route_session *session)
{
	uint64_t now_ns = router->context->now_ns;
	struct weft_overlay_route result = {.status = session->route.count ? -WEFT_ETIMEDOUT : -WEFT_EUNREACHABLE};

	if (session->is_gone) {
		session->is_gone = false;
		complete(router, session, now_ns, &result);
	} else if (now_ns >= PING_TIMEOUT_NS) {
		complete(router, session, now_ns - PING_TIMEOUT_NS, &result);
	}
	if (!weft_list_empty(&session->pings))
		weft__router_wake_at(router,
				     WEFT_CONTAINER_OF(session->pings.next, struct route_ping, link)->started_ns +
					     PING_TIMEOUT_NS);
}

void weft__ping_free_all(struct weft__router *router, struct weft__route_session *session)
{
	WEFT_LIST_FOR_EACH(link, &session->pings) {
		free(WEFT_CONTAINER_OF(link, struct route_ping, link));
		router->ping_count--;
	}
	weft_list_init(&session->pings);
}

static void receive_answer(struct weft__router *router, unsigned int type, const struct weft__route_header *header,
			   const struct weft__route_probe *probe)
{
	struct weft__route_peer *peer = weft__router_find_peer(router, header->path.ids[0], header->source_boot_id);
	struct weft__route_session *session = peer ? peer->session : NULL;
	struct weft_overlay_route result = {.rtt_ns = router->context->now_ns - probe->sent_ns};
	struct weft__route_path path;

	if (!session || header->target_boot_id != router->context->boot_id || probe->sent_ns > router->context->now_ns)
		return;
	weft__route_reverse(&path, &header->path);
	weft__discovery_answered(router, session, type, &path, probe);
	if (type != ROUTING_PONG)
		return;
	result.hops = path.ids + 1;
	result.hop_count = path.count - 1;
	complete(router, session, probe->sent_ns, &result);
	/* A PONG says nothing about messages, which may have been dropped on the same route. */
	if (weft__log_is_empty(&session->unacked)) {
		session->timeouts = 0;
		session->timeout_ns = WEFT_NEVER;
		weft__transfer_watch(router, session);
	}
}

bool weft__ping_receive(struct weft__router *router, struct weft__overlay_frame *frame,
			const struct weft__route_header *header)
{
	struct weft__route_probe probe;
	uint8_t bytes[sizeof probe];
	struct weft__encoder body = WEFT__ENCODER(bytes);

	if (!weft__probe_decode(router, frame, &probe))
		return false;
	if (!weft__route_is_at_target(header)) {
		if (frame->type == ROUTING_PING)
			probe.load_ns += weft__forward_load_ns(router, header, header->path.ids[header->position + 1]);
		weft__probe_encode(&body, &probe);
		weft__forward(router, header, frame->type, bytes, body.len_bytes);
	} else if (frame->type == ROUTING_PING) {
		weft__probe_answer(router, header, ROUTING_PONG, &probe);
	} else {
		receive_answer(router, frame->type, header, &probe);
	}
	return true;
}
