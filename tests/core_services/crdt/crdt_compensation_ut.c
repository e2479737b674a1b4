/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The removal of a counter that another host increments at the same time.
 */
#include "crdt/compensation.h"
#include "crdt/file.h"
#include "replicas.h"
#include "suite.h"

static void remove_counter(unsigned int host)
{
	CU_ASSERT_EQUAL_FATAL(weft__crdt_remove(at(host), "counter", ""), 0);
}

/* Older versions add all entries, so their sum must be right too once the removers have deleted the obsolete ones. */
static void expect(const char *value, size_t entry_count)
{
	heal();
	run(300);
	for (unsigned int host = 0; host < HOSTS; host++) {
		const struct crdt_index *entries = &replicas[host].store.entries;
		int64_t sum = 0;

		for (size_t i = 0; i < entries->count; i++)
			sum += ((const struct crdt_record *)entries->at[i])->amount;
		CU_ASSERT_STRING_EQUAL(show(host, "counter", WEFT_STATE_ALL), value);
		CU_ASSERT_EQUAL(sum, strtoll(value, NULL, 10));
		CU_ASSERT_EQUAL(entries->count, entry_count);
	}
}

static void start_at_1000(void)
{
	reset(suite_seed());
	increment(0, 1000);
	heal();
	partition();
}

static void only_the_concurrent_increment_survives(void)
{
	start_at_1000();
	remove_counter(2);
	increment(0, 1);
	expect("1", 2);
	increment(0, 10);
	increment(2, 100);
	increment(2, 100);
	expect("211", 3);
	remove_counter(3);
	expect("", 0);
	increment(0, 5);
	expect("5", 1);
}

static void an_increment_after_the_removal_is_not_compensated(void)
{
	start_at_1000();
	remove_counter(2);
	expect("", 0);
	increment(0, 1);
	expect("1", 1);
}

static void concurrent_removals_subtract_once(void)
{
	start_at_1000();
	net.side[4] = 2;
	increment(0, 10);
	run(10);
	net.side[1] = 3;
	remove_counter(1);
	remove_counter(2);
	remove_counter(4);
	increment(0, 1);
	for (unsigned int host = 4; host; host /= 2) { /* each remover compensates unaware of the others */
		for (size_t i = 0; i < replicas[0].store.entries.count; i++)
			(void)weft__crdt_merge(at(host), replicas[0].store.entries.at[i],
					       ((struct crdt_record *)replicas[0].store.entries.at[i])->size);
		CU_ASSERT_EQUAL(weft__crdt_compensate_all(at(host)), 0);
	}
	expect("1", 2);
}

static void a_compensation_ends_with_its_share(void)
{
	start_at_1000();
	remove_counter(2);
	increment(0, 1);
	run(10);
	net.side[0] = 0;
	run(300);
	CU_ASSERT_STRING_EQUAL(show(2, "counter", WEFT_STATE_ALL), "1");
	remove_counter(1); /* which has the share, but not the compensation */
	expect("", 0);
}

static void a_busy_counter_is_reset_again_and_again(void)
{
	reset(suite_seed());
	for (unsigned int round = 0; round < 20; round++) {
		increment(0, 1000);
		heal();
		remove_counter(1 + draw(HOSTS - 1));
		increment(0, 1);
		expect("1", 2);
	}
}

static struct crdt_frame appended;

static void append_to_file(const struct crdt_record *record, void *replica)
{
	(void)replica;
	weft__crdt_frame_add(&appended, record);
}

static void the_remover_may_restart(void)
{
	for (int is_snapshot = 0; is_snapshot < 2; is_snapshot++) {
		start_at_1000();
		replicas[2].on_change = is_snapshot ? NULL : append_to_file;
		remove_counter(2);
		if (is_snapshot)
			weft__crdt_frame_add_store(&appended, &replicas[2].store);
		restart(2);
		CU_ASSERT_EQUAL(weft__crdt_merge(at(2), appended.data, appended.len_bytes), 0);
		CU_ASSERT_EQUAL(replicas[2].store.tombstones, 1);
		free(appended.data);
		appended = (struct crdt_frame){0};
		increment(0, 1);
		expect("1", 2);
	}
}

#define DELAY_STEPS 1300 /* the longest delay of a compensation for another host, and the rounds around it */

static void catch_up(unsigned int host, unsigned int peer)
{
	weft__crdt_sync(at(host), peer + 1, CRDT_CATCH_UP);
	for (unsigned int i = 0; i < 1000 && !replicas[host].sync.is_done; i++)
		run(1);
	CU_ASSERT_TRUE_FATAL(replicas[host].sync.is_done);
}

static void expect_after_the_delay(const char *value, size_t entry_count)
{
	heal();
	run(2 * DELAY_STEPS); /* a second one removes duplicates */
	expect(value, entry_count);
}

static void the_remover_may_lose_its_disk(void)
{
	start_at_1000();
	remove_counter(2);
	increment(0, 1);
	run(10);
	restart(2);
	expect_after_the_delay("1", 2);
}

static void the_writer_compensates_if_only_it_has_seen_the_removal(void)
{
	start_at_1000();
	net.side[1] = 0;
	increment(0, 1);
	run(10);
	net.side[0] = net.side[2] = 2;
	remove_counter(2);
	weft__crdt_tick(at(2));
	restart(2);
	run(1);
	expect_after_the_delay("1", 2);
}

static void all_who_have_seen_the_removal_may_lose_their_disks_in_turn(void)
{
	start_at_1000();
	remove_counter(2);
	increment(0, 1);
	run(10);
	for (unsigned int host = 2; host < HOSTS; host++) {
		restart(host);
		catch_up(host, host == 3 ? 2 : 3);
	}
	expect_after_the_delay("1", 2);
}

static void others_leave_the_compensation_to_a_remover_that_is_there(void)
{
	start_at_1000();
	remove_counter(2);
	increment(0, 1);
	run(10);
	expect_after_the_delay("1", 2);
	for (unsigned int host = 1; host < HOSTS; host++) {
		CU_ASSERT_EQUAL(weft__crdt_origin(&replicas[0].store, replicas[host].id) != NULL, host == 2);
		CU_ASSERT_EQUAL(replicas[host].compensate_ns, 0);
	}
}

static void removed_shares_fill_several_pages_of_a_hand_over_that_ends(void)
{
	const size_t count = 2 * (CRDT_MESSAGE_MAX / sizeof(struct crdt_record));

	reset(suite_seed());
	for (size_t i = 0; i < count; i++) {
		increment(0, 1);
		for (unsigned int step = 0; step < 1000 && !replicas[1].store.entries.count; step++)
			run(1);
		remove_counter(1);
		for (unsigned int step = 0; step < 1000 && replicas[0].store.entries.count; step++)
			run(1);
	}
	heal();
	restart(3);
	weft__crdt_sync(at(2), 3 + 1, CRDT_HAND_OVER);
	catch_up(3, 2);
	CU_ASSERT_TRUE(replicas[2].sync.is_done);
	CU_ASSERT_EQUAL(replicas[3].store.removed_shares.count, count);
}

static void forget_removed_shares(unsigned int host)
{
	struct crdt_record removed = {.time_ns = at(host)->time.wall_ns};

	for (; removed.epoch <= CRDT_REMOVED_SHARES_MIN + CRDT_REMOVED_SHARES_MIN / 8; removed.epoch++)
		CU_ASSERT_EQUAL_FATAL(weft__crdt_add_removed_share(&replicas[host].store, &removed), 0);
}

static void a_share_that_outlasts_the_memory_of_its_removal_is_reported(void)
{
	start_at_1000();
	net.side[1] = net.side[3] = net.side[4] = 2;
	remove_counter(2);
	increment(0, 1);
	run(10);
	forget_removed_shares(2);
	increment(3, 5); /* late too, but this replica has had no share to remove */
	run(10);
	net.side[2] = 2;
	run(300);
	CU_ASSERT_EQUAL(replicas[2].doubtful_shares, 0);
	heal();
	CU_ASSERT_EQUAL(replicas[2].doubtful_shares, 1);
}

/* Such a host gives all its shares one epoch, so a later share may as well be a new one. */
static void a_share_of_an_older_version_is_not_compensated(void)
{
	const struct weft_state_item item = {"counter", "", .count = 1000, .host = "h0", .type = WEFT_STATE_COUNTER};
	union crdt_record_buffer buffer;

	reset(suite_seed());
	for (int round = 0; round < 2; round++) {
		CU_ASSERT_EQUAL_FATAL(weft__crdt_encode(&item, &buffer), 0);
		buffer.record.epoch = UINT64_MAX - 1;
		CU_ASSERT_EQUAL(weft__crdt_commit(at(0), &buffer.record), 0);
		expect("1000", 1);
		remove_counter(2);
		expect("", 0);
	}
}

/* The file says that this host has removed dot 2 of replica 7, when that share was 1,000. */
static void a_stored_removed_share_is_loaded_and_saved(void)
{
	FILE *file = fopen(GOLDEN_DIR "/removed-share-2", "re");
	_Alignas(8) char golden[128];
	size_t len_bytes = file ? fread(golden, 1, sizeof golden, file) : 0;
	const struct crdt_record *removed;
	struct crdt_frame frame = {0};

	CU_ASSERT_FATAL(file && fclose(file) == 0);
	reset(suite_seed());
	CU_ASSERT_EQUAL(weft__crdt_merge(at(0), golden, len_bytes), 0);
	removed = weft__crdt_removed_share(&replicas[0].store, (UINT64_C(1) << 63) + 5);
	CU_ASSERT(removed && removed->dot.replica == 7 && removed->dot.seq == 2 && removed->amount == 1000);
	weft__crdt_frame_add_store(&frame, &replicas[0].store);
	CU_ASSERT(frame.data && frame.len_bytes == len_bytes && memcmp(frame.data, golden, len_bytes) == 0);
	free(frame.data);
}

static void the_latest_removed_shares_are_remembered(void)
{
	const uint64_t count = CRDT_REMOVED_SHARES_MIN + CRDT_REMOVED_SHARES_MIN / 8 + 1;
	struct crdt_store store = {0};
	uint64_t found = 0;

	for (uint64_t i = 0; i < count; i++)
		if (weft__crdt_add_removed_share(&store, &(struct crdt_record){.epoch = i, .time_ns = i}) < 0)
			break;
	for (uint64_t i = count - CRDT_REMOVED_SHARES_MIN; i < count; i++)
		found += weft__crdt_removed_share(&store, i) != NULL;
	CU_ASSERT_EQUAL(found, CRDT_REMOVED_SHARES_MIN);
	CU_ASSERT_PTR_NULL(weft__crdt_removed_share(&store, 0));
	weft__crdt_store_fini(&store);
}

/* The partition drops the update, so that the share arrives in a page of a sync. */
static void create_counter_after(unsigned int seconds, const char *name)
{
	const struct weft_state_item item = {name, "", .count = 1, .type = WEFT_STATE_COUNTER};

	run((unsigned int)(1000 * CRDT_MS * seconds / STEP_NS));
	partition();
	CU_ASSERT_EQUAL_FATAL(weft__crdt_write(at(0), &item), 0);
	run(10);
	heal();
}

static void new_shares_of_a_returning_writer_are_suspect_for_a_minute(void)
{
	start_at_1000();
	run(10);
	forget_removed_shares(2);
	create_counter_after(1, "first");
	CU_ASSERT_EQUAL(replicas[2].doubtful_shares, 1);
	create_counter_after(50, "second");
	CU_ASSERT_EQUAL(replicas[2].doubtful_shares, 2);
	create_counter_after(15, "third");
	CU_ASSERT_EQUAL(replicas[2].doubtful_shares, 2);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(only_the_concurrent_increment_survives),
		SUITE_CASE(an_increment_after_the_removal_is_not_compensated),
		SUITE_CASE(concurrent_removals_subtract_once),
		SUITE_CASE(a_compensation_ends_with_its_share),
		SUITE_CASE(a_busy_counter_is_reset_again_and_again),
		SUITE_CASE(the_remover_may_restart),
		SUITE_CASE(the_remover_may_lose_its_disk),
		SUITE_CASE(the_writer_compensates_if_only_it_has_seen_the_removal),
		SUITE_CASE(all_who_have_seen_the_removal_may_lose_their_disks_in_turn),
		SUITE_CASE(others_leave_the_compensation_to_a_remover_that_is_there),
		SUITE_CASE(removed_shares_fill_several_pages_of_a_hand_over_that_ends),
		SUITE_CASE(a_share_that_outlasts_the_memory_of_its_removal_is_reported),
		SUITE_CASE(new_shares_of_a_returning_writer_are_suspect_for_a_minute),
		SUITE_CASE(a_share_of_an_older_version_is_not_compensated),
		SUITE_CASE(a_stored_removed_share_is_loaded_and_saved),
		SUITE_CASE(the_latest_removed_shares_are_remembered),
	};

	return suite_main("crdt_compensation", cases, SUITE_COUNT(cases), argc, argv);
}
