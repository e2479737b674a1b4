/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Attached workers: one more context for a thread that the application has already. Its port is opened and closed on
 * the runner, which is running.
 */
#include "channel/endpoint.h"
#include "channel/loan.h"
#include "context/memory.h"
#include "node/node_private.h"
#include "node/worker.h"

#include <stdatomic.h>
#include <string.h>
#include <weft/opts.h>
#include <weft/topology.h>
#include <weft_internal/requests.h>

struct attach {
	struct weft_node *node;
	const char *name;
	int numa;
	const struct weft_attach_opts *opts;
	struct weft__context *context;
	struct weft_worker *within;
};

static int open_context(void *argument)
{
	struct attach *attach = argument;
	struct weft_worker_opts opts;

	weft_worker_opts_init(&opts, sizeof opts);
	opts.name = attach->name;
	opts.idle = attach->opts->idle;
	if (attach->within) /* its thread waits for us */
		weft_worker_take(attach->within);
	return weft__context_open(attach->node, attach->name, attach->numa, &opts, attach->opts, &attach->context);
}

static void take_workers(struct attach *attach)
{
	weft_worker_take(attach->context->worker); /* its thread waits for us */
	if (attach->within)
		weft_worker_take(attach->within);
}

static int close_ports(void *argument)
{
	struct attach *attach = argument;

	take_workers(attach);
	weft__context_close_ports(attach->context);
	return 0;
}

static int close_context(void *argument)
{
	struct attach *attach = argument;

	take_workers(attach);
	weft__context_close(&attach->context);
	return 0;
}

/* A port that opens or closes may poll the outer worker's queue, so the runner owns that worker meanwhile. */
static int call_runner(struct attach *attach, int (*fn)(void *argument))
{
	int rc = weft__runner_call(attach->node, fn, attach);

	if (attach->within)
		weft_worker_take(attach->within);
	return rc;
}

/* The channel as the other workers have it, with what was said of it before this one came. */
static int add_endpoint(struct weft__context *context, struct weft_channel *channel)
{
	struct weft__endpoint *endpoint;
	int rc = weft__endpoint_new(context, channel);

	if (rc < 0)
		return rc;
	endpoint = channel->endpoints[context->index];
	weft__endpoint_arrive(&endpoint->arrival, 0);
	endpoint->calls = channel->calls;
	return 0;
}

/* Puts the context where peers find it; gives it the channels that there are. */
static int enlist(struct weft_node *node, struct weft__context *context)
{
	unsigned int slot = WEFT__WORKERS_MAX;
	int rc = 0;

	pthread_mutex_lock(&node->core.lock);
	for (unsigned int i = node->base_count; i < WEFT__WORKERS_MAX; i++) {
		if (!node->core.contexts[i] && !(node->leaving & UINT64_C(1) << i))
			slot = i < slot ? i : slot;
		else if (node->core.contexts[i] && strcmp(node->core.contexts[i]->name, context->name) == 0)
			rc = weft_set_error(WEFT_EADDRINUSE, "a thread is attached as \"%s\" already", context->name);
	}
	if (rc == 0 && slot == WEFT__WORKERS_MAX)
		rc = weft_set_error(WEFT_ENOSPC, "a node has at most %d workers", WEFT__WORKERS_MAX);
	context->index = slot;
	WEFT_LIST_FOR_EACH(at, &node->core.channels)
		if (rc == 0)
			rc = add_endpoint(context, WEFT_CONTAINER_OF(at, struct weft_channel, in_node));
	if (rc == 0)
		node->core.contexts[slot] = context;
	else
		weft__context_end(context); /* while nobody else can have its place; nothing is open on it yet */
	pthread_mutex_unlock(&node->core.lock);
	return rc;
}

static int open_nest(struct weft__context *inner, struct weft_worker *outer)
{
	int rc = weft__nest_open(&weft__worker_of(inner)->nest, outer, inner->worker);

	if (rc == 0)
		atomic_fetch_add_explicit(&weft__worker_of(weft__context_of(outer))->inner_count, 1,
					  memory_order_relaxed);
	return rc;
}

static void close_nest(struct weft__context *inner)
{
	struct weft_worker *outer = weft__worker_of(inner)->nest.outer;

	weft__nest_close(&weft__worker_of(inner)->nest);
	if (outer)
		atomic_fetch_sub_explicit(&weft__worker_of(weft__context_of(outer))->inner_count, 1,
					  memory_order_relaxed);
}

static int attach_thread(struct weft_node *node, const char *name, const struct weft_attach_opts *opts,
			 struct weft_worker **out)
{
	struct attach attach = {.node = node,
				.name = name,
				.numa = node->binds ? weft_topology_numa_here() : -1,
				.opts = opts,
				.within = opts->within};
	int rc;

	if (!name || !weft__name_valid(name))
		return weft_set_error(WEFT_EINVAL, "name \"%s\": a worker's name is 1 to %d of [A-Za-z0-9._-]",
				      name ? name : "", WEFT_NAME_MAX);
	rc = weft__node_fork_check(&node->core);
	if (rc == 0 && opts->within)
		rc = weft_worker_check_owner(opts->within, "weft_attach_with");
	if (rc == 0)
		rc = call_runner(&attach, open_context);
	if (rc < 0)
		return rc;
	weft_worker_take(attach.context->worker);
	if (opts->within)
		rc = open_nest(attach.context, opts->within);
	if (rc == 0)
		rc = enlist(node, attach.context);
	if (rc < 0) {
		close_nest(attach.context);
		call_runner(&attach, close_context);
		return rc;
	}
	/* The node may have joined a network between the two steps. */
	if (__atomic_load_n(&attach.context->port_count, __ATOMIC_RELAXED) < node->core.rail_count)
		rc = weft__runner_call(node, weft__join_open_ports, node);
	if (rc < 0)
		weft_detach(node, &(struct weft_worker *){attach.context->worker});
	else
		*out = attach.context->worker;
	return rc;
}

void weft_attach_opts_init(struct weft_attach_opts *opts, size_t size)
{
	struct weft_attach_opts defaults = {0};
	struct weft_node_opts node;

	weft_node_opts_init(&node, sizeof node);
	defaults.idle = node.idle;
	defaults.link_idle_ns = node.link_idle_ns;
	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

int weft_attach_with(struct weft_node *node, const char *name, const struct weft_attach_opts *opts,
		     struct weft_worker **out)
{
	struct weft_error_scope scope;
	struct weft_attach_opts full;
	int rc = WEFT_OPTS_TAKE(weft_attach_opts, &full, opts);

	if (rc < 0)
		return rc;
	if (weft__check_initial_memory(full.initial_memory_bytes) < 0)
		return -WEFT_EINVAL;
	weft_error_scope_begin(&scope);
	return weft_error_scope_end(&scope, attach_thread(node, name, &full, out));
}

int weft_attach(struct weft_node *node, const char *name, struct weft_worker **out)
{
	const struct weft_attach_opts opts = {.size = sizeof opts,
					      .idle = node->core.opts.idle,
					      .link_idle_ns = node->core.opts.link_idle_ns};

	return weft_attach_with(node, name, &opts, out);
}

void weft_detach(struct weft_node *node, struct weft_worker **worker)
{
	struct attach attach = {.node = node};
	uint64_t leaving = 0;

	if (!*worker)
		return;
	attach.context = weft__context_of(*worker);
	if (!weft__node_forked(&node->core) &&
	    atomic_load_explicit(&weft__worker_of(attach.context)->inner_count, memory_order_relaxed)) {
		weft_set_error(WEFT_EBUSY, "worker %s is not detached: first detach the workers within it",
			       attach.context->name);
		return;
	}
	*worker = NULL;
	if (weft__node_forked(&node->core))
		return;
	weft_worker_take(attach.context->worker);
	attach.within = weft__worker_of(attach.context)->nest.outer;
	close_nest(attach.context);
	if (!node->core.simulation)
		weft__contexts_linger(node, &attach.context, 1);
	pthread_mutex_lock(&node->core.lock);
	for (unsigned int i = node->base_count; i < WEFT__WORKERS_MAX; i++)
		if (node->core.contexts[i] == attach.context) {
			node->core.contexts[i] = NULL;
			leaving = UINT64_C(1) << i;
		}
	node->leaving |= leaving; /* until channels know it no more */
	pthread_mutex_unlock(&node->core.lock);
	weft__context_end(attach.context);        /* here, since callbacks are the owner's */
	if (attach.context->ops.external_count) { /* so are the completions of loans, which wait for the ports */
		call_runner(&attach, close_ports);
		weft_worker_take(attach.context->worker);
		weft__loans_complete(attach.context);
	}
	call_runner(&attach, close_context);
	pthread_mutex_lock(&node->core.lock);
	node->leaving &= ~leaving;
	pthread_mutex_unlock(&node->core.lock);
}

const char *weft__worker_attached_name(struct weft_worker *worker)
{
	return weft__context_of(worker)->name;
}
