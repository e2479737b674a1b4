/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Storing a directory. The scan gives all sizes, so the parts are laid out and the limits checked before anything is evicted.
 * Each large file becomes a blob. Several threads read the other files straight into packs.
 */
#include "client/client.h"
#include "client/source_tree.h"
#include "client/sparse.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/param.h>
#include <unistd.h>
#include <weft/hash.h>
#include <weft/opts.h>
#include <weft_internal/parallel.h>

#define PACK_MEAN_BYTES (UINT64_C(2) << 20)
#define PACK_MAX_BYTES (UINT64_C(8) << 20)
#define PACK_ALIGNMENT 64 /* like a blob's data */

struct tree_writer {
	struct weft_cache *cache;
	struct weft_cache_put_opts opts, part_opts;
	struct source_tree tree;
	bool keeps_holes;
	uint32_t part_flags;
	uint64_t total_bytes;
	atomic_uint_fast64_t done_bytes;

	struct directory_part parts[WEFT_CACHE_DIRECTORY_PARTS_MAX];
	struct {
		uint32_t first, last;         /* entries; a pack's files lie among others */
		const struct weft_blob *blob; /* mapped, so that later parts do not evict it */
	} contents[WEFT_CACHE_DIRECTORY_PARTS_MAX];
	uint32_t part_count;
};

/* ---- layout ---- */

static int add_part(struct tree_writer *writer, uint32_t entry, uint32_t *index)
{
	if (writer->part_count == WEFT_CACHE_DIRECTORY_PARTS_MAX)
		return weft__source_too_large(&writer->tree, WEFT_CACHE_DIRECTORY_PARTS_MAX,
					      "large files and packs of small ones");
	*index = writer->part_count++;
	writer->contents[*index].first = entry;
	return 0;
}

/* Depends on this file alone, so a change elsewhere in the tree leaves most packs as they are. */
static bool ends_pack(const struct directory_entry *entry)
{
	static const uint64_t key[2];

	return weft_siphash(key, entry->path, strlen(entry->path)) % PACK_MEAN_BYTES < entry->size_bytes;
}

/* Stored hard links make the id depend on more than the content, so they are kept only where copies would cost much. */
static void choose_hard_links(struct source_tree *tree)
{
	uint64_t first_bytes = 0, further_bytes = 0;

	for (uint32_t i = 0; i < tree->count; i++) {
		uint64_t size_bytes = tree->entries[i].size_bytes;

		if (tree->files[i].first_copy != i)
			further_bytes += size_bytes;
		else if (!tree->files[i].has_holes || size_bytes < DIRECTORY_LARGE_BYTES)
			first_bytes += size_bytes;
	}
	for (uint32_t i = 0; tree->opts->compact && further_bytes >= first_bytes / 2 && i < tree->count; i++)
		tree->files[i].first_link = tree->files[i].first_copy;
}

static int lay_out(struct tree_writer *writer)
{
	uint64_t pack_bytes = 0;
	uint32_t pack = 0;

	choose_hard_links(&writer->tree);
	for (uint32_t i = 0; i < writer->tree.count; i++) {
		struct directory_entry *entry = &writer->tree.entries[i];
		bool is_large = entry->size_bytes >= DIRECTORY_LARGE_BYTES;

		if (!entry->size_bytes || writer->tree.files[i].first_link != i)
			continue;
		writer->total_bytes += entry->size_bytes;
		if ((is_large || !pack_bytes) && add_part(writer, i, is_large ? &entry->part : &pack) < 0)
			return -WEFT_ERANGE;
		if (is_large)
			continue;
		entry->part = pack;
		entry->offset = (uint32_t)roundup(pack_bytes, PACK_ALIGNMENT);
		writer->contents[pack].last = i;
		writer->parts[pack].size_bytes = pack_bytes = entry->offset + entry->size_bytes;
		if (ends_pack(entry) || pack_bytes + DIRECTORY_LARGE_BYTES > PACK_MAX_BYTES)
			pack_bytes = 0;
	}
	return 0;
}

static void copy_hard_links(struct source_tree *tree)
{
	for (uint32_t i = 0; i < tree->count; i++) {
		const struct directory_entry *first = &tree->entries[tree->files[i].first_link];

		tree->entries[i].part = first->part;
		tree->entries[i].offset = first->offset;
		tree->entries[i].is_sparse = first->is_sparse;
	}
}

/* ---- parts ---- */

/* done_bytes are of the current file. */
static void report_progress(uint64_t done_bytes, uint64_t total_bytes, void *user)
{
	struct tree_writer *writer = user;

	(void)total_bytes;
	done_bytes += atomic_load_explicit(&writer->done_bytes, memory_order_relaxed);
	if (writer->opts.on_progress)
		writer->opts.on_progress(MIN(done_bytes, writer->total_bytes), writer->total_bytes, writer->opts.user);
}

static int hold_part(struct tree_writer *writer, size_t index)
{
	const struct weft_cache_get_opts opts = {.size = sizeof opts, .local_only = true};
	int rc = weft_cache_get(writer->cache, &writer->parts[index].id, &opts, writer->tree.deadline_ns,
				&writer->contents[index].blob);

	weft__retention_end(writer->cache, &writer->parts[index].id);
	if (rc == -WEFT_ENOENT)
		return weft_set_error(WEFT_ENOSPC, "other puts have evicted a part of %.200s; try again",
				      writer->tree.root);
	if (rc == 0)
		writer->parts[index].size_bytes = writer->contents[index].blob->size_bytes;
	return rc;
}

static int read_small(const struct tree_writer *writer, struct source_cursor *cursor, uint32_t index, uint8_t *data)
{
	uint64_t size_bytes = writer->tree.entries[index].size_bytes;
	int fd = weft__source_open(&writer->tree, cursor, index);
	ssize_t got, more = 0;

	if (fd < 0)
		return fd;
	got = read(fd, data, size_bytes);
	got = MAX(got, 0);
	if ((uint64_t)got < size_bytes)
		more = weft__client_read(fd, data + got, size_bytes - (uint64_t)got, writer->tree.deadline_ns);
	close(fd);
	if (more < 0)
		return (int)more;
	return (uint64_t)(got + more) == size_bytes ? 0 : weft__file_changed();
}

static int fill_pack(struct tree_writer *writer, size_t pack, bool is_caller, uint8_t *data)
{
	struct source_cursor cursor = {0};
	int rc = 0;

	for (uint32_t i = writer->contents[pack].first; rc == 0 && i <= writer->contents[pack].last; i++) {
		const struct directory_entry *entry = &writer->tree.entries[i];

		if (!entry->size_bytes || entry->part != pack || writer->tree.files[i].first_link != i)
			continue;
		rc = read_small(writer, &cursor, i, data + entry->offset);
		if (rc < 0)
			weft__source_blame(&writer->tree, entry->path, rc);
		atomic_fetch_add_explicit(&writer->done_bytes, entry->size_bytes, memory_order_relaxed);
		if (is_caller)
			report_progress(0, 0, writer);
	}
	weft__source_cursor_close(&cursor);
	return rc;
}

static bool is_large(const struct tree_writer *writer, size_t part)
{
	return writer->tree.entries[writer->contents[part].first].size_bytes >= DIRECTORY_LARGE_BYTES;
}

static int store_pack(size_t index, bool is_caller, void *user)
{
	struct tree_writer *writer = user;
	struct directory_part *part = &writer->parts[index];
	uint64_t deadline_ns = writer->tree.deadline_ns;
	struct weft_cache_put_opts opts = writer->part_opts;
	struct weft_blob_writer *blob = NULL;
	int rc;

	if (is_large(writer, index))
		return 0;
	opts.on_progress = NULL;
	if (part->size_bytes <= CACHE_SMALL_BYTES) {
		uint8_t *data = calloc(1, part->size_bytes);

		rc = data ? fill_pack(writer, index, is_caller, data) : weft__client_no_memory();
		if (rc == 0)
			rc = weft__client_put(writer->cache, data, part->size_bytes, &opts, writer->part_flags,
					      deadline_ns, &part->id);
		free(data);
	} else {
		rc = weft__client_reserve(writer->cache, part->size_bytes, &opts, writer->part_flags | CACHE_F_COPIED,
					  deadline_ns, &blob);
		if (rc == 0)
			rc = fill_pack(writer, index, is_caller, weft_blob_writer_data(blob));
		if (rc == 0)
			rc = weft_blob_writer_seal(&blob, part->size_bytes, deadline_ns, &part->id);
		weft_blob_writer_abort(&blob);
	}
	return rc ?: hold_part(writer, index);
}

static int store_large(struct tree_writer *writer, uint32_t part)
{
	uint32_t index = writer->contents[part].first;
	const struct source_file *file = &writer->tree.files[index];
	struct directory_entry *entry = &writer->tree.entries[index];
	struct weft_blob_id *id = &writer->parts[part].id;
	uint64_t deadline_ns = writer->tree.deadline_ns;
	struct source_cursor cursor = {0};
	int fd = weft__source_open(&writer->tree, &cursor, index), rc = fd < 0 ? fd : 1;

	weft__source_cursor_close(&cursor);
	if (rc > 0 && file->has_holes && writer->keeps_holes)
		rc = weft__sparse_put(writer->cache, fd, &file->version, &writer->part_opts, deadline_ns, id);
	entry->is_sparse = rc == 0;
	if (rc > 0)
		rc = weft__client_put_fd(writer->cache, fd, &writer->part_opts, writer->part_flags, deadline_ns, id);
	if (fd >= 0)
		close(fd);
	atomic_fetch_add_explicit(&writer->done_bytes, entry->size_bytes, memory_order_relaxed);
	return rc < 0 ? weft__source_blame(&writer->tree, entry->path, rc) : hold_part(writer, part);
}

/* A further name of a large file needs no second read, and no room for a second copy. */
static void repeat_large(struct tree_writer *writer, uint32_t part)
{
	uint32_t index = writer->contents[part].first;
	struct directory_entry *entry = &writer->tree.entries[index];
	const struct directory_entry *first = &writer->tree.entries[writer->tree.files[index].first_copy];

	writer->parts[part] = writer->parts[first->part];
	entry->is_sparse = first->is_sparse;
	atomic_fetch_add_explicit(&writer->done_bytes, entry->size_bytes, memory_order_relaxed);
}

static int store_manifest(struct tree_writer *writer, struct weft_blob_id *out)
{
	const struct weft_cache_get_opts local = {.size = sizeof local, .local_only = true};
	struct weft_cache_put_opts opts = writer->opts;
	struct directory_manifest manifest;
	struct weft_blob_id id;
	size_t size_bytes;
	uint8_t *bytes = weft__directory_encode(writer->parts, writer->part_count, writer->tree.entries,
						writer->tree.count, &size_bytes);
	int rc = bytes ? weft__directory_parse(bytes, size_bytes, &manifest) : weft__client_no_memory();

	opts.on_progress = NULL;
	if (rc == 0) /* some file systems allow longer names */
		rc = weft__directory_check(&manifest);
	if (rc == 0)
		rc = weft__client_put(writer->cache, bytes, size_bytes, &opts, CACHE_F_RETAIN, writer->tree.deadline_ns,
				      &id);
	free(bytes);
	if (rc < 0)
		return rc;
	/* An older holder has pinned only the manifest. */
	rc = weft__client_fetch_parts(writer->cache, &id, &local, writer->tree.deadline_ns);
	weft__retention_end(writer->cache, &id);
	if (rc == 0)
		*out = id;
	return rc;
}

/* Asks the hosts only if the tree has a sparse file. */
static int check_holes(struct tree_writer *writer)
{
	for (uint32_t i = 0; writer->opts.compact && i < writer->part_count; i++) {
		if (is_large(writer, i) && writer->tree.files[writer->contents[i].first].has_holes) {
			int rc = weft__sparse_is_supported(writer->cache, writer->tree.deadline_ns);

			writer->keeps_holes = rc > 0;
			return MIN(rc, 0);
		}
	}
	return 0;
}

/* Only a hint for the holder, so an error does not fail the put. */
static bool exceeds_budget(const struct tree_writer *writer)
{
	struct weft_cache_stats stats;

	return writer->part_count > 1 &&
	       weft_cache_describe(writer->cache, writer->tree.deadline_ns, &stats, sizeof stats) == 0 &&
	       writer->total_bytes > stats.budget_bytes;
}

static int store_tree(struct tree_writer *writer, struct weft_blob_id *out)
{
	int rc = weft__source_scan(&writer->tree) ?: lay_out(writer) ?: check_holes(writer);

	writer->part_flags = CACHE_F_PART | CACHE_F_RETAIN | (rc == 0 && exceeds_budget(writer) ? CACHE_F_OVERFLOW : 0);
	writer->part_opts = writer->opts;
	writer->part_opts.pin = false; /* the manifest's pin covers them */
	writer->part_opts.on_progress = report_progress;
	writer->part_opts.user = writer;
	if (rc == 0)
		rc = parallel_for_threads(writer->part_count, 2, store_pack,
					  writer); /* each waits while its pack is hashed */
	for (uint32_t i = 0; rc == 0 && i < writer->part_count; i++) {
		uint32_t entry = writer->contents[i].first;

		if (is_large(writer, i) && writer->tree.files[entry].first_copy == entry)
			rc = store_large(writer, i);
		else if (is_large(writer, i))
			repeat_large(writer, i);
	}
	if (rc == 0) {
		report_progress(0, 0, writer);
		copy_hard_links(&writer->tree);
		rc = weft__source_verify(&writer->tree) ?: store_manifest(writer, out);
	}
	for (uint32_t i = 0; i < writer->part_count; i++)
		if (writer->contents[i].blob)
			weft_blob_release(writer->contents[i].blob);
	weft__source_close(&writer->tree);
	return rc;
}

int weft_cache_put_directory(struct weft_cache *cache, const char *path, const struct weft_cache_put_opts *opts,
			     uint64_t deadline_ns, struct weft_blob_id *out)
{
	struct tree_writer *writer = calloc(1, sizeof *writer);
	int rc;

	if (!writer)
		return weft__client_no_memory();
	writer->cache = cache;
	writer->tree = (struct source_tree){.root = path, .opts = &writer->opts, .deadline_ns = deadline_ns};
	rc = WEFT_OPTS_TAKE(weft_cache_put_opts, &writer->opts, opts) ?: store_tree(writer, out);
	free(writer);
	return rc;
}
