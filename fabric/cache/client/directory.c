/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reading a directory. It keeps the parts that it has mapped, so they stay readable whatever is evicted or removed.
 */
#include "common/directory.h"
#include "client/client.h"
#include "client/sparse.h"

#include <stdlib.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/opts.h>

#define QUIET_NS UINT64_C(500000000) /* mapping takes longer only if the parts are loaded from disk */

struct weft_cache_directory {
	const struct weft_blob *blob;
	struct directory_manifest manifest;
	struct weft_cache *cache;
	const struct weft_blob **parts;   /* each NULL until it is mapped */
	struct sparse_file *sparse_files; /* by part */
	uint32_t *first_links;            /* by entry: the first with the same inode */
};

bool weft_blob_is_directory(const struct weft_blob *blob)
{
	return weft__directory_has_magic(blob->data, blob->size_bytes);
}

int weft__client_fetch_parts(struct weft_cache *cache, const struct weft_blob_id *id,
			     const struct weft_cache_get_opts *opts, uint64_t deadline_ns)
{
	struct cache_call call = {.request = {.type = CACHE_GET,
					      .id = *id,
					      .flags = CACHE_F_DIRECTORY | (opts->local_only ? CACHE_F_LOCAL : 0)},
				  .repeatable = true,
				  .on_progress = opts->on_progress,
				  .user = opts->user};
	int rc = weft__client_call(cache, &call, deadline_ns);

	if (rc < 0)
		return rc;
	close(call.fd);
	pthread_mutex_lock(&cache->lock);
	if (call.generation == cache->generation)
		weft__client_notify(cache, CACHE_RELEASE, call.request.tag, 0);
	pthread_mutex_unlock(&cache->lock);
	if (call.reply.flags & CACHE_F_DIRECTORY)
		return 0;
	return weft_set_error(WEFT_EVERSION, "the cache's holder is too old for directories; restart it");
}

static int map_part(struct weft_cache_directory *directory, uint32_t index, const struct weft_cache_get_opts *opts,
		    uint64_t deadline_ns)
{
	struct directory_part part = weft__directory_part(&directory->manifest, index);
	const struct weft_blob *blob = NULL;
	int rc;

	if (directory->parts[index])
		return 0;
	rc = weft__client_get(directory->cache, &part.id, opts, CACHE_F_PART, deadline_ns, &blob);
	if (!blob)
		return weft_set_error(-rc, "cannot map part %u of the directory's %u: %s", index + 1,
				      directory->manifest.part_count, weft_last_error());
	if (blob->size_bytes != part.size_bytes) {
		weft_blob_release(blob);
		return weft_set_error(WEFT_EPROTO, "the directory's manifest has the wrong size for a part");
	}
	directory->parts[index] = blob;
	return 0;
}

static int map_if_sparse(struct weft_cache_directory *directory, struct directory_entry entry)
{
	struct sparse_file *file = &directory->sparse_files[entry.part];

	if (entry.is_sparse && !file->data) {
		int rc = weft__sparse_map(directory->parts[entry.part], entry.size_bytes, file);

		if (rc < 0) { /* or a later call would read zeros */
			weft__sparse_unmap(file);
			memset(file, 0, sizeof *file);
		}
		return rc;
	}
	if (entry.is_sparse && file->size_bytes != entry.size_bytes)
		return weft_set_error(WEFT_EPROTO, "the directory's manifest has two sizes for a sparse file");
	return 0;
}

struct tree_progress {
	const struct weft_cache_get_opts *opts;
	uint64_t done_bytes, total_bytes; /* of whole parts */
};

static void report_progress(uint64_t done_bytes, uint64_t total_bytes, void *user)
{
	const struct tree_progress *progress = user;

	(void)total_bytes;
	if (progress->opts->on_progress)
		progress->opts->on_progress(progress->done_bytes + done_bytes, progress->total_bytes,
					    progress->opts->user);
}

static int map_all(struct weft_cache_directory *directory, const struct weft_cache_get_opts *given,
		   uint64_t deadline_ns)
{
	const struct directory_manifest *manifest = &directory->manifest;
	struct tree_progress progress = {.opts = given};
	const struct weft_cache_get_opts opts = {.size = sizeof opts,
						 .local_only = given->local_only,
						 .on_progress = report_progress,
						 .user = &progress};
	int rc = weft__client_fetch_parts(directory->cache, &directory->blob->id, given, deadline_ns);
	uint64_t quiet_until_ns = weft_clock_now(weft_clock_real()) + QUIET_NS;

	for (uint32_t i = 0; i < manifest->part_count; i++)
		progress.total_bytes += weft__directory_part(manifest, i).size_bytes;
	for (uint32_t i = 0; rc == 0 && i < manifest->part_count; i++) {
		rc = map_part(directory, i, &opts, deadline_ns);
		progress.done_bytes += weft__directory_part(manifest, i).size_bytes;
		if (rc == 0 && weft_clock_now(weft_clock_real()) > quiet_until_ns)
			report_progress(0, 0, &progress);
	}
	for (uint32_t i = 0; rc == 0 && i < manifest->entry_count; i++)
		rc = map_if_sparse(directory, weft__directory_entry(manifest, i));
	return rc;
}

struct file_place {
	uint32_t part, offset, mode, is_sparse;
	uint64_t size_bytes, index;
};

static int compare_places(const void *a, const void *b)
{
	const struct file_place *left = a, *right = b;

	return memcmp(a, b, offsetof(struct file_place, index))
		       ?: (left->index > right->index) - (left->index < right->index);
}

/* Hard links are files with the same place in the same part. */
static int find_hard_links(struct weft_cache_directory *directory)
{
	uint32_t entry_count = directory->manifest.entry_count, count = 0;
	struct file_place *places = calloc(entry_count + 1, sizeof *places);
	uint64_t *next_offsets = calloc(directory->manifest.part_count + 1, sizeof *next_offsets);
	bool may_repeat = false;

	directory->first_links = calloc(entry_count + 1, sizeof *directory->first_links);
	if (!places || !next_offsets || !directory->first_links) {
		free(next_offsets);
		free(places);
		return weft__client_no_memory();
	}
	for (uint32_t i = 0; i < entry_count; i++) {
		struct directory_entry entry = weft__directory_entry(&directory->manifest, i);

		directory->first_links[i] = i;
		if (entry.size_bytes) { /* without hard links, the offsets in a part only grow */
			may_repeat |= entry.offset < next_offsets[entry.part];
			next_offsets[entry.part] = (uint64_t)entry.offset + 1;
			places[count++] = (struct file_place){entry.part,      entry.offset,     entry.mode,
							      entry.is_sparse, entry.size_bytes, i};
		}
	}
	free(next_offsets);
	count = may_repeat ? count : 0;
	qsort(places, count, sizeof *places, compare_places);
	for (uint32_t i = 1; i < count; i++)
		if (memcmp(&places[i], &places[i - 1], offsetof(struct file_place, index)) == 0)
			directory->first_links[places[i].index] = directory->first_links[places[i - 1].index];
	free(places);
	return 0;
}

int weft_cache_directory_open_lazy(struct weft_cache *cache, const struct weft_blob_id *id,
				   const struct weft_cache_get_opts *given, uint64_t deadline_ns,
				   struct weft_cache_directory **out)
{
	struct weft_cache_directory *directory;
	struct weft_cache_get_opts opts;
	int rc = WEFT_OPTS_TAKE(weft_cache_get_opts, &opts, given);

	if (rc < 0)
		return rc;
	directory = calloc(1, sizeof *directory);
	if (!directory)
		return weft__client_no_memory();
	directory->cache = cache;
	opts.as_file = false;
	rc = weft_cache_get(cache, id, &opts, deadline_ns, &directory->blob);
	if (rc == 0)
		rc = weft__directory_parse(directory->blob->data, directory->blob->size_bytes, &directory->manifest);
	if (rc == 0)
		rc = weft__directory_check(&directory->manifest);
	if (rc == 0) {
		directory->parts = calloc(directory->manifest.part_count + 1, sizeof(const struct weft_blob *));
		directory->sparse_files = calloc(directory->manifest.part_count + 1, sizeof *directory->sparse_files);
		rc = directory->parts && directory->sparse_files ? find_hard_links(directory)
								 : weft__client_no_memory();
	}
	if (rc < 0)
		weft_cache_directory_close(&directory);
	else
		*out = directory;
	return rc;
}

int weft_cache_directory_open(struct weft_cache *cache, const struct weft_blob_id *id,
			      const struct weft_cache_get_opts *given, uint64_t deadline_ns,
			      struct weft_cache_directory **out)
{
	struct weft_cache_directory *directory = NULL;
	struct weft_cache_get_opts opts;
	int rc = WEFT_OPTS_TAKE(weft_cache_get_opts, &opts, given);

	if (rc == 0)
		rc = weft_cache_directory_open_lazy(cache, id, &opts, deadline_ns, &directory);
	if (directory)
		rc = map_all(directory, &opts, deadline_ns);
	if (rc < 0)
		weft_cache_directory_close(&directory);
	else
		*out = directory;
	return rc;
}

int weft_cache_directory_fetch(struct weft_cache_directory *directory, const char *path,
			       const struct weft_cache_get_opts *opts, uint64_t deadline_ns)
{
	struct directory_entry entry;
	uint32_t index = 0;
	int rc = weft__directory_resolve(&directory->manifest, path, &index);

	if (rc < 0)
		return rc;
	entry = weft__directory_entry(&directory->manifest, index);
	return entry.size_bytes ? map_part(directory, entry.part, opts, deadline_ns) ?: map_if_sparse(directory, entry)
				: 0;
}

void weft_cache_directory_close(struct weft_cache_directory **handle)
{
	struct weft_cache_directory *directory = *handle;

	if (!directory)
		return;
	for (uint32_t i = 0; directory->sparse_files && i < directory->manifest.part_count; i++)
		weft__sparse_unmap(&directory->sparse_files[i]);
	for (uint32_t i = 0; directory->parts && i < directory->manifest.part_count; i++)
		if (directory->parts[i])
			weft_blob_release(directory->parts[i]);
	if (directory->blob)
		weft_blob_release(directory->blob);
	free(directory->first_links);
	free(directory->sparse_files);
	free(directory->parts);
	free(directory);
	*handle = NULL;
}

size_t weft_cache_directory_count(const struct weft_cache_directory *directory)
{
	return directory->manifest.entry_count;
}

static bool is_mapped(const struct weft_cache_directory *directory, const struct directory_entry *entry)
{
	const struct sparse_file *file = &directory->sparse_files[entry->part];

	return entry->is_sparse ? file->data && file->size_bytes == entry->size_bytes
				: directory->parts[entry->part] != NULL;
}

int weft_cache_directory_entry(const struct weft_cache_directory *directory, size_t index, struct weft_cache_entry *out,
			       size_t size)
{
	struct directory_entry stored;
	struct weft_cache_entry entry;

	if (index >= directory->manifest.entry_count)
		return weft_set_error(WEFT_ERANGE, "the directory has only %u entries",
				      directory->manifest.entry_count);
	stored = weft__directory_entry(&directory->manifest, (uint32_t)index);
	entry = (struct weft_cache_entry){.path = stored.path,
					  .target = stored.target,
					  .data = S_ISREG(stored.mode) ? "" : NULL,
					  .size_bytes = stored.size_bytes,
					  .mode = stored.mode,
					  .fd = -1};
	if (stored.size_bytes && !is_mapped(directory, &stored)) {
		entry.data = NULL;
	} else if (stored.is_sparse) {
		entry.data = directory->sparse_files[stored.part].data;
		entry.extents = directory->sparse_files[stored.part].extents;
		entry.extent_count = directory->sparse_files[stored.part].extent_count;
		if (size > offsetof(struct weft_cache_entry, fd) &&
		    size <= offsetof(struct weft_cache_entry, hard_link)) {
			entry.fd = weft__sparse_fd(&directory->sparse_files[stored.part]); /* 0.2 promises one */
			if (entry.fd < 0)
				return entry.fd;
		}
	} else if (stored.size_bytes) {
		entry.data = (const char *)directory->parts[stored.part]->data + stored.offset;
		if (stored.size_bytes >= DIRECTORY_LARGE_BYTES)
			entry.fd = weft_blob_fd(directory->parts[stored.part]);
	}
	if (directory->first_links[index] != index)
		entry.hard_link = weft__directory_entry(&directory->manifest, directory->first_links[index]).path;
	memset(out, 0, size);
	memcpy(out, &entry, MIN(size, sizeof entry));
	return 0;
}

int weft_cache_directory_find(const struct weft_cache_directory *directory, const char *path,
			      struct weft_cache_entry *out, size_t size)
{
	uint32_t index;
	int rc = weft__directory_resolve(&directory->manifest, path, &index);

	return rc < 0 ? rc : weft_cache_directory_entry(directory, index, out, size);
}
