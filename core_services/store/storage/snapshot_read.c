/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reading a snapshot. No byte of a file is handed out before its block has been checked.
 */
#include "storage/snapshot.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/errors.h>

static int read_head(struct snapshot *snapshot)
{
	const size_t fixed_bytes = offsetof(struct snapshot_head, membership);
	const struct file *file = &snapshot->file;
	struct snapshot_head head;
	uint64_t size_bytes = 0;
	int rc = weft__file_read(file, &head, sizeof head, 0);

	if (rc == 0)
		rc = weft__file_size(file, &size_bytes);
	if (rc < 0)
		return rc;
	rc = weft__stamp_check(&head, sizeof head, SNAPSHOT_MAGIC, fixed_bytes);
	if (rc < 0)
		return weft__file_bad_head(file, rc);
	if (head.salt != file->dir->salt || head.number != snapshot->number)
		return weft__file_damaged(file, "it is not the snapshot that the log names");
	if (head.len_bytes > size_bytes)
		return weft__file_damaged(file, "its end is missing");
	snapshot->head_bytes = head.stamp.head_bytes;
	if (head.index > INT64_MAX || weft__raft_membership_decode(head.membership, snapshot->head_bytes - fixed_bytes,
								   &snapshot->meta.membership) < 0)
		return weft__file_damaged(file, "its header is malformed");
	snapshot->meta.index = head.index;
	snapshot->meta.term = head.term;
	snapshot->meta.len_bytes = head.len_bytes;
	return 0;
}

int weft__snapshot_open(const struct directory *dir, uint64_t number, struct snapshot **out)
{
	struct snapshot *snapshot = calloc(1, sizeof *snapshot);
	int rc;

	if (!snapshot)
		return weft__storage_no_memory();
	snapshot->number = number;
	snapshot->file = weft__file(dir, FILE_SNAPSHOT, number);
	rc = weft__file_open(&snapshot->file, O_RDONLY);
	if (rc == -WEFT_ENOENT)
		rc = weft__file_damaged(&snapshot->file, "the log refers to it, but it is missing");
	if (rc == 0)
		rc = read_head(snapshot);
	if (rc < 0) {
		weft__snapshot_free(snapshot);
		return rc;
	}
	*out = snapshot;
	return 0;
}

void weft__snapshot_free(struct snapshot *snapshot)
{
	if (!snapshot)
		return;
	weft__file_close(&snapshot->file);
	while (snapshot->count)
		free(snapshot->blocks[--snapshot->count]);
	free(snapshot->blocks);
	free(snapshot->filling);
	free(snapshot->cached);
	free(snapshot);
}

static int load(struct snapshot *snapshot, uint64_t position)
{
	size_t len_bytes = MIN(SNAPSHOT_BLOCK_BYTES, snapshot->meta.len_bytes - position * SNAPSHOT_BLOCK_BYTES);
	uint64_t offset_bytes = weft__snapshot_offset(snapshot, position);
	struct snapshot_block *block = snapshot->cached;
	int rc;

	if (block && block->position == position)
		return 0;
	if (!block) {
		block = snapshot->cached = malloc(sizeof *block);
		if (!block)
			return weft__storage_no_memory();
		posix_fadvise(snapshot->file.fd, 0, 0, POSIX_FADV_SEQUENTIAL);
	}
	block->position = UINT64_MAX;
	rc = weft__file_read(&snapshot->file, (char *)block + offsetof(struct snapshot_block, crc),
			     sizeof block->crc + len_bytes, offset_bytes);
	if (rc < 0)
		return rc;
	if (block->crc != weft__snapshot_crc(snapshot->number, position, block->data, len_bytes))
		return weft__file_damaged(&snapshot->file, "the block at byte %" PRIu64 " does not match its checksum",
					  offset_bytes);
	block->position = position;
	return 0;
}

int weft__snapshot_read(struct snapshot *snapshot, uint64_t offset_bytes, void *out, size_t len_bytes)
{
	for (size_t done = 0, part; done < len_bytes; done += part) {
		uint64_t position = (offset_bytes + done) / SNAPSHOT_BLOCK_BYTES;
		size_t within = (offset_bytes + done) % SNAPSHOT_BLOCK_BYTES;
		int rc = snapshot->blocks ? 0 : load(snapshot, position);

		if (rc < 0)
			return rc;
		part = MIN(len_bytes - done, SNAPSHOT_BLOCK_BYTES - within);
		memcpy((char *)out + done,
		       (snapshot->blocks ? snapshot->blocks[position] : snapshot->cached)->data + within, part);
	}
	return 0;
}

int weft__snapshot_verify(struct snapshot *snapshot)
{
	int rc = 0;

	for (uint64_t position = 0; position * SNAPSHOT_BLOCK_BYTES < snapshot->meta.len_bytes && rc == 0; position++)
		rc = load(snapshot, position);
	return rc;
}
