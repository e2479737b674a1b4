/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Trees of paths from YAML, to YAML, and against a schema.
 */
#include "value/tree.h"

#include "value/document.h"
#include "value/rule.h"

struct reading {
	struct items *tree;
	char path[SCHEMA_PATH_MAX + 2]; /* of what is being read, with room for a '/' */
};

static bool is_folder(const struct reader *reader)
{
	return reader->event.type == YAML_MAPPING_START_EVENT && !reader->event.data.mapping_start.tag;
}

/* Puts the current key behind the first len bytes of path. */
static bool read_names(struct reader *reader, char *path, size_t len)
{
	const char *key = weft__reader_key(reader);

	if (!key)
		return false;
	if (len + strlen(key) > SCHEMA_PATH_MAX)
		return weft__flaw(reader->flaw, "the path is longer than %u bytes", SCHEMA_PATH_MAX);
	if (!key[0] || key[0] == '/' || key[strlen(key) - 1] == '/' || strstr(key, "//"))
		return weft__flaw(reader->flaw, "the key '%.60s' leaves a name of the path empty", key);
	for (const char *at = key; *at; at++)
		if ((unsigned char)*at < ' ' || *at == 0x7f)
			return weft__flaw(reader->flaw, "a path cannot have control characters");
	strcpy(path + len, key);
	return true;
}

static bool read_leaf(struct reader *reader, struct reading *reading, unsigned int line)
{
	struct item *item = weft__items_add(reading->tree, reading->path, line, reader->flaw);

	return (item && weft__reader_value(reader, &item->value)) || weft__flaw_at_key(reader->flaw, reading->path);
}

static bool read_folder(struct reader *reader, struct reading *reading, unsigned int depth)
{
	size_t len = strlen(reading->path);

	if (depth > TREE_DEPTH_MAX)
		return weft__flaw(reader->flaw, "folders are nested more than %d deep; join names, as in a/b",
				  TREE_DEPTH_MAX);
	while (weft__reader_next(reader)) {
		unsigned int line = reader_line(reader);

		if (reader->event.type == YAML_MAPPING_END_EVENT)
			return true;
		if (!read_names(reader, reading->path, len))
			return false;
		if (!weft__reader_next(reader))
			return weft__flaw_at_key(reader->flaw, reading->path);
		if (is_folder(reader)) {
			strcat(reading->path, "/");
			if (!read_folder(reader, reading, depth + 1))
				return false;
		} else if (!read_leaf(reader, reading, line)) {
			return false;
		}
	}
	return false;
}

static bool read_root(struct reader *reader, void *reading)
{
	if (!is_folder(reader))
		return weft__flaw(reader->flaw, "the document must be names with their values, such as `port: 80`");
	return read_folder(reader, reading, 0);
}

bool weft__tree_read(const char *text, size_t len_bytes, const char *folder, struct items *tree, struct flaw *flaw)
{
	struct reading reading = {.tree = tree};

	snprintf(reading.path, sizeof reading.path, "%s", folder);
	return weft__document_read(text, len_bytes, read_root, &reading, flaw) && weft__items_sort(tree, flaw);
}

const struct item *weft__tree_find(const struct items *tree, const char *path, size_t len)
{
	const struct item *item = weft__items_seek(tree, path, len);

	return item && !item->key[len] ? item : NULL;
}

/* Writes the items from `first` on whose paths share its first len bytes. Returns the index behind them. */
static size_t write_folder(struct writer *writer, const struct items *tree, size_t first, size_t len,
			   unsigned int depth)
{
	size_t i = first;

	weft__writer_open_map(writer, NULL);
	while (i < tree->count && strncmp(tree->at[i].key, tree->at[first].key, len) == 0) {
		const char *path = tree->at[i].key;
		size_t end = len + strcspn(path + len, "/");
		char name[SCHEMA_PATH_MAX + 1];

		/* A name that has a value cannot be the key of a mapping as well. */
		if (!path[end] || depth == TREE_DEPTH_MAX || weft__tree_find(tree, path, end)) {
			weft__writer_string(writer, path + len);
			weft__writer_value(writer, tree->at[i++].value, TAG_MAP);
		} else {
			snprintf(name, sizeof name, "%.*s", (int)(end - len), path + len);
			weft__writer_string(writer, name);
			i = write_folder(writer, tree, i, end + 1, depth + 1);
		}
	}
	weft__writer_close_map(writer);
	return i;
}

int weft__tree_write(const struct items *tree, size_t skip, char **out)
{
	struct writer writer;

	weft__writer_begin(&writer, WEFT_YAML_BLOCK);
	write_folder(&writer, tree, 0, skip, 0);
	return weft__writer_end(&writer, out);
}

bool weft__tree_fits(const struct items *tree, const struct weft_value *schema, struct flaw *flaw)
{
	for (size_t i = 0; i < tree->count; i++) {
		const struct item *item = &tree->at[i];

		if (!weft__schema_fits_path(schema, item->key, strlen(item->key), item->value, flaw)) {
			flaw->line = item->line;
			return false;
		}
	}
	return true;
}

static bool exists(const char *path, size_t len, void *tree)
{
	return path[len - 1] == '/' ? weft__items_seek(tree, path, len) : weft__tree_find(tree, path, len);
}

bool weft__tree_has_required(struct items *tree, const struct weft_value *schema, struct flaw *flaw)
{
	struct schema_keys keys = {.exists = exists, .user = tree};

	for (size_t i = 0; i < tree->count; i++)
		if (!weft__schema_has_required(schema, tree->at[i].key, strlen(tree->at[i].key), &keys, flaw))
			return false;
	return weft__schema_has_required(schema, "", 0, &keys, flaw);
}
