/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A file of the log that is open for writing. Making and closing it are jobs.
 */
#ifndef WEFT_STORAGE_SEGMENT_H
#define WEFT_STORAGE_SEGMENT_H

#include "storage/directory.h"
#include "storage/jobs.h"

struct segment {
	struct job job;
	struct file file;
	uint64_t number;
	uint64_t size_bytes; /* allocated beforehand; it grows when that does not do */
	uint64_t used_bytes; /* by durable records */
	uint64_t free_bytes; /* of the file system, when it had been made */
	bool zeroed;
	bool asynchronous; /* a write over its zeros can be begun without waiting for the disk */
	bool settled;      /* it is there, durably, or rc and the job say why not */
	int rc;
};

/* Writing over zeros changes no metadata, so its sync waits for no journal. Gives; NULL: no memory. */
struct segment *weft__segment_make(struct directory *dir, struct jobs *jobs, uint64_t size_bytes, bool zeroed);
/* Takes one that is settled, or NULL. Its file goes too unless a record in it is durable. */
void weft__segment_retire(struct segment **segment, struct jobs *jobs);

#endif
