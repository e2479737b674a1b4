/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One YAML document as the events of libyaml, read or written. A function that returns false has filled in the flaw.
 */
#ifndef WEFT_VALUE_DOCUMENT_H
#define WEFT_VALUE_DOCUMENT_H

#include "value/flaw.h"

#include <yaml.h>

#define TAG_BINARY "tag:yaml.org,2002:binary"
/* In a tree of paths: this mapping is one value, not a folder. */
#define TAG_MAP "!map"

struct reader {
	yaml_parser_t parser;
	yaml_event_t event; /* the current one */
	const char *text;
	size_t len_bytes, fed_bytes;
	struct flaw *flaw;
};

/* Reads a node: from its first event, which is current, to its last, which then is. */
typedef bool reader_fn(struct reader *reader, void *user);
/* An empty document reads as "{}". A flaw has its line. */
bool weft__document_read(const char *text, size_t len_bytes, reader_fn *read_root, void *user, struct flaw *flaw);
bool weft__reader_next(struct reader *reader);
/* The current event as a key, borrowed until the next; NULL is a flaw. */
const char *weft__reader_key(struct reader *reader);
/* A reader_fn that gives a value through a struct weft_value **. */
bool weft__reader_value(struct reader *reader, void *out);
/* weft__flaw_report, with the line of text to which the flaw's path leads. */
int weft__document_blame(const char *text, size_t len_bytes, const char *name, struct flaw *flaw);

static inline unsigned int reader_line(const struct reader *reader)
{
	return (unsigned int)reader->event.start_mark.line + 1;
}

/* After its first failure a writer does nothing, so only the end needs looking at. */
struct writer {
	yaml_emitter_t emitter;
	bool flow, failed;
	char *text;
	size_t len, room;
};

void weft__writer_begin(struct writer *writer, enum weft_yaml_style style);
/* Of checked values and texts. map_tag, or NULL, is for the value itself if it is a map. */
void weft__writer_value(struct writer *writer, const struct weft_value *value, const char *map_tag);
void weft__writer_string(struct writer *writer, const char *string);
void weft__writer_open_map(struct writer *writer, const char *tag);
void weft__writer_close_map(struct writer *writer);
/* Gives the text, without its last newline. -WEFT_ENOMEM. */
int weft__writer_end(struct writer *writer, char **out);

#endif
