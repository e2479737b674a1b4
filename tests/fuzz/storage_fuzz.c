/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Any bytes may lie in a data directory. Inspecting it ends with a report or a sentence; and what it calls sound, a member
 * starts with, and leaves sound.
 *
 * An input is pieces: a byte for the file, one for the block, two for the length, and the bytes. Their checksums are put right,
 * unless the first byte's highest bit is set.
 */
#include "fuzz.h"
#include "storage/directory.h"
#include "storage/format.h"
#include "storage/storage.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>
#include <weft/assert.h>
#include <weft/errors.h>
#include <weft/storage.h>

#define SNAPSHOT_NUMBER 4

static union {
	struct stamp stamp;
	struct record_head record;
	char bytes[UINT16_MAX + 1];
} piece;

static void put_right(size_t len_bytes)
{
	size_t head_bytes = piece.stamp.head_bytes;

	if (len_bytes < sizeof piece.stamp || head_bytes < sizeof piece.stamp || head_bytes > len_bytes)
		return;
	if (piece.stamp.magic == RECORD_MAGIC && sizeof piece.record + piece.record.len_bytes <= len_bytes)
		piece.record.entries_crc = weft_crc32c(0, piece.bytes + sizeof piece.record, piece.record.len_bytes);
	if (piece.stamp.magic == SNAPSHOT_MAGIC && head_bytes + 4 <= len_bytes) {
		uint32_t crc = weft__snapshot_crc(SNAPSHOT_NUMBER, 0, piece.bytes + head_bytes + 4,
						  len_bytes - head_bytes - 4);

		memcpy(piece.bytes + head_bytes, &crc, sizeof crc);
	}
	piece.stamp.crc = weft_crc32c(0, piece.bytes + 8, head_bytes - 8);
}

static void lay_out(const struct directory *dir, const uint8_t *data, const uint8_t *end)
{
	while (end - data >= 4) {
		size_t len_bytes = MIN((size_t)(data[2] | data[3] << 8), (size_t)(end - data - 4));
		size_t whole_bytes = roundup(len_bytes, WAL_BLOCK_BYTES);
		unsigned int number = data[0] & 7;
		struct file file = weft__file(dir, number == SNAPSHOT_NUMBER ? FILE_SNAPSHOT : FILE_SEGMENT, number);

		if (!number)
			file = (struct file){dir, -1, "identity"};
		memset(piece.bytes, 0, whole_bytes);
		memcpy(piece.bytes, data + 4, len_bytes);
		if (data[0] < 128)
			put_right(len_bytes);
		WEFT_ASSERT(weft__file_open(&file, O_WRONLY | O_CREAT) == 0);
		WEFT_ASSERT(weft__file_write(&file, piece.bytes, whole_bytes, data[1] % 8 * WAL_BLOCK_BYTES) == 0);
		weft__file_close(&file);
		data += 4 + len_bytes;
	}
}

static int check_write(const struct raft_write *write, void *user)
{
	(void)user;
	WEFT_ASSERT(weft__raft_entries_valid(&write->entries));
	return 0;
}

static void start(const char *path, const struct weft_storage_report *before)
{
	struct weft_storage_report *after;
	struct storage *storage;

	WEFT_ASSERT(weft__storage_open(&(struct storage_opts){path, 8 * WAL_BLOCK_BYTES}, &storage) == 0);
	WEFT_ASSERT(weft__storage_replay(storage, check_write, NULL) == 0);
	WEFT_ASSERT(weft_storage_inspect(path, &after) == 0 && !after->damage[0]);
	WEFT_ASSERT(after->last_index == before->last_index && after->term == before->term);
	weft_storage_report_free(&after);
	weft__storage_close(&storage);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	char path[] = "/dev/shm/weft-storage-fuzz-XXXXXX";
	struct weft_storage_report *report = NULL;
	struct directory dir;

	WEFT_ASSERT(mkdtemp(path) && weft__directory_open(&dir, path) == 0);
	lay_out(&dir, data, data + len_bytes);
	if (weft_storage_inspect(path, &report) < 0)
		WEFT_ASSERT(strstr(weft_last_error(), path));
	else if (!report->damage[0])
		start(path, report);
	weft_storage_report_free(&report);
	weft__directory_remove(&dir, FILE_SEGMENT, 0, UINT64_MAX);
	weft__directory_remove(&dir, FILE_SNAPSHOT, 0, UINT64_MAX);
	weft__directory_remove(&dir, FILE_MARK, 0, UINT64_MAX);
	unlinkat(dir.fd, "identity", 0);
	unlinkat(dir.fd, "lock", 0);
	weft__directory_close(&dir);
	WEFT_ASSERT(rmdir(path) == 0);
	return 0;
}
