/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The memory that the timekeeper shares with all processes. It needs no locks: they have one CPU, and the timekeeper works only
 * while all other threads wait. The tables are sparse, and take memory only where they are used.
 */
#ifndef WEFT_TESTS_VIRTUAL_SHARED_H
#define WEFT_TESTS_VIRTUAL_SHARED_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <time.h>

#define SHARED_PATH "/run/virtual-time/shared"
/* glibc reserves this signal for thread cancellation, so no program can block, ignore or consume it. */
#define TIMEOUT_SIGNAL 32
#define SECOND_NS UINT64_C(1000000000)
#define NEVER UINT64_MAX
#define THREADS_MAX (1u << 22) /* the kernel's highest pid_max */
#define HOSTS_MAX (1u << 20)
#define CHANGES_MAX (1u << 20)

/* The indexes of timers: two for each thread, and then those that programs create. */
#define DELAY_TIMER(tid) (2u * (uint32_t)(tid))
#define TIMEOUT_TIMER(tid) (DELAY_TIMER(tid) + 1)
#define FIRST_PROGRAM_TIMER DELAY_TIMER(THREADS_MAX)
#define TIMERS_MAX (2 * FIRST_PROGRAM_TIMER)

enum timer_kind {
	TIMER_DELAY,   /* wakes a thread from its futex */
	TIMER_TIMEOUT, /* interrupts a thread's system call */
	TIMER_SIGNAL,
	TIMER_FD,
};

struct timer {
	uint64_t due_ns, period_ns;
	enum timer_kind kind;
	int pid;
	int target;      /* a thread, signal or descriptor */
	bool is_changed; /* it is in shared.changes */
};

struct thread {
	struct timespec abstime; /* given to glibc's timed waits, which read it again after a signal */
	uint64_t busy_until_ns;  /* when the CPU time that it has used is paid for */
	uint32_t host;
	atomic_uint is_delayed; /* a futex */
	bool is_waiting;        /* its next context switch is an interruptible sleep */
};

/* A network namespace. */
struct host {
	uint64_t busy_until_ns;
	double cores; /* 0 for the default */
};

struct shared {
	volatile uint64_t now_ns; /* CLOCK_MONOTONIC */
	uint64_t epoch_ns;        /* CLOCK_REALTIME minus that */
	uint64_t seed;
	atomic_uint program_timers, change_count;
	bool needs_kernel_threads;     /* they must finish some work before the clock moves */
	uint32_t changes[CHANGES_MAX]; /* timers that the timekeeper has to queue again */
	struct host hosts[HOSTS_MAX];
	struct thread threads[THREADS_MAX];
	struct timer timers[TIMERS_MAX];
};

extern struct shared *shared;

static inline struct timespec to_timespec(uint64_t ns)
{
	return (struct timespec){(time_t)(ns / SECOND_NS), (long)(ns % SECOND_NS)};
}

/* Centuries count as NEVER, so that sums cannot overflow. */
static inline uint64_t to_ns(const struct timespec *time)
{
	return time->tv_sec > 9000000000 ? NEVER : (uint64_t)time->tv_sec * SECOND_NS + (uint64_t)time->tv_nsec;
}

#endif
