/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The registry while members are killed, stand still, or are a minority.
 */
#include "party.h"

#include <signal.h>
#include <sys/wait.h>
#include <weft/config.h>

#define FOR_EVER_MS (10 * PATIENCE_NS / MS)

/* Member 0 is the only voter, so that no election is waited for. */
static void begin_two(unsigned int grace_ms)
{
	cluster = (struct cluster){.count = 1, .voters = 1, .grace_ms = grace_ms, .replace_ms = FOR_EVER_MS};
	cluster_open(&cluster);
	cluster_start(&cluster, 1);
	cluster_await(&cluster, 1);
}

static void a_dead_owner_is_replaced_though_no_member_has_seen_it_die(void)
{
	struct party *heir;
	siginfo_t info;
	uint64_t token;
	pid_t pid;

	begin_two(FOR_EVER_MS);
	heir = party_open(0);
	pid = party_spawn(1, "boss", heir);
	cluster_signal(&cluster, 1, SIGKILL);
	kill(pid, SIGKILL);
	waitid(P_PID, (id_t)pid, &info, WEXITED | WNOWAIT);
	token = token_of(heir, "boss", &registered);
	heir->opts.unique = true;
	CU_ASSERT(token && party_register(heir, "boss") > token);
	waitpid(pid, NULL, 0);
	parties_end();
}

static void registrations_and_probes_outlive_a_member(void)
{
	struct party *a;
	uint64_t token;

	begin_two(FOR_EVER_MS);
	a = party_open(1);
	a->opts.probe = PARTY_CHANNEL;
	a->refusal = -WEFT_EIO;
	token = party_register(a, "it");
	cluster_signal(&cluster, 1, SIGKILL);
	a->refusal = 0;
	cluster_start(&cluster, 1);
	EVENTUALLY(token_of(a, "it", NULL) == token);
	CU_ASSERT_EQUAL(a->events[WEFT_REGISTRATION_LOST], 0);
	parties_end();
}

/* No other error of a lookup shows that the name is gone. */
static bool is_gone(struct party *witness, const char *name)
{
	struct weft_instance instance;

	return weft_registry_lookup(witness->control, name, &registered, &instance) == -WEFT_ENOENT;
}

static void when_a_session_ends_a_shared_name_comes_back_and_a_unique_one_does_not(void)
{
	struct party *worker, *boss, *witness;
	uint64_t token;

	begin_two(300);
	worker = party_open(1), boss = party_open(1), witness = party_open(0);
	boss->opts.unique = true;
	party_register(boss, "boss");
	token = party_register(worker, "worker");
	EVENTUALLY(worker->told.conditions == WEFT_DRAINING ||
		   (weft_registry_drain(witness->control, "worker", 0, true, patience_end_ns()), false));
	cluster_signal(&cluster, 1, SIGSTOP);
	EVENTUALLY(is_gone(witness, "boss") && is_gone(witness, "worker"));
	cluster_signal(&cluster, 1, SIGCONT);
	EVENTUALLY(boss->events[WEFT_REGISTRATION_LOST]);
	EVENTUALLY(worker->events[WEFT_REGISTRATION_LOST]);
	EVENTUALLY(worker->events[WEFT_REGISTRATION_REGAINED]);
	CU_ASSERT(worker->told.token > token);
	CU_ASSERT_EQUAL(worker->told.conditions, WEFT_DRAINING);
	CU_ASSERT_EQUAL(boss->events[WEFT_REGISTRATION_LOST], 1);
	party_register(boss, "other");
	CU_ASSERT_EQUAL(token_of(boss, "boss", &registered), 0);
	parties_end();
}

static uint64_t pick(struct weft_route *route)
{
	struct weft_sender *sender;
	uint64_t token;

	return weft_route_pick(route, &sender, &token) == 0 ? token : 0;
}

static void a_route_that_has_missed_changes_begins_anew(void)
{
	struct party *caller, *a, *b;
	struct weft_route_opts opts;
	struct weft_route *route;
	uint64_t token;

	begin_two(FOR_EVER_MS);
	caller = party_open(1), a = party_open(0), b = party_open(0);
	token = party_register(a, "it");
	weft_route_opts_init(&opts, sizeof opts);
	opts.policy = WEFT_PICK_OLDEST;
	CU_ASSERT_EQUAL_FATAL(weft_route_open(caller->control, caller->channel, "it", &opts, &route), 0);
	EVENTUALLY(pick(route) == token);
	cluster_signal(&cluster, 1, SIGKILL);
	CU_ASSERT_EQUAL(weft_registry_unregister(a->control, "it", patience_end_ns()), 0);
	token = party_register(b, "it");
	CU_ASSERT_EQUAL(weft_config_compact(b->control, token, patience_end_ns()), 0);
	cluster_start(&cluster, 1);
	cluster_await(&cluster, 1);
	EVENTUALLY(pick(route) == token);
	weft_route_close(&route);
	parties_end();
}

static void signal_majority(int number)
{
	cluster_signal(&cluster, 1, number);
	cluster_signal(&cluster, 2, number);
}

static void a_minority_refuses_unless_stale_answers_are_asked_for(void)
{
	struct weft_route *strict, *lenient;
	struct weft_instance instance;
	struct weft_route_opts opts;
	struct weft_sender *sender;
	struct party *caller, *a;
	uint64_t token;
	size_t count;

	cluster = (struct cluster){.count = 3, .grace_ms = FOR_EVER_MS};
	cluster_open(&cluster);
	caller = party_open(0), a = party_open(0);
	token = party_register(a, "it");
	signal_majority(SIGSTOP);
	EVENTUALLY(weft_registry_list(caller->control, NULL, NULL, patience_end_ns(), NULL, NULL, NULL) ==
		   -WEFT_ESTALE);
	EVENTUALLY(weft_registry_lookup(caller->control, "it", NULL, &instance) == -WEFT_ESTALE);
	CU_ASSERT_EQUAL(weft_registry_register(a->control, "new", NULL, weft_clock_now(weft_clock_real()) + 20 * MS,
					       NULL),
			-WEFT_ETIMEDOUT);
	CU_ASSERT_EQUAL(token_of(caller, "it", &available), token);
	CU_ASSERT(weft_registry_list(caller->control, NULL, &available, patience_end_ns(), NULL, NULL, &count) == 0 &&
		  count == 1);

	weft_route_opts_init(&opts, sizeof opts);
	opts.refuse_stale = true;
	CU_ASSERT_EQUAL_FATAL(weft_route_open(caller->control, caller->channel, "it", &opts, &strict), 0);
	opts.refuse_stale = false;
	CU_ASSERT_EQUAL_FATAL(weft_route_open(caller->control, caller->channel, "it", &opts, &lenient), 0);
	EVENTUALLY(pick(lenient) == token);
	EVENTUALLY(weft_route_pick(strict, &sender, NULL) == -WEFT_ESTALE);
	signal_majority(SIGCONT);
	EVENTUALLY(pick(strict) == token && token_of(caller, "it", NULL) == token);
	weft_route_close(&strict);
	weft_route_close(&lenient);
	parties_end();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_dead_owner_is_replaced_though_no_member_has_seen_it_die),
		SUITE_CASE(registrations_and_probes_outlive_a_member),
		SUITE_CASE(when_a_session_ends_a_shared_name_comes_back_and_a_unique_one_does_not),
		SUITE_CASE(a_route_that_has_missed_changes_begins_anew),
		SUITE_CASE(a_minority_refuses_unless_stale_answers_are_asked_for),
	};

	return parties_main("registry_failover", cases, SUITE_COUNT(cases), argc, argv);
}
