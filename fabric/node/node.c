/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opening and closing a node: memory, runner, device, workers, in that order, and back.
 */
#include "channel/endpoint.h"
#include "context/memory.h"
#include "context/region.h"
#include "link/idle.h"
#include "link/table.h"
#include "node/balance.h"
#include "node/node_private.h"
#include "node/open_nodes.h"
#include "node/share.h"
#include "node/striping.h"
#include "node/worker.h"
#include "path/path.h"

#include <errno.h>
#include <sched.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/param.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/opts.h>
#include <weft/problem.h>
#include <weft/random.h>
#include <weft/version.h>
#include <weft_internal/idle.h>

const char *weft_node_degraded(const struct weft_node *node, unsigned int index)
{
	return index < node->core.degraded_count ? node->core.degraded[index] : NULL;
}

unsigned int weft_node_degraded_require(const struct weft_node *node, unsigned int index)
{
	return index < node->core.degraded_count ? node->core.degraded_require[index] : 0;
}

/* ---- events of the device ---- */

static struct weft__context *choose_context(struct weft_node *node, const struct weft__hello *hello)
{
	/* If that worker is gone, the first one says that there is no such link. */
	if (hello->flags & WEFT__RESUMES)
		return hello->to_index < WEFT__WORKERS_MAX && node->core.contexts[hello->to_index]
			       ? node->core.contexts[hello->to_index]
			       : node->core.contexts[0];
	for (unsigned int i = 0; hello->target[0] && i < WEFT__WORKERS_MAX; i++)
		if (node->core.contexts[i] && strcmp(node->core.contexts[i]->name, hello->target) == 0)
			return node->core.contexts[i];
	return hello->target[0] ? NULL : node->core.contexts[weft__balance_link(node, hello)];
}

#define ASK_ROOM_NS UINT64_C(10000000) /* a worker is not asked more often, however many are refused */

static void close_one(struct weft_worker *worker, const struct weft_message *message)
{
	(void)message;
	weft__idle_close_one(weft__context_of(worker));
}

/* All links of the worker are taken: the least used may make room for when the peer tries again. */
static void make_room(struct weft__context *context, const char *peer)
{
	struct weft_message message = {.run = close_one};
	uint64_t now_ns = weft_clock_now(weft_worker_clock(context->node->runner));

	weft__link_full(context, peer);
	if (now_ns - weft__worker_of(context)->room_asked_ns < ASK_ROOM_NS)
		return;
	weft_problem_raise(WEFT_PROBLEM_WARNING, "links", context->node->name, WEFT_PROBLEM_RECENT_NS,
			   "refuses clients: raise links_max (WEFT_LINKS_MAX) from %u", context->node->opts.links_max);
	if (weft_worker_post(context->worker, &message) == 0) /* full: then the next one that is refused asks for it */
		weft__worker_of(context)->room_asked_ns = now_ns;
}

/* A machine has no more than are left to others, so that there are always some for one who comes later. */
static bool has_room(const struct weft_node *node, const struct weft__context *context,
		     const struct weft_peer_identity *peer)
{
	uint64_t all = (uint64_t)node->core.opts.links_max * node->base_count, used = 0;

	if (__atomic_load_n(&context->stats.links, __ATOMIC_RELAXED) >= node->core.opts.links_max)
		return false;
	for (unsigned int i = 0; i < node->base_count; i++)
		used += __atomic_load_n(&node->core.contexts[i]->stats.links, __ATOMIC_RELAXED);
	return !peer->machine_paths || peer->machine_paths + used < all;
}

static int accept_path(void *device_user, const struct weft_peer_identity *peer, const struct weft_hello *theirs,
		       struct weft_hello *mine, struct weft_port **port)
{
	const struct weft__rail *rail = device_user;
	struct weft_node *node = rail->node;
	struct weft__hello hello, answer = {0};
	struct weft__context *context;
	char name[WEFT__PEER_BYTES];
	int rc = weft__hello_decode(theirs, &hello);

	if (rc < 0)
		return rc;
	if (!node->base_count)
		return -WEFT_EAGAIN; /* it is being opened: a driver turns the runner to wait for something */
	if (weft__is_subflow_hello(&hello))
		return weft__striping_accept(rail, &hello, mine, port);
	weft__hello_peer(&hello, name);
	pthread_mutex_lock(&node->core.lock);
	context = choose_context(node, &hello);
	if (!context) {
		rc = -WEFT_ENOENT;
	} else if (!context->ports[rail - node->core.rails]) {
		rc = rail->is_optional ? -WEFT_ECONNREFUSED : -WEFT_EAGAIN; /* else the rail is being added */
	} else if (hello.flags & WEFT__RESUMES) {
		rc = 0; /* of a link that is counted already */
	} else if (!(hello.flags & WEFT__OWN_LINK) && node->core.incarnation > peer->incarnation &&
		   !(rail->datagrams && weft__path_is_tie_broken(rail->device)) &&
		   weft__connecting_to(context, name, peer->uid == UINT32_MAX)) {
		rc = -WEFT_EBUSY; /* ours will do for both */
	} else if (!has_room(node, context, peer)) {
		rc = -WEFT_ENOSPC;
		make_room(context, name);
	} else {
		weft__link_room(context);
	}
	if (rc == 0) {
		answer.role = (uint8_t)node->core.opts.role;
		answer.flags |= WEFT__READS_SERIES | WEFT__READS_TRACE | WEFT__READS_TRACESTATE | WEFT__READS_DEADLINES;
		answer.spread = node->base_count;
		answer.from_index = (uint8_t)context->index;
		strcpy(answer.node, node->core.name);
		strcpy(answer.worker, context->name);
		weft__hello_encode(&answer, mine);
		*port = context->ports[rail - node->core.rails];
	}
	pthread_mutex_unlock(&node->core.lock);
	return rc;
}

const struct weft_device_events weft__rail_events = {
	.accept = accept_path,
	.path_up = weft__striping_path_up,
	.connect_failed = weft__striping_connect_failed,
	.path_down = weft__striping_path_down,
	.more_memory = weft__context_more_memory,
};

/* ---- opening ---- */

static int open_runner(struct weft_node *node)
{
	struct weft_worker_opts opts;

	weft_worker_opts_init(&opts, sizeof opts);
	opts.name = "weft-runner";
	if (node->core.opts.expects_heartbeats)
		opts.backstop_ns = WEFT__QUIET_BACKSTOP_NS;
	opts.idle = WEFT_IDLE_BLOCK;
	opts.user = node;
	if (node->core.simulation)
		weft__simulated_worker_opts(node->core.simulation, &opts);
	return weft_worker_open(&opts, &node->core.runner);
}

static int open_contexts(struct weft_node *node)
{
	struct weft_worker_opts opts;
	int rc = 0;

	weft_worker_opts_init(&opts, sizeof opts);
	opts.idle = node->core.opts.idle;
	node->own_count = node->core.opts.worker_count;
	node->base_count = node->own_count ? node->own_count : 1;
	weft__striping_plan(node);
	node->context_count = MAX(node->base_count, node->striping.width);
	for (unsigned int i = 0; rc == 0 && i < node->context_count; i++) {
		bool is_stripe_worker = i >= node->base_count;

		if (is_stripe_worker) { /* it has no core of its own */
			opts.idle = WEFT_IDLE_LINGER;
			opts.name = "weft-stripes";
		}
		rc = weft__context_open(node, "", node->threads[i].numa, &opts, NULL, &node->core.contexts[i]);
		if (rc == 0) {
			node->core.contexts[i]->index = i;
			node->core.contexts[i]->is_stripe_worker = is_stripe_worker;
		} else if (is_stripe_worker && rc == -WEFT_EQUOTA) {
			weft_set_error(rc,
				       "memory_max_bytes %zu is too small for %u stripe_workers (WEFT_STRIPE_WORKERS)",
				       node->core.opts.memory_max_bytes, node->context_count);
		}
	}
	return rc;
}

static const struct weft__thread *thread_of(const struct weft__context *context)
{
	unsigned int i = 0;

	while (context->node->contexts[i] != context)
		i++;
	return &weft__node_of(context->node)->threads[i];
}

static void *run_worker(void *argument)
{
	struct weft__context *context = argument;

	weft__thread_pin(weft__node_of(context->node), thread_of(context));
	weft_worker_take(context->worker);
	/* release: pairs with the acquire in start_workers(). */
	atomic_store_explicit(&weft__worker_of(context)->owned, true, memory_order_release);
	weft_worker_run(context->worker);
	return NULL;
}

static int start_workers(struct weft_node *node)
{
	unsigned int first = node->own_count ? 0 : 1;
	int rc = 0;

	for (unsigned int i = first; rc == 0 && i < node->context_count; i++)
		rc = weft__thread_start(&node->threads[i], run_worker, node->core.contexts[i]);
	/* Until a thread owns its worker, calls on it would run on the caller's.
	 * acquire: pairs with the release in run_worker(). */
	for (unsigned int i = first; rc == 0 && i < node->context_count; i++)
		while (!atomic_load_explicit(&weft__worker_of(node->core.contexts[i])->owned, memory_order_acquire))
			sched_yield();
	return rc;
}

/* On a machine: its threads, and the way to stop them. */
static int start(struct weft_node *node)
{
	int rc = weft__node_check_required(node);

	if (rc == 0 && (node->stop_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) < 0)
		rc = weft_set_error(weft_error_from_errno(errno), "no descriptor for the node: %s", strerror(errno));
	if (rc == 0)
		rc = weft__runner_start(node);
	if (rc == 0)
		rc = start_workers(node);
	if (rc == 0 && node->shared)
		rc = weft__share_tell(node);
	if (rc == 0)
		weft__open_nodes_add(node);
	return rc;
}

int weft__node_open(struct weft_simulation *simulation, const struct weft_node_opts *opts, struct weft_node **out)
{
	struct weft_node *node = calloc(1, sizeof *node);
	int rc;

	if (!node)
		return weft_set_error(WEFT_ENOMEM, "no memory for a node");
	node->stop_fd = node->claims_fd = -1;
	weft_list_init(&node->in_process);
	weft__node_core_init(&node->core);
	weft__striping_init(node);
	node->core.simulation = simulation;
	if (simulation)
		weft__simulated_join(node);
	rc = weft__node_opts_take(node, opts) ?: weft__striping_read_options(node);
	if (rc == 0)
		rc = weft__security_open(node, opts);
	if (rc == 0)
		rc = weft__node_core_seed(&node->core);
	if (rc == 0)
		rc = weft__node_plan(node, opts);
	if (rc == 0)
		rc = weft__share_open_within(node, opts);
	if (rc == 0)
		rc = weft__node_open_memory(node);
	if (rc == 0)
		rc = open_runner(node);
	if (rc == 0)
		rc = weft__rails_open(node, opts);
	if (rc == 0)
		rc = open_contexts(node);
	if (rc == 0)
		rc = weft__share_open(node, opts);
	if (rc == 0 && !simulation)
		rc = start(node);
	if (rc < 0) {
		weft_node_close(&node);
		return rc;
	}
	*out = node;
	return 0;
}

int weft_node_open(const struct weft_node_opts *opts, struct weft_node **out)
{
	struct weft_error_scope scope;
	struct weft_node_opts full;
	int rc = WEFT_OPTS_TAKE(weft_node_opts, &full, opts);

	if (rc < 0)
		return rc;
	weft_error_scope_begin(&scope);
	return weft_error_scope_end(&scope, weft__node_open(NULL, &full, out));
}

/* ---- closing ---- */

static void stop_workers(struct weft_node *node)
{
	for (unsigned int i = 0; i < node->context_count; i++) {
		if (!node->threads[i].started)
			continue;
		weft_worker_stop(node->core.contexts[i]->worker);
		weft__thread_join(&node->threads[i]);
	}
}

static void close_node(struct weft_node *node)
{
	weft__open_nodes_remove(node);
	if (node->core.simulation)
		weft__simulated_leave(node);
	stop_workers(node);
	for (unsigned int i = 0; i < WEFT__WORKERS_MAX; i++)
		if (node->core.contexts[i])
			weft_worker_take(node->core.contexts[i]->worker);
	if (node->runner_thread.started)
		weft__contexts_linger(node, node->core.contexts, WEFT__WORKERS_MAX);
	weft__runner_stop(node);
	if (node->core.runner)
		weft_worker_take(node->core.runner);
	/* What the runner had posted is taken, so that nothing of it is lost in a mailbox. */
	for (unsigned int i = 0; i < WEFT__WORKERS_MAX; i++)
		for (unsigned int turns = 0;
		     node->core.contexts[i] && turns < 64 && weft_worker_poll(node->core.contexts[i]->worker);)
			turns++;
	weft__striping_cancel(node);
	weft__share_close(node);
	for (unsigned int i = WEFT__WORKERS_MAX; i-- > 0;)
		if (node->core.contexts[i])
			weft__context_close(&node->core.contexts[i]);
	while (!weft_list_empty(&node->core.channels)) {
		struct weft_channel *channel = WEFT_CONTAINER_OF(node->core.channels.next, struct weft_channel,
								 in_node);

		weft_list_remove(&channel->in_node);
		weft__channel_unref(channel);
	}
	weft__regions_close(&node->core);
	weft__rails_close(node);
	weft__security_close(&node->security);
	weft__share_close_within(node);
	if (node->core.runner)
		weft_worker_close(&node->core.runner);
	if (node->core.arena)
		weft_arena_close(&node->core.arena);
	if (node->stop_fd >= 0)
		close(node->stop_fd);
	if (node->claims_fd >= 0)
		close(node->claims_fd);
	weft__node_core_fini(&node->core);
	pthread_mutex_destroy(&node->striping.lock);
	weft__hosts_fini(&node->hosts);
	free(node->client_workers);
	weft__node_opts_drop(node);
	free(node);
}

/* Whether one of its workers runs within another node's, or the other way round. Each points to the other. */
static bool has_nested_worker(struct weft_node *node)
{
	for (unsigned int i = 0; i < WEFT__WORKERS_MAX; i++) {
		const struct weft__worker *worker = node->core.contexts[i] ? weft__worker_of(node->core.contexts[i])
									   : NULL;

		if (worker && (worker->nest.outer || atomic_load_explicit(&worker->inner_count, memory_order_relaxed)))
			return true;
	}
	return false;
}

void weft_node_close(struct weft_node **node_ptr)
{
	struct weft_node *node = *node_ptr;
	struct weft_error_scope scope;

	*node_ptr = NULL;
	if (!node || (node->core.runner && weft__node_forked(&node->core)))
		return;
	if (has_nested_worker(node)) {
		weft_set_error(WEFT_EBUSY, "node %s is not closed: first detach the workers that run within another",
			       node->core.name);
		*node_ptr = node;
		return;
	}
	weft_error_scope_begin(&scope); /* callers close first and report their error then */
	close_node(node);
	weft_error_scope_end(&scope, 0);
}

/* ---- small answers ---- */

const char *weft_version(void)
{
#define TEXT_OF(number) #number
#define DOTTED(major, minor, patch) TEXT_OF(major) "." TEXT_OF(minor) "." TEXT_OF(patch)
	return DOTTED(WEFT_VERSION_MAJOR, WEFT_VERSION_MINOR, WEFT_VERSION_PATCH);
#undef DOTTED
#undef TEXT_OF
}

struct weft_worker *weft_node_worker(struct weft_node *node, unsigned int index)
{
	return index < node->base_count ? node->core.contexts[index]->worker : NULL;
}

const char *weft_node_name(const struct weft_node *node)
{
	return node->core.name;
}

void *weft_node_user(const struct weft_node *node)
{
	return node->core.opts.user;
}

uint64_t weft_node_incarnation(const struct weft_node *node)
{
	return node->core.incarnation;
}

uint64_t weft_node_id(const struct weft_node *node)
{
	return weft__id_of(weft_node_incarnation(node));
}
