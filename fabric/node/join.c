/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The runner opens the rail and a port on it for each worker. Each worker starts polling its port in its next turn.
 */
#include "node/join.h"

#include "context/memory.h"
#include "node/networks.h"
#include "node/node_private.h"
#include "node/worker.h"
#include "wire/control.h"

#include <stdio.h>
#include <string.h>
#include <weft/assert.h>

static void adopt_port(struct weft_work_item *item, unsigned int events)
{
	struct weft__context *context =
		&WEFT_CONTAINER_OF(item, struct weft__worker, adopt_port)->channels.links.context;

	(void)events;
	context->has_networks = true;
	/* Packets come out of the pool too, and a node without a network starts with one that a single message may fill. */
	weft__context_more_memory(context, 1);
	/* Relaxed: weft_node_describe reads it with the node's lock, under which the port was opened. */
	__atomic_store_n(&context->port_count, context->port_count + 1, __ATOMIC_RELAXED);
}

/* The worker may be running: opening a port of the member driver touches nothing that it owns. */
int weft__join_open_ports(void *argument)
{
	struct weft_node *node = argument;
	unsigned int last = node->core.rail_count - 1;
	int rc = 0;

	pthread_mutex_lock(&node->core.lock);
	for (unsigned int i = 0; rc == 0 && i < WEFT__WORKERS_MAX; i++) {
		struct weft__context *context = node->core.contexts[i];

		if (!context || context->ports[last])
			continue;
		WEFT_ASSERT(context->port_count == last); /* a node joins once */
		rc = weft__context_open_port(context, last);
		if (rc == 0)
			weft__context_run(context, &weft__worker_of(context)->adopt_port, adopt_port);
	}
	pthread_mutex_unlock(&node->core.lock);
	return rc;
}

static void run_join(struct weft_worker *runner, const struct weft_message *message)
{
	struct weft_node *node = message->with.pointers[0];
	struct weft__join *join = &node->join;
	int rc;

	(void)runner;
	if (!node->runner_thread.started) /* the node is closing */
		return;
	rc = weft__rail_open_shared(node, join->name, *join->congestion ? join->congestion : NULL);
	if (rc == 0)
		rc = weft__join_open_ports(node);
	pthread_mutex_lock(&node->core.lock);
	join->state = rc == 0 ? WEFT__JOIN_DONE : WEFT__JOIN_FAILED;
	join->error = rc;
	snprintf(join->why, sizeof join->why, "%s", rc < 0 ? weft_last_error() : "");
	pthread_mutex_unlock(&node->core.lock);
}

static int check(const struct weft_node *node, const char *name)
{
	if (!node->join.is_allowed)
		return weft_set_error(WEFT_EPERM, "node \"%s\" has listen (or WEFT_LISTEN) set, to %s", node->core.name,
				      node->core.rail_count > 1 ? "networks of its own" : "none");
	if (node->core.opts.require & WEFT_REQUIRE_ZERO_COPY)
		return weft_set_error(WEFT_EDEGRADED, "node \"%s\" requires zero-copy, and a shared network copies",
				      node->core.name);
	if (!name)
		return weft_set_error(WEFT_ENODEV, "no network is shared on this machine");
	if (!weft__name_valid(name))
		return weft_set_error(WEFT_EINVAL, "\"%.100s\" is not the name of a shared network", name);
	return 0;
}

/* With the node's lock. */
static int advance(struct weft_node *node, const char *name)
{
	struct weft_message message = {.run = run_join, .with.pointers = {node}};
	struct weft__join *join = &node->join;

	if (join->state == WEFT__JOIN_DONE)
		return 0;
	if (join->state == WEFT__JOIN_FAILED) {
		join->state = WEFT__JOIN_IDLE;
		return weft_set_error(join->error, "%s", join->why);
	}
	if (join->state == WEFT__JOIN_IDLE) {
		snprintf(join->name, sizeof join->name, "%s", name);
		if (weft_worker_post(node->core.runner, &message) == 0) /* else the next call posts it */
			join->state = WEFT__JOIN_RUNNING;
	}
	return weft_set_error(WEFT_EAGAIN, "node \"%s\" is still joining the shared network \"%s\"", node->core.name,
			      join->name);
}

int weft_node_join_network(struct weft_node *node, const char *name)
{
	const char *chosen = weft__option_or_environment(NULL, "WEFT_MEMBER");
	int rc = weft__node_fork_check(&node->core);

	if (name && chosen)
		name = chosen;
	if (rc == 0)
		rc = check(node, name);
	if (rc < 0)
		return rc;
	pthread_mutex_lock(&node->core.lock);
	rc = advance(node, name);
	pthread_mutex_unlock(&node->core.lock);
	return rc;
}
