/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A recorder's log, and what is fetched from it. tests/system/test_replay.py has recorders and replays as processes.
 */
#include "replay/cursor.h"
#include "replay/fetch.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <sys/resource.h>
#include <unistd.h>

static char path[64];
static struct recording recording;
static struct latest_index latest;

static int add_to_index(const struct recording_block *block, void *user)
{
	return weft__latest_add(user, block);
}

static int open_log(void)
{
	weft__latest_init(&latest, 1);
	return weft__recording_open(&recording, path, add_to_index, &latest);
}

static void close_log(void)
{
	weft__recording_close(&recording);
	weft__latest_fini(&latest);
}

static void begin(void)
{
	snprintf(path, sizeof path, "/dev/shm/weft-recording-XXXXXX");
	CU_ASSERT_FATAL(mkdtemp(path) && open_log() == 0);
}

static void restart(void)
{
	close_log();
	CU_ASSERT_FATAL(open_log() == 0);
}

static void end(void)
{
	weft__directory_remove(&recording.dir, FILE_SEGMENT, 0, UINT64_MAX);
	unlinkat(recording.dir.fd, "identity", 0);
	unlinkat(recording.dir.fd, LOCK_NAME, 0);
	close_log();
	CU_ASSERT(rmdir(path) == 0);
}

/* A block with a message for each character, which is both the last token of its topic and its data. */
static int append(const char *letters, uint64_t sequence, uint64_t time_ns, bool starts_segment)
{
	struct replay_buffer batch = {0};
	struct recording_block block;
	int rc;

	for (; *letters; letters++) {
		const char topic[] = {'t', '.', *letters, 0};
		const struct weft_topic_message message = {
			.topic = topic, .data = letters, .len_bytes = 1, .publisher = 7, .sequence = sequence++};

		CU_ASSERT(weft__replay_encode(&batch, &message) == 0);
	}
	rc = weft__recording_append(&recording, (struct replay_input){batch.data, batch.len_bytes}, time_ns,
				    starts_segment, &block)
		     ?: weft__latest_add(&latest, &block);
	free(batch.data);
	return rc;
}

/* As "a1 b2 ": the data and sequence number of each message, "-N" for missed ones, and "?" for a loss of unknown size. */
static const char *fetch(struct replay_query query)
{
	static char text[256];
	struct replay_position position = weft__fetch_start(&recording, &query);
	struct weft_topic_message message;
	struct replay_buffer out = {0};
	struct replay_place after;
	struct replay_input in;
	char *at = text;

	*query.pattern = *query.pattern ?: '>';
	CU_ASSERT(weft__fetch(&recording, &latest, &(struct replay_request){.query = query}, &position, &out) == 0);
	CU_ASSERT(position.place.block == recording.end);
	*at = 0;
	for (in = (struct replay_input){out.data, out.len_bytes}; weft__replay_decode_entry(&in, &after, &message);)
		if (message.missed == WEFT_TOPIC_MISSED_UNKNOWN)
			at += sprintf(at, "? ");
		else if (message.missed)
			at += sprintf(at, "-%" PRIu64 " ", message.missed);
		else
			at += sprintf(at, "%.*s%" PRIu64 " ", (int)message.len_bytes, (const char *)message.data,
				      message.sequence);
	CU_ASSERT(in.left_bytes == 0);
	free(out.data);
	return text;
}

#define FETCHES(expected, ...) CU_ASSERT_STRING_EQUAL(fetch((struct replay_query){.id = 1, __VA_ARGS__}), expected)

static void flip(struct file file, uint64_t offset)
{
	char byte = 0;

	CU_ASSERT_FATAL(weft__file_open(&file, O_RDWR) == 0 && weft__file_read(&file, &byte, 1, offset) == 0);
	byte ^= 1;
	CU_ASSERT(weft__file_write(&file, &byte, 1, offset) == 0);
	weft__file_close(&file);
}

static void a_fetch_starts_at_the_start_the_last_values_a_time_or_a_position(void)
{
	uint64_t id;

	begin();
	id = recording.id;
	FETCHES("");
	CU_ASSERT(append("abc", 1, 100, false) == 0 && append("a", 4, 200, false) == 0);
	CU_ASSERT(append("bb", 5, 300, true) == 0 && append("d", 7, 250, false) == 0);
	for (int i = 0; i < 2; i++, restart()) {
		FETCHES("a1 b2 c3 a4 b5 b6 d7 ");
		FETCHES("b2 b5 b6 ", .pattern = "*.b");
		FETCHES("c3 a4 b6 d7 ", .last = true);
		FETCHES("a4 ", .last = true, .pattern = "t.a");
		FETCHES("a4 b5 b6 d7 ", .since_ns = 200);
		FETCHES("b5 b6 d7 ", .since_ns = 300);
		FETCHES("", .since_ns = 301);
		FETCHES("c3 a4 b5 b6 d7 ", .position = {.recorder = id, .place = {0, 80}});
		FETCHES("b5 b6 d7 ", .since_ns = 300, .position = {.recorder = id + 1, .place = {0, 80}});
		FETCHES("? ", .position = {.recorder = id, .place = {recording.end + 1, 0}});
	}
	end();
}

static void a_tail_that_is_torn_at_any_byte_is_truncated(void)
{
	begin();
	CU_ASSERT(append("a", 1, 1, false) == 0);
	for (off_t kept = 0; kept < 88; kept++) {
		CU_ASSERT(append("b", 2, 1, false) == 0 && recording.end == 176);
		CU_ASSERT(ftruncate(recording.writing.fd, (kept ? 0 : 88) + kept) == 0);
		restart();
		FETCHES("a1 ");
	}
	CU_ASSERT(append("c", 2, 1, false) == 0);
	restart();
	FETCHES("a1 c2 ");
	end();
}

static void damage_to_any_byte_of_a_block_is_reported_and_spares_the_others(void)
{
	begin();
	CU_ASSERT(append("a", 1, 1, false) == 0 && append("b", 2, 1, false) == 0 && append("c", 3, 1, false) == 0);
	for (uint64_t offset = 88; offset < 176; offset++) {
		flip(weft__file(&recording.dir, FILE_SEGMENT, 0), offset);
		if (offset % 40 == 0)
			restart();
		FETCHES("a1 ? c3 ");
		flip(weft__file(&recording.dir, FILE_SEGMENT, 0), offset);
	}
	end();
}

static void a_failed_write_leaves_nothing_and_can_be_retried(void)
{
	struct rlimit usual;
	int first, second;

	begin();
	CU_ASSERT(append("a", 1, 1, false) == 0);
	signal(SIGXFSZ, SIG_IGN);
	getrlimit(RLIMIT_FSIZE, &usual);
	setrlimit(RLIMIT_FSIZE, &(struct rlimit){150, usual.rlim_max});
	first = append("bcd", 2, 1, false);
	second = append("bcd", 2, 1, false);
	setrlimit(RLIMIT_FSIZE, &usual);
	CU_ASSERT(first < 0 && second < 0);
	FETCHES("a1 ");
	CU_ASSERT(append("bcd", 2, 1, false) == 0 && recording.count == 2);
	restart();
	FETCHES("a1 b2 c3 d4 ");
	end();
}

static void a_write_to_a_deleted_segment_fails(void)
{
	begin();
	CU_ASSERT(append("a", 1, 1, false) == 0);
	weft__directory_remove(&recording.dir, FILE_SEGMENT, 0, UINT64_MAX);
	CU_ASSERT(append("b", 2, 1, false) == -WEFT_ENOENT);
	CU_ASSERT(append("b", 2, 1, false) == 0);
	FETCHES("? b2 ");
	end();
}

static void segments_expire_by_size_or_age_and_a_position_in_them_gets_a_report(void)
{
	begin();
	for (uint64_t i = 1; i <= 4; i++)
		CU_ASSERT(append("a", i, 100 * i, true) == 0);
	weft__recording_trim(&recording, recording.end - 1, 0);
	FETCHES("a2 a3 a4 ");
	weft__recording_trim(&recording, UINT64_MAX, 300);
	restart();
	FETCHES("? a3 a4 ", .position = {.recorder = recording.id, .place = {88, 0}});
	FETCHES("a3 a4 ", .position = {.recorder = recording.id, .place = {176, 0}});
	weft__recording_trim(&recording, 0, UINT64_MAX);
	FETCHES("a4 ");
	end();
}

static void a_directory_that_is_in_use_newer_or_damaged_is_refused(void)
{
	struct recording_identity identity = {.version = RECORDING_VERSION + 1};
	struct file file = {&recording.dir, -1, "identity"};
	struct recording other;

	begin();
	CU_ASSERT(append("a", 1, 1, false) == 0);
	CU_ASSERT(weft__recording_open(&other, path, add_to_index, &latest) == -WEFT_EBUSY);
	weft__recording_close(&other);
	weft__stamp_set(&identity, RECORDING_IDENTITY_MAGIC, sizeof identity);
	CU_ASSERT(weft__file_open(&file, O_WRONLY) == 0 && weft__file_write(&file, &identity, sizeof identity, 0) == 0);
	weft__file_close(&file);
	close_log();
	CU_ASSERT(open_log() == -WEFT_EVERSION);
	flip(file, 30);
	close_log();
	CU_ASSERT(open_log() == -WEFT_EPROTO);
	weft__file_remove(&file);
	close_log();
	CU_ASSERT(open_log() == -WEFT_EPROTO);
	end();
}

static void copy_golden(const struct directory *golden, struct file to)
{
	struct file from = to;
	uint64_t size_bytes = 0;
	char data[1024];

	from.dir = golden;
	CU_ASSERT_FATAL(weft__file_open(&from, O_RDONLY) == 0 && weft__file_size(&from, &size_bytes) == 0);
	CU_ASSERT_FATAL(size_bytes <= sizeof data && weft__file_read(&from, data, size_bytes, 0) == 0);
	CU_ASSERT(weft__file_open(&to, O_WRONLY | O_CREAT) == 0 && weft__file_write(&to, data, size_bytes, 0) == 0);
	weft__file_close(&from);
	weft__file_close(&to);
}

static void a_log_of_version_1_is_read(void)
{
	struct directory golden;

	begin();
	CU_ASSERT_FATAL(weft__directory_open(&golden, GOLDEN) == 0);
	copy_golden(&golden, (struct file){&recording.dir, -1, "identity"});
	copy_golden(&golden, weft__file(&recording.dir, FILE_SEGMENT, 0));
	weft__directory_close(&golden);
	restart();
	CU_ASSERT(recording.id == UINT64_C(0xd6291d8c5d145838));
	FETCHES("first1 1 -3 a longer one5 ? ");
	FETCHES("-3 a longer one5 ? ", .since_ns = UINT64_C(1800000000000000001));
	FETCHES("1 ", .pattern = "t.empty");
	end();
}

static void gaps_and_overlaps_become_reports(void)
{
	struct weft_topic_message message = {.sequence = 5}, due;

	CU_ASSERT(!weft__sequences_due(0, &message).missed && !weft__sequences_due(11, &message).missed);
	due = weft__sequences_due(4, &message);
	CU_ASSERT(due.sequence == 2 && due.missed == 3 && progress_after(&due) == 10);
	message.missed = 10;
	due = weft__sequences_due(16, &message);
	CU_ASSERT(due.sequence == 8 && due.missed == 7);
	message.missed = WEFT_TOPIC_MISSED_UNKNOWN;
	CU_ASSERT(weft__sequences_due(10, &message).missed == message.missed && progress_after(&message) == 11);
}

static void the_least_recent_publisher_is_forgotten(void)
{
	struct sequence_table table;
	int rc = 0;

	weft__sequences_init(&table);
	for (uint64_t id = 1; id <= SEQUENCES_MAX; id++)
		rc |= weft__sequences_advance(&table, id, 4);
	CU_ASSERT(rc == 0 && weft__sequences_advance(&table, 1, 2) == 0 && weft__sequences_advance(&table, 0, 2) == 0);
	CU_ASSERT(weft__sequences_get(&table, 1) == 4 && !weft__sequences_get(&table, 2));
	weft__sequences_fini(&table);
}

static void a_cursor_of_version_1_is_read_and_written(void)
{
	const char *const bad[] = {"", "1", "2-a-0-0-0-0", "1-0-0-0-0-0", "1-a-0-0-0-0-7", "1-a-0-0-0-0x1"};
	struct replay_position position;
	struct sequence_table ahead;
	char *text;

	weft__sequences_init(&ahead);
	for (size_t i = 0; i < SUITE_COUNT(bad); i++)
		CU_ASSERT(weft__replay_cursor_parse(bad[i], &position, &ahead) == -WEFT_EINVAL);
	CU_ASSERT(weft__replay_cursor_parse("1-a-58-28-3-4-7-c", &position, &ahead) == 0);
	CU_ASSERT(position.recorder == 10 && position.place.block == 88 && weft__sequences_get(&ahead, 7) == 12);
	CU_ASSERT_FATAL(weft__replay_cursor_format(&position, &ahead, &text) == 0);
	CU_ASSERT_STRING_EQUAL(text, "1-a-58-28-3-4-7-c");
	free(text);
	weft__sequences_fini(&ahead);
}

static void a_pattern_covers_only_narrower_ones(void)
{
	CU_ASSERT(weft__replay_covers(">", "*.b") && weft__replay_covers("a.>", "a.*.>"));
	CU_ASSERT(weft__replay_covers("a.*", "a.b") && weft__replay_covers("a.*", "a.*"));
	CU_ASSERT(!weft__replay_covers("a.*", "a.>") && !weft__replay_covers("a.b", "a.*"));
	CU_ASSERT(!weft__replay_covers("a.>", "a") && !weft__replay_covers("a", "a.b") &&
		  !weft__replay_covers("a", "ab"));
}

static void a_request_counts_only_on_the_topic_that_is_authorized_for_its_pattern(void)
{
	struct replay_request request = {.query = {.version = REPLAY_VERSION, .id = 1, .pattern = "a.*.c"}}, decoded;
	char topic[WEFT_TOPIC_NAME_MAX + 1], scope[WEFT_TOPIC_NAME_MAX + 1];
	const struct weft_topic_message message = {.topic = topic, .data = &request, .len_bytes = sizeof request};

	weft__replay_topic(REPLAY_REQUESTS, &request.query, topic);
	CU_ASSERT_STRING_EQUAL(weft__replay_scope(topic, scope), "a.>");
	CU_ASSERT(weft__replay_decode_request(&message, &decoded));
	request.query.pattern[0] = '*';
	CU_ASSERT(!weft__replay_decode_request(&message, &decoded));
	CU_ASSERT_STRING_EQUAL(weft__replay_scope(REPLAY_REPLIES "1.a.b", scope), "a.b");
	CU_ASSERT_STRING_EQUAL(weft__replay_scope(REPLAY_REPLIES "1.c++.+44.+.x", scope), "c++.+44.>");
	snprintf(request.query.pattern, sizeof request.query.pattern, "a.+c");
	weft__replay_topic(REPLAY_REQUESTS, &request.query, topic);
	request.query.pattern[2] = '*';
	CU_ASSERT(!weft__replay_decode_request(&message, &decoded));
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_fetch_starts_at_the_start_the_last_values_a_time_or_a_position),
		SUITE_CASE(a_tail_that_is_torn_at_any_byte_is_truncated),
		SUITE_CASE(damage_to_any_byte_of_a_block_is_reported_and_spares_the_others),
		SUITE_CASE(a_failed_write_leaves_nothing_and_can_be_retried),
		SUITE_CASE(a_write_to_a_deleted_segment_fails),
		SUITE_CASE(segments_expire_by_size_or_age_and_a_position_in_them_gets_a_report),
		SUITE_CASE(a_directory_that_is_in_use_newer_or_damaged_is_refused),
		SUITE_CASE(a_log_of_version_1_is_read),
		SUITE_CASE(gaps_and_overlaps_become_reports),
		SUITE_CASE(the_least_recent_publisher_is_forgotten),
		SUITE_CASE(a_cursor_of_version_1_is_read_and_written),
		SUITE_CASE(a_pattern_covers_only_narrower_ones),
		SUITE_CASE(a_request_counts_only_on_the_topic_that_is_authorized_for_its_pattern),
	};

	return suite_main("recording", cases, SUITE_COUNT(cases), argc, argv);
}
