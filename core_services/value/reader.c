/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Values from the events of libyaml's parser. Aliases are refused, and so is %TAG: time and memory are in proportion to
 * the text.
 */
#include "value/document.h"
#include "value/encoding.h"
#include "value/items.h"
#include "value/scalar.h"

#define STANDARD_HANDLES 2 /* ! and !! */

static bool has_tag_directives(const yaml_parser_t *parser)
{
	return parser->tag_directives.top - parser->tag_directives.start > STANDARD_HANDLES;
}

/* libyaml compares each %TAG with all before it, and gives no event until the last. Only here can it be stopped. */
static int feed(void *user, unsigned char *buffer, size_t size_bytes, size_t *len_bytes)
{
	struct reader *reader = user;
	size_t left_bytes = reader->len_bytes - reader->fed_bytes;

	*len_bytes = left_bytes < size_bytes ? left_bytes : size_bytes;
	memcpy(buffer, reader->text + reader->fed_bytes, *len_bytes);
	reader->fed_bytes += *len_bytes;
	return !has_tag_directives(&reader->parser);
}

static bool syntax_error(struct reader *reader)
{
	const yaml_parser_t *parser = &reader->parser;
	struct flaw *flaw = reader->flaw;

	if (!parser->problem)
		return weft__flaw_no_memory(flaw);
	weft__flaw(flaw, "not YAML: %s", parser->problem);
	if (parser->context)
		weft__flaw_add(flaw, " %s that begins on line %zu", parser->context, parser->context_mark.line + 1);
	flaw->line = (unsigned int)parser->problem_mark.line + 1;
	if (parser->error == YAML_READER_ERROR) /* a wrong byte has an offset instead of a mark */
		for (size_t i = 0; i < parser->problem_offset; i++)
			flaw->line += reader->text[i] == '\n';
	return false;
}

static char *scalar_text(const struct reader *reader)
{
	return (char *)reader->event.data.scalar.value;
}

bool weft__reader_next(struct reader *reader)
{
	yaml_event_t *event = &reader->event;
	bool parsed;

	yaml_event_delete(event);
	parsed = yaml_parser_parse(&reader->parser, event);
	if (has_tag_directives(&reader->parser))
		return weft__flaw(reader->flaw, "%%TAG is not supported: leave it out");
	if (!parsed)
		return syntax_error(reader);
	if (event->type == YAML_ALIAS_EVENT)
		return weft__flaw(reader->flaw,
				  "aliases are not supported: write the value out, or quote a text that begins with *");
	if (event->type == YAML_SCALAR_EVENT && !weft__value_is_text(scalar_text(reader), event->data.scalar.length))
		return weft__flaw(reader->flaw, "a text cannot have a NUL in it; use !!binary");
	return true;
}

const char *weft__reader_key(struct reader *reader)
{
	if (reader->event.type == YAML_SCALAR_EVENT)
		return scalar_text(reader);
	weft__flaw(reader->flaw, "a key must be a text, not a list or a map");
	return NULL;
}

/* Without a tag, *type stays as it is. */
static bool type_by_tag(const yaml_char_t *tag, enum weft_value_type *type, struct flaw *flaw)
{
	static const struct {
		const char *tag;
		enum weft_value_type type;
	} tags[] = {
		{YAML_NULL_TAG, WEFT_VALUE_NONE},   {YAML_INT_TAG, WEFT_VALUE_INTEGER},
		{YAML_FLOAT_TAG, WEFT_VALUE_FLOAT}, {YAML_BOOL_TAG, WEFT_VALUE_BOOLEAN},
		{YAML_STR_TAG, WEFT_VALUE_STRING},  {TAG_BINARY, WEFT_VALUE_BYTES},
		{YAML_SEQ_TAG, WEFT_VALUE_LIST},    {YAML_MAP_TAG, WEFT_VALUE_MAP},
		{TAG_MAP, WEFT_VALUE_MAP},
	};

	if (!tag)
		return true;
	for (size_t i = 0; i < sizeof tags / sizeof *tags; i++)
		if (strcmp((const char *)tag, tags[i].tag) == 0) {
			*type = tags[i].type;
			return true;
		}
	return weft__flaw(flaw, "unknown tag '%.60s'; quote a text that begins with !", tag);
}

static bool read_scalar(struct reader *reader, struct weft_value **out)
{
	bool plain = reader->event.data.scalar.style == YAML_PLAIN_SCALAR_STYLE;
	enum weft_value_type type = plain ? weft__scalar_type(scalar_text(reader)) : WEFT_VALUE_STRING;
	struct weft_value value;

	return type_by_tag(reader->event.data.scalar.tag, &type, reader->flaw) &&
	       weft__scalar_parse(scalar_text(reader), type, &value, reader->flaw) &&
	       weft__flaw_unless_ok(reader->flaw, weft_value_copy(&value, out));
}

static bool read_value(struct reader *reader, unsigned int depth, struct weft_value **out);

static bool read_list(struct reader *reader, unsigned int depth, struct items *items)
{
	while (weft__reader_next(reader)) {
		struct item *item;

		if (reader->event.type == YAML_SEQUENCE_END_EVENT)
			return true;
		item = weft__items_add(items, NULL, reader_line(reader), reader->flaw);
		if (!item)
			return false;
		if (!read_value(reader, depth, &item->value))
			return weft__flaw_at_index(reader->flaw, items->count - 1);
	}
	return false;
}

static bool read_map(struct reader *reader, unsigned int depth, struct items *items)
{
	while (weft__reader_next(reader)) {
		struct item *item;
		const char *key;

		if (reader->event.type == YAML_MAPPING_END_EVENT)
			return weft__items_sort(items, reader->flaw);
		key = weft__reader_key(reader);
		item = key ? weft__items_add(items, key, reader_line(reader), reader->flaw) : NULL;
		if (!item)
			return false;
		if (!weft__reader_next(reader) || !read_value(reader, depth, &item->value))
			return weft__flaw_at_key(reader->flaw, item->key);
	}
	return false;
}

static struct weft_field of_items(const void *items, size_t index)
{
	const struct item *item = (const struct item *)items + index;

	return (struct weft_field){item->key, *item->value};
}

static bool read_collection(struct reader *reader, enum weft_value_type type, const yaml_char_t *tag,
			    unsigned int depth, struct weft_value **out)
{
	enum weft_value_type tagged = type;
	struct items items = {0};
	bool ok;

	if (depth > WEFT_VALUE_DEPTH_MAX)
		return weft__flaw(reader->flaw, "lists and maps are nested more than %d deep", WEFT_VALUE_DEPTH_MAX);
	if (!type_by_tag(tag, &tagged, reader->flaw))
		return false;
	if (tagged != type)
		return weft__flaw(reader->flaw, "a %s cannot have the tag '%s'", weft_value_type_name(type), tag);
	ok = type == WEFT_VALUE_LIST ? read_list(reader, depth, &items) : read_map(reader, depth, &items);
	ok = ok && weft__flaw_unless_ok(reader->flaw, weft__value_build(type, of_items, items.at, items.count, out));
	weft__items_free(&items);
	return ok;
}

static bool read_value(struct reader *reader, unsigned int depth, struct weft_value **out)
{
	const yaml_event_t *event = &reader->event;

	switch (event->type) {
	case YAML_SCALAR_EVENT:
		return read_scalar(reader, out);
	case YAML_SEQUENCE_START_EVENT:
		return read_collection(reader, WEFT_VALUE_LIST, event->data.sequence_start.tag, depth + 1, out);
	case YAML_MAPPING_START_EVENT:
		return read_collection(reader, WEFT_VALUE_MAP, event->data.mapping_start.tag, depth + 1, out);
	default:
		return weft__flaw(reader->flaw, "not YAML: a value is missing");
	}
}

bool weft__reader_value(struct reader *reader, void *out)
{
	return read_value(reader, 0, out);
}

/* Whether the current event, the first of a document, is all that stands for nothing: after "---", an empty scalar. */
static bool is_blank(const struct reader *reader)
{
	const yaml_event_t *event = &reader->event;

	return event->type == YAML_NO_EVENT ||
	       (event->type == YAML_SCALAR_EVENT && event->data.scalar.plain_implicit && !event->data.scalar.length);
}

/* After the end of the stream there is YAML_NO_EVENT. */
static bool advance(struct reader *reader, unsigned int events)
{
	while (events--)
		if (!weft__reader_next(reader))
			return false;
	return true;
}

static bool read_stream(struct reader *reader, reader_fn *read_root, void *user)
{
	if (!advance(reader, 3)) /* over the beginnings of stream and document */
		return false;
	if (!(is_blank(reader) ? weft__document_read("{}", 2, read_root, user, reader->flaw) : read_root(reader, user)))
		return false;
	if (!advance(reader, 2)) /* over the end of the document */
		return false;
	if (reader->event.type == YAML_DOCUMENT_START_EVENT)
		return weft__flaw(reader->flaw, "a second document begins here, and there may be only one");
	return true;
}

bool weft__document_read(const char *text, size_t len_bytes, reader_fn *read_root, void *user, struct flaw *flaw)
{
	struct reader reader = {.text = len_bytes ? text : "", .len_bytes = len_bytes, .flaw = flaw};
	bool ok;

	if (len_bytes > WEFT_VALUE_BYTES_MAX)
		return weft__flaw_unless_ok(flaw, weft_set_error(WEFT_EMSGSIZE, "the document is longer than 1 GiB"));
	if (!yaml_parser_initialize(&reader.parser))
		return weft__flaw_no_memory(flaw);
	yaml_parser_set_input(&reader.parser, feed, &reader);
	ok = read_stream(&reader, read_root, user);
	if (!ok && !flaw->line)
		flaw->line = reader_line(&reader);
	yaml_event_delete(&reader.event);
	yaml_parser_delete(&reader.parser);
	return ok;
}
