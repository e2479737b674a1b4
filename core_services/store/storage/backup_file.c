/* SPDX-License-Identifier: Apache-2.0 */
/* Writes, reads and verifies backups. */
#include "storage/backup_file.h"

#include "storage/format.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/assert.h>
#include <weft/errors.h>

#define HEADER_MAX_BYTES 4096u /* in any version */
#define WRITEBACK_BYTES (UINT64_C(8) << 20)

struct backup_header {
	struct stamp stamp;
	uint64_t revision, wall_ns;
	char cluster[72];
};

struct block_header {
	uint32_t len_bytes, crc;
};

_Static_assert(sizeof(struct backup_header) == 104, "the format");

static uint32_t header_crc(const struct stamp *stamp)
{
	const size_t from = offsetof(struct stamp, version);

	return weft_crc32c(0, (const char *)stamp + from, stamp->head_bytes - from);
}

static uint32_t block_crc(uint32_t before, const void *data, uint32_t len_bytes)
{
	return weft_crc32c(weft_crc32c(before, &len_bytes, sizeof len_bytes), data, len_bytes);
}

static int io_failed(const char *verb)
{
	return weft_set_error(weft_error_from_errno(errno), "cannot %s the backup: %s", verb, strerror(errno));
}

static int write_all(struct backup_file *file, const void *data, size_t len_bytes)
{
	for (size_t done = 0; done < len_bytes;) {
		ssize_t count = write(file->fd, (const char *)data + done, len_bytes - done);

		if (count >= 0)
			done += (size_t)count;
		else if (errno != EINTR)
			return io_failed("write");
	}
	file->info.size_bytes += len_bytes;
	return 0;
}

int weft__backup_write_header(struct backup_file *file)
{
	struct backup_header header = {
		.stamp = {.magic = BACKUP_MAGIC, .version = BACKUP_VERSION, .head_bytes = sizeof header},
		.revision = file->info.revision,
		.wall_ns = file->info.wall_ns,
	};

	memcpy(header.cluster, file->info.cluster, strnlen(file->info.cluster, sizeof header.cluster - 1));
	file->crc = header.stamp.crc = header_crc(&header.stamp);
	return write_all(file, &header, sizeof header);
}

int weft__backup_write_block(struct backup_file *file, const void *data, size_t len_bytes)
{
	struct block_header header = {(uint32_t)len_bytes, block_crc(file->crc, data, (uint32_t)len_bytes)};
	uint64_t before_bytes = file->info.size_bytes;
	int rc;

	WEFT_ASSERT(len_bytes <= BACKUP_BLOCK_MAX_BYTES);
	file->crc = header.crc;
	rc = write_all(file, &header, sizeof header) ?: write_all(file, data, len_bytes);
	/* Early writeback spares the member's log a long queue at the disk. Errors surface in the caller's fsync. */
	if (before_bytes / WRITEBACK_BYTES != file->info.size_bytes / WRITEBACK_BYTES)
		(void)sync_file_range(file->fd, 0, 0, SYNC_FILE_RANGE_WRITE);
	return rc;
}

/* Returns how many bytes there were before the end of the file. */
static ssize_t read_some(struct backup_file *file, void *out, size_t len_bytes)
{
	size_t done = 0;

	for (ssize_t count = 1; count && done < len_bytes;) {
		count = read(file->fd, (char *)out + done, len_bytes - done);
		if (count >= 0)
			done += (size_t)count;
		else if (errno != EINTR)
			return io_failed("read");
	}
	file->info.size_bytes += done;
	return (ssize_t)done;
}

static int read_all(struct backup_file *file, void *out, size_t len_bytes)
{
	ssize_t count = read_some(file, out, len_bytes);

	if (count < 0 || (size_t)count == len_bytes)
		return count < 0 ? (int)count : 0;
	return weft_set_error(WEFT_EPROTO, "the backup is truncated after %" PRIu64 " bytes: use another copy",
			      file->info.size_bytes);
}

static int damaged(const char *what, uint64_t offset_bytes)
{
	return weft_set_error(WEFT_EPROTO, "the backup is damaged: %s at byte %" PRIu64 "; use another copy", what,
			      offset_bytes);
}

int weft__backup_read_header(struct backup_file *file)
{
	union {
		struct backup_header header;
		char bytes[HEADER_MAX_BYTES];
	} in = {0};
	const struct stamp *stamp = &in.header.stamp;
	ssize_t count = read_some(file, &in, sizeof *stamp);
	int rc;

	if (count < 0)
		return (int)count;
	if (stamp->magic != BACKUP_MAGIC)
		return weft_set_error(WEFT_EPROTO, "%s",
				      count ? "this is not a weft backup; if it is compressed, decompress it first"
					    : "the backup is empty");
	rc = read_all(file, in.bytes + count, sizeof *stamp - (size_t)count);
	if (rc == 0 && (stamp->head_bytes < sizeof *stamp || stamp->head_bytes > sizeof in))
		return damaged("bad header", 0);
	rc = rc ?: read_all(file, in.bytes + sizeof *stamp, stamp->head_bytes - sizeof *stamp);
	if (rc < 0)
		return rc;
	if (stamp->crc != header_crc(stamp))
		return damaged("bad header", 0);
	if (stamp->version != BACKUP_VERSION)
		return weft_set_error(WEFT_EVERSION, "the backup has format %u, and this weft reads %u: upgrade weft",
				      stamp->version, BACKUP_VERSION);
	if (stamp->head_bytes != sizeof in.header)
		return damaged("bad header", 0);
	file->crc = stamp->crc;
	file->info.revision = in.header.revision;
	file->info.wall_ns = in.header.wall_ns;
	for (size_t i = 0; i < sizeof file->info.cluster - 1 && in.header.cluster[i]; i++) { /* it is printed */
		char c = in.header.cluster[i];

		file->info.cluster[i] = (char)(c >= ' ' && c <= '~' ? c : '?');
	}
	return 0;
}

/* Returns the block's length. */
static int read_block(struct backup_file *file, void *out)
{
	uint64_t offset_bytes = file->info.size_bytes;
	struct block_header header = {0};
	int rc = read_all(file, &header, sizeof header);

	if (rc == 0 && header.len_bytes > BACKUP_BLOCK_MAX_BYTES)
		return damaged("bad block length", offset_bytes);
	rc = rc ?: read_all(file, out, header.len_bytes);
	if (rc < 0)
		return rc;
	file->crc = block_crc(file->crc, out, header.len_bytes);
	return file->crc == header.crc ? (int)header.len_bytes : damaged("wrong checksum in the block", offset_bytes);
}

int weft__backup_read_blocks(struct backup_file *file, backup_block_fn *each, void *user)
{
	char *block = malloc(BACKUP_BLOCK_MAX_BYTES), extra;
	int rc;

	if (!block)
		return weft_set_error(WEFT_ENOMEM, "no memory to read a backup");
	do
		rc = read_block(file, block);
	while (rc > 0 && (rc = each ? each(block, (size_t)rc, user) : 0) == 0);
	free(block);
	if (rc == 0)
		rc = (int)read_some(file, &extra, 1);
	return rc > 0 ? damaged("data after the end", file->info.size_bytes - 1) : rc;
}

int weft_storage_verify_backup(int fd, struct weft_backup_info *out)
{
	struct backup_file file = {.fd = fd};
	int rc = weft__backup_read_header(&file) ?: weft__backup_read_blocks(&file, NULL, NULL);

	if (rc == 0 && out)
		*out = file.info;
	return rc;
}
