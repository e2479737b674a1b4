/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A blocking session does its work in the application's calls. When those pause, a thread takes over the worker, so that a
 * program that sleeps or computes still answers new peers and sends what it has queued.
 */
#include "topic/session.h"

#include <errno.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <unistd.h>
#include <weft/os.h>

#define PAUSE_MS 1              /* without a call, before the thread takes over */
#define POLL_NS UINT64_C(50000) /* calls that need not wait still turn the worker this often */

/* Under the lock. */
static void take_worker(struct topic_progress *progress, struct weft_worker *worker)
{
	if (!pthread_equal(progress->owner, pthread_self()) || !weft_worker_is_owner(worker))
		weft_worker_take(worker);
	progress->owner = pthread_self();
	if (progress->is_armed)
		weft_worker_disarm(worker);
	progress->is_armed = false;
}

void weft__topic_progress_enter(struct weft_topics *topics)
{
	struct topic_progress *progress = &topics->progress;
	struct weft_worker *worker = topics->endpoint.worker;
	uint64_t now_ns;

	pthread_mutex_lock(&progress->lock);
	atomic_store_explicit(&progress->calls, atomic_load_explicit(&progress->calls, memory_order_relaxed) + 1,
			      memory_order_relaxed);
	if (progress->is_armed) /* the thread sleeps, and must go back to watching for a pause */
		eventfd_write(progress->wake_fd, 1);
	take_worker(progress, worker);
	now_ns = weft_worker_renew_now(worker);
	if (now_ns - progress->polled_ns >= POLL_NS) {
		progress->polled_ns = now_ns;
		weft_worker_poll(worker);
	}
}

/* Under the lock. Returns how long to sleep. */
static int turn(struct topic_progress *progress, struct weft_worker *worker)
{
	uint64_t now_ns, next_ns;

	take_worker(progress, worker);
	if (weft_worker_poll(worker) || !weft_worker_arm(worker))
		return 0;
	progress->is_armed = true;
	now_ns = weft_worker_renew_now(worker);
	next_ns = weft_worker_next_ns(worker);
	return next_ns > now_ns ? (int)topic_min((next_ns - now_ns) / 1000000 + 1, 1000) : 0;
}

static void *run(void *argument)
{
	struct weft_topics *topics = argument;
	struct topic_progress *progress = &topics->progress;
	struct pollfd fds[] = {{.fd = progress->wake_fd, .events = POLLIN},
			       {.fd = weft_worker_fd(topics->endpoint.worker), .events = POLLIN}};
	uint64_t seen = 0;

	for (;;) {
		uint64_t calls = atomic_load_explicit(&progress->calls, memory_order_relaxed);
		int timeout_ms = PAUSE_MS;
		nfds_t count = 1;

		if (calls == seen) {
			pthread_mutex_lock(&progress->lock);
			if (progress->is_stopping)
				break;
			if (atomic_load_explicit(&progress->calls, memory_order_relaxed) == seen) {
				timeout_ms = turn(progress, topics->endpoint.worker);
				count = 2;
			}
			pthread_mutex_unlock(&progress->lock);
		}
		seen = calls;
		if (poll(fds, count, timeout_ms) > 0 && fds[0].revents)
			eventfd_read(progress->wake_fd, &(eventfd_t){0});
	}
	pthread_mutex_unlock(&progress->lock);
	return NULL;
}

int weft__topic_progress_start(struct weft_topics *topics)
{
	struct topic_progress *progress = &topics->progress;
	int error;

	progress->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	if (progress->wake_fd < 0)
		return weft_set_error(weft_error_from_errno(errno), "topics: no eventfd: %s", strerror(errno));
	pthread_mutex_init(&progress->lock, NULL);
	progress->owner = pthread_self();
	atomic_init(&progress->calls, 1);
	error = weft_thread_start(run, topics, 0, &progress->thread);
	if (error) {
		close(progress->wake_fd);
		pthread_mutex_destroy(&progress->lock);
		return error;
	}
	pthread_setname_np(progress->thread, "weft-topics");
	return 0;
}

void weft__topic_progress_stop(struct weft_topics *topics)
{
	struct topic_progress *progress = &topics->progress;

	progress->is_stopping = true;
	eventfd_write(progress->wake_fd, 1);
	pthread_mutex_unlock(&progress->lock);
	pthread_join(progress->thread, NULL);
	pthread_mutex_destroy(&progress->lock);
	close(progress->wake_fd);
}
