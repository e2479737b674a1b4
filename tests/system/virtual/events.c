/* SPDX-License-Identifier: Apache-2.0 */
/* The timekeeper's queue of timers. */
#include "timekeeper.h"

#include <linux/futex.h>
#include <signal.h>
#include <sys/ioctl.h>
#include <sys/param.h>
#include <sys/syscall.h>
#include <unistd.h>

#define TFD_IOC_SET_TICKS _IOW('T', 0, uint64_t) /* <linux/timerfd.h> conflicts with libc's headers */

struct event {
	uint64_t at_ns; /* later than due_ns while its thread waits for the CPU */
	uint64_t due_ns;
	uint32_t timer;
};

static struct event heap[TIMERS_MAX + 1]; /* a binary heap whose root is at 1 */
static uint32_t count, position[TIMERS_MAX];

/* Of the threads that wait for a host's CPU, the one that has waited longest runs first. */
static bool precedes(const struct event *a, const struct event *b)
{
	return a->at_ns != b->at_ns ? a->at_ns < b->at_ns : a->due_ns < b->due_ns;
}

static void store(struct event event, uint32_t at)
{
	heap[at] = event;
	position[event.timer] = at;
}

static void sift(struct event event, uint32_t at)
{
	for (; at > 1 && precedes(&event, &heap[at / 2]); at /= 2)
		store(heap[at / 2], at);
	for (uint32_t child = 2 * at; child <= count; at = child, child *= 2) {
		child += child < count && precedes(&heap[child + 1], &heap[child]);
		if (!precedes(&heap[child], &event))
			break;
		store(heap[child], at);
	}
	store(event, at);
}

static void queue(uint32_t id, uint64_t at_ns)
{
	uint32_t at = position[id];

	if (at_ns != NEVER) {
		sift((struct event){at_ns, shared->timers[id].due_ns, id}, at ?: ++count);
	} else if (at) {
		position[id] = 0;
		if (at != count--)
			sift(heap[count + 1], at);
	}
}

static uint64_t ready_ns(const struct timer *timer)
{
	const struct thread *thread = &shared->threads[timer->target];

	if (timer->kind != TIMER_DELAY && timer->kind != TIMER_TIMEOUT)
		return 0;
	return MAX(thread->busy_until_ns, shared->hosts[thread->host].busy_until_ns);
}

static int open_timerfd(const struct timer *timer)
{
	int process = (int)syscall(SYS_pidfd_open, timer->pid, 0);
	int fd = (int)syscall(SYS_pidfd_getfd, process, timer->target, 0);

	close(process);
	return fd;
}

static int expire_timerfd(const struct timer *timer)
{
	int fd = open_timerfd(timer), rc = ioctl(fd, TFD_IOC_SET_TICKS, &(uint64_t){1});

	close(fd);
	return rc;
}

/* A killed process leaves its timers in the queue, and the clock must not jump to one, such as weftd's renewal in 60 days. */
static bool is_orphaned(const struct timer *timer)
{
	return timer->kind == TIMER_FD && close(open_timerfd(timer)) < 0;
}

/* The thread that it wakes preempts the timekeeper. Fails if the timer's owner is gone. */
static int fire(const struct timer *timer)
{
	struct thread *thread = &shared->threads[timer->target];

	switch (timer->kind) {
	case TIMER_DELAY:
		atomic_store_explicit(&thread->is_delayed, 0, memory_order_relaxed);
		return (int)syscall(SYS_futex, &thread->is_delayed, FUTEX_WAKE, 1);
	case TIMER_TIMEOUT:
		thread->abstime.tv_sec = 0;
		return tgkill(timer->pid, timer->target, TIMEOUT_SIGNAL);
	case TIMER_SIGNAL:
		return kill(timer->pid, timer->target);
	default:
		return expire_timerfd(timer);
	}
}

/* A thread that the kernel wakes can add a change at any point. */
static void queue_changes(void)
{
	for (unsigned done = 0;; done++) {
		unsigned expected = done;
		uint32_t id;

		if (atomic_compare_exchange_strong_explicit(&shared->change_count, &expected, 0, memory_order_relaxed,
							    memory_order_relaxed))
			return;
		id = shared->changes[done];
		shared->timers[id].is_changed = false;
		queue(id, shared->timers[id].due_ns);
	}
}

bool events_run_next(void)
{
	for (queue_changes(); count; queue_changes()) {
		struct event next = heap[1];
		struct timer *timer = &shared->timers[next.timer];

		if (ready_ns(timer) > next.at_ns) {
			queue(next.timer, ready_ns(timer));
			continue;
		}
		if (next.at_ns > shared->now_ns + SECOND_NS && is_orphaned(timer)) {
			queue(next.timer, NEVER);
			continue;
		}
		shared->now_ns = MAX(shared->now_ns, next.at_ns);
		timer->due_ns = timer->period_ns ? shared->now_ns + timer->period_ns : NEVER;
		queue(next.timer, timer->due_ns);
		if (fire(timer) < 0)
			queue(next.timer, NEVER);
		return true;
	}
	return false;
}
