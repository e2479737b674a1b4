/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sessions, leases, limits and the audit trail, under commands that come twice, late and out of order.
 */
#include "commands.h"
#include "seed.h"
#include "state/filtered.h"
#include "suite.h"
#include "view/view.h"

#include <CUnit/CUnit.h>
#include <stdlib.h>
#include <weft/errors.h>
#include <weft/random.h>

static int numbered(struct subject *s, uint64_t sequence, uint64_t unanswered, Pb__Command *command)
{
	command->session = s->session;
	command->sequence = sequence;
	command->unanswered = unanswered;
	return apply(s, command);
}

static void a_window_of_commands_is_applied_once_in_any_order(void)
{
	struct subject s = subject_open(false);

	for (uint64_t i = 0; i < 2 * SESSION_WINDOW; i++) {
		CU_ASSERT(!numbered(&s, 1 + i * 5 % SESSION_WINDOW, 1, CHANGE(PUT("a", "1"))));
		CU_ASSERT(s.result->revision == 1 + i % SESSION_WINDOW && s.result->changes == 1);
	}
	CU_ASSERT(numbered(&s, SESSION_WINDOW + 1, 1, CHANGE(PUT("a", "2"))) == WEFT_ERANGE);
	CU_ASSERT(!numbered(&s, SESSION_WINDOW + 1, 2, CHANGE(PUT("a", "2"))));
	CU_ASSERT(numbered(&s, 1, 1, CHANGE(PUT("a", "1"))) == WEFT_ERANGE);
	CU_ASSERT(!numbered(&s, 2, 1, CHANGE(PUT("a", "1"))));
	CU_ASSERT(holds(&s, "a", "2") && weft__state_revision(s.state) == SESSION_WINDOW + 1);
	subject_close(&s);
}

static void what_was_refused_stays_refused_when_it_comes_again(void)
{
	Pb__Command *swap = TRANSACTION(WHEN(COMPARE(VALUE, .path = "a", .value = TEXT("1"))), THEN(PUT("a", "2")));
	struct subject s = subject_open(false);

	s.keeps_answers = true;
	CU_ASSERT(submit(&s, swap) == WEFT_ECONFLICT);
	CU_ASSERT(!submit(&s, CHANGE(PUT("a", "1"))));
	CU_ASSERT(apply(&s, swap) == WEFT_ECONFLICT);
	CU_ASSERT_STRING_EQUAL(s.result->sentence, "a is not there");
	CU_ASSERT(holds(&s, "a", "1"));
	subject_close(&s);
}

static void late_commands_of_the_old_member_do_not_hurt_a_session_that_has_moved(void)
{
	struct subject s = subject_open(false);
	uint64_t generation = weft__sessions_generation(s.state);

	CU_ASSERT(!apply(&s, OPEN(.nonce = 77, .attachment = 1)) && s.result->id == s.session);
	s.member = 2;
	CU_ASSERT(apply(&s, ATTACH(.session = s.session, .nonce = 78, .attachment = 2)) == WEFT_EEXPIRED);
	CU_ASSERT(weft__sessions_generation(s.state) == generation);
	for (int i = 0; i < 2; i++)
		CU_ASSERT(!apply(&s, ATTACH(.session = s.session, .nonce = 77, .attachment = 2)));
	CU_ASSERT(weft__sessions_generation(s.state) != generation);
	s.member = 1;
	CU_ASSERT(apply(&s, OPEN(.nonce = 77, .attachment = 1)) == WEFT_ECONFLICT);
	CU_ASSERT(apply(&s, CLOSE(.session = s.session, .attachment = 1)) == WEFT_ECONFLICT);
	CU_ASSERT(weft__session_next(s.state, 0)->member == 2 && !weft__session_next(s.state, s.session));
	subject_close(&s);
}

static void a_session_that_has_ended_never_comes_back(void)
{
	struct subject s = subject_open(false);
	Pb__Command *put = CHANGE(PUT("a", "1"));

	CU_ASSERT(!submit(&s, put));
	CU_ASSERT(!apply(&s, CLOSE(.session = s.session, .attachment = 1)));
	CU_ASSERT(!apply(&s, OPEN(.nonce = 77, .attachment = 1)) && s.result->id != s.session);
	CU_ASSERT(apply(&s, CLOSE(.session = s.session, .attachment = 1)) == WEFT_EEXPIRED);
	CU_ASSERT(apply(&s, put) == WEFT_EEXPIRED && s.result->no_session);
	CU_ASSERT(weft__state_revision(s.state) == 1);
	subject_close(&s);
}

static void commands_out_of_place_are_refused_and_a_newer_one_stops_the_member(void)
{
	struct subject s = subject_open(false);
	Pb__Command *newer = COMMAND(COMPACT, .version = COMMAND_VERSION + 1);

	CU_ASSERT(apply(&s, CHANGE(PUT("a", "1"))) == WEFT_EINVAL);
	CU_ASSERT(submit(&s, CLOSE(.session = s.session, .attachment = 1)) == WEFT_EINVAL);
	CU_ASSERT(apply(&s, COMMAND(COMPACT, .compact = 1)) == WEFT_ERANGE);
	CU_ASSERT(submit(&s, COMMAND(GRANT, .grant = UINT64_MAX)) == WEFT_EINVAL);
	CU_ASSERT(submit(&s, LIMITS(.quota_bytes = UINT64_MAX)) == WEFT_ERANGE);
	CU_ASSERT(submit(&s, CHANGE(PUT("a", "1", .lease = s.session))) == WEFT_EEXPIRED && !s.result->no_session);
	CU_ASSERT(weft__command_check(EXPIRE(.lease = 1)) == -WEFT_EPERM);
	CU_ASSERT(weft__command_check(newer) == -WEFT_EVERSION);
	CU_ASSERT(apply(&s, newer) == -WEFT_EVERSION);
	subject_close(&s);
}

static void a_renewal_that_comes_first_beats_the_expiry(void)
{
	struct subject s = subject_open(false);
	uint64_t lease = grant(&s, SECOND_NS);

	CU_ASSERT(!submit(&s, CHANGE(PUT("a", "1", .lease = lease), PUT("b", "1", .lease = lease))));
	s.now_ns = 5 * SECOND_NS;
	CU_ASSERT(!apply(&s, COMMAND(RENEW, .renew = lease)) && s.result->ttl_ns == SECOND_NS);
	CU_ASSERT(weft__lease_first(s.state)->deadline_ns == 6 * SECOND_NS);
	CU_ASSERT(apply(&s, EXPIRE(.lease = lease)) == WEFT_ECONFLICT && get(&s, "a"));
	CU_ASSERT(!apply(&s, EXPIRE(.lease = lease, .renewals = 1)) && s.result->revision == 2);
	CU_ASSERT(!get(&s, "a") && !get(&s, "b") && !weft__lease_first(s.state));
	CU_ASSERT(apply(&s, COMMAND(RENEW, .renew = lease)) == WEFT_EEXPIRED);
	subject_close(&s);
}

static void the_first_lease_is_always_the_earliest(void)
{
	struct subject s = subject_open(false);
	struct weft_random random;
	uint64_t ids[40];

	weft_random_seed(&random, nth_seed(1));
	for (size_t i = 0; i < SUITE_COUNT(ids); i++)
		ids[i] = grant(&s, SECOND_NS);
	for (unsigned int round = 0; round < 1000; round++, s.now_ns += SECOND_NS / 50) {
		uint64_t *id = &ids[weft_random_below(&random, SUITE_COUNT(ids))];

		CU_ASSERT(!apply(&s, COMMAND(REVOKE, .revoke = *id)));
		*id = grant(&s, LEASE_TTL_MIN_NS + weft_random_below(&random, SECOND_NS));
		weft__lease_postpone(s.state, weft__lease_first(s.state)->id, s.now_ns + SECOND_NS);
		if (round % 50 == 0) {
			weft__leases_restart(s.state, s.now_ns);
			CU_ASSERT(weft__lease_first(s.state)->deadline_ns ==
				  s.now_ns + weft__lease_first(s.state)->ttl_ns);
		}
		for (size_t i = 0; i < SUITE_COUNT(ids); i++)
			CU_ASSERT_FATAL(weft__lease_first(s.state)->deadline_ns <=
					weft__lease_find(s.state, ids[i])->deadline_ns);
	}
	subject_close(&s);
}

static void the_history_tells_who_when_and_why_after_the_session_has_gone(void)
{
	struct subject s = subject_open(false);
	const struct store *store = weft__state_store(s.state);
	uint64_t lease = grant(&s, SECOND_NS);
	struct change change;

	CU_ASSERT(!apply(&s, OPEN(.nonce = 5, .pid = 6, .uid = 7, .program = "evil\033[2J")));
	s.session = s.result->id;
	CU_ASSERT(!submit(&s, TRANSACTION(THEN(PUT("a", "1", .lease = lease)), .force = true)));
	CU_ASSERT(!apply(&s, CLOSE(.session = s.session)) && !apply(&s, OPEN(.nonce = 8)));
	CU_ASSERT(!apply(&s, EXPIRE(.lease = lease)));
	CU_ASSERT_FATAL(!weft__history_at(store, weft__history_seek(store, 1), &change));
	CU_ASSERT(change.author->pid == 6 && change.author->uid == 7 && change.wall_ns == 1000 &&
		  change.cause == CHANGE_FORCED);
	CU_ASSERT_STRING_EQUAL(change.author->program, "evil?[2J");
	CU_ASSERT_FATAL(!weft__history_at(store, weft__history_seek(store, 2), &change));
	CU_ASSERT(!change.author && change.cause == CHANGE_LEASE_ENDED && change.before->owner == lease);
	subject_close(&s);
}

static void a_store_over_its_quota_takes_all_that_does_not_make_it_grow(void)
{
	struct subject s = subject_open(false);

	CU_ASSERT(!put_many(&s, "k", 10, 0) && !submit(&s, LIMITS(.quota_bytes = 500)));
	CU_ASSERT(submit(&s, CHANGE(PUT("k0", "longer"))) == WEFT_EQUOTA && holds(&s, "k0", "v"));
	CU_ASSERT(!submit(&s, CHANGE(PUT("k0", "w"))) && !submit(&s, CHANGE(DELETE("k1"))));
	CU_ASSERT(!submit(&s, CHANGE(DELETE_PREFIX(""), PUT("k0", "longer"))));
	subject_close(&s);
}

static void values_transactions_and_leases_are_as_big_as_their_limits(void)
{
	struct subject s = subject_open(false);
	uint64_t lease = grant(&s, SECOND_NS);

	CU_ASSERT(!submit(&s, CHANGE(OPERATION(PUT, .path = "a", .value = filled(STORE_VALUE_MAX_BYTES, 1)))));
	CU_ASSERT(submit(&s, CHANGE(OPERATION(PUT, .path = "a", .value = filled(STORE_VALUE_MAX_BYTES + 1, 1)))) ==
		  WEFT_EMSGSIZE);
	CU_ASSERT(!put_many(&s, "k", STORE_CHANGES_MAX, 0) && s.result->changes == STORE_CHANGES_MAX);
	CU_ASSERT(submit(&s, CHANGE(DELETE_PREFIX(""))) == WEFT_EMSGSIZE);
	CU_ASSERT(weft__store_usage(weft__state_store(s.state)).keys == STORE_CHANGES_MAX + 1);
	CU_ASSERT(!submit(&s, CHANGE(PUT("k77", "1"))) && !submit(&s, CHANGE(PUT("z", "1"))));
	CU_ASSERT(!put_many(&s, "k", STORE_OWNED_MAX, lease));
	CU_ASSERT(submit(&s, CHANGE(PUT("b", "1", .lease = lease))) == WEFT_EQUOTA);
	CU_ASSERT(!submit(&s, CHANGE(PUT("k1", "1", .lease = lease), DELETE("k0"), PUT("b", "1", .lease = lease))));
	subject_close(&s);
}

static void who_hoards_results_is_refused_and_others_are_not(void)
{
	char path[301] = "";
	Pb__Command *wordy = TRANSACTION(WHEN(COMPARE(VALUE, .path = memset(path, 'a', 300)))),
		    *put = CHANGE(PUT("a", "1"));
	struct subject s = subject_open(false);
	struct image image;

	s.keeps_answers = true;
	for (size_t kept_bytes = 0; submit(&s, wordy) == WEFT_ECONFLICT; kept_bytes += sizeof path) {
		CU_ASSERT_FATAL(kept_bytes < SESSIONS_RESULTS_BYTES);
		if (s.sequence == 1000 && !apply(&s, OPEN(.nonce = kept_bytes))) {
			s.session = s.result->id;
			s.sequence = 0;
		}
	}
	image = image_of(s.state);
	CU_ASSERT_FATAL(!image_load(image, 1 << 20, &s.twin));
	free(image.data);
	CU_ASSERT(apply(&s, wordy) == WEFT_EBUSY && submit(&s, put) == WEFT_EBUSY);
	CU_ASSERT(!apply(&s, OPEN(.nonce = 1)));
	CU_ASSERT(!apply(&s, COMMAND(GRANT, .grant = SECOND_NS, .session = s.result->id, .sequence = 1)));
	CU_ASSERT(!apply(&s, CLOSE(.session = 1, .attachment = 1)));
	CU_ASSERT(apply(&s, put) == WEFT_EBUSY && !get(&s, "a") && !submit(&s, put));
	subject_close(&s);
}

static void count_beat(void *beats)
{
	++*(unsigned int *)beats;
}

static void the_pulse_goes_on_while_keys_are_written_committed_undone_and_released(void)
{
	struct subject s = subject_open(false);
	uint64_t lease = grant(&s, SECOND_NS);
	unsigned int beats = 0;

	/* Each of these goes through all keys twice. */
	weft__state_set_pulse(s.state, count_beat, &beats);
	CU_ASSERT(!put_many(&s, "k", (size_t)10 * PULSE_STEPS, lease) && beats >= 20);
	CU_ASSERT(!submit(&s, TRANSACTION(THEN(DELETE_PREFIX("")), .dry_run = true)) && beats >= 40);
	CU_ASSERT(!submit(&s, COMMAND(REVOKE, .revoke = lease)) && beats >= 60);
	subject_close(&s);
}

static bool is_in_n(struct key key, void *user)
{
	(void)user;
	return key_has_prefix(key, key_of(""));
}

static void change_at_random(struct subject *s, struct weft_random *random)
{
	char path[] = {(char)('a' + weft_random_below(random, 8)), 0};
	Pb__Operation *put = OPERATION(PUT, .path = path, .value = filled(2 + weft_random_below(random, 30000), *path));
	Pb__Command *command = CHANGE(weft_random_below(random, 3) ? put : DELETE(path), PUT("z", "1"));

	command->transaction->ns = (char *[]){"m", "n", "nn"}[weft_random_below(random, 3)];
	CU_ASSERT(!submit(s, command));
}

static void check_filtered_view(const struct subject *s, struct view *view)
{
	const struct version *expected;
	struct view_read read;
	struct view_item item;

	weft__view_begin(view, &read);
	CU_ASSERT(read.revision == weft__state_revision(s->state));
	for (char path[] = "a"; *path <= 'z'; ++*path) {
		bool found = weft__view_find(&read, key_of(path), &item);

		expected = get(s, path);
		CU_ASSERT(found == (expected != NULL));
		if (found && expected)
			CU_ASSERT(version_has_value(expected, item.value, item.len_bytes) &&
				  item.revision == expected->revision && item.created == expected->created);
	}
	CU_ASSERT(!weft__view_find(&read, (struct key){"cm/z", 4}, &item));
	CU_ASSERT(!weft__view_find(&read, (struct key){"cnn/z", 5}, &item));
	CU_ASSERT(!weft__view_end(&read));
}

static void a_filtered_copy_follows_its_namespaces_until_it_misses_a_change(void)
{
	struct subject s = subject_open(false);
	struct filtered *filtered = NULL;
	struct weft_random random;
	struct view *view = NULL;

	weft_random_seed(&random, suite_seed());
	for (int i = 0; i < 50; i++)
		change_at_random(&s, &random);
	CU_ASSERT_FATAL(!weft__filtered_open(weft__state_store(s.state), is_in_n, NULL, &filtered));
	CU_ASSERT_FATAL(!weft__view_open(weft__filtered_view_fd(filtered), &view));
	for (int round = 0; round < 1000; round++) {
		check_filtered_view(&s, view);
		for (uint64_t count = weft_random_below(&random, 8); count; count--)
			change_at_random(&s, &random);
		CU_ASSERT(!weft__filtered_update(filtered));
	}
	CU_ASSERT(weft__store_compacted(weft__filtered_store(filtered)) > 50);
	change_at_random(&s, &random);
	CU_ASSERT(!submit(&s, COMMAND(COMPACT, .compact = weft__state_revision(s.state))));
	CU_ASSERT(weft__filtered_update(filtered) == -WEFT_ECOMPACTED);
	weft__view_close(&view);
	weft__filtered_close(&filtered);
	subject_close(&s);
}

static void submit_in(struct subject *s, char *ns, Pb__Command *command)
{
	command->transaction->ns = ns;
	CU_ASSERT(!submit(s, command));
}

static const struct version *copy_of(const struct filtered *filtered, const char *key)
{
	return weft__store_get(weft__filtered_store(filtered), (struct key){key, strlen(key)}, STORE_NOW);
}

static void a_filtered_copy_has_the_rollouts_of_only_its_own_keys(void)
{
	for (unsigned int opens_late = 0; opens_late < 2; opens_late++) {
		struct subject s = subject_open(false);
		const struct store *store = weft__state_store(s.state);
		struct filtered *filtered = NULL;
		uint64_t staged;

		submit_in(&s, "n", CHANGE(PUT("a", "1")));
		submit_in(&s, "m", CHANGE(PUT("a", "secret")));
		CU_ASSERT_FATAL(opens_late || !weft__filtered_open(store, is_in_n, NULL, &filtered));
		submit_in(&s, "weft",
			  CHANGE(PUT("rollout/key", "n/a\0"), PUT("rollout/to", "2"), PUT("rollout/hosts/h1", "1"),
				 PUT("rollout/state", "1")));
		staged = weft__state_revision(s.state);
		CU_ASSERT_FATAL(!(opens_late ? weft__filtered_open(store, is_in_n, NULL, &filtered)
					     : weft__filtered_update(filtered)));
		CU_ASSERT(copy_of(filtered, "cweft/rollout/hosts/h1") && !copy_of(filtered, "cweft/rollout/state"));

		submit_in(&s, "weft",
			  CHANGE(PUT("rollout/to", "secret"), PUT("rollout/key", "m/a\0"),
				 DELETE_PREFIX("rollout/hosts/")));
		submit_in(&s, "weft", CHANGE(PUT("rollout/hosts/h1", "1")));
		CU_ASSERT(!weft__filtered_update(filtered));
		CU_ASSERT(!copy_of(filtered, "cweft/rollout/hosts/h1"));
		CU_ASSERT(copy_of(filtered, "cweft/rollout/to") &&
			  copy_of(filtered, "cweft/rollout/to")->revision == staged);
		weft__filtered_close(&filtered);
		CU_ASSERT_FATAL(!weft__filtered_open(store, is_in_n, NULL, &filtered));
		CU_ASSERT(!copy_of(filtered, "cweft/rollout/to"));
		weft__filtered_close(&filtered);
		subject_close(&s);
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_window_of_commands_is_applied_once_in_any_order),
		SUITE_CASE(what_was_refused_stays_refused_when_it_comes_again),
		SUITE_CASE(late_commands_of_the_old_member_do_not_hurt_a_session_that_has_moved),
		SUITE_CASE(a_session_that_has_ended_never_comes_back),
		SUITE_CASE(commands_out_of_place_are_refused_and_a_newer_one_stops_the_member),
		SUITE_CASE(a_renewal_that_comes_first_beats_the_expiry),
		SUITE_CASE(the_first_lease_is_always_the_earliest),
		SUITE_CASE(the_history_tells_who_when_and_why_after_the_session_has_gone),
		SUITE_CASE(a_store_over_its_quota_takes_all_that_does_not_make_it_grow),
		SUITE_CASE(values_transactions_and_leases_are_as_big_as_their_limits),
		SUITE_CASE(who_hoards_results_is_refused_and_others_are_not),
		SUITE_CASE(the_pulse_goes_on_while_keys_are_written_committed_undone_and_released),
		SUITE_CASE(a_filtered_copy_follows_its_namespaces_until_it_misses_a_change),
		SUITE_CASE(a_filtered_copy_has_the_rollouts_of_only_its_own_keys),
	};

	return suite_main("state", cases, SUITE_COUNT(cases), argc, argv);
}
