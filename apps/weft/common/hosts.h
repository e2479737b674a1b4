/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the local weftd knows about the cluster's hosts, and what they say about themselves.
 */
#ifndef COMMON_HOSTS_H
#define COMMON_HOSTS_H

#include "common/cluster.h"

/* Gives an object with the overlay's record of each host by name, or NULL with a last error. */
json_t *hosts_list(const struct cluster *cluster);
/* Gives the names of the hosts in that list that run version 0.2.0 or earlier. */
json_t *hosts_older(json_t *hosts);
/*
 * Takes request, which may be NULL. Gives the answers to the query "host" by name (queries/host.c), or NULL with a last error.
 * A host that does not answer in time is left out.
 */
json_t *hosts_ask(const struct cluster *cluster, json_t *request, bool is_local, uint64_t timeout_ns);
/* Writes "h1, h2 and 3 more" for an array of names. Returns text. */
const char *hosts_text(const json_t *names, char *text, size_t size_bytes);
#define HOSTS_TEXT(names) hosts_text(names, (char[256]){0}, 256)

#endif
