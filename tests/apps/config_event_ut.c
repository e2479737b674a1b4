/* SPDX-License-Identifier: Apache-2.0 */
#include "config_event.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <jansson.h>
#include <string.h>

/* Takes expected. */
static void check(struct weft_member_change change, uint64_t key_count, json_t *expected)
{
	static char text[2 * CONFIG_EVENT_MAX_BYTES];
	char *end = config_event_end(config_event_begin(text, &change), key_count);
	char *dumped = json_dumps(expected, JSON_COMPACT);

	CU_ASSERT_STRING_EQUAL(text, dumped ?: "");
	CU_ASSERT_PTR_EQUAL(end, text + strlen(text) + 1);
	CU_ASSERT(end - text <= CONFIG_EVENT_MAX_BYTES);
	free(dumped);
	json_decref(expected);
}

static void check_text(const char *text, const char *shown)
{
	check((struct weft_member_change){INT64_MAX, text, .member = "m1", .program = text, .uid = UINT32_MAX},
	      INT64_MAX,
	      json_pack("{sI ss sb ss sI sI}", "revision", (json_int_t)INT64_MAX, "key", shown, "deleted", false,
			"program", shown, "uid", (json_int_t)UINT32_MAX, "key_count", (json_int_t)INT64_MAX));
}

static void it_writes_what_jansson_would(void)
{
	check_text("app/limit", "app/limit");
	check_text("", "");
	check_text("caf\xc3\xa9", "caf\xc3\xa9");
	for (int letter = 1; letter < 0x80; letter++)
		for (size_t len = 1; len < 20; len++)
			for (size_t at = 0; at < len; at++) {
				char text[20] = "";

				memset(text, 'a', len);
				text[at] = (char)letter;
				check_text(text, text);
			}
}

static void a_change_that_no_program_made_has_no_author(void)
{
	check((struct weft_member_change){10, "a/b", .is_deleted = true}, 1,
	      json_pack("{si ss sb si}", "revision", 10, "key", "a/b", "deleted", true, "key_count", 1));
}

static void text_that_is_not_utf8_keeps_its_ascii(void)
{
	check_text("a\xff\"", "a?\"");
}

static void the_longest_event_fits(void)
{
	char text[2 * CONFIG_EVENT_TEXT_MAX + 1] = "";

	memset(text, 1, sizeof text - 1);
	check_text(text, text + CONFIG_EVENT_TEXT_MAX);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(it_writes_what_jansson_would),
		SUITE_CASE(a_change_that_no_program_made_has_no_author),
		SUITE_CASE(text_that_is_not_utf8_keeps_its_ascii),
		SUITE_CASE(the_longest_event_fits),
	};

	return suite_main("config_event", cases, SUITE_COUNT(cases), argc, argv);
}
