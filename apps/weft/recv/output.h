/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Messages to standard output, whose reader may pause. A worker that waits for it answers no packets and is soon taken for dead:
 * so what is not written in a moment is kept, which uses its sender's window, and written between the worker's turns.
 */
#ifndef OUTPUT_H
#define OUTPUT_H

#include "common/stream.h"

#define OUTPUT_KEPT_MAX 2048u

struct output {
	struct {
		struct weft_loan *loan;
		size_t at, len_bytes;
	} kept[OUTPUT_KEPT_MAX];
	unsigned int first, count;
};

/* Takes SIGALRM. */
void output_init(struct output *output);
/* From a handler. */
int output_put(struct output *output, struct weft_rx *rx);
/* Writes of what is kept, for a moment at the most. After an error nothing is kept. */
int output_go_on(struct output *output);
void output_drop(struct output *output);

#endif
