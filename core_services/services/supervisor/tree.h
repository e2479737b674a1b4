/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A service's supervision tree and its restart state. Pure: no clock and no I/O.
 *
 * Each process has an epoch, and an instance that was started in another epoch is stopped and started again. So a restart that
 * spans hosts is one write. A new epoch is the record's revision plus one, which no earlier epoch can have been.
 */
#ifndef SUPERVISOR_TREE_H
#define SUPERVISOR_TREE_H

#include <weft/cpuset.h>
#include <weft/service.h>

#define TREE_NODES_MAX 64
#define TREE_RESTARTS_MAX 100
#define TREE_NAME_MAX 63
#define COUNT_PER_HOST (-1)
#define MS_NS UINT64_C(1000000)
#define SECOND_NS (1000 * MS_NS)

enum strategy { ONE_FOR_ONE, ONE_FOR_ALL, REST_FOR_ONE };

/* A group or a process. Nodes are in start order, and a group's descendants follow it. */
struct tree_node {
	struct weft_value definition;
	const char *name;
	unsigned int parent, end; /* end: the index after its last descendant */
	bool is_group;

	enum strategy strategy;
	unsigned int max_restarts, restart_count;
	uint64_t period_ns, backoff_ns, max_backoff_ns;
	uint64_t restarts_ns[TREE_RESTARTS_MAX]; /* wall-clock times */

	int count;
	uint64_t epoch, stop_timeout_ns;
	struct weft_cpuset cores; /* empty: any */
	int numa_node;            /* -1: any */
	struct weft_value probe;  /* its command, if any */
	uint64_t probe_interval_ns, probe_timeout_ns, start_timeout_ns;
	unsigned int probe_failures;
};

struct tree {
	struct weft_value *document; /* owned; the nodes point into it */
	uint64_t revision;
	bool has_failed;
	unsigned int node_count;
	struct tree_node nodes[TREE_NODES_MAX];
};

/* What follows from one failure. */
struct restart {
	unsigned int first, end; /* the nodes that have a new epoch; none if only the failed instance restarts */
	uint64_t delay_ns;
};

/* Both give a tree. Parsing leaves its epochs 0. */
int weft__tree_parse(const struct weft_yaml *file, struct tree **out);
int weft__tree_decode(const struct weft_value *record, uint64_t revision, struct tree **out);
int weft__tree_encode(const struct tree *tree, struct weft_value **out);
void weft__tree_free(struct tree *tree);
/* The index of a child at any depth, or -1. */
int weft__tree_find(const struct tree *tree, const char *name);

/* Gives the nodes first to end - 1 a new epoch, and clears their restart counts. */
void weft__tree_restart(struct tree *tree, unsigned int first, unsigned int end);
/* Sets the epochs of a parsed tree that replaces old, which may be NULL. */
void weft__tree_inherit(struct tree *tree, const struct tree *old);
/* Whether one more failure would take the group past its restart limit. */
bool weft__tree_is_at_limit(const struct tree_node *group, uint64_t wall_ns);
/* Applies the strategies to the failure of an instance. One that was lost with its host does not count towards the limit. */
struct restart weft__tree_fail(struct tree *tree, unsigned int process, bool is_lost, uint64_t wall_ns);

/* Fields of a map that may be missing or of another type: then 0 or "". */
static inline uint64_t number_field(const struct weft_value *map, const char *key)
{
	struct weft_value value = weft_value_find(map, key);

	return value.type == WEFT_VALUE_INTEGER ? (uint64_t)value.integer : 0;
}

static inline const char *text_field(const struct weft_value *map, const char *key)
{
	struct weft_value value = weft_value_find(map, key);

	return value.type == WEFT_VALUE_STRING ? value.string : "";
}

#endif
