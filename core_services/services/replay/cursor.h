/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A cursor as text: hexadecimal numbers separated by dashes. They are the version, the fields of the position, and the id and
 * progress of each publisher whose live messages were taken ahead of that position.
 */
#ifndef WEFT_REPLAY_CURSOR_H
#define WEFT_REPLAY_CURSOR_H

#include "replay/protocol.h"
#include "replay/sequences.h"

/* Gives the text. -WEFT_ENOMEM. */
int weft__replay_cursor_format(const struct replay_position *position, const struct sequence_table *ahead, char **out);
/* Adds to ahead. -WEFT_EINVAL, -WEFT_ENOMEM. */
int weft__replay_cursor_parse(const char *text, struct replay_position *position, struct sequence_table *ahead);

#endif
