/* SPDX-License-Identifier: Apache-2.0 */
/* A thread's view of the virtual clock. */
#include "preload.h"

#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <unistd.h>

#define POLLS_PER_DELAY 48
#define SPIN_NS UINT64_C(30000)
#define DOUBLINGS_MAX 4
#define EXEC_NS 200000
#define WALL_TIME_MIN_S 1000000000

struct shared *shared;
static uint32_t own_host;
static __thread __attribute__((tls_model("initial-exec"))) struct {
	int tid;
	unsigned random, polls, doublings;
} self;

static uint32_t host_of(const char *namespace)
{
	struct stat status;

	return stat(namespace, &status) == 0 ? status.st_ino % HOSTS_MAX : 0;
}

void virtual_time_set_cores(int pid, double cores)
{
	char path[64];

	snprintf(path, sizeof path, "/proc/%d/ns/net", pid);
	shared->hosts[host_of(path)] = (struct host){.cores = cores};
}

static void on_timeout(int number)
{
	(void)number;
}

/* sigaction() refuses the reserved signal, so this copies the kernel's form of the action from another one. */
static void catch_timeouts(void)
{
	struct sigaction saved, action = {.sa_handler = on_timeout, .sa_flags = SA_RESTART};

	sigaction(SIGRTMAX, &action, &saved);
	REAL(syscall)(SYS_rt_sigaction, SIGRTMAX, NULL, &action, sizeof(uint64_t));
	REAL(syscall)(SYS_rt_sigaction, TIMEOUT_SIGNAL, &action, NULL, sizeof(uint64_t));
	sigaction(SIGRTMAX, &saved, NULL);
}

static void attach_process(void)
{
	int fd = open(SHARED_PATH, O_RDWR | O_CLOEXEC);

	shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	if (shared == MAP_FAILED)
		err(2, SHARED_PATH);
	/* Once there are threads, each growth of the descriptor table takes an RCU grace period of real time. */
	close(fcntl(fd, F_DUPFD, 511));
	close(fd);
	own_host = host_of("/proc/self/ns/net");
	catch_timeouts();
}

static void attach_thread(void)
{
	self.tid = gettid();
	self.random = (unsigned)(shared->seed * 2654435761u) + (unsigned)self.tid;
	shared->threads[self.tid].host = own_host;
	for (uint32_t id = DELAY_TIMER(self.tid); id <= TIMEOUT_TIMER(self.tid); id++) {
		shared->timers[id].kind = id == DELAY_TIMER(self.tid) ? TIMER_DELAY : TIMER_TIMEOUT;
		shared->timers[id].pid = getpid();
		shared->timers[id].target = self.tid;
		set_timer(id, NEVER);
	}
}

int own_tid(void)
{
	if (!shared)
		attach_process();
	if (!self.tid)
		attach_thread();
	return self.tid;
}

static __attribute__((constructor)) void start_process(void)
{
	delay(EXEC_NS);
	pthread_atfork(NULL, NULL, attach_thread);
}

/* A link that ip(8) has brought up passes nothing until a kernel thread has run. */
static __attribute__((destructor)) void end_process(void)
{
	if (strcmp(program_invocation_short_name, "ip") == 0)
		shared->needs_kernel_threads = true;
}

uint64_t now_ns(void)
{
	own_tid();
	return shared->now_ns;
}

uint64_t deadline_after(const struct timespec *span)
{
	return !span || to_ns(span) == NEVER ? NEVER : now_ns() + to_ns(span);
}

/* The size of the time tells its clock, which a condition variable or a timerfd does not. */
uint64_t deadline_at(const struct timespec *time)
{
	uint64_t ns = to_ns(time);

	own_tid();
	if (ns == NEVER || time->tv_sec < WALL_TIME_MIN_S)
		return ns;
	return ns > shared->epoch_ns ? ns - shared->epoch_ns : 0;
}

void set_timer(uint32_t id, uint64_t due_ns)
{
	struct timer *timer = &shared->timers[id];

	if (timer->due_ns != due_ns && !timer->is_changed) {
		timer->is_changed = true;
		shared->changes[atomic_fetch_add_explicit(&shared->change_count, 1, memory_order_relaxed)] = id;
	}
	timer->due_ns = due_ns;
}

void delay(uint64_t span_ns)
{
	int saved_errno = errno, tid = own_tid();
	struct thread *thread = &shared->threads[tid];

	atomic_store_explicit(&thread->is_delayed, 1, memory_order_relaxed);
	set_timer(DELAY_TIMER(tid), now_ns() + span_ns + (uint64_t)rand_r(&self.random) % span_ns);
	while (atomic_load_explicit(&thread->is_delayed, memory_order_relaxed)) {
		thread->is_waiting = true;
		REAL(syscall)(SYS_futex, &thread->is_delayed, FUTEX_WAIT, 1, NULL);
		thread->is_waiting = false;
	}
	errno = saved_errno;
}

/* The delays grow, so that a long spin takes few events. */
void count_poll(void)
{
	if (++self.polls % POLLS_PER_DELAY != 0)
		return;
	delay(SPIN_NS << self.doublings);
	self.doublings += self.doublings < DOUBLINGS_MAX;
}

EXPORT int sched_yield(void)
{
	count_poll();
	return 0;
}

void reset_polls(void)
{
	self.polls = self.doublings = 0;
}

EXPORT int clock_gettime(clockid_t clock_id, struct timespec *tp)
{
	bool is_wall = clock_id == CLOCK_REALTIME || clock_id == CLOCK_REALTIME_COARSE || clock_id == CLOCK_TAI;

	if (clock_id < 0 || clock_id == CLOCK_PROCESS_CPUTIME_ID || clock_id == CLOCK_THREAD_CPUTIME_ID)
		return REAL(clock_gettime)(clock_id, tp);
	own_tid();
	count_poll();
	*tp = to_timespec(shared->now_ns + (is_wall ? shared->epoch_ns : 0));
	return 0;
}

EXPORT int gettimeofday(struct timeval *tv, void *tz)
{
	struct timespec now;

	(void)tz;
	clock_gettime(CLOCK_REALTIME, &now);
	TIMESPEC_TO_TIMEVAL(tv, &now);
	return 0;
}

EXPORT time_t time(time_t *timer)
{
	struct timespec now;

	clock_gettime(CLOCK_REALTIME, &now);
	if (timer)
		*timer = now.tv_sec;
	return now.tv_sec;
}

EXPORT int timespec_get(struct timespec *ts, int base)
{
	clock_gettime(CLOCK_REALTIME, ts);
	return base;
}
