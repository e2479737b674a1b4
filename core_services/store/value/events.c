/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs libyaml's parser. %TAG is refused, so that time is in proportion to the text.
 */
#include "value/events.h"

#include "value/encoding.h"

#define STANDARD_HANDLES 2 /* ! and !! */

static bool has_tag_directives(const yaml_parser_t *parser)
{
	return parser->tag_directives.top - parser->tag_directives.start > STANDARD_HANDLES;
}

/* libyaml compares each %TAG with all before it, and gives no event until the last. Only here can it be stopped. */
static int feed(void *user, unsigned char *buffer, size_t size_bytes, size_t *len_bytes)
{
	struct events *events = user;
	size_t left_bytes = events->source.len_bytes - events->fed_bytes;

	*len_bytes = left_bytes < size_bytes ? left_bytes : size_bytes;
	memcpy(buffer, events->source.text + events->fed_bytes, *len_bytes);
	events->fed_bytes += *len_bytes;
	return !has_tag_directives(&events->parser);
}

static unsigned int line_at(const struct events *events, size_t offset_bytes)
{
	unsigned int line = 1;

	for (size_t i = 0; i < offset_bytes; i++)
		line += events->source.text[i] == '\n';
	return line;
}

/* The text at a mark, whose column counts characters. */
static const char *text_at(const struct events *events, size_t line, size_t column)
{
	const char *at = events->source.text;

	for (; *at && line; at++)
		line -= *at == '\n';
	for (; *at && column; at++)
		column -= ((uint8_t)at[1] & 0xc0) != 0x80;
	return at;
}

/* Looks for a common mistake on a line, counted from 0. Returns whether it has made a flaw of one. */
static bool blame_line(const struct events *events, size_t line)
{
	const char *text = text_at(events, line, 0), *space;
	size_t len;

	text += strspn(text, " \t");
	len = strcspn(text, "#\n");
	space = weft__source_false_space(text, len);
	if (space)
		weft__flaw(events->flaw, "not YAML: " FALSE_SPACE_CAUSE, space);
	else if (weft__source_is_comment(text, 0))
		weft__flaw(events->flaw, "not YAML: " C_COMMENT_CAUSE);
	else if (strncmp(text, "<<<<<<<", 7) == 0)
		weft__flaw(events->flaw, "not YAML: this is the marker of a merge conflict");
	else if (strncmp(text, "```", 3) == 0)
		weft__flaw(events->flaw, "not YAML: this is a Markdown code fence; remove the line");
	else if (strncmp(text, "{{", 2) == 0 || strncmp(text, "{%", 2) == 0)
		weft__flaw(events->flaw, "not YAML: this is a template; render it first");
	else
		return false;
	events->flaw->line = (unsigned int)line + 1;
	return true;
}

static bool encoding_error(const struct events *events)
{
	const yaml_parser_t *parser = &events->parser;

	if (strstr(parser->problem, "control"))
		weft__flaw(events->flaw, "not YAML: there is a control character (U+%04X)", parser->problem_value);
	else
		weft__flaw(events->flaw, "not YAML: the text is not UTF-8 (%s); save it as UTF-8", parser->problem);
	events->flaw->line = line_at(events, parser->problem_offset);
	return false;
}

static bool syntax_error(const struct events *events)
{
	const yaml_parser_t *parser = &events->parser;
	const char *problem = parser->problem;
	yaml_mark_t mark = parser->problem_mark;

	if (!problem)
		return weft__flaw_no_memory(events->flaw);
	if (parser->error == YAML_READER_ERROR)
		return encoding_error(events);
	/* The parser often stumbles one line after the mistake. */
	if (blame_line(events, mark.line) || (mark.line && blame_line(events, mark.line - 1)) ||
	    (parser->context && blame_line(events, parser->context_mark.line)))
		return false;
	if (*text_at(events, mark.line, mark.column) == '\t')
		problem = "there is a tab, and YAML is indented with spaces only";
	else if (weft__source_is_comment(text_at(events, mark.line, mark.column), 0))
		problem = C_COMMENT_CAUSE;
	else if (strstr(problem, "cannot start any token"))
		problem = "a text that begins with @, % or ` must be quoted";
	else if (strstr(problem, "invalid Unicode"))
		problem = "an escape is half a surrogate pair, or is beyond U+10FFFF";
	else if (strstr(problem, "unknown escape") || strstr(problem, "expected hex"))
		problem = "a backslash begins no known escape (write \\\\, or use single quotes)";
	else if (strstr(problem, "<document start>"))
		problem = "more text follows the end of the document";
	weft__flaw(events->flaw, "not YAML: %s", problem);
	if (problem == parser->problem && parser->context)
		weft__flaw_add(events->flaw, " %s that begins on line %zu", parser->context,
			       parser->context_mark.line + 1);
	events->flaw->line = (unsigned int)mark.line + 1;
	return false;
}

bool weft__events_next(struct events *events)
{
	yaml_event_t *event = &events->current;
	bool parsed;

	yaml_event_delete(event);
	parsed = yaml_parser_parse(&events->parser, event);
	if (has_tag_directives(&events->parser))
		return weft__flaw(events->flaw, "%%TAG is not supported: leave it out");
	if (!parsed)
		return syntax_error(events);
	if (event->type != YAML_SCALAR_EVENT)
		return true;
	if (!weft__value_is_text(event->data.scalar.value, event->data.scalar.length))
		return weft__flaw(events->flaw, "a text cannot have a NUL in it; use !!binary");
	weft__source_restore((char *)event->data.scalar.value,
			     event->data.scalar.style == YAML_DOUBLE_QUOTED_SCALAR_STYLE);
	return true;
}

bool weft__events_open(struct events *events, const char *text, size_t len_bytes, struct flaw *flaw)
{
	if (len_bytes > WEFT_VALUE_BYTES_MAX)
		return weft__flaw_unless_ok(flaw, weft_set_error(WEFT_EMSGSIZE, "the document is longer than 1 GiB"));
	*events = (struct events){.flaw = flaw};
	if (!weft__source_prepare(text, len_bytes, &events->source))
		return weft__flaw_no_memory(flaw);
	if (events->source.comment_bytes != SIZE_MAX) {
		weft__flaw(flaw, C_COMMENT_CAUSE);
		flaw->line = line_at(events, events->source.comment_bytes);
		free(events->source.text);
		return false;
	}
	if (!yaml_parser_initialize(&events->parser)) {
		free(events->source.text);
		return weft__flaw_no_memory(flaw);
	}
	yaml_parser_set_input(&events->parser, feed, events);
	return true;
}

void weft__events_close(struct events *events)
{
	yaml_event_delete(&events->current);
	yaml_parser_delete(&events->parser);
	free(events->source.text);
}
