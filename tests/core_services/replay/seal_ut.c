/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A recorder's log after a power failure that has lost the last write of its seal.
 */
#include "replay/log.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <fcntl.h>
#include <unistd.h>

enum { DATA_BYTES = 16, BLOCK_BYTES = sizeof(struct append_header) + DATA_BYTES, PAGE_BYTES = 4096 };

static const uint64_t second_end = 2 * (uint64_t)BLOCK_BYTES;
static char path[64];
static struct recording recording;

static int ignore_block(const struct recording_block *block, void *user)
{
	(void)block;
	(void)user;
	return 0;
}

static void open_log(void)
{
	CU_ASSERT_FATAL(weft__recording_open(&recording, path) == 0);
	CU_ASSERT_FATAL(weft__recording_recover(&recording, ignore_block, NULL) == 0);
}

static void append(size_t len_bytes)
{
	static const char data[PAGE_BYTES];
	struct recording_block block;

	CU_ASSERT(weft__recording_append(&recording, (struct replay_input){data, len_bytes}, 1, false, &block) == 0);
}

/* Three blocks, of which the seal has only the first. */
static void begin(void)
{
	struct file seal = {&recording.dir, -1, "log.seal"};
	struct append_seal first;

	(void)snprintf(path, sizeof path, "/dev/shm/weft-seal-XXXXXX");
	CU_ASSERT_FATAL(mkdtemp(path) != NULL);
	open_log();
	append(DATA_BYTES);
	CU_ASSERT_FATAL(weft__file_open(&seal, O_RDWR) == 0 && weft__file_read(&seal, &first, sizeof first, 0) == 0);
	append(DATA_BYTES);
	append(DATA_BYTES);
	CU_ASSERT(weft__file_write(&seal, &first, sizeof first, 0) == 0);
	weft__file_close(&seal);
}

static void flip(uint64_t offset)
{
	struct file file = weft__file(&recording.dir, FILE_SEGMENT, 0);
	char byte = 0;

	CU_ASSERT_FATAL(weft__file_open(&file, O_RDWR) == 0 && weft__file_read(&file, &byte, 1, offset) == 0);
	byte ^= 1;
	CU_ASSERT(weft__file_write(&file, &byte, 1, offset) == 0);
	weft__file_close(&file);
}

static void resize(uint64_t size_bytes)
{
	CU_ASSERT(ftruncate(recording.writing.file.fd, (off_t)size_bytes) == 0);
}

static void finish(uint64_t end, uint64_t loss_end)
{
	for (int start = 0; start < 2; start++) {
		weft__recording_close(&recording);
		open_log();
		CU_ASSERT(recording.end == end && recording.loss_end == loss_end);
	}
	weft__directory_remove(&recording.dir, FILE_SEGMENT, 0, UINT64_MAX);
	unlinkat(recording.dir.fd, "identity", 0);
	unlinkat(recording.dir.fd, "log.seal", 0);
	unlinkat(recording.dir.fd, LOCK_NAME, 0);
	weft__recording_close(&recording);
	CU_ASSERT(rmdir(path) == 0);
}

static void damage_to_any_byte_of_the_last_block_is_a_loss(void)
{
	for (uint64_t offset = 0; offset < BLOCK_BYTES; offset++) {
		begin();
		flip(second_end + offset);
		finish(second_end + BLOCK_BYTES, second_end + BLOCK_BYTES);
	}
}

static void damage_before_a_torn_write_is_a_loss(void)
{
	for (uint64_t offset = 0; offset < BLOCK_BYTES; offset++) {
		begin();
		flip(BLOCK_BYTES + offset);
		resize(second_end + BLOCK_BYTES - 1);
		finish(second_end, second_end);
	}
}

static void a_file_that_has_grown_without_its_data_has_no_loss(void)
{
	begin();
	resize(PAGE_BYTES);
	finish(second_end + BLOCK_BYTES, 0);
}

static void the_seal_is_synced_at_once_if_a_block_ends_with_a_page(void)
{
	begin();
	CU_ASSERT(recording.seal_due_ns != 0);
	append(PAGE_BYTES - recording.end - sizeof(struct append_header));
	CU_ASSERT(recording.seal_due_ns == 0);
	flip(second_end + BLOCK_BYTES);
	finish(PAGE_BYTES, PAGE_BYTES);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(damage_to_any_byte_of_the_last_block_is_a_loss),
		SUITE_CASE(damage_before_a_torn_write_is_a_loss),
		SUITE_CASE(a_file_that_has_grown_without_its_data_has_no_loss),
		SUITE_CASE(the_seal_is_synced_at_once_if_a_block_ends_with_a_page),
	};

	return suite_main("seal", cases, SUITE_COUNT(cases), argc, argv);
}
