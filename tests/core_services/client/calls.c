/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Changes and reads, with a member that has a bad day.
 */
#include "fault.h"
#include "rig.h"
#include "seed.h"

#include <unistd.h>

void each_change_is_made_once_whatever_is_lost_or_repeated(void)
{
	struct tally tally = {0};

	rig_begin();
	rig.member.fumbles = true;
	weft_random_seed(&rig.member.random, seed_of_run());
	for (unsigned int i = 0; i < WEFT_CONTROL_CALLS_MAX; i++)
		OK(create_async(rig.control, i, &tally));
	IS(create_async(rig.control, 0, &tally), -WEFT_EAGAIN);
	for (unsigned int revision = 500; revision < 3000; revision += 1100) {
		UNTIL(weft__state_revision(rig.member.state) > revision);
		rig_restart();
	}
	UNTIL(tally.done + tally.failed == WEFT_CONTROL_CALLS_MAX);
	OK(tally.status);
	IS(weft__state_revision(rig.member.state), WEFT_CONTROL_CALLS_MAX);
	HOLDS(rig.events[WEFT_CONTROL_LOST] && !rig.events[WEFT_CONTROL_SESSION_ENDED]);
	IS(rig.events[WEFT_CONTROL_CONNECTED], rig.events[WEFT_CONTROL_LOST] + 1);
	rig_end();
}

void overload_is_an_error_only_where_nothing_was_done(void)
{
	struct tally tally = {0};

	rig_begin();
	set_number(rig.control, "a", 1);
	rig.member.refusal = -WEFT_EBUSY;
	IS(weft_config_delete(rig.control, "n", "a", SOON, NULL), -WEFT_EBUSY);
	SAYS("overloaded");

	rig.member.refusal = -WEFT_ETIMEDOUT; /* it may be in some log */
	OK(create_async(rig.control, 1, &tally));
	UNTIL(rig.member.refused > 1);
	rig.member.refusal = -WEFT_EBUSY;
	UNTIL(rig.member.refused > 4 || tally.failed);
	rig.member.refusal = 0;
	UNTIL(tally.done || tally.failed);
	OK(tally.status);

	OK(create_async(rig.control, 2, &tally));
	rig_end();
	IS(tally.status, -WEFT_ECLOSED);
}

static int count_entry(const struct weft_config_entry *entry, void *user)
{
	(void)entry;
	IS(weft_control_sync(rig.control, SOON), -WEFT_EINVAL);
	++*(int *)user;
	return 0;
}

static void set_current(bool current)
{
	rig.member.current = rig.member.leads = current;
	rig.member.refusal = current ? 0 : -WEFT_EUNREACHABLE;
	weft__front_changed(rig.member.front);
}

void without_a_leader_changes_wait_and_reads_are_stale_by_choice(void)
{
	struct weft_config_range range = {"n", "", 0, WEFT_CONFIG_LOCAL};
	struct weft_config_entry *entry;
	struct tally tally = {0};
	size_t len_bytes;
	int count = 0;
	void *answer;

	rig_begin();
	set_number(rig.control, "a", 5);
	set_current(false);
	OK(create_async(rig.control, 1, &tally));
	IS(number_at(rig.control, "a", WEFT_CONFIG_LOCAL), -WEFT_ESTALE);
	IS(number_at(rig.control, "a", WEFT_CONFIG_STALE), 5);
	IS(weft_config_list(rig.control, &range, SOON, count_entry, &count, NULL), -WEFT_ESTALE);
	range.how = WEFT_CONFIG_STALE;
	OK(weft_config_list(rig.control, &range, SOON, count_entry, &count, NULL));
	IS(count, 1);
	IS(weft_config_fetch(rig.control, "n", "a", WEFT_CONFIG_LINEARIZABLE, in_ms(5), &entry), -WEFT_ETIMEDOUT);
	SAYS("no leader");
	OK(weft__client_admin(rig.control, "ping", 4, SOON, &answer, &len_bytes));
	HOLDS(len_bytes == 4 && !memcmp(answer, "ping", 4));
	free(answer);
	IS(tally.done + tally.failed, 0);
	set_current(true);
	UNTIL(tally.done && number_at(rig.control, "a", WEFT_CONFIG_LOCAL) == 5);
	rig_end();
}

void a_steady_stream_of_changes_allocates_nothing(void)
{
	struct tally tally = {0};

	rig_begin();
	for (unsigned int i = 0; i < 200; i++) {
		if (i == 100) {
			UNTIL(tally.done == 100);
			fault_arm(0);
		}
		OK(create_async(rig.control, i, &tally));
	}
	IS(number_at(rig.control, "made/000007", WEFT_CONFIG_STALE), 7);
	HOLDS(!fault_disarm());
	rig_end();
}

void reads_never_go_back_on_a_member_that_lags(void)
{
	struct weft_config_range range = {"n", "", 0, WEFT_CONFIG_STALE};
	struct weft_control *reader;
	struct state *earlier;
	int count = 0;

	rig_begin();
	reader = rig_connect();
	set_number(rig.control, "a", 1);
	earlier = stand_in_copy(&rig.member);
	set_number(rig.control, "a", 2);
	IS(number_at(reader, "a", WEFT_CONFIG_STALE), 2);
	stand_in_install(&rig.member, earlier);
	UNTIL(rig.events[WEFT_CONTROL_CONNECTED] == 4);
	IS(number_at(reader, "a", WEFT_CONFIG_LOCAL), -WEFT_ESTALE);
	IS(number_at(reader, "a", WEFT_CONFIG_STALE), 2);
	IS(number_at(rig.control, "a", WEFT_CONFIG_STALE), 2);
	IS(weft_config_list(reader, &range, in_ms(20), count_entry, &count, NULL), -WEFT_ETIMEDOUT);
	set_number(rig.control, "a", 2);
	UNTIL(number_at(reader, "a", WEFT_CONFIG_LOCAL) == 2);
	weft_control_close(&reader);
	rig_end();
}

#define LAST_NUMBER 6

/* Returns what has gone wrong. */
static void *read_until_the_last(void *unused)
{
	int64_t before = 0;

	(void)unused;
	for (unsigned int i = 1; before < LAST_NUMBER; i++) {
		int64_t number = number_at(rig.control, "a", WEFT_CONFIG_STALE);

		if (number < before)
			return "it went back, or failed";
		before = number;
		if (i % 1024 == 0)
			usleep(1);
	}
	return NULL;
}

void threads_read_while_the_view_is_replaced(void)
{
	pthread_t threads[2];
	void *wrong;

	rig_begin();
	set_number(rig.control, "a", 0);
	for (int i = 0; i < 2; i++)
		OK(pthread_create(&threads[i], NULL, read_until_the_last, NULL));
	for (int number = 1; number <= LAST_NUMBER; number++) {
		rig_restart();
		set_number(rig.control, "a", number);
	}
	for (int i = 0; i < 2; i++)
		HOLDS(pthread_join(threads[i], &wrong) == 0 && !wrong);
	rig_end();
}

void another_cluster_of_the_same_name_is_not_used(void)
{
	struct weft_control *later;

	rig_begin();
	rig.member.group = 0;
	set_current(false);
	later = rig_connect();
	IS(number_at(later, "a", WEFT_CONFIG_STALE), -WEFT_ESTALE);
	IS(weft_config_list(later, &(struct weft_config_range){"n", "", 0, WEFT_CONFIG_STALE}, SOON, NULL, NULL, NULL),
	   -WEFT_ESTALE);
	rig.member.group = 8;
	set_current(true);
	set_number(later, "a", 1);
	UNTIL(rig.events[WEFT_CONTROL_OTHER_CLUSTER] == 1);
	HOLDS(!weft_control_member(rig.control));
	IS(weft_config_delete(rig.control, "n", "a", SOON, NULL), -WEFT_EUNREACHABLE);
	IS(number_at(later, "a", WEFT_CONFIG_STALE), 1);
	weft_control_close(&later);
	rig_end();
}

void a_keeper_says_when_its_lease_is_in_doubt(void)
{
	struct weft_config_keeper *keeper;
	uint64_t lease;
	int status = 1;

	rig_begin();
	rig.member.leads = false; /* so it does not expire, however slow the machine is */
	weft__front_changed(rig.member.front);
	OK(weft_config_lease_grant(rig.control, 60 * MS, SOON, &lease));
	OK(weft_config_lease_keep(rig.control, lease, note_status, &status, &keeper));
	UNTIL(status == 0);
	rig.member.holds = true;
	UNTIL(status == -WEFT_ETIMEDOUT);
	rig.member.holds = false;
	UNTIL(status == 0);
	OK(weft_config_lease_revoke(rig.control, lease, SOON));
	UNTIL(status == -WEFT_EEXPIRED);
	weft_config_keeper_close(&keeper);

	status = 1;
	OK(weft_config_lease_keep(rig.control, lease, note_status, &status, &keeper));
	weft_config_keeper_close(&keeper);
	set_number(rig.control, "a", 1);
	IS(status, 1);
	rig_end();
}

static int open_second_front(void)
{
	struct front *front = NULL;
	int rc = weft__front_open(&rig.member, rig.member.node, &rig.member.opts, &front);

	weft__front_close(&front);
	return rc;
}

static void ignore_end(int status, uint64_t as_of, void *user)
{
	(void)as_of;
	(void)user;
	IS(status, -WEFT_ECLOSED);
}

static int open_all_of_a_client(void)
{
	struct weft_config_range range = {"n", "", 0, WEFT_CONFIG_STALE};
	struct weft_control_opts opts = rig_opts();
	struct weft_control *control = NULL;
	struct weft_config_keeper *keeper;
	struct weft_config_watch *watch;
	int rc = weft_control_open_async(&opts, &control);

	rc = rc ? rc : weft_config_watch(control, "n", "", 0, follow, NULL, &watch);
	rc = rc ? rc : weft_config_list_async(control, &range, WEFT_NEVER, count_entry, ignore_end, NULL);
	rc = rc ? rc : weft_config_lease_keep(control, 1, NULL, NULL, &keeper);
	weft_control_close(&control);
	return rc;
}

void what_finds_no_memory_leaves_nothing(void)
{
	int (*const constructors[])(void) = {open_second_front, open_all_of_a_client};

	rig_begin();
	for (int i = 0; i < 2; i++) {
		unsigned int skip = 0, failures = 0;
		int rc;

		do {
			fault_arm(skip++);
			rc = constructors[i]();
			failures += rc < 0;
		} while (fault_disarm());
		OK(rc);
		HOLDS(failures >= 5);
	}
	set_number(rig.control, "a", 1);
	rig_end();
}

void a_keeper_says_at_once_that_its_cluster_is_gone(void)
{
	struct weft_config_keeper *keeper;
	uint64_t lease;
	int status = 1;

	rig_begin();
	OK(weft_config_lease_grant(rig.control, 100 * PATIENCE_NS, SOON, &lease));
	OK(weft_config_lease_keep(rig.control, lease, note_status, &status, &keeper));
	UNTIL(status == 0);
	rig.member.group++;
	weft__front_changed(rig.member.front);
	UNTIL(status == -WEFT_EUNREACHABLE);
	IS(weft_config_lease_keep(rig.control, lease, note_status, &status, &keeper), -WEFT_EUNREACHABLE);
	rig_end();
}

void a_member_without_a_leader_is_asked_for_a_session_once(void)
{
	rig_begin();
	set_number(rig.control, "a", 1);
	set_current(false);
	rig_restart();
	UNTIL(rig.member.refused);
	for (int ticks = 0; ticks < 3; ticks++)
		IS(weft_control_sync(rig.control, 0), -WEFT_ETIMEDOUT);
	IS(rig.member.refused, 1);
	UNTIL(!rig.control->ticks_fast);
	set_current(true);
	UNTIL(rig.control->session.phase == SESSION_ATTACHED);
	rig_end();
}
