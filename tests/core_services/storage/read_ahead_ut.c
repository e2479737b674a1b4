/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The thread that reads segments ahead gives the beginning of the right file, or nothing.
 */
#include "fault.h"
#include "seed.h"
#include "storage/read_ahead.h"
#include "story.h"
#include "suite.h"

#include <fcntl.h>
#include <string.h>
#include <sys/param.h>
#include <weft/random.h>

#define SLOT_BYTES ((size_t)4 << 20)
#define FILES SUITE_COUNT(lengths)

/* File N is `noise` from byte N on; those of no length are missing. */
static const size_t lengths[] = {8192, SLOT_BYTES + 4096, 4096, 12288, 0, 5000, 8192, 1, 4096};
static uint64_t noise[SLOT_BYTES / 8 + 1024];
static struct directory dir;

static void write_files(void)
{
	struct weft_random random;

	weft_random_seed(&random, nth_seed(1));
	for (size_t i = 0; i < SUITE_COUNT(noise); i++)
		noise[i] = weft_random_next(&random);
	for (size_t n = 0; n < FILES; n++) {
		struct file file = weft__file(&dir, FILE_SEGMENT, n);

		if (!lengths[n])
			continue;
		MUST(weft__file_open(&file, O_WRONLY | O_CREAT) == 0);
		MUST(weft__file_write(&file, (char *)noise + n, lengths[n], 0) == 0);
		weft__file_close(&file);
	}
}

static void ask(struct read_ahead *ahead, size_t n)
{
	weft__read_ahead_ask(ahead, n, weft__file(&dir, FILE_SEGMENT, n));
}

static void check(struct read_ahead *ahead, size_t n)
{
	const struct read_slot *slot = weft__read_ahead_wait(ahead, n);

	MUST(slot->len_bytes == MIN(lengths[n], SLOT_BYTES));
	MUST(memcmp(slot->data, (char *)noise + n, slot->len_bytes) == 0);
}

static void each_slot_has_its_own_file_be_that_long_short_or_missing(void)
{
	struct read_ahead ahead = {0};

	weft__read_ahead_start(&ahead);
	for (size_t n = 0, asked = 0; n < FILES; n++) {
		while (asked < MIN(FILES, n + READ_AHEAD_SLOTS))
			ask(&ahead, asked++);
		check(&ahead, n);
	}
	weft__read_ahead_stop(&ahead);
}

static void files_may_be_passed_over_and_it_may_stop_while_it_reads(void)
{
	struct read_ahead ahead = {0};

	weft__read_ahead_start(&ahead);
	for (size_t n = 0; n < FILES; n++)
		ask(&ahead, n);
	check(&ahead, 1 + READ_AHEAD_SLOTS);
	ask(&ahead, 1);
	weft__read_ahead_stop(&ahead);
}

static void without_memory_descriptor_or_thread_it_gives_nothing(void)
{
	for (unsigned int skip = 0; skip < 4; skip++) {
		struct read_ahead ahead = {0};

		fault_arm(skip);
		weft__read_ahead_start(&ahead);
		MUST(fault_disarm());
		ask(&ahead, 0);
		MUST(weft__read_ahead_wait(&ahead, 0)->len_bytes ==
		     (strcmp(fault_name(), "madvise") == 0 ? lengths[0] : 0));
		weft__read_ahead_stop(&ahead);
	}
}

static void a_log_of_many_segments_is_replayed_and_damage_in_it_is_found(void)
{
	static struct story story;

	MUST(story_open(&story, "log") == 0);
	story_tell_singly(&story, 15);
	for (unsigned int i = 0; i <= READ_AHEAD_SLOTS; i++) { /* each start begins one */
		story_close(&story);
		MUST(story_open(&story, "log") == 0 && story.told == 15);
	}
	story_close(&story);
	MUST(count_files("log/*.wal") > READ_AHEAD_SLOTS);
	shell("truncate -s 4096 log/000000000001.wal");
	MUST(story_open(&story, "log") == -WEFT_EIO && strstr(weft_last_error(), "lost or altered"));
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(each_slot_has_its_own_file_be_that_long_short_or_missing),
		SUITE_CASE(files_may_be_passed_over_and_it_may_stop_while_it_reads),
		SUITE_CASE(without_memory_descriptor_or_thread_it_gives_nothing),
		SUITE_CASE(a_log_of_many_segments_is_replayed_and_damage_in_it_is_found),
	};

	scratch_enter();
	MUST(weft__directory_open(&dir, ".") == 0);
	write_files();
	return suite_main("read ahead", cases, SUITE_COUNT(cases), argc, argv);
}
