/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A cluster of real members loses its majority, and goes on as weft-raft(1) says.
 */
#include "cluster.h"
#include "story.h"
#include "suite.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <weft/config.h>
#include <weft/raft.h>
#include <weft/storage.h>

static struct cluster cluster = {.durable = true, .grace_ms = 600000};

static void set(int member, const char *path)
{
	struct weft_control *control = cluster_connect(&cluster, member);

	MUST(PATIENCE_UNTIL(usleep(5000), weft_config_set(control, "test", path, weft_value_integer(1),
							  patience_end_ns(), NULL) == 0));
	weft_control_close(&control);
}

static void has(int member, const char *path)
{
	struct weft_control *control = cluster_connect(&cluster, member);
	struct weft_config_entry *entry = NULL;

	MUST(PATIENCE_UNTIL(usleep(5000), weft_config_fetch(control, "test", path, WEFT_CONFIG_LINEARIZABLE,
							    patience_end_ns(), &entry) == 0));
	free(entry);
	weft_control_close(&control);
}

/* Without its members. */
static struct weft_raft_status status_of(int member)
{
	struct weft_control *control = cluster_connect(&cluster, member);
	struct weft_raft_status *status, copy;

	MUST(weft_raft_status(control, patience_end_ns(), &status) == 0);
	copy = *status;
	weft_raft_status_free(&status);
	weft_control_close(&control);
	return copy;
}

static void one_member_goes_on_and_the_others_come_back_only_empty(void)
{
	uint64_t index, group;
	char dir[128];

	cluster_open(&cluster);
	set(0, "before");
	index = status_of(0).commit_index;
	MUST(PATIENCE_UNTIL(usleep(5000), status_of(0).durable_index >= index && status_of(1).durable_index >= index));
	for (unsigned int i = 0; i < 3; i++)
		cluster_signal(&cluster, i, SIGKILL);
	snprintf(dir, sizeof dir, "%s/%s", cluster.dir, cluster.members[0].name);
	MUST(weft_storage_recover(dir, &group) == 0);
	cluster_start(&cluster, 0);
	set(0, "after");
	has(0, "before");

	cluster_start(&cluster, 1);
	MUST(PATIENCE_UNTIL(usleep(20000), status_of(0).refused > 0));
	MUST(status_of(0).member_count == 1 && status_of(1).group != group && !status_of(1).leader[0]);

	cluster_signal(&cluster, 1, SIGKILL);
	cluster_wipe(&cluster, 1);
	cluster_start(&cluster, 1);
	cluster_await(&cluster, 1);
	has(1, "before");
	has(1, "after");
	MUST(status_of(1).group == group);
	cluster_close(&cluster);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {SUITE_CASE(one_member_goes_on_and_the_others_come_back_only_empty)};

	return suite_main("storage_recover", cases, SUITE_COUNT(cases), argc, argv);
}
