/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Cluster-wide queries. A request spreads down a tree of overlay members, each answers it, and the answers are merged on the way
 * up. Every member is either counted once or named as missing. All of it belongs to the overlay's thread.
 *
 * A program asks with weft_members_query:
 *     {"op": "query", "kind": KIND, "request": ANY, "local": false, "timeout_ns": 2000000000}     (at most 4 KiB)
 * and gets the result:
 *     {"answer": ANY or null, "answered": COUNT, "missing": [NAME, ...]}
 * Only "op" and "kind" are required. "local" asks this member alone, and "to": NAME that member alone. With "roster": true,
 * "missing" names exactly the hosts of the roster that have not answered, including those that have stopped gracefully, and
 * "down" counts those of them that are known not to run. "roster": [NAME, ...] does the same, but asks no other hosts.
 */
#ifndef WEFT_INTERNAL_QUERY_H
#define WEFT_INTERNAL_QUERY_H

#include <jansson.h>
#include <weft/mesh.h>
#include <weft/receive.h>
#include <weft_internal/mesh_services.h>

#define QUERY_ANSWER_MAX_BYTES (12u << 20) /* as JSON; the members behind a larger answer count as missing */

struct queries;

/* Requests and answers come from other hosts: check them. request may be NULL. */
struct query_kind {
	const char *name;
	/* Gives this member's answer. NULL: it cannot answer, and counts as missing. */
	json_t *(*answer)(const json_t *request, void *user);
	/* Gives the merger of an array of two or more answers, each of which may be merged already. It may change them. */
	json_t *(*merge)(const json_t *request, json_t *answers, void *user);
	bool is_open; /* to every local program, and not only to members; see grants.h */
	bool is_slow; /* answer and, as a rule, merge run on a background thread, so that they delay no probe */
	/* Optional, with is_slow: runs first, on the overlay's thread, and gives what answer gets in place of request. */
	json_t *(*prepare)(const struct weft_mesh *mesh);
	void *user;
	/* Instead of is_open: 0 if that local user may start the query, which it may change. */
	int (*authorize)(json_t *query, uint32_t uid, void *user);
};

/* Borrows result. */
typedef void query_done_fn(json_t *result, void *user);

struct job_pool;

/* Keeps jobs, a pool of one thread for the slow kinds. Thread: any. */
int queries_open(struct job_pool *jobs, struct queries **out);
/* Copies. Before the first queries_attach. */
void queries_add_kind(struct queries *queries, const struct query_kind *kind);
/* NULL: there is no such kind. */
const struct query_kind *queries_find_kind(const struct queries *queries, const char *name);
/* Runs queries on this mesh; NULL before it is closed, which ends those in progress. */
void queries_attach(struct queries *queries, struct weft_worker *worker, struct weft_mesh *mesh, const char *name);
/* After the pool has completed its jobs. Accepts NULL. */
void queries_close(struct queries **queries);

/*
 * Starts a query in the form above. done follows once, from a later turn or from queries_attach. Borrows query. -WEFT_EINVAL,
 * -WEFT_ESTALE (no mesh), -WEFT_EBUSY (too many in progress), -WEFT_ENOMEM.
 */
int query_start(struct queries *queries, json_t *query, query_done_fn *done, void *user);

/*
 * Adds the kind "metrics", and the daemon's own metric, which stays until the process ends. Keeps name. The request may have
 * "match", "by" and "without", as in struct weft_metrics_query. The answer is a string, for weft_metrics_decode; each series has
 * the label "host" unless that is dropped.
 */
int metrics_query_add(struct queries *queries, const char *name);

struct host_summary;
/* Adds the kind behind `weft top` and the page. Keeps summary, which is to be finished after the queries have closed. */
void summary_query_add(struct queries *queries, struct host_summary *summary, const char *member);

#endif
