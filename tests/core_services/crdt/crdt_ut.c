/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Replicas on a simulated network that loses, repeats and reorders messages, under a virtual clock.
 */
#include "file_v1.h"
#include "replicas.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <stdio.h>
#include <stdlib.h>
#include <weft/hash.h>
#include <weft/random.h>

#define KEYS 4

/* Returns what it adds to the counter. */
static int64_t change_at_random(unsigned int host)
{
	const char key[] = {(char)('a' + draw(KEYS)), '\0'}, value[] = {(char)('0' + draw(10)), '\0'};
	int64_t amount = (int64_t)draw(100) - 30;

	switch (draw(6)) {
	case 0:
		put(host, WEFT_STATE_REGISTER, "register", "", value);
		return 0;
	case 1:
		put(host, WEFT_STATE_MAP, "map", key, value);
		return 0;
	case 2:
		put(host, WEFT_STATE_SET, "set", key, "");
		return 0;
	case 3:
		weft__crdt_remove(at(host), draw(2) ? "map" : "set", draw(8) ? key : "");
		return 0;
	default:
		increment(host, amount);
		return amount;
	}
}

static void join_store(struct crdt_store *into, const struct crdt_store *from)
{
	const struct crdt_record *removal;
	struct crdt_record run;

	for (size_t i = 0; i < from->entries.count; i++)
		CU_ASSERT_EQUAL(weft__crdt_join(into, from->entries.at[i]), 0);
	for (size_t i = 0; i < from->origins.count; i++) {
		const struct crdt_origin *origin = from->origins.at[i];

		for (uint64_t seq = 0; (removal = weft__crdt_next_removal(origin, seq, &run)); seq = removal->last + 1)
			weft__crdt_join(into, removal);
	}
}

/* Evaluates an expression such as "0(12)", whose digits are hosts. */
static uint64_t joined(const char *expression)
{
	struct crdt_store stores[2] = {0};
	unsigned int depth = 0;
	uint64_t hash;

	for (; *expression; expression++)
		if (*expression == '(')
			depth++;
		else if (*expression == ')')
			join_store(&stores[--depth], &stores[1]);
		else
			join_store(&stores[depth], &replicas[*expression - '0'].store);
	hash = fingerprint(&stores[0]);
	weft__crdt_store_fini(&stores[0]);
	weft__crdt_store_fini(&stores[1]);
	return hash;
}

static void the_join_is_idempotent_commutative_and_associative(void)
{
	for (uint64_t seed = suite_seed(), end = seed + 100; seed != end; seed++) {
		reset(seed);
		net.fault_percent = 50;
		for (int i = 0; i < 80; i++) {
			change_at_random(draw(HOSTS));
			run(draw(3) == 0);
		}
		CU_ASSERT_EQUAL(joined("0"), fingerprint(&replicas[0].store));
		CU_ASSERT_EQUAL(joined("00"), joined("0"));
		CU_ASSERT_EQUAL(joined("01"), joined("10"));
		CU_ASSERT_EQUAL(joined("(01)2"), joined("0(12)"));
	}
}

static void replicas_converge_on_the_join_despite_loss_duplication_and_reordering(void)
{
	for (uint64_t seed = suite_seed(), end = seed + 60; seed != end; seed++) {
		uint64_t expected;
		int64_t sum = 0;

		reset(seed);
		net.fault_percent = 10 + draw(30);
		for (int i = 0; i < 300; i++) {
			net.side[draw(HOSTS)] ^= draw(20) == 0;
			net.skew_ns[draw(HOSTS)] = ((int64_t)draw(200) - 100) * 1000000000;
			sum += change_at_random(draw(HOSTS));
			run(draw(3));
		}
		expected = joined("01234");
		heal();
		CU_ASSERT_EQUAL(fingerprint(&replicas[0].store), expected);
		CU_ASSERT_EQUAL(strtoll(show(0, "counter", WEFT_STATE_LATEST), NULL, 10), sum);
	}
}

static void concurrent_writes_are_kept_and_resolved_by_the_rule(void)
{
	reset(suite_seed());
	put(0, WEFT_STATE_MAP, "map", "k", "old");
	heal();
	partition();
	net.side[4] = 2;
	put(0, WEFT_STATE_MAP, "map", "k", "10");
	put(0, WEFT_STATE_MAP, "map", "same", "x");
	run(1);
	put(4, WEFT_STATE_MAP, "map", "k", "9");
	run(1);
	put(2, WEFT_STATE_MAP, "map", "k", "9.5");
	put(2, WEFT_STATE_MAP, "map", "same", "x");
	run(10);
	heal();
	run(300);
	CU_ASSERT_STRING_EQUAL(show(1, "map", WEFT_STATE_LATEST), "k=9.5!! same=x ");
	CU_ASSERT_STRING_EQUAL(show(1, "map", WEFT_STATE_MIN), "k=9!! same=x ");
	CU_ASSERT_STRING_EQUAL(show(1, "m*", WEFT_STATE_MAX), "k=10!! same=x ");
	CU_ASSERT_STRING_EQUAL(show(1, "*", WEFT_STATE_ALL), "k=9.5!! k=9!! k=10!! same=x ");
	CU_ASSERT_STRING_EQUAL(show(1, "ma", WEFT_STATE_ALL), "");
	CU_ASSERT_EQUAL(net.conflicts_reported, 3);
	CU_ASSERT_EQUAL(replicas[3].conflicts, 1);
	put(3, WEFT_STATE_MAP, "map", "k", "new");
	run(300);
	CU_ASSERT_STRING_EQUAL(show(0, "map", WEFT_STATE_ALL), "k=new same=x ");
	CU_ASSERT_EQUAL(replicas[3].conflicts, 0);
}

static void an_add_wins_over_a_concurrent_removal_only(void)
{
	reset(suite_seed());
	put(0, WEFT_STATE_SET, "set", "a", "");
	put(0, WEFT_STATE_SET, "set", "b", "");
	heal();
	partition();
	put(0, WEFT_STATE_SET, "set", "a", "");
	run(10);
	CU_ASSERT_EQUAL(weft__crdt_remove(at(3), "set", ""), 0);
	CU_ASSERT_EQUAL(weft__crdt_remove(at(3), "set", "a"), -WEFT_ENOENT);
	heal();
	CU_ASSERT_STRING_EQUAL(show(3, "set", WEFT_STATE_ALL), "a= ");
}

static void the_clock_follows_what_it_has_seen_but_not_a_far_future(void)
{
	reset(suite_seed());
	net.skew_ns[0] = 30 * INT64_C(1000000000);
	net.skew_ns[1] = (int64_t)DAY_NS;
	put(0, WEFT_STATE_REGISTER, "a", "", "");
	put(1, WEFT_STATE_REGISTER, "b", "", "");
	heal();
	partition();
	put(2, WEFT_STATE_REGISTER, "c", "", "");
	CU_ASSERT(replicas[2].clock_ns > replicas[0].clock_ns);
	CU_ASSERT(replicas[2].clock_ns < replicas[1].clock_ns);
	net.skew_ns[1] = 0;
	put(1, WEFT_STATE_REGISTER, "d", "", "");
	CU_ASSERT(replicas[1].clock_ns < replicas[2].clock_ns + DAY_NS / 2);
}

static void a_new_host_catches_up_in_pages_and_fetches_each_entry_once(void)
{
	char key[16], value[200] = "";

	reset(suite_seed());
	memset(value, 'v', sizeof value - 1);
	for (int i = 0; i < 6000; i++) {
		snprintf(key, sizeof key, "%u", draw(4000));
		put(draw(2), WEFT_STATE_MAP, "map", key, value);
	}
	heal();
	run(300);
	restart(2);
	net.sent_bytes = 0;
	weft__crdt_expedite(at(1));
	weft__crdt_expedite(at(3));
	run(80);
	CU_ASSERT_TRUE(have_converged());
	CU_ASSERT(net.sent_bytes < replicas[0].store.bytes * 5 / 4);
	restart(2);
	net.fault_percent = 30;
	heal();
}

static void a_removal_outlives_any_number_of_restarts(void)
{
	reset(suite_seed());
	put(2, WEFT_STATE_REGISTER, "register", "", "x");
	heal();
	net.side[0] = 1;
	CU_ASSERT_EQUAL(weft__crdt_remove(at(0), "register", ""), 0);
	weft__crdt_confirm(&replicas[0].store, &(struct crdt_record){{replicas[2].id, 1}, .last = 1});
	for (uint64_t id = 1; id <= 70000; id++)
		weft__crdt_join(&replicas[0].store,
				&(struct crdt_record){{id, 1}, 1, .time_ns = at(0)->time.wall_ns + DAY_NS});
	net.now_ns += 100 * DAY_NS;
	run(100);
	net.side[0] = 0;
	weft__crdt_sync(at(0), 2, CRDT_CATCH_UP);
	run(10);
	CU_ASSERT(replicas[0].sync.is_done);
	CU_ASSERT_STRING_EQUAL(show(0, "register", WEFT_STATE_ALL), "");
}

static void a_removal_outlives_the_hosts_that_saw_it(void)
{
	reset(suite_seed());
	put(2, WEFT_STATE_REGISTER, "register", "", "x");
	heal();
	partition();
	CU_ASSERT_EQUAL(weft__crdt_remove(at(3), "register", ""), 0);
	for (unsigned int host = 2; host < HOSTS; host++) {
		run(300);
		net.now_ns += 100 * DAY_NS;
		restart(host);
		weft__crdt_sync(at(host), host == 2 ? HOSTS : host, CRDT_CATCH_UP);
	}
	run(300);
	put(0, WEFT_STATE_REGISTER, "other", "", "y");
	heal();
	CU_ASSERT_STRING_EQUAL(show(0, "*", WEFT_STATE_ALL), "=y ");
}

static void bad_writes_and_writes_beyond_the_limit_change_nothing(void)
{
	static char value[WEFT_STATE_VALUE_MAX + 2];
	char key[16];
	int rc = 0;

	reset(suite_seed());
	put(0, WEFT_STATE_SET, "set", "a", "");
	CU_ASSERT_EQUAL(try_write(0, WEFT_STATE_MAP, "set", "a", "x"), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(try_write(0, WEFT_STATE_SET, "set", "", ""), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(try_write(0, WEFT_STATE_SET, "s*", "a", ""), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(try_write(0, WEFT_STATE_SET, "s t", "a", ""), -WEFT_EINVAL);
	memset(value, 'v', sizeof value - 1);
	CU_ASSERT_EQUAL(try_write(0, WEFT_STATE_MAP, "map", "a", value), -WEFT_EMSGSIZE);
	CU_ASSERT_STRING_EQUAL(show(0, "*", WEFT_STATE_ALL), "a= ");
	for (int i = 0; rc == 0; i++) {
		snprintf(key, sizeof key, "%d", i);
		rc = try_write(0, WEFT_STATE_MAP, "map", key, value + 1);
	}
	CU_ASSERT_EQUAL(rc, -WEFT_EQUOTA);
	CU_ASSERT(replicas[0].store.bytes <= CRDT_BYTES_MAX);
	put(0, WEFT_STATE_MAP, "map", "0", value + 1);
}

/* Hosts 0 and 2 are no neighbours, so only the sync connects them. */
static void a_finished_sync_has_transferred_everything_despite_loss_and_writes(void)
{
	static char value[20000];

	memset(value, 'v', sizeof value - 1);
	for (uint64_t seed = suite_seed(), end = seed + 60; seed != end; seed++) {
		unsigned int active = seed % 2 ? 0 : 2;
		struct crdt_store before = {0};
		uint64_t changes;

		reset(seed);
		net.side[0] = 1;
		for (unsigned int i = draw(30); i > 0; i--) {
			put(0, WEFT_STATE_MAP, "large", (char[]){(char)('a' + draw(26)), 0}, value);
			change_at_random(0);
		}
		run(5);
		join_store(&before, &replicas[0].store);
		net.side[2] = 1;
		net.fault_percent = draw(30);
		weft__crdt_sync(at(active), 3 - active, active ? CRDT_CATCH_UP : CRDT_HAND_OVER);
		for (int i = 0; i < 20000 && !replicas[active].sync.is_done; i++) {
			increment(2 - active, 1);
			run(1);
		}
		CU_ASSERT_TRUE(replicas[active].sync.is_done);
		changes = replicas[2].store.changes;
		join_store(&replicas[2].store, &before);
		CU_ASSERT_EQUAL(replicas[2].store.changes, changes);
		weft__crdt_store_fini(&before);
	}
}

static bool sync_is_partial(enum crdt_direction direction)
{
	weft__crdt_sync(at(0), 2, direction);
	run(100);
	CU_ASSERT_TRUE(replicas[0].sync.is_done);
	return replicas[0].sync.is_partial;
}

static void a_sync_from_a_starting_peer_or_to_a_discarding_one_is_partial(void)
{
	reset(suite_seed());
	increment(0, 1);
	for (unsigned int flags = 0; flags < 4; flags++) {
		replicas[1].is_starting = flags & 1;
		replicas[1].is_discarding = flags & 2;
		CU_ASSERT_EQUAL(sync_is_partial(CRDT_CATCH_UP), replicas[1].is_starting);
		CU_ASSERT_EQUAL(sync_is_partial(CRDT_HAND_OVER), replicas[1].is_discarding);
	}
}

static void a_pull_of_version_0_1_gets_its_tag_back_unchanged(void)
{
	const struct crdt_header pull = {CRDT_VERSION, CRDT_PULL, .tag = 7};

	reset(suite_seed());
	replicas[0].is_starting = replicas[0].is_discarding = true;
	weft__crdt_receive(at(0), 2, &pull, sizeof pull);
	CU_ASSERT_EQUAL(replicas[0].out.header.kind, CRDT_PAGE);
	CU_ASSERT_EQUAL(replicas[0].out.header.tag, pull.tag);
}

static void a_frame_loads_whole_or_not_at_all(void)
{
	struct crdt_frame frame = {0};
	size_t valid_bytes;

	reset(suite_seed());
	for (int i = 0; i < 200; i++, run(1))
		change_at_random(draw(HOSTS));
	weft__crdt_frame_add_store(&frame, &replicas[0].store);
	seal_as_version_1(&frame, 0);
	restart(1);
	for (size_t i = 1; i < frame.len_bytes; i++) {
		CU_ASSERT_EQUAL(weft__crdt_file_load(at(1), frame.data, i, &valid_bytes), -WEFT_EPROTO);
		frame.data[i] ^= 1;
		CU_ASSERT_EQUAL(weft__crdt_file_load(at(1), frame.data, frame.len_bytes, &valid_bytes), -WEFT_EPROTO);
		frame.data[i] ^= 1;
	}
	CU_ASSERT_EQUAL(replicas[1].store.changes, 0);
	CU_ASSERT_EQUAL(weft__crdt_file_load(at(1), frame.data, frame.len_bytes, &valid_bytes), 0);
	CU_ASSERT_EQUAL(fingerprint(&replicas[1].store), fingerprint(&replicas[0].store));
	free(frame.data);
}

/* The last 64 bytes of a block, and the frame that did not fit into them. */
static void padding_of_version_1_is_read_and_written(void)
{
	FILE *file = fopen(GOLDEN_DIR "/padding-1", "re");
	_Alignas(8) char golden[256];
	size_t len_bytes = file ? fread(golden, 1, sizeof golden, file) : 0, valid_bytes;
	struct crdt_frame frame = {0};

	CU_ASSERT_FATAL(file && fclose(file) == 0);
	reset(suite_seed());
	CU_ASSERT_EQUAL(weft__crdt_file_load(at(0), golden, len_bytes, &valid_bytes), 0);
	CU_ASSERT_STRING_EQUAL(show(0, "visits", WEFT_STATE_ALL), "5");
	weft__crdt_frame_add_store(&frame, &replicas[0].store);
	seal_as_version_1(&frame, CRDT_BLOCK_BYTES - 64);
	CU_ASSERT(frame.len_bytes == len_bytes && memcmp(frame.data, golden, len_bytes) == 0);
	free(frame.data);
}

/* 100 entries, written as a snapshot and appends. Their values hold frames that would remove them all. */
static size_t write_file_with_frames_as_values(char *file)
{
	static char value[WEFT_STATE_VALUE_MAX];
	struct crdt_frame frame = {0};
	size_t len_bytes = 0;

	weft__crdt_frame_add(&frame,
			     &(struct crdt_record){{replicas[0].id, 1}, 100, .size = sizeof(struct crdt_record)});
	seal_as_version_1(&frame, 0);
	for (size_t i = 0; i + frame.len_bytes <= sizeof value; i += frame.len_bytes + 1) /* at every alignment */
		memcpy(value + i, frame.data, frame.len_bytes);
	frame.len_bytes = 0;
	for (size_t i = 0; i < 100; i++) {
		const struct weft_state_item item = {"map", (char[]){(char)(i + 1), 0}, value, draw(sizeof value),
						     .type = WEFT_STATE_MAP};

		CU_ASSERT_EQUAL_FATAL(weft__crdt_write(at(0), &item), 0);
		weft__crdt_frame_add(&frame, replicas[0].store.entries.at[i]);
		if (i >= 49) {
			seal_as_version_1(&frame, len_bytes);
			memcpy(file + len_bytes, frame.data, frame.len_bytes);
			len_bytes += frame.len_bytes;
			frame.len_bytes = 0;
		}
	}
	free(frame.data);
	return len_bytes;
}

static void damage_costs_one_block_at_most_and_no_value_passes_for_a_frame(void)
{
	static _Alignas(8) char file[100 * CRDT_BLOCK_BYTES];
	size_t len_bytes, valid_bytes;

	reset(suite_seed());
	len_bytes = write_file_with_frames_as_values(file);
	CU_ASSERT_EQUAL(weft__crdt_file_load(at(1), file, len_bytes, &valid_bytes), 0);
	CU_ASSERT_EQUAL(fingerprint(&replicas[1].store), fingerprint(&replicas[0].store));
	for (size_t i = 0; i < 50; i++) {
		size_t bad = i < 16 ? i : draw(len_bytes);

		restart(1);
		replicas[1].host = replicas[0].host; /* or it would serve the entries as those of a renamed host */
		file[bad] ^= 1;
		CU_ASSERT_EQUAL(weft__crdt_file_load(at(1), file, len_bytes, &valid_bytes), -WEFT_EPROTO);
		file[bad] ^= 1;
		CU_ASSERT(valid_bytes + CRDT_BLOCK_BYTES >= len_bytes);
		CU_ASSERT(replicas[1].store.bytes + CRDT_BLOCK_BYTES >= replicas[0].store.bytes);
	}
	heal();
	CU_ASSERT_EQUAL(replicas[1].store.entries.count, 100);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(the_join_is_idempotent_commutative_and_associative),
		SUITE_CASE(replicas_converge_on_the_join_despite_loss_duplication_and_reordering),
		SUITE_CASE(concurrent_writes_are_kept_and_resolved_by_the_rule),
		SUITE_CASE(an_add_wins_over_a_concurrent_removal_only),
		SUITE_CASE(the_clock_follows_what_it_has_seen_but_not_a_far_future),
		SUITE_CASE(a_new_host_catches_up_in_pages_and_fetches_each_entry_once),
		SUITE_CASE(a_removal_outlives_any_number_of_restarts),
		SUITE_CASE(a_removal_outlives_the_hosts_that_saw_it),
		SUITE_CASE(bad_writes_and_writes_beyond_the_limit_change_nothing),
		SUITE_CASE(a_finished_sync_has_transferred_everything_despite_loss_and_writes),
		SUITE_CASE(a_sync_from_a_starting_peer_or_to_a_discarding_one_is_partial),
		SUITE_CASE(a_pull_of_version_0_1_gets_its_tag_back_unchanged),
		SUITE_CASE(a_frame_loads_whole_or_not_at_all),
		SUITE_CASE(padding_of_version_1_is_read_and_written),
		SUITE_CASE(damage_costs_one_block_at_most_and_no_value_passes_for_a_frame),
	};

	return suite_main("crdt", cases, SUITE_COUNT(cases), argc, argv);
}
