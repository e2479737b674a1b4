/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A YAML or JSON document as a graph of nodes. An alias is a second pointer to a node, and merge keys are already applied.
 */
#ifndef WEFT_VALUE_NODE_H
#define WEFT_VALUE_NODE_H

#include "value/flaw.h"

/* What all aliases of a document together may expand to. */
#define ALIAS_VALUES_MAX 100000
#define ALIAS_BYTES_MAX (8 << 20)

struct yaml_entry {
	const char *key; /* NULL in a list */
	const struct yaml_node *value;
	unsigned int line;
	unsigned int rank; /* 0: the mapping's own; of merged ones with the same key, the lowest wins */
};

struct yaml_node {
	enum weft_value_type type; /* WEFT_VALUE_NONE: null */
	bool tagged, plain, complete;
	unsigned int line;
	size_t values, bytes; /* in it, with aliases expanded */
	struct yaml_entry *entries;
	size_t count, room;
	struct yaml_node *older; /* the list of all nodes, for freeing */
	char text[];             /* of a scalar */
};

struct yaml_graph {
	const struct yaml_node *root; /* an empty document has an empty map */
	struct yaml_node *newest;
};

static inline bool type_has_entries(enum weft_value_type type)
{
	return type == WEFT_VALUE_LIST || type == WEFT_VALUE_MAP;
}

/* The graph is to be freed in any case. A flaw has its line. */
bool weft__graph_read(const char *text, size_t len_bytes, struct yaml_graph *graph, struct flaw *flaw);
/* The same, but stops with WEFT_EQUOTA at more than paths_max values in folders (value/tree.h), unless that is 0. */
bool weft__graph_read_tree(const char *text, size_t len_bytes, size_t paths_max, struct yaml_graph *graph,
			   struct flaw *flaw);
void weft__graph_free(struct yaml_graph *graph);
/* A flaw if it is an unquoted text with a no-break space, or the like, where the syntax would want a space. */
bool weft__node_check_spaces(const struct yaml_node *node, struct flaw *flaw);

#endif
