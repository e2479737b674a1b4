/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cache's names and recorded removals, kept in the replicated configuration. All of this belongs to the holder's worker.
 */
#ifndef WEFT_INTERNAL_CACHE_NAMES_H
#define WEFT_INTERNAL_CACHE_NAMES_H

#include <weft/cache_cluster.h>
#include <weft/control.h>

struct cache_names;
struct own_connection;

/* Its user pointer is a struct cache_names. */
extern const struct weft_cache_name_backend cache_names_backend;

/* *holder is told of changes, and must be set before the backend is used. *cluster may be NULL. Keeps its arguments. */
int cache_names_open(struct own_connection *connection, struct weft_worker *worker, struct weft_cache_holder **holder,
		     struct weft_cache_cluster **cluster, struct cache_names **out);
/* Before the holder is closed, with no turn of the worker in between. */
void cache_names_close(struct cache_names **names);

/* The blobs that have a name in this member's copy, for free(3). Turns the worker, and needs no majority. */
int cache_names_list_ids(struct cache_names *names, struct weft_blob_id **ids, size_t *count);

/* Their user pointer is a struct cache_names. */
weft_cache_removal_fn cache_names_write_removal;
weft_cache_check_fn cache_names_check_removals;
/* Write and read the path of such a record. Thread: any. */
char *cache_removal_format(const struct weft_cache_removal *removal, char path[WEFT_CACHE_NAME_MAX + 1]);
bool cache_removal_parse(const char *path, struct weft_cache_removal *out);

/* Whether a configuration key stores a cache name, and which. A removal counts as the name "*", since it can affect any blob. */
bool cache_name_of_key(const char *ns, const char *path, char name[WEFT_CACHE_NAME_MAX + 1]);

#endif
