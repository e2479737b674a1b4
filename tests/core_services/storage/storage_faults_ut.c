/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Storage on disks that really fail: a FUSE file system that does so on command, and a small ext4 that fills up.
 */
#include "disk_trace.h"
#include "power_loss.h"
#include "storage/storage_private.h"
#include "story.h"
#include "suite.h"

#include <fcntl.h>
#include <sched.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/wait.h>
#include <unistd.h>
#include <weft/storage.h>

#define AWAIT(condition) STORY_AWAIT(story.storage, condition)

static struct story story;
static pid_t disk;

static void append_to(const char *path, const void *data, size_t len_bytes)
{
	int fd = open(path, O_WRONLY | O_APPEND);

	MUST(fd >= 0 && write(fd, data, len_bytes) == (ssize_t)len_bytes);
	close(fd);
}

static void fault(const char *command)
{
	append_to("disk/.fault", command, strlen(command));
}

static void promise(uint64_t number)
{
	append_to("trace", &(struct trace_event){.type = TRACE_PROMISE, .number = number}, sizeof(struct trace_event));
}

static void mount_disk(void)
{
	shell("rm -rf backing trace; mkdir -p backing disk");
	MUST(posix_spawn(&disk, FAULTY_DISK, NULL, NULL, (char *[]){"faulty_disk", "backing", "disk", "trace", NULL},
			 environ) == 0);
	MUST(PATIENCE_UNTIL(usleep(1000), access("disk/.fault", F_OK) == 0));
	MUST(story_open(&story, "disk") == 0);
}

static void unmount_disk(void)
{
	story_close(&story);
	MUST(umount2("disk", MNT_DETACH) == 0);
	kill(disk, SIGKILL);
	MUST(TEMP_FAILURE_RETRY(waitpid(disk, NULL, 0)) == disk);
}

static void settle(void)
{
	AWAIT(story.status->written == story.told);
	promise(story.told);
}

/* What is replayed is promised as much as what is written. */
static void restart(void)
{
	story_close(&story);
	MUST(story_open(&story, "disk") == 0);
	promise(story.told);
}

static void holds_the_story(const char *path, uint64_t promised)
{
	MUST(story_open(&story, path) == 0 && story.told >= promised);
	story_close(&story);
}

static void unmount_and_lose_power(unsigned int images_each)
{
	unmount_disk();
	printf("%u images ", power_loss_everywhere("trace", "image", images_each, holds_the_story));
}

static void no_loss_of_power_takes_back_a_write(void)
{
	mount_disk();
	for (unsigned int i = 1; i <= 30; i++) {
		story_tell(&story, 1 + i % 3);
		settle();
		if (i % 11 == 0)
			restart();
	}
	unmount_and_lose_power(3);
}

static void a_failing_disk_acknowledges_nothing_and_recovers_without_help(void)
{
	static const char *const faults[] = {"full", "failing", "failing-sync", "torn"};

	mount_disk();
	for (unsigned int i = 0; i < 4; i++) {
		uint64_t before = story.told;

		fault(faults[i]);
		story_tell(&story, 3);
		AWAIT(story.status->health == (i ? STORAGE_FAILING : STORAGE_FULL));
		for (unsigned int turn = 0; turn < 12; turn++)
			story_turn(story.storage);
		MUST(story.status->written == before);
		fault("well");
		settle();
		AWAIT(story.status->health <= STORAGE_SLOW);
	}
	unmount_and_lose_power(3);
}

static void single_failures_anywhere_are_made_good(void)
{
	char command[32];

	mount_disk();
	for (unsigned int i = 0; i < 24; i++) {
		snprintf(command, sizeof command, "once %u", i % 8);
		fault(command);
		story_tell(&story, 2);
		settle();
	}
	unmount_and_lose_power(2);
}

static void what_is_replayed_after_a_failed_sync_is_durable(void)
{
	mount_disk();
	fault("failing-sync");
	story_tell(&story, 1);
	AWAIT(story.status->health == STORAGE_FAILING);
	story_close(&story);
	MUST(story_open(&story, "disk") == -WEFT_EIO);
	fault("well");
	restart();
	MUST(story.told == 1); /* it could be read, though it had never reached the disk */
	story_tell(&story, 2);
	settle();
	unmount_and_lose_power(3);
}

static void a_sealed_log_starts_on_a_full_disk(void)
{
	mount_disk();
	story_tell(&story, 3);
	story_close(&story);
	fault("full");
	restart();
	MUST(story.told == 3 && story.status->health == STORAGE_FULL);
	story_tell(&story, 1);
	fault("well");
	settle();
	unmount_and_lose_power(2);
}

static void a_snapshot_that_fails_at_any_step_leaves_nothing(void)
{
	char command[32];
	unsigned int step;

	mount_disk();
	for (step = 0; !story.status->snapshot_durable; step++) {
		MUST(count_files("disk/*.draft") + count_files("disk/*.snapshot") == 0);
		snprintf(command, sizeof command, "once %u", step);
		fault(command);
		MUST(weft__storage_snapshot_begin(story.storage, &(struct raft_snapshot){.index = 1}) == 0);
		MUST(weft__storage_snapshot_append(story.storage, "state", 5) == 0);
		weft__storage_snapshot_finish(story.storage);
		AWAIT(story.status->snapshot_durable || story.status->snapshot_error == -WEFT_EIO);
	}
	MUST(step > 1 || story.status->health != STORAGE_WELL); /* or a probe has met the fault */
	unmount_and_lose_power(1);
}

/* With the clock put forward to each deadline, but for that of a write under way. */
static void skip_ahead(uint64_t *now_ns)
{
	if (story.status->deadline_ns != UINT64_MAX && story.status->deadline_ns > *now_ns)
		*now_ns = story.status->deadline_ns;
	weft__storage_poll(story.storage, *now_ns);
	usleep(100);
}

static void a_write_that_hangs_makes_the_disk_slow_until_probes_are_quick(void)
{
	uint64_t now_ns = weft_clock_now(weft_clock_real());

	mount_disk();
	fault("slow 70000");
	story_tell(&story, 1);
	MUST(PATIENCE_UNTIL(skip_ahead(&now_ns), story.status->health == STORAGE_SLOW));
	MUST(story.status->written == 0);
	fault("well");
	MUST(PATIENCE_UNTIL(skip_ahead(&now_ns), story.status->health == STORAGE_WELL));
	MUST(story.status->written == 1 && !story.storage->wal.unsealed &&
	     !weft__batches_first(&story.storage->wal.batches));
	unmount_disk();
}

static void is_recovered_wholly_or_not_at_all(const char *path, uint64_t promised)
{
	struct weft_storage_report *report;

	if (!promised)
		return;
	MUST(weft_storage_inspect(path, &report) == 0 && !report->damage[0]);
	MUST(report->recovered == (report->group != story_identity.group));
	MUST(report->member_count == (report->recovered ? 1 : 3));
	MUST(report->last_index == story.last_index + (report->recovered ? 2 : 0) && report->term >= promised);
	weft_storage_report_free(&report);
}

static void recovering_survives_a_loss_of_power(void)
{
	uint64_t group;

	mount_disk();
	story_tell(&story, 18);
	settle();
	story_close(&story);
	MUST(weft_storage_recover("disk", &group) == 0);
	promise(19);
	unmount_disk();
	power_loss_everywhere("trace", "image", 4, is_recovered_wholly_or_not_at_all);
}

static void write_bulk(uint64_t snapshot_index)
{
	static struct {
		struct raft_entry head;
		char payload[200000];
	} entry = {.head = {1, sizeof entry.payload, RAFT_ENTRY_COMMAND}};
	struct raft_write write = {.number = ++story.told, .term = 1, .snapshot_index = snapshot_index};

	if (snapshot_index)
		story_snapshot(story.storage, snapshot_index, 1 << 20);
	else
		write.entries = (struct raft_entries){++story.last_index, 1, &entry, sizeof entry};
	MUST(weft__storage_write(story.storage, &write) == 0);
	AWAIT(story.status->written == story.told || story.status->health == STORAGE_FULL);
}

static void a_small_file_system_takes_a_long_log_and_outlives_being_filled(void)
{
	struct weft_storage_report *report;

	shell("PATH=$PATH:/usr/sbin; truncate -s 32M ext4; mkfs.ext4 -q -m 0 ext4; mkdir small; mount -o loop ext4 small");
	memset(&story, 0, sizeof story);
	MUST(weft__storage_open(&(struct storage_opts){.dir = "small"}, &story.storage) == 0);
	MUST(weft__storage_set_identity(story.storage, &story_identity) == 0);
	story.status = weft__storage_status(story.storage);
	while (story.last_index < 250) {
		write_bulk(story.status->wants_snapshot ? story.last_index : 0);
		/* While the next segment is late this one grows, and no snapshot can free it. */
		AWAIT(story.status->written == story.told &&
		      !(story.storage->wal.coming && story.storage->wal.coming->stage == SEGMENT_BUSY));
	}
	AWAIT(!story.storage->wal.coming);
	shell("! cat /dev/zero >small/filler 2>/dev/null");
	while (story.status->written == story.told) {
		write_bulk(0);
		for (unsigned int turn = 0; turn < 20 && story.status->written < story.told; turn++)
			story_turn(story.storage);
	}
	shell("rm small/filler");
	AWAIT(story.status->written == story.told && story.status->health <= STORAGE_SLOW);
	story_close(&story);
	MUST(weft_storage_inspect("small", &report) == 0 && !report->damage[0] &&
	     report->last_index == story.last_index);
	weft_storage_report_free(&report);
	MUST(umount2("small", MNT_DETACH) == 0);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(no_loss_of_power_takes_back_a_write),
		SUITE_CASE(a_failing_disk_acknowledges_nothing_and_recovers_without_help),
		SUITE_CASE(single_failures_anywhere_are_made_good),
		SUITE_CASE(what_is_replayed_after_a_failed_sync_is_durable),
		SUITE_CASE(a_sealed_log_starts_on_a_full_disk),
		SUITE_CASE(a_snapshot_that_fails_at_any_step_leaves_nothing),
		SUITE_CASE(a_write_that_hangs_makes_the_disk_slow_until_probes_are_quick),
		SUITE_CASE(recovering_survives_a_loss_of_power),
		SUITE_CASE(a_small_file_system_takes_a_long_log_and_outlives_being_filled),
	};

	if (access("/dev/fuse", W_OK) < 0 || access("/dev/loop-control", W_OK) < 0 || unshare(CLONE_NEWNS) < 0 ||
	    mount("none", "/", "none", MS_REC | MS_PRIVATE, NULL) < 0) {
		puts("skipped: needs /dev/fuse, loop devices and the right to mount");
		return 77;
	}
	scratch_enter();
	return suite_main("storage_faults", cases, SUITE_COUNT(cases), argc, argv);
}
