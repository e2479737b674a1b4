/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The pure parts of events: the store, its files and the rules.
 */
#include "events/file_format.h"
#include "events/rules.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <weft/crc32c.h>
#include <weft/random.h>

#define STORE_BYTES (1 << 20)
#define SECOND UINT64_C(1000000000)

static struct event_store store;
static struct events_read request;
static _Alignas(8) char page_bytes[EVENTS_PAGE_MAX];
static struct events_page *const page = (void *)page_bytes;

static void reset(const char *types)
{
	weft__event_store_fini(&store);
	CU_ASSERT_EQUAL_FATAL(weft__event_store_init(&store, STORE_BYTES), 0);
	request = (struct events_read){0};
	stpcpy(request.filter.types, types);
}

/* Reads a page, and gives the ids in it. */
static size_t read_page(uint64_t *ids)
{
	size_t len_bytes = weft__event_store_read(&store, &request, 0, NULL, NULL, page), count = 0;

	CU_ASSERT_TRUE_FATAL(weft__events_page_is_valid(page, len_bytes));
	for (size_t at = sizeof *page; at < len_bytes; at += event_record_size((const void *)(page_bytes + at)))
		ids[count++] = ((const struct event_record *)(const void *)(page_bytes + at))->id;
	request.after = page->next;
	return count;
}

static void a_reader_gets_each_event_in_order_or_a_gap_that_covers_it(void)
{
	static const char *const types[] = {"a", "weft.span", "weft.error", "weft.x"};
	static const char data[3000];
	uint64_t ids[2048], last = 0, dropped = 0, gaps = 0, delivered = 0;
	struct weft_random random;

	reset("");
	weft_random_seed(&random, suite_seed());
	for (int round = 0; round < 2000 || last < store.last; round++) {
		size_t count;

		for (uint64_t i = round < 2000 ? weft_random_below(&random, round % 200 ? 40 : 4000) : 0; i; i--) {
			struct weft_event event = {types[weft_random_below(&random, 4)], .data = data,
						   .len_bytes = weft_random_below(&random, sizeof data),
						   .id = store.last + 1};

			weft__event_store_append(&store, &event, 0); /* its id is its position */
		}
		count = read_page(ids);
		for (int i = 0; i < EVENT_CLASSES; i++)
			dropped = MAX(dropped, page->dropped[i]);
		for (size_t i = 0; i < count; last = ids[i++]) {
			CU_ASSERT_TRUE_FATAL(ids[i] == last + 1 || (ids[i] > last && ids[i] - 1 <= dropped));
			gaps += ids[i] != last + 1;
		}
		delivered += count;
	}
	CU_ASSERT_TRUE(gaps > 0 && delivered > 10000);
}

static void a_limit_skips_to_the_latest_matches(void)
{
	uint64_t ids[2048];

	reset("even");
	for (uint64_t id = 1; id <= 5000; id++)
		weft__event_store_append(&store, &(struct weft_event){id % 2 ? "odd" : "even", .id = id}, 0);
	request.last = 1000;
	CU_ASSERT_EQUAL_FATAL(read_page(ids), 1000);
	CU_ASSERT_TRUE(ids[0] == 3002 && ids[999] == 5000);
}

static void a_limit_does_not_scan_a_large_store_at_once(void)
{
	uint64_t ids[2];

	reset("rare");
	weft__event_store_fini(&store);
	CU_ASSERT_EQUAL_FATAL(weft__event_store_init(&store, (size_t)16 * STORE_BYTES), 0);
	for (uint64_t id = 1; id <= 150000; id++)
		weft__event_store_append(&store, &(struct weft_event){id <= 2 ? "rare" : "a", .id = id}, 0);
	request.last = 1;
	CU_ASSERT_EQUAL(read_page(ids), 2);
	CU_ASSERT_TRUE(page->next < page->end);
}

static void a_reader_whose_clock_is_ahead_misses_nothing(void)
{
	uint64_t ids[1];

	reset("");
	request.after = 1000 * SECOND;
	CU_ASSERT_EQUAL(read_page(ids), 0);
	weft__event_store_append(&store, &(struct weft_event){"a", .id = 7}, SECOND);
	CU_ASSERT_TRUE(read_page(ids) == 1 && ids[0] == 7);
}

static size_t read_golden(char *file, size_t size)
{
	FILE *stream = fopen(GOLDEN, "re");
	size_t len_bytes = stream ? fread(file, 1, size, stream) : 0;

	CU_ASSERT_TRUE_FATAL(stream && fclose(stream) == 0);
	return len_bytes;
}

static void the_golden_file_loads_and_is_written_alike(void)
{
	const struct event_ring *ring = &store.rings[EVENT_CLASS_APPLICATION];
	struct event_file_scan scan;
	struct event_frame *frame;
	struct weft_event event;
	char file[512];
	size_t len_bytes = read_golden(file, sizeof file);

	reset("");
	CU_ASSERT_EQUAL(weft__event_file_load(&store, EVENT_CLASS_APPLICATION, file, len_bytes, &scan), 0);
	CU_ASSERT_TRUE_FATAL(scan.is_clean && !scan.is_damaged && scan.restarted == 50 && ring->dropped == 90 &&
			     store.last == 101);
	event = event_record_view(weft__event_ring_seek(ring, 100).record);
	CU_ASSERT_TRUE(event.id == 0x2222 && event.parent == 0x1111 && event.time_ns == 2 * SECOND &&
		       event.len_bytes == 3);
	CU_ASSERT_STRING_EQUAL(event.type, "order.paid");
	CU_ASSERT_STRING_EQUAL(event.correlation, "order-17");
	CU_ASSERT_STRING_EQUAL(event.source, "shop");
	CU_ASSERT_EQUAL(memcmp(event.data, "\xff\0\n", 3), 0);
	frame = weft__event_frame_make(ring, 0);
	frame->crc = weft_crc32c(0, &frame->len_bytes, sizeof *frame - sizeof frame->crc + frame->len_bytes);
	CU_ASSERT_EQUAL(memcmp(frame, file + EVENT_FILE_HEADER_BYTES, scan.valid_bytes - EVENT_FILE_HEADER_BYTES), 0);
	free(frame);
}

static void any_damage_is_noticed_and_never_splits_a_frame(void)
{
	char file[512];
	size_t len_bytes = read_golden(file, sizeof file);

	for (size_t at = 0; at < len_bytes; at++) {
		bool has_frame = at >= len_bytes - sizeof(struct event_frame);
		struct event_file_scan scan;

		reset("");
		CU_ASSERT_EQUAL(weft__event_file_load(&store, EVENT_CLASS_APPLICATION, file, at, &scan), 0);
		CU_ASSERT_TRUE(!scan.is_clean && store.last == (has_frame ? 101 : 0));
		reset("");
		file[at] ^= 2;
		CU_ASSERT_EQUAL(weft__event_file_load(&store, EVENT_CLASS_APPLICATION, file, len_bytes, &scan),
				at == EVENT_FILE_HEADER_BYTES - 1 ? -WEFT_EVERSION : 0);
		CU_ASSERT_TRUE(scan.is_damaged && store.last == (has_frame ? 101 : 0));
		file[at] ^= 2;
	}
}

static int open_rules(const char *yaml, struct event_rules **rules)
{
	struct weft_value *value;
	int rc;

	CU_ASSERT_EQUAL_FATAL(weft_value_from_yaml(yaml, strlen(yaml), NULL, NULL, &value), 0);
	rc = weft__event_rules_open(value, rules);
	weft_value_free(&value);
	return rc;
}

static void on_match(const struct weft_event *event, void *parents)
{
	sprintf(strchr(parents, '\0'), "%d ", (int)event->parent);
}

/* Each word of events is a type, a correlation id and a time in seconds, which is also its id. */
static void expect_matches(const char *yaml, const char *events, const char *parents)
{
	struct event_rules *rules;
	char seen[64] = "";

	CU_ASSERT_EQUAL_FATAL(open_rules(yaml, &rules), 0);
	for (char *at = (char *)events; *at; at += *at == ' ') {
		struct weft_event event = {(char[]){at[0], 0}, (char[]){at[1], 0},
					   .source = at[1] == '!' ? "rule:r" : "test"};

		event.id = strtoul(at + 2, &at, 10);
		event.time_ns = event.id * SECOND;
		weft__event_rules_feed(rules, &event, 0, on_match, seen);
	}
	CU_ASSERT_STRING_EQUAL(seen, parents);
	weft__event_rules_close(&rules);
}

static void a_rule_counts_events_within_its_window_in_any_order(void)
{
	const char *rule = "r: {type: a, count: 3, within: 10s, emit: z}";

	expect_matches(rule, "ax1 bx2 ay3 ax11 ax12 ax13 ax14", "11 14 ");
	expect_matches(rule, "ax1 ax7 ax13 ax19", "");
	expect_matches(rule, "ax30 ax14 ax22 ax25", "30 ");
	expect_matches(rule, "a!1 a!2 a!3", "");
	expect_matches("r: {type: a, count: 2, within: 10s, per: correlation, emit: z}", "ax1 ay2 ay3 az4 ax5", "3 5 ");
}

static void a_rule_finds_a_sequence_by_time_and_not_by_arrival(void)
{
	const char *rule = "r: {type: a, followed_by: b, within: 10s, emit: z}";

	expect_matches(rule, "ax1 bx2 bx3", "2 ");
	expect_matches(rule, "bx1 ax2 bx13", "");
	expect_matches(rule, "bx9 ax2", "9 ");
	expect_matches("r: {type: a, followed_by: a, within: 10s, emit: z}", "ax1 ax2 ax3", "2 ");
}

static void replayed_events_count_but_do_not_repeat_a_match(void)
{
	struct weft_event event = {"a", "", .source = "test"};
	struct event_rules *rules;
	char seen[64] = "";

	CU_ASSERT_EQUAL_FATAL(open_rules("r: {type: a, count: 3, within: 10s, emit: z}", &rules), 0);
	weft__event_rules_replay(rules, &event, weft__event_rules_horizon_ns(rules) + 1, 0, on_match, seen);
	for (event.id = 1; event.id <= 5; event.id++)
		weft__event_rules_replay(rules, &event, SECOND, 0, on_match, seen);
	CU_ASSERT_STRING_EQUAL(seen, "");
	event.time_ns = SECOND;
	weft__event_rules_feed(rules, &event, 0, on_match, seen);
	CU_ASSERT_STRING_EQUAL(seen, "6 ");
	weft__event_rules_close(&rules);
}

static void only_an_unchanged_rule_inherits_partial_matches(void)
{
	struct event_rules *previous, *rules;
	char seen[64] = "";

	CU_ASSERT_EQUAL_FATAL(
		open_rules("{r: {type: a, count: 2, within: 9s, emit: z}, s: {type: a, count: 2, within: 9s, emit: y}}",
			   &previous),
		0);
	CU_ASSERT_EQUAL_FATAL(
		open_rules("{q: {type: b, count: 1, within: 9s, emit: z}, r: {type: a, count: 2, within: 9s, emit: z}, "
			   "s: {type: a, count: 2, within: 8s, emit: y}}",
			   &rules),
		0);
	weft__event_rules_feed(previous, &(struct weft_event){"a", "", .id = 1, .source = "test"}, 0, on_match, seen);
	CU_ASSERT(weft__event_rules_inherit(rules, previous));
	weft__event_rules_close(&previous);
	weft__event_rules_feed(rules, &(struct weft_event){"a", "", .id = 2, .time_ns = 1, .source = "test"}, 0,
			       on_match, seen);
	CU_ASSERT_STRING_EQUAL(seen, "2 ");
	weft__event_rules_close(&rules);
}

static void invalid_rules_are_refused_by_name(void)
{
	static const char *const invalid[] = {"r: 1",
					      "r: {type: a, within: 1s, emit: z}",
					      "r: {type: a, count: 0, within: 1s, emit: z}",
					      "r: {type: a, count: 1, within: 1s, emit: weft.x}",
					      "r: {type: a, count: 1, inside: 1s, emit: z}",
					      "r: {type: '!a', count: 1, within: 1s, emit: z}"};
	struct event_rules *rules;

	for (size_t i = 0; i < SUITE_COUNT(invalid); i++) {
		CU_ASSERT_EQUAL(open_rules(invalid[i], &rules), -WEFT_EINVAL);
		CU_ASSERT_PTR_NOT_NULL(strstr(weft_last_error(), "rule \"r\""));
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_reader_gets_each_event_in_order_or_a_gap_that_covers_it),
		SUITE_CASE(a_limit_skips_to_the_latest_matches),
		SUITE_CASE(a_limit_does_not_scan_a_large_store_at_once),
		SUITE_CASE(a_reader_whose_clock_is_ahead_misses_nothing),
		SUITE_CASE(the_golden_file_loads_and_is_written_alike),
		SUITE_CASE(any_damage_is_noticed_and_never_splits_a_frame),
		SUITE_CASE(a_rule_counts_events_within_its_window_in_any_order),
		SUITE_CASE(a_rule_finds_a_sequence_by_time_and_not_by_arrival),
		SUITE_CASE(replayed_events_count_but_do_not_repeat_a_match),
		SUITE_CASE(only_an_unchanged_rule_inherits_partial_matches),
		SUITE_CASE(invalid_rules_are_refused_by_name),
	};

	return suite_main("events", cases, SUITE_COUNT(cases), argc, argv);
}
