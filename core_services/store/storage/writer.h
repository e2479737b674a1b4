/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One durable write at a time, without waiting for it: through io_uring, or by a thread where that is forbidden.
 */
#ifndef WEFT_STORAGE_WRITER_H
#define WEFT_STORAGE_WRITER_H

#include "storage/directory.h"

#include <liburing.h>
#include <weft_internal/job_pool.h>

struct writer {
	struct io_uring ring;
	bool has_ring, busy, finished;
	struct job_pool *jobs;
	struct pool_job job;
	const struct file *file;
	struct iovec bytes;
	uint64_t offset_bytes;
	ssize_t result; /* bytes, or -errno */
};

/* Keeps jobs, whose descriptor tells of its completions either way. */
void weft__writer_open(struct writer *writer, struct job_pool *jobs);
/* When it is not busy. Harmless on zeros. */
void weft__writer_close(struct writer *writer);
/* Keeps file and data while it is busy. at_once: the caller's own thread begins it, which saves waking another. */
void weft__writer_start(struct writer *writer, const struct file *file, void *data, size_t len_bytes,
			uint64_t offset_bytes, bool at_once);
/* Whether the write has just ended: then *rc is 0 if all of it is durable. */
bool weft__writer_reap(struct writer *writer, int *rc);

#endif
