/* SPDX-License-Identifier: Apache-2.0 */
#include "client/sparse.h"

#include "client/client.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <time.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/os.h>

#define VERSION_POLLS 9 /* with pauses that double from 1 ms */

int weft__sparse_is_supported(struct weft_cache *cache, uint64_t deadline_ns)
{
	for (int i = 0; i <= VERSION_POLLS; i++) {
		struct cache_call call = {.request = {.type = CACHE_STATS, .flags = CACHE_F_ALL}, .repeatable = true};
		struct cache_stats_record record = {0};
		int rc = weft__client_call(cache, &call, deadline_ns);

		if (rc < 0)
			return rc;
		memcpy(&record, call.text, MIN(sizeof record, call.text_bytes));
		if (!record.type_count || record.older_host_count)
			break;
		if (!record.unknown_host_count)
			return 1;
		nanosleep(&(struct timespec){.tv_nsec = 1000000L << i}, NULL);
	}
	weft_log(WEFT_LOG_WARN, "fallback",
		 "sparse files take their full size: a host is older than 0.3 or does not answer");
	return 0;
}

/* Rounds extents out to the alignment. Returns their number, or more than the maximum if there are too many or it fails. */
static size_t find_extents(int fd, uint64_t size_bytes, uint64_t alignment, struct weft_cache_extent *extents)
{
	size_t count = 0;

	for (uint64_t end = 0; end < size_bytes;) {
		off_t data = lseek(fd, (off_t)end, SEEK_DATA), hole = data < 0 ? -1 : lseek(fd, data, SEEK_HOLE);
		uint64_t start = (uint64_t)data / alignment * alignment;

		if ((data < 0 && errno == ENXIO) || (data >= 0 && start >= size_bytes))
			break;
		if (hole <= data || (start != end && count == DIRECTORY_EXTENTS_MAX))
			return DIRECTORY_EXTENTS_MAX + 1;
		if (!count || start != end)
			extents[count++].offset = start;
		end = roundup((uint64_t)hole, alignment);
		extents[count - 1].len_bytes = MIN(end, size_bytes) - extents[count - 1].offset;
	}
	return count;
}

static int read_extent(int fd, const struct file_version *version, struct weft_cache_extent extent, uint8_t *data,
		       uint64_t deadline_ns)
{
	ssize_t got = lseek(fd, (off_t)extent.offset, SEEK_SET) < 0
			      ? weft__cache_system_error("cannot read the input")
			      : weft__client_read(fd, data, extent.len_bytes, deadline_ns);

	if (got < 0)
		return (int)got;
	if ((uint64_t)got != extent.len_bytes)
		return weft__file_changed();
	return weft__file_compare(fd, version, extent.offset, data, extent.len_bytes);
}

int weft__sparse_put(struct weft_cache *cache, int fd, const struct file_version *version,
		     const struct weft_cache_put_opts *opts, uint64_t deadline_ns, struct weft_blob_id *out)
{
	struct weft_cache_extent *extents = calloc(DIRECTORY_EXTENTS_MAX, sizeof *extents);
	uint64_t size_bytes = version->size_bytes, part_bytes, done = 0;
	size_t count = DIRECTORY_EXTENTS_MAX + 1;
	struct weft_blob_writer *writer = NULL;
	int rc = 1;

	if (!extents)
		return weft__client_no_memory();
	for (uint64_t alignment = DIRECTORY_EXTENT_ALIGNMENT; count > DIRECTORY_EXTENTS_MAX && alignment < size_bytes;
	     alignment *= 2)
		count = find_extents(fd, size_bytes, alignment, extents);
	part_bytes = count > DIRECTORY_EXTENTS_MAX ? UINT64_MAX : weft__extents_part_bytes(extents, count);
	if (part_bytes <= size_bytes / 2 && size_bytes <= DIRECTORY_SPARSE_MAX_BYTES)
		rc = weft__client_reserve(cache, part_bytes, opts, CACHE_F_PART | CACHE_F_RETAIN | CACHE_F_COPIED,
					  deadline_ns, &writer);
	for (size_t i = 0; rc == 0 && i < count; i++) {
		rc = read_extent(fd, version, extents[i], (uint8_t *)weft_blob_writer_data(writer) + done, deadline_ns);
		done += extents[i].len_bytes;
		opts->on_progress(extents[i].offset + extents[i].len_bytes, size_bytes, opts->user);
	}
	if (rc == 0) {
		weft__extents_encode(extents, count, weft_blob_writer_data(writer));
		rc = weft_blob_writer_seal(&writer, part_bytes, deadline_ns, out);
	}
	weft_blob_writer_abort(&writer);
	free(extents);
	(void)lseek(fd, 0, SEEK_SET);
	return rc;
}

int weft__sparse_map(const struct weft_blob *part, uint64_t size_bytes, struct sparse_file *out)
{
	int rc = weft__extents_decode(part->data, part->size_bytes, size_bytes, &out->extents, &out->extent_count);
	uint64_t done = 0;
	void *data;

	if (rc < 0)
		return rc;
	data = mmap(NULL, size_bytes, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
	if (data == MAP_FAILED)
		return weft__cache_system_error("cannot map a sparse file");
	out->data = data;
	out->size_bytes = size_bytes;
	(void)madvise(data, size_bytes, MADV_DONTDUMP);
	for (size_t i = 0; i < out->extent_count; done += out->extents[i++].len_bytes)
		if (mmap(out->data + out->extents[i].offset, out->extents[i].len_bytes, PROT_READ,
			 MAP_PRIVATE | MAP_FIXED, weft_blob_fd(part), (off_t)done) == MAP_FAILED)
			return weft__cache_system_error("cannot map a sparse file");
	return 0;
}

/* Fails with errno. */
static bool copy_extents(const struct sparse_file *file, int fd)
{
	for (size_t i = 0; i < file->extent_count; i++) {
		for (uint64_t at = file->extents[i].offset, end = at + file->extents[i].len_bytes; at < end;) {
			ssize_t written = pwrite(fd, file->data + at, end - at, (off_t)at);

			if (written < 0)
				return false;
			at += (uint64_t)written;
		}
	}
	return true;
}

int weft__sparse_fd(struct sparse_file *file)
{
	/* Pairs with the exchange below. */
	int known = atomic_load_explicit(&file->fd_plus_one, memory_order_acquire), fd, rc;

	if (known)
		return known - 1;
	fd = memfd_create("weft-cache-sparse", MFD_CLOEXEC | MFD_ALLOW_SEALING);
	if (fd < 0 || !weft_file_size_allowed(file->size_bytes) || ftruncate(fd, (off_t)file->size_bytes) < 0 ||
	    !copy_extents(file, fd) || fcntl(fd, F_ADD_SEALS, F_SEAL_FUTURE_WRITE | F_SEAL_GROW | F_SEAL_SHRINK) < 0)
		rc = weft__cache_system_error("cannot copy a sparse file");
	/* Pairs with the load above, and with itself. */
	else if (atomic_compare_exchange_strong_explicit(&file->fd_plus_one, &known, fd + 1, memory_order_acq_rel,
							 memory_order_acquire))
		return fd;
	else
		rc = known - 1;
	if (fd >= 0)
		close(fd);
	return rc;
}

void weft__sparse_unmap(struct sparse_file *file)
{
	int fd = atomic_load_explicit(&file->fd_plus_one, memory_order_relaxed) - 1;

	if (fd >= 0)
		close(fd);
	if (file->data)
		munmap(file->data, file->size_bytes);
	free(file->extents);
}
