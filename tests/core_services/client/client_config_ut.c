/* SPDX-License-Identifier: Apache-2.0 */
/*
 * weft/config.h, with real members.
 */
#include "cluster.h"
#include "expect.h"
#include "suite.h"

#include <signal.h>
#include <unistd.h>

static struct cluster cluster = {.count = 3, .grace_ms = 600000};
static struct weft_control *control, *elsewhere;

#define UNTIL(condition) TURN_UNTIL(weft_control_worker(control), condition)

static void a_value_of_each_type_is_read_on_another_member(void)
{
	static char large[(1 << 20) - 1];
	struct weft_value values[7] = {weft_value_integer(-5), weft_value_float(0.5), weft_value_boolean(true),
				       weft_value_string("text"), weft_value_bytes(large, sizeof large)};
	struct weft_config_result result;
	struct weft_config_entry *entry;
	struct weft_value *map;

	OK(weft_value_from_yaml("a: [1]", 6, NULL, NULL, &map));
	values[5] = *map;
	values[6] = weft_value_find(map, "a");
	for (unsigned int i = 0; i < 7; i++) {
		OK(weft_config_set(control, "n", "typed", values[i], SOON, &result));
		OK(weft_config_fetch(elsewhere, "n", "typed", WEFT_CONFIG_LINEARIZABLE, SOON, &entry));
		HOLDS(weft_value_equal(&entry->value, &values[i]) && !strcmp(entry->path, "typed"));
		HOLDS(entry->revision == result.revision && entry->as_of == result.revision);
		IS(entry->created, result.revision - i);
		free(entry);
	}
	weft_value_free(&map);
}

static void wrong_calls_say_what_is_wrong(void)
{
	static char huge[3 << 20];
	struct weft_config_entry entry;
	char buffer[5];

	OK(weft_config_set(control, "n", "word", weft_value_string("abc"), SOON, NULL));
	OK(weft_config_get(control, "n", "word", WEFT_CONFIG_STALE, buffer, 5, &entry));
	OK(strcmp(entry.value.string, "abc"));
	IS(weft_config_get(control, "n", "word", WEFT_CONFIG_STALE, buffer, 4, &entry), -WEFT_ETRUNCATED);
	SAYS("5 bytes");
	IS(number_at(control, "word", WEFT_CONFIG_STALE), -WEFT_ETRUNCATED);
	IS(weft_config_get(control, "other", "word", WEFT_CONFIG_STALE, buffer, 5, &entry), -WEFT_ENOENT);
	IS(number_at(control, "word", WEFT_CONFIG_LINEARIZABLE), -WEFT_EINVAL);
	IS(number_at(control, "a//b", WEFT_CONFIG_STALE), -WEFT_EINVAL);
	IS(weft_config_set(control, "n/n", "a", weft_value_integer(1), SOON, NULL), -WEFT_EINVAL);
	IS(weft_config_set(control, "n", "a", (struct weft_value){0}, SOON, NULL), -WEFT_EINVAL);
	IS(weft_config_set(control, "n", "a", weft_value_bytes(huge, sizeof huge), SOON, NULL), -WEFT_EMSGSIZE);
	IS(weft_config_compact(control, UINT64_MAX, SOON), -WEFT_ERANGE);
}

static void a_transaction_is_all_or_nothing(void)
{
	uint64_t revision = set_number(control, "from", 10);
	struct weft_config_compare compares[] = {{WEFT_CONFIG_IF_UNCHANGED, "to", .revision = revision},
						 {WEFT_CONFIG_IF_VALUE, "from", 0, weft_value_integer(11)}};
	struct weft_config_op ops[] = {{WEFT_CONFIG_DELETE, .path = "from"},
				       {WEFT_CONFIG_SET, "to", weft_value_integer(11), 0}};
	struct weft_config_txn txn = {"n", compares, 2, ops, 2, 0};
	struct weft_config_result result;

	IS(weft_config_commit(control, &txn, SOON, NULL), -WEFT_ECONFLICT);
	SAYS("from");
	OK(weft_config_cas(elsewhere, "n", "from", revision, weft_value_integer(11), SOON, NULL));
	IS(weft_config_cas(control, "n", "from", revision, weft_value_integer(12), SOON, NULL), -WEFT_ECONFLICT);
	txn.flags = WEFT_CONFIG_DRY_RUN;
	OK(weft_config_commit(control, &txn, SOON, NULL));
	IS(number_at(control, "to", WEFT_CONFIG_STALE), -WEFT_ENOENT);
	txn.flags = 0;
	OK(weft_config_commit(control, &txn, SOON, &result));
	HOLDS(result.changes == 2 && result.revision == revision + 2);
	IS(number_at(control, "from", WEFT_CONFIG_STALE), -WEFT_ENOENT);
	IS(number_at(control, "to", WEFT_CONFIG_STALE), 11);
	OK(weft_config_revision(control, WEFT_CONFIG_STALE, &revision));
	IS(revision, result.revision);
}

static int check_forced(const struct weft_config_change *change, void *user)
{
	(void)user;
	HOLDS(change->cause == WEFT_CONFIG_FORCED && change->before.integer == 1 && change->entry.value.integer == 2);
	HOLDS(change->pid == (uint32_t)getpid() && change->uid == geteuid() && change->wall_ns);
	OK(strcmp(change->program, "client_config_ut"));
	OK(strcmp(change->node, weft_node_name(weft_control_node(control))));
	OK(strncmp(change->member, cluster.name, strlen(cluster.name)));
	return 77;
}

static void a_schema_refuses_and_the_history_says_who_forced(void)
{
	const char *text = "properties: {id: {type: integer, mutable: false}, port: {type: integer, maximum: 9}}";
	struct weft_config_op ops[] = {{WEFT_CONFIG_SET, "id", weft_value_integer(1), 0},
				       {.action = WEFT_CONFIG_SET_SCHEMA}};
	struct weft_config_range range = {"s", "", 0, WEFT_CONFIG_LINEARIZABLE};
	struct weft_config_result result;
	struct weft_config_usage usage;
	struct weft_config_entry *entry;
	struct weft_value *schema;

	OK(weft_value_from_yaml(text, strlen(text), NULL, NULL, &schema));
	ops[1].value = *schema;
	OK(weft_config_commit(control, &(struct weft_config_txn){"s", NULL, 0, ops, 2, 0}, SOON, NULL));
	OK(weft_config_schema(control, "s", WEFT_CONFIG_STALE, SOON, &entry));
	HOLDS(weft_value_equal(&entry->value, schema));
	free(entry);
	weft_value_free(&schema);
	IS(weft_config_set(control, "s", "port", weft_value_integer(10), SOON, NULL), -WEFT_EINVAL);
	SAYS("port");
	IS(weft_config_set(control, "s", "id", weft_value_integer(2), SOON, NULL), -WEFT_EPERM);
	ops[0].value.integer = 2;
	OK(weft_config_commit(control, &(struct weft_config_txn){"s", NULL, 0, ops, 1, WEFT_CONFIG_FORCE}, SOON,
			      &result));
	range.revision = result.revision;
	IS(weft_config_history(elsewhere, &range, SOON, check_forced, NULL, NULL), 77);
	OK(weft_config_compact(control, result.revision, SOON));
	IS(weft_config_history(elsewhere, &range, SOON, check_forced, NULL, NULL), -WEFT_ECOMPACTED);
	OK(weft_config_set_limits(control, 100 << 20, 0, SOON));
	OK(weft_config_describe(control, SOON, &usage));
	HOLDS(usage.compacted == result.revision && usage.quota_bytes == 100 << 20);
}

static void note_cause(int status, const struct weft_config_change *change, void *user)
{
	OK(status);
	*(enum weft_config_cause *)user = change->cause;
}

static void a_path_goes_with_its_lease(void)
{
	struct weft_config_op op = {WEFT_CONFIG_SET, "leased", weft_value_integer(1), 0};
	enum weft_config_cause cause = WEFT_CONFIG_ASKED;
	struct weft_config_watch *watch;
	int rc = -WEFT_EEXPIRED;

	OK(weft_config_watch(control, "n", "leased", 0, note_cause, &cause, &watch));
	for (uint64_t ttl_ns = 20 * MS; rc == -WEFT_EEXPIRED; ttl_ns *= 2) {
		OK(weft_config_lease_grant(control, ttl_ns, SOON, &op.lease));
		rc = weft_config_commit(control, &(struct weft_config_txn){"n", .ops = &op, .op_count = 1}, SOON, NULL);
	}
	OK(rc);
	UNTIL(cause == WEFT_CONFIG_LEASE_ENDED);
	IS(number_at(control, "leased", WEFT_CONFIG_STALE), -WEFT_ENOENT);
	IS(weft_config_lease_renew(elsewhere, op.lease, SOON), -WEFT_EEXPIRED);
	weft_config_watch_close(&watch);
}

static void note_result(int status, const struct weft_config_result *result, void *user)
{
	OK(status);
	*(struct weft_config_result *)user = *result;
}

static int stop_at_end_of_lease(const struct weft_config_change *change, void *user)
{
	(void)user;
	return change->cause == WEFT_CONFIG_LEASE_ENDED ? 77 : 0;
}

static void note_end(int status, uint64_t as_of, void *user)
{
	(void)as_of;
	note_status(status, user);
}

static void leases_and_history_need_no_call_that_waits(void)
{
	struct weft_config_op op = {WEFT_CONFIG_SET, "revoked", weft_value_integer(1), 0};
	struct weft_config_range range = {"n", "revoked", 0, WEFT_CONFIG_LINEARIZABLE};
	struct weft_config_result granted = {0}, revoked = {0};
	int status = 1;

	OK(weft_config_lease_grant_async(control, 10 * PATIENCE_NS, SOON, note_result, &granted));
	UNTIL(granted.lease);
	op.lease = granted.lease;
	OK(weft_config_commit(control, &(struct weft_config_txn){"n", .ops = &op, .op_count = 1}, SOON, NULL));
	OK(weft_config_lease_revoke_async(control, op.lease, SOON, note_result, &revoked));
	UNTIL(revoked.revision);
	range.revision = revoked.revision;
	OK(weft_config_history_async(control, &range, SOON, stop_at_end_of_lease, note_end, &status));
	UNTIL(status != 1);
	IS(status, 77);
}

static void changes_and_a_watch_go_on_when_their_member_is_killed(void)
{
	uint64_t first = set_number(control, "a", 1), seen = first;
	struct weft_config_watch *watch;
	struct tally tally = {0};
	const char *member;

	OK(weft_config_watch(control, "n", "made/", 0, follow, &seen, &watch));
	for (unsigned int i = 0; i < 3000; i++)
		OK(create_async(control, i, &tally));
	UNTIL(tally.done > 100 && weft_control_member(control));
	member = weft_control_member(control);
	cluster_signal(&cluster, (unsigned int)(member[strlen(member) - 1] - '0'), SIGKILL);
	UNTIL(tally.failed || (tally.done == 3000 && seen == first + 3000));
	OK(tally.status);
	weft_config_watch_close(&watch);
}

static void what_others_wrote_cannot_steer_a_terminal(void)
{
	const char *text = "properties: {mode: {enum: [\"x\\e[2J\\x9b\"]}}";
	struct weft_config_op op = {.action = WEFT_CONFIG_SET_SCHEMA};
	struct weft_value *schema;
	char *yaml;

	OK(weft_value_from_yaml(text, strlen(text), NULL, NULL, &schema));
	op.value = *schema;
	OK(weft_config_commit(control, &(struct weft_config_txn){"t", .ops = &op, .op_count = 1}, SOON, NULL));
	IS(weft_config_set(control, "t", "mode", weft_value_string("y"), SOON, NULL), -WEFT_EINVAL);
	SAYS("x?[2J");
	OK(weft_value_to_yaml(schema, 0, &yaml));
	HOLDS(!strpbrk(yaml, "\033\233"));
	IS(weft_config_set(control, "n", "\302\233J", weft_value_integer(1), SOON, NULL), -WEFT_EINVAL);
	free(yaml);
	weft_value_free(&schema);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_value_of_each_type_is_read_on_another_member),
		SUITE_CASE(wrong_calls_say_what_is_wrong),
		SUITE_CASE(a_transaction_is_all_or_nothing),
		SUITE_CASE(a_schema_refuses_and_the_history_says_who_forced),
		SUITE_CASE(a_path_goes_with_its_lease),
		SUITE_CASE(leases_and_history_need_no_call_that_waits),
		SUITE_CASE(changes_and_a_watch_go_on_when_their_member_is_killed),
		SUITE_CASE(what_others_wrote_cannot_steer_a_terminal),
	};
	int status;

	cluster_open(&cluster);
	control = cluster_connect(&cluster, -1);
	elsewhere = cluster_connect(&cluster, (int)(cluster_leader(&cluster, 0) + 1) % 3);
	status = suite_main("client_config", cases, SUITE_COUNT(cases), argc, argv);
	weft_control_close(&control);
	weft_control_close(&elsewhere);
	cluster_close(&cluster);
	return status;
}
