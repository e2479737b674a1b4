/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The control protocol between a client and `weft perf serve`. Each request is a JSON object with a "command":
 *
 *   start     the plan: the test and its settings. The server is then reserved for this client
 *   connect   "peers": each rank's name and address. The traffic generator opens its streams
 *             to the nodes that a rank names for its "workers", if the reply to start had "worker_nodes"
 *   run       "duration_ns": it sends for so long, and replies when everything is acknowledged
 *   collect   replies with the counters since the last collect
 *   describe  replies with the host's hardware and noise
 *   sample    at any time, if the reply to start had "samples": replies with a sample (sample.h), with "nics" if that is set
 *   end       with "error" if the client has failed. The server closes its node
 *
 * A reply is an object too, with "error" if the command has failed. Unknown fields are ignored.
 */
#ifndef PERF_PROTOCOL_H
#define PERF_PROTOCOL_H

#include "common/output.h"
#include "perf/perf.h"

#define PERF_CONTROL_CHANNEL "weft.perf.control"
#define PERF_PROTOCOL_VERSION 1

/* PERF_PATTERNS if there is none. */
enum perf_pattern perf_pattern_find(const char *name);
bool perf_pattern_sends(enum perf_pattern pattern, unsigned int from_rank, unsigned int to_rank);

/* The start command for a rank. Gives. */
json_t *perf_plan_encode(const char *test, const struct perf_opts *opts, unsigned int rank);
/* Overwrites the settings in opts that a client chooses. *test is borrowed from plan. -WEFT_EVERSION, -WEFT_EPROTO. */
int perf_plan_decode(const json_t *plan, const char **test, struct perf_opts *opts);
/* Whether the test can run with these settings; else -WEFT_EINVAL. */
int perf_plan_check(const struct perf_test *test, const struct perf_opts *opts);

/* Pairs of a value and its count. Gives. */
json_t *perf_histogram_encode(const struct weft_histogram *histogram);
/* Adds them to a histogram. -WEFT_EPROTO. */
int perf_histogram_decode(const json_t *pairs, struct weft_histogram *into);

/* A field's value; 0 or "" if it is missing or of another type. */
uint64_t perf_json_count(const json_t *object, const char *name);

#endif
