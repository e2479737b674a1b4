/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Paths, compares, and the rules of a namespace.
 */
#include "commands.h"
#include "config/key.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <stdio.h>
#include <stdlib.h>
#include <weft/errors.h>
#include <weft/value.h>

#define DATABASE                                                            \
	"{required: [db], properties: {db: {required: [host], properties: " \
	"{host: {type: bytes, maxLength: 3}, note: {type: bytes}, id: {type: bytes, mutable: false}}}}}"
#define SCHEMA(text) OPERATION(SCHEMA, .value = encoded(text))

static ProtobufCBinaryData encoded(const char *yaml)
{
	static uint8_t data[64 << 10];
	struct weft_value *value;
	size_t len_bytes;

	CU_ASSERT_FATAL(!weft_value_from_yaml(yaml, strlen(yaml), NULL, NULL, &value));
	len_bytes = weft_value_encode(value, data, sizeof data);
	weft_value_free(&value);
	return (ProtobufCBinaryData){len_bytes, data};
}

static struct subject with_database(void)
{
	struct subject s = subject_open(false);

	CU_ASSERT_FATAL(!submit(&s, CHANGE(SCHEMA(DATABASE), PUT("db/host", "h"), PUT("db/id", "1"))));
	return s;
}

static void only_paths_and_namespaces_make_keys(void)
{
	static const char *const wrong[] = {"", "/", "//a", "a/", "a//b", "a\nb", "a\xff"};
	char room[KEY_MAX_BYTES], name[CONFIG_PATH_MAX + 2] = "";
	const char *end = name + CONFIG_PATH_MAX + 1;
	struct key key;

	for (size_t i = 0; i < SUITE_COUNT(wrong); i++) {
		CU_ASSERT(weft__config_key("n", wrong[i], room, &key) == -WEFT_EINVAL);
		CU_ASSERT(weft__config_key(wrong[i], "a", room, &key) == -WEFT_EINVAL);
	}
	CU_ASSERT(!weft__config_key("n", "/a/\xc3\xa4", room, &key) && !key_compare(key, key_of("a/\xc3\xa4")));
	memset(name, 'a', CONFIG_PATH_MAX + 1);
	CU_ASSERT(!weft__config_key(end - CONFIG_NAMESPACE_MAX, name + 1, room, &key));
	CU_ASSERT(weft__config_key(end - CONFIG_NAMESPACE_MAX - 1, "a", room, &key) == -WEFT_EINVAL);
	CU_ASSERT(weft__config_key("n", name, room, &key) == -WEFT_EINVAL);
}

static void the_compare_that_does_not_hold_is_named(void)
{
	Pb__Compare *right[] = {COMPARE(REVISION, .path = "a/x", .revision = 2), COMPARE(REVISION, .path = "b"),
				COMPARE(VALUE, .path = "a/x", .value = TEXT("1")),
				COMPARE(UNCHANGED, .path = "a/", .revision = 2)};
	Pb__Compare *wrong[] = {COMPARE(REVISION, .path = "a/x", .revision = 1), COMPARE(REVISION, .path = "a/x"),
				COMPARE(REVISION, .path = "b", .revision = 3),
				COMPARE(VALUE, .path = "a/x", .value = TEXT("2")),
				COMPARE(UNCHANGED, .path = "b", .revision = 2)};
	struct subject s = subject_open(false);

	CU_ASSERT(!submit(&s, CHANGE(PUT("b", "1"))) && !submit(&s, CHANGE(PUT("a/x", "1"))) &&
		  !submit(&s, CHANGE(DELETE("b"))));
	for (size_t i = 0; i < SUITE_COUNT(wrong); i++) {
		CU_ASSERT(submit(&s, TRANSACTION(WHEN(right[0], wrong[i]), THEN(PUT("c", "1")))) == WEFT_ECONFLICT);
		CU_ASSERT(s.result->compare == 2 && !get(&s, "c"));
	}
	CU_ASSERT(!submit(&s, TRANSACTION(.n_compares = SUITE_COUNT(right), .compares = right, THEN(PUT("c", "1")))));
	CU_ASSERT(!apply(&s, COMMAND(COMPACT, .compact = 3)));
	CU_ASSERT(submit(&s, TRANSACTION(WHEN(right[3]))) == WEFT_ECOMPACTED);
	subject_close(&s);
}

static void only_what_a_transaction_leaves_must_fit_the_schema(void)
{
	struct subject s = with_database();

	CU_ASSERT(submit(&s, CHANGE(PUT("db/note", "n"), PUT("db/host", "long"))) == WEFT_EINVAL &&
		  !get(&s, "db/note"));
	CU_ASSERT(submit(&s, CHANGE(PUT("db/ghost", "h"))) == WEFT_EINVAL);
	CU_ASSERT(submit(&s, CHANGE(DELETE("db/host"))) == WEFT_EINVAL);
	CU_ASSERT(submit(&s, TRANSACTION(THEN(DELETE_PREFIX("")), .force = true)) == WEFT_EINVAL);
	CU_ASSERT(!submit(&s, CHANGE(PUT("x", "1"), DELETE_PREFIX(""), PUT("db/host", "i"), PUT("db/id", "1"))));
	subject_close(&s);
}

static void what_may_not_change_at_run_time_takes_force(void)
{
	struct subject s = with_database();
	uint64_t lease = grant(&s, SECOND_NS);

	CU_ASSERT(submit(&s, CHANGE(PUT("db/id", "2"))) == WEFT_EPERM);
	CU_ASSERT(submit(&s, CHANGE(DELETE_PREFIX("db/i"))) == WEFT_EPERM);
	CU_ASSERT(submit(&s, CHANGE(PUT("db/id", "1", .lease = lease))) == WEFT_EPERM);
	CU_ASSERT(!submit(&s, TRANSACTION(THEN(PUT("db/id", "2")), .force = true)) && holds(&s, "db/id", "2"));
	subject_close(&s);
}

static void what_is_required_has_no_lease(void)
{
	struct subject s = with_database();
	uint64_t lease = grant(&s, SECOND_NS);

	CU_ASSERT(submit(&s, CHANGE(PUT("db/host", "h", .lease = lease))) == WEFT_EINVAL &&
		  strstr(s.result->sentence, "lease"));
	CU_ASSERT(!submit(&s, CHANGE(PUT("db/note", "n", .lease = lease))));
	subject_close(&s);
}

static void a_new_schema_must_fit_all_that_is_there(void)
{
	struct subject s = subject_open(false);

	CU_ASSERT(submit(&s, CHANGE(SCHEMA("{type: nonsense}"))) == WEFT_EINVAL);
	CU_ASSERT(submit(&s, CHANGE(SCHEMA("required: [a, b, a]"))) && strstr(s.result->sentence, "twice"));
	CU_ASSERT(submit(&s, CHANGE(SCHEMA(DATABASE))) == WEFT_EINVAL);
	CU_ASSERT(!submit(&s, CHANGE(PUT("db/host", "h"), PUT("x", "1"))));
	CU_ASSERT(submit(&s, CHANGE(SCHEMA(DATABASE))) == WEFT_EINVAL);
	CU_ASSERT(!submit(&s, CHANGE(SCHEMA(DATABASE), DELETE("x"))));
	CU_ASSERT(!submit(&s, CHANGE(OPERATION(SCHEMA, .path = ""), PUT("x", "1"))));
	CU_ASSERT(submit(&s, CHANGE(OPERATION(PUT, .path = "x"))) == WEFT_EINVAL);
	subject_close(&s);
}

static void a_namespace_has_nothing_to_do_with_one_that_begins_alike(void)
{
	Pb__Command *put = CHANGE(PUT("x", "1")),
		    *is_there = TRANSACTION(WHEN(COMPARE(REVISION, .path = "x", .revision = 2)));
	struct subject s = with_database();

	put->transaction->ns = is_there->transaction->ns = "nn";
	CU_ASSERT(!submit(&s, put));
	CU_ASSERT(!submit(&s, CHANGE(DELETE_PREFIX(""), SCHEMA(DATABASE), PUT("db/host", "h"))));
	CU_ASSERT(!submit(&s, is_there));
	subject_close(&s);
}

static bool is_too_much(const struct subject *s, int code)
{
	return code == WEFT_EMSGSIZE && strstr(s->result->sentence, "too much work");
}

static void all_values_of_a_transaction_share_one_budget_on_every_member(void)
{
	struct subject s = subject_open(false);
	struct image image;
	static char text[65000];

	/* To pass over a long choice is dear by the count, and quick for a test. */
	snprintf(text, sizeof text, "additionalProperties: {enum: [x%064000d, !!binary dg==]}", 0);
	CU_ASSERT(!put_many(&s, "a", 2000, 0));
	image = image_of(s.state);
	CU_ASSERT_FATAL(!image_load(image, 4096, &s.twin));
	free(image.data);
	CU_ASSERT(!submit(&s, CHANGE(SCHEMA(text))));
	CU_ASSERT(is_too_much(&s, put_many(&s, "b", 25000, 0)) && !get(&s, "b0"));
	CU_ASSERT(!put_many(&s, "b", 12500, 0) && !put_many(&s, "c", 12500, 0));
	CU_ASSERT(is_too_much(&s, submit(&s, CHANGE(SCHEMA(text)))) && strstr(s.result->sentence, "schema first"));
	subject_close(&s);
}

static void operations_that_change_nothing_are_work_too(void)
{
	static Pb__Operation *operations[20000];
	Pb__Operation *nothing = DELETE_PREFIX("x");
	struct subject s = subject_open(false);

	for (size_t i = 0; i < SUITE_COUNT(operations); i++)
		operations[i] = nothing;
	CU_ASSERT(is_too_much(&s, submit(&s, TRANSACTION(.n_operations = SUITE_COUNT(operations),
							 .operations = operations))));
	subject_close(&s);
}

static void a_hundred_thousand_ordinary_keys_can_be_given_a_schema(void)
{
	struct subject s = subject_open(false);
	char folder[32];

	for (int i = 0; i < 20000; i++) {
		snprintf(folder, sizeof folder, "pools/number-%d/k", i);
		CU_ASSERT(!put_many(&s, folder, 5, 0));
	}
	CU_ASSERT(!submit(
		&s,
		CHANGE(SCHEMA(
			"{required: [pools], properties: {pools: {additionalProperties: "
			"{required: [k0, k1, k2, k3, k4], additionalProperties: {type: bytes, maxLength: 9}}}}}"))));
	subject_close(&s);
}

static void a_required_folder_that_went_with_its_lease_must_be_filled_first(void)
{
	struct subject s = subject_open(false);
	uint64_t lease = grant(&s, SECOND_NS);

	CU_ASSERT(!submit(&s, CHANGE(SCHEMA("required: [up]"), PUT("up/a", "1", .lease = lease), PUT("x", "1"))));
	CU_ASSERT(!apply(&s, EXPIRE(.lease = lease)) && !submit(&s, CHANGE(PUT("x", "2"))));
	CU_ASSERT(submit(&s, CHANGE(PUT("y", "1"))) == WEFT_EINVAL && strstr(s.result->sentence, "'up' is required"));
	CU_ASSERT(!submit(&s, CHANGE(PUT("up/b", "1"))) && !submit(&s, CHANGE(PUT("y", "1"))));
	subject_close(&s);
}

static void each_byte_is_judged_at_each_place_of_a_long_path(void)
{
	char room[KEY_MAX_BYTES];
	struct key key;

	for (int at = 1; at < 19; at++)
		for (int byte = 1; byte < 256; byte++) {
			char path[] = "abcdefghijklmnopqrs";

			path[at - 1] = '/';
			path[at] = (char)byte;
			CU_ASSERT(!weft__config_key("n", path, room, &key) ==
				  (byte >= ' ' && byte <= '~' && byte != '/'));
		}
}

static void count_beat(void *beats)
{
	++*(unsigned int *)beats;
}

static void the_pulse_goes_on_between_schemas(void)
{
	struct subject s = subject_open(false);
	Pb__Operation *schema = SCHEMA("{description: any}");
	unsigned int beats = 0;

	weft__state_set_pulse(s.state, count_beat, &beats);
	CU_ASSERT(!submit(&s, CHANGE(schema, schema, schema)) && beats >= 3);
	subject_close(&s);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(only_paths_and_namespaces_make_keys),
		SUITE_CASE(the_compare_that_does_not_hold_is_named),
		SUITE_CASE(only_what_a_transaction_leaves_must_fit_the_schema),
		SUITE_CASE(what_may_not_change_at_run_time_takes_force),
		SUITE_CASE(what_is_required_has_no_lease),
		SUITE_CASE(a_new_schema_must_fit_all_that_is_there),
		SUITE_CASE(a_namespace_has_nothing_to_do_with_one_that_begins_alike),
		SUITE_CASE(all_values_of_a_transaction_share_one_budget_on_every_member),
		SUITE_CASE(operations_that_change_nothing_are_work_too),
		SUITE_CASE(a_hundred_thousand_ordinary_keys_can_be_given_a_schema),
		SUITE_CASE(a_required_folder_that_went_with_its_lease_must_be_filled_first),
		SUITE_CASE(each_byte_is_judged_at_each_place_of_a_long_path),
		SUITE_CASE(the_pulse_goes_on_between_schemas),
	};

	return suite_main("config_transaction", cases, SUITE_COUNT(cases), argc, argv);
}
