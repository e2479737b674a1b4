/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The runner opens the rail and a port on it for each worker. Each worker starts polling its port in its next turn.
 */
#include "node/join.h"

#include "channel/loan.h"
#include "context/memory.h"
#include "node/networks.h"
#include "node/node_private.h"
#include "node/worker.h"
#include "path/path.h"
#include "wire/control.h"

#include <stdio.h>
#include <string.h>
#include <weft/log.h>
#include <weft_internal/memlock.h>

/* `rails` has a bit for each new port. */
static void adopt_ports(struct weft_work_item *item, unsigned int rails)
{
	struct weft__context *context =
		&WEFT_CONTAINER_OF(item, struct weft__worker, adopt_port)->channels.links.context;

	context->has_networks = true;
	/* Packets come out of the pool too, and a node without a network starts with one that a single message may fill. */
	weft__context_more_memory(context, 1);
	/* Relaxed: weft_node_describe reads it with the node's lock, under which the ports were opened. */
	__atomic_store_n(&context->port_count, context->port_count + (unsigned int)__builtin_popcount(rails),
			 __ATOMIC_RELAXED);
}

static void warn_no_verbs(const struct weft_node *node)
{
	weft_log(WEFT_LOG_WARN, "fallback", "node %s cannot use verbs cause %s action it uses datagrams",
		 node->core.name, weft_last_error());
}

/* The worker may be running: opening a port of the drivers member and verbs touches nothing that it owns. */
static int open_port(struct weft_node *node, struct weft__context *context, unsigned int rail)
{
	struct weft_work_item *item = &weft__worker_of(context)->adopt_port;
	bool is_optional = node->core.rails[rail].is_optional;
	int rc = (is_optional ? weft__loan_slots_add_large(context) : 0) ?: weft__context_open_port(context, rail);

	if (rc < 0 && is_optional)
		warn_no_verbs(node);
	if (rc < 0)
		return is_optional ? 0 : rc;
	if (!item->run)
		*item = (struct weft_work_item){.run = adopt_ports, .group = context};
	weft_work_post(context->worker, item, 1u << rail);
	return 0;
}

int weft__join_open_ports(void *argument)
{
	struct weft_node *node = argument;
	int rc = 0;

	pthread_mutex_lock(&node->core.lock);
	for (unsigned int rail = 1; rail < node->core.rail_count; rail++)
		for (unsigned int i = 0; rc == 0 && i < WEFT__WORKERS_MAX; i++)
			if (node->core.contexts[i] && !node->core.contexts[i]->ports[rail])
				rc = open_port(node, node->core.contexts[i], rail);
	pthread_mutex_unlock(&node->core.lock);
	return rc;
}

/* On a trusted fabric, a node without networks of its own also listens on verbs, which registers all memory that it sends from. */
static void add_verbs(struct weft_node *node)
{
	char address[WEFT_NET_TEXT_MAX];
	int rc;

	if (node->core.rail_count != 2 || !weft__path_verbs_address(node->core.rails[1].device, address))
		return;
	pthread_mutex_lock(&node->core.lock); /* so that no region opens meanwhile */
	if (weft__memlock_limit_bytes() != RLIM_INFINITY)
		rc = weft_set_error(WEFT_ENOMEM,
				    "locked memory is limited: set ulimit -l unlimited, or LimitMEMLOCK=infinity");
	else if (!weft_list_empty(&node->core.regions))
		rc = weft_set_error(WEFT_EBUSY, "a region was opened before the node joined the network");
	else
		rc = weft__rail_open_verbs(node, address);
	pthread_mutex_unlock(&node->core.lock);
	if (rc < 0 || weft__join_open_ports(node) < 0)
		warn_no_verbs(node);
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
	if (rc == 0)
		add_verbs(node);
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
