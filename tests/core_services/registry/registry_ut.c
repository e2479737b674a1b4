/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The registry's commands, and the layout of what they store.
 */
#include "ledger.h"
#include "registry/name.h"
#include "state/store.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <weft/errors.h>

static const struct weft_instance shared = {.weight = 1, .peer = "node"};
static const struct weft_instance unique = {.weight = 1, .unique = true, .pid = 77, .pid_space = 5};
static struct ledger ledger;
static uint64_t ann, bob;

static void begin(void)
{
	ledger_open(&ledger);
	ann = ledger_begin_session(&ledger, "ann");
	bob = ledger_begin_session(&ledger, "bob");
}

static int enter(uint64_t session, const char *name, const struct weft_instance *instance, uint64_t token)
{
	Pb__RegistryCommand message = PB__REGISTRY_COMMAND__INIT;
	struct record record;

	weft__record_encode(instance, &record);
	message.what = ASK(REGISTER);
	message.name = (char *)name;
	message.token = token;
	message.record = (ProtobufCBinaryData){record.len_bytes, record.data};
	return ledger_apply(&ledger, session, &message);
}

/* Under the name "it", as all below. */
static uint64_t token_for(uint64_t session, const struct weft_instance *instance)
{
	CU_ASSERT_EQUAL(enter(session, "it", instance, 0), 0);
	return ledger.answer.token;
}

static int ask(uint64_t session, Pb__RegistryCommand__What what, uint64_t token, uint32_t value)
{
	Pb__RegistryCommand message = PB__REGISTRY_COMMAND__INIT;

	message.what = what;
	message.name = "default/it";
	message.token = token;
	message.value = value;
	return ledger_apply(&ledger, session, &message);
}

static uint32_t conditions_of(uint64_t token)
{
	const struct version *record;
	struct name name;

	ledger_audit(&ledger);
	weft__name_parse(&name, "it");
	record = weft__store_get(weft__state_store(ledger.state), weft__name_record_key(&name, token), STORE_NOW);
	return record ? ((const struct instance_header *)version_value(record))->conditions : ~0u;
}

static uint64_t node_id_after_registering(uint64_t id, const struct weft_instance *instance)
{
	Pb__RegistryCommand message = PB__REGISTRY_COMMAND__INIT;
	const struct version *stored;
	struct record record;
	struct name name;

	weft__record_encode(instance, &record);
	weft__record_set_node_id(&record, id);
	message.what = ASK(REGISTER);
	message.name = "default/it";
	message.record = (ProtobufCBinaryData){record.len_bytes, record.data};
	CU_ASSERT_EQUAL(ledger_apply(&ledger, ann, &message), 0);
	weft__name_parse(&name, "it");
	stored = weft__store_get(weft__state_store(ledger.state), weft__name_record_key(&name, ledger.answer.token),
				 STORE_NOW);
	return stored ? weft__record_node_id(version_value(stored)) : 0;
}

/* Members of the first release drop the id, and must arrive at the same revisions. */
static void the_node_id_outlives_other_changes_and_makes_no_revision_by_itself(void)
{
	const uint64_t id = UINT64_C(0xfedcba9877);
	const struct weft_instance moved = {.weight = 1, .peer = "other"};
	uint64_t token;

	begin();
	CU_ASSERT_EQUAL(node_id_after_registering(id, &shared), id);
	token = ledger.answer.token;
	CU_ASSERT_EQUAL(ask(bob, ASK(DRAIN), token, 1), 0);
	CU_ASSERT_EQUAL(node_id_after_registering(3, &shared), id);
	CU_ASSERT_EQUAL(weft__state_revision(ledger.state), token + 1);
	CU_ASSERT_EQUAL(node_id_after_registering(0, &moved), 0);
	ledger_close(&ledger);
}

static void registering_again_keeps_the_token_and_changes_only_what_differs(void)
{
	struct weft_instance heavier = shared;
	uint64_t token;

	begin();
	token = token_for(ann, &shared);
	CU_ASSERT_EQUAL(token_for(ann, &shared), token);
	CU_ASSERT_EQUAL(weft__state_revision(ledger.state), token);
	heavier.weight = 9;
	CU_ASSERT_EQUAL(token_for(ann, &heavier), token);
	CU_ASSERT_EQUAL(ledger.answer.weight, 9);
	CU_ASSERT_STRING_EQUAL(ledger.answer.zone, "east");
	CU_ASSERT_EQUAL(enter(ann, "it", &unique, 0), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(ledger_audit(&ledger), 1);
	ledger_close(&ledger);
}

static void a_name_that_is_taken_is_refused_with_who_has_it(void)
{
	uint64_t token;

	begin();
	token = token_for(ann, &unique);
	CU_ASSERT_EQUAL(enter(bob, "it", &unique, 0), -WEFT_EEXIST);
	CU_ASSERT_EQUAL(ledger.answer.token, token);
	CU_ASSERT_PTR_NOT_NULL(strstr(ledger.sentence, "default/it is already registered by ann (pid 77 at member m1"));
	CU_ASSERT_EQUAL(enter(bob, "it", &shared, 0), -WEFT_EEXIST);
	CU_ASSERT_EQUAL(enter(bob, "other/it", &shared, 0), 0);
	CU_ASSERT_EQUAL(enter(ann, "other/it", &unique, 0), -WEFT_EEXIST);
	CU_ASSERT_EQUAL(ask(bob, ASK(UNREGISTER), token, 0), 0);
	CU_ASSERT_EQUAL(ledger_audit(&ledger), 2);
	ledger_close(&ledger);
}

static void nobody_takes_a_name_by_knowing_all_about_its_owner(void)
{
	begin();
	CU_ASSERT_EQUAL(enter(bob, "it", &unique, token_for(ann, &unique)), -WEFT_EEXIST);
	CU_ASSERT_EQUAL(ledger_audit(&ledger), 1);
	ledger_close(&ledger);
}

static void restore(void)
{
	struct state *copy;
	char piece[4096];
	size_t len_bytes;

	CU_ASSERT_EQUAL_FATAL(weft__state_open(&(struct state_opts){0}, &copy), 0);
	CU_ASSERT_EQUAL(weft__state_save_begin(ledger.state), 0);
	while ((len_bytes = weft__state_save_next(ledger.state, piece, sizeof piece)))
		CU_ASSERT_EQUAL(weft__state_load(copy, piece, len_bytes), 0);
	weft__state_save_end(ledger.state);
	CU_ASSERT_EQUAL(weft__state_load_end(copy, 0), 0);
	weft__state_close(&ledger.state);
	ledger.state = copy;
}

static void instances_go_with_their_session_and_tokens_grow_across_snapshots(void)
{
	uint64_t token;

	begin();
	CU_ASSERT_EQUAL(enter(ann, "both", &shared, 0), 0);
	CU_ASSERT_EQUAL(enter(bob, "both", &shared, 0), 0);
	token = token_for(ann, &unique);
	restore();
	ledger_end_session(&ledger, ann);
	CU_ASSERT_EQUAL(ledger_audit(&ledger), 1);
	CU_ASSERT_EQUAL(enter(ann, "it", &unique, 0), -WEFT_EEXPIRED);
	restore();
	CU_ASSERT(token_for(bob, &unique) > token);
	ledger_close(&ledger);
}

static void each_condition_is_set_by_the_one_who_may(void)
{
	const struct weft_instance probed = {.weight = 1,
					     .peer = "node",
					     .probe = "ping",
					     .load_max = 10,
					     .probe_interval_ms = 10,
					     .probe_timeout_ms = 10,
					     .probe_failures = 1};
	uint64_t token, other;

	begin();
	token = token_for(ann, &probed);
	other = token_for(bob, &shared);
	CU_ASSERT_EQUAL(ask(ann, ASK(PROBED), token, 1), -WEFT_EPERM);
	ledger.member = 2;
	CU_ASSERT_EQUAL(ask(0, ASK(PROBED), token, 1), -WEFT_EPERM);
	ledger.member = 1;
	CU_ASSERT_EQUAL(conditions_of(token), WEFT_UNHEALTHY);
	CU_ASSERT_EQUAL(ask(0, ASK(PROBED), token, 1), 0);
	CU_ASSERT_EQUAL(ask(0, ASK(PROBED), other, 0), -WEFT_ENOENT);

	CU_ASSERT_EQUAL(ask(bob, ASK(LOAD), token, 11), -WEFT_ENOENT);
	CU_ASSERT_EQUAL(ask(ann, ASK(LOAD), token, 11), 0);
	CU_ASSERT_EQUAL(conditions_of(token), WEFT_OVERLOADED);
	CU_ASSERT_EQUAL(ask(ann, ASK(LOAD), token, 10), 0);
	CU_ASSERT_EQUAL(conditions_of(token), 0);

	CU_ASSERT_EQUAL(ask(bob, ASK(DRAIN), 0, 1), 0);
	CU_ASSERT_EQUAL(conditions_of(other), WEFT_DRAINING);
	CU_ASSERT_EQUAL(ask(ann, ASK(DRAIN), other, 0), 0);
	CU_ASSERT_EQUAL(conditions_of(other), 0);
	CU_ASSERT_EQUAL(conditions_of(token_for(ann, &probed)), WEFT_DRAINING);
	ledger_close(&ledger);
}

static void what_is_malformed_is_refused(void)
{
	static const char *const names[] = {
		"",      "/",   "a/",       "/a",
		"a/b/c", "a b", "\xc3\xa4", "a1234567890123456789012345678901234567890123456789012345678901234"};
	static const struct weft_instance instances[] = {
		{.weight = 0},
		{.weight = WEIGHT_MAX + 1},
		{.weight = 1, .peer = "a/b/c"},
		{.weight = 1, .endpoint = "\033[2J"},
		{.weight = 1, .tags = "a, b"},
		{.weight = 1, .capabilities = "a,"},
		{.weight = 1, .peer = "node", .probe = "without-a-pause"},
		{.weight = 1, .probe_interval_ms = PROBE_MAX_MS + 1, 10, 1, .peer = "node", .probe = "seldom"},
		{.weight = 1, .probe_interval_ms = 10, PROBE_MAX_MS + 1, 1, .peer = "node", .probe = "patient"},
	};

	begin();
	for (size_t i = 0; i < SUITE_COUNT(names); i++)
		CU_ASSERT_EQUAL(enter(ann, names[i], &shared, 0), -WEFT_EINVAL);
	for (size_t i = 0; i < SUITE_COUNT(instances); i++)
		CU_ASSERT_EQUAL(enter(ann, "it", &instances[i], 0), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(enter(0, "it", &shared, 0), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(ask(ann, ASK(REGISTER), 0, 0), -WEFT_EPROTO);
	CU_ASSERT_EQUAL(ask(ann, ASK(DRAIN), 0, 1), -WEFT_ENOENT);
	CU_ASSERT_EQUAL(ledger_audit(&ledger), 0);
	ledger_close(&ledger);
}

static void a_name_takes_so_many_instances_and_no_more(void)
{
	begin();
	token_for(ann, &shared);
	for (unsigned int i = 1; i < WEFT_INSTANCES_MAX; i++)
		token_for(ledger_begin_session(&ledger, "crowd"), &shared);
	CU_ASSERT_EQUAL(enter(bob, "it", &shared, 0), -WEFT_ENOSPC);
	CU_ASSERT_EQUAL(ask(ann, ASK(UNREGISTER), 0, 0), 0);
	token_for(bob, &shared);
	CU_ASSERT_EQUAL(ledger_audit(&ledger), WEFT_INSTANCES_MAX);
	ledger_close(&ledger);
}

static void records_and_keys_are_laid_out_as_in_old_logs(void)
{
	static const uint8_t golden[96] = {1,        [8] = 2,    [16] = 3,  [24] = 4,  [32] = 5,  [36] = 6, [40] = 7,
					   [44] = 8, [48] = 9,   [52] = 10, [56] = 11, [60] = 12, [64] = 1, 3,
					   [74] = 1, [80] = 'a', '/',       'b',       [88] = 'z'};
	struct weft_instance instance = {.token = 1,
					 .since_ns = 2,
					 .machine = 3,
					 .pid_space = 4,
					 .pid = 5,
					 .conditions = 6,
					 .weight = 7,
					 .load = 8,
					 .load_max = 9,
					 .probe_interval_ms = 10,
					 .probe_timeout_ms = 11,
					 .probe_failures = 12,
					 .unique = true,
					 .name = "a/b",
					 .zone = "z"};
	struct record record;
	struct name name;

	weft__record_encode(&instance, &record);
	CU_ASSERT(record.len_bytes == sizeof golden && memcmp(record.data, golden, sizeof golden) == 0);
	for (size_t len_bytes = 0; len_bytes <= sizeof golden; len_bytes++)
		CU_ASSERT_EQUAL(weft__record_decode(golden, len_bytes, &instance), len_bytes == sizeof golden);
	weft__name_parse(&name, "a/b");
	CU_ASSERT_EQUAL(key_compare(weft__name_record_key(&name, UINT64_C(0x0123456789abcdef)),
				    (struct key){"ria/b abcdefghijklmnop", 22}),
			0);
}

static void labels_match_whole_and_all_must(void)
{
	CU_ASSERT(weft__labels_include("read,write,v=2", "v=2,read"));
	CU_ASSERT(weft__labels_include("", NULL));
	CU_ASSERT_FALSE(weft__labels_include("read,write", "read,admin"));
	CU_ASSERT_FALSE(weft__labels_include("reader,unread", "read"));
	CU_ASSERT_FALSE(weft__labels_include("read", "reader"));
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(registering_again_keeps_the_token_and_changes_only_what_differs),
		SUITE_CASE(the_node_id_outlives_other_changes_and_makes_no_revision_by_itself),
		SUITE_CASE(a_name_that_is_taken_is_refused_with_who_has_it),
		SUITE_CASE(nobody_takes_a_name_by_knowing_all_about_its_owner),
		SUITE_CASE(instances_go_with_their_session_and_tokens_grow_across_snapshots),
		SUITE_CASE(each_condition_is_set_by_the_one_who_may),
		SUITE_CASE(what_is_malformed_is_refused),
		SUITE_CASE(a_name_takes_so_many_instances_and_no_more),
		SUITE_CASE(records_and_keys_are_laid_out_as_in_old_logs),
		SUITE_CASE(labels_match_whole_and_all_must),
	};

	return suite_main("registry", cases, SUITE_COUNT(cases), argc, argv);
}
