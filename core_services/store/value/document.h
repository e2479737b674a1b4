/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One YAML document read or written. A function that returns false has filled in the flaw.
 */
#ifndef WEFT_VALUE_DOCUMENT_H
#define WEFT_VALUE_DOCUMENT_H

#include "value/node.h"

#include <yaml.h>

#define TAG_BINARY "tag:yaml.org,2002:binary"
#define TAG_MERGE "tag:yaml.org,2002:merge"
/* In a tree of paths: this mapping is one value, not a folder. */
#define TAG_MAP "!map"

#define NULL_NOTE "null is skipped"
#define TOO_DEEP_CAUSE "lists and maps are nested more than %d deep"

struct reader {
	struct flaw *flaw;
	const char *name;           /* of the file, for notes; may be NULL */
	weft_yaml_note_fn *on_note; /* NULL: a null in a value is a flaw */
	void *user;
	size_t paths_max; /* of a tree, beyond which parsing stops with WEFT_EQUOTA; 0: no limit */
};

/* How a node was reached. Through aliases, one node can be in several places. */
struct place {
	const struct place *parent; /* NULL at the root */
	const char *key;            /* NULL in a list */
	size_t index;
	unsigned int line;
};

/* These give a value. A flaw has its line and path. */
bool weft__document_read(const struct reader *reader, const char *text, size_t len_bytes, struct weft_value **out);
bool weft__reader_value(const struct reader *reader, const struct yaml_node *node, const struct place *place,
			struct weft_value **out);
void weft__reader_note(const struct reader *reader, const struct place *place, const char *what);
/* Puts the path of place in front, and its line unless there is one. Returns false. */
bool weft__flaw_at_place(struct flaw *flaw, const struct place *place);
/* weft__flaw_report, with the line of text to which the flaw's path leads. */
int weft__document_blame(const char *text, size_t len_bytes, const char *name, struct flaw *flaw);

/* After its first failure a writer does nothing, so only the end needs looking at. */
struct yaml_writer {
	yaml_emitter_t emitter;
	bool flow, failed;
	char *text;
	size_t len, room;
};

void weft__writer_begin(struct yaml_writer *writer, enum weft_yaml_style style);
/* Of checked values and texts. map_tag, or NULL, is for the value itself if it is a map. */
void weft__writer_value(struct yaml_writer *writer, const struct weft_value *value, const char *map_tag);
void weft__writer_string(struct yaml_writer *writer, const char *string);
void weft__writer_open_map(struct yaml_writer *writer, const char *tag);
void weft__writer_close_map(struct yaml_writer *writer);
/* Gives the text, without its last newline. -WEFT_ENOMEM. */
int weft__writer_end(struct yaml_writer *writer, char **out);

#endif
