/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The line of an item. Values do not remember where they stood: for the one that is wrong, the text is read once more.
 */
#include "value/document.h"

#include <string.h>

/* The folders of a tree, and a value in the last. */
#define DEPTH_MAX (2 * WEFT_VALUE_DEPTH_MAX + 1)

struct search {
	const char *path;
	unsigned int line;
};

/* What is left of a path after a key, which may have slashes itself; NULL if it leads elsewhere. */
static const char *after(const char *path, const char *key)
{
	size_t len = strlen(key);

	if (!path || strncmp(path, key, len) != 0)
		return NULL;
	return path[len] == '/' ? path + len + 1 : path[len] ? NULL : "";
}

/* Reads a node, below which `path` is looked for unless it is NULL. */
static bool look(struct reader *reader, const char *path, unsigned int depth, unsigned int *line)
{
	bool keyed = reader->event.type == YAML_MAPPING_START_EVENT;

	if (reader->event.type == YAML_SCALAR_EVENT)
		return true;
	if (depth == DEPTH_MAX)
		return weft__flaw(reader->flaw, "too deep");
	for (size_t index = 0; weft__reader_next(reader); index++) {
		const char *key, *rest;
		char number[24];

		if (reader->event.type == YAML_MAPPING_END_EVENT || reader->event.type == YAML_SEQUENCE_END_EVENT)
			return true;
		snprintf(number, sizeof number, "%zu", index);
		key = keyed ? weft__reader_key(reader) : number;
		if (!key)
			return false;
		rest = after(path, key);
		if (rest && !rest[0] && !*line)
			*line = reader_line(reader);
		if ((keyed && !weft__reader_next(reader)) || !look(reader, rest, depth + 1, line))
			return false;
	}
	return false;
}

static bool look_from_root(struct reader *reader, void *user)
{
	struct search *search = user;

	return look(reader, search->path, 0, &search->line);
}

unsigned int weft_value_yaml_line(const char *text, size_t len_bytes, const char *path)
{
	struct search search = {.path = path};
	struct flaw flaw;

	weft__document_read(text, len_bytes, look_from_root, &search, &flaw);
	return search.line;
}

int weft__document_blame(const char *text, size_t len_bytes, const char *name, struct flaw *flaw)
{
	if (name && !flaw->line)
		flaw->line = weft_value_yaml_line(text, len_bytes, flaw->path);
	return weft__flaw_report(flaw, name);
}
