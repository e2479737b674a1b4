/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The work that every system in perf/cluster does, and the counter that it is measured by. A program runs until it is
 * killed, so one that stalls cannot hold up the benchmark.
 */
#ifndef PERF_CLUSTER_WORK_H
#define PERF_CLUSTER_WORK_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define WORK_NAME "benchmark"
#define WORK_ROLES 4 /* enum role in turns.h */

/* The file $PROGRESS_FILE; meter.py has the same layout. No field guards other data, so all accesses are relaxed. */
struct progress {
	_Atomic uint64_t done;                /* operations; one thread counts them */
	_Atomic uint64_t pause_ms;            /* asks that thread to sleep once; it clears this when it wakes */
	_Atomic uint64_t after_pause;         /* operations in the first 100 ms after that */
	_Atomic uint64_t connected;           /* for systems that cannot wait for a subscriber */
	_Atomic uint64_t timed;               /* turns.c: the operations of the windows that count, */
	_Atomic uint64_t role_ns[WORK_ROLES]; /* and the time of each role in them */
};

struct work {
	const char *role;
	size_t len_bytes;
	const char *peer;
	void *buffer; /* of len_bytes */
	struct progress *progress;
};

extern struct work work;

/* Reads the arguments ROLE BYTES PEER. */
void work_init(int argc, char **argv);
bool work_is(const char *role);
void work_ready(void);
_Noreturn void work_fail(const char *what);

/* Writes the next message's number to each of its cache lines. */
void work_produce(void *data);
/* Reads each cache line, and exits unless this is the next message. */
void work_consume(const void *data, size_t len_bytes);
/* Counts one operation. */
void work_done(void);

static inline void require(bool condition, const char *what)
{
	if (!condition)
		work_fail(what);
}

#endif
