/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Manifests of directories: an accepted one is encoded to the same bytes, and none of its paths can lead out of the tree.
 */
#include "common/directory.h"
#include "fuzz.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

/* A linear search, so that it does not depend on the order that the decoder checks. */
static void check_entry(const struct directory_entry *entries, uint32_t index)
{
	const char *path = entries[index].path, *slash = strrchr(path, '/');
	size_t parent_len = slash ? (size_t)(slash - path) : 0;
	char framed[PATH_MAX + 2];
	bool has_parent = !slash;

	snprintf(framed, sizeof framed, "/%s/", path);
	if (strstr(framed, "//") || strstr(framed, "/./") || strstr(framed, "/../"))
		abort();
	for (uint32_t i = 0; i < index; i++) {
		if (strcmp(entries[i].path, path) == 0)
			abort();
		has_parent |= S_ISDIR(entries[i].mode) && strlen(entries[i].path) == parent_len &&
			      memcmp(entries[i].path, path, parent_len) == 0;
	}
	if (!has_parent)
		abort();
}

/* The input also stands for the part of a sparse file, after the zeros of one extent. */
static void check_extents(const uint8_t *data, size_t len_bytes)
{
	size_t part_bytes = DIRECTORY_EXTENT_ALIGNMENT + len_bytes, count;
	struct weft_cache_extent *extents;
	uint8_t *part = calloc(1, part_bytes);

	if (!part)
		abort();
	if (len_bytes)
		memcpy(part + DIRECTORY_EXTENT_ALIGNMENT, data, len_bytes);
	if (weft__extents_decode(part, part_bytes, UINT32_MAX, &extents, &count) == 0) {
		for (size_t i = 0; i < count; i++)
			if (extents[i].offset + extents[i].len_bytes > UINT32_MAX || extents[i].len_bytes > part_bytes)
				abort();
		free(extents);
	}
	free(part);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct directory_manifest manifest;
	struct directory_entry *entries;
	struct directory_part *parts;
	size_t again_bytes;
	uint8_t *again;

	check_extents(data, len_bytes);
	if (weft__directory_parse(data, len_bytes, &manifest) < 0 || weft__directory_check(&manifest) < 0)
		return 0;
	parts = calloc(manifest.part_count + 1, sizeof *parts);
	entries = calloc(manifest.entry_count + 1, sizeof *entries);
	if (!parts || !entries)
		abort();
	for (uint32_t i = 0; i < manifest.part_count; i++)
		parts[i] = weft__directory_part(&manifest, i);
	for (uint32_t i = 0, found; i < manifest.entry_count; i++) {
		int rc;

		entries[i] = weft__directory_entry(&manifest, i);
		check_entry(entries, i);
		rc = weft__directory_resolve(&manifest, entries[i].path, &found);
		if (entries[i].target ? rc == 0 && weft__directory_entry(&manifest, found).target
				      : rc < 0 || found != i)
			abort();
	}
	again = weft__directory_encode(parts, manifest.part_count, entries, manifest.entry_count, &again_bytes);
	if (!again || again_bytes != len_bytes || memcmp(again, data, len_bytes) != 0)
		abort();
	free(again);
	free(entries);
	free(parts);
	return 0;
}
