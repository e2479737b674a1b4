/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How subflows join a group, and how the primary gets its memory back. As in Multipath TCP (RFC 8684), a subflow names its group by
 * a token from the primary path. Its peer must also have the same identity.
 */
#include "path/stripe/group.h"

#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define YIELDS_MAX 1000u

static struct weft_auth auth_of(const struct weft__path *path)
{
	return path->keys ? path->keys->session->auth : (struct weft_auth){.method = WEFT_AUTH_NONE};
}

struct weft__stripe_group *weft__stripe_group_open(struct weft__path *path, uint64_t token, unsigned int width)
{
	struct weft__striping *node = weft__path_port(path)->stripes.node;
	struct weft__stripe_group *group = calloc(1, sizeof *group + (node->width - 1) * sizeof *group->subflows);

	if (!group)
		return NULL;
	group->port = weft__path_port(path);
	group->token = token;
	group->peer_incarnation = path->base.peer.incarnation;
	group->peer_auth = auth_of(path);
	group->is_connector = width;
	atomic_init(&group->refs, 1);
	atomic_init(&group->width, width);
	pthread_mutex_lock(&node->lock);
	weft_list_push_back(&node->groups, &group->in_node);
	pthread_mutex_unlock(&node->lock);
	for (unsigned int index = 1; index < width; index++)
		node->connect(&path->base, (struct weft__subflow_id){token, (uint8_t)index, (uint8_t)width});
	return group;
}

static enum weft__subflow_state state_of(const struct weft__subflow *subflow)
{
	/* acquire: pairs with the releases in join() and weft__subflow_detach(). */
	return atomic_load_explicit(&subflow->state, memory_order_acquire);
}

enum weft__subflow_state weft__stripe_group_state(const struct weft__stripe_group *group)
{
	unsigned int width = atomic_load_explicit(&group->width, memory_order_relaxed), up = 0;

	for (unsigned int i = 0; i + 1 < width; i++) {
		enum weft__subflow_state state = state_of(&group->subflows[i]);

		if (state == WEFT__SUBFLOW_DOWN)
			return state;
		up += state == WEFT__SUBFLOW_UP;
	}
	return up + 1 == width ? WEFT__SUBFLOW_UP : WEFT__SUBFLOW_CONNECTING;
}

void weft__stripe_group_wake(struct weft__stripe_group *group)
{
	for (unsigned int i = 0; i + 1 < group->port->stripes.node->width; i++)
		if (state_of(&group->subflows[i]) == WEFT__SUBFLOW_UP)
			weft__stripes_wake(group->subflows[i].port);
}

void weft__stripe_group_put(struct weft__stripe_group *group)
{
	/* acq_rel: pairs with the other calls, so that the last one frees what nobody uses. */
	if (atomic_fetch_sub_explicit(&group->refs, 1, memory_order_acq_rel) == 1)
		free(group);
}

void weft__stripe_group_close(struct weft__stripe_group *group)
{
	struct weft__striping *node = group->port->stripes.node;

	pthread_mutex_lock(&node->lock);
	weft_list_remove(&group->in_node);
	pthread_mutex_unlock(&node->lock);
	for (unsigned int i = 0; i + 1 < node->width; i++)
		(void)weft__subflow_acquire(&group->subflows[i], WEFT__ACCESS_REVOKED);
	weft__stripe_group_wake(group);
	weft__stripe_group_put(group);
}

bool weft__subflow_acquire(struct weft__subflow *subflow, enum weft__subflow_access access)
{
	for (unsigned int attempt = 0;; attempt++) {
		enum weft__subflow_access seen = WEFT__ACCESS_FREE;

		/* acquire: pairs with weft__subflow_release(). */
		if (atomic_compare_exchange_strong_explicit(&subflow->access, &seen, access, memory_order_acquire,
							    memory_order_relaxed))
			return true;
		if (seen == WEFT__ACCESS_REVOKED)
			return false;
		if (attempt < YIELDS_MAX)
			sched_yield();
		else
			usleep(1); /* the holder may need this core, and have a lower priority */
	}
}

void weft__subflow_release(struct weft__subflow *subflow)
{
	/* release: pairs with weft__subflow_acquire(). */
	atomic_store_explicit(&subflow->access, WEFT__ACCESS_FREE, memory_order_release);
}

/* ---- joining ---- */

/* The group in which the id names a free place, or NULL. With the lock. */
static struct weft__stripe_group *find(struct weft__striping *node, struct weft__subflow_id id, bool is_connector)
{
	if (!id.index || id.index >= id.width || id.width > node->width)
		return NULL;
	WEFT_LIST_FOR_EACH(at, &node->groups) {
		struct weft__stripe_group *group = WEFT_CONTAINER_OF(at, struct weft__stripe_group, in_node);
		unsigned int width = atomic_load_explicit(&group->width, memory_order_relaxed) ?: id.width;

		if (group->token != id.token || group->is_connector != is_connector || width != id.width ||
		    state_of(&group->subflows[id.index - 1]) != WEFT__SUBFLOW_CONNECTING)
			continue;
		atomic_store_explicit(&group->width, width, memory_order_relaxed);
		return group;
	}
	return NULL;
}

struct weft_port *weft__subflow_accept(struct weft__striping *striping, struct weft__subflow_id id)
{
	struct weft__stripe_group *group;
	struct weft_port *primary;

	pthread_mutex_lock(&striping->lock);
	group = find(striping, id, false);
	primary = group ? &group->port->base : NULL;
	pthread_mutex_unlock(&striping->lock);
	return primary;
}

static bool is_same_peer(const struct weft__stripe_group *group, const struct weft__path *path)
{
	struct weft_auth auth = auth_of(path);

	return group->peer_incarnation == path->base.peer.incarnation && weft__is_same_auth(&group->peer_auth, &auth);
}

static void join(struct weft__stripe_group *group, struct weft__subflow *subflow, struct weft__path *path)
{
	subflow->group = group;
	subflow->path = path;
	subflow->port = weft__path_port(path);
	weft__external_buf_init(&subflow->empty, NULL, 0, NULL); /* its first reference is never dropped */
	weft_list_push_back(&subflow->port->stripes.subflows, &subflow->in_port);
	path->subflow = subflow;
	atomic_fetch_add_explicit(&path->source->subflows, 1, memory_order_relaxed);
	/* This keeps small messages off the fast paths, which would deliver them. */
	memset(path->rx.held_streams, 0xff, sizeof path->rx.held_streams);
	atomic_fetch_add_explicit(&group->refs, 1, memory_order_relaxed);
	/* release: pairs with state_of(). */
	atomic_store_explicit(&subflow->state, WEFT__SUBFLOW_UP, memory_order_release);
	weft__stripes_wake(group->port);
}

void weft__subflow_up(struct weft__striping *striping, struct weft_path *base, struct weft__subflow_id id)
{
	struct weft__path *path = weft__path_of(base);
	struct weft__stripe_group *group;

	pthread_mutex_lock(&striping->lock);
	group = find(striping, id, path->handshake.request);
	if (group && is_same_peer(group, path))
		join(group, &group->subflows[id.index - 1], path);
	pthread_mutex_unlock(&striping->lock);
	if (!path->subflow)
		weft__path_disconnect(base);
}

bool weft__is_subflow(struct weft_path *path)
{
	return path->port->rx == weft__path_rx && weft__path_of(path)->subflow;
}
