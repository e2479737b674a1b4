/* SPDX-License-Identifier: Apache-2.0 */
/*
 * weft/registry.h, with a member that is well.
 */
#include "fault.h"
#include "party.h"

#include <signal.h>
#include <sys/wait.h>
#include <weft/config.h>

static size_t listed(struct party *party, const char *scope, const struct weft_filter *filter)
{
	size_t count = 0;

	CU_ASSERT_EQUAL(weft_registry_list(party->control, scope, filter, patience_end_ns(), NULL, NULL, &count), 0);
	return count;
}

static uint64_t revision(struct party *party)
{
	uint64_t number = 0;

	CU_ASSERT_EQUAL(weft_config_revision(party->control, WEFT_CONFIG_STALE, &number), 0);
	return number;
}

static uint64_t picked(struct party *party, const char *name, struct weft_picker *picker)
{
	struct weft_instance instance;

	return weft_registry_pick(party->control, name, &available, picker, &instance) == 0 ? instance.token : 0;
}

static void instances_are_found_by_name_namespace_and_labels(void)
{
	struct weft_filter writers = {.capabilities = "write,read", .allow_stale = true};
	struct weft_picker picker;
	struct party *a, *b;
	uint64_t first, second;
	unsigned int count;

	parties_begin();
	a = party_open(0), b = party_open(0);
	a->opts.capabilities = "read";
	b->opts.capabilities = "read,write";
	first = party_register(a, "prod/db");
	second = party_register(b, "prod/db");
	party_register(a, "prod/db2");
	party_register(a, "prod2/db");
	CU_ASSERT_EQUAL(party_register(a, "prod/db"), first);
	CU_ASSERT_EQUAL(token_of(a, "prod/db", &available), first);
	CU_ASSERT_EQUAL(token_of(a, "prod/db", &writers), second);
	CU_ASSERT_EQUAL(token_of(a, "db", &available), 0);
	CU_ASSERT(weft_registry_count(a->control, "prod/db", &available, &count) == 0 && count == 2);
	CU_ASSERT_EQUAL(listed(a, "prod/db", &available), 2);
	CU_ASSERT_EQUAL(listed(a, "prod/", &available), 3);
	CU_ASSERT_EQUAL(listed(a, NULL, &available), 4);
	CU_ASSERT_EQUAL(listed(a, NULL, &writers), 1);
	weft_picker_init(&picker, WEFT_PICK_NEAREST, 1);
	CU_ASSERT_EQUAL(picked(a, "prod/db", &picker) + picked(a, "prod/db", &picker), first + second);

	writers.tags = "canary";
	CU_ASSERT_EQUAL(weft_registry_wait(a->control, "prod/db", &writers, 0, NULL), -WEFT_ETIMEDOUT);
	b->opts.tags = "canary";
	CU_ASSERT_EQUAL(weft_registry_register_async(b->control, "prod/db", &b->opts, WEFT_NEVER, NULL, NULL), 0);
	CU_ASSERT_EQUAL(weft_registry_wait(b->control, "prod/db", &writers, patience_end_ns(), NULL), 0);
	for (int again = 0; again < 2; again++)
		CU_ASSERT_EQUAL(weft_registry_unregister(a->control, "prod/db", patience_end_ns()), 0);
	CU_ASSERT_EQUAL(token_of(a, "prod/db", &available), second);
	CU_ASSERT_EQUAL(a->events[WEFT_REGISTRATION_LOST], 0);
	parties_end();
}

/* A letter for each event. */
static void note_event(enum weft_registry_event event, const struct weft_instance *instance, uint64_t at, void *story)
{
	(void)at;
	CU_ASSERT(event >= WEFT_REGISTRY_SYNCED ? !instance : instance && strncmp(instance->name, "in/", 3) == 0);
	*strchr(story, 0) = "+~-xSR"[event];
}

static void a_watch_tells_what_is_there_and_then_each_change(void)
{
	struct weft_registry_watch *watch, *brief;
	struct party *a, *b;
	char story[32] = "";

	parties_begin();
	a = party_open(0), b = party_open(0);
	party_register(a, "in/one");
	CU_ASSERT_EQUAL(weft_registry_watch(b->control, "in/", note_event, story, &brief), 0);
	weft_registry_watch_close(&brief);
	CU_ASSERT_EQUAL(weft_registry_watch(b->control, "in/", note_event, story, &watch), 0);
	EVENTUALLY(strchr(story, 'S'));
	party_register(a, "out/two");
	party_register(a, "in/two");
	CU_ASSERT_EQUAL(weft_registry_drain(b->control, "in/two", 0, true, patience_end_ns()), 0);
	EVENTUALLY(a->told.conditions == WEFT_DRAINING);
	CU_ASSERT_EQUAL(weft_registry_unregister(a->control, "in/two", patience_end_ns()), 0);
	party_close(a);
	EVENTUALLY(strchr(story, 'x'));
	CU_ASSERT_STRING_EQUAL(story, "+S+~-x");
	parties_end();
}

static void a_stopped_owner_is_unhealthy_but_keeps_its_name_and_a_killed_one_does_not(void)
{
	struct outcome standby = {0};
	struct weft_instance owner;
	struct party *rival;
	pid_t pid;

	parties_begin();
	rival = party_open(0);
	pid = party_spawn(0, "boss", rival);
	kill(pid, SIGSTOP);
	EVENTUALLY(!token_of(rival, "boss", &available));
	rival->opts.unique = true;
	CU_ASSERT_EQUAL(weft_registry_register(rival->control, "boss", &rival->opts, patience_end_ns(), &owner),
			-WEFT_EEXIST);
	CU_ASSERT_PTR_NOT_NULL(strstr(weft_last_error(), "already registered by service"));
	CU_ASSERT_EQUAL(owner.pid, (uint32_t)pid);
	rival->opts.standby = true;
	CU_ASSERT_EQUAL(weft_registry_register_async(rival->control, "boss", &rival->opts, WEFT_NEVER, note_outcome,
						     &standby),
			0);
	kill(pid, SIGCONT);
	EVENTUALLY(token_of(rival, "boss", &available) == owner.token);
	CU_ASSERT_FALSE(standby.over);
	kill(pid, SIGKILL);
	EVENTUALLY(standby.over);
	CU_ASSERT(standby.status == 0 && standby.token > owner.token);
	waitpid(pid, NULL, 0);
	parties_end();
}

static void a_probe_writes_to_the_log_only_when_its_verdict_changes(void)
{
	struct party *a;
	uint64_t token;

	parties_begin();
	a = party_open(0);
	a->opts.probe = PARTY_CHANNEL;
	a->opts.probe_timeout_ns = PATIENCE_NS;
	token = party_register(a, "it");
	EVENTUALLY(a->asked >= 4 && a->events[WEFT_REGISTRATION_CHANGED]);
	CU_ASSERT_EQUAL(revision(a), token + 1);
	a->refusal = -WEFT_EIO;
	a->asked = 0;
	EVENTUALLY(a->told.conditions == WEFT_UNHEALTHY);
	CU_ASSERT(a->asked >= a->opts.probe_failures);
	EVENTUALLY(a->asked >= 6);
	CU_ASSERT_EQUAL(revision(a), token + 2);
	a->holds = true; /* the member must end well with a probe under way */
	EVENTUALLY(a->held_count);
	cluster_signal(&cluster, 0, SIGTERM);
	parties_end();
}

static void load_is_reported_seldom_and_the_latest_counts(void)
{
	struct weft_picker picker;
	struct party *a, *b;
	uint64_t idle, start_ns;

	parties_begin();
	a = party_open(0), b = party_open(0);
	a->opts.load_max = 99;
	a->opts.load_interval_ns = 30 * MS;
	CU_ASSERT_EQUAL(weft_registry_report_load(a->control, "it", 1), -WEFT_ENOENT);
	party_register(a, "it");
	idle = party_register(b, "it");
	start_ns = weft_clock_now(weft_clock_real());
	for (uint32_t load = 1; load <= 100; load++, parties_turn())
		CU_ASSERT_EQUAL(weft_registry_report_load(a->control, "it", load), 0);
	EVENTUALLY(token_of(b, "it", &available) == idle);
	CU_ASSERT(revision(b) - idle <= 1 + (weft_clock_now(weft_clock_real()) - start_ns) / a->opts.load_interval_ns);
	CU_ASSERT_EQUAL(weft_registry_report_load(a->control, "it", 50), 0);
	EVENTUALLY(token_of(b, "it", &available) != idle);
	weft_picker_init(&picker, WEFT_PICK_LEAST_LOADED, 1);
	for (int i = 0; i < 20; i++)
		CU_ASSERT_EQUAL(picked(b, "it", &picker), idle);
	parties_end();
}

static void each_call_ends_once_and_one_that_fails_leaves_nothing(void)
{
	struct outcome first = {0}, second = {0}, last = {0};
	struct party *a;

	parties_begin();
	a = party_open(0);
	party_register(a, "early");
	cluster_signal(&cluster, 0, SIGSTOP);
	CU_ASSERT_EQUAL(weft_registry_register(a->control, "late", NULL, weft_clock_now(weft_clock_real()) + 20 * MS,
					       NULL),
			-WEFT_ETIMEDOUT);
	cluster_signal(&cluster, 0, SIGCONT);
	party_register(a, "later");
	EVENTUALLY(!token_of(a, "late", &registered));

	CU_ASSERT_EQUAL(weft_registry_register_async(a->control, "it", NULL, WEFT_NEVER, note_outcome, &first), 0);
	CU_ASSERT_EQUAL(weft_registry_unregister_async(a->control, "it", WEFT_NEVER, note_outcome, &second), 0);
	EVENTUALLY(first.over && second.over);
	CU_ASSERT(first.status == -WEFT_ECANCELED && second.status == 0 && !token_of(a, "it", &registered));
	CU_ASSERT_EQUAL(weft_registry_register_async(a->control, "it", NULL, WEFT_NEVER, note_outcome, &last), 0);
	parties_end();
	CU_ASSERT_EQUAL(last.status, -WEFT_ECLOSED);
}

static void constructors_fail_cleanly_without_memory(void)
{
	struct party *a;
	bool failed = true;

	parties_begin();
	a = party_open(0);
	for (unsigned int skip = 0; failed; skip++) {
		struct weft_route *route = NULL;
		int rc;

		fault_arm(skip);
		rc = weft_route_open(a->control, a->channel, "it", NULL, &route);
		if (rc == 0)
			rc = weft_registry_register_async(a->control, "it", NULL, WEFT_NEVER, NULL, NULL);
		failed = fault_disarm();
		CU_ASSERT_EQUAL(rc, failed ? -WEFT_ENOMEM : 0);
		weft_route_close(&route);
	}
	EVENTUALLY(token_of(a, "it", &available));
	parties_end();
}

static const char filler[60000];

static void use_up_the_reserve(struct weft_control *control)
{
	int rc = 0;

	for (char path[] = "a"; rc == 0 && *path <= 'z'; ++*path)
		rc = weft_config_set(control, "weft", path, weft_value_bytes(filler, sizeof filler), patience_end_ns(),
				     NULL);
	CU_ASSERT_EQUAL(rc, -WEFT_EQUOTA);
}

static void a_change_that_is_refused_is_given_up_and_load_is_still_reported(void)
{
	struct weft_instance now;
	struct party *a;

	parties_begin();
	a = party_open(0);
	party_register(a, "it");
	CU_ASSERT_EQUAL(weft_config_set_limits(a->control, 1, 0, patience_end_ns()), 0);
	use_up_the_reserve(a->control);
	a->opts.tags = "more-than-there-is-room-for-in-a-store-whose-quota-is-a-single-byte";
	CU_ASSERT_EQUAL(weft_registry_register(a->control, "it", &a->opts, patience_end_ns(), NULL), -WEFT_EQUOTA);
	CU_ASSERT_EQUAL(weft_registry_report_load(a->control, "it", 7), 0);
	EVENTUALLY(weft_registry_lookup(a->control, "it", &available, &now) == 0 && now.load == 7 && !*now.tags);
	parties_end();
}

static void only_workers_and_supervisors_register_in_the_second_half_of_the_reserve(void)
{
	struct weft_control *control;

	parties_begin();
	control = party_open(0)->control;
	CU_ASSERT_EQUAL(weft_config_set_limits(control, 1, 0, patience_end_ns()), 0);
	CU_ASSERT_EQUAL(weft_registry_register(control, "first", NULL, patience_end_ns(), NULL), 0);
	for (char path[] = "a"; *path < 'a' + 10; ++*path)
		CU_ASSERT_EQUAL(weft_config_set(control, "weft", path, weft_value_bytes(filler, sizeof filler),
						patience_end_ns(), NULL),
				0);
	CU_ASSERT_EQUAL(weft_registry_register(control, "second", NULL, patience_end_ns(), NULL), -WEFT_EQUOTA);
	CU_ASSERT_EQUAL(weft_registry_register(control, "work.jobs/workers", NULL, patience_end_ns(), NULL), 0);
	CU_ASSERT_EQUAL(weft_registry_register(control, "weft.services/supervisor", NULL, patience_end_ns(), NULL), 0);
	CU_ASSERT_EQUAL(weft_registry_unregister(control, "first", patience_end_ns()), 0);
	parties_end();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(instances_are_found_by_name_namespace_and_labels),
		SUITE_CASE(a_watch_tells_what_is_there_and_then_each_change),
		SUITE_CASE(a_stopped_owner_is_unhealthy_but_keeps_its_name_and_a_killed_one_does_not),
		SUITE_CASE(a_probe_writes_to_the_log_only_when_its_verdict_changes),
		SUITE_CASE(load_is_reported_seldom_and_the_latest_counts),
		SUITE_CASE(each_call_ends_once_and_one_that_fails_leaves_nothing),
		SUITE_CASE(constructors_fail_cleanly_without_memory),
		SUITE_CASE(a_change_that_is_refused_is_given_up_and_load_is_still_reported),
		SUITE_CASE(only_workers_and_supervisors_register_in_the_second_half_of_the_reserve),
	};

	return parties_main("registry_calls", cases, SUITE_COUNT(cases), argc, argv);
}
