/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The last record of a log that a crash has left without a seal, and that the mark does not cover yet.
 */
#include "storage/storage_private.h"
#include "story.h"
#include "suite.h"

#include <fcntl.h>
#include <string.h>
#include <unistd.h>
#include <weft/storage.h>

#define SEGMENT "dir/000000000001.wal"
#define SECTOR_BYTES ((size_t)512)
#define PAYLOAD_BYTES ((size_t)6000)
#define USED_BYTES (sizeof(struct record_head) + sizeof(struct raft_entry) + PAYLOAD_BYTES)

/* The log has its first seal, and then one record of two blocks. */
static void crash_after_a_write(void)
{
	static struct {
		struct raft_entry head;
		char payload[PAYLOAD_BYTES];
	} entry = {.head = {1, PAYLOAD_BYTES, RAFT_ENTRY_COMMAND}};
	const struct raft_write write = {.number = 1, .term = 1, .entries = {1, 1, &entry, sizeof entry}};
	struct storage *storage;

	memset(entry.payload, 'x', sizeof entry.payload);
	scratch_remove("dir");
	MUST(weft__storage_open(&(struct storage_opts){.dir = "dir"}, &storage) == 0);
	MUST(weft__storage_set_identity(storage, &story_identity) == 0 && weft__storage_write(storage, &write) == 0);
	weft__storage_close(&storage);
	MUST(truncate(SEGMENT, 3 * WAL_BLOCK_BYTES) == 0 && truncate(SEGMENT, 8 * WAL_BLOCK_BYTES) == 0);
	shell("rm dir/*.mark");
}

static void overwrite(size_t offset_bytes, const void *data, size_t len_bytes)
{
	int fd = open(SEGMENT, O_WRONLY | O_CLOEXEC);

	MUST(fd >= 0 && pwrite(fd, data, len_bytes, (off_t)(WAL_BLOCK_BYTES + offset_bytes)) == (ssize_t)len_bytes);
	close(fd);
}

static void opens_with(uint64_t last_index)
{
	struct weft_storage_report *report;

	MUST(weft_storage_inspect("dir", &report) == 0 && !report->damage[0] && report->last_index == last_index);
	weft_storage_report_free(&report);
}

/* Not every record is written over zeros, and not every device writes a sector atomically. */
static void stale_bytes_in_any_sector_are_a_torn_write(void)
{
	for (size_t offset_bytes = 0; offset_bytes < USED_BYTES;
	     offset_bytes += offset_bytes < 100 ? 50 : SECTOR_BYTES) {
		crash_after_a_write();
		opens_with(1);
		overwrite(offset_bytes, "??", 2);
		opens_with(0);
	}
}

static void a_sector_that_has_not_landed_is_a_torn_write(void)
{
	static const char zeros[SECTOR_BYTES];

	for (size_t offset_bytes = 0; offset_bytes < USED_BYTES; offset_bytes += SECTOR_BYTES) {
		crash_after_a_write();
		overwrite(offset_bytes, zeros, sizeof zeros);
		opens_with(0);
		crash_after_a_write();
		MUST(truncate(SEGMENT, (off_t)(WAL_BLOCK_BYTES + offset_bytes + 200)) == 0);
		opens_with(0);
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(stale_bytes_in_any_sector_are_a_torn_write),
		SUITE_CASE(a_sector_that_has_not_landed_is_a_torn_write),
	};

	scratch_enter();
	return suite_main("storage_tail", cases, SUITE_COUNT(cases), argc, argv);
}
