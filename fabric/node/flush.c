/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Waiting until accepted messages have reached their peers: on request (weft_flush), and before workers close.
 */
#include "channel/sender.h"
#include "link/pending.h"
#include "node/node_private.h"
#include "node/open_nodes.h"
#include "node/worker.h"
#include "path/keepalive/keepalive.h"

#include <string.h>
#include <sys/param.h>
#include <unistd.h>
#include <weft/linger.h>
#include <weft/simulation.h>

/* An acknowledgement is no work that ends a turn's sleep for good, and several workers may share the thread. */
#define SLEEP_MAX_NS UINT64_C(1000000)
#define CATCH_UP_TURNS 64
#define LINGER_NS UINT64_C(30000000000)

/* A wait for the messages of some workers. */
struct drain {
	struct weft__context *const *contexts; /* some may be NULL */
	unsigned int count;
	uint64_t start_ns, deadline_ns;
	weft_linger_fn *keep_waiting; /* may be NULL */
	void *user;
};

static uint64_t now_of(const struct weft__context *context)
{
	return weft_clock_now(weft_worker_clock(context->worker));
}

/* NULL: nothing is pending. */
static const struct weft__link *first_pending(const struct weft__context *context)
{
	WEFT_LIST_FOR_EACH(at, &weft__links(context)->table.all)
		if (weft__link_pending_bytes(WEFT_CONTAINER_OF(at, struct weft__link, in_context)))
			return WEFT_CONTAINER_OF(at, struct weft__link, in_context);
	return NULL;
}

static uint64_t pending_bytes(const struct weft__context *context)
{
	uint64_t bytes = 0;

	WEFT_LIST_FOR_EACH(at, &weft__links(context)->table.all)
		bytes += weft__link_pending_bytes(WEFT_CONTAINER_OF(at, struct weft__link, in_context));
	return bytes;
}

/* Runs what was posted, commits what WEFT_MORE held back, and hears of peers that are gone. */
static void catch_up(struct weft__context *context)
{
	for (unsigned int turns = 0; turns < CATCH_UP_TURNS && weft_worker_poll(context->worker); turns++)
		;
}

/* A peer that this thread polls cannot acknowledge anything meanwhile, but its keepalives would prolong the wait. */
static bool is_deadlocked(const struct weft__link *link, uint64_t waited_ns)
{
	return waited_ns > (link->context->node->opts.peer_timeout_ns ?: WEFT__PEER_TIMEOUT_NS) && link->path &&
	       weft__link_ends_with_acks(link) && weft__thread_owns_peer(link);
}

/* The first link that is worth waiting for, or NULL. */
static const struct weft__link *find_waiting(const struct drain *drain)
{
	for (unsigned int i = 0; i < drain->count; i++) {
		if (!drain->contexts[i])
			continue;
		WEFT_LIST_FOR_EACH(at, &weft__links(drain->contexts[i])->table.all) {
			const struct weft__link *link = WEFT_CONTAINER_OF(at, struct weft__link, in_context);

			if (weft__link_pending_bytes(link) &&
			    !is_deadlocked(link, now_of(link->context) - drain->start_ns))
				return link;
		}
	}
	return NULL;
}

/*
 * Turns the workers until nothing is pending on any. Those that are done still serve the others, which may send to them.
 * False: the deadline or keep_waiting ended the wait.
 */
static bool run_drain(const struct drain *drain)
{
	for (;;) {
		const struct weft__link *waiting;
		unsigned int done = 0;
		uint64_t now_ns;

		for (unsigned int i = 0; i < drain->count; i++)
			done += drain->contexts[i] ? weft_worker_poll(drain->contexts[i]->worker) : 0;
		waiting = find_waiting(drain);
		if (!waiting)
			return true;
		now_ns = now_of(waiting->context);
		if (now_ns >= drain->deadline_ns)
			return false;
		if (drain->keep_waiting &&
		    !drain->keep_waiting(pending_bytes(waiting->context), now_ns - drain->start_ns, drain->user))
			return false;
		if (!done)
			weft_worker_turn(waiting->context->worker, MIN(drain->deadline_ns, now_ns + SLEEP_MAX_NS));
	}
}

/* ---- closing ---- */

void weft__context_stop_accepting(struct weft__context *context)
{
	context->closing = true;
	weft__senders_stop(context);
}

/* Ends the links that still have messages while their senders are open, so that those get WEFT_SENDER_LOST. */
static void give_up_pending(struct weft__context *context)
{
	if (!first_pending(context))
		return;
	WEFT_LIST_FOR_EACH(at, &weft__links(context)->table.all) {
		struct weft__link *link = WEFT_CONTAINER_OF(at, struct weft__link, in_context);

		if (weft__link_pending_bytes(link))
			weft__link_end(link, -WEFT_ECLOSED);
	}
	catch_up(context);
}

static void linger(struct weft_node *node, struct weft__context *const *contexts, unsigned int count,
		   weft_linger_fn *keep_waiting, void *user)
{
	uint64_t start_ns = weft_clock_now(weft_worker_clock(node->core.runner)), linger_ns = node->core.opts.linger_ns;
	struct drain drain = {contexts, count, start_ns, start_ns + (linger_ns ?: LINGER_NS), keep_waiting, user};

	for (unsigned int i = 0; i < count; i++)
		if (contexts[i]) {
			catch_up(contexts[i]);
			weft__context_stop_accepting(contexts[i]);
		}
	(void)run_drain(&drain);
	if (linger_ns == 1) /* the program has chosen to drop what is pending */
		return;
	for (unsigned int i = 0; i < count; i++)
		if (contexts[i])
			give_up_pending(contexts[i]);
}

void weft__contexts_linger(struct weft_node *node, struct weft__context *const *contexts, unsigned int count)
{
	linger(node, contexts, count, NULL, NULL);
}

void weft_worker_linger(struct weft_worker *worker, weft_linger_fn *keep_waiting, void *user)
{
	struct weft__context *context = weft__context_of(worker);

	if (context->node->simulation || weft__node_forked(context->node))
		return;
	WEFT__ASSERT_OWNER(context);
	linger(weft__node_of(context->node), &context, 1, keep_waiting, user);
}

/* ---- weft_flush ---- */

struct flush {
	struct weft__context *context;
	struct weft_flush_result result;
	bool is_deadlocked; /* whatever is still pending is for workers of this thread */
};

static bool is_flushed(void *context)
{
	return !first_pending(context);
}

static int check_flushed(void *argument)
{
	return is_flushed(((struct flush *)argument)->context);
}

/* Fills in the result, and takes the worker's losses. Thread: owner. */
static int conclude(void *argument)
{
	struct flush *flush = argument;
	struct weft__context *context = flush->context;
	const struct weft__link *pending = first_pending(context);
	struct weft__loss *loss = &weft__links(context)->loss;

	flush->result.pending_bytes = pending_bytes(context);
	flush->result.lost_bytes = loss->bytes;
	loss->bytes = 0;
	if (flush->result.lost_bytes)
		return weft_set_error(loss->cause,
				      "up to %llu bytes may not have arrived, the first of them at \"%s\": %s",
				      (unsigned long long)flush->result.lost_bytes, loss->peer,
				      weft_error_text(loss->cause));
	if (pending && flush->is_deadlocked)
		return weft_set_error(
			WEFT_ETIMEDOUT,
			"\"%s\" cannot acknowledge messages while its own thread flushes: poll its worker, "
			"then flush again",
			pending->peer);
	if (pending)
		return weft_set_error(WEFT_ETIMEDOUT,
				      "up to %llu bytes have not arrived yet, among them some for \"%s\": flush again",
				      (unsigned long long)flush->result.pending_bytes, pending->peer);
	return 0;
}

/* For a worker that has a thread of its own. */
static int flush_from_outside(struct flush *flush, uint64_t deadline_ns)
{
	struct weft_worker *worker = flush->context->worker;

	while (!weft_work_call(worker, check_flushed, flush) && now_of(flush->context) < deadline_ns)
		usleep(SLEEP_MAX_NS / 1000);
	return weft_work_call(worker, conclude, flush);
}

static int flush_context(struct flush *flush, uint64_t deadline_ns)
{
	struct weft__context *context = flush->context;
	struct weft_node *node = weft__node_of(context->node);
	int rc = weft__node_fork_check(&node->core);

	if (rc < 0)
		return rc;
	if (!node->core.simulation && context->index < node->own_count && !weft_worker_is_owner(context->worker))
		return flush_from_outside(flush, deadline_ns);
	rc = weft__context_check_thread(context, "weft_flush");
	if (rc < 0)
		return rc;
	if (weft_worker_in_callback(context->worker))
		return weft_set_error(WEFT_EINVAL,
				      "weft_flush cannot wait inside a callback: send with WEFT_DELIVERED");
	if (node->core.simulation) {
		weft_simulation_run(node->core.simulation, deadline_ns, is_flushed, context);
	} else {
		catch_up(context);
		flush->is_deadlocked = run_drain(
			&(struct drain){&context, 1, now_of(context), deadline_ns, NULL, NULL});
	}
	return conclude(flush);
}

int weft_flush(struct weft_worker *worker, uint64_t deadline_ns, struct weft_flush_result *result, size_t size)
{
	struct flush flush = {.context = weft__context_of(worker)};
	struct weft_error_scope scope;
	int rc;

	weft_error_scope_begin(&scope);
	rc = flush_context(&flush, deadline_ns);
	if (result) {
		memset(result, 0, size);
		memcpy(result, &flush.result, size < sizeof flush.result ? size : sizeof flush.result);
	}
	return weft_error_scope_end(&scope, rc);
}
