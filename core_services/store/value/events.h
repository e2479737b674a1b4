/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The events of libyaml's parser, with errors that name their cause. A function that returns false has filled in the flaw.
 */
#ifndef WEFT_VALUE_EVENTS_H
#define WEFT_VALUE_EVENTS_H

#include "value/flaw.h"
#include "value/source.h"

#include <yaml.h>

#define C_COMMENT_CAUSE "// and /* do not begin a comment in JSON or YAML: remove it, or use #"
#define FALSE_SPACE_CAUSE "there is a %s: replace it with a normal space, or quote the text"

struct events {
	yaml_parser_t parser;
	yaml_event_t current; /* YAML_NO_EVENT after the end of the stream */
	struct source source;
	size_t fed_bytes;
	struct flaw *flaw;
};

/* Copies text. Needs closing only on success. */
bool weft__events_open(struct events *events, const char *text, size_t len_bytes, struct flaw *flaw);
/* The value of a scalar is a string; its length field is not valid. */
bool weft__events_next(struct events *events);
void weft__events_close(struct events *events);

static inline unsigned int events_line(const struct events *events)
{
	return (unsigned int)events->current.start_mark.line + 1;
}

#endif
