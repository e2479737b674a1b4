/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes lines to standard error without blocking on its reader. O_NONBLOCK is not an option: other processes share the flag.
 *
 * Lines go through a queue. The caller empties it itself where a single call can be made non-blocking: sockets, and pipes on
 * recent kernels. What is left, and all that goes to files and terminals, is written by a thread that ends with the backlog.
 */
#include <weft/log.h>

#include "log_private.h"
#include "thread_private.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define QUEUE_BYTES ((size_t)256 << 10)
#define STACK_BYTES ((size_t)256 << 10)
#define SECOND_NS UINT64_C(1000000000)
#define WAIT_PER_SECOND_NS UINT64_C(50000000)

typedef ssize_t write_fn(const char *text, size_t len);

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t drained = PTHREAD_COND_INITIALIZER;

/* Both under the lock. Text stays in the queue until it is written. */
static char queue[QUEUE_BYTES];
static struct {
	size_t queued_bytes;
	uint64_t dropped, reported; /* lines */
	pthread_t thread;
	bool joinable;
	bool writing;  /* the thread owns the head of the queue */
	bool stalled;  /* a wait for it has timed out: callers do not wait again until it has caught up */
	bool given_up; /* the same for a long wait, which is not repeated at exit */
	uint64_t second_ns, waited_ns; /* start of the current second, and how long callers have waited in it */
} state;

static uint64_t now_ns(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return (uint64_t)now.tv_sec * SECOND_NS + (uint64_t)now.tv_nsec;
}

/* ---- ways to write; each is called under the lock ---- */

/* Without SIGPIPE or SIGXFSZ, which would end the application. */
static ssize_t write_without_signals(const char *text, size_t len, int flags)
{
	struct iovec piece = {(void *)(uintptr_t)text, len};
	sigset_t signals, before;
	ssize_t put;
	int error;

	sigemptyset(&signals);
	sigaddset(&signals, SIGPIPE);
	sigaddset(&signals, SIGXFSZ);
	pthread_sigmask(SIG_BLOCK, &signals, &before);
	put = flags ? pwritev2(STDERR_FILENO, &piece, 1, -1, flags) : write(STDERR_FILENO, text, len);
	error = errno;
	if (put < 0 && (error == EPIPE || error == EFBIG))
		sigtimedwait(&signals, NULL, &(struct timespec){0});
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	errno = error;
	return put;
}

/* Any failure is EAGAIN: the thread finds out what it means. */
static ssize_t write_nonblocking(const char *text, size_t len)
{
	ssize_t put = send(STDERR_FILENO, text, len, MSG_DONTWAIT | MSG_NOSIGNAL);

	/* Pipes only: a frozen file system blocks in spite of RWF_NOWAIT. */
	if (put < 0 && fcntl(STDERR_FILENO, F_GETPIPE_SZ) > 0)
		put = write_without_signals(text, len, RWF_NOWAIT);
	if (put < 0 && errno != EPIPE)
		errno = EAGAIN;
	return put;
}

static bool is_writable(int timeout_ms)
{
	return poll(&(struct pollfd){.fd = STDERR_FILENO, .events = POLLOUT}, 1, timeout_ms) > 0;
}

/* The last resort, in a process that cannot start a thread. */
static ssize_t write_if_ready(const char *text, size_t len)
{
	if (is_writable(0))
		return write_without_signals(text, len, 0);
	errno = EAGAIN;
	return -1;
}

static ssize_t write_blocking(const char *text, size_t len)
{
	ssize_t put;

	pthread_mutex_unlock(&lock);
	do
		put = write(STDERR_FILENO, text, len);
	while (put < 0 && errno == EAGAIN && is_writable(-1)); /* somebody else has set O_NONBLOCK */
	pthread_mutex_lock(&lock);
	return put;
}

/* ---- the queue ---- */

static bool push(const char *line)
{
	size_t len = strlen(line);

	if (len >= QUEUE_BYTES - state.queued_bytes)
		return false;
	memcpy(queue + state.queued_bytes, line, len + 1);
	queue[state.queued_bytes + len] = '\n';
	state.queued_bytes += len + 1;
	return true;
}

static void report_dropped(void)
{
	char message[128], text[LOG_LINE_BYTES];

	snprintf(message, sizeof message, "dropped lines %" PRIu64 " why standard error did not take them",
		 state.dropped - state.reported);
	weft__log_format(WEFT_LOG_WARN, "log", message, text);
	if (push(text))
		state.reported = state.dropped;
}

/* Whole lines, and few enough for a pipe to keep them apart from those of other processes. */
static size_t batch_bytes(void)
{
	const char *end = memrchr(queue, '\n', state.queued_bytes < PIPE_BUF ? state.queued_bytes : PIPE_BUF);

	return (size_t)(end - queue) + 1; /* every line is shorter than that */
}

/* Until the queue is empty or writing would block. */
static void drain(write_fn *write_some)
{
	while (state.queued_bytes) {
		size_t len = batch_bytes();
		ssize_t put = write_some(queue, len);

		if (put > 0)
			len = (size_t)put;
		else if (errno == EAGAIN && write_some != write_blocking)
			return;
		for (size_t i = 0; put <= 0 && i < len; i++)
			state.dropped += queue[i] == '\n';
		state.queued_bytes -= len;
		memmove(queue, queue + len, state.queued_bytes);
		if (put > 0 && !state.queued_bytes && state.dropped > state.reported)
			report_dropped();
	}
}

/* ---- the thread ---- */

static void *run_writer(void *unused)
{
	pthread_setname_np(pthread_self(), "weft-log");
	pthread_mutex_lock(&lock);
	drain(write_blocking);
	state.writing = state.stalled = state.given_up = false;
	pthread_cond_broadcast(&drained);
	pthread_mutex_unlock(&lock);
	return unused;
}

static void start_writing(void)
{
	if (state.writing)
		return;
	drain(write_nonblocking);
	if (!state.queued_bytes)
		return;
	if (state.joinable)
		pthread_detach(state.thread);
	state.writing = state.joinable = weft__thread_create(run_writer, NULL, weft__thread_stack_bytes(STACK_BYTES),
							     &state.thread) == 0;
	if (!state.writing)
		drain(write_if_ready);
}

static void wait_until(uint64_t deadline_ns)
{
	struct timespec deadline = {(time_t)(deadline_ns / SECOND_NS), (long)(deadline_ns % SECOND_NS)};

	while (state.writing && pthread_cond_clockwait(&drained, &lock, CLOCK_MONOTONIC, &deadline) == 0)
		continue;
}

/* So that a line is normally out when the call returns, and survives a crash. A slow disk costs a bounded share of the time. */
static void wait_briefly(void)
{
	uint64_t start_ns = now_ns();

	if (start_ns - state.second_ns >= SECOND_NS) {
		state.second_ns = start_ns;
		state.waited_ns = 0;
	}
	if (!state.writing || state.stalled || state.waited_ns >= WAIT_PER_SECOND_NS)
		return;
	wait_until(start_ns + WAIT_PER_SECOND_NS - state.waited_ns);
	state.waited_ns += now_ns() - start_ns;
	state.stalled = state.writing;
}

/* ---- callers ---- */

/* The child has no writer thread, and what is queued is the parent's to write. */
static void reset_in_child(void)
{
	pthread_mutex_init(&lock, NULL);
	pthread_cond_init(&drained, NULL);
	memset(&state, 0, sizeof state);
}

static void watch_forks(void)
{
	pthread_atfork(NULL, NULL, reset_in_child);
}

/* Returns what leave() needs. Writing and waiting are cancellation points, at which the lock would stay held. */
static int enter(void)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	int cancel_state;

	pthread_once(&once, watch_forks);
	pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel_state);
	pthread_mutex_lock(&lock);
	return cancel_state;
}

static void leave(int cancel_state)
{
	pthread_mutex_unlock(&lock);
	pthread_setcancelstate(cancel_state, NULL);
}

void weft_log_print(const char *format, ...)
{
	char text[LOG_LINE_BYTES];
	int saved = errno, cancel_state;
	va_list args;

	va_start(args, format);
	vsnprintf(text, sizeof text, format, args);
	va_end(args);
	cancel_state = enter();
	state.dropped += !push(text);
	start_writing();
	wait_briefly();
	leave(cancel_state);
	errno = saved;
}

uint64_t weft_log_dropped(void)
{
	int cancel_state = enter();
	uint64_t dropped = state.dropped;

	leave(cancel_state);
	return dropped;
}

bool weft_log_flush(uint64_t timeout_ns)
{
	uint64_t start_ns = now_ns();
	int cancel_state = enter();
	bool empty;

	start_writing();
	wait_until(timeout_ns < UINT64_MAX - start_ns ? start_ns + timeout_ns : UINT64_MAX);
	empty = !state.queued_bytes;
	state.given_up |= !empty && timeout_ns >= LOG_LAST_LINES_NS;
	if (state.joinable && !state.writing) { /* it needs the lock no more */
		pthread_join(state.thread, NULL);
		state.joinable = false;
	}
	leave(cancel_state);
	return empty;
}

static __attribute__((destructor)) void flush_at_exit(void)
{
	struct timespec deadline;
	bool given_up;

	/* exit() may be called by a signal handler that has interrupted the holder of the lock. */
	clock_gettime(CLOCK_REALTIME, &deadline);
	deadline.tv_sec++;
	if (pthread_mutex_timedlock(&lock, &deadline) != 0)
		return;
	given_up = state.given_up;
	pthread_mutex_unlock(&lock);
	weft_log_flush(given_up ? 0 : LOG_LAST_LINES_NS);
}
