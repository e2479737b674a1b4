/* SPDX-License-Identifier: Apache-2.0 */
#ifndef WEFT_TESTS_VIRTUAL_TIMEKEEPER_H
#define WEFT_TESTS_VIRTUAL_TIMEKEEPER_H

#include "shared.h"

/* timekeeper.c: ends all processes, and exits with 125. */
_Noreturn void fail(const char *format, ...) __attribute__((format(printf, 1, 2)));

/* threads.c */
void threads_watch(int cpu);
/* Returns once no thread can run, and charges the threads and their hosts for the CPU time that they have used. */
void threads_await_idle(void);
/* Checks that verdict against /proc, which is slow, and fails if it was wrong. */
void threads_audit(void);
/* Returns them to normal priority, and kills them. */
void threads_kill(void);

/* events.c: moves the clock to the next timer and fires it. Returns false if there is none. */
bool events_run_next(void);

#endif
