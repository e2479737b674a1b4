/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The list of blocking sessions, from a bridge's readers to its upstream.
 */
#include "suite.h"
#include "topic/id_set.h"

#include <CUnit/CUnit.h>

#define SESSIONS_MAX (TOPIC_IDS_MAX + 2)

static const struct topic_core bridge = {.is_bridge = true};
static struct topic_id_set upstream;

/* A bridge has the sessions from first to last, in either direction. Returns whether its upstream misses one. */
static bool report(int first, int last, bool is_final, size_t cut_bytes)
{
	static struct topic_reader readers[SESSIONS_MAX];
	uint8_t frame[2 + 4 * TOPIC_IDS_MAX];
	struct weft__encoder out = WEFT__ENCODER(frame);
	struct topic_stream stream = {0};

	weft_list_init(&stream.readers);
	for (int i = 0; i <= abs(last - first); i++) {
		uint32_t id = (uint32_t)(first < last ? first + i : first - i);

		readers[i].sessions = (struct topic_id_set){.sum = id, .count = 1};
		weft_list_push_back(&stream.readers, &readers[i].link);
	}
	weft__topic_sessions_encode(&bridge, &stream, &out);
	CU_ASSERT_FATAL(!out.failed);
	weft__topic_id_set_receive(&upstream, &(struct weft__decoder){frame, out.len_bytes - cut_bytes, false},
				   is_final);
	return upstream.has_missing;
}

static void order_and_new_sessions_do_not_matter(void)
{
	CU_ASSERT(!report(2, 4, true, 0));
	CU_ASSERT(report(2, 2, false, 0));
	CU_ASSERT(!report(4, 2, false, 0));
	CU_ASSERT(!report(TOPIC_IDS_MAX, 1, false, 0));
	CU_ASSERT(report(2, 4, false, 0));
	CU_ASSERT(!report(1, 1, true, 0));
}

static void a_session_that_came_while_another_was_missing_is_awaited_too(void)
{
	CU_ASSERT(!report(1, 1, true, 0));
	CU_ASSERT(report(2, 2, false, 0));
	CU_ASSERT(report(1, 1, false, 0));
	CU_ASSERT(!report(1, 2, false, 0));
}

static void past_the_limit_any_change_counts_as_a_missing_session(void)
{
	CU_ASSERT(!report(1, TOPIC_IDS_MAX + 1, true, 0));
	CU_ASSERT(!report(TOPIC_IDS_MAX + 1, 1, false, 0));
	CU_ASSERT(report(2, TOPIC_IDS_MAX + 2, false, 0));
	CU_ASSERT(report(1, TOPIC_IDS_MAX, false, 0));
	CU_ASSERT(!report(1, 1, true, 0));
}

static void a_truncated_list_has_no_sessions_and_an_older_bridge_lacks_none(void)
{
	CU_ASSERT(!report(1, 1, true, 0));
	CU_ASSERT(report(1, 2, false, 1));
	CU_ASSERT(!report(2, 2, false, 2 + 4));
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(order_and_new_sessions_do_not_matter),
		SUITE_CASE(past_the_limit_any_change_counts_as_a_missing_session),
		SUITE_CASE(a_session_that_came_while_another_was_missing_is_awaited_too),
		SUITE_CASE(a_truncated_list_has_no_sessions_and_an_older_bridge_lacks_none),
	};

	return suite_main("list of blocking sessions", cases, SUITE_COUNT(cases), argc, argv);
}
