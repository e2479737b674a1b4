/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sends fast tasks to workers that have a free slot, and retries them. A task is a request, and its reply is the acknowledgement.
 */
#include "coordination/work/submit.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft_internal/routes.h>

#define TICK_NS (10 * TASK_MS)         /* how often tasks that could not be sent are tried again */
#define LOST_PAUSE_NS (2000 * TASK_MS) /* so that a retry goes elsewhere than to the worker that did not answer */
#define SKIPS_MAX 4                    /* between ticks, so that tasks which cannot be sent cost little */
#define ROUTES_KEPT 16u                /* beyond these, a route closes with its last task */

enum offer { OFFER_SENT, OFFER_SKIPPED, OFFER_ALL_BUSY, OFFER_NO_WORKER };

static void on_reply(struct weft_rx *reply, int status, void *user);
static void get_route(struct submission *submission);

/* Beyond what the routes can use, a new worker replaces the idle one seen longest ago. It gets one task until it has told its slots. */
static struct task_target *target_of(struct task_submitter *submitter, uint64_t token, uint64_t now_ns)
{
	struct task_target *oldest = NULL;

	for (struct task_target *at = submitter->targets; at < submitter->targets + submitter->target_count; at++) {
		if (at->token == token) {
			at->seen_ns = now_ns;
			return at;
		}
		if (!at->outstanding && (!oldest || at->seen_ns < oldest->seen_ns))
			oldest = at;
	}
	if (submitter->target_count < MIN(submitter->route_count * WEFT_ROUTE_SENDERS_MAX, TASK_TARGETS_MAX))
		oldest = &submitter->targets[submitter->target_count++];
	if (oldest)
		*oldest = (struct task_target){.token = token, .seen_ns = now_ns, .slots = 1};
	return oldest;
}

static uint64_t bit_of(const struct task_submitter *submitter, const struct task_target *target)
{
	return UINT64_C(1) << (target - submitter->targets) % 64;
}

static bool send_to(struct submission *submission, struct task_target *target, struct weft_sender *sender)
{
	struct weft_task_queue *queue = submission->submitter->queue;
	struct task_record record = submission->copy.record;
	uint64_t deadline_ns;

	if (__builtin_add_overflow(weft_worker_now(queue->worker), queue->opts.timeout_ns, &deadline_ns))
		deadline_ns = WEFT_NEVER;
	record.task.attempts++;
	record.needs_input = submission->local_until_ns;
	record.token = target->needs_token ? queue->token : NULL;
	record.knows_tokens = true;
	if (weft_request_more(sender, queue->scratch, weft__task_encode(&record, queue->scratch), deadline_ns, on_reply,
			      submission, NULL) < 0)
		return false;
	queue->references++;
	submission->target = target;
	target->outstanding++;
	return true;
}

/* Goes once round the route's workers. */
static enum offer offer_on(struct task_route *route, struct submission *submission, uint64_t now_ns)
{
	struct task_submitter *submitter = submission->submitter;
	bool has_room = false;
	struct weft_sender *sender;
	uint64_t token, first = 0;

	if (route->busy_pass == submitter->pass)
		return OFFER_ALL_BUSY;
	for (int i = 0; i < WEFT_ROUTE_SENDERS_MAX; i++) {
		struct task_target *target;
		bool is_free;

		if (weft_route_pick(route->route, &sender, &token) < 0 || token == first)
			break;
		first = first ?: token;
		target = target_of(submitter, token, now_ns);
		if (!target)
			continue;
		is_free = target->outstanding < target->slots && now_ns >= target->paused_until_ns;
		has_room |= is_free;
		if ((submission->declined & bit_of(submitter, target)) ||
		    (target->has_declined &&
		     !weft__task_capable(target->capabilities, submission->copy.record.task.capabilities)))
			continue;
		if (is_free && send_to(submission, target, sender))
			return OFFER_SENT;
	}
	if (!first)
		return OFFER_NO_WORKER;
	if (!has_room)
		route->busy_pass = submitter->pass;
	return has_room ? OFFER_SKIPPED : OFFER_ALL_BUSY;
}

/* A filtered route costs a watch and a lane to each worker, and needs weftd to open. So small queues use none. */
static enum offer offer(struct submission *submission, uint64_t now_ns)
{
	struct task_route *unfiltered = submission->submitter->unfiltered;
	enum offer result = OFFER_NO_WORKER;

	if (now_ns < submission->due_ns)
		return OFFER_SKIPPED;
	if (now_ns >= submission->local_until_ns)
		submission->local_until_ns = submission->declined = 0;
	if (!submission->route && *submission->copy.record.task.capabilities &&
	    weft__route_omits_instances(unfiltered->route))
		get_route(submission);
	if (submission->route)
		result = offer_on(submission->route, submission, now_ns);
	return result == OFFER_NO_WORKER ? offer_on(unfiltered, submission, now_ns) : result;
}

static void pump(struct task_submitter *submitter, unsigned int skips_max)
{
	struct weft_worker *worker = submitter->queue->worker;
	uint64_t now_ns = weft_worker_now(worker);
	int rc = weft_list_empty(&submitter->waiting) ? 0 : weft__task_authorize(submitter->queue);

	submitter->pass++;
	WEFT_LIST_FOR_EACH(link, &submitter->waiting) {
		enum offer result;

		if (rc != 0 || !skips_max)
			break;
		result = offer(WEFT_CONTAINER_OF(link, struct submission, link), now_ns);
		skips_max -= result != OFFER_SENT;
		if (result == OFFER_SENT || result == OFFER_SKIPPED)
			weft_list_remove(link);
		else if (!weft__route_omits_instances(submitter->unfiltered->route))
			break; /* the later tasks need the same workers */
		if (result == OFFER_SKIPPED)
			weft_list_push_back(&submitter->waiting, link);
	}
	if (!weft_list_empty(&submitter->waiting) && !weft_timer_is_set(&submitter->tick))
		weft_timer_set(worker, &submitter->tick, now_ns + TICK_NS);
}

static void on_tick(struct weft_timer *timer, void *user)
{
	struct task_submitter *submitter = user;

	(void)timer;
	/* Only here, so that on_done is never called from inside a submission. */
	for (unsigned int left = submitter->pending; left && !weft_list_empty(&submitter->waiting); left--) {
		int rc = weft__task_authorize(submitter->queue);

		if (rc == 0 || rc == -WEFT_EAGAIN)
			break;
		weft__task_submission_end(WEFT_CONTAINER_OF(weft_list_pop_front(&submitter->waiting), struct submission,
							    link),
					  rc);
	}
	pump(submitter, submitter->pending);
}

static void on_ready(struct weft_route *route, void *user)
{
	(void)route;
	pump(user, SKIPS_MAX);
}

static void give_up(struct submission *submission, const char *why_not_stored)
{
	const struct weft_task *task = &submission->copy.record.task;
	int rc = weft_set_error(WEFT_ECANCELED, "task %016" PRIx64 " failed its last attempt: %s%s%s", task->id,
				task->error, *why_not_stored ? "; it is not on the dead-letter list: " : "",
				why_not_stored);

	weft__task_submission_end(submission, rc);
}

static void on_dead_letter(int status, const struct weft_config_result *result, void *user)
{
	struct submission *submission = user;

	(void)result;
	if (weft__task_release(submission->submitter->queue))
		give_up(submission, status < 0 ? weft_last_error() : "");
}

static void retry(struct submission *submission, const char *reason, size_t len_bytes)
{
	struct task_submitter *submitter = submission->submitter;
	struct weft_task_queue *queue = submitter->queue;
	struct task_record *record = &submission->copy.record;
	struct task_paths paths = task_paths_of(record->task.id);
	struct weft_config_op op = {.path = paths.dead};

	weft__task_copy_text(submission->error, reason, len_bytes);
	record->task.error = submission->error;
	if (++record->task.attempts < record->attempts_max) {
		submission->due_ns = weft_worker_now(queue->worker) + task_backoff_ns(record);
		weft_list_push_back(&submitter->waiting, &submission->link);
		return;
	}
	weft__task_report(queue, TASKS_DEAD, &record->task);
	if (submitter->dead_letters == queue->opts.capacity) { /* a stream of failing tasks would fill the store */
		give_up(submission, "this submitter has added too many");
		return;
	}
	submitter->dead_letters++;
	op.value = task_value(queue, record);
	if (weft__task_commit(queue, (struct weft_config_txn){.ops = &op, .op_count = 1}, on_dead_letter, submission) <
	    0)
		give_up(submission, weft_last_error());
}

static void take_reply(struct submission *submission, const uint8_t *reply, size_t len_bytes)
{
	struct task_submitter *submitter = submission->submitter;
	const char *text = (const char *)reply + TASK_REPLY_BYTES;
	struct task_target *target = submission->target;

	target->slots = (unsigned int)(reply[1] | reply[2] << 8) ?: 1;
	switch (reply[0]) {
	case TASK_ACKED:
		weft__task_submission_end(submission, 0);
		return;
	case TASK_NEEDS_TOKEN:
		target->needs_token = true;
		(void)weft__task_read_token(submitter->queue); /* or when the worker asks again */
		__attribute__((fallthrough));
	case TASK_BUSY:
		target->paused_until_ns = weft_worker_now(submitter->queue->worker) + TICK_NS;
		break;
	case TASK_DECLINED:
		weft__task_copy_text(target->capabilities, text, len_bytes - TASK_REPLY_BYTES);
		target->has_declined = true;
		submission->declined |= bit_of(submitter, target);
		break;
	default:
		retry(submission, text, len_bytes - TASK_REPLY_BYTES);
		return;
	}
	weft_list_push_front(&submitter->waiting, &submission->link);
}

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	struct submission *submission = user;
	struct task_submitter *submitter = submission->submitter;
	struct task_target *target = submission->target;

	if (!weft__task_release(submitter->queue))
		return;
	target->outstanding--;
	if (status == 0 && reply->len_bytes >= TASK_REPLY_BYTES) {
		take_reply(submission, reply->data, reply->len_bytes);
	} else if (status == -WEFT_EACCES) {
		weft__task_submission_end(
			submission,
			weft_set_error(
				WEFT_EACCES,
				"a worker has refused the task: the rules of its host must grant write on config:%s",
				submitter->queue->ns));
	} else {
		char reason[WEFT_TASK_TEXT_MAX];

		snprintf(reason, sizeof reason, "no acknowledgement: %s", weft_error_text(status ?: WEFT_EPROTO));
		target->slots = 1;
		target->paused_until_ns = weft_worker_now(submitter->queue->worker) + LOST_PAUSE_NS;
		retry(submission, reason, strlen(reason));
	}
	pump(submitter, SKIPS_MAX);
}

void weft__task_dispatch(struct submission *submission)
{
	struct task_submitter *submitter = submission->submitter;
	struct weft_task_queue *queue = submitter->queue;
	uint64_t now_ns = weft_worker_renew_now(queue->worker); /* the application may not have turned it for long */

	submission->due_ns = submission->local_until_ns = submission->declined = 0;
	if (*submission->copy.record.task.input)
		submission->local_until_ns = now_ns + queue->opts.locality_wait_ns;
	weft_list_push_back(&submitter->waiting, &submission->link);
	pump(submitter, 1);
}

/* ---- routes ---- */

static struct task_route *route_at(struct weft_list *link)
{
	return WEFT_CONTAINER_OF(link, struct task_route, link);
}

static int open_route(struct task_submitter *submitter, const char *capabilities, struct task_route **out)
{
	struct weft_task_queue *queue = submitter->queue;
	struct task_route *route = calloc(1, sizeof *route);
	char filter[sizeof route->capabilities], *end = filter;
	struct weft_route_opts opts;
	int rc;

	if (!route)
		return weft_set_error(WEFT_ENOMEM, "no memory for a route to the workers of queue %s", queue->name);
	snprintf(route->capabilities, sizeof route->capabilities, "%s", capabilities);
	for (const char *at = route->capabilities; *at; at++) /* no instance matches an empty word */
		if (*at != ',' || (end > filter && end[-1] != ','))
			*end++ = *at;
	*end = 0;
	weft_route_opts_init(&opts, sizeof opts);
	opts.policy = WEFT_PICK_ROUND_ROBIN;
	opts.filter.capabilities = filter;
	opts.filter.allow_stale = true; /* fast tasks need no leader */
	opts.requests_max = 1;          /* only its senders are used */
	opts.on_ready = on_ready;
	opts.user = submitter;
	rc = weft_route_open(queue->control, queue->channel, queue->workers, &opts, &route->route);
	if (rc < 0) {
		free(route);
		return rc;
	}
	weft_list_push_back(&submitter->routes, &route->link);
	submitter->route_count++;
	*out = route;
	return 0;
}

static void close_route(struct task_submitter *submitter, struct task_route *route)
{
	weft_route_close(&route->route);
	weft_list_remove(&route->link);
	submitter->route_count--;
	free(route);
}

/* If the route cannot be opened, the next offer tries again. */
static void get_route(struct submission *submission)
{
	const char *capabilities = submission->copy.record.task.capabilities;
	struct task_route *route = NULL;

	WEFT_LIST_FOR_EACH(at, &submission->submitter->routes)
		if (strcmp(route_at(at)->capabilities, capabilities) == 0)
			route = route_at(at);
	if (!route && open_route(submission->submitter, capabilities, &route) < 0)
		return;
	route->task_count++;
	submission->route = route;
}

void weft__task_route_put(struct submission *submission)
{
	if (!--submission->route->task_count && submission->submitter->route_count > ROUTES_KEPT)
		close_route(submission->submitter, submission->route);
	submission->route = NULL;
}

int weft__task_dispatch_open(struct task_submitter *submitter)
{
	weft_list_init(&submitter->routes);
	weft_timer_init(&submitter->tick, on_tick, submitter);
	return open_route(submitter, "", &submitter->unfiltered);
}

void weft__task_submitter_stop(struct task_submitter *submitter)
{
	if (!submitter->unfiltered)
		return;
	weft_timer_cancel(submitter->queue->worker, &submitter->tick);
	WEFT_LIST_FOR_EACH(at, &submitter->routes)
		close_route(submitter, route_at(at));
}
