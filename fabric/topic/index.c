/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The trie. One hash table holds the edges of all nodes. Recursion is bounded by the 128 tokens that a name can have.
 */
#include "topic/index.h"

#include <string.h>

#define CHILD(at) WEFT_CONTAINER_OF(at, struct topic_node, in_parent)

struct topic_search {
	const struct topic_index *index;
	topic_visit_fn *visit;
	void *user;
};

static void node_init(struct topic_node *node)
{
	weft_list_init(&node->children);
	weft_list_init(&node->interests);
	weft_list_init(&node->streams);
	weft_list_init(&node->in_patterns);
}

void weft__topic_index_init(struct topic_index *index, uint64_t key)
{
	*index = (struct topic_index){.by_token.key = {key, weft_hash_u64(key)}};
	node_init(&index->root);
	weft_list_init(&index->patterns);
}

void weft__topic_index_fini(struct topic_index *index)
{
	WEFT_ASSERT(!index->by_token.count);
	weft_hash_table_fini(&index->by_token, NULL);
}

static uint64_t hash_of(const struct topic_index *index, const struct topic_node *parent, const char *token, size_t len)
{
	return weft_hash_table_hash(&index->by_token, token, len) ^ weft_hash_u64((uintptr_t)parent);
}

static struct topic_node *find_child(const struct topic_index *index, const struct topic_node *parent,
				     const char *token, size_t len)
{
	WEFT_HASH_FOR_EACH(at, &index->by_token, hash_of(index, parent, token, len)) {
		struct topic_node *node = WEFT_CONTAINER_OF(at, struct topic_node, by_token);

		if (node->parent == parent && strncmp(node->token, token, len) == 0 && !node->token[len])
			return node;
	}
	return NULL;
}

/* The token is the len bytes of name from offset on. */
static struct topic_node *add_child(struct topic_index *index, struct topic_node *parent, const char *name,
				    size_t offset, size_t len)
{
	struct topic_node *node = calloc(1, sizeof *node + offset + len + 1);

	if (!node || !weft_hash_table_reserve(&index->by_token, index->by_token.count + 1)) {
		free(node);
		return NULL;
	}
	node_init(node);
	node->parent = parent;
	node->name = memcpy(node + 1, name, offset + len);
	node->token = node->name + offset;
	weft_list_push_back(&parent->children, &node->in_parent);
	weft_hash_table_insert(&index->by_token, &node->by_token, hash_of(index, parent, node->token, len));
	return node;
}

struct topic_node *weft__topic_index_add(struct topic_index *index, const char *name)
{
	struct topic_node *parent = &index->root;

	for (size_t offset = 0;;) {
		size_t len = strcspn(name + offset, ".");
		struct topic_node *node = find_child(index, parent, name + offset, len)
						  ?: add_child(index, parent, name, offset, len);

		if (!node)
			weft__topic_index_prune(index, parent);
		if (!node || !name[offset + len])
			return node;
		parent = node;
		offset += len + 1;
	}
}

const struct topic_node *weft__topic_index_find(const struct topic_index *index, const char *name)
{
	for (const struct topic_node *node = &index->root;;) {
		size_t len = strcspn(name, ".");

		node = find_child(index, node, name, len);
		if (!node || !name[len])
			return node;
		name += len + 1;
	}
}

void weft__topic_index_prune(struct topic_index *index, struct topic_node *node)
{
	while (node->parent && weft_list_empty(&node->children) && weft_list_empty(&node->interests) &&
	       weft_list_empty(&node->streams)) {
		struct topic_node *parent = node->parent;

		weft_list_remove(&node->in_parent);
		weft_hash_table_remove(&index->by_token, &node->by_token);
		free(node);
		node = parent;
	}
}

static void search_patterns(const struct topic_search *search, const struct topic_node *parent, const char *topic)
{
	size_t len = strcspn(topic, ".");
	struct topic_node *rest = find_child(search->index, parent, ">", 1);
	struct topic_node *next[] = {find_child(search->index, parent, topic, len),
				     find_child(search->index, parent, "*", 1)};

	if (rest)
		search->visit(rest, search->user);
	for (size_t i = 0; i < sizeof next / sizeof *next; i++)
		if (next[i] && topic[len])
			search_patterns(search, next[i], topic + len + 1);
		else if (next[i])
			search->visit(next[i], search->user);
}

void weft__topic_index_patterns(struct topic_index *index, const char *topic, topic_visit_fn *visit, void *user)
{
	search_patterns(&(struct topic_search){index, visit, user}, &index->root, topic);
}

static void search_topics(const struct topic_search *search, const struct topic_node *parent, const char *pattern);

/* The node has matched the pattern's first token, of len bytes. */
static void descend(const struct topic_search *search, struct topic_node *node, const char *pattern, size_t len)
{
	if (!pattern[len])
		search->visit(node, search->user);
	if (pattern[len] || *pattern == '>')
		search_topics(search, node, pattern[len] ? pattern + len + 1 : pattern);
}

static void search_topics(const struct topic_search *search, const struct topic_node *parent, const char *pattern)
{
	size_t len = strcspn(pattern, ".");
	struct topic_node *node;

	if (*pattern == '*' || *pattern == '>') {
		WEFT_LIST_FOR_EACH(at, &parent->children)
			descend(search, CHILD(at), pattern, len);
	} else if ((node = find_child(search->index, parent, pattern, len))) {
		descend(search, node, pattern, len);
	}
}

void weft__topic_index_topics(struct topic_index *index, const char *pattern, topic_visit_fn *visit, void *user)
{
	search_topics(&(struct topic_search){index, visit, user}, &index->root, pattern);
}
