/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads, writes and hashes the files of blobs. The holder never maps them, because a failing disk would kill it with SIGBUS.
 */
#include "common/directory.h"
#include "holder/disk.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <unistd.h>
#include <weft_internal/disk_reserve.h>

#define WRITE_BEHIND_BYTES (2 * WEFT_BLOB_CHUNK_BYTES)

int weft__disk_damaged(void)
{
	return weft_set_error_static(WEFT_EPROTO, "its file is missing or does not match its id");
}

/* A pin or unpin may rename the file between two attempts. */
int weft__disk_open_blob(const struct cache_disk *disk, const struct weft_blob_id *id)
{
	for (int attempt = 0; attempt < 4; attempt++) {
		char name[DISK_NAME_BYTES];
		int fd = openat(disk->fd, attempt % 2 ? disk_unpinned_name(id, name) : disk_blob_name(id, name),
				O_RDONLY | O_CLOEXEC | O_NONBLOCK);

		if (fd >= 0)
			return fd;
		if (errno != ENOENT)
			return weft__cache_system_error("cannot open its file");
	}
	return weft__disk_damaged();
}

int weft__disk_pread(int fd, void *data, size_t len_bytes, uint64_t offset)
{
	for (size_t done = 0; done < len_bytes;) {
		ssize_t got = pread(fd, (char *)data + done, len_bytes - done, (off_t)(offset + done));

		if (got == 0)
			return weft__disk_damaged();
		if (got < 0 && errno != EINTR)
			return weft__cache_system_error("cannot read its file");
		done += got > 0 ? (size_t)got : 0;
	}
	return 0;
}

/* A write error is reported only once, so a later fsync would miss one that was ignored here. */
static bool write_behind(int fd, uint64_t offset, size_t len_bytes)
{
	return (sync_file_range(fd, (off_t)offset, (off_t)len_bytes, SYNC_FILE_RANGE_WRITE) == 0 &&
		(offset <= WRITE_BEHIND_BYTES ||
		 sync_file_range(fd, 0, (off_t)(offset - WRITE_BEHIND_BYTES), SYNC_FILE_RANGE_WAIT_BEFORE) == 0)) ||
	       errno == ENOSYS;
}

int weft__disk_pwrite(int fd, const void *data, size_t len_bytes, uint64_t offset)
{
	for (size_t done = 0; done < len_bytes;) {
		ssize_t written = pwrite(fd, (const char *)data + done, MIN(len_bytes - done, WEFT_BLOB_CHUNK_BYTES),
					 (off_t)(offset + done));

		if (written < 0 && errno == EINTR)
			continue;
		if (written < 0 || !write_behind(fd, offset + done, (size_t)written))
			return weft__cache_system_error("cannot write to the cache's directory");
		done += (size_t)written;
	}
	return 0;
}

int weft__disk_map_buffer(uint64_t size_bytes, uint8_t **out)
{
	void *data = mmap(NULL, size_bytes ?: 1, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE,
			  -1, 0);

	if (data == MAP_FAILED)
		return weft__holder_no_memory();
	(void)madvise(data, size_bytes, MADV_NOHUGEPAGE);
	(void)madvise(data, size_bytes, MADV_DONTDUMP);
	*out = data;
	return 0;
}

_Static_assert((WEFT_CACHE_DIRECTORY_PARTS_MAX + 1) * sizeof(struct directory_part) <= WEFT_BLOB_CHUNK_BYTES,
	       "the first chunk of a manifest lists all parts");

int weft__disk_copy_manifest(const uint8_t *chunk, uint64_t size_bytes, uint8_t **out)
{
	struct directory_manifest manifest;
	int rc;

	if (weft__directory_parse(chunk, size_bytes, &manifest) < 0)
		return 0;
	rc = weft__disk_map_buffer(size_bytes, out);
	if (rc == 0)
		memcpy(*out, chunk, cache_chunk_bytes(size_bytes, 0));
	return rc;
}

/* The source's space was reserved. A file system frees it late or cannot punch holes, so the copy may borrow that of the logs. */
static int move_part(const struct disk_scan *scan, const uint8_t *data, size_t len_bytes, uint64_t offset)
{
	(void)fallocate(scan->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)offset, (off_t)len_bytes);
	if (!disk_reserve_allows(scan->move_fd, len_bytes, DISK_WRITER_LOG))
		return weft_set_error(WEFT_ENOSPC, "the cache's directory has no space beside the reserve for Raft");
	return weft__disk_pwrite(scan->move_fd, data, len_bytes, offset);
}

int weft__disk_scan_part(const struct disk_scan *scan, uint64_t index)
{
	uint64_t offset = index * scan->part_bytes;
	size_t len_bytes = MIN(scan->size_bytes - offset, scan->part_bytes);
	uint8_t *buffer = scan->memory ? NULL : malloc(len_bytes),
		*data = scan->memory ? scan->memory + offset : buffer;
	int rc;

	if (!data)
		return weft__holder_no_memory();
	rc = weft__disk_pread(scan->fd, data, len_bytes, offset);
	if (rc == 0)
		rc = weft__cache_digest_chunks(data, len_bytes, &scan->digests[offset / WEFT_BLOB_CHUNK_BYTES]);
	if (rc == 0 && index == 0 && scan->manifest)
		rc = weft__disk_copy_manifest(data, scan->size_bytes, scan->manifest);
	if (rc == 0 && scan->move_fd >= 0)
		rc = move_part(scan, data, len_bytes, offset);
	free(buffer);
	return rc;
}

int weft__disk_scan_check(const struct disk_scan *scan, const struct weft_blob_id *id)
{
	struct weft_blob_id actual;
	int rc = weft__cache_id_of_digests(scan->size_bytes, scan->digests, &actual);

	return rc < 0 || cache_id_equal(&actual, id) ? rc : weft__disk_damaged();
}
