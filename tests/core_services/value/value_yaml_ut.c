/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves that YAML and JSON as people and tools write them give the right values, that what is skipped or reshaped is
 * reported, and that errors name their cause.
 */
#include "fault.h"
#include "said.h"
#include "suite.h"
#include "value/tree.h"

#include <uchar.h>

#define NBSP "\u00a0"
#define SMILE "\U0001f600"
#define NOTES_BYTES 1024

static void add_note(const char *path, const char *message, void *user)
{
	char *notes = user;
	size_t len = strlen(notes);

	CU_ASSERT_PTR_NOT_NULL(strstr(message, path));
	snprintf(notes + len, NOTES_BYTES - len, "%s\n", message);
}

static void check_value(const void *text, size_t len_bytes, const char *wanted)
{
	struct weft_value *value = NULL, *right = parsed(wanted);
	char *written = NULL;

	CU_ASSERT_FATAL(said(weft_value_from_yaml(text, len_bytes, "f", NULL, &value), NULL));
	CU_ASSERT_FATAL(said(weft_value_to_yaml(value, WEFT_YAML_LINE, &written), NULL));
	CU_ASSERT(weft_value_equal(value, right) || same_text(written, wanted));
	free(written);
	weft_value_free(&right);
	weft_value_free(&value);
}

static void check_values(const char *const (*rows)[2], size_t count)
{
	for (size_t i = 0; i < count; i++)
		check_value(rows[i][0], strlen(rows[i][0]), rows[i][1]);
}

static void aliases_and_merge_keys_are_expanded(void)
{
	static const char *const rows[][2] = {
		{"a: &x [1, 2]\nb: [*x, *x]", "{a: [1, 2], b: [[1, 2], [1, 2]]}"},
		{"[&x 1, *x, &x 2, *x]", "[1, 1, 2, 2]"},
		{"[&x !!binary AP8=, *x]", "[!!binary AP8=, !!binary AP8=]"},
		{"a: &k name\n*k : 1", "{a: name, name: 1}"},
		{"<<: {a: 1}\nb: 2", "{a: 1, b: 2}"},
		{"a: 1\n<<: {a: 2, b: 2, c: 2}\nb: 1", "{a: 1, b: 1, c: 2}"},
		{"<<: [{a: 1}, {a: 2, b: 2}]", "{a: 1, b: 2}"},
		{"<<: {a: 1, b: 1}\n<<: {a: 2}", "{a: 2, b: 1}"},
		{"<<: {a: {x: 1}}\na: {y: 2}", "{a: {y: 2}}"},
		{"[&p {a: 1, b: 1}, &q {<<: *p, b: 2}, {!!merge <<: *q}]",
		 "[{a: 1, b: 1}, {a: 1, b: 2}, {a: 1, b: 2}]"},
		{"<<: []", "{}"},
	};
	struct weft_value *quoted = parsed("'<<': {a: 1}");

	check_values(rows, SUITE_COUNT(rows));
	CU_ASSERT_STRING_EQUAL(weft_value_key(quoted, 0), "<<");
	weft_value_free(&quoted);
	CU_ASSERT_EQUAL(weft_value_yaml_line("a: &x\n  b: 1\nc:\n  <<: *x", 24, "c/b"), 2);
}

static void aliases_expand_to_a_limit(void)
{
	static char text[200000];
	struct weft_value *value = NULL;
	int len = sprintf(text, "- &a0 [0,0,0,0,0,0,0,0,0,0]\n");

	for (int i = 0; i < 20; i++) {
		len += sprintf(text + len, "- &a%d [", i + 1);
		for (int j = 0; j < 10; j++)
			len += sprintf(text + len, "*a%d%s", i, j < 9 ? "," : "]\n");
	}
	CU_ASSERT(said(weft_value_from_yaml(text, (size_t)len, "f", NULL, &value), "f:5: 4/7: aliases expand to more"));
	len = sprintf(text, "[&s '%100000s'", "");
	for (int i = 0; i < 100; i++)
		len += sprintf(text + len, ",*s");
	CU_ASSERT(said(weft_value_from_yaml(text, (size_t)len, "f", NULL, &value), "f:1: 84: aliases expand to more"));
}

static void all_json_is_read(void)
{
	static const char *const rows[][2] = {
		{"{\"\\ud83d\\ude00\": \"\\uD83D\\uDE00!\"}", "{" SMILE ": " SMILE "!}"},
		{"a: \"\\ud83d\\ude00\"", "a: " SMILE},
		{"[\"\\\\ud83d\\\\ude00\", \"\\\\\\ud83d\\ude00\"]", "[\"\\x5cud83d\\x5cude00\", '\\" SMILE "']"},
		{"- '\\ud83d\\ude00'\n- \\ud83d\\ude00", "[\"\\x5cud83d\\x5cude00\", \"\\x5cud83d\\x5cude00\"]"},
		{"\t{\r\n\t\"a\"\r\n\t:\t[1,\t\"\\/\"],\"b\\\"\":-1E2\r\n}\r\n\t\r\n", "{a: [1, /], 'b\"': -100.0}"},
		{"[//host/share, {\"a\": test/*}]", "['//host/share', {a: 'test/*'}]"},
		{"\ufeff{\"a\":\"http://x // y\"}", "a: 'http://x // y'"},
	};
	char json[2100], yaml[2100];
	struct weft_value *raw = parsed("\"a\xc2\x85 \u2028 \x7f\xef\xbf\xbf\ufdd0x0085\"");

	CU_ASSERT_STRING_EQUAL(raw->string, "a\xc2\x85 \u2028 \x7f\xef\xbf\xbf\ufdd0x0085");
	weft_value_free(&raw);
	check_values(rows, SUITE_COUNT(rows));
	sprintf(json, "{\"a\": 1, \"k%02000d\": 2}", 0);
	sprintf(yaml, "a: 1\n? k%02000d\n: 2", 0);
	check_value(json, strlen(json), yaml);
}

static void any_unicode_encoding_and_line_ending_is_read(void)
{
	static const char *const rows[][2] = {
		{"\ufeffa: |\r\n  x\r\n  y\r\nb: 1\r\n", "{a: \"x\\ny\\n\", b: 1}"},
		{"a: 1\rb: 2\r", "{a: 1, b: 2}"},
		{"---\n# nothing\n---\na: 1\n...\n---\n", "{a: 1}"},
	};
	char16_t utf16[] = u"\ufeffa: [\u00e9" SMILE ", \"\\ud83d\\ude00\"]";
	char32_t utf32[] = U"\ufeffa: [\u00e9" SMILE ", \"\\ud83d\\ude00\"]";
	const char *wanted = "a: [\u00e9" SMILE ", " SMILE "]";

	check_values(rows, SUITE_COUNT(rows));
	for (int order = 0; order < 2; order++) {
		for (size_t skip = 0; skip < 2; skip++) { /* with and without a byte order mark */
			check_value(utf16 + skip, sizeof utf16 - 2 * (skip + 1), wanted);
			check_value(utf32 + skip, sizeof utf32 - 4 * (skip + 1), wanted);
		}
		for (size_t i = 0; i < SUITE_COUNT(utf16); i++)
			utf16[i] = __builtin_bswap16(utf16[i]);
		for (size_t i = 0; i < SUITE_COUNT(utf32); i++)
			utf32[i] = __builtin_bswap32(utf32[i]);
	}
}

static void what_an_import_skips_or_reshapes_is_noted(void)
{
	static const char *const rows[][3] = {
		{"a:\nb: {c: ~, d: 1}", "b:\n  d: 1", "f:1: a: null is skipped\nf:2: b/c: null is skipped\n"},
		{"<<: {a: 1, b: 1}\na: null", "b: 1", "f:2: a: null is skipped\n"},
		{"l:\n-\n- {a: ~}\n-", "l:\n- {}",
		 "f:2: l/0: null is skipped, so later items of the list move up\nf:3: l/1/a: null is skipped\n"
		 "f:4: l/2: null is skipped\n"},
		{"a: {}\nb: !map {}", "b: !map {}", "f:1: a: an empty map is not stored; write !map {} to store it\n"},
		{"a:\n  k8s.io/name: x", "a:\n  k8s.io:\n    name: x",
		 "f:2: a/k8s.io/name: the key contains '/', so it is split into folders\n"},
		{"a: {/api: 1}", "a: !map\n  /api: 1",
		 "f:1: a: the key '/api' leaves a name of the path empty, so this map is stored as one value\n"},
		{"a: 80 // http", "a: \"80 // http\"",
		 "f:1: a: // does not begin a comment in YAML, so it is part of the value\n"},
		{"a: x" NBSP "\nb: [Note:" NBSP "y]", "a: \"x" NBSP "\"\nb:\n- \"Note:" NBSP "y\"",
		 "f:1: a: there is a no-break space (U+00A0), which is part of the value\n"
		 "f:2: b/0: there is a no-break space (U+00A0), which is part of the value\n"},
		{"a: 'null'\nb: []", "a: \"null\"\nb: []", ""},
	};

	for (size_t i = 0; i < SUITE_COUNT(rows); i++) {
		char notes[NOTES_BYTES] = "", *written = NULL;
		struct items tree = {0};
		struct flaw flaw;
		struct reader reader = {&flaw, "f", add_note, .user = notes};

		CU_ASSERT_FATAL(weft__tree_read(&reader, rows[i][0], strlen(rows[i][0]), "", &tree));
		CU_ASSERT_FATAL(said(weft__tree_write(&tree, 0, &written), NULL));
		CU_ASSERT(same_text(written, rows[i][1]));
		CU_ASSERT(same_text(notes, rows[i][2]));
		free(written);
		weft__items_free(&tree);
	}
}

static void errors_name_the_real_cause(void)
{
	static const char *const rows[][2] = {
		{"a:\n\tb: 1", "f:2: a: not YAML: there is a tab"},
		{"a:\n  b: 1\n\tc: 1", "f:3: a/b: not YAML: there is a tab"},
		{"a:\n" NBSP NBSP "b: 1", "f:2: there is a no-break space"},
		{"a:\n  b:" NBSP "1", "f:2: a: there is a no-break space"},
		{"a: 1\nb:" NBSP "1\nc: 1", "f:2: not YAML: there is a no-break space"},
		{"a:\n  -" NBSP "1", "no-break space"},
		{"a: 1" NBSP, "no-break space"},
		{"a: 1\n\ufeffb: 1", "there is a byte order mark"},
		{"// settings\n{\"a\": 1}", "f:1: // and /* do not begin a comment"},
		{"a: 1\n// port\nb: 1", "f:2: not YAML: // and"},
		{"a: \"x\" // port", "f:1: not YAML: // and"},
		{"{\n// port\n\"a\": 1}", "f:2: // and /* do not begin a comment"},
		{"{\"a\": 1 // port\n}", "f:1: // and /* do not begin a comment"},
		{"{\"a\": 1// port\n}", "do not begin a comment"},
		{"{/*port*/ \"a\": 1}", "do not begin a comment"},
		{"{\"a\": \"x\" /* port */}", "do not begin a comment"},
		{"// note: x\na: 1", "do not begin a comment"},
		{"{\n\t\"a\": \"x // y\"\n\t\"b\": 2}", "did not find expected ',' or '}'"},
		{"{\"a\": 1}\n{\"a\": 2}", "f:2: not YAML: more text follows"},
		{"a: \"\\ud83d\"", "half a surrogate pair"},
		{"a: \"C:\\users\"", "a backslash"},
		{"a: caf\xe9\n", "save it as UTF-8"},
		{"a: \x1b", "control character (U+001B)"},
		{"```yaml\na: 1\n```", "f:1: not YAML: this is a Markdown code fence"},
		{"{\"port\":80 \"host\":\"db\"}", "a comma is missing"},
		{"{\n \"ports\": [\n  80\n  443\n ]\n}", "f:3: ports/0: a comma is missing in '80 443'"},
		{"{\"a\":true;\"b\":2}", "a comma is missing"},
		{"a: @scope/name", "must be quoted"},
		{"a: {{ name }}", "quote a text that begins with {{"},
		{"a: 1\n<<<<<<< HEAD\nb: 1", "f:2: not YAML: this is the marker of a merge conflict"},
		{"a: 1\n---\n---\nb: 1", "f:3: a second document"},
		{"a: *x", "f:1: a: the alias *x has no anchor"},
		{"a: &x 1\nb: &x [*x]", "f:2: b/0: the alias *x is inside its own anchor"},
		{"a:\n  <<: 1\n  b: 1", "f:2: a: the merge key << needs a map"},
		{"<<: {a: 1}\nb: 1\nb: 2", "f:3: b: comes twice"},
	};
	struct weft_value *value = NULL;
	struct items tree = {0};
	struct flaw flaw;

	for (size_t i = 0; i < SUITE_COUNT(rows); i++)
		CU_ASSERT(said(weft_value_from_yaml(rows[i][0], strlen(rows[i][0]), "f", NULL, &value), rows[i][1]));
	CU_ASSERT_PTR_NULL(value);
	CU_ASSERT_FALSE(
		weft__tree_read(&(struct reader){.flaw = &flaw}, "a:" NBSP "1", strlen("a:" NBSP "1"), "", &tree));
	CU_ASSERT_PTR_NOT_NULL(strstr(flaw.what, "no-break space"));
}

static void without_memory_aliases_fail_cleanly(void)
{
	static const char text[] = "[&a {x: 1, y: 1}, &a {<<: {z: 1, w: 1}, x: 2}, *a]";
	bool failed = true;

	for (unsigned int skip = 0; failed; skip++) {
		struct weft_value *value = NULL;
		int rc;

		fault_arm(skip);
		rc = weft_value_from_yaml(text, strlen(text), "f", NULL, &value);
		failed = fault_disarm();
		CU_ASSERT_EQUAL(rc, failed ? -WEFT_ENOMEM : 0);
		weft_value_free(&value);
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(aliases_and_merge_keys_are_expanded),
		SUITE_CASE(aliases_expand_to_a_limit),
		SUITE_CASE(all_json_is_read),
		SUITE_CASE(any_unicode_encoding_and_line_ending_is_read),
		SUITE_CASE(what_an_import_skips_or_reshapes_is_noted),
		SUITE_CASE(errors_name_the_real_cause),
		SUITE_CASE(without_memory_aliases_fail_cleanly),
	};

	return suite_main("YAML and JSON", cases, SUITE_COUNT(cases), argc, argv);
}
