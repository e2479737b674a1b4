/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Brings a blob to this host for one purpose, with its parts if it is a directory, and protects them from eviction until it is
 * closed. Retrievals of the same blob share one fetch.
 */
#ifndef WEFT_CACHE_TRANSFER_RETRIEVAL_H
#define WEFT_CACHE_TRANSFER_RETRIEVAL_H

#include "common/directory.h"
#include "transfer/transfer.h"

#define RETRIEVAL_WINDOW 8 /* parts that are fetched at a time */

struct fetch_waiter {
	struct weft_list link;     /* in the fetch's waiters */
	struct cache_fetch *fetch; /* NULL while it waits for none */
	struct cache_retrieval *retrieval;
	struct weft_blob_id id;
	struct cache_ref **result; /* NULL: the waiter is free */
	bool has_fetched;
	bool is_queued; /* the host had too many fetches to start this one */
};

struct cache_retrieval {
	/* The owner sets these, and zeroes the rest. */
	struct weft_blob_id id;
	uint32_t uid;
	bool with_parts, is_part, is_for_light_client;
	uint64_t origin;                           /* of a broadcast */
	const struct weft__transfer_message *push; /* its push, which names the sources; else NULL */
	/* Called in each step with -WEFT_EAGAIN, and last with the result. It may close the retrieval. */
	void (*update)(struct cache_retrieval *retrieval, int status);

	struct weft_list link;
	struct weft_cache_cluster *cluster;
	struct cache_ref *blob, **parts; /* parts is NULL unless it is a directory */
	struct directory_manifest manifest;
	uint32_t next_part;
	uint64_t done_bytes, total_bytes; /* done: of whole blobs */
	int status;
	char *error;
	struct fetch_waiter waiters[RETRIEVAL_WINDOW];
};

void weft__retrieval_open(struct weft_cache_cluster *cluster, struct cache_retrieval *retrieval);
void weft__retrieval_close(struct cache_retrieval *retrieval);
/* The waiter's fetch has ended. An error comes with weft_last_error. */
void weft__retrieval_fetched(struct fetch_waiter *waiter, int status);
uint64_t weft__retrieval_done_bytes(const struct cache_retrieval *retrieval);
/* Tells a client how far it is. */
void weft__retrieval_report(const struct cache_retrieval *retrieval, struct cache_remote_request *request);
void weft__retrieval_step(struct weft_cache_cluster *cluster);
/* Ends those that are running with -WEFT_ECLOSED. */
void weft__retrieval_abort_all(struct weft_cache_cluster *cluster);

#endif
