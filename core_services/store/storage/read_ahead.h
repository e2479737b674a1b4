/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Segments that a thread reads, past the page cache, while its owner goes through an earlier one. Nothing rests on it: what it has not got,
 * for whatever reason, the owner reads itself, and meets the error there.
 */
#ifndef WEFT_STORAGE_READ_AHEAD_H
#define WEFT_STORAGE_READ_AHEAD_H

#include "storage/directory.h"

#include <weft_internal/job_pool.h>

#define READ_AHEAD_SLOTS 4u

/* The beginning of a file: all of a segment of the usual size. */
struct read_slot {
	struct pool_job job;
	struct file file;
	char *data;
	size_t len_bytes;
	bool busy;
};

/* Begins as zeros. */
struct read_ahead {
	struct job_pool jobs;
	struct read_slot slots[READ_AHEAD_SLOTS];
	char *memory;
};

void weft__read_ahead_start(struct read_ahead *ahead);
/* Harmless on zeros. */
void weft__read_ahead_stop(struct read_ahead *ahead);
/* The n-th file, which is not open, takes the slot of the one READ_AHEAD_SLOTS before it. */
void weft__read_ahead_ask(struct read_ahead *ahead, size_t n, struct file file);
const struct read_slot *weft__read_ahead_wait(struct read_ahead *ahead, size_t n);

#endif
