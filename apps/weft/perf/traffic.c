/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The worker threads of one process. The controlling thread posts a command to each, and is woken when it is done.
 */
#include "perf/traffic.h"

#include "floor.h"
#include "perf/protocol.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#define PUBLISH_NS (20 * PERF_MS)

enum perf_step { STEP_NONE, STEP_OPEN, STEP_CONNECT, STEP_RUN, STEP_COLLECT, STEP_STOP };

struct perf_thread {
	_Alignas(WEFT_CACHE_LINE) struct perf_worker worker;
	struct perf_traffic *traffic;
	pthread_t id;
	int core;
	enum perf_step step; /* that it has yet to take */
	bool is_open;
	struct perf_side own_side; /* with has_own_ports */
	struct weft_timer publish_timer;
	pid_t tid; /* both are published under the lock */
	uint64_t busy_ns;
};

struct perf_traffic {
	struct perf_side *side;
	enum perf_step step;
	json_t *peers;
	uint64_t duration_ns, cpu_ns;
	pthread_mutex_t lock; /* for the fields up to threads */
	unsigned int busy;    /* threads that have not finished the step */
	int status;
	char error[256];
	struct weft_histogram *latency_ns;
	uint64_t sent, expected, received, unsent, elapsed_ns;
	double per_second;
	unsigned int thread_count;
	struct perf_thread threads[PERF_WORKERS_MAX];
};

static void on_wake(struct weft_worker *worker, const struct weft_message *message)
{
	(void)worker;
	(void)message;
}

static void on_step(struct weft_worker *worker, const struct weft_message *message)
{
	struct perf_thread *thread = message->with.pointers[0];

	(void)worker;
	thread->step = (enum perf_step)message->with.numbers[1];
	thread->worker.is_stopped |= thread->step == STEP_STOP;
}

static void post_step(struct perf_thread *thread, enum perf_step step)
{
	struct weft_message message = {.run = on_step, .with.pointers = {thread}};

	message.with.numbers[1] = step;
	while (weft_worker_post(thread->worker.worker, &message) == -WEFT_EAGAIN)
		sched_yield();
}

/* With the lock. */
static void collect(struct perf_traffic *traffic, struct perf_worker *worker)
{
	weft_histogram_merge(traffic->latency_ns, worker->latency_ns);
	weft_histogram_reset(worker->latency_ns);
	traffic->sent += worker->sent;
	traffic->expected += worker->sent * worker->receivers;
	traffic->received += worker->received;
	traffic->unsent += worker->unsent;
	traffic->elapsed_ns = MAX(traffic->elapsed_ns, worker->elapsed_ns);
	for (unsigned int i = 0; i < worker->stream_count; i++)
		traffic->per_second += worker->streams[i].counters.per_second;
	worker->sent = worker->received = worker->unsent = 0;
}

/* With the lock. */
static void publish(struct perf_thread *thread)
{
	struct perf_worker *worker = &thread->worker;

	for (struct perf_stream *at = worker->streams; at < worker->streams + worker->stream_count; at++) {
		perf_counters_update(&at->counters, at->sender);
		at->published = at->counters;
	}
	thread->tid = thread->tid ?: gettid();
	thread->busy_ns = weft_worker_busy_ns(worker->worker);
}

static void on_publish(struct weft_timer *timer, void *user)
{
	struct perf_thread *thread = user;

	if (pthread_mutex_trylock(&thread->traffic->lock) == 0) { /* waiting would count as latency */
		publish(thread);
		pthread_mutex_unlock(&thread->traffic->lock);
	}
	weft_timer_set(thread->worker.worker, timer, perf_now() + PUBLISH_NS);
}

void perf_traffic_sample(struct perf_traffic *traffic, json_t *sample)
{
	const struct perf_opts *opts = traffic->side->opts;

	pthread_mutex_lock(&traffic->lock);
	for (const struct perf_thread *thread = traffic->threads;
	     thread < traffic->threads + traffic->thread_count && thread->tid; thread++) {
		const struct perf_worker *worker = &thread->worker;

		perf_sample_add_worker(sample, thread->core, thread->tid, thread->busy_ns);
		for (unsigned int i = 0; i < worker->stream_count; i++)
			for (unsigned int to = 0; to < opts->processes; to++)
				if (worker->transport->multicasts ? perf_pattern_sends(opts->pattern, opts->rank, to)
								  : to == worker->streams[i].rank)
					perf_sample_add_stream(sample, to, &worker->streams[i].published,
							       i % opts->streams);
	}
	pthread_mutex_unlock(&traffic->lock);
}

json_t *perf_traffic_nodes(const struct perf_traffic *traffic)
{
	json_t *names = json_array();

	for (unsigned int i = 0; i < traffic->thread_count; i++)
		json_array_append_new(names, json_string(weft_node_name(traffic->threads[i].worker.side->node)));
	return names;
}

/* All workers of a node send from one UDP port, so bonds, ECMP and RSS would take them for one flow. */
static int open_own_node(struct perf_thread *thread)
{
	struct perf_worker *worker = &thread->worker;
	char role[24], name[64];
	int rc;

	if (!worker->opts->has_own_ports || !worker->index)
		return 0;
	snprintf(role, sizeof role, "client%u", worker->index);
	perf_name(name, role);
	worker->side = &thread->own_side;
	rc = perf_side_open_node(worker->side, worker->opts, name, thread->core);
	return rc ?: perf_side_open_channel(worker->side, "");
}

static void finish_step(struct perf_thread *thread, enum perf_step step, int rc)
{
	struct perf_traffic *traffic = thread->traffic;
	struct perf_worker *worker = &thread->worker;

	perf_worker_fail(worker, rc);
	pthread_mutex_lock(&traffic->lock);
	if (thread->is_open)
		publish(thread);
	if (step == STEP_COLLECT)
		collect(traffic, worker);
	if (worker->status && !traffic->status) {
		traffic->status = worker->status;
		memcpy(traffic->error, worker->error, sizeof traffic->error);
	}
	traffic->busy--;
	pthread_mutex_unlock(&traffic->lock);
	weft_worker_post(traffic->side->worker, &(struct weft_message){.run = on_wake});
}

static int take_step(struct perf_thread *thread, enum perf_step step)
{
	struct perf_worker *worker = &thread->worker;

	if (step == STEP_CONNECT)
		return worker->transport->connect(worker, thread->traffic->peers);
	return step == STEP_RUN ? perf_streams_run(worker, thread->traffic->duration_ns) : 0;
}

static void *run_thread(void *user)
{
	struct perf_thread *thread = user;
	struct perf_worker *worker = &thread->worker;
	int rc = 0;

	pthread_setname_np(pthread_self(), "perf-worker");
	if (floor_pin(thread->core) < 0)
		rc = weft_set_error(WEFT_EINVAL, "core %d cannot be used: %s", thread->core, strerror(errno));
	rc = rc ?: open_own_node(thread) ?: perf_streams_open(worker) ?: worker->transport->open(worker);
	thread->is_open = rc == 0;
	finish_step(thread, STEP_OPEN, rc);
	weft_timer_init(&thread->publish_timer, on_publish, thread);
	if (rc == 0 && !worker->opts->is_local)
		weft_timer_set(worker->worker, &thread->publish_timer, 0);
	while (rc == 0 && !worker->is_stopped) {
		enum perf_step step = thread->step;

		thread->step = STEP_NONE;
		if (step == STEP_NONE)
			weft_worker_turn(worker->worker, WEFT_NEVER);
		else
			finish_step(thread, step, take_step(thread, step));
	}
	pthread_mutex_lock(&thread->traffic->lock); /* until the post that stopped us has returned */
	thread->tid = 0;
	if (rc == 0 && thread->traffic->side->partial_ns)
		weft_histogram_merge(thread->traffic->side->partial_ns, worker->latency_ns);
	pthread_mutex_unlock(&thread->traffic->lock);
	if (rc == 0)
		weft_timer_cancel(worker->worker, &thread->publish_timer);
	worker->transport->close(worker);
	perf_side_close(&thread->own_side);
	perf_streams_close(worker);
	return NULL;
}

static bool is_busy(struct perf_traffic *traffic)
{
	bool busy;

	pthread_mutex_lock(&traffic->lock);
	busy = traffic->busy > 0;
	pthread_mutex_unlock(&traffic->lock);
	return busy;
}

static int start_thread(struct perf_traffic *traffic, const struct perf_test *test, int first_core)
{
	const struct perf_opts *opts = traffic->side->opts;
	struct perf_thread *thread = &traffic->threads[traffic->thread_count];
	int error;

	thread->traffic = traffic;
	thread->core = perf_cpu_after(first_core, traffic->thread_count);
	thread->worker = (struct perf_worker){.opts = opts,
					      .transport = test->transport,
					      .side = traffic->side,
					      .index = traffic->thread_count};
	pthread_mutex_lock(&traffic->lock);
	error = pthread_create(&thread->id, NULL, run_thread, thread);
	traffic->busy += !error;
	pthread_mutex_unlock(&traffic->lock);
	traffic->thread_count += !error;
	return error ? weft_set_error(weft_error_from_errno(error), "cannot start a worker: %s", strerror(error)) : 0;
}

int perf_traffic_open(struct perf_side *side, const struct perf_test *test, struct perf_traffic **out)
{
	const struct perf_opts *opts = side->opts;
	struct perf_traffic *traffic = aligned_alloc(_Alignof(struct perf_traffic), sizeof *traffic);
	int first_core = opts->rank ? opts->core_server : opts->core_client, rc;

	*out = traffic;
	if (!traffic)
		return weft_set_error(WEFT_ENOMEM, "no memory for the workers");
	*traffic = (struct perf_traffic){.side = side, .step = STEP_OPEN, .lock = PTHREAD_MUTEX_INITIALIZER};
	perf_unpin(); /* this thread only controls, and keeps out of the first worker's way */
	rc = weft_histogram_open(&traffic->latency_ns);
	while (rc == 0 && traffic->thread_count < opts->workers)
		rc = start_thread(traffic, test, opts->workers <= perf_cpus_count() ? first_core : -1);
	while (is_busy(traffic))
		weft_worker_turn(side->worker, WEFT_NEVER);
	return rc ?: perf_traffic_status(traffic, NULL);
}

void perf_traffic_close(struct perf_traffic **traffic_pointer)
{
	struct perf_traffic *traffic = *traffic_pointer;

	if (!traffic)
		return;
	pthread_mutex_lock(&traffic->lock);
	for (unsigned int i = 0; i < traffic->thread_count; i++)
		if (traffic->threads[i].is_open)
			post_step(&traffic->threads[i], STEP_STOP);
	pthread_mutex_unlock(&traffic->lock);
	/* Our worker may run the cache that they are waiting for. */
	for (unsigned int i = 0; i < traffic->thread_count; i++)
		while (pthread_tryjoin_np(traffic->threads[i].id, NULL) == EBUSY)
			weft_worker_turn(traffic->side->worker, perf_now() + PERF_MS);
	weft_histogram_close(&traffic->latency_ns);
	json_decref(traffic->peers);
	free(traffic);
	*traffic_pointer = NULL;
}

int perf_traffic_begin(struct perf_traffic *traffic, json_t *command)
{
	const char *name = text_field(command, "command");
	json_t *peers = json_object_get(command, "peers");
	uint64_t duration_ns = perf_json_count(command, "duration_ns");

	if (strcmp(name, "connect") == 0 && !traffic->peers &&
	    json_array_size(peers) == traffic->side->opts->processes) {
		traffic->step = STEP_CONNECT;
		traffic->peers = json_incref(peers);
	} else if (strcmp(name, "run") == 0 && traffic->peers &&
		   (double)duration_ns <= traffic->side->opts->seconds * 1e9) {
		traffic->step = STEP_RUN;
		traffic->duration_ns = duration_ns;
	} else if (strcmp(name, "collect") == 0) {
		traffic->step = STEP_COLLECT;
	} else {
		return weft_set_error(WEFT_EPROTO, "unexpected command \"%.40s\"", name);
	}
	pthread_mutex_lock(&traffic->lock);
	traffic->busy = traffic->thread_count;
	pthread_mutex_unlock(&traffic->lock);
	for (unsigned int i = 0; i < traffic->thread_count; i++)
		post_step(&traffic->threads[i], traffic->step);
	return 0;
}

static json_t *take_counters(struct perf_traffic *traffic)
{
	uint64_t cpu_ns = perf_cpu_ns(0);
	json_t *counters = json_pack("{s:I, s:I, s:I, s:I, s:I, s:I, s:o}", "sent", (json_int_t)traffic->sent,
				     "expected", (json_int_t)traffic->expected, "received",
				     (json_int_t)traffic->received, "unsent", (json_int_t)traffic->unsent,
				     "duration_ns", (json_int_t)traffic->elapsed_ns, "cpu_ns",
				     (json_int_t)(cpu_ns - traffic->cpu_ns), "latency",
				     perf_histogram_encode(traffic->latency_ns));

	json_object_set_new(counters, "per_second", json_real(traffic->per_second));
	traffic->per_second = 0;
	weft_histogram_reset(traffic->latency_ns);
	traffic->sent = traffic->expected = traffic->received = traffic->unsent = traffic->elapsed_ns = 0;
	traffic->cpu_ns = cpu_ns;
	return counters;
}

int perf_traffic_status(struct perf_traffic *traffic, json_t **reply)
{
	int rc = 0;

	pthread_mutex_lock(&traffic->lock);
	if (traffic->status)
		rc = weft_set_error(-traffic->status, "%s", traffic->error);
	else if (traffic->busy)
		rc = -WEFT_EAGAIN;
	else if (traffic->step == STEP_COLLECT)
		*reply = take_counters(traffic);
	pthread_mutex_unlock(&traffic->lock);
	return rc;
}
