/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The list of open nodes. Its lock is taken before a node's.
 */
#include "node/open_nodes.h"

#include "link/link.h"
#include "node/node_private.h"

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct weft_list nodes = {&nodes, &nodes};

static void forget_nodes(void)
{
	pthread_mutex_init(&lock, NULL);
	weft_list_init(&nodes);
}

static void watch_forks(void)
{
	pthread_atfork(NULL, NULL, forget_nodes);
}

void weft__open_nodes_add(struct weft_node *node)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;

	pthread_once(&once, watch_forks);
	pthread_mutex_lock(&lock);
	weft_list_push_back(&nodes, &node->in_process);
	pthread_mutex_unlock(&lock);
}

void weft__open_nodes_remove(struct weft_node *node)
{
	pthread_mutex_lock(&lock);
	weft_list_remove(&node->in_process);
	pthread_mutex_unlock(&lock);
}

bool weft__thread_owns_peer(const struct weft__link *link)
{
	bool owns = false;

	pthread_mutex_lock(&lock);
	WEFT_LIST_FOR_EACH(at, &nodes) {
		struct weft__node_core *node = &WEFT_CONTAINER_OF(at, struct weft_node, in_process)->core;
		const struct weft__context *peer;

		if (node->incarnation != link->peer_incarnation || link->peer_index >= WEFT__WORKERS_MAX)
			continue;
		pthread_mutex_lock(&node->lock);
		peer = node->contexts[link->peer_index];
		owns = peer && peer != link->context && weft_worker_is_owner(peer->worker);
		pthread_mutex_unlock(&node->lock);
	}
	pthread_mutex_unlock(&lock);
	return owns;
}
