/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A trie of topics and patterns, with one level for each token. A search costs what it finds, not what the index holds.
 */
#ifndef WEFT_TOPIC_INDEX_H
#define WEFT_TOPIC_INDEX_H

#include <weft_internal/hash_table.h>

struct topic_node {
	struct weft_hash_node by_token;
	struct topic_node *parent;
	struct weft_list children, in_parent;
	struct weft_list interests; /* in this pattern */
	struct weft_list streams;   /* on this topic */
	struct weft_list in_patterns;
	const char *name, *token; /* the token is the end of the name */
};

struct topic_index {
	struct weft_hash_table by_token;
	struct topic_node root;
	struct weft_list patterns; /* the nodes that have interests */
};

/* It may not add or remove nodes. */
typedef void topic_visit_fn(struct topic_node *node, void *user);

void weft__topic_index_init(struct topic_index *index, uint64_t key);
/* It must be empty. */
void weft__topic_index_fini(struct topic_index *index);
/* Finds or adds the node of a valid topic or pattern. NULL without memory. */
struct topic_node *weft__topic_index_add(struct topic_index *index, const char *name);
/* NULL if there is none. */
const struct topic_node *weft__topic_index_find(const struct topic_index *index, const char *name);
/* Frees the node and its ancestors, as far as nothing uses them. */
void weft__topic_index_prune(struct topic_index *index, struct topic_node *node);
/* Visits the patterns that match a topic. */
void weft__topic_index_patterns(struct topic_index *index, const char *topic, topic_visit_fn *visit, void *user);
/* Visits the topics that a pattern matches. */
void weft__topic_index_topics(struct topic_index *index, const char *pattern, topic_visit_fn *visit, void *user);

#endif
