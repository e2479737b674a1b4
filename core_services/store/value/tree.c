/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Trees of paths from YAML, to YAML, and against a schema.
 */
#include "value/tree.h"

#include "value/rule.h"

struct tree_builder {
	const struct reader *reader;
	struct items *tree;
	char path[SCHEMA_PATH_MAX + 2]; /* of what is being read, with room for a '/' */
};

/* Why a key cannot be part of a path, or NULL. */
static const char *key_problem(const char *key)
{
	if (!key[0] || key[0] == '/' || key[strlen(key) - 1] == '/' || strstr(key, "//"))
		return "leaves a name of the path empty";
	for (const uint8_t *at = (const uint8_t *)key; *at; at++)
		if (*at < ' ' || *at == 0x7f || (*at == 0xc2 && at[1] <= 0x9f))
			return "has control characters, which a path cannot have";
	return NULL;
}

/* Whether each key of a mapping can be part of a path. If not, `why` says so and has the line. */
static bool can_be_folder(const struct yaml_node *map, struct flaw *why)
{
	for (size_t i = 0; i < map->count; i++) {
		const char *key = map->entries[i].key, *problem = key_problem(key);
		int shown = 0;

		if (!problem)
			continue;
		while (shown < 60 && (uint8_t)key[shown] >= ' ')
			shown++;
		weft__flaw(why, "the key '%.*s' %s", shown, key, problem);
		why->line = map->entries[i].line;
		return false;
	}
	return true;
}

static bool read_folder(struct tree_builder *reading, const struct yaml_node *map, const struct place *parent,
			unsigned int depth);

/* Reads what is at reading->path. */
static bool read_entry(struct tree_builder *reading, const struct yaml_node *node, const struct place *place,
		       unsigned int depth)
{
	const struct reader *reader = reading->reader;
	struct item *item;
	struct flaw why;

	if (node->type == WEFT_VALUE_NONE) {
		weft__reader_note(reader, place, NULL_NOTE);
		return true;
	}
	if (node->type == WEFT_VALUE_MAP && !node->tagged) {
		if (!node->count)
			weft__reader_note(reader, place, "an empty map is not stored; write !map {} to store it");
		if (can_be_folder(node, &why))
			return read_folder(reading, node, place, depth + 1);
		weft__flaw_add(&why, ", so this map is stored as one value");
		weft__reader_note(reader, place, why.what);
	}
	item = weft__items_add(reading->tree, reading->path, place->line, reader->flaw);
	return item && weft__reader_value(reader, node, place, &item->value);
}

static bool read_folder(struct tree_builder *reading, const struct yaml_node *map, const struct place *parent,
			unsigned int depth)
{
	const struct reader *reader = reading->reader;
	size_t len = strlen(depth ? strcat(reading->path, "/") : reading->path);

	if (depth > TREE_DEPTH_MAX) {
		weft__flaw(reader->flaw, "folders are nested more than %d deep; join names, as in a/b", TREE_DEPTH_MAX);
		return weft__flaw_at_place(reader->flaw, parent);
	}
	for (size_t i = 0; i < map->count; i++) {
		const struct yaml_entry *entry = &map->entries[i];
		struct place place = {parent, entry->key, i, entry->line};

		if (len + strlen(entry->key) > SCHEMA_PATH_MAX) {
			weft__flaw(reader->flaw, "the path is longer than %u bytes", SCHEMA_PATH_MAX);
			return weft__flaw_at_place(reader->flaw, &place);
		}
		if (strchr(entry->key, '/'))
			weft__reader_note(reader, &place, "the key contains '/', so it is split into folders");
		strcpy(reading->path + len, entry->key);
		if (!read_entry(reading, entry->value, &place, depth))
			return false;
	}
	return true;
}

static bool read_root(struct tree_builder *reading, const struct yaml_node *root)
{
	struct flaw *flaw = reading->reader->flaw;
	struct place place = {.line = root->line};

	if (root->type == WEFT_VALUE_MAP && !root->tagged)
		return can_be_folder(root, flaw) && read_folder(reading, root, &place, 0);
	if (weft__node_check_spaces(root, flaw))
		weft__flaw(flaw, "the document must be names with their values, such as `port: 80`%s",
			   root->type == WEFT_VALUE_LIST ? ", not a list; `weft config set --file` stores one at a path"
							 : "");
	return weft__flaw_at_place(flaw, &place);
}

bool weft__tree_read(const struct reader *reader, const char *text, size_t len_bytes, const char *folder,
		     struct items *tree)
{
	struct tree_builder reading = {.reader = reader, .tree = tree};
	struct yaml_graph graph;
	bool ok;

	snprintf(reading.path, sizeof reading.path, "%s", folder);
	ok = weft__graph_read_tree(text, len_bytes, reader->paths_max, &graph, reader->flaw) &&
	     read_root(&reading, graph.root) && weft__items_sort(tree, reader->flaw);
	weft__graph_free(&graph);
	return ok;
}

const struct item *weft__tree_find(const struct items *tree, const char *path, size_t len)
{
	const struct item *item = weft__items_seek(tree, path, len);

	return item && !item->key[len] ? item : NULL;
}

/* Writes the items from `first` on whose paths share its first len bytes. Returns the index behind them. */
static size_t write_folder(struct yaml_writer *writer, const struct items *tree, size_t first, size_t len,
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
	struct yaml_writer writer;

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
