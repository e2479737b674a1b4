/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A bridge saves the named recordings where all users of the host can read them. So a publisher that cannot reach it still knows
 * that it needs copies. docs/internals/topics.md has the files' names and format.
 */
#ifndef WEFT_TOPIC_RECORDINGS_FILE_H
#define WEFT_TOPIC_RECORDINGS_FILE_H

#include "topic/endpoint.h"

/* Writes a bridge's list, or removes the files if that is empty and need not be saved. Returns the system's error. */
int weft__topic_recordings_save(struct topic_endpoint *endpoint);
/* Gives a session the saved list, unless a bridge has told it one, and the flags after it. It reads at most once a second. */
void weft__topic_recordings_load(struct topic_endpoint *endpoint);
/* See topic_list_state.mark. */
enum topic_marking weft__topic_recordings_mark(struct topic_core *core, const struct topic_stream *stream);

#endif
