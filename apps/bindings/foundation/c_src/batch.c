/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Messages whose senders do not wait for a confirmation (see Foundation.Cluster.Pipeline). Each receiving BEAM has one
 * queue of batches, of which only the first is in flight. Every message is reported as delivered or as possibly lost.
 */
#include "bridge.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define BATCH_BYTES 65536
#define PIPE_BYTES 262144
#define GATHER_NS 250000
#define RETRY_NS 1000000
#define STALL_NS UINT64_C(1000000000)
#define TIMEOUT_MIN_NS UINT64_C(5000000000)
#define EXIT_STALL_NS UINT64_C(30000000000)

/* Consecutive messages of one pipeline. */
struct pipeline_run {
	uint64_t pipeline, count;
};

struct message_batch {
	struct weft_list link;
	uint64_t first_number; /* of its first message, among all that this program has queued */
	uint64_t timeout_ns;
	char *data;
	size_t len_bytes, size_bytes;
	struct pipeline_run *runs;
	size_t run_count;
};

struct batch_queue {
	struct weft_list link, batches;
	char *name;
	uint64_t progress_ns; /* when its first batch became the first */
	/* Pipelines up to this id may have lost a message, so they send no more: the receiver would see a gap. */
	uint64_t failed_pipeline;
	bool is_in_flight;
};

struct batch_waiter {
	struct weft_list link;
	void *id;
	char *name;
	uint64_t number, deadline_ns, others_deadline_ns;
};

static struct weft_list queues = {&queues, &queues}, waiters = {&waiters, &waiters};
static void *watcher_id;
static uint64_t next_number, sent_number, progress_ns;
static bool is_exiting;

static uint64_t now(void)
{
	return weft_clock_now(weft_clock_real());
}

static struct message_batch *batch_at(const struct batch_queue *queue, struct weft_list *link)
{
	return link == &queue->batches ? NULL : WEFT_CONTAINER_OF(link, struct message_batch, link);
}

static void remove_first(struct batch_queue *queue)
{
	struct message_batch *batch = batch_at(queue, weft_list_pop_front(&queue->batches));

	free(batch->data);
	free(batch->runs);
	free(batch);
	queue->progress_ns = progress_ns = now();
}

static void print_loss(const char *reason)
{
	fprintf(stderr, "weft-foundation-port: messages to a process may be lost: %s\n", reason);
}

static void report_loss(const struct pipeline_run *runs, size_t count, int status, const char *reason)
{
	if (is_exiting)
		print_loss(reason);
	else
		reply(watcher_id, "event", "bss", runs, count * sizeof *runs, weft_error_name(status), reason);
}

static void fail_queue(struct batch_queue *queue, int status, const char *reason)
{
	for (struct message_batch *batch; (batch = batch_at(queue, queue->batches.next)); remove_first(queue)) {
		for (size_t i = 0; i < batch->run_count; i++)
			if (batch->runs[i].pipeline > queue->failed_pipeline)
				queue->failed_pipeline = batch->runs[i].pipeline;
		report_loss(batch->runs, batch->run_count, status, reason);
	}
}

/* The answer is empty if every message is in its mailbox. */
static void on_answer(struct weft_rx *rx, int status, void *user)
{
	struct batch_queue *queue = user;
	struct message_batch *batch = batch_at(queue, queue->batches.next);

	queue->is_in_flight = false;
	if (status < 0) {
		fail_queue(queue, status, weft_error_text(status));
		return;
	}
	if (!is_exiting)
		reply(watcher_id, "event", "bb", batch->runs, batch->run_count * sizeof *batch->runs, rx->data,
		      rx->len_bytes);
	else if (rx->len_bytes)
		print_loss("the receiver has exited");
	remove_first(queue);
}

static void send_first(struct batch_queue *queue, const struct message_batch *batch, uint64_t now_ns)
{
	bool has_limit = batch->timeout_ns != WEFT_NEVER;
	uint64_t deadline_ns = has_limit ? now_ns + batch->timeout_ns : WEFT_NEVER;
	int rc = request_beam(queue->name, batch->data, batch->len_bytes, deadline_ns, on_answer, queue, NULL);
	uint64_t limit_ns = rc == UNCONNECTED && !has_limit ? TIMEOUT_MIN_NS : batch->timeout_ns;
	bool may_retry = (rc == UNCONNECTED || rc == -WEFT_EAGAIN) && now() - queue->progress_ns < limit_ns;

	if (rc == 0)
		queue->is_in_flight = true;
	else if (!may_retry)
		fail_queue(queue, rc == UNCONNECTED ? -WEFT_EUNREACHABLE : rc, weft_last_error());
}

static struct batch_queue *find_queue(const char *name)
{
	struct batch_queue *queue;

	WEFT_LIST_FOR_EACH(at, &queues) {
		queue = WEFT_CONTAINER_OF(at, struct batch_queue, link);
		if (strcmp(queue->name, name) == 0)
			return queue;
	}
	queue = allocated(calloc(1, sizeof *queue));
	queue->name = allocated(strdup(name));
	weft_list_init(&queue->batches);
	weft_list_push_back(&queues, &queue->link);
	return queue;
}

static struct message_batch *batch_with_room(struct batch_queue *queue, size_t len_bytes, uint64_t deadline_ns)
{
	struct message_batch *batch = batch_at(queue, queue->batches.prev);
	uint64_t now_ns = now();

	if (!batch)
		queue->progress_ns = now_ns;
	if (!batch || batch->size_bytes - batch->len_bytes < len_bytes ||
	    (queue->is_in_flight && queue->batches.next == &batch->link)) {
		batch = allocated(calloc(1, sizeof *batch));
		batch->first_number = next_number;
		batch->timeout_ns = TIMEOUT_MIN_NS; /* no sender waits for it, so a shorter one would only lose it */
		batch->size_bytes = len_bytes > BATCH_BYTES ? len_bytes : BATCH_BYTES;
		batch->data = allocated(malloc(batch->size_bytes));
		weft_list_push_back(&queue->batches, &batch->link);
	}
	if (deadline_ns == WEFT_NEVER)
		batch->timeout_ns = WEFT_NEVER;
	else if (deadline_ns > now_ns && deadline_ns - now_ns > batch->timeout_ns)
		batch->timeout_ns = deadline_ns - now_ns;
	return batch;
}

/* registry name, the pipeline's id, data. Later pipelines have greater ids. */
static int enqueue(const struct port_request *r)
{
	struct pipeline_run run = {strtoull(r->arg[1], NULL, 10), 1};
	struct batch_queue *queue = find_queue(r->arg[0]);
	struct message_batch *batch;

	if (run.pipeline <= queue->failed_pipeline) {
		report_loss(&run, 1, -WEFT_EUNREACHABLE, "an earlier message to that BEAM has failed");
		return 0;
	}
	batch = batch_with_room(queue, r->len_bytes[2], r->deadline_ns);
	memcpy(batch->data + batch->len_bytes, r->arg[2], r->len_bytes[2]);
	batch->len_bytes += r->len_bytes[2];
	next_number++;
	if (batch->run_count && batch->runs[batch->run_count - 1].pipeline == run.pipeline) {
		batch->runs[batch->run_count - 1].count++;
	} else {
		batch->runs = allocated(reallocarray(batch->runs, batch->run_count + 1, sizeof run));
		batch->runs[batch->run_count++] = run;
	}
	return 0;
}

/* Its events have the runs of a batch, and then the receiver's answer, or an error's name and text. */
static int watch_batches(const struct port_request *r)
{
	watcher_id = r->id;
	(void)fcntl(STDIN_FILENO, F_SETPIPE_SZ, PIPE_BYTES); /* with a smaller pipe, senders only wait more often */
	return 0;
}

/*
 * registry name, "*" for all, or "". Waits until the messages that are queued for that BEAM now have been reported. It waits
 * for those to other BEAMs too, but only for half the time, and not for a BEAM that has stalled.
 */
static int await_batches(const struct port_request *r)
{
	struct batch_waiter *waiter = allocated(malloc(sizeof *waiter));
	uint64_t now_ns = now(), left_ns = r->deadline_ns > now_ns ? r->deadline_ns - now_ns : 0;

	*waiter = (struct batch_waiter){.id = r->id,
					.name = allocated(strdup(r->arg[0])),
					.number = next_number,
					.deadline_ns = r->deadline_ns,
					.others_deadline_ns = now_ns + left_ns / 2};
	weft_list_push_back(&waiters, &waiter->link);
	return PENDING;
}

static bool must_wait(const struct batch_waiter *waiter, uint64_t now_ns)
{
	WEFT_LIST_FOR_EACH(at, &queues) {
		struct batch_queue *queue = WEFT_CONTAINER_OF(at, struct batch_queue, link);
		struct message_batch *batch = batch_at(queue, queue->batches.next);

		if (!batch || batch->first_number >= waiter->number)
			continue;
		if (strcmp(waiter->name, "*") == 0 || strcmp(waiter->name, queue->name) == 0 ||
		    (now_ns < waiter->others_deadline_ns && now_ns < queue->progress_ns + STALL_NS))
			return true;
	}
	return false;
}

static void answer_waiters(uint64_t now_ns)
{
	WEFT_LIST_FOR_EACH(at, &waiters) {
		struct batch_waiter *waiter = WEFT_CONTAINER_OF(at, struct batch_waiter, link);
		bool is_behind = must_wait(waiter, now_ns);

		if (is_behind && now_ns < waiter->deadline_ns)
			continue;
		reply_status(is_behind ? weft_set_error(WEFT_EAGAIN, "earlier messages are still in flight") : 0,
			     waiter->id);
		weft_list_remove(at);
		free(waiter->name);
		free(waiter);
	}
}

uint64_t send_batches(void)
{
	bool is_busy = false, has_sent = false, has_new = sent_number != next_number;
	uint64_t now_ns, wake_ns = WEFT_NEVER;

	if (!watcher_id && weft_list_empty(&waiters))
		return WEFT_NEVER;
	now_ns = now();
	sent_number = next_number;
	WEFT_LIST_FOR_EACH(at, &queues) {
		struct batch_queue *queue = WEFT_CONTAINER_OF(at, struct batch_queue, link);
		struct message_batch *batch = batch_at(queue, queue->batches.next);

		if (batch && !queue->is_in_flight) {
			send_first(queue, batch, now_ns);
			has_sent = true;
			wake_ns = now_ns + RETRY_NS;
		} else if (!batch && !queue->failed_pipeline) {
			weft_list_remove(at);
			free(queue->name);
			free(queue);
		}
		is_busy |= batch != NULL;
	}
	answer_waiters(now_ns);
	if (!weft_list_empty(&waiters))
		return now_ns + RETRY_NS;
	/* The next batch cannot leave yet, and waking for each of its messages would cost more than sending them. */
	if (has_new && is_busy && !has_sent)
		nanosleep(&(struct timespec){.tv_nsec = GATHER_NS}, NULL);
	return wake_ns;
}

bool uses_batches(void)
{
	return watcher_id != NULL;
}

static bool has_batches(void)
{
	WEFT_LIST_FOR_EACH(at, &queues)
		if (!weft_list_empty(&WEFT_CONTAINER_OF(at, struct batch_queue, link)->batches))
			return true;
	return false;
}

void drain_batches(void)
{
	is_exiting = true;
	for (progress_ns = now(); has_batches() && now() - progress_ns < EXIT_STALL_NS;) {
		send_batches();
		weft_worker_turn(weft_control_worker(bridge_control), now() + RETRY_NS);
	}
	if (has_batches())
		print_loss("the receiver's BEAM does not answer");
}

const struct port_operation batch_operations[] = {
	{"enqueue", "ssb", enqueue},
	{"watch_batches", "", watch_batches},
	{"await_batches", "s", await_batches},
	{0},
};
