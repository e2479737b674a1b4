/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves what schemas allow and what they say of the rest; that checking along changed paths keeps a whole namespace valid; and that
 * any tree of paths comes back from its YAML.
 */
#include "said.h"
#include "suite.h"
#include "value/tree.h"

static void values_fit_or_are_told_why_not(void)
{
	static const char *const rows[][3] = {
		{"{}", "[1, {a: b}]", NULL},
		{"type: integer", "'1'", "must be an integer, not '1'"},
		{"type: float", "1", "write 1.0"},
		{"type: string", "1.5", "not 1.5; quote it"},
		{"type: [boolean, number]", "1", NULL},
		{"type: [boolean, bytes]", "yes", "must be true or false or bytes, not 'yes'"},
		{"{type: integer, minimum: 1, maximum: 1}", "1", NULL},
		{"{type: number, minimum: 0.5}", "0", "at least 0.5, not 0"},
		{"{type: integer, maximum: 9007199254740992}", "9007199254740993", "at most"},
		{"{type: float, maximum: 1}", ".nan", "at most 1, not .nan"},
		{"enum: [a, 1, [2]]", "[2]", NULL},
		{"enum: [a, 1]", "1.0", "1.0 is not one of 'a', 1"},
		{"{type: string, minLength: 2, maxLength: 2}", "\xc3\xa9", NULL},
		{"{type: string, minLength: 2}", "a", "at least 2 bytes, not 1"},
		{"{type: bytes, maxLength: 2}", "!!binary AAAA", "at most 2 bytes, not 3"},
		{"{type: list, minItems: 2}", "[1]", "at least 2 items"},
		{"{type: map, maxItems: 0}", "a: 1", "at most 0 items"},
		{"{type: list, items: {properties: {a: {type: integer}}}}", "- a: 1\n-\n  a: x",
		 "f:3: 1/a: must be an integer"},
		{"{properties: {port: {}, host: {}}, required: [port]}", "host: h\nprot: 1",
		 "f:2: prot: unknown key 'prot'; the nearest known one is 'port'"},
		{"properties: {port: {}, host: {}}", "colour: 1", "known are host, port"},
		{"properties: {a: {}, db: {required: [port]}}", "a: {db: 1}\ndb:\n  x: 1",
		 "f:2: db: the key 'port' is required"},
		{"{properties: {a: {}}, additionalProperties: true}", "b: 1", NULL},
		{"additionalProperties: false", "b: 1", "unknown key"},
		{"{properties: {a: {}}, additionalProperties: {type: list}}", "a: 1\nb: 1", "f:2: b: must be a list"},
		{"properties: {}", "1", "must be a map"},
		{"tyqe: map", "1", "schema: tyqe: unknown keyword"},
	};

	for (size_t i = 0; i < SUITE_COUNT(rows); i++) {
		struct weft_value *schema = parsed(rows[i][0]), *value = parsed(rows[i][1]);

		CU_ASSERT_EQUAL(weft_value_validate(value, schema), rows[i][2] ? -WEFT_EINVAL : 0);
		weft_value_free(&value);
		CU_ASSERT(said(weft_value_from_yaml(rows[i][1], strlen(rows[i][1]), "f", schema, &value), rows[i][2]));
		weft_value_free(&value);
		weft_value_free(&schema);
	}
}

static void check_schema(const char *text, const char *words)
{
	struct weft_value *schema = parsed(text);

	CU_ASSERT(said(weft__schema_check(schema), words));
	weft_value_free(&schema);
}

static void a_slip_in_a_schema_is_an_error(void)
{
	static const char *const rows[][2] = {
		{"integer", "properties/a: must be a rule"},
		{"{type: integer, maxixum: 1}", "the nearest known one is 'maximum'"},
		{"{type: int}", "a/type: must be integer, float"},
		{"{type: [integer, 1]}", "a/type: must be"},
		{"{minimum: 1}", "needs a type"},
		{"{type: string, maximum: 1}", "needs a type"},
		{"{properties: {}, maxItems: 1}", "needs a type"},
		{"{type: float, minimum: .nan}", "must be a number"},
		{"{type: integer, minimum: 2, maximum: 1}", "is above maximum"},
		{"{type: list, maxItems: -1}", "negative"},
		{"{enum: []}", "is empty"},
		{"{type: string, enum: [a, 1]}", "a/enum/1: must be a string"},
		{"{properties: {port: {}}, required: [prot]}", "required/0: unknown key"},
		{"{required: [1]}", "must be a string"},
		{"{required: true}", "must be a list"},
		{"{properties: {b/c: {}}}", "one name of a path"},
		{"{type: map, properties: {b/c: {}}, mutable: false}", NULL},
		{"{type: map, properties: {b: {mutable: false}}}", "changes as a whole"},
	};
	char text[200];

	for (size_t i = 0; i < SUITE_COUNT(rows); i++) {
		snprintf(text, sizeof text, "properties: {a: %s}", rows[i][0]);
		check_schema(text, rows[i][1]);
	}
	check_schema("type: map", "a namespace is a folder");
}

static void a_schema_has_limits(void)
{
	static char text[SCHEMA_BYTES_MAX + 100];
	char *end = stpcpy(text, "properties:\n");

	for (int i = 0; i <= 1024; i++)
		end += sprintf(end, "  k%d: {}\n", i);
	check_schema(text, "more than 1024 keys");
	end = stpcpy(text, "required:\n");
	for (int i = 0; i <= 256; i++)
		end += sprintf(end, "- k%d\n", i);
	check_schema(text, "more than 256 items");
	sprintf(text, "description: '%*s'", (int)SCHEMA_BYTES_MAX, "");
	check_schema(text, "longer than");
}

static void one_value_cannot_keep_a_member_busy(void)
{
	static struct weft_value items[1100];
	char text[2000], *end = stpcpy(text, "additionalProperties: {type: list, items: {enum: [");
	struct weft_value *schema, *list;

	for (int i = 0; i < 256; i++)
		end += sprintf(end, "%d,", i);
	strcpy(end, "]}}");
	schema = parsed(text);
	for (size_t i = 0; i < SUITE_COUNT(items); i++)
		items[i] = weft_value_integer(255);
	CU_ASSERT_FATAL(said(weft_value_list(items, SUITE_COUNT(items), &list), NULL));
	CU_ASSERT(said(weft__schema_check_put(schema, "a", 1, list, &(struct work){.most = 100000}),
		       "a/39: is too much work"));
	weft_value_free(&list);
	weft_value_free(&schema);
}

static const char shop[] = "mutable: false\n"
			   "required: [db]\n"
			   "properties:\n"
			   "  free: {mutable: true}\n"
			   "  db: {required: [port], properties: {port: {type: integer}, labels: {type: map}}}\n"
			   "  pools:\n"
			   "    mutable: true\n"
			   "    additionalProperties:\n"
			   "      required: [size]\n"
			   "      properties: {size: {type: integer, maximum: 5}, id: {mutable: false}}\n";

static void a_path_has_the_rule_that_its_names_lead_to(void)
{
	static const struct {
		const char *path, *of_seven;
		bool fixed;
	} rows[] = {
		{"db/port", NULL, true},
		{"free", NULL, false},
		{"free/a/b", NULL, false},
		{"pools/x/id/y", NULL, true},
		{"pools/x/size", "pools/x/size: must be at most 5", false},
		{"db", "db: is a folder", true},
		{"db/labels/a", "db/labels: is one value", true},
		{"pool/x/size", "pool: unknown key 'pool'; the nearest known one is 'pools'", false},
	};
	struct weft_value *schema = parsed(shop), seven = weft_value_integer(7);

	CU_ASSERT_FATAL(said(weft__schema_check(schema), NULL));
	for (size_t i = 0; i < SUITE_COUNT(rows); i++) {
		size_t len = strlen(rows[i].path);
		char *path = memcpy(malloc(len), rows[i].path, len); /* with no NUL */

		CU_ASSERT(said(weft__schema_check_put(schema, path, len, &seven, WORK_UNLIMITED), rows[i].of_seven));
		CU_ASSERT_EQUAL(weft__schema_check_mutable(schema, path, len, WORK_UNLIMITED),
				rows[i].fixed ? -WEFT_EPERM : 0);
		free(path);
	}
	weft_value_free(&schema);
}

/* A namespace is a bit for each of them. */
static const char *const paths[] = {"db/port",    "db/labels",     "pools/a/size",
				    "pools/a/id", "pools/ab/size", "pools/ab/id/x"};

static bool is_valid(unsigned int set)
{
	return set & 1 && (set & 4 || !(set & 8)) && (set & 16 || !(set & 32));
}

static bool exists(const char *path, size_t len, void *set)
{
	for (size_t i = 0; i < SUITE_COUNT(paths); i++)
		if (*(unsigned int *)set >> i & 1 && strncmp(paths[i], path, len) == 0 &&
		    (path[len - 1] == '/' || !paths[i][len]))
			return true;
	return false;
}

static void the_changed_paths_tell_whether_the_whole_is_still_valid(void)
{
	struct weft_value *schema = parsed(shop);

	for (unsigned int before = 0; before < 64; before++)
		for (unsigned int after = 0; is_valid(before) && after < 64; after++) {
			struct schema_keys keys = {.exists = exists, .user = &after};
			int rc = 0;

			for (size_t i = 0; i < SUITE_COUNT(paths) && rc == 0; i++)
				if ((before ^ after) >> i & 1)
					rc = weft__schema_check_required(schema, paths[i], strlen(paths[i]), &keys,
									 WORK_UNLIMITED);
			CU_ASSERT_EQUAL(rc == 0, is_valid(after));
		}
	weft_value_free(&schema);
}

static int read_tree(const char *text, struct items *tree)
{
	struct flaw flaw;

	return weft__tree_read(&(struct reader){.flaw = &flaw}, text, strlen(text), "top/", tree)
		       ? 0
		       : weft__flaw_report(&flaw, "f");
}

/* Gives. */
static char *rewritten(const char *text)
{
	struct items tree = {0};
	char *again;

	CU_ASSERT_FATAL(said(read_tree(text, &tree), NULL));
	CU_ASSERT_FATAL(said(weft__tree_write(&tree, strlen("top/"), &again), NULL));
	weft__items_free(&tree);
	return again;
}

static void a_tree_is_written_so_that_it_comes_back(void)
{
	static const char *const rows[][2] = {
		{"a: {}", "{}"},
		{"{a/c: 2, a-z: 3, a: {b: 1}}", "a-z: 3\na:\n  b: 1\n  c: 2"},
		{"{a: 1, a-z: 3, a/b: {c: 2}}", "a: 1\na-z: 3\na/b/c: 2"},
		{"{m: !map {a: {b: 1}}, e: !map {}, l: [{a: 1}]}", "e: !map {}\nl:\n- a: 1\nm: !map\n  a:\n    b: 1"},
		{"a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a/a: 1", NULL},
	};

	for (size_t i = 0; i < SUITE_COUNT(rows); i++) {
		char *once = rewritten(rows[i][0]), *twice = rewritten(once);

		CU_ASSERT(rows[i][1] ? same_text(once, rows[i][1]) : strstr(once, " a/a/a/a: 1") != NULL);
		CU_ASSERT(same_text(twice, once));
		free(twice);
		free(once);
	}
}

static void a_wrong_tree_is_told_with_line_and_path(void)
{
	static const char *const rows[][2] = {
		{"[1]", "f:1: the document must be names"},
		{"a:\n  b: 1\na/b: 2", "f:3: top/a/b: comes twice; the first is on line 2"},
		{"a:\n  b: [1, ~]", "f:2: a/b/1: has no value"},
		{"a: 1\nb//c: 1", "f:2: the key 'b//c' leaves a name of the path empty"},
		{"\"a\\n\": 1", "control characters"},
	};

	for (size_t i = 0; i < SUITE_COUNT(rows); i++) {
		struct items tree = {0};

		CU_ASSERT(said(read_tree(rows[i][0], &tree), rows[i][1]));
		weft__items_free(&tree);
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(values_fit_or_are_told_why_not),
		SUITE_CASE(a_slip_in_a_schema_is_an_error),
		SUITE_CASE(a_schema_has_limits),
		SUITE_CASE(one_value_cannot_keep_a_member_busy),
		SUITE_CASE(a_path_has_the_rule_that_its_names_lead_to),
		SUITE_CASE(the_changed_paths_tell_whether_the_whole_is_still_valid),
		SUITE_CASE(a_tree_is_written_so_that_it_comes_back),
		SUITE_CASE(a_wrong_tree_is_told_with_line_and_path),
	};

	return suite_main("schemas and trees", cases, SUITE_COUNT(cases), argc, argv);
}
