/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The queues and threads between the program and each destination. They last as long as the process, so a thread that ends a
 * span needs no lock or reference.
 */
#include "telemetry/trace_export.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>
#include <weft/log.h>
#include <weft/metrics.h>
#include <weft/opts.h>
#include <weft/os.h>
#include <weft/problem.h>
#include <weft/random.h>
#include <weft/ring.h>
#include <weft_internal/backoff.h>

#define MS UINT64_C(1000000)
#define QUEUE_SPANS 4096
#define QUEUE_SPANS_MAX (1 << 20)
#define COLLECTOR_BATCH_SPANS 512
#define QUEUE_ERRORS 1024
#define IDLE_NS (100 * MS)
#define BUSY_NS (5 * MS)
#define BACKOFF_FIRST_NS (250 * MS)
#define BACKOFF_LAST_NS (4000 * MS)
#define EXIT_FLUSH_NS (3000 * MS)
#define QUEUE_FULL "its queue was full; sample fewer"

struct trace_destination {
	const char *name, *label;
	int (*send)(struct trace_batch *batch);
	size_t queue_spans, batch_spans;
	uint64_t delay_ns;   /* how long a batch waits to fill up */
	uint64_t timeout_ns; /* for a batch and its retries, or 0 */
	struct weft_mpsc *spans;
	_Atomic bool is_running;
	_Atomic uint64_t overflows; /* that the thread has not reported yet */
	/* The thread's own. */
	struct queued_span *batch;
	size_t batch_count;
	struct weft_metric *metric;
	bool is_failing, is_needed;
	uint64_t send_at_ns, retry_at_ns, overflow_until_ns;
	/* Under the lock. */
	uint64_t dropped; /* since the last flush */
	uint64_t flushed; /* the last flush that it has completed */
	char why[WEFT_ERROR_BYTES];
};

enum { TO_FILE, TO_COLLECTOR, TO_WEFTD, DESTINATIONS };

static struct trace_destination destinations[DESTINATIONS] = {
	[TO_FILE] = {.name = "the file", .label = "file", .send = weft__trace_file_send},
	[TO_COLLECTOR] = {.name = "the collector", .label = "collector", .send = weft__trace_collector_send},
	[TO_WEFTD] = {.name = "weftd", .label = "weftd", .send = weft__trace_events_send},
};
static struct weft_mpsc *errors; /* served by the thread of TO_WEFTD */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER;
static uint64_t flush_count;
static bool is_started, is_forked;
static char collector_error[WEFT_ERROR_BYTES]; /* why the OTEL_ variables cannot be followed */

static bool is_running(const struct trace_destination *to)
{
	/* Pairs with the release in start_thread: its queues exist. */
	return atomic_load_explicit(&to->is_running, memory_order_acquire);
}

static bool has_otlp(void)
{
	return is_running(&destinations[TO_FILE]) || is_running(&destinations[TO_COLLECTOR]);
}

static void on_span(const struct weft_span *span)
{
	static const struct weft_trace_context none;
	struct queued_span queued = {.span = *span};

	if (memcmp(span->context.reserved, none.reserved, sizeof none.reserved) != 0 && has_otlp()) {
		struct weft_error_scope scope; /* the span may be ending with an error that the caller will read */

		weft_error_scope_begin(&scope);
		(void)weft_tracestate_format(&span->context, queued.tracestate);
		weft_error_scope_end(&scope, 0);
	}
	for (struct trace_destination *to = destinations; to < destinations + DESTINATIONS; to++)
		if (is_running(to) && !weft_mpsc_push(to->spans, &queued))
			atomic_fetch_add_explicit(&to->overflows, 1, memory_order_relaxed);
}

static struct timespec deadline_after(uint64_t duration_ns)
{
	struct timespec time;
	uint64_t ns;

	clock_gettime(CLOCK_MONOTONIC, &time);
	ns = (uint64_t)time.tv_nsec + duration_ns % (1000 * MS);
	time.tv_sec += (time_t)(duration_ns / (1000 * MS) + ns / (1000 * MS));
	time.tv_nsec = (long)(ns % (1000 * MS));
	return time;
}

/* ---- a destination's thread ---- */

/* Sleeps, unless a flush waits for this thread. Returns the number of the latest flush. */
static uint64_t pause_for(const struct trace_destination *to, uint64_t duration_ns)
{
	const struct timespec deadline = deadline_after(duration_ns);
	uint64_t latest;

	pthread_mutex_lock(&lock);
	while (flush_count == to->flushed && pthread_cond_clockwait(&changed, &lock, CLOCK_MONOTONIC, &deadline) == 0)
		continue;
	latest = flush_count;
	pthread_mutex_unlock(&lock);
	return latest;
}

static uint64_t now_ns(void)
{
	return weft_clock_now(weft_clock_real());
}

static void count_dropped(struct trace_destination *to, uint64_t count, const char *why, bool is_new)
{
	if (is_new)
		weft_log(WEFT_LOG_WARN, "trace", "export to %s fails, so spans or errors are dropped: %s", to->name,
			 why);
	if (to->metric)
		weft_metric_add(to->metric, (int64_t)count);
	pthread_mutex_lock(&lock);
	snprintf(to->why, sizeof to->why, "%s", why);
	to->dropped += count;
	pthread_mutex_unlock(&lock);
}

/* Overflows come in bursts between sends that succeed, so their problem ends by time. */
static void account_overflows(struct trace_destination *to)
{
	uint64_t count = atomic_exchange_explicit(&to->overflows, 0, memory_order_relaxed);
	char subject[32];

	snprintf(subject, sizeof subject, "%s queue", to->label);
	if (count && to->is_needed) {
		count_dropped(to, count, QUEUE_FULL, !to->overflow_until_ns);
		weft_problem_raise(WEFT_PROBLEM_WARNING, "tracing", subject, WEFT_NEVER,
				   "overflows: sample fewer spans");
		to->overflow_until_ns = now_ns() + WEFT_PROBLEM_RECENT_NS;
	} else if (to->overflow_until_ns && now_ns() > to->overflow_until_ns) {
		weft_problem_clear("tracing", subject);
		to->overflow_until_ns = 0;
	}
}

static void account(struct trace_destination *to, int rc, size_t count)
{
	if (rc < 0) {
		count_dropped(to, count, weft_last_error(), !to->is_failing);
		weft_problem_raise(WEFT_PROBLEM_WARNING, "tracing", to->name, WEFT_NEVER, "cannot be exported to: %s",
				   weft_error_text(rc));
	} else if (to->is_failing) {
		weft_problem_clear("tracing", to->name);
	}
	to->is_failing = rc < 0;
}

static int send_with_retries(struct trace_destination *to, struct trace_batch *batch)
{
	const uint64_t deadline_ns = to->timeout_ns ? MAX(now_ns(), to->retry_at_ns) + to->timeout_ns : WEFT_NEVER;

	for (uint64_t backoff_ns = BACKOFF_FIRST_NS;; backoff_ns *= 2) {
		uint64_t random = 0, start_ns, delay_ns;
		int rc;

		if (to->is_needed)
			account_overflows(to);
		for (; now_ns() < to->retry_at_ns; account_overflows(to))
			nanosleep(&(struct timespec){.tv_nsec = IDLE_NS / 4}, NULL);
		*batch = (struct trace_batch){.spans = batch->spans, .count = batch->count};
		start_ns = now_ns();
		if (to->timeout_ns)
			batch->timeout_ns = deadline_ns - MIN(start_ns, deadline_ns - 1);
		rc = to->send(batch);
		if (rc != -WEFT_EAGAIN)
			return rc;
		to->retry_at_ns = now_ns() + batch->retry_after_ns; /* holds for the next batch too */
		(void)weft_random_system(&random);
		delay_ns = weft__jitter_ns(backoff_ns, random);
		if (backoff_ns > BACKOFF_LAST_NS || MAX(to->retry_at_ns, now_ns() + delay_ns) >= deadline_ns)
			return rc;
		/* A busy collector is waited for. An absent one gets one more attempt in a flush, so that exits are quick. */
		if (to == &destinations[TO_COLLECTOR] && !batch->is_unreachable)
			to->retry_at_ns = now_ns() + MAX(delay_ns, batch->retry_after_ns);
		else if (pause_for(to, delay_ns) != to->flushed)
			backoff_ns = BACKOFF_LAST_NS;
	}
}

static size_t send_spans(struct trace_destination *to, bool is_flush)
{
	struct trace_batch batch = {.spans = to->batch, .count = to->batch_count};
	int rc;

	if (!batch.count)
		to->send_at_ns = now_ns() + to->delay_ns;
	while (batch.count < to->batch_spans && weft_mpsc_pop(to->spans, &batch.spans[batch.count]))
		batch.count++;
	to->batch_count = batch.count;
	if (!batch.count || (batch.count < to->batch_spans && !is_flush && now_ns() < to->send_at_ns))
		return 0;
	to->batch_count = 0;
	rc = send_with_retries(to, &batch);
	/* Spans need no weftd if they have somewhere else to go. */
	if (to == &destinations[TO_WEFTD])
		to->is_needed = rc != -WEFT_ECONNREFUSED || !has_otlp();
	if (to->is_needed)
		account(to, rc, batch.count - batch.accepted);
	return batch.count;
}

static size_t send_errors(struct trace_destination *to)
{
	struct weft__error_report reports[TRACE_BATCH_MAX];
	size_t count = 0;

	weft__trace_events_poll();
	while (count < TRACE_BATCH_MAX && weft_mpsc_pop(errors, &reports[count]))
		count++;
	if (count)
		account(to, weft__error_events_send(reports, count), count);
	for (size_t i = 0; i < count; i++)
		free(reports[i].error);
	return count;
}

static void *run(void *argument)
{
	struct trace_destination *to = argument;
	const struct weft_metric_opts opts = {.size = sizeof opts,
					      .name = "weft_trace_dropped_spans_total",
					      .label_count = 1,
					      .labels = &(struct weft_label){"destination", to->label}};
	bool was_busy = false;

	(void)weft_metric_open(&opts, &to->metric); /* without it, the log and the flush still report losses */
	to->is_needed = to != &destinations[TO_WEFTD];
	pthread_setname_np(pthread_self(), "weft-trace");
	/* Its own requests to weftd must not become spans. */
	weft_trace_set_current(&(struct weft_trace_context){.state = WEFT_TRACE_UNSAMPLED});
	for (;;) {
		uint64_t flush = pause_for(to, was_busy ? BUSY_NS : IDLE_NS);

		was_busy = false;
		/* Enough rounds for a full queue and the batch that was waiting, so that a flush covers both. */
		for (size_t i = 0; i < to->queue_spans / to->batch_spans + 2; i++) {
			size_t count = to == &destinations[TO_WEFTD] ? send_errors(to) : 0;

			count += send_spans(to, flush != to->flushed);
			was_busy |= count > 0;
			if (count < to->batch_spans)
				break;
		}
		account_overflows(to);
		pthread_mutex_lock(&lock);
		if (to->flushed != flush)
			pthread_cond_broadcast(&changed);
		to->flushed = flush;
		pthread_mutex_unlock(&lock);
	}
	return NULL;
}

/* ---- starting and flushing ---- */

static void flush_at_exit(void)
{
	static bool is_done;
	bool was_done = is_done;

	is_done = true;
	if (!was_done && !is_forked && weft_trace_export_flush(EXIT_FLUSH_NS) < 0) {
		weft_log(WEFT_LOG_WARN, "trace", "at exit: %s", weft_last_error());
		if (has_otlp() && !weft_log_enabled(WEFT_LOG_ERROR)) /* no sink, and the metrics end with the process */
			weft_log_print("weft: at exit: %s", weft_last_error());
		weft_log_flush(EXIT_FLUSH_NS);
	}
}

static void stop_in_child(void)
{
	is_forked = true;
	if (is_started)
		weft_trace_record(0, NULL);
}

static int check_fork(void)
{
	return is_forked ? weft_set_error(WEFT_EFORK, "a forked child has no threads to export spans and errors") : 0;
}

static void set_batching(struct trace_destination *to)
{
	uint64_t wanted;

	to->queue_spans = QUEUE_SPANS;
	to->batch_spans = TRACE_BATCH_MAX;
	if (to != &destinations[TO_COLLECTOR])
		return;
	wanted = weft__otel_number("BSP_MAX_QUEUE_SIZE", 1, QUEUE_SPANS_MAX, QUEUE_SPANS);
	for (to->queue_spans = 2; to->queue_spans < wanted;)
		to->queue_spans *= 2;
	to->batch_spans = weft__otel_number("BSP_MAX_EXPORT_BATCH_SIZE", 1, QUEUE_SPANS_MAX, COLLECTOR_BATCH_SPANS);
	to->batch_spans = MIN(to->batch_spans, wanted);
	to->delay_ns = weft__otel_number("BSP_SCHEDULE_DELAY", 0, INT32_MAX, 0) * MS;
	to->timeout_ns = weft__otel_number("BSP_EXPORT_TIMEOUT", 0, INT32_MAX, 0) * MS;
}

/* Under the lock. */
static int start_thread(struct trace_destination *to)
{
	size_t span_bytes = to == &destinations[TO_WEFTD] ? sizeof(struct weft_span) : sizeof(struct queued_span);
	static bool has_hooks;
	int rc;

	if (is_running(to))
		return 0;
	if (!to->spans)
		set_batching(to);
	if ((!to->spans && weft_mpsc_open(to->queue_spans, span_bytes, &to->spans) < 0) ||
	    (!errors && weft_mpsc_open(QUEUE_ERRORS, sizeof(struct weft__error_report), &errors) < 0) ||
	    (!to->batch && !(to->batch = calloc(to->batch_spans, sizeof *to->batch))))
		return weft_set_error(WEFT_ENOMEM, "no memory for the queue to %s", to->name);
	rc = weft_thread_start(run, to, 0, NULL);
	if (rc < 0)
		return rc;
	/* Pairs with the acquire in is_running. */
	atomic_store_explicit(&to->is_running, true, memory_order_release);
	/* Again after libcurl is loaded: handlers run in reverse order, and the flush must precede OpenSSL's cleanup. */
	if (!has_hooks || to == &destinations[TO_COLLECTOR])
		atexit(flush_at_exit);
	if (!has_hooks)
		pthread_atfork(NULL, NULL, stop_in_child);
	has_hooks = true;
	return 0;
}

void weft_trace_export_opts_init(struct weft_trace_export_opts *opts, size_t size)
{
	const struct weft_trace_export_opts defaults = {.sample_ratio = -1};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

static const char *option_or_environment(const char *option, const char *variable)
{
	const char *text = option ?: secure_getenv(variable);

	return text && *text ? text : NULL;
}

static int send_nowhere(struct trace_batch *batch)
{
	(void)batch;
	return weft_set_error(WEFT_EINVAL, "%s", collector_error);
}

static int start(struct weft_trace_export_opts *opts)
{
	const char *file = option_or_environment(opts->file, "WEFT_TRACE_FILE");
	const char *endpoint = option_or_environment(opts->endpoint, "WEFT_TRACE_ENDPOINT");
	bool is_otel = !endpoint && weft__otel_wants_collector();
	int rc = is_started ? weft_set_error(WEFT_EEXIST, "the export of spans has been started already")
			    : weft__trace_find_ratio(&opts->sample_ratio, file || endpoint);

	if (rc == 0 && endpoint)
		rc = weft__trace_collector_open(endpoint);
	if (rc == 0 && file)
		rc = weft__trace_file_open(file);
	if (rc < 0)
		return rc;
	is_started = true;
	weft__otlp_init();
	/* The variables may be meant for another SDK, so the program runs on, and its spans are reported as lost. */
	if (is_otel && weft__trace_collector_open(NULL) < 0) {
		snprintf(collector_error, sizeof collector_error, "%s", weft_last_error());
		destinations[TO_COLLECTOR].send = send_nowhere;
	}
	if (endpoint || is_otel)
		rc = start_thread(&destinations[TO_COLLECTOR]);
	if (rc == 0 && file)
		rc = start_thread(&destinations[TO_FILE]);
	if (rc == 0)
		rc = start_thread(&destinations[TO_WEFTD]);
	return rc < 0 || opts->sample_ratio < 0 ? rc : weft_trace_record(opts->sample_ratio, on_span);
}

int weft_trace_export_start(const struct weft_trace_export_opts *opts)
{
	struct weft_trace_export_opts full;
	int rc = check_fork() ?: WEFT_OPTS_TAKE(weft_trace_export_opts, &full, opts);

	if (rc < 0)
		return rc;
	pthread_mutex_lock(&lock);
	rc = start(&full);
	pthread_mutex_unlock(&lock);
	return rc;
}

/* Under the lock. */
static int await_flush(struct trace_destination *to, uint64_t flush, const struct timespec *deadline)
{
	int rc = 0;

	while (to->flushed < flush)
		if (pthread_cond_clockwait(&changed, &lock, CLOCK_MONOTONIC, deadline) != 0)
			return weft_set_error(WEFT_ETIMEDOUT, "%s has not taken all spans and errors in time",
					      to->name);
	if (to->dropped)
		rc = weft_set_error(WEFT_EIO, "%" PRIu64 " spans or errors have not reached %s: %s", to->dropped,
				    to->name, to->why);
	to->dropped = 0;
	return rc;
}

int weft_trace_export_flush(uint64_t timeout_ns)
{
	const struct timespec deadline = deadline_after(timeout_ns);
	int rc = check_fork();
	uint64_t flush;

	if (rc < 0)
		return rc;
	pthread_mutex_lock(&lock);
	flush = ++flush_count;
	pthread_cond_broadcast(&changed);
	for (struct trace_destination *to = destinations; to < destinations + DESTINATIONS; to++)
		if (is_running(to))
			rc = await_flush(to, flush, &deadline) ?: rc;
	pthread_mutex_unlock(&lock);
	return rc;
}

int weft_error_report(const struct weft_error_info *error)
{
	struct weft__error_report report;
	int rc = check_fork();

	if (rc == 0 && !is_running(&destinations[TO_WEFTD])) {
		pthread_mutex_lock(&lock);
		rc = start_thread(&destinations[TO_WEFTD]);
		pthread_mutex_unlock(&lock);
	}
	if (rc == 0)
		rc = weft_error_info_copy(error, &report.error);
	if (rc < 0)
		return rc;
	weft_trace_current(&report.trace);
	if (weft_mpsc_push(errors, &report))
		return 0;
	free(report.error);
	return weft_set_error_static(WEFT_EAGAIN, "too many errors wait for weftd, so this one is not reported");
}
