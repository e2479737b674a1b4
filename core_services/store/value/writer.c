/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Values to the events of libyaml's emitter, so that readers of YAML 1.1 and of 1.2 both get the same types back.
 */
#include "value/document.h"
#include "value/scalar.h"
#include "value/source.h"

static int append(void *user, unsigned char *bytes, size_t len)
{
	struct yaml_writer *writer = user;

	if (writer->len + len > writer->room) {
		size_t room = 2 * writer->len + len;
		char *longer = realloc(writer->text, room);

		if (!longer)
			return 0;
		writer->text = longer;
		writer->room = room;
	}
	memcpy(writer->text + writer->len, bytes, len);
	writer->len += len;
	return 1;
}

/* `made` is what the event's constructor has returned. Takes the event. */
static void emit(struct yaml_writer *writer, yaml_event_t *event, int made)
{
	if (made && writer->failed)
		yaml_event_delete(event);
	else if (!made || !yaml_emitter_emit(&writer->emitter, event))
		writer->failed = true;
}

static void write_scalar(struct yaml_writer *writer, const char *tag, const char *text, bool quoted)
{
	yaml_event_t event;

	emit(writer, &event,
	     yaml_scalar_event_initialize(&event, NULL, (const yaml_char_t *)tag, (const yaml_char_t *)text, -1, !tag,
					  !tag, quoted ? YAML_DOUBLE_QUOTED_SCALAR_STYLE : YAML_PLAIN_SCALAR_STYLE));
}

/* libyaml quotes what would break the syntax. This is for what would get another type, or more than one line. */
static bool needs_quotes(const char *string)
{
	static const char *const words_of_1_1[] = {"y", "n", "yes", "no", "on", "off", "<<", "="};
	static const char *const breaks[] = {"\n", "\r", "\xc2\x85", "\xe2\x80\xa8", "\xe2\x80\xa9"};

	if (weft__scalar_type(string) != WEFT_VALUE_STRING)
		return true;
	/* The reader would take these for mistakes. */
	if (weft__source_false_space(string, strlen(string)))
		return true;
	if (weft__source_is_comment(string, strcspn(string, "/")) || weft__source_is_two_values(string))
		return true;
	if (strchr("0123456789+-.", string[0]) && !string[strspn(string, "0123456789+-.:_ abcdefxABCDEFtTZ")])
		return true; /* YAML 1.1 has 1_000, 0b1, 1:30 and dates */
	for (size_t i = 0; i < sizeof words_of_1_1 / sizeof *words_of_1_1; i++)
		if (strcasecmp(string, words_of_1_1[i]) == 0)
			return true;
	for (size_t i = 0; i < sizeof breaks / sizeof *breaks; i++)
		if (strstr(string, breaks[i]))
			return true;
	return false;
}

void weft__writer_string(struct yaml_writer *writer, const char *string)
{
	write_scalar(writer, NULL, string, needs_quotes(string));
}

static void write_bytes(struct yaml_writer *writer, const struct weft_value *value)
{
	char *text = weft__base64_encode(value->bytes, value->len_bytes);

	if (text)
		write_scalar(writer, TAG_BINARY, text, !text[0]);
	else
		writer->failed = true;
	free(text);
}

static void write_items(struct yaml_writer *writer, const struct weft_value *value)
{
	for (size_t i = 0; i < weft_value_count(value); i++) {
		struct weft_value item = weft_value_at(value, i);

		if (value->type == WEFT_VALUE_MAP)
			weft__writer_string(writer, weft_value_key(value, i));
		weft__writer_value(writer, &item, NULL);
	}
}

static void write_list(struct yaml_writer *writer, const struct weft_value *list)
{
	yaml_sequence_style_t style = writer->flow ? YAML_FLOW_SEQUENCE_STYLE : YAML_BLOCK_SEQUENCE_STYLE;
	yaml_event_t event;

	emit(writer, &event, yaml_sequence_start_event_initialize(&event, NULL, NULL, 1, style));
	write_items(writer, list);
	emit(writer, &event, yaml_sequence_end_event_initialize(&event));
}

void weft__writer_open_map(struct yaml_writer *writer, const char *tag)
{
	yaml_mapping_style_t style = writer->flow ? YAML_FLOW_MAPPING_STYLE : YAML_BLOCK_MAPPING_STYLE;
	yaml_event_t event;

	emit(writer, &event, yaml_mapping_start_event_initialize(&event, NULL, (const yaml_char_t *)tag, !tag, style));
}

void weft__writer_close_map(struct yaml_writer *writer)
{
	yaml_event_t event;

	emit(writer, &event, yaml_mapping_end_event_initialize(&event));
}

void weft__writer_value(struct yaml_writer *writer, const struct weft_value *value, const char *map_tag)
{
	char text[SCALAR_TEXT_BYTES];

	switch (value->type) {
	case WEFT_VALUE_STRING:
		weft__writer_string(writer, value->string);
		break;
	case WEFT_VALUE_BYTES:
		write_bytes(writer, value);
		break;
	case WEFT_VALUE_LIST:
		write_list(writer, value);
		break;
	case WEFT_VALUE_MAP:
		weft__writer_open_map(writer, map_tag);
		write_items(writer, value);
		weft__writer_close_map(writer);
		break;
	default:
		write_scalar(writer, NULL, weft__scalar_format(value, text), false);
	}
}

void weft__writer_begin(struct yaml_writer *writer, enum weft_yaml_style style)
{
	yaml_event_t event;

	*writer = (struct yaml_writer){.flow = style == WEFT_YAML_LINE};
	writer->failed = !yaml_emitter_initialize(&writer->emitter);
	yaml_emitter_set_output(&writer->emitter, append, writer);
	yaml_emitter_set_width(&writer->emitter, -1);
	yaml_emitter_set_unicode(&writer->emitter, 1);
	emit(writer, &event, yaml_stream_start_event_initialize(&event, YAML_UTF8_ENCODING));
	emit(writer, &event, yaml_document_start_event_initialize(&event, NULL, NULL, NULL, 1));
}

int weft__writer_end(struct yaml_writer *writer, char **out)
{
	yaml_event_t event;

	/* This flushes. The stream is not ended, since some versions of libyaml then write "..." after a scalar. */
	emit(writer, &event, yaml_document_end_event_initialize(&event, 1));
	yaml_emitter_delete(&writer->emitter);
	if (writer->failed || !append(writer, (unsigned char[]){0}, 1)) {
		free(writer->text);
		return weft_set_error(WEFT_ENOMEM, "no memory to write YAML");
	}
	if (writer->len > 1 && writer->text[writer->len - 2] == '\n')
		writer->text[writer->len - 2] = 0;
	*out = writer->text;
	return 0;
}

int weft_value_to_yaml(const struct weft_value *value, enum weft_yaml_style style, char **out)
{
	struct weft_value *checked;
	struct yaml_writer writer;
	int rc = weft_value_copy(value, &checked);

	if (rc < 0)
		return rc;
	weft__writer_begin(&writer, style);
	weft__writer_value(&writer, checked, NULL);
	weft_value_free(&checked);
	return weft__writer_end(&writer, out);
}
