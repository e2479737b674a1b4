/* SPDX-License-Identifier: Apache-2.0 */
#include "common/directory.h"

#include "common/little_endian.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <weft/assert.h>

#define HEADER_BYTES 24
#define PART_BYTES ((size_t)40)
#define ENTRY_BYTES ((size_t)24)
#define EXTENT_BYTES ((size_t)16)
#define MODE_SPARSE (UINT32_C(1) << 16)
#define LINKS_MAX 40 /* as in Linux */

static const uint8_t magic[8] = {0x89, 'w', 'e', 'f', 't', 'd', 'i', 'r'};

static uint32_t get32(const uint8_t *field)
{
	return (uint32_t)cache_get_le(field, 4);
}

static int malformed(const char *why)
{
	return weft_set_error(WEFT_EPROTO, "the directory's manifest is malformed (%s); put the directory again", why);
}

bool weft__directory_has_magic(const void *data, uint64_t size_bytes)
{
	return size_bytes >= HEADER_BYTES && memcmp(data, magic, sizeof magic) == 0;
}

int weft__directory_parse(const void *data, uint64_t size_bytes, struct directory_manifest *out)
{
	const uint8_t *bytes = data;
	struct directory_manifest manifest;

	if (!weft__directory_has_magic(data, size_bytes))
		return weft_set_error_static(WEFT_EINVAL, "the blob is not a directory");
	if (get32(bytes + 8) != DIRECTORY_VERSION)
		return weft_set_error(WEFT_EVERSION, "the directory has format %u, and this weft reads %d; upgrade it",
				      get32(bytes + 8), DIRECTORY_VERSION);
	manifest.part_count = get32(bytes + 12);
	manifest.entry_count = get32(bytes + 16);
	manifest.strings_bytes = get32(bytes + 20);
	if (manifest.part_count > WEFT_CACHE_DIRECTORY_PARTS_MAX ||
	    manifest.entry_count > WEFT_CACHE_DIRECTORY_ENTRIES_MAX ||
	    manifest.strings_bytes > DIRECTORY_STRINGS_MAX_BYTES)
		return malformed("it exceeds a limit");
	if (size_bytes != HEADER_BYTES + manifest.part_count * PART_BYTES + manifest.entry_count * ENTRY_BYTES +
				  manifest.strings_bytes)
		return malformed("wrong size");
	manifest.parts = bytes + HEADER_BYTES;
	manifest.entries = manifest.parts + manifest.part_count * PART_BYTES;
	manifest.strings = (const char *)manifest.entries + manifest.entry_count * ENTRY_BYTES;
	*out = manifest;
	return 0;
}

struct directory_part weft__directory_part(const struct directory_manifest *manifest, uint32_t index)
{
	const uint8_t *record = manifest->parts + index * PART_BYTES;
	struct directory_part part;

	WEFT_ASSERT(index < manifest->part_count);
	memcpy(&part.id, record, sizeof part.id);
	part.size_bytes = cache_get_le(record + sizeof part.id, 8);
	return part;
}

bool weft__directory_has_sparse_file(const struct directory_manifest *manifest)
{
	for (uint32_t i = 0; i < manifest->entry_count; i++)
		if (get32(manifest->entries + i * ENTRY_BYTES) & MODE_SPARSE)
			return true;
	return false;
}

struct directory_entry weft__directory_entry(const struct directory_manifest *manifest, uint32_t index)
{
	const uint8_t *record = manifest->entries + index * ENTRY_BYTES;
	struct directory_entry entry;

	WEFT_ASSERT(index < manifest->entry_count);
	entry = (struct directory_entry){.mode = get32(record) & ~MODE_SPARSE,
					 .is_sparse = get32(record) & MODE_SPARSE,
					 .path = manifest->strings + get32(record + 4),
					 .part = get32(record + 8),
					 .offset = get32(record + 12),
					 .size_bytes = cache_get_le(record + 16, 8)};
	if (S_ISLNK(entry.mode))
		entry.target = entry.path + strlen(entry.path) + 1;
	return entry;
}

/* Depth-first order: a slash sorts before every other character. */
static int compare_paths(const char *left, const char *right)
{
	while (*left && *left == *right) {
		left++;
		right++;
	}
	return (*left == '/' ? 1 : 2 * (uint8_t)*left) - (*right == '/' ? 1 : 2 * (uint8_t)*right);
}

/* ---- checking ---- */

/* Moves *at past a string that is neither empty nor too long. */
static bool skip_string(const struct directory_manifest *manifest, uint32_t *at)
{
	size_t room = manifest->strings_bytes - *at, len = strnlen(manifest->strings + *at, room);

	*at += (uint32_t)len + 1;
	return len > 0 && len < room && len <= WEFT_CACHE_DIRECTORY_PATH_MAX;
}

static bool is_valid_path(const char *path)
{
	for (unsigned int depth = 1; depth <= WEFT_CACHE_DIRECTORY_DEPTH_MAX; depth++) {
		size_t len = strcspn(path, "/");

		if (len > NAME_MAX || (len <= 2 && strspn(path, ".") == len))
			return false;
		if (!path[len])
			return true;
		path += len + 1;
	}
	return false;
}

/* In depth-first order, the parent is the previous entry or one of its ancestors. */
static bool has_parent(const struct directory_entry *previous, const char *path)
{
	const char *slash = strrchr(path, '/');
	size_t len = slash ? (size_t)(slash - path) : 0;

	return !slash || (strncmp(previous->path, path, len) == 0 &&
			  (previous->path[len] == '/' || (!previous->path[len] && S_ISDIR(previous->mode))));
}

static bool has_valid_content(const struct directory_manifest *manifest, const struct directory_entry *entry)
{
	uint64_t part_bytes;

	if (!entry->size_bytes)
		return !entry->part && !entry->offset && !entry->is_sparse;
	if (!S_ISREG(entry->mode) || entry->part >= manifest->part_count)
		return false;
	part_bytes = weft__directory_part(manifest, entry->part).size_bytes;
	if (entry->is_sparse)
		return !entry->offset && entry->size_bytes <= DIRECTORY_SPARSE_MAX_BYTES;
	if (entry->size_bytes >= DIRECTORY_LARGE_BYTES)
		return !entry->offset && entry->size_bytes == part_bytes;
	return entry->offset + entry->size_bytes <= part_bytes;
}

int weft__directory_check(const struct directory_manifest *manifest)
{
	struct directory_entry previous = {.path = ""};
	uint32_t at = 0;

	for (uint32_t i = 0; i < manifest->entry_count; i++) {
		const uint8_t *record = manifest->entries + i * ENTRY_BYTES;
		uint32_t type = get32(record) & ~(MODE_SPARSE | ACCESSPERMS);
		struct directory_entry entry;

		if (type != S_IFREG && type != S_IFDIR && type != S_IFLNK)
			return malformed("invalid mode");
		if (get32(record + 4) != at || !skip_string(manifest, &at) ||
		    (type == S_IFLNK && !skip_string(manifest, &at)))
			return malformed("invalid string");
		entry = weft__directory_entry(manifest, i);
		if (!is_valid_path(entry.path))
			return malformed("invalid path");
		if (compare_paths(previous.path, entry.path) >= 0)
			return malformed("paths are repeated or out of order");
		if (!has_parent(&previous, entry.path))
			return malformed("an entry's parent is not a directory");
		if (!has_valid_content(manifest, &entry))
			return malformed("a file lies outside its part");
		previous = entry;
	}
	return at == manifest->strings_bytes ? 0 : malformed("unused strings");
}

/* ---- looking up ---- */

static bool search(const struct directory_manifest *manifest, const char *path, uint32_t *index)
{
	for (uint32_t low = 0, high = manifest->entry_count; low < high;) {
		uint32_t middle = low + (high - low) / 2;
		int order = compare_paths(path, weft__directory_entry(manifest, middle).path);

		if (order == 0) {
			*index = middle;
			return true;
		}
		if (order < 0)
			high = middle;
		else
			low = middle + 1;
	}
	return false;
}

struct path_walk {
	char done[PATH_MAX]; /* has no links; empty for the root */
	char rest[2 * PATH_MAX];
	unsigned int link_count;
};

static void go_up(struct path_walk *walk)
{
	*(strrchr(walk->done, '/') ?: walk->done) = '\0';
}

/* Replaces the first len bytes of rest. */
static bool replace_head(struct path_walk *walk, size_t len, const char *text)
{
	size_t text_len = strlen(text), tail_bytes = strlen(walk->rest + len) + 1;

	if (text_len + tail_bytes > sizeof walk->rest)
		return false;
	memmove(walk->rest + text_len, walk->rest + len, tail_bytes);
	memcpy(walk->rest, text, text_len); /* NOLINT(bugprone-not-null-terminated-result): the tail ends it */
	return true;
}

/* Consumes one component of rest. */
static bool walk_step(const struct directory_manifest *manifest, struct path_walk *walk)
{
	size_t len = strcspn(walk->rest, "/"), done_len = strlen(walk->done), room = sizeof walk->done - done_len;
	struct directory_entry entry;
	uint32_t index;

	if (len <= 2 && strspn(walk->rest, ".") == len) {
		if (len == 2 && !done_len)
			return false;
		if (len == 2)
			go_up(walk);
		return replace_head(walk, len ?: 1, "");
	}
	if ((size_t)snprintf(walk->done + done_len, room, "%s%.*s", done_len ? "/" : "", (int)len, walk->rest) >=
		    room ||
	    !search(manifest, walk->done, &index))
		return false;
	entry = weft__directory_entry(manifest, index);
	if (!entry.target)
		return (S_ISDIR(entry.mode) || !walk->rest[len]) && replace_head(walk, len, "");
	go_up(walk);
	return *entry.target != '/' && ++walk->link_count <= LINKS_MAX && replace_head(walk, len, entry.target);
}

int weft__directory_resolve(const struct directory_manifest *manifest, const char *path, uint32_t *index)
{
	struct path_walk walk;
	bool is_found;

	walk.done[0] = walk.rest[0] = '\0';
	walk.link_count = 0;
	is_found = *path != '/' && replace_head(&walk, 0, path);
	while (is_found && *walk.rest)
		is_found = walk_step(manifest, &walk);
	if (is_found && search(manifest, walk.done, index))
		return 0;
	return weft_set_error(WEFT_ENOENT, "the cached directory has no entry \"%.300s\"", path);
}

/* ---- writing ---- */

uint8_t *weft__directory_encode(const struct directory_part *parts, uint32_t part_count,
				const struct directory_entry *entries, uint32_t entry_count, size_t *size_bytes)
{
	size_t tables_bytes = HEADER_BYTES + part_count * PART_BYTES + entry_count * ENTRY_BYTES, strings_bytes = 0;
	uint8_t *bytes, *record;
	char *strings, *next;

	for (uint32_t i = 0; i < entry_count; i++)
		strings_bytes += strlen(entries[i].path) + 1 + (entries[i].target ? strlen(entries[i].target) + 1 : 0);
	bytes = malloc(tables_bytes + strings_bytes);
	if (!bytes)
		return NULL;
	memcpy(bytes, magic, sizeof magic);
	cache_put_le(bytes + 8, DIRECTORY_VERSION, 4);
	cache_put_le(bytes + 12, part_count, 4);
	cache_put_le(bytes + 16, entry_count, 4);
	cache_put_le(bytes + 20, strings_bytes, 4);
	record = bytes + HEADER_BYTES;
	for (uint32_t i = 0; i < part_count; i++, record += PART_BYTES) {
		memcpy(record, &parts[i].id, sizeof parts[i].id);
		cache_put_le(record + sizeof parts[i].id, parts[i].size_bytes, 8);
	}
	next = strings = (char *)bytes + tables_bytes;
	for (uint32_t i = 0; i < entry_count; i++, record += ENTRY_BYTES) {
		cache_put_le(record, entries[i].mode | (entries[i].is_sparse ? MODE_SPARSE : 0), 4);
		cache_put_le(record + 4, (uint64_t)(next - strings), 4);
		cache_put_le(record + 8, entries[i].part, 4);
		cache_put_le(record + 12, entries[i].offset, 4);
		cache_put_le(record + 16, entries[i].size_bytes, 8);
		next = stpcpy(next, entries[i].path) + 1;
		if (entries[i].target)
			next = stpcpy(next, entries[i].target) + 1;
	}
	*size_bytes = tables_bytes + strings_bytes;
	return bytes;
}

/* ---- the part of a sparse file ---- */

static uint64_t data_bytes(const struct weft_cache_extent *extents, size_t count)
{
	uint64_t total_bytes = 0;

	for (size_t i = 0; i < count; i++)
		total_bytes += roundup(extents[i].len_bytes, DIRECTORY_EXTENT_ALIGNMENT);
	return total_bytes;
}

uint64_t weft__extents_part_bytes(const struct weft_cache_extent *extents, size_t count)
{
	return data_bytes(extents, count) + count * EXTENT_BYTES + 8;
}

void weft__extents_encode(const struct weft_cache_extent *extents, size_t count, uint8_t *part)
{
	uint8_t *record = part + data_bytes(extents, count);

	for (size_t i = 0; i < count; i++, record += EXTENT_BYTES) {
		cache_put_le(record, extents[i].offset, 8);
		cache_put_le(record + 8, extents[i].len_bytes, 8);
	}
	cache_put_le(record, count, 8);
}

int weft__extents_decode(const uint8_t *part, uint64_t part_bytes, uint64_t file_bytes, struct weft_cache_extent **out,
			 size_t *out_count)
{
	uint64_t count = part_bytes < 8 ? UINT64_MAX : cache_get_le(part + part_bytes - 8, 8), end = 0;
	struct weft_cache_extent *extents;
	bool is_valid = true;

	if (part_bytes >= 8 && count >> 32) /* the upper half is the version, 0 */
		return weft_set_error(WEFT_EVERSION, "a sparse file has a later format; upgrade weft");
	if (count > DIRECTORY_EXTENTS_MAX || count * EXTENT_BYTES + 8 > part_bytes)
		return malformed("invalid number of extents");
	extents = calloc(count + 1, sizeof *extents);
	if (!extents)
		return weft_set_error(WEFT_ENOMEM, "no memory for a sparse file");
	for (size_t i = 0; is_valid && i < count; i++) {
		const uint8_t *record = part + part_bytes - 8 - (count - i) * EXTENT_BYTES;

		extents[i] = (struct weft_cache_extent){cache_get_le(record, 8), cache_get_le(record + 8, 8)};
		is_valid = (extents[i].offset | end) % DIRECTORY_EXTENT_ALIGNMENT == 0 && extents[i].offset >= end &&
			   extents[i].offset < file_bytes && extents[i].len_bytes &&
			   extents[i].len_bytes <= file_bytes - extents[i].offset;
		end = extents[i].offset + extents[i].len_bytes;
	}
	if (!is_valid || weft__extents_part_bytes(extents, count) != part_bytes) {
		free(extents);
		return malformed("invalid extent");
	}
	*out = extents;
	*out_count = count;
	return 0;
}
