/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A connection whose real member stands still, drains, or is killed and comes back.
 */
#include "cluster.h"
#include "expect.h"
#include "suite.h"

#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>
#include <weft/raft.h>

#define BATCH 3000

static struct cluster cluster;
static struct weft_control *control;
static struct tally tally;
static unsigned int made;
static uint64_t seen;

#define UNTIL(condition) TURN_UNTIL(weft_control_worker(control), condition)

static void begin(unsigned int count, bool durable)
{
	struct weft_config_watch *watch;

	cluster = (struct cluster){.count = count, .durable = durable, .grace_ms = 600000};
	cluster_open(&cluster);
	control = cluster_connect(&cluster, -1);
	tally = (struct tally){0};
	seen = made = 0;
	OK(weft_config_watch(control, "n", "", 1, follow, &seen, &watch));
}

static void end(void)
{
	weft_control_close(&control);
	cluster_close(&cluster);
}

/* Sends the connection's member a signal while changes are under way. Returns which it is. */
static unsigned int interrupt(int signal)
{
	unsigned int index = 0;

	for (unsigned int i = 0; i < BATCH; i++)
		OK(create_async(control, made++, &tally));
	UNTIL(tally.done > made - BATCH && weft_control_member(control));
	while (strcmp(cluster.members[index].name, weft_control_member(control)) != 0)
		index++;
	cluster_signal(&cluster, index, signal);
	return index;
}

static void all_is_made_and_seen_once(void)
{
	UNTIL(tally.failed || (tally.done == made && seen == made));
	OK(tally.status);
	UNTIL(number_at(control, "made/000001", WEFT_CONFIG_LOCAL) == 1);
}

static void a_member_that_stands_still_or_drains_is_left(void)
{
	struct weft_control *named[3], *late;
	unsigned int stopped;

	begin(3, false);
	for (int i = 0; i < 3; i++)
		named[i] = cluster_connect(&cluster, i);
	stopped = interrupt(SIGSTOP);
	late = cluster_connect(&cluster, -1);
	all_is_made_and_seen_once();
	UNTIL(number_at(named[stopped], "none", WEFT_CONFIG_LOCAL) == -WEFT_ESTALE); /* though nobody turns it */
	IS(number_at(named[stopped], "none", WEFT_CONFIG_STALE), -WEFT_ENOENT);
	cluster_signal(&cluster, stopped, SIGCONT);
	OK(weft_control_sync(named[stopped], SOON));
	IS(number_at(named[stopped], "made/002999", WEFT_CONFIG_STALE), 2999);
	interrupt(SIGTERM);
	all_is_made_and_seen_once();
	for (int i = 0; i < 3; i++)
		weft_control_close(&named[i]);
	weft_control_close(&late);
	end();
}

static void the_only_member_is_waited_for_in_a_directory(void)
{
	char dir[] = "/tmp/weft-doors-XXXXXX";

	HOLDS(mkdtemp(dir) && setenv("WEFT_RUNTIME_DIR", dir, 1) == 0);
	begin(1, true);
	for (int round = 0; round < 2; round++) {
		interrupt(SIGKILL);
		UNTIL(!weft_control_member(control));
		IS(number_at(control, "made/000000", WEFT_CONFIG_LOCAL), -WEFT_ESTALE);
		IS(number_at(control, "made/000000", WEFT_CONFIG_STALE), 0);
		cluster_start(&cluster, 0);
		all_is_made_and_seen_once();
	}
	cluster_signal(&cluster, 0, SIGTERM);
	end();
	OK(rmdir(dir)); /* no socket is left, nor one of those that were killed */
	unsetenv("WEFT_RUNTIME_DIR");
}

static void a_forked_child_is_refused_and_harms_nothing(void)
{
	pid_t child;
	int status;

	begin(1, false);
	set_number(control, "a", 1);
	child = fork();
	if (!child) {
		bool refused = number_at(control, "a", WEFT_CONFIG_STALE) == -WEFT_EFORK &&
			       weft_control_sync(control, SOON) == -WEFT_EFORK;

		weft_control_close(&control);
		_exit(!refused);
	}
	HOLDS(waitpid(child, &status, 0) == child && status == 0);
	set_number(control, "a", 2);
	end();
}

static void a_watch_misses_nothing_when_its_member_installs_a_snapshot(void)
{
	struct weft_config_watch *watch;
	struct weft_raft_status *status;
	struct weft_control *writer;

	cluster = (struct cluster){.count = 1, .voters = 1, .durable = true, .grace_ms = 600000, .replace_ms = 600000};
	cluster_open(&cluster);
	cluster_start(&cluster, 1);
	cluster_await(&cluster, 1);
	writer = cluster_connect(&cluster, 0);
	control = cluster_connect(&cluster, 1);
	seen = 0;
	OK(weft_config_watch(control, "n", "", 1, follow, &seen, &watch));
	set_number(writer, "a", 1);
	UNTIL(seen == 1);
	cluster_signal(&cluster, 1, SIGSTOP);
	/* The first restart ends the link that would bring the changes, the second the log in memory that has them. */
	for (int i = 2; i <= 25; i++) {
		if (i % 10 == 0) {
			OK(weft_raft_snapshot(writer, SOON));
			cluster_signal(&cluster, 0, SIGKILL);
			cluster_start(&cluster, 0);
		}
		set_number(writer, "a", i);
	}
	cluster_signal(&cluster, 1, SIGCONT);
	UNTIL(seen == 25);
	OK(weft_raft_status(control, SOON, &status));
	HOLDS(status->snapshot_index >= 20);
	weft_raft_status_free(&status);
	weft_control_close(&writer);
	end();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_member_that_stands_still_or_drains_is_left),
		SUITE_CASE(the_only_member_is_waited_for_in_a_directory),
		SUITE_CASE(a_forked_child_is_refused_and_harms_nothing),
		SUITE_CASE(a_watch_misses_nothing_when_its_member_installs_a_snapshot),
	};

	return suite_main("client_failover", cases, SUITE_COUNT(cases), argc, argv);
}
