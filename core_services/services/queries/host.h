/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The query "host": what a host says about its access rules and its stored formats.
 */
#ifndef WEFTD_HOST_QUERY_H
#define WEFTD_HOST_QUERY_H

struct queries;

struct host_query {
	struct access *access;
	const char *data_dir, *event_dir; /* or NULL */
};

/* Keeps host, until the queries have closed. */
void host_query_add(struct queries *queries, struct host_query *host);

#endif
