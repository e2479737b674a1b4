/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The router's inputs, and its table of peers and sessions.
 */
#include "overlay/routing/private.h"

#include <inttypes.h>
#include <weft/errors.h>

#define PEERS_MAX ((size_t)2 * WEFT_OVERLAY_MEMBERS_MAX)
#define EVICTION_TRIES 16

int weft__router_open(struct weft__overlay_context *context, const struct weft__membership *membership,
		      struct weft__router **out)
{
	struct weft__router *router = calloc(1, sizeof *router);

	if (!router)
		return weft_set_error_static(WEFT_ENOMEM, "no memory for the overlay's router");
	router->context = context;
	router->membership = membership;
	router->deadline_ns = WEFT_NEVER;
	weft_list_init(&router->peers_by_use);
	weft_list_init(&router->sessions);
	weft_list_init(&router->requests);
	weft_list_init(&router->queues);
	weft_list_init(&router->links.records);
	*out = router;
	return 0;
}

static struct weft__route_session *session_at(const struct weft_list *link)
{
	return WEFT_CONTAINER_OF(link, struct weft__route_session, link);
}

static void free_session(struct weft__router *router, struct weft__route_session *session)
{
	session->peer->sent = session->unacked.next;
	session->peer->session = NULL;
	weft__ping_free_all(router, session);
	weft__log_clear(&session->unacked);
	weft_list_remove(&session->link);
	free(session);
}

static void free_peer(struct weft_hash_node *node)
{
	free(WEFT_CONTAINER_OF(node, struct weft__route_peer, by_process));
}

void weft__router_close(struct weft__router **router)
{
	struct weft__router *self = *router;

	WEFT_LIST_FOR_EACH(link, &self->sessions)
		free_session(self, session_at(link));
	weft__forward_expire(self, WEFT_NEVER);
	weft__discovery_expire(self, WEFT_NEVER);
	weft__link_state_close(self);
	weft_hash_table_fini(&self->peers, free_peer);
	free(self);
	*router = NULL;
}

void weft__router_wake_at(struct weft__router *router, uint64_t time_ns)
{
	if (time_ns < router->deadline_ns)
		router->deadline_ns = time_ns;
	weft__overlay_wake_at(router->context, time_ns);
}

static uint64_t hash_of(const struct weft__router *router, uint64_t id, uint64_t boot_id)
{
	uint64_t key[2] = {id, boot_id};

	return weft_siphash(router->context->hash_key, key, sizeof key);
}

struct weft__route_peer *weft__router_find_peer(const struct weft__router *router, uint64_t id, uint64_t boot_id)
{
	WEFT_HASH_FOR_EACH(node, &router->peers, hash_of(router, id, boot_id)) {
		struct weft__route_peer *peer = WEFT_CONTAINER_OF(node, struct weft__route_peer, by_process);

		if (peer->id == id && peer->boot_id == boot_id)
			return peer;
	}
	return NULL;
}

static bool find_live(const struct weft__router *router, uint64_t id, struct weft_overlay_member *member)
{
	return weft__membership_find(router->membership, id, member) && member->state <= WEFT_OVERLAY_SUSPECT;
}

/* Forgets a process that is gone and has not been used for the longest time. */
static bool evict_peer(struct weft__router *router)
{
	for (int i = 0; i < EVICTION_TRIES; i++) {
		struct weft__route_peer *peer = WEFT_CONTAINER_OF(weft_list_pop_front(&router->peers_by_use),
								  struct weft__route_peer, link);
		struct weft_overlay_member member;

		if (peer->session || (find_live(router, peer->id, &member) && member.boot_id == peer->boot_id)) {
			weft_list_push_back(&router->peers_by_use, &peer->link);
			continue;
		}
		if (peer->sent > router->start)
			router->start = peer->sent;
		weft_hash_table_remove(&router->peers, &peer->by_process);
		free(peer);
		return true;
	}
	return false;
}

struct weft__route_peer *weft__router_peer(struct weft__router *router, uint64_t id, uint64_t boot_id)
{
	struct weft__route_peer *peer = weft__router_find_peer(router, id, boot_id);

	if (peer) {
		weft_list_remove(&peer->link);
	} else {
		if ((router->peers.count >= PEERS_MAX && !evict_peer(router)) ||
		    !weft_hash_table_reserve(&router->peers, router->peers.count + 1))
			return NULL;
		peer = calloc(1, sizeof *peer);
		if (!peer)
			return NULL;
		peer->id = id;
		peer->boot_id = boot_id;
		peer->start = peer->sent = router->start;
		weft_hash_table_insert(&router->peers, &peer->by_process, hash_of(router, id, boot_id));
	}
	weft_list_push_back(&router->peers_by_use, &peer->link);
	return peer;
}

struct weft__route_session *weft__router_session(struct weft__router *router, uint64_t id, uint64_t boot_id)
{
	struct weft__route_peer *peer = weft__router_peer(router, id, boot_id);
	struct weft__route_session *session = peer ? peer->session : NULL;

	if (peer && !session) {
		session = peer->session = calloc(1, sizeof *session);
		if (!session)
			return NULL;
		session->peer = peer;
		session->next = peer->sent;
		weft__log_advance(&session->unacked, peer->sent);
		session->congestion_window_bytes = ROUTING_WINDOW_BYTES;
		session->timeout_ns = session->give_up_ns = session->discover_ns = session->ack_ns = WEFT_NEVER;
		weft_list_init(&session->pings);
		weft_list_push_back(&router->sessions, &session->link);
	}
	if (session) {
		session->idle_ns = router->context->now_ns + ROUTING_IDLE_NS;
		weft__router_wake_at(router, session->idle_ns);
	}
	return session;
}

int weft__router_connect(struct weft__router *router, uint64_t to, struct weft__route_session **out)
{
	struct weft__route_session *session;
	struct weft_overlay_member member;

	if (router->is_stopped)
		return weft_set_error_static(WEFT_EUNREACHABLE, "this member has left the overlay");
	if (to == router->context->id)
		return weft_set_error_static(WEFT_EUNREACHABLE, "a member has no route to itself: name another member");
	if (!weft__membership_find(router->membership, to, &member))
		return weft_set_error(WEFT_EUNREACHABLE, "member %016" PRIx64 " is not in the member table", to);
	if (member.state > WEFT_OVERLAY_SUSPECT)
		return weft_set_error(WEFT_EUNREACHABLE, "member %s %s", member.name,
				      member.state == WEFT_OVERLAY_DEAD ? "is dead" : "has left");
	session = weft__router_session(router, to, member.boot_id);
	if (!session)
		return weft_set_error(WEFT_ENOMEM, "no memory for a route to member %s, or %zu peers are in use",
				      member.name, PEERS_MAX);
	*out = session;
	return 0;
}

bool weft__router_receive(struct weft__router *router, struct weft__overlay_frame *frame)
{
	struct weft__route_header header;

	if (frame->type == ROUTING_DATAGRAM)
		return weft__datagram_receive(router, frame);
	if (frame->type == ROUTING_LINKS)
		return weft__link_state_receive(router, frame);
	if (frame->type > ROUTING_REPLY || !weft__route_decode_header(router, frame, &header))
		return false;
	if (frame->type == ROUTING_REQUEST)
		return weft__discovery_receive_request(router, frame, &header);
	if (frame->type == ROUTING_DATA || frame->type == ROUTING_ACK)
		return weft__transfer_receive(router, frame, &header);
	return weft__ping_receive(router, frame, &header);
}

void weft__router_tick(struct weft__router *router)
{
	uint64_t now_ns = router->context->now_ns;

	weft__link_state_tick(router);
	if (router->deadline_ns <= now_ns) {
		router->deadline_ns = WEFT_NEVER;
		/* Callbacks may add sessions, but never remove or reorder them. */
		WEFT_LIST_FOR_EACH(link, &router->sessions) {
			struct weft__route_session *session = session_at(link);

			weft__ping_tick(router, session);
			weft__transfer_tick(router, session);
			if (session->idle_ns > now_ns)
				weft__router_wake_at(router, session->idle_ns);
			else if (weft__session_is_waiting(session))
				weft__router_wake_at(router, now_ns + ROUTING_IDLE_NS);
			else
				free_session(router, session);
		}
		weft__forward_expire(router, now_ns);
		weft__discovery_expire(router, now_ns);
	}
	weft__overlay_wake_at(router->context, router->deadline_ns);
}

static bool starts_at(const struct weft__route_session *session, uint64_t id)
{
	return session->route.count && session->route.ids[1] == id;
}

int weft__router_avoid(struct weft__router *router, const uint64_t *ids, size_t count, uint64_t duration_ns)
{
	uint64_t now_ns = router->context->now_ns;

	if (count > WEFT_MESH_AVOIDED_MAX)
		return weft_set_error(WEFT_EINVAL, "at most %d links can be avoided", WEFT_MESH_AVOIDED_MAX);
	for (size_t i = 0; i < WEFT_MESH_AVOIDED_MAX; i++)
		router->avoided[i] = i < count ? ids[i] : 0;
	router->links.tree_expiry_ns = 0;
	router->avoided_until_ns = duration_ns < WEFT_NEVER - now_ns ? now_ns + duration_ns : WEFT_NEVER;
	WEFT_LIST_FOR_EACH(link, &router->sessions)
		for (size_t i = 0; i < count; i++)
			if (starts_at(session_at(link), ids[i]))
				weft__discovery_reset(router, session_at(link), false);
	return 0;
}

/* Sessions take turns: one that has sent goes to the end of the list. */
static bool resume_sessions(struct weft__router *router, uint64_t id)
{
	const struct weft_list *last = router->sessions.prev;
	bool has_sent = false;

	WEFT_LIST_FOR_EACH(link, &router->sessions) {
		if (starts_at(session_at(link), id) && weft__transfer_step(router, session_at(link))) {
			weft_list_remove(link);
			weft_list_push_back(&router->sessions, link);
			has_sent = true;
		}
		if (link == last)
			break;
	}
	return has_sent;
}

void weft__router_writable(struct weft__router *router, uint64_t id)
{
	bool has_sent;

	/* Neither relayed frames nor this member's own always go first. */
	if (weft_random_next(&router->context->random) & 1)
		(void)weft__forward_resume(router, id);
	do {
		has_sent = resume_sessions(router, id);
		has_sent |= weft__forward_resume(router, id);
	} while (has_sent);
}

void weft__router_link_down(struct weft__router *router, uint64_t id)
{
	struct weft_overlay_member member;

	weft__forward_drop(router, id);
	if (weft__membership_find(router->membership, id, &member) && member.is_neighbour)
		weft__link_state_changed(router); /* the neighbour may have missed records */
	WEFT_LIST_FOR_EACH(link, &router->sessions)
		if (starts_at(session_at(link), id) ||
		    (session_at(link)->is_queued && session_at(link)->peer->id == id))
			weft__discovery_reset(router, session_at(link), true);
}

void weft__router_neighbour_up(struct weft__router *router, uint64_t id)
{
	router->neighbour_count++;
	weft__link_state_changed(router);
	WEFT_LIST_FOR_EACH(link, &router->sessions)
		if (session_at(link)->peer->id == id && session_at(link)->route.count != 2)
			weft__discovery_reset(router, session_at(link), false);
}

void weft__router_neighbour_down(struct weft__router *router, uint64_t id)
{
	router->neighbour_count -= router->neighbour_count > 0;
	weft__link_state_changed(router);
	if (weft__membership_may_link(router->membership, id))
		return;
	WEFT_LIST_FOR_EACH(link, &router->sessions)
		if (starts_at(session_at(link), id))
			weft__discovery_reset(router, session_at(link), false);
}

void weft__router_member_gone(struct weft__router *router, uint64_t id)
{
	weft__forward_drop(router, id);
	router->links.tree_expiry_ns = 0;
	WEFT_LIST_FOR_EACH(link, &router->sessions) {
		struct weft__route_session *session = session_at(link);

		if (session->peer->id == id) {
			weft__transfer_give_up(router, session);
			session->is_gone = true;
			weft__discovery_reset(router, session, false);
		} else if (weft__route_contains(&session->route, id)) {
			weft__discovery_reset(router, session, true);
		}
	}
}

/* An acknowledgement that is owed counts too: without it the sender would report a delivered message. */
bool weft__router_is_drained(const struct weft__router *router)
{
	WEFT_LIST_FOR_EACH(link, &router->sessions) {
		const struct weft__route_session *session = session_at(link);

		if (!weft__log_is_empty(&session->unacked) || session->undelivered || session->ack_ns != WEFT_NEVER)
			return false;
	}
	return true;
}

void weft__router_stop(struct weft__router *router)
{
	router->is_stopped = true;
	WEFT_LIST_FOR_EACH(link, &router->sessions) {
		weft__transfer_give_up(router, session_at(link));
		session_at(link)->is_gone = true;
	}
	weft__router_tick(router);
}
