/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Passes the cluster-wide pins and removals from this member's copy of the configuration to the cache, and on the
 * leader the names too.
 */
#ifndef WEFTD_CACHE_PINS_H
#define WEFTD_CACHE_PINS_H

#include <pthread.h>
#include <weft/cache_cluster.h>
#include <weft/member.h>

struct pin_list {
	struct weft_cache_cluster_pin *items; /* padding and the rest of each label are zero, for comparing */
	size_t count, capacity;
	struct weft_cache_removal *removals;
	size_t removal_count;
	bool is_incomplete, hides_names;
};

struct cache_pins {
	const char *member;                                    /* constant */
	uint64_t scanned_revision, scanned_term, next_scan_ns; /* the runner's */
	bool cannot_list; /* the overlay thread's: the cache is stopping, or is off and has blobs on disk */

	pthread_mutex_t lock; /* for the rest */
	struct pin_list list; /* only the runner changes it */
	bool is_known;
	struct weft_worker *worker;
	struct weft_cache_cluster *cluster;
	struct weft_work_item change;
};

/* Into zeros. */
void cache_pins_init(struct cache_pins *pins);
void cache_pins_fini(struct cache_pins *pins);
/* Looks for changes. Anybody can see problems, so under access rules they show versions instead of names. Thread: the runner. */
void cache_pins_follow(struct cache_pins *pins, struct weft_member *member, bool hides_names);
/* cluster is NULL before it is closed. Thread: the overlay's. */
void cache_pins_attach(struct cache_pins *pins, struct weft_worker *worker, struct weft_cache_cluster *cluster);

struct queries;
/* copies_query.c. Keeps pins and member. */
void cache_copies_query_add(struct queries *queries, struct cache_pins *pins, const char *member);

#endif
