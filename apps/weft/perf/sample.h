/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a process reports while a test between hosts runs. A flow is all that one process sends to another. A sample has the
 * process's counters since it started, so that the difference between any two describes the time between them.
 */
#ifndef PERF_SAMPLE_H
#define PERF_SAMPLE_H

#include <jansson.h>
#include <sys/types.h>
#include <weft_internal/sender_path.h>

struct perf_side;

/* Of one stream. */
struct perf_counters {
	uint64_t messages;   /* that the receiving program has read and acknowledged */
	double per_second;   /* their rate in the last complete run */
	uint64_t started_ns; /* that run, on the wall clock */
	const char *driver;
	struct weft__path_metrics path;
	uint64_t readings,
		congested_readings; /* with data in flight; and of those, with a queue or a full congestion window */
};

/* Reads the path of the sender, which may be NULL. Thread: its owner. */
void perf_counters_update(struct perf_counters *counters, const struct weft_sender *sender);
/* Gives. Finding the NICs takes milliseconds. */
json_t *perf_sample(struct perf_side *side, bool with_nics);
/* Both are for perf_sample. A stream that shares its link with an earlier one adds only its messages. */
void perf_sample_add_stream(json_t *sample, unsigned int to_rank, const struct perf_counters *counters,
			    bool shares_link);
void perf_sample_add_worker(json_t *sample, int core, pid_t thread, uint64_t busy_ns);

#endif
