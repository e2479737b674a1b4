/* SPDX-License-Identifier: Apache-2.0 */
/* The library that replaces libc's clocks (clocks.c), timed waits (waits.c) and timers (timers.c) in every process. */
#ifndef WEFT_TESTS_VIRTUAL_PRELOAD_H
#define WEFT_TESTS_VIRTUAL_PRELOAD_H

#include "shared.h"

#include <dlfcn.h>

#define EXPORT __attribute__((visibility("default")))
/* libc's own version of a function. */
#define REAL(name)                                                            \
	({                                                                    \
		static __typeof__(name) *real;                                \
		real ?: (real = (__typeof__(name) *)dlsym(RTLD_NEXT, #name)); \
	})

/* These two also map the shared memory, because other libraries' constructors may call first. */
int own_tid(void);
uint64_t now_ns(void);

/* A null span is NEVER. */
uint64_t deadline_after(const struct timespec *span);
/* Takes a time of either the monotonic or the wall clock. */
uint64_t deadline_at(const struct timespec *time);
void set_timer(uint32_t id, uint64_t due_ns);

/* Waits for a random time of one to two spans, and until the host has CPU time. Signals don't end the wait. */
void delay(uint64_t span_ns);
/* A thread that keeps polling without blocking is delayed, or the clock could never move. */
void count_poll(void);
void reset_polls(void);

/* For tests: gives the host of a process so many cores, which may be a fraction, or the default for 0. */
EXPORT void virtual_time_set_cores(int pid, double cores);

#endif
