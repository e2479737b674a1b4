/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Values from the nodes of a document.
 */
#include "value/document.h"
#include "value/encoding.h"
#include "value/items.h"
#include "value/scalar.h"
#include "value/source.h"

bool weft__flaw_at_place(struct flaw *flaw, const struct place *place)
{
	flaw->line = flaw->line ? flaw->line : place->line;
	for (; place->parent; place = place->parent)
		if (place->key)
			weft__flaw_at_key(flaw, place->key);
		else
			weft__flaw_at_index(flaw, place->index);
	return false;
}

void weft__reader_note(const struct reader *reader, const struct place *place, const char *what)
{
	char message[FLAW_MESSAGE_BYTES];
	struct flaw note;

	if (!reader->on_note)
		return;
	weft__flaw(&note, "%s", what);
	weft__flaw_at_place(&note, place);
	reader->on_note(note.path, weft__flaw_format(&note, reader->name, message), reader->user);
}

static bool read_scalar(const struct reader *reader, const struct yaml_node *node, const struct place *place,
			struct weft_value **out)
{
	const char *space = node->plain ? weft__source_false_space(node->text, strlen(node->text)) : NULL;
	char *text = strdup(node->text); /* base64 is decoded in place, and an alias may read it again */
	struct weft_value value;
	struct flaw note;
	bool ok;

	if (!text)
		return weft__flaw_no_memory(reader->flaw);
	if (space) {
		weft__flaw(&note, "there is a %s, which is part of the value", space);
		weft__reader_note(reader, place, note.what);
	}
	if (node->plain && strstr(text, " // "))
		weft__reader_note(reader, place, "// does not begin a comment in YAML, so it is part of the value");
	ok = weft__scalar_parse(text, node->type, &value, reader->flaw) &&
	     weft__flaw_unless_ok(reader->flaw, weft_value_copy(&value, out));
	free(text);
	return ok || weft__flaw_at_place(reader->flaw, place);
}

static bool read_value(const struct reader *reader, const struct yaml_node *node, const struct place *place,
		       unsigned int depth, struct weft_value **out);

static bool read_items(const struct reader *reader, const struct yaml_node *node, const struct place *parent,
		       unsigned int depth, struct items *items)
{
	for (size_t i = 0; i < node->count; i++) {
		const struct yaml_entry *entry = &node->entries[i];
		struct place place = {parent, entry->key, i, entry->line};
		struct item *item;

		if (entry->value->type == WEFT_VALUE_NONE && reader->on_note) {
			weft__reader_note(reader, &place,
					  entry->key || i + 1 == node->count ? NULL_NOTE
									     : NULL_NOTE
						  ", so later items of the list move up");
			continue;
		}
		item = weft__items_add(items, entry->key, entry->line, reader->flaw);
		if (!item || !read_value(reader, entry->value, &place, depth, &item->value))
			return false;
	}
	return node->type == WEFT_VALUE_LIST || weft__items_sort(items, reader->flaw) ||
	       weft__flaw_at_place(reader->flaw, parent);
}

static struct weft_field of_items(const void *items, size_t index)
{
	const struct item *item = (const struct item *)items + index;

	return (struct weft_field){item->key, *item->value};
}

static bool read_value(const struct reader *reader, const struct yaml_node *node, const struct place *place,
		       unsigned int depth, struct weft_value **out)
{
	struct items items = {0};
	bool ok;

	if (!type_has_entries(node->type))
		return read_scalar(reader, node, place, out);
	if (depth == WEFT_VALUE_DEPTH_MAX) {
		weft__flaw(reader->flaw, TOO_DEEP_CAUSE, WEFT_VALUE_DEPTH_MAX);
		return weft__flaw_at_place(reader->flaw, place);
	}
	ok = read_items(reader, node, place, depth + 1, &items) &&
	     (weft__flaw_unless_ok(reader->flaw, weft__value_build(node->type, of_items, items.at, items.count, out)) ||
	      weft__flaw_at_place(reader->flaw, place));
	weft__items_free(&items);
	return ok;
}

bool weft__reader_value(const struct reader *reader, const struct yaml_node *node, const struct place *place,
			struct weft_value **out)
{
	return read_value(reader, node, place, 0, out);
}

bool weft__document_read(const struct reader *reader, const char *text, size_t len_bytes, struct weft_value **out)
{
	struct yaml_graph graph;
	bool ok = weft__graph_read(text, len_bytes, &graph, reader->flaw) &&
		  read_value(reader, graph.root, &(struct place){.line = graph.root->line}, 0, out);

	weft__graph_free(&graph);
	return ok;
}
