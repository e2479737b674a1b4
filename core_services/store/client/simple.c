/* SPDX-License-Identifier: Apache-2.0 */
/*
 * weft/simple.h: opening and closing a handle, and the thread that runs its operations.
 */
#include "client/simple.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/opts.h>
#include <weft/os.h>
#include <weft/parse.h>

#define MS_NS UINT64_C(1000000)
#define LINGER_MS 30000
/* Each message beyond a full queue holds a loan, so a small window lets many senders be held back. */
#define WINDOW_MESSAGES 32

/* The open handles, for the flush at exit. */
static pthread_mutex_t handles_lock = PTHREAD_MUTEX_INITIALIZER;
static struct weft_list handles = {&handles, &handles};

static uint64_t deadline_in(uint64_t timeout_ns)
{
	uint64_t now_ns = weft_clock_now(weft_clock_real());

	return timeout_ns < WEFT_NEVER - now_ns ? now_ns + timeout_ns : WEFT_NEVER;
}

uint64_t weft_deadline_ms(uint64_t timeout_ms)
{
	return timeout_ms < WEFT_NEVER / MS_NS ? deadline_in(timeout_ms * MS_NS) : WEFT_NEVER;
}

/* ---- operations ---- */

static void enqueue(struct weft_work_item *item, unsigned int events)
{
	struct simple_op *op = WEFT_CONTAINER_OF(item, struct simple_op, item);

	(void)events;
	weft_list_push_back(&op->simple->ops, &op->link);
}

int weft__simple_run(struct simple_op *op)
{
	int cancel_state;

	if (!op->simple || (!op->data && op->len_bytes))
		return weft_set_error(WEFT_EINVAL, "the %s is NULL", op->simple ? "data" : "handle");
	if (weft_worker_forked(op->simple->worker))
		return weft_set_error(WEFT_EFORK, "the handle was opened before fork(): open another in the child");
	pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel_state); /* op is on this stack */
	sem_init(&op->finished, 0, 0);
	op->item.run = enqueue;
	weft_work_post(op->simple->worker, &op->item, 0);
	while (sem_wait(&op->finished) < 0)
		;
	sem_destroy(&op->finished);
	pthread_setcancelstate(cancel_state, NULL);
	return op->status < 0 ? weft_set_error(op->status, "%s", op->error) : 0;
}

void weft__simple_finish(struct simple_op *op, int status)
{
	op->status = status;
	if (status < 0)
		snprintf(op->error, sizeof op->error, "%s", weft_last_error());
	weft__simple_release_peer(op);
	weft_list_remove(&op->link);
	sem_post(&op->finished);
}

/* Returns when to attempt it again at the latest. */
static uint64_t attempt(struct simple_op *op)
{
	int rc = op->attempt(op);

	if (rc == -WEFT_EAGAIN && deadline_in(0) < op->deadline_ns)
		return op->polls ? deadline_in(MS_NS) : op->deadline_ns;
	if (rc == -WEFT_EAGAIN)
		rc = weft_set_error(WEFT_ETIMEDOUT, "timed out: %s", weft_last_error());
	if (rc == SIMPLE_IN_FLIGHT)
		op->is_in_flight = true;
	else
		weft__simple_finish(op, rc);
	return 0; /* it may have unblocked others */
}

static void *serve(void *user)
{
	struct weft_simple *simple = user;

	weft_worker_take(simple->worker);
	while (!simple->is_stopping || !weft_list_empty(&simple->ops)) {
		uint64_t wake_ns = WEFT_NEVER;
		struct weft_list due;

		/* An attempt may poll the worker, whose callbacks add and remove operations. */
		weft_list_init(&due);
		while (!weft_list_empty(&simple->ops))
			weft_list_push_back(&due, weft_list_pop_front(&simple->ops));
		while (!weft_list_empty(&due)) {
			struct simple_op *op = WEFT_CONTAINER_OF(weft_list_pop_front(&due), struct simple_op, link);
			uint64_t next_ns;

			weft_list_push_back(&simple->ops, &op->link);
			next_ns = op->is_in_flight ? WEFT_NEVER : attempt(op);
			wake_ns = next_ns < wake_ns ? next_ns : wake_ns;
		}
		weft_worker_turn(simple->worker, wake_ns);
	}
	return NULL;
}

/* ---- flushing and closing ---- */

static int attempt_flush(struct simple_op *op)
{
	int rc = weft_flush(op->simple->worker, 0, NULL, 0);

	return rc == -WEFT_ETIMEDOUT ? -WEFT_EAGAIN : rc;
}

int weft_simple_flush(struct weft_simple *simple, uint64_t deadline_ns)
{
	struct simple_op op = {.attempt = attempt_flush, .simple = simple, .deadline_ns = deadline_ns, .polls = true};

	return weft__simple_run(&op);
}

int weft__simple_check_open(const struct weft_simple *simple)
{
	return simple->is_shut_down ? weft_set_error_static(WEFT_ECLOSED, "the handle has been shut down") : 0;
}

static int attempt_shutdown(struct simple_op *op)
{
	op->simple->is_shut_down = true;
	weft__simple_close_peers(op->simple);
	return 0;
}

void weft_simple_shutdown(struct weft_simple *simple)
{
	weft__simple_run(&(struct simple_op){.attempt = attempt_shutdown, .simple = simple});
}

static int attempt_stop(struct simple_op *op)
{
	op->simple->is_stopping = true;
	return attempt_shutdown(op);
}

int weft_simple_close(struct weft_simple **simple_ptr)
{
	struct weft_simple *simple = *simple_ptr;
	struct weft_error_scope scope;
	int rc;

	*simple_ptr = NULL;
	if (!simple || weft_worker_forked(simple->worker))
		return 0;
	pthread_mutex_lock(&handles_lock);
	weft_list_remove(&simple->in_process);
	pthread_mutex_unlock(&handles_lock);
	rc = weft_simple_flush(simple, deadline_in(simple->linger_ns));
	weft_error_scope_begin(&scope);
	weft__simple_run(&(struct simple_op){.attempt = attempt_stop, .simple = simple});
	pthread_join(simple->thread, NULL);
	weft_worker_take(simple->worker);
	weft__simple_drop_messages(simple);
	weft_node_close(&simple->node);
	weft_error_scope_end(&scope, 0);
	free(simple);
	return rc;
}

/* A library's destructors run after the program's exit handlers, which may still send. */
__attribute__((destructor)) static void flush_at_exit(void)
{
	pthread_mutex_lock(&handles_lock);
	WEFT_LIST_FOR_EACH(at, &handles) {
		struct weft_simple *simple = WEFT_CONTAINER_OF(at, struct weft_simple, in_process);

		if (weft_simple_flush(simple, deadline_in(simple->linger_ns)) < 0)
			weft_fail(NULL);
	}
	pthread_mutex_unlock(&handles_lock);
}

/* ---- opening ---- */

static void forget_handles(void)
{
	pthread_mutex_init(&handles_lock, NULL);
	weft_list_init(&handles);
}

static void watch_forks(void)
{
	pthread_atfork(NULL, NULL, forget_handles);
}

static int start_thread(struct weft_simple *simple)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	int error;

	error = weft_thread_start(serve, simple, 0, &simple->thread);
	if (error)
		return error;
	pthread_setname_np(simple->thread, "weft-simple");
	pthread_once(&once, watch_forks);
	pthread_mutex_lock(&handles_lock);
	weft_list_push_back(&handles, &simple->in_process);
	pthread_mutex_unlock(&handles_lock);
	return 0;
}

/* The handle lingers in place of its node, so that it can report the result and do so at exit. */
static int take_linger(struct weft_simple *simple, struct weft_node_opts *opts)
{
	const char *text = secure_getenv("WEFT_LINGER");

	simple->linger_ns = opts->linger_ns ? opts->linger_ns : LINGER_MS * MS_NS;
	if (!opts->linger_ns && text && *text &&
	    weft_parse_duration(text, 1000 * MS_NS, 0, WEFT_NEVER, &simple->linger_ns) < 0)
		return weft_set_error(WEFT_EINVAL, "WEFT_LINGER: %s", weft_last_error());
	opts->linger_ns = 1;
	return 0;
}

/* Copies the options that a later connection to weftd must share with the node. */
static struct weft_simple *new_handle(const struct weft_node_opts *opts)
{
	size_t uid_bytes = opts->allowed_uids ? opts->allowed_uid_count * sizeof *opts->allowed_uids : 0;
	size_t dir_bytes = opts->runtime_dir ? strlen(opts->runtime_dir) + 1 : 0;
	struct weft_simple *simple = calloc(1, sizeof *simple + uid_bytes + dir_bytes);

	if (!simple)
		return NULL;
	weft_control_opts_init(&simple->control_opts, sizeof simple->control_opts);
	if (opts->allowed_uids) {
		simple->control_opts.allowed_uids = memcpy(simple + 1, opts->allowed_uids, uid_bytes);
		simple->control_opts.allowed_uid_count = opts->allowed_uid_count;
	}
	if (opts->runtime_dir)
		simple->control_opts.runtime_dir = memcpy((char *)(simple + 1) + uid_bytes, opts->runtime_dir,
							  dir_bytes);
	weft_list_init(&simple->ops);
	weft_list_init(&simple->peers);
	weft_list_init(&simple->queue);
	weft_list_init(&simple->unanswered);
	return simple;
}

int weft_simple_open_with(const struct weft_node_opts *node_opts, const char *channel,
			  const struct weft_channel_opts *channel_opts, struct weft_simple **out)
{
	struct weft_channel_opts channel_full;
	struct weft_node_opts node_full;
	struct weft_simple *simple;
	int rc = WEFT_OPTS_TAKE(weft_node_opts, &node_full, node_opts);

	if (rc < 0 || (rc = WEFT_OPTS_TAKE(weft_channel_opts, &channel_full, channel_opts)) < 0)
		return rc;
	if (!channel || !out)
		return weft_set_error(WEFT_EINVAL, "a handle needs a channel name and a place for the result");
	simple = new_handle(&node_full);
	if (!simple)
		return weft_set_error(WEFT_ENOMEM, "no memory for a handle");
	simple->max_message_bytes = channel_full.max_message_bytes;
	if (channel_full.window_messages > WINDOW_MESSAGES)
		channel_full.window_messages = WINDOW_MESSAGES;
	channel_full.flags |= WEFT_CHANNEL_FAIR_CALLS;
	node_full.worker_count = 0;
	if (node_full.idle == WEFT_IDLE_ADAPTIVE) /* spinning would take the core from the callers */
		node_full.idle = WEFT_IDLE_LINGER;
	if ((rc = take_linger(simple, &node_full)) < 0 || (rc = weft_node_open(&node_full, &simple->node)) < 0)
		goto free_handle;
	simple->worker = weft_node_worker(simple->node, 0);
	if ((rc = weft_channel_open(simple->node, channel, &channel_full, &simple->channel)) < 0)
		goto close_node;
	weft_channel_handle(simple->channel, weft__simple_on_message, simple);
	if ((rc = start_thread(simple)) < 0)
		goto close_node;
	*out = simple;
	return 0;

close_node:
	weft_node_close(&simple->node);
free_handle:
	free(simple);
	return rc;
}

int weft_simple_open(const char *name, const char *channel, struct weft_simple **out)
{
	struct weft_node_opts opts;

	weft_node_opts_init(&opts, sizeof opts);
	opts.name = name;
	return weft_simple_open_with(&opts, channel, NULL, out);
}

struct weft_node *weft_simple_node(const struct weft_simple *simple)
{
	return simple->node;
}
