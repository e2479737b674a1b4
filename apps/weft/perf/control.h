/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A client's control connections to its servers, which have the ranks from 1 (protocol.h).
 */
#ifndef PERF_CONTROL_H
#define PERF_CONTROL_H

#include "perf/perf.h"

/* Where a server is. Without an address it is found by its name on this host. */
struct perf_address {
	char name[WEFT_NAME_MAX + 1];
	char address[STREAM_PEERS_MAX];
};

/*
 * Sets side->control and starts the test on each server: those of --to, or else `started`, by rank. -WEFT_ENOTSUP if the server
 * is one for a single test. Call perf_control_close also after a failure.
 */
int perf_control_open(struct perf_side *side, const struct perf_address *started);
/* Tells the servers that the test has ended with this status. Keeps the last error. */
void perf_control_close(struct perf_side *side, int status);

const char *perf_control_name(const struct perf_control *control, unsigned int rank);
/* The "peers" of the connect command. Gives. */
json_t *perf_control_peers(const struct perf_control *control);

/* Sends a command to all servers; borrows it. */
void perf_control_send(struct perf_control *control, const json_t *command);
/* 0 when all have replied, -WEFT_EAGAIN until then, or the first failure. */
int perf_control_status(const struct perf_control *control);
/* Sends a command and waits for the replies; takes it. */
int perf_control_call(struct perf_control *control, json_t *command);
/* Borrowed until the next command. */
json_t *perf_control_reply(const struct perf_control *control, unsigned int rank);
/* Whether all servers have named this feature in their reply to start. Only before the next command. */
bool perf_control_has_feature(const struct perf_control *control, const char *feature);
/* Asks the servers that give samples for one. It never waits. */
void perf_control_request_samples(struct perf_control *control, bool with_nics);
/* Replaces samples[rank] where a new one has come. Returns whether none is pending. */
bool perf_control_take_samples(struct perf_control *control, json_t **samples);
/* Appends the servers' hosts to the result's "hosts". */
int perf_control_describe(struct perf_control *control, struct perf_result *result);
/* Adds the cipher of the link to the first server. */
void perf_control_cipher(const struct perf_control *control, struct perf_result *result);

#endif
