/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Builds the graph of a document. Each node knows its expanded size, so too many aliases are refused before anything is
 * expanded. yaml_parser_load would take time by the square of the number of anchors, and refuses one that is defined again.
 */
#include "value/node.h"

#include "value/document.h"
#include "value/events.h"
#include "value/scalar.h"

#include <search.h>

/* The folders of a tree, and a value in the last. */
#define DEPTH_MAX (2 * WEFT_VALUE_DEPTH_MAX + 1)

struct anchor {
	const char *name;
	const struct yaml_node *node;
};

struct builder {
	struct events events;
	struct yaml_graph *graph;
	struct flaw *flaw;
	void *anchors; /* of tsearch(3) */
	size_t alias_values, alias_bytes;
	size_t paths, paths_max;
	unsigned int value_depth; /* open collections that are not folders */
};

static struct yaml_node *new_node(struct builder *builder, enum weft_value_type type, const char *text)
{
	size_t len = strlen(text);
	struct yaml_node *node = malloc(sizeof *node + len + 1);

	if (!node) {
		weft__flaw_no_memory(builder->flaw);
		return NULL;
	}
	*node = (struct yaml_node){.type = type,
				   .line = events_line(&builder->events),
				   .values = 1,
				   .bytes = len,
				   .older = builder->graph->newest};
	memcpy(node->text, text, len + 1);
	builder->graph->newest = node;
	return node;
}

static bool append(struct yaml_node *node, struct yaml_entry entry, struct flaw *flaw)
{
	if (node->count == node->room) {
		size_t room = node->room ? 2 * node->room : 2;
		struct yaml_entry *entries = realloc(node->entries, room * sizeof *entries);

		if (!entries)
			return weft__flaw_no_memory(flaw);
		node->entries = entries;
		node->room = room;
	}
	node->entries[node->count++] = entry;
	return true;
}

/* ---- anchors and aliases ---- */

static int by_name(const void *left, const void *right)
{
	return strcmp(((const struct anchor *)left)->name, ((const struct anchor *)right)->name);
}

static bool define_anchor(struct builder *builder, const yaml_char_t *name, const struct yaml_node *node)
{
	struct anchor *anchor, **slot;

	if (!name)
		return true;
	anchor = malloc(sizeof *anchor + strlen((const char *)name) + 1);
	if (!anchor)
		return weft__flaw_no_memory(builder->flaw);
	*anchor = (struct anchor){strcpy((char *)(anchor + 1), (const char *)name), node};
	slot = tsearch(anchor, &builder->anchors, by_name);
	if (slot && *slot == anchor)
		return true;
	free(anchor);
	if (!slot)
		return weft__flaw_no_memory(builder->flaw);
	(*slot)->node = node;
	return true;
}

static const struct yaml_node *read_alias(struct builder *builder)
{
	struct anchor wanted = {.name = (const char *)builder->events.current.data.alias.anchor};
	struct anchor **slot = tfind(&wanted, &builder->anchors, by_name);
	const struct yaml_node *node = slot ? (*slot)->node : NULL;

	if (!node) {
		weft__flaw(builder->flaw,
			   "the alias *%.40s has no anchor &%.40s before it; quote a text that begins with *",
			   wanted.name, wanted.name);
		return NULL;
	}
	builder->alias_values += node->values;
	builder->alias_bytes += node->bytes;
	if (!node->complete)
		weft__flaw(builder->flaw, "the alias *%.40s is inside its own anchor", wanted.name);
	else if (builder->alias_values > ALIAS_VALUES_MAX || builder->alias_bytes > ALIAS_BYTES_MAX)
		weft__flaw(builder->flaw, "aliases expand to more than the limit of %d values or %d MiB",
			   ALIAS_VALUES_MAX, ALIAS_BYTES_MAX >> 20);
	else
		return node;
	return NULL;
}

/* ---- merge keys ---- */

/* The key of an entry that is yet to be merged. It is told by its address from a "<<" in quotes. */
static const char merge_key[] = "<<";

static int by_key_and_rank(const void *left, const void *right)
{
	const struct yaml_entry *a = left, *b = right;
	int order = strcmp(a->key, b->key);

	return order ? order : (a->rank > b->rank) - (a->rank < b->rank);
}

static bool append_merged(struct yaml_node *map, const struct yaml_node *source, unsigned int rank, struct flaw *flaw)
{
	if (source->type != WEFT_VALUE_MAP)
		return weft__flaw(flaw,
				  "the merge key << needs a map or a list of maps; quote it if it is a normal key");
	for (size_t i = 0; i < source->count; i++) {
		struct yaml_entry entry = source->entries[i];

		entry.rank = rank;
		if (!append(map, entry, flaw))
			return false;
	}
	return true;
}

/* A mapping's own keys win over merged ones, a later << over an earlier one, and within a list the earlier map. */
static bool merge(struct yaml_node *map, struct flaw *flaw)
{
	unsigned int rank = 0;
	size_t kept = 0;

	for (size_t i = map->count; i-- > 0;) {
		struct yaml_entry entry = map->entries[i];
		bool is_list = entry.value->type == WEFT_VALUE_LIST;

		if (entry.key != merge_key)
			continue;
		map->entries[i] = map->entries[--map->count];
		for (size_t j = 0; j < (is_list ? entry.value->count : 1); j++)
			if (!append_merged(map, is_list ? entry.value->entries[j].value : entry.value, ++rank, flaw)) {
				flaw->line = entry.line;
				return false;
			}
	}
	if (!rank || !map->count)
		return true;
	qsort(map->entries, map->count, sizeof *map->entries, by_key_and_rank);
	for (size_t i = 1; i < map->count; i++)
		if (map->entries[i].rank == map->entries[kept].rank ||
		    strcmp(map->entries[i].key, map->entries[kept].key) != 0)
			map->entries[++kept] = map->entries[i];
	map->count = kept + 1;
	return true;
}

/* ---- nodes ---- */

static bool apply_tag(struct yaml_node *node, const yaml_char_t *tag, struct flaw *flaw)
{
	static const struct {
		const char *tag;
		enum weft_value_type type;
	} tags[] = {
		{YAML_NULL_TAG, WEFT_VALUE_NONE},   {YAML_INT_TAG, WEFT_VALUE_INTEGER},
		{YAML_FLOAT_TAG, WEFT_VALUE_FLOAT}, {YAML_BOOL_TAG, WEFT_VALUE_BOOLEAN},
		{YAML_STR_TAG, WEFT_VALUE_STRING},  {TAG_BINARY, WEFT_VALUE_BYTES},
		{YAML_SEQ_TAG, WEFT_VALUE_LIST},    {YAML_MAP_TAG, WEFT_VALUE_MAP},
		{TAG_MAP, WEFT_VALUE_MAP},          {YAML_TIMESTAMP_TAG, WEFT_VALUE_STRING},
	};

	if (!tag)
		return true;
	for (size_t i = 0; i < sizeof tags / sizeof *tags; i++) {
		enum weft_value_type type = tags[i].type;

		if (strcmp((const char *)tag, tags[i].tag) != 0)
			continue;
		if (type != node->type && (type_has_entries(type) || type_has_entries(node->type)))
			return weft__flaw(flaw, "a %s cannot have the tag '%s'",
					  type_has_entries(node->type) ? weft_value_type_name(node->type) : "scalar",
					  tag);
		node->type = type;
		node->tagged = true;
		return true;
	}
	return weft__flaw(flaw, "unknown tag '%.60s'; remove it, or quote a text that begins with !", tag);
}

bool weft__node_check_spaces(const struct yaml_node *node, struct flaw *flaw)
{
	const char *space = node->plain ? weft__source_false_space(node->text, strlen(node->text)) : NULL;

	return !space || weft__flaw(flaw, FALSE_SPACE_CAUSE, space);
}

/* Whether only a false space keeps it from being a number, a boolean or null. */
static bool is_nearly_typed(const char *text)
{
	char ascii[32];

	return sscanf(text, "%31[ -~]", ascii) == 1 && weft__source_false_space(text + strlen(ascii), 1) &&
	       weft__scalar_type(ascii) != WEFT_VALUE_STRING;
}

/* Mistakes that are valid YAML, because nearly anything is a plain scalar. In other values a false space may be meant. */
static bool check_plain(const struct yaml_node *node, bool is_key, struct flaw *flaw)
{
	if ((is_key || is_nearly_typed(node->text)) && !weft__node_check_spaces(node, flaw))
		return false;
	if (is_key && weft__source_is_comment(node->text, 0) && node->text[2] == ' ')
		return weft__flaw(flaw, C_COMMENT_CAUSE);
	return true;
}

static const struct yaml_node *read_scalar(struct builder *builder, bool is_key)
{
	const yaml_event_t *event = &builder->events.current;
	const char *text = (const char *)event->data.scalar.value;
	bool plain = event->data.scalar.style == YAML_PLAIN_SCALAR_STYLE;
	struct yaml_node *node = new_node(builder, plain ? weft__scalar_type(text) : WEFT_VALUE_STRING, text);

	if (!node || (!is_key && !apply_tag(node, event->data.scalar.tag, builder->flaw)) ||
	    !define_anchor(builder, event->data.scalar.anchor, node))
		return NULL;
	/* A key is its text, whatever its tag; but `!!str <<` merges nothing. */
	node->plain = plain &&
		      (!event->data.scalar.tag || strcmp((const char *)event->data.scalar.tag, TAG_MERGE) == 0);
	node->complete = true;
	if (node->plain && weft__source_is_two_values(text) && weft__source_is_json(&builder->events.source)) {
		weft__flaw(builder->flaw, "a comma is missing in '%.60s'; if that is one text, quote it", text);
		return NULL;
	}
	return !node->plain || check_plain(node, is_key, builder->flaw) ? node : NULL;
}

static const struct yaml_node *read_node(struct builder *builder, unsigned int depth, bool is_key);

static const char *read_key(struct builder *builder, unsigned int depth)
{
	const struct yaml_node *key = read_node(builder, depth, true);

	if (!key)
		return NULL;
	if (type_has_entries(key->type)) {
		weft__flaw(builder->flaw,
			   "a key must be a text, not a list or a map; quote a text that begins with {{");
		return NULL;
	}
	return key->plain && strcmp(key->text, merge_key) == 0 ? merge_key : key->text;
}

static bool is_folder(const struct yaml_node *node)
{
	return node->type == WEFT_VALUE_MAP && !node->tagged;
}

static bool count_path(struct builder *builder, const struct yaml_node *value)
{
	builder->paths += !builder->value_depth && value->type != WEFT_VALUE_NONE && !is_folder(value);
	if (!builder->paths_max || builder->paths <= builder->paths_max)
		return true;
	weft__flaw(builder->flaw, "the document has more than %zu paths", builder->paths_max);
	builder->flaw->code = WEFT_EQUOTA;
	return false;
}

static bool read_entries(struct builder *builder, struct yaml_node *node, unsigned int depth)
{
	struct events *events = &builder->events;
	bool is_map = node->type == WEFT_VALUE_MAP;

	while (weft__events_next(events)) {
		struct yaml_entry entry = {.line = events_line(events)};

		if (events->current.type == YAML_MAPPING_END_EVENT || events->current.type == YAML_SEQUENCE_END_EVENT)
			return !is_map || merge(node, builder->flaw);
		if (is_map) {
			entry.key = read_key(builder, depth);
			if (!entry.key)
				return false;
		}
		entry.value = !is_map || weft__events_next(events) ? read_node(builder, depth, false) : NULL;
		/* On a line of its own, a text with a false space was meant as a map or a list. */
		if (!entry.value ||
		    (entry.value->line > entry.line && !weft__node_check_spaces(entry.value, builder->flaw)))
			return is_map ? weft__flaw_at_key(builder->flaw, entry.key)
				      : weft__flaw_at_index(builder->flaw, node->count);
		if (!count_path(builder, entry.value) || !append(node, entry, builder->flaw))
			return false;
		node->values += entry.value->values;
		node->bytes += entry.value->bytes + (is_map ? strlen(entry.key) : 0);
	}
	return false;
}

static const struct yaml_node *read_collection(struct builder *builder, unsigned int depth)
{
	const yaml_event_t *event = &builder->events.current;
	bool is_map = event->type == YAML_MAPPING_START_EVENT;
	struct yaml_node *node = new_node(builder, is_map ? WEFT_VALUE_MAP : WEFT_VALUE_LIST, "");

	if (depth == DEPTH_MAX) {
		weft__flaw(builder->flaw, TOO_DEEP_CAUSE, WEFT_VALUE_DEPTH_MAX);
		return NULL;
	}
	if (!node ||
	    !apply_tag(node, is_map ? event->data.mapping_start.tag : event->data.sequence_start.tag, builder->flaw) ||
	    !define_anchor(builder, is_map ? event->data.mapping_start.anchor : event->data.sequence_start.anchor,
			   node))
		return NULL;
	builder->value_depth += !is_folder(node);
	if (!read_entries(builder, node, depth + 1))
		return NULL;
	builder->value_depth -= !is_folder(node);
	node->complete = true;
	return node;
}

/* From the node's first event, which is current, to its last, which then is. NULL is a flaw. */
static const struct yaml_node *read_node(struct builder *builder, unsigned int depth, bool is_key)
{
	switch (builder->events.current.type) {
	case YAML_ALIAS_EVENT:
		return read_alias(builder);
	case YAML_SCALAR_EVENT:
		return read_scalar(builder, is_key);
	case YAML_SEQUENCE_START_EVENT:
	case YAML_MAPPING_START_EVENT:
		return read_collection(builder, depth);
	default:
		weft__flaw(builder->flaw, "not YAML: a value is missing");
		return NULL;
	}
}

/* Empty documents, such as a "---" at the end makes, do not count. */
static bool read_stream(struct builder *builder)
{
	const yaml_event_t *event = &builder->events.current;
	struct yaml_graph *graph = builder->graph;

	while (event->type != YAML_STREAM_END_EVENT) {
		bool at_start = event->type == YAML_DOCUMENT_START_EVENT;
		unsigned int line = events_line(&builder->events);

		if (!weft__events_next(&builder->events))
			return false;
		if (!at_start || (event->type == YAML_SCALAR_EVENT && event->data.scalar.plain_implicit &&
				  !*event->data.scalar.value))
			continue;
		if (graph->root) {
			weft__flaw(builder->flaw,
				   "a second document begins here, and there may be only one: split the file");
			builder->flaw->line = line;
			return false;
		}
		graph->root = read_node(builder, 0, false);
		if (!graph->root)
			return false;
	}
	if (!graph->root)
		graph->root = new_node(builder, WEFT_VALUE_MAP, "");
	return graph->root;
}

bool weft__graph_read(const char *text, size_t len_bytes, struct yaml_graph *graph, struct flaw *flaw)
{
	return weft__graph_read_tree(text, len_bytes, 0, graph, flaw);
}

bool weft__graph_read_tree(const char *text, size_t len_bytes, size_t paths_max, struct yaml_graph *graph,
			   struct flaw *flaw)
{
	struct builder builder = {.graph = graph, .flaw = flaw, .paths_max = paths_max};
	bool ok;

	*graph = (struct yaml_graph){0};
	if (!weft__events_open(&builder.events, text, len_bytes, flaw))
		return false;
	ok = read_stream(&builder);
	if (!ok && !flaw->line)
		flaw->line = events_line(&builder.events);
	tdestroy(builder.anchors, free);
	weft__events_close(&builder.events);
	return ok;
}

void weft__graph_free(struct yaml_graph *graph)
{
	while (graph->newest) {
		struct yaml_node *node = graph->newest;

		graph->newest = node->older;
		free(node->entries);
		free(node);
	}
	graph->root = NULL;
}
