/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Saves a cursor only once the reader of standard output has taken all that was printed before it. What lies in a pipe is lost
 * if the reader dies.
 */
#ifndef WEFT_CURSOR_OUTPUT_H
#define WEFT_CURSOR_OUTPUT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define CURSOR_CHECKPOINTS_MAX 64
#define OUTPUT_STALL_NS UINT64_C(30000000000) /* a parent may stop reading until this process has exited */

/* Begins as zeros, apart from path. */
struct cursor_output {
	const char *path;
	uint64_t printed_bytes;       /* a lower bound; the owner adds to it */
	uint64_t next_bytes, save_ns; /* when a checkpoint is next due, and a save */
	size_t count;
	struct cursor_checkpoint {
		char *cursor;
		uint64_t printed_bytes;
	} pending[CURSOR_CHECKPOINTS_MAX];
};

/* An upper bound of the flushed output that the reader has not taken. */
uint64_t output_unread_bytes(void);
/* Waits for the reader to close its end. Returns the events of poll(2), or 0. */
int output_poll(int timeout_ms);

/* As cursor_file_load, after the background process of an earlier run has saved its cursor and exited. */
int cursor_output_load(const struct cursor_output *output, const char *default_start, char **cursor);
bool cursor_output_is_due(const struct cursor_output *output);
/* Takes the cursor, which follows all output so far, and saves an earlier one if that is due. -WEFT_EIO. */
int cursor_output_add(struct cursor_output *output, char *cursor);
/*
 * Saves the last cursor that the reader has passed, and frees the rest. If output is still unread, a background process goes on
 * saving. It keeps standard output open, so the reader sees the end only after the last save. -WEFT_EIO.
 */
int cursor_output_finish(struct cursor_output *output);

#endif
