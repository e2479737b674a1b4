/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The line of an item. Values do not remember where they stood: for the one that is wrong, the text is read once more.
 */
#include "value/document.h"

#include <string.h>

/* What is left of a path after a key, which may have slashes itself; NULL if it leads elsewhere. */
static const char *after(const char *path, const char *key)
{
	size_t len = strlen(key);

	if (strncmp(path, key, len) != 0)
		return NULL;
	return path[len] == '/' ? path + len + 1 : path[len] ? NULL : "";
}

/* 0 if the path leads to nothing below the node. Each step consumes some of the path. */
static unsigned int look(const struct yaml_node *node, const char *path)
{
	unsigned int line = 0;

	for (size_t i = 0, index = 0; !line && i < node->count; i++) {
		const struct yaml_entry *entry = &node->entries[i];
		const char *rest;
		char number[24];

		if (!entry->key && entry->value->type == WEFT_VALUE_NONE)
			continue; /* as in the value that was read */
		snprintf(number, sizeof number, "%zu", index++);
		rest = after(path, entry->key ? entry->key : number);
		if (rest)
			line = *rest ? look(entry->value, rest) : entry->line;
	}
	return line;
}

unsigned int weft_value_yaml_line(const char *text, size_t len_bytes, const char *path)
{
	struct yaml_graph graph;
	struct flaw flaw;
	unsigned int line = weft__graph_read(text, len_bytes, &graph, &flaw) && path ? look(graph.root, path) : 0;

	weft__graph_free(&graph);
	return line;
}

int weft__document_blame(const char *text, size_t len_bytes, const char *name, struct flaw *flaw)
{
	if (name && !flaw->line)
		flaw->line = weft_value_yaml_line(text, len_bytes, flaw->path);
	return weft__flaw_report(flaw, name);
}
