/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the local weftd knows about the cluster's hosts, and what they say about themselves.
 */
#ifndef COMMON_HOSTS_H
#define COMMON_HOSTS_H

#include "common/cluster.h"

/* Copies the name of the connection's member, which a restart of weftd would invalidate. Returns name. */
const char *hosts_own_name(const struct cluster *cluster, char name[WEFT_NAME_MAX + 1]);
/* Gives an object with the overlay's record of each host by name, or NULL with a last error. */
json_t *hosts_list(const struct cluster *cluster);
/* Whether `weft raft remove` has shut that host out. It stays in the list for a while, as dead. */
bool hosts_is_removed(const struct cluster *cluster, const char *name);
/* Gives the names of the hosts in that list that run version 0.2.0 or earlier. */
json_t *hosts_older(json_t *hosts);
/*
 * Takes request, which may be NULL. Gives the answers to the query "host" by name (queries/host.c), or NULL with a last error.
 * A host that does not answer in time is left out, and its name becomes a key of missing. That covers the roster, so also hosts
 * that hosts_list lacks. If missing is NULL, only this host is asked.
 */
json_t *hosts_ask(const struct cluster *cluster, json_t *request, json_t *missing, uint64_t timeout_ns);
/* Sends a query of that kind to one host. Takes request, and gives the result (weft_internal/query.h). */
int hosts_ask_one(const struct cluster *cluster, const char *host, const char *kind, json_t *request, json_t **result);
/* Writes "h1, h2, h3 and 3 more" for an array of strings. Returns text. */
const char *hosts_join(const json_t *names, const char *separator, char *text, size_t size_bytes);
#define HOSTS_TEXT(names) hosts_join(names, ", ", (char[256]){0}, 256)

#endif
