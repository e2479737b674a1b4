/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The next segment is filled piece by piece, and gets ready whether or not records come.
 */
#include "storage/storage_private.h"
#include "story.h"
#include "suite.h"

static struct story story;

/* Its time stands still: only records bring zeros. */
static void seal_until_one_comes(struct wal *wal)
{
	if (!weft__batches_first(&wal->batches) && !wal->coming)
		MUST(weft__batches_add_seal(&wal->batches) == 0);
	weft__wal_poll(wal, 0);
}

/* Until a long segment is being made, and has its first piece. */
static struct wal *begin_long_segment(void)
{
	struct wal *wal;

	scratch_remove("dir");
	MUST(story_open(&story, "dir") == 0);
	story_tell_singly(&story, 1);
	wal = &story.storage->wal;
	wal->segment_bytes = 16 * SEGMENT_PIECE_BYTES;
	MUST(PATIENCE_UNTIL(seal_until_one_comes(wal), wal->coming && wal->coming->size_bytes == wal->segment_bytes &&
							       wal->coming->stage != SEGMENT_BUSY));
	return wal;
}

static void zeros_go_in_step_with_the_records(void)
{
	struct wal *wal = begin_long_segment();

	MUST(wal->coming->zeros_bytes == SEGMENT_PIECE_BYTES);
	for (int i = 0; i < 16; i++) {
		MUST(weft__batches_add_seal(&wal->batches) == 0);
		MUST(PATIENCE_UNTIL(weft__wal_poll(wal, 0),
				    !weft__batches_first(&wal->batches) && wal->coming->stage != SEGMENT_BUSY));
	}
	MUST(wal->coming->zeros_bytes >= 3 * SEGMENT_PIECE_BYTES && wal->coming->zeros_bytes < 5 * SEGMENT_PIECE_BYTES);
	story_close(&story);
}

static void a_log_at_rest_gets_its_next_segment_too(void)
{
	struct wal *wal = begin_long_segment();

	MUST(weft__wal_deadline(wal) <= 10000000);
	STORY_AWAIT(story.storage, !wal->coming);
	MUST((wal->spare ?: wal->current)->zeros_bytes == wal->segment_bytes);
	story_tell_singly(&story, 20);
	story_close(&story);
	MUST(story_open(&story, "dir") == 0 && story.told == 21);
	story_close(&story);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(zeros_go_in_step_with_the_records),
		SUITE_CASE(a_log_at_rest_gets_its_next_segment_too),
	};

	scratch_enter();
	return suite_main("storage_zeros", cases, SUITE_COUNT(cases), argc, argv);
}
