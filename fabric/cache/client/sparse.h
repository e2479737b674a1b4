/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sparse files in a directory. Their part has only the extents with data; docs/internals/cache-transfer.md has the layout.
 */
#ifndef CACHE_CLIENT_SPARSE_H
#define CACHE_CLIENT_SPARSE_H

#include "client/file_version.h"
#include "common/directory.h"

#include <stdatomic.h>

struct sparse_file {
	uint8_t *data; /* the whole file, with holes that read as zeros */
	uint64_t size_bytes;
	struct weft_cache_extent *extents;
	size_t extent_count;
	atomic_int fd_plus_one; /* of weft__sparse_fd; its exchange pairs with the load there */
};

/* Returns 1 if all hosts can open a directory with a sparse file, 0 if not, or an error. */
int weft__sparse_is_supported(struct weft_cache *cache, uint64_t deadline_ns);

/* Stores the file's part. Returns 1 without storing it if holes are less than half of the file. */
int weft__sparse_put(struct weft_cache *cache, int fd, const struct file_version *version,
		     const struct weft_cache_put_opts *opts, uint64_t deadline_ns, struct weft_blob_id *out);
/* weft__sparse_unmap is due after an error too. -WEFT_EPROTO, -WEFT_ENOMEM. */
int weft__sparse_map(const struct weft_blob *part, uint64_t size_bytes, struct sparse_file *out);
/* A sealed file with a copy of the extents, which is made at the first call. Borrowed. Or an error. Thread: any. */
int weft__sparse_fd(struct sparse_file *file);
void weft__sparse_unmap(struct sparse_file *file);

#endif
