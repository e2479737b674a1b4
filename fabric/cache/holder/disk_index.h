/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The index of the cache's directory on disk. docs/internals/cache-transfer.md has the format.
 */
#ifndef CACHE_HOLDER_DISK_INDEX_H
#define CACHE_HOLDER_DISK_INDEX_H

#include "common/id.h"

#include <stdio.h>

#define DISK_LINE_BYTES 144

/* One owner of one blob, or one keep. */
struct disk_entry {
	struct weft_blob_id id;
	uint32_t uid;
	bool is_shared, is_pinned;
	bool is_kept, is_for_host; /* a keep, and its kind */
	bool is_part;              /* as in cache_owner */
	uint64_t key;              /* of a keep; version 1 has none */
	uint64_t put_boot, put_ns; /* when it was put or pinned, or 0 if the cluster's removals all came later */
};

/* A pin in memory adds a line with two flags that otherwise exclude each other. Older versions read it as a plain pin. */
static inline bool disk_entry_is_resident(const struct disk_entry *entry)
{
	return entry->is_pinned && entry->is_part;
}

/* Gives entries, for free(). -WEFT_EVERSION, -WEFT_EPROTO, -WEFT_ENOMEM. */
int weft__disk_index_read(FILE *file, struct disk_entry **entries, size_t *count);
/* The caller checks the stream for errors. */
void weft__disk_index_write(FILE *file, const struct disk_entry *entries, size_t count);

#endif
