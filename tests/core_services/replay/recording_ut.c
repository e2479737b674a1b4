/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A recorder's log, and what is fetched from it. tests/system/test_replay.py has recorders and replays as processes.
 */
#include "replay/batch.h"
#include "replay/clock.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <sys/resource.h>
#include <unistd.h>

static char path[64];
static struct replay_source source;
static struct recorder_batch batch;

static int add_to_index(const struct recording_block *block, void *user)
{
	struct replay_input in = block->records;
	struct replay_record record;

	while (weft__replay_decode(&in, &record))
		CU_ASSERT(weft__batch_recover(user, &record, block->position) == 0);
	return weft__latest_add(&source.latest, &source.log, block);
}

static int open_log(void)
{
	batch = (struct recorder_batch){.source = &source, .expects_first = true};
	weft__sequences_init(&batch.publishers);
	weft__latest_init(&source.latest, 1);
	weft__gaps_init(&source.gaps);
	return weft__recording_open(&source.log, path) ?: weft__recording_recover(&source.log, add_to_index, &batch);
}

static void close_log(void)
{
	weft__recording_close(&source.log);
	weft__latest_fini(&source.latest);
	weft__gaps_fini(&source.gaps);
	weft__sequences_fini(&batch.publishers);
	free(batch.records.data);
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
	weft__directory_remove(&source.log.dir, FILE_SEGMENT, 0, UINT64_MAX);
	unlinkat(source.log.dir.fd, "identity", 0);
	unlinkat(source.log.dir.fd, "log.seal", 0);
	unlinkat(source.log.dir.fd, LOCK_NAME, 0);
	close_log();
	CU_ASSERT(rmdir(path) == 0);
}

static int commit(uint64_t time_ns, bool starts_segment)
{
	struct recording_block block;
	int rc = weft__recording_append(&source.log, (struct replay_input){batch.records.data, batch.records.len_bytes},
					time_ns, starts_segment, &block);

	rc = rc ?: weft__latest_add(&source.latest, &source.log, &block);
	weft__batch_clear(&batch);
	return rc;
}

static struct weft_topic_message letter(const char *at, uint64_t sequence, char topic[4])
{
	snprintf(topic, 4, "t.%c", *at);
	return (struct weft_topic_message){
		.topic = topic, .data = at, .len_bytes = 1, .publisher = 7, .sequence = sequence};
}

/* A block with a message for each character, which is both the last token of its topic and its data. */
static int append(const char *letters, uint64_t sequence, uint64_t time_ns, bool starts_segment)
{
	char topic[4];

	for (; *letters; letters++) {
		const struct weft_topic_message message = letter(letters, sequence++, topic);

		CU_ASSERT(weft__replay_encode(&batch.records, &message) == 0);
	}
	return commit(time_ns, starts_segment);
}

/* The same as a recorder adds them. */
static void record(const char *letters, uint64_t sequence, uint64_t fetched_ns)
{
	char topic[4];

	for (; *letters; letters++) {
		const struct weft_topic_message message = letter(letters, sequence++, topic);

		CU_ASSERT(weft__batch_add(&batch, &message, (struct replay_time){.wall_ns = fetched_ns}) == 0);
	}
	CU_ASSERT(commit(1000, false) == 0);
}

static void note(struct replay_note what, uint64_t time_ns, bool starts_segment)
{
	CU_ASSERT(weft__batch_add_note(&batch, &what) == 0 && commit(time_ns, starts_segment) == 0);
}

/* As "a1 b2 ": each message's data and sequence number, "-N" for missed ones, "?" for an unknown loss, and "! " for downtime. */
static char *describe(char *at, struct replay_input in)
{
	struct replay_record entry;
	struct replay_place after;

	while (weft__replay_decode_entry(&in, &after, &entry))
		if (entry.message.missed == WEFT_TOPIC_MISSED_UNKNOWN)
			at += sprintf(at, !entry.message.publisher && entry.message.sequence ? "! " : "? ");
		else if (entry.message.missed)
			at += sprintf(at, "-%" PRIu64 " ", entry.message.missed);
		else
			at += sprintf(at, "%.*s%" PRIu64 " ", (int)entry.message.len_bytes,
				      (const char *)entry.message.data, entry.message.sequence);
	CU_ASSERT(in.left_bytes == 0);
	return at;
}

static const char *fetch_all(struct replay_request request)
{
	static char text[256];
	struct replay_position position = weft__fetch_start(&source.log, &request);
	char *at = text;

	*request.query.pattern = *request.query.pattern ?: '>';
	*at = 0;
	do {
		struct replay_buffer out = {0};

		CU_ASSERT_FATAL(weft__fetch(&source, &request, &position, &out) == 0);
		at = describe(at, (struct replay_input){out.data, out.len_bytes});
		request.query.position = position;
		free(out.data);
	} while (position.place.block != source.log.end);
	return text;
}

/* The result must not depend on the size of the replies. */
static const char *fetch(struct replay_query query)
{
	char whole[256];
	const char *text;

	snprintf(whole, sizeof whole, "%s", fetch_all((struct replay_request){.query = query}));
	CU_ASSERT_STRING_EQUAL(fetch_all((struct replay_request){.query = query, .max_bytes = 1}), whole);
	source.bookmark = &(struct replay_bookmark){0};
	text = fetch_all((struct replay_request){.query = query, .max_bytes = 1});
	source.bookmark = NULL;
	CU_ASSERT_STRING_EQUAL(text, whole);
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
	id = source.log.id;
	FETCHES("");
	CU_ASSERT(append("abc", 1, 100, false) == 0 && append("a", 4, 200, false) == 0);
	CU_ASSERT(append("bb", 5, 300, true) == 0 && append("d", 7, 250, false) == 0);
	for (int i = 0; i < 2; i++, restart()) {
		FETCHES("a1 b2 c3 a4 b5 b6 d7 ");
		FETCHES("b2 b5 b6 ", .pattern = "*.b");
		FETCHES("c3 a4 b6 d7 ", .last = true);
		FETCHES("a4 ", .last = true, .pattern = "t.a");
		FETCHES("a4 b5 b6 d7 ", .since_ns = 200);
		FETCHES("b5 b6 ", .since_ns = 300);
		FETCHES("", .since_ns = 301);
		FETCHES("c3 a4 b5 b6 d7 ", .position = {.recorder = id, .place = {0, 80}});
		FETCHES("b5 b6 d7 ", .since_ns = 250, .position = {.recorder = id + 1, .place = {0, 80}});
		FETCHES("? ", .position = {.recorder = id, .place = {source.log.end + 1, 0}});
	}
	end();
}

static void a_tail_that_is_torn_at_any_byte_is_truncated(void)
{
	begin();
	CU_ASSERT(append("a", 1, 1, false) == 0);
	for (off_t kept = 0; kept < 88; kept++) {
		struct append_log *file = &source.log.writing;
		char data[40] = {0};

		CU_ASSERT(append("", 2, 1, false) == 0 && weft__append_log_write(file, data, sizeof data, 1) == 0);
		CU_ASSERT(ftruncate(file->file.fd, (off_t)(file->committed - file->start) + kept) == 0);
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
		flip(weft__file(&source.log.dir, FILE_SEGMENT, 0), offset);
		if (offset % 40 == 0)
			restart();
		FETCHES("a1 ? c3 ");
		flip(weft__file(&source.log.dir, FILE_SEGMENT, 0), offset);
	}
	end();
}

static void damage_to_the_last_block_is_no_torn_write(void)
{
	for (uint64_t offset = 88; offset < 176; offset++) {
		begin();
		CU_ASSERT(append("a", 1, 1, false) == 0 && append("b", 2, 1, false) == 0);
		if (offset % 2)
			flip(weft__file(&source.log.dir, FILE_SEGMENT, 0), offset);
		else
			CU_ASSERT(ftruncate(source.log.writing.file.fd, (off_t)offset) == 0);
		if (offset % 4 == 1) /* as version 0.2 leaves a log */
			unlinkat(source.log.dir.fd, "log.seal", 0);
		restart();
		restart();
		FETCHES("a1 ? ");
		CU_ASSERT(append("c", 3, 5, false) == 0);
		restart();
		FETCHES("a1 ? c3 ");
		FETCHES("? c3 ", .since_ns = 3);
		FETCHES("? a1 c3 ", .last = true);
		FETCHES("? a1 ", .last = true, .pattern = "t.a");
		FETCHES("c3 ", .last = true, .pattern = "t.c");
		end();
	}
}

static void a_deleted_last_segment_is_reported(void)
{
	begin();
	CU_ASSERT(append("a", 1, 1, false) == 0 && append("b", 2, 1, true) == 0);
	weft__directory_remove(&source.log.dir, FILE_SEGMENT, 88, UINT64_MAX);
	restart();
	CU_ASSERT(append("c", 3, 1, false) == 0);
	FETCHES("a1 ? c3 ");
	end();
}

static void late_messages_take_the_place_of_their_report(void)
{
	begin();
	CU_ASSERT(weft__recording_save_identity(&source.log, 5) == 0);
	record("a", 1, 0);
	record("h", 8, 0);
	FETCHES("a1 -6 h8 ");
	record("ef", 5, 500);
	record("b", 2, 200);
	FETCHES("a1 b2 -2 e5 f6 -1 h8 ");
	restart();
	record("abcdefghi", 1, 400);
	for (int i = 0; i < 2; i++, restart()) {
		FETCHES("a1 b2 c3 d4 e5 f6 g7 h8 i9 ");
		FETCHES("a1 e5 f6 h8 ", .since_ns = 450);
	}
	CU_ASSERT_STRING_EQUAL(fetch_all((struct replay_request){.flags = REPLAY_PEER}),
			       "a1 -6 h8 e5 f6 b2 c3 d4 g7 i9 ");
	end();
}

static void a_publisher_is_remembered_while_the_log_has_its_messages(void)
{
	struct replay_record other = {REPLAY_CHECKPOINT, .message.sequence = 4};
	int rc = 0;

	begin();
	record("a", 1, 0);
	CU_ASSERT(append("", 0, 1000, true) == 0);
	for (other.message.publisher = 8; other.message.publisher < 8 + SEQUENCES_MAX; other.message.publisher++)
		rc |= weft__batch_recover(&batch, &other, source.log.segments[1].start);
	record("a", 1, 0);
	FETCHES("a1 ");
	weft__recording_trim(&source.log, 0, 0);
	CU_ASSERT(rc == 0 && weft__batch_recover(&batch, &other, source.log.end) == 0);
	CU_ASSERT(!weft__sequences_get(&batch.publishers, 7) && weft__sequences_get(&batch.publishers, 8));
	end();
}

static void downtime_is_reported_until_it_is_filled(void)
{
	struct replay_request resumed = {0};

	begin();
	CU_ASSERT(append("a", 1, 1, false) == 0);
	note((struct replay_note){.kind = NOTE_DOWNTIME}, 2, false);
	resumed.starts[0] = (struct replay_mark){source.log.id, .place.block = source.log.end};
	CU_ASSERT(append("b", 2, 3, false) == 0);
	FETCHES("a1 ! b2 ");
	FETCHES("! a1 b2 ", .last = true);
	CU_ASSERT_STRING_EQUAL(fetch_all(resumed), "! b2 ");
	note((struct replay_note){NOTE_COMPLETE, .completion = {source.log.end, 1}}, 4, false);
	restart();
	FETCHES("a1 b2 ");
	FETCHES("a1 b2 ", .last = true);
	CU_ASSERT_STRING_EQUAL(fetch_all(resumed), "b2 ");
	end();
}

#define SECONDS(count) (REPLAY_SECOND_NS * (count))

static void append_at(const char *letters, uint64_t sequence, uint64_t offset_s, uint64_t uptime_s)
{
	const struct replay_note clock = {NOTE_CLOCK, .epoch = {1, SECONDS(offset_s)}};

	CU_ASSERT(weft__batch_add_note(&batch, &clock) == 0);
	CU_ASSERT(append(letters, sequence, SECONDS(offset_s + uptime_s), true) == 0);
}

static void a_wrong_clock_changes_neither_times_nor_expiry_for_good(void)
{
	struct recorder_clock clock = {{1, SECONDS(500000)}, SECONDS(50), SECONDS(45), SECONDS(45)};

	begin();
	append_at("a", 1, 500000, 10);
	append_at("b", 2, 900000, 20);
	append_at("c", 3, 5, 30);
	append_at("d", 4, 500000, 40);
	for (int i = 0; i < 2; i++, clock.epoch.boot++) {
		restart();
		weft__recorder_clock_correct(&clock, &source.log);
		FETCHES("b2 c3 d4 ", .since_ns = SECONDS(500015));
		FETCHES("c3 d4 ", .since_ns = SECONDS(500025));
		FETCHES("d4 ", .since_ns = SECONDS(500035));
	}
	clock.epoch.offset_ns = SECONDS(7000000);
	CU_ASSERT(weft__recorder_clock_expired(&clock, &source.log, SECONDS(25)) == 0);
	clock.epoch.boot = 1;
	CU_ASSERT(weft__recorder_clock_expired(&clock, &source.log, SECONDS(25)) == source.log.segments[1].end);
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
	CU_ASSERT(append("bcd", 2, 1, false) == 0 && source.log.count == 2);
	restart();
	FETCHES("a1 b2 c3 d4 ");
	end();
}

static void a_write_to_a_deleted_segment_fails(void)
{
	begin();
	CU_ASSERT(append("a", 1, 1, false) == 0);
	weft__directory_remove(&source.log.dir, FILE_SEGMENT, 0, UINT64_MAX);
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
	weft__recording_trim(&source.log, source.log.end - 1, 0);
	FETCHES("? a2 a3 a4 ");
	FETCHES("? a2 a3 a4 ", .since_ns = 150);
	FETCHES("a3 a4 ", .since_ns = 250);
	weft__recording_trim(&source.log, UINT64_MAX, 176);
	restart();
	FETCHES("? a3 a4 ", .position = {.recorder = source.log.id, .place = {88, 0}});
	FETCHES("a3 a4 ", .position = {.recorder = source.log.id, .place = {176, 0}});
	weft__recording_trim(&source.log, 0, UINT64_MAX);
	FETCHES("? a4 ");
	end();
}

static void a_directory_that_is_in_use_newer_or_damaged_is_refused(void)
{
	struct recording_identity identity = {.version = RECORDING_VERSION + 1};
	struct file file = {&source.log.dir, -1, "identity"};
	struct recording other;

	begin();
	CU_ASSERT(append("a", 1, 1, false) == 0);
	CU_ASSERT(weft__recording_open(&other, path) == -WEFT_EBUSY);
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
	copy_golden(&golden, (struct file){&source.log.dir, -1, "identity"});
	copy_golden(&golden, weft__file(&source.log.dir, FILE_SEGMENT, 0));
	weft__directory_close(&golden);
	restart();
	CU_ASSERT(source.log.version == 1 && weft__recording_save_identity(&source.log, 0) == 0);
	restart();
	CU_ASSERT(source.log.id == UINT64_C(0xd6291d8c5d145838));
	FETCHES("first1 1 -3 a longer one5 ? ");
	FETCHES("-3 a longer one5 ? ", .since_ns = UINT64_C(1800000000000000001));
	FETCHES("1 ", .pattern = "t.empty");
	end();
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
		SUITE_CASE(damage_to_the_last_block_is_no_torn_write),
		SUITE_CASE(a_deleted_last_segment_is_reported),
		SUITE_CASE(late_messages_take_the_place_of_their_report),
		SUITE_CASE(a_publisher_is_remembered_while_the_log_has_its_messages),
		SUITE_CASE(downtime_is_reported_until_it_is_filled),
		SUITE_CASE(a_wrong_clock_changes_neither_times_nor_expiry_for_good),
	};

	return suite_main("recording", cases, SUITE_COUNT(cases), argc, argv);
}
