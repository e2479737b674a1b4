/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reading a directory. It keeps all its parts mapped, so it stays whole whatever is evicted or removed.
 */
#include "common/directory.h"
#include "client/client.h"
#include "client/sparse.h"

#include <stdlib.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/opts.h>

struct weft_cache_directory {
	const struct weft_blob *blob;
	struct directory_manifest manifest;
	uint32_t mapped_count;
	const struct weft_blob **parts;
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

static int map_parts(struct weft_cache *cache, struct weft_cache_directory *directory, bool local_only,
		     uint64_t deadline_ns)
{
	const struct weft_cache_get_opts opts = {.size = sizeof opts, .local_only = local_only};

	directory->parts = calloc(directory->manifest.part_count + 1, sizeof(const struct weft_blob *));
	if (!directory->parts)
		return weft__client_no_memory();
	for (uint32_t i = 0; i < directory->manifest.part_count; i++) {
		struct directory_part part = weft__directory_part(&directory->manifest, i);
		int rc = weft_cache_get(cache, &part.id, &opts, deadline_ns, &directory->parts[i]);

		if (rc < 0)
			return weft_set_error(-rc, "cannot map part %u of the directory's %u: %s", i + 1,
					      directory->manifest.part_count, weft_last_error());
		directory->mapped_count++;
		if (directory->parts[i]->size_bytes != part.size_bytes)
			return weft_set_error(WEFT_EPROTO, "the directory's manifest has the wrong size for a part");
	}
	return 0;
}

static int map_sparse_files(struct weft_cache_directory *directory)
{
	int rc = 0;

	directory->sparse_files = calloc(directory->manifest.part_count + 1, sizeof *directory->sparse_files);
	if (!directory->sparse_files)
		return weft__client_no_memory();
	for (uint32_t i = 0; rc == 0 && i < directory->manifest.entry_count; i++) {
		struct directory_entry entry = weft__directory_entry(&directory->manifest, i);
		struct sparse_file *file = &directory->sparse_files[entry.part];

		if (entry.is_sparse && !file->data)
			rc = weft__sparse_map(directory->parts[entry.part], entry.size_bytes, file);
		else if (entry.is_sparse && file->size_bytes != entry.size_bytes)
			rc = weft_set_error(WEFT_EPROTO, "the directory's manifest has two sizes for a sparse file");
	}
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

int weft_cache_directory_open(struct weft_cache *cache, const struct weft_blob_id *id,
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
	opts.as_file = false;
	rc = weft_cache_get(cache, id, &opts, deadline_ns, &directory->blob);
	if (rc == 0)
		rc = weft__directory_parse(directory->blob->data, directory->blob->size_bytes, &directory->manifest);
	if (rc == 0)
		rc = weft__directory_check(&directory->manifest);
	if (rc == 0)
		rc = weft__client_fetch_parts(cache, id, &opts, deadline_ns);
	if (rc == 0)
		rc = map_parts(cache, directory, opts.local_only, deadline_ns);
	if (rc == 0)
		rc = map_sparse_files(directory) ?: find_hard_links(directory);
	if (rc < 0)
		weft_cache_directory_close(&directory);
	else
		*out = directory;
	return rc;
}

void weft_cache_directory_close(struct weft_cache_directory **handle)
{
	struct weft_cache_directory *directory = *handle;

	if (!directory)
		return;
	for (uint32_t i = 0; directory->sparse_files && i < directory->mapped_count; i++)
		weft__sparse_unmap(&directory->sparse_files[i]);
	for (uint32_t i = 0; i < directory->mapped_count; i++)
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
	if (stored.is_sparse) {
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
