/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The manifest of a directory. docs/internals/cache-transfer.md has the layout. Any thread may call these.
 */
#ifndef CACHE_COMMON_DIRECTORY_H
#define CACHE_COMMON_DIRECTORY_H

#include "common/id.h"

#include <weft/cache_directory.h>

#define DIRECTORY_VERSION 1
#define DIRECTORY_STRINGS_MAX_BYTES (UINT32_C(256) << 20)
#define DIRECTORY_LARGE_BYTES WEFT_BLOB_CHUNK_BYTES /* a file of at least this size is a part of its own */
#define DIRECTORY_SPARSE_MAX_BYTES (UINT64_C(1) << 44)
#define DIRECTORY_EXTENTS_MAX 1024                      /* of a sparse file; each takes a mapping */
#define DIRECTORY_EXTENT_ALIGNMENT (UINT64_C(64) << 10) /* the largest page size */

/* Points into the manifest's bytes. */
struct directory_manifest {
	const uint8_t *parts, *entries;
	const char *strings;
	uint32_t part_count, entry_count, strings_bytes;
};

struct directory_part {
	struct weft_blob_id id;
	uint64_t size_bytes;
};

struct directory_entry {
	const char *path, *target; /* target is NULL except for a link */
	uint32_t mode;
	uint32_t part, offset; /* where a file is; 0 if size_bytes is */
	uint64_t size_bytes;
	bool is_sparse; /* its part has only the extents with data */
};

/* Whether it starts like a manifest of any version. */
bool weft__directory_has_magic(const void *data, uint64_t size_bytes);
/* Reads the header, which is enough for weft__directory_part. -WEFT_EINVAL (no manifest), -WEFT_EVERSION, -WEFT_EPROTO. */
int weft__directory_parse(const void *data, uint64_t size_bytes, struct directory_manifest *out);
struct directory_part weft__directory_part(const struct directory_manifest *manifest, uint32_t index);
bool weft__directory_has_sparse_file(const struct directory_manifest *manifest);

/*
 * Checks the entries, which the functions below rely on. Afterwards each path is unique and relative, has no "." or "..", and
 * its parent is an earlier directory, never a link. Each file lies within its part. -WEFT_EPROTO.
 */
int weft__directory_check(const struct directory_manifest *manifest);
struct directory_entry weft__directory_entry(const struct directory_manifest *manifest, uint32_t index);
/* Follows links within the tree. -WEFT_ENOENT. */
int weft__directory_resolve(const struct directory_manifest *manifest, const char *path, uint32_t *index);

/* Entries are in depth-first order, and siblings sorted by their names' bytes. Gives memory for free(), or NULL. */
uint8_t *weft__directory_encode(const struct directory_part *parts, uint32_t part_count,
				const struct directory_entry *entries, uint32_t entry_count, size_t *size_bytes);

/* The part of a sparse file has the extents' data, one after the other, and then their table. */
uint64_t weft__extents_part_bytes(const struct weft_cache_extent *extents, size_t count);
/* Writes only the table. */
void weft__extents_encode(const struct weft_cache_extent *extents, size_t count, uint8_t *part);
/* Gives aligned, ascending extents within the file, for free(). -WEFT_EVERSION, -WEFT_EPROTO, -WEFT_ENOMEM. */
int weft__extents_decode(const uint8_t *part, uint64_t part_bytes, uint64_t file_bytes, struct weft_cache_extent **out,
			 size_t *out_count);

#endif
