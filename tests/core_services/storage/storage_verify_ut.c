/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Storage whose directory or files are removed or replaced while it runs.
 */
#include "storage/storage_private.h"
#include "story.h"
#include "suite.h"

#include <string.h>

#define AWAIT(condition) STORY_AWAIT(story.storage, condition)
#define MS UINT64_C(1000000)

static struct story story;

static void ends_at(uint64_t told)
{
	story_close(&story);
	MUST(story_open(&story, "dir") == 0 && story.told == told);
	story_close(&story);
}

/* Has the files checked now, not in a second. */
static void verify_now(void)
{
	struct verify *verify = &story.storage->wal.verify;

	AWAIT(!verify->busy && !story.storage->wal.writer.busy);
	verify->began_ns = verify->read_ns = 0;
	AWAIT(verify->began_ns && !verify->busy);
}

/* With a snapshot and several segments, and an older copy of them. Returns how many writes are durable. */
static uint64_t begin_and_run(const char *command)
{
	scratch_remove("copy");
	scratch_remove("moved");
	scratch_remove("dir");
	MUST(story_open(&story, "dir") == 0);
	story_tell_singly(&story, 33);
	AWAIT(!story.storage->wal.compaction.sweeping && !story.storage->wal.mark.moving);
	shell("mkdir copy; cp -p dir/identity dir/*.wal dir/*.snapshot copy 2>/dev/null; true");
	story_tell_singly(&story, 7);
	verify_now();
	shell(command);
	return story.told;
}

static void no_write_is_acknowledged_once_files_are_lost(void)
{
	static const char *const cases[][2] = {
		{"rm -r dir", "the data directory dir was removed"},
		{"mv dir moved; cp -a moved dir", "the data directory dir was replaced"},
		{"mv dir moved; ln -s copy dir", "the data directory dir was replaced"},
		{"rm dir/identity", "dir/identity was removed"},
		{"rm dir/*.snapshot", ".snapshot was removed"},
		{"rm $(grep -l WFLG dir/*.wal | tail -n 1)", ".wal was removed"},
		{"rm $(grep -l WFLG dir/*.wal | tail -n 2 | head -n 1)", ".wal was removed"},
		{"cp -a copy/. dir", ".wal was overwritten"},
	};

	for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
		uint64_t durable = begin_and_run(cases[i][0]);

		story.storage->wal.verify.began_ns -= 20 * MS; /* the last check is old, however quick the shell was */
		story_tell(&story, 1);
		AWAIT(story.status->health == STORAGE_FAILING && !story.storage->wal.writer.busy);
		verify_now();
		MUST(story.status->written <= durable && strstr(weft__storage_error(story.storage), cases[i][1]));
		story_close(&story);
	}
}

static void the_log_goes_on_when_its_files_are_back(void)
{
	begin_and_run("mv dir moved");
	verify_now();
	MUST(story.status->health == STORAGE_FAILING);
	story_tell(&story, 1);
	shell("mv moved dir");
	verify_now();
	AWAIT(story.status->written == story.told && story.status->health == STORAGE_WELL);
	ends_at(story.told);

	/* Copies have all that was written, but what goes to the open file would not reach them. */
	begin_and_run("for file in dir/*.wal; do cp $file new; mv new $file; done");
	verify_now();
	MUST(strstr(weft__storage_error(story.storage), ".wal was replaced"));
	verify_now();
	story_tell_singly(&story, 1);
	ends_at(story.told);
}

static void backups_and_new_permissions_are_no_loss(void)
{
	begin_and_run("cp -al dir moved; chmod -R g+r dir; touch dir/* dir/notes");
	verify_now();
	MUST(!weft__storage_error(story.storage)[0]);
	story_tell_singly(&story, 1);
	ends_at(story.told);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(no_write_is_acknowledged_once_files_are_lost),
		SUITE_CASE(the_log_goes_on_when_its_files_are_back),
		SUITE_CASE(backups_and_new_permissions_are_no_loss),
	};

	scratch_enter();
	return suite_main("storage_verify", cases, SUITE_COUNT(cases), argc, argv);
}
