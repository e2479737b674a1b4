/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A witness of how far the log has got, outside of it: an empty file, named after a record that is durable. Any earlier name is true
 * as well, so it is never synced, nothing waits for it, and its errors are no errors.
 */
#ifndef WEFT_STORAGE_MARK_H
#define WEFT_STORAGE_MARK_H

#include "storage/directory.h"
#include "storage/format.h"

#include <weft_internal/job_pool.h>

/* Begins as zeros, with dir and what the directory has as `named`. */
struct mark {
	struct pool_job job;
	const struct directory *dir;
	uint64_t sequence, segment_number; /* of the last durable record that is no seal */
	uint64_t wanted, wanted_ns;
	uint64_t asked, named; /* the job's, while it is moving */
	bool moving;
};

/* A record has become durable. */
void weft__mark_note(struct mark *mark, const struct record_head *record, uint64_t segment_number, uint64_t now_ns);
void weft__mark_poll(struct mark *mark, struct job_pool *jobs);
/* After the jobs have stopped. Waits. */
void weft__mark_close(struct mark *mark);

#endif
