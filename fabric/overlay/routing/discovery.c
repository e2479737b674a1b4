/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds routes on demand, as Dynamic Source Routing does (RFC 4728). A request spreads from the source and collects its path
 * and cost. The target replies to the first copy and to each cheaper one, and the source takes the cheapest.
 */
#include "overlay/routing/private.h"

#include <weft_internal/backoff.h>

#define RETRY_NS (100 * OVERLAY_MS)
#define RETRY_DOUBLINGS_MAX 3
#define AVOID_SEARCHES_MAX 3
#define REVIEW_NS (4000 * OVERLAY_MS)  /* and up to half as much again */
#define DIRECT_NS (5000 * OVERLAY_MS)  /* after a message that was worth a link, that link is still open */
#define RELAYED_NS (5000 * OVERLAY_MS) /* before an overloaded member tries a failed direct link again */
#define PATH_RETRY_NS (20 * OVERLAY_MS)
#define REQUESTS_MAX 16384
#define REQUEST_LIFETIME_NS (4000 * OVERLAY_MS)
#define REQUEST_COPIES_MAX 8
#define COST_MAX_NS (UINT64_C(1) << 60)
/* A member that may link to the target itself asks only about this many neighbours. */
#define SOURCE_FANOUT 64
#define RELAY_FANOUT 16

struct seen_request {
	struct weft_hash_node by_key;
	struct weft_list link;
	uint64_t cost_ns, expiry_ns;
	unsigned int copies;
};

/* A request as this member passes it on. Its path ends with this member and the target. */
struct path_search {
	struct weft__router *router;
	struct weft__route_header header;
	struct weft__route_probe probe;
	uint64_t cost_limit_ns;
	unsigned int relay_limit, fanout;
};

static uint64_t add_cost(uint64_t a_ns, uint64_t b_ns)
{
	return a_ns < COST_MAX_NS && b_ns < COST_MAX_NS - a_ns ? a_ns + b_ns : COST_MAX_NS;
}

/* A small gain is not worth a change of route, or another copy of a request. */
static uint64_t clearly_below(uint64_t cost_ns)
{
	return cost_ns - cost_ns / 8;
}

/* Adds the latency of the link that a PING or REQUEST has just crossed. */
bool weft__probe_decode(const struct weft__router *router, struct weft__overlay_frame *frame,
			struct weft__route_probe *probe)
{
	struct weft_overlay_member sender;

	probe->sent_ns = weft__decode_uint(&frame->body, 8);
	probe->latency_ns = add_cost(weft__decode_uint(&frame->body, 8), 0);
	probe->load_ns = add_cost(weft__decode_uint(&frame->body, 8), 0);
	if ((frame->type == ROUTING_PING || frame->type == ROUTING_REQUEST) &&
	    weft__membership_find(router->membership, frame->from, &sender))
		probe->latency_ns = add_cost(probe->latency_ns, sender.rtt_ns);
	return !frame->body.failed;
}

void weft__probe_encode(struct weft__encoder *out, const struct weft__route_probe *probe)
{
	weft__encode_uint(out, probe->sent_ns, 8);
	weft__encode_uint(out, probe->latency_ns, 8);
	weft__encode_uint(out, probe->load_ns, 8);
}

void weft__probe_answer(struct weft__router *router, const struct weft__route_header *header, unsigned int type,
			const struct weft__route_probe *probe)
{
	uint8_t bytes[ROUTING_FIELDS_BYTES];
	struct weft__encoder out = WEFT__ENCODER(bytes);
	struct weft__route_path path;

	if (header->target_boot_id != router->context->boot_id)
		return;
	weft__route_reverse(&path, &header->path);
	weft__route_encode_header(&out, router->context->boot_id, header->source_boot_id, &path, 1);
	weft__probe_encode(&out, probe);
	(void)weft__route_emit(router, path.ids[1], type, &out, NULL, 0);
}

static void send_request(const struct path_search *request, uint64_t to)
{
	const struct weft__route_header *header = &request->header;
	struct weft__route_probe probe = request->probe;
	struct weft__route_path path = header->path;
	uint8_t bytes[ROUTING_FIELDS_BYTES];
	struct weft__encoder out = WEFT__ENCODER(bytes);

	if (to != path.ids[path.count - 1]) {
		path.ids[path.count] = path.ids[path.count - 1];
		path.ids[path.count++ - 1] = to;
	}
	if (header->position > 0)
		probe.load_ns = add_cost(probe.load_ns, weft__forward_load_ns(request->router, header, to));
	weft__route_encode_header(&out, header->source_boot_id, header->target_boot_id, &path, header->position + 1);
	weft__probe_encode(&out, &probe);
	weft__encode_uint(&out, request->cost_limit_ns, 8);
	weft__encode_uint(&out, request->relay_limit, 1);
	(void)weft__route_emit(request->router, to, ROUTING_REQUEST, &out, NULL, 0);
}

static void ask_neighbour(const struct weft_overlay_member *neighbour, void *user)
{
	const struct path_search *request = user;
	struct weft__router *router = request->router;

	if (weft__route_contains(&request->header.path, neighbour->id))
		return;
	if (router->neighbour_count <= request->fanout ||
	    weft_random_below(&router->context->random, router->neighbour_count) < request->fanout)
		send_request(request, neighbour->id);
}

static void spread(struct path_search *request)
{
	const struct weft__route_path *path = &request->header.path;
	uint64_t target = path->ids[path->count - 1];

	request->fanout = WEFT_OVERLAY_MEMBERS_MAX;
	if (weft__route_may_use(request->router, target)) {
		send_request(request, target);
		request->fanout = request->header.position ? RELAY_FANOUT : SOURCE_FANOUT;
	}
	if (request->header.position < request->relay_limit)
		weft__membership_each_neighbour(request->router->membership, ask_neighbour, request);
}

static bool is_large(const struct weft__router *router)
{
	return weft__membership_count(router->membership, WEFT_OVERLAY_ALIVE) > OVERLAY_SMALL_MEMBERS;
}

/* Where any member may link to any other, one relay nearly always does, so the search widens only step by step. */
static unsigned int relay_limit(const struct weft__router *router, const struct weft__route_session *session)
{
	const char *topology = weft__membership_topology(router->membership, NULL, NULL);
	unsigned int limit = session->route.count ? session->route.count - 1
						  : 1 + session->discoveries / (is_large(router) ? 6 : 2);

	if (strcmp(topology, "mesh") != 0 && strcmp(topology, "hyparview") != 0)
		return WEFT_OVERLAY_HOPS_MAX - 1;
	if (weft__membership_is_overloaded(router->membership)) /* each relay may need a handshake with the target */
		return session->discoveries > RETRY_DOUBLINGS_MAX;
	return limit < WEFT_OVERLAY_HOPS_MAX ? limit : WEFT_OVERLAY_HOPS_MAX - 1;
}

/* Looks for a route, or for a cheaper one than the session has. */
void weft__discovery_search(struct weft__router *router, struct weft__route_session *session)
{
	struct weft__overlay_context *context = router->context;
	unsigned int doublings = session->discoveries < RETRY_DOUBLINGS_MAX ? session->discoveries
									    : RETRY_DOUBLINGS_MAX;
	struct path_search request = {
		.router = router,
		.header = {.source_boot_id = context->boot_id,
			   .target_boot_id = session->peer->boot_id,
			   .path = {2, {context->id, session->peer->id}}},
		.probe.sent_ns = context->now_ns,
		.cost_limit_ns = session->route.count ? clearly_below(session->route_cost_ns) : UINT64_MAX,
		.relay_limit = relay_limit(router, session),
	};

	if (weft__membership_is_overloaded(router->membership))
		doublings++;
	if (session->discoveries >= AVOID_SEARCHES_MAX)
		router->avoided_until_ns = 0; /* a bad link is better than none */
	context->stats.route_discoveries++;
	spread(&request);
	if (session->route.count)
		return;
	session->discoveries++;
	session->discover_ns = context->now_ns + weft__jitter_ns(RETRY_NS << doublings, context->id + context->now_ns);
	weft__router_wake_at(router, session->discover_ns);
}

/* Whether this copy of a request is the first, or clearly the cheapest so far. */
static bool is_worth_handling(struct weft__router *router, const struct path_search *request, uint64_t cost_ns)
{
	const struct weft__route_header *header = &request->header;
	uint64_t key[4] = {header->path.ids[0], header->source_boot_id, header->path.ids[header->path.count - 1],
			   request->probe.sent_ns};
	uint64_t hash = weft_siphash(router->context->hash_key, key, sizeof key);
	struct weft_hash_table *table = &router->requests_by_key;
	struct weft_hash_node *node = weft_hash_table_first(table, hash);
	struct seen_request *seen;

	if (node) {
		seen = WEFT_CONTAINER_OF(node, struct seen_request, by_key);
		if (seen->copies == REQUEST_COPIES_MAX || cost_ns >= clearly_below(seen->cost_ns))
			return false;
	} else {
		if (table->count >= REQUESTS_MAX || !weft_hash_table_reserve(table, table->count + 1))
			return false;
		seen = calloc(1, sizeof *seen);
		if (!seen)
			return false;
		seen->expiry_ns = router->context->now_ns + REQUEST_LIFETIME_NS;
		weft_hash_table_insert(table, &seen->by_key, hash);
		weft_list_push_back(&router->requests, &seen->link);
		weft__router_wake_at(router, seen->expiry_ns);
	}
	seen->cost_ns = cost_ns;
	seen->copies++;
	return true;
}

void weft__discovery_expire(struct weft__router *router, uint64_t time_ns)
{
	WEFT_LIST_FOR_EACH(link, &router->requests) {
		struct seen_request *seen = WEFT_CONTAINER_OF(link, struct seen_request, link);

		if (seen->expiry_ns > time_ns) {
			weft__router_wake_at(router, seen->expiry_ns);
			return;
		}
		weft_hash_table_remove(&router->requests_by_key, &seen->by_key);
		weft_list_remove(link);
		free(seen);
	}
	weft_hash_table_fini(&router->requests_by_key, NULL);
}

bool weft__discovery_receive_request(struct weft__router *router, struct weft__overlay_frame *frame,
				     const struct weft__route_header *header)
{
	struct path_search request = {.router = router, .header = *header};
	uint64_t cost_ns;

	(void)weft__probe_decode(router, frame, &request.probe);
	request.cost_limit_ns = weft__decode_uint(&frame->body, 8);
	request.relay_limit = (unsigned int)weft__decode_uint(&frame->body, 1);
	if (frame->body.failed || request.relay_limit >= WEFT_OVERLAY_HOPS_MAX ||
	    header->position + 2 < header->path.count)
		return false;
	cost_ns = request.probe.latency_ns + request.probe.load_ns;
	/* A direct link wins at any cost. */
	if (header->path.count > 2 &&
	    (cost_ns >= request.cost_limit_ns || !is_worth_handling(router, &request, cost_ns)))
		return true;
	if (weft__route_is_at_target(header))
		weft__probe_answer(router, header, ROUTING_REPLY, &request.probe);
	else
		spread(&request);
	return true;
}

static void schedule_review(struct weft__router *router, struct weft__route_session *session)
{
	session->review_ns = router->context->now_ns + REVIEW_NS +
			     weft_random_below(&router->context->random, REVIEW_NS / 2);
}

static void set_route(struct weft__router *router, struct weft__route_session *session,
		      const struct weft__route_path *path)
{
	session->route = *path;
	session->follows_links = false;
	session->path_deadline_ns = 0;
	session->discoveries = 0;
	session->discover_ns = WEFT_NEVER;
	schedule_review(router, session);
	weft__transfer_restart(router, session);
}

void weft__discovery_reset(struct weft__router *router, struct weft__route_session *session, bool has_failed)
{
	session->route.count = 0;
	session->route_rtt_ns = 0;
	session->is_reviewing = session->is_queued = false;
	session->discoveries = has_failed && weft__session_is_waiting(session);
	session->timeout_ns = session->discover_ns = WEFT_NEVER;
	if (session->follows_links && session->discoveries) { /* the direct link has not been tried yet */
		session->discoveries = 0;
		if (!weft__membership_is_overloaded(router->membership))
			session->direct_until_ns = router->context->now_ns + DIRECT_NS;
	}
	session->follows_links = false;
	weft__router_wake_at(router, router->context->now_ns);
}

/* A member that is too busy to answer many senders would also get handshakes from each of them, and from all their relays. */
static bool avoids_handshakes(const struct weft__router *router)
{
	return is_large(router) && weft__membership_is_overloaded(router->membership);
}

void weft__discovery_choose(struct weft__router *router, struct weft__route_session *session, bool may_connect)
{
	may_connect &= router->context->now_ns >= session->relayed_until_ns;
	if (may_connect)
		session->direct_until_ns = router->context->now_ns + DIRECT_NS;
	/* An old path may have links that have closed since. */
	if (may_connect ? session->follows_links
			: !weft__session_is_waiting(session) && router->context->now_ns >= session->direct_until_ns &&
				  weft__membership_uses_link_state(router->membership))
		weft__discovery_reset(router, session, false);
}

/* True if the session has got a path over existing links, or waits for one. The links of a new member take a moment to spread. */
static bool follow_links(struct weft__router *router, struct weft__route_session *session)
{
	uint64_t now_ns = router->context->now_ns, round_ns = weft__membership_round_ns(router->membership);
	struct weft__route_path path;

	if (!weft__membership_uses_link_state(router->membership))
		return false;
	if (session->discoveries && avoids_handshakes(router) &&
	    weft__link_state_path(router, session->peer->id, &path) && path.count > 2) {
		session->direct_until_ns = session->discoveries = 0;
		session->relayed_until_ns = now_ns + RELAYED_NS;
	}
	if (now_ns < session->direct_until_ns || session->discoveries)
		return false;
	if (weft__link_state_path(router, session->peer->id, &path)) {
		session->route = path;
		session->follows_links = path.count > 2;
		session->path_deadline_ns = 0;
		session->discover_ns = WEFT_NEVER;
		weft__transfer_restart(router, session);
		return true;
	}
	if (!session->path_deadline_ns)
		session->path_deadline_ns = now_ns + ROUTING_LINK_ROUNDS * round_ns;
	if (now_ns >= session->path_deadline_ns + weft__router_lag_ns(router)) {
		session->direct_until_ns = now_ns + DIRECT_NS;
		return false;
	}
	session->discover_ns = now_ns + (now_ns < session->path_deadline_ns ? PATH_RETRY_NS : round_ns);
	weft__router_wake_at(router, session->discover_ns);
	return true;
}

bool weft__discovery_prepare(struct weft__router *router, struct weft__route_session *session)
{
	uint64_t version, now_ns = router->context->now_ns;

	(void)weft__membership_topology(router->membership, &version, NULL);
	if (version != session->topology_version && (session->route.count > 2 || session->discoveries ||
						     !weft__membership_may_link(router->membership, session->peer->id)))
		weft__discovery_reset(router, session, false);
	session->topology_version = version;
	if (session->route.count > 2 && !session->follows_links && session->review_ns <= now_ns) {
		/* The present route is measured first, to have a cost to compare with. */
		schedule_review(router, session);
		session->is_reviewing = true;
		weft__ping_send(router, session);
	}
	if (session->route.count || follow_links(router, session))
		return session->route.count > 0;
	if (!session->discoveries && weft__route_may_use(router, session->peer->id))
		set_route(router, session, &(struct weft__route_path){2, {router->context->id, session->peer->id}});
	else if (session->discover_ns == WEFT_NEVER || session->discover_ns <= now_ns)
		weft__discovery_search(router, session);
	return session->route.count > 0;
}

static bool is_same_path(const struct weft__route_path *a, const struct weft__route_path *b)
{
	return a->count == b->count && memcmp(a->ids, b->ids, a->count * sizeof *a->ids) == 0;
}

void weft__discovery_answered(struct weft__router *router, struct weft__route_session *session, unsigned int type,
			      const struct weft__route_path *path, const struct weft__route_probe *probe)
{
	uint64_t rtt_ns = router->context->now_ns - probe->sent_ns;
	/* The membership knows only the latency of links between neighbours; the round trip covers the others. */
	uint64_t cost_ns = (probe->latency_ns > rtt_ns ? probe->latency_ns : rtt_ns) + probe->load_ns;
	bool is_current = is_same_path(path, &session->route);
	bool is_better = !session->route.count || path->count == 2 ||
			 (session->route.count > 2 && cost_ns < clearly_below(session->route_cost_ns));

	if (!is_current && !(type == ROUTING_REPLY && is_better && weft__route_may_use(router, path->ids[1])))
		return;
	session->route_cost_ns = cost_ns;
	session->route_rtt_ns = rtt_ns;
	if (!is_current) {
		set_route(router, session, path);
	} else if (type == ROUTING_PONG && session->is_reviewing) {
		session->is_reviewing = false;
		weft__discovery_search(router, session);
	}
}
