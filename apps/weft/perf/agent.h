/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Measurements by member name. A host's weftd runs `weft perf agent` on request (core_services/services/perf). The request's "role"
 * says what the agent does, and it prints one JSON object:
 *
 *   server   serves one test to the client that knows the request's id; prints its "name" and "address" first
 *   client   runs "plan" (protocol.h) against the member "peer", and prints the result
 *   host     prints the host's hardware and noise
 */
#ifndef PERF_AGENT_H
#define PERF_AGENT_H

#include "perf/perf.h"

#define PERF_AGENT_START_NS (20000 * PERF_MS)

/* Opens side->node on the network that weftd shares, as a program does, and sets side->cluster and side->address. */
int perf_agent_join(struct perf_side *side, struct weft_node_opts *node_opts);
/* Starts an agent for a measurement with these options, and with opts->id as its id. Takes request. */
int perf_agent_start(const struct cluster *cluster, const char *host, const struct perf_opts *opts, json_t *request);
/* Gives its output. Stops it if a signal comes. */
int perf_agent_wait(const struct cluster *cluster, const char *host, uint64_t id, json_t **output);
/* Kills it, if its host answers. Keeps the last error. */
void perf_agent_stop(const struct cluster *cluster, const char *host, uint64_t id);
/* Whether the host's weftd fails to answer. Changes the last error. */
bool perf_agent_host_is_down(const struct cluster *cluster, const char *host);
/* `weft perf agent`. Returns the exit status. */
int perf_agent_main(struct perf *perf);

#endif
