/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The query "host": what a host says about its access rules and its stored formats.
 */
#ifndef WEFTD_HOST_QUERY_H
#define WEFTD_HOST_QUERY_H

struct queries;

struct host_query_sources {
	struct access *access;
	const char *data_dir, *event_dir, *cache_dir; /* or NULL */
	const char *newer_setting; /* the key of one that is set, and that version 0.2.0 refuses; or NULL */
};

/* Keeps host, until the queries have closed. */
void host_query_add(struct queries *queries, struct host_query_sources *host);

#endif
