/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opening and closing a worker's context.
 */
#include "node/worker.h"

#include "channel/backlog.h"
#include "channel/loan.h"
#include "channel/placing.h"
#include "context/memory.h"
#include "link/table.h"
#include "node/metrics.h"
#include "node/node_private.h"
#include "node/share.h"
#include "path/path.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft_internal/idle.h>
#include <weft_internal/worker.h>

static int open_port(struct weft__context *context, unsigned int rail, struct weft_switch_queue *queue)
{
	struct weft_node *node = weft__node_of(context->node);
	struct weft_port_opts opts;
	int rc;

	weft_port_opts_init(&opts, sizeof opts);
	opts.worker = context->worker;
	opts.pool = context->pool;
	opts.loan_quota_bytes = context->node->opts.memory_max_bytes / 4;
	opts.user = context;
	opts.queue = queue;
	rc = weft_port_open(node->core.rails[rail].driver, node->core.rails[rail].device, &opts, &context->ports[rail]);
	if (rc == 0 && node->core.rails[rail].datagrams) {
		if (node->striping.width > 1 && !node->striped_count)
			weft__striping_enable(context->ports[rail], &node->striping);
		weft__direct_enable(context->ports[rail], WEFT__LARGE_BYTES);
		weft__path_watch_pool_limit(context->ports[rail], &context->memory.refused_bytes);
	}
	return rc;
}

int weft__context_open_port(struct weft__context *context, unsigned int rail)
{
	return open_port(context, rail, NULL);
}

static int open_ports(struct weft__context *context, struct weft_worker *within)
{
	struct weft_switch_queue *queue = within ? weft__share_queue(weft__context_of(within)) : NULL;
	int rc = 0;

	context->port_count = context->node->rail_count;
	if (context->node->rails[context->port_count - 1].is_optional) /* weft__join_open_ports adds it */
		context->port_count--;
	for (unsigned int i = 0; rc == 0 && i < context->port_count; i++)
		rc = open_port(context, i, queue);
	context->has_networks = context->port_count > 1 || context->node->rails[0].datagrams;
	return rc;
}

/* Each part is set up even if another fails, so that all can be torn down. */
static int init_parts(struct weft__context *context)
{
	bool has_ops = weft__ops_init(context), has_links = weft__links_init(context);

	if (!weft__channels_init(context) || !has_ops || !has_links)
		return weft_set_error(WEFT_ENOMEM, "no memory for the tables of a worker");
	return 0;
}

/* The node's own workers are opened in order, each into the first free place. */
static void label_worker(struct weft__context *context)
{
	unsigned int index = 0;

	if (*context->name) {
		strcpy(context->metrics.label, context->name);
		return;
	}
	while (index < WEFT__WORKERS_MAX && context->node->contexts[index])
		index++;
	snprintf(context->metrics.label, sizeof context->metrics.label, "%u", index);
}

int weft__context_open(struct weft_node *node, const char *name, int numa, const struct weft_worker_opts *worker_opts,
		       const struct weft_attach_opts *attach, struct weft__context **out)
{
	struct weft__worker *worker = calloc(1, sizeof *worker);
	struct weft_worker_opts opts = *worker_opts;
	struct weft__context *context;
	int rc;

	if (!worker)
		return weft_set_error(WEFT_ENOMEM, "no memory for a worker");
	context = &worker->channels.links.context;
	context->node = &node->core;
	context->memory.numa = numa;
	worker->channels.links.idle_ns = attach ? attach->link_idle_ns : node->core.opts.link_idle_ns;
	context->first_address = attach ? (unsigned int)attach->first_address : 0;
	strcpy(context->name, name);
	label_worker(context);
	opts.user = context;
	if (node->core.opts.expects_heartbeats)
		opts.backstop_ns = WEFT__QUIET_BACKSTOP_NS;
	if (node->core.simulation)
		weft__simulated_worker_opts(node->core.simulation, &opts);
	rc = init_parts(context);
	if (rc == 0)
		rc = weft_worker_open(&opts, &context->worker);
	if (rc == 0 && node->core.opts.expects_heartbeats)
		weft__worker_expect_heartbeats(context->worker);
	if (rc == 0)
		rc = weft__context_open_pool(context, attach ? attach->initial_memory_bytes
							     : node->core.opts.initial_memory_bytes);
	if (rc == 0)
		rc = open_ports(context, attach ? attach->within : NULL);
	if (rc == 0)
		rc = weft__loan_slots_init(context, node->join.is_allowed);
	if (rc == 0)
		rc = weft__context_metrics_open(context);
	if (rc < 0) {
		weft__context_close(&context);
		return rc;
	}
	worker->poller = weft__context_poller(context);
	weft__backlog_init(context);
	if (strstr(node->core.rails[0].driver->name, "shm")) /* a module's driver may rely on membarrier */
		weft__worker_add_own_poller(context->worker, &worker->poller);
	else
		weft_worker_add_poller(context->worker, &worker->poller);
	*out = context;
	return 0;
}

static void end_all(struct weft__context *context)
{
	weft__context_stop_accepting(context);
	weft__context_drain(context); /* the items hold references */
	while (!weft_list_empty(&weft__channels(context)->endpoints.all))
		weft__endpoint_drop(WEFT_CONTAINER_OF(weft__channels(context)->endpoints.all.next,
						      struct weft__endpoint, in_context));
	weft__links_end(context);
}

void weft__context_end(struct weft__context *context)
{
	end_all(context);
	weft__ops_run_finished(context, WEFT__OPS);
}

void weft__context_close_ports(struct weft__context *context)
{
	struct weft__worker *worker = weft__worker_of(context);

	if (worker->are_ports_closed)
		return;
	worker->are_ports_closed = true;
	end_all(context); /* the runner may have posted more */
	weft__context_metrics_close(context);
	if (worker->poller.poll)
		weft_worker_remove_poller(context->worker, &worker->poller);
	weft__loans_leave_ended_links(context);
	for (unsigned int i = WEFT__RAILS_MAX; i-- > 0;)
		if (context->ports[i])
			context->ports[i]->driver->port_close(&context->ports[i]);
}

void weft__context_close(struct weft__context **context_ptr)
{
	struct weft__context *context = *context_ptr;
	struct weft__worker *worker = weft__worker_of(context);

	weft__context_end(context);
	weft__context_close_ports(context);
	weft__loans_complete(context);
	weft__links_fini(context);
	weft__channels_fini(context);
	weft__context_close_pool(context);
	if (context->worker)
		weft__worker_close_or_leak(&context->worker);
	weft__ops_fini(context);
	free(worker);
	*context_ptr = NULL;
}
