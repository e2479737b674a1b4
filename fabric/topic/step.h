/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a reader is sent next.
 */
#ifndef WEFT_TOPIC_STEP_H
#define WEFT_TOPIC_STEP_H

#include "topic/protocol.h"

/* A frame in core->frame or a block to lend, and where the reader stands after it. */
struct topic_step {
	size_t frame_bytes;              /* 0: lend the block instead */
	const struct topic_block *block; /* valid until a queue changes */
	uint32_t slice_bytes;            /* not 0: lend so much of the reader's partial message instead */
	struct weft_loan *partial;       /* the message at cursor, if offset is not 0 */
	uint64_t cursor;
	uint32_t offset;
	bool is_gap;
	bool lacks_memory; /* so there is no step yet */
};

struct topic_step weft__topic_step_next(struct topic_core *core, struct topic_reader *reader, bool may_lend);
struct topic_step weft__topic_step_gap(struct topic_core *core, const struct topic_stream *stream, uint64_t from,
				       uint64_t to);
/* Moves the reader to where it stands after the step. */
void weft__topic_step_take(struct topic_reader *reader, const struct topic_step *step);
/* The first of the newest small messages that fit into one frame; 0 if there is none. */
uint64_t weft__topic_tail_start(const struct topic_stream *stream);
/* The frame of those messages. Returns its length. */
size_t weft__topic_tail_frame(struct topic_core *core, const struct topic_stream *stream, uint64_t start);

/* What travels with a slice of the reader's partial message. */
static inline uint64_t topic_slice_word(const struct topic_reader *reader)
{
	return TOPIC_SLICE_WORD | (reader->cursor << TOPIC_SLICE_OFFSET_BITS | reader->offset) % TOPIC_SLICE_WORD;
}

#endif
