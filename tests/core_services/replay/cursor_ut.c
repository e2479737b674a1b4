/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A replay's cursor, the sequence numbers in it, and its requests.
 */
#include "replay/cursor.h"
#include "suite.h"

#include <CUnit/Basic.h>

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

static void cursors_are_read_and_written(void)
{
	const char *const bad[] = {"",
				   "1",
				   "2-a-0-0-0-0",
				   "1-0-0-0-0-0",
				   "1-a-0-0-0-0-7",
				   "1-a-0-0-0-0x1",
				   "3-a-0-0-0-0",
				   "2-a-0-0-0-0-5-0-0-9-0",
				   "2-a-0-0-0-0-5-0-0-0-1"};
	const char *const good[] = {"1-a-58-28-3-4-7-c", "2-a-58-28-0-0-5-4-3-1-2-b-60-0-30-8-4-2-7-c-5a-7-c"};
	struct replay_cursor cursor;
	char *text = NULL;

	for (size_t i = 0; i < SUITE_COUNT(bad); i++, weft__cursor_fini(&cursor)) {
		weft__cursor_init(&cursor);
		CU_ASSERT(weft__cursor_parse(&cursor, bad[i]) == -WEFT_EINVAL);
	}
	for (size_t i = 0; i < SUITE_COUNT(good); i++, weft__cursor_fini(&cursor)) {
		weft__cursor_init(&cursor);
		CU_ASSERT(weft__cursor_parse(&cursor, good[i]) == 0);
		CU_ASSERT(cursor.position.recorder == 10 && cursor.position.place.block == 88);
		CU_ASSERT(weft__sequences_get(&cursor.ahead, 7) == 12 && weft__sequences_get(&cursor.taken, 7) == 12);
		CU_ASSERT_FATAL(weft__cursor_format(&cursor, &text) == 0);
		CU_ASSERT_STRING_EQUAL(text, good[i]);
		free(text);
	}
}

static void a_cursor_keeps_its_pattern(void)
{
	/* The second is as 0.4.0 writes the first again, which may repeat or reorder the pairs. */
	const char *const texts[] = {
		"1-a-58-28-0-0-70617400-652e73726564726f-70617401-3e2e75",
		"2-a-58-28-0-0-5-4-3-0-1-70617401-3e2e75-5a-70617401-3e2e75-70617400-652e73726564726f"};
	struct replay_cursor cursor, again;
	char *text = NULL;

	for (size_t i = 0; i < SUITE_COUNT(texts); i++, weft__cursor_fini(&cursor)) {
		weft__cursor_init(&cursor);
		CU_ASSERT(weft__cursor_parse(&cursor, texts[i]) == 0);
		CU_ASSERT_STRING_EQUAL(cursor.pattern, "orders.eu.>");
		CU_ASSERT(!cursor.taken.by_id.count && !cursor.ahead.by_id.count);
	}
	weft__cursor_init(&cursor);
	weft__cursor_init(&again);
	cursor.position.recorder = 1;
	memset(cursor.pattern, 'x', WEFT_REPLAY_PATTERN_MAX);
	CU_ASSERT_FATAL(weft__cursor_format(&cursor, &text) == 0);
	CU_ASSERT(weft__cursor_parse(&again, text) == 0);
	CU_ASSERT_STRING_EQUAL(again.pattern, cursor.pattern);
	free(text);
	weft__cursor_fini(&cursor);
	weft__cursor_fini(&again);
}

/* Each publisher has one message, in the block at 100 times its id. Gives what a cursor with that echo offers after a restart. */
static size_t offer_after(uint64_t publishers, uint64_t echo, struct replay_request *request)
{
	struct replay_cursor cursor;
	size_t count;
	char *text = NULL;
	int rc = 0;

	weft__cursor_init(&cursor);
	CU_ASSERT(weft__cursor_switch(&cursor, &(struct replay_answer){.next.recorder = 1, .recording = 5}) == 0);
	for (uint64_t id = 1; id <= publishers; id++)
		rc |= weft__cursor_pass(&cursor, &(struct weft_topic_message){.publisher = id, .sequence = 1},
					(struct replay_place){100 * id, 40});
	weft__cursor_add_mark(&cursor, &(struct replay_mark){2, {700, 0}, echo});
	weft__cursor_add_mark(&cursor, &(struct replay_mark){2, {600, 0}, UINT32_MAX});
	CU_ASSERT_FATAL(rc == 0 && weft__cursor_format(&cursor, &text) == 0);
	weft__cursor_fini(&cursor);
	weft__cursor_init(&cursor);
	CU_ASSERT(weft__cursor_parse(&cursor, text) == 0);
	*request = (struct replay_request){0};
	weft__cursor_offer(&cursor, request);
	count = cursor.taken.by_id.count;
	weft__cursor_fini(&cursor);
	free(text);
	return count;
}

static void a_cursor_is_offered_only_to_recorders_that_cannot_repeat_a_message(void)
{
	struct replay_request request;

	CU_ASSERT(offer_after(CURSOR_KEPT_PUBLISHERS, 9000000, &request) == CURSOR_KEPT_PUBLISHERS);
	CU_ASSERT(!(request.flags & REPLAY_RESUME) && request.starts[0].place.block == 700);
	CU_ASSERT(offer_after(5000, 9000000, &request) == CURSOR_KEPT_PUBLISHERS);
	CU_ASSERT(request.flags & REPLAY_RESUME && request.starts[0].recorder == 2);
	CU_ASSERT(offer_after(5000, 100100, &request) == 4000 && request.starts[0].recorder == 2);
	CU_ASSERT(offer_after(CURSOR_PUBLISHERS_MAX + 1, 0, &request) == CURSOR_PUBLISHERS_MAX);
	CU_ASSERT(request.flags & REPLAY_RESUME && !request.starts[0].recorder);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(gaps_and_overlaps_become_reports),
		SUITE_CASE(the_least_recent_publisher_is_forgotten),
		SUITE_CASE(a_pattern_covers_only_narrower_ones),
		SUITE_CASE(a_request_counts_only_on_the_topic_that_is_authorized_for_its_pattern),
		SUITE_CASE(cursors_are_read_and_written),
		SUITE_CASE(a_cursor_keeps_its_pattern),
		SUITE_CASE(a_cursor_is_offered_only_to_recorders_that_cannot_repeat_a_message),
	};

	return suite_main("cursor", cases, SUITE_COUNT(cases), argc, argv);
}
