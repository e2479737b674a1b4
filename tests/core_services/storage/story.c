/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The story of writes, and its check.
 */
#include "story.h"

#include <ftw.h>
#include <glob.h>
#include <poll.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/param.h>
#include <sys/wait.h>
#include <unistd.h>
#include <weft/random.h>

#define PAYLOAD_MAX_BYTES 3000
#define SNAPSHOT_BYTES 1500

const struct storage_identity story_identity = {0xb, 0x600d, "bert", "story"};
const struct raft_membership story_members = {
	3,
	{
		{.id = 0xa, .voter = true, .name = "anna", .address = "udp:10.0.0.1:7000"},
		{.id = 0xb, .priority = 3, .name = "bert", .address = "udp:10.0.0.2:7000"},
		{.id = 0xc, .voter = true, .name = "cleo"},
	}};

void story_fail(const char *condition, const char *file, int line)
{
	fprintf(stderr, "%s:%d: not true: %s\nthe last error: %s\n", file, line, condition, weft_last_error());
	abort();
}

static size_t make_entry(void *out, uint64_t index, uint64_t author)
{
	struct raft_entry *entry = out;

	*entry = (struct raft_entry){author, (uint32_t)((index * 7919 + author * 31) % PAYLOAD_MAX_BYTES),
				     RAFT_ENTRY_COMMAND};
	memset(entry + 1, 0, weft__raft_entry_size(entry->len_bytes) - sizeof *entry);
	memset(entry + 1, (int)(1 + (index + author) % 255), entry->len_bytes);
	return weft__raft_entry_size(entry->len_bytes);
}

/* The next write, but for the bytes of its entries. */
static struct raft_write advance(struct story *story)
{
	uint64_t number = ++story->told, open = story->last_index - story->commit_index;
	struct raft_write write = {.number = number, .term = number, .voted_for = number};
	struct weft_random random;

	weft_random_seed(&random, number);
	if (number % 48 == 32) {
		write.snapshot_index = story->last_index = story->commit_index = story->commit_index + 1;
		write.drops_log = true;
	} else if (number % 16 == 0 && story->commit_index > story->snapshot_index) {
		write.snapshot_index = story->commit_index;
	} else if (number % 7) {
		story->last_index -= number % 5 ? 0 : weft_random_below(&random, open + 1);
		story->commit_index += (story->last_index - story->commit_index) / 4;
		write.entries.first_index = story->last_index + 1;
		write.entries.count = 1 + (uint32_t)weft_random_below(&random, 3);
		MUST(story->last_index + write.entries.count < STORY_ENTRIES_MAX);
		for (uint32_t i = 0; i < write.entries.count; i++)
			story->author[++story->last_index] = (uint32_t)number;
	}
	story->snapshot_index = write.snapshot_index ?: story->snapshot_index;
	write.commit_index = story->commit_index;
	return write;
}

void story_turn(struct storage *storage)
{
	struct pollfd event = {.fd = weft__storage_fd(storage), .events = POLLIN};
	eventfd_t count;

	if (!weft__storage_poll(storage, weft_clock_now(weft_clock_real())) && poll(&event, 1, 2) > 0)
		eventfd_read(event.fd, &count);
}

void story_snapshot(struct storage *storage, uint64_t index, size_t len_bytes)
{
	const struct storage_status *status = weft__storage_status(storage);
	char *bytes = malloc(len_bytes);

	MUST(bytes);
	memset(bytes, (int)index, len_bytes);
	for (unsigned int tries = 0; !tries || status->snapshot_error; tries++) {
		MUST(tries < 2);
		MUST(weft__storage_snapshot_begin(storage, &(struct raft_snapshot){index, 1, 0, story_members}) == 0);
		MUST(weft__storage_snapshot_append(storage, bytes, len_bytes) == 0);
		weft__storage_snapshot_finish(storage);
		STORY_AWAIT(storage, status->snapshot_durable || status->snapshot_error);
	}
	free(bytes);
}

void story_tell(struct story *story, unsigned int count)
{
	_Alignas(8) char data[4 * PAYLOAD_MAX_BYTES];

	while (count--) {
		struct raft_write write = advance(story);
		struct raft_entries *entries = &write.entries;

		entries->data = data;
		for (uint32_t i = 0; i < entries->count; i++)
			entries->len_bytes += make_entry(data + entries->len_bytes, entries->first_index + i,
							 write.number);
		if (write.snapshot_index)
			story_snapshot(story->storage, write.snapshot_index, SNAPSHOT_BYTES);
		MUST(weft__storage_write(story->storage, &write) == 0);
	}
}

void story_tell_singly(struct story *story, unsigned int count)
{
	while (count--) {
		story_tell(story, 1);
		STORY_AWAIT(story->storage, story->status->written == story->told);
	}
}

static int hear(const struct raft_write *write, void *user)
{
	_Alignas(8) char expected[2 * PAYLOAD_MAX_BYTES];
	const struct raft_entry *entry = write->entries.data;
	struct story *heard = user;

	MUST(write->term == write->voted_for && write->term > heard->told);
	MUST(write->entries.first_index <= heard->last_index + 1);
	heard->told = write->voted_for;
	heard->commit_index = write->commit_index;
	for (uint32_t i = 0; i < write->entries.count; i++, entry = weft__raft_entry_next(entry)) {
		uint64_t index = write->entries.first_index + i;

		MUST(memcmp(entry, expected, make_entry(expected, index, entry->term)) == 0);
		heard->author[index] = (uint32_t)entry->term;
		heard->last_index = MAX(index, heard->snapshot_index);
	}
	return 0;
}

static int hear_snapshot(struct storage *storage, struct story *heard)
{
	const struct raft_snapshot *snapshot = weft__storage_snapshot(storage);
	char bytes[SNAPSHOT_BYTES];
	int rc;

	if (!snapshot)
		return 0;
	MUST(snapshot->len_bytes == sizeof bytes && snapshot->membership.count == story_members.count);
	heard->last_index = heard->snapshot_index = snapshot->index;
	rc = weft__storage_snapshot_read(storage, 0, bytes, sizeof bytes);
	for (size_t i = 0; i < sizeof bytes && rc == 0; i++)
		MUST(bytes[i] == (char)snapshot->index);
	return rc;
}

int story_open(struct story *story, const char *dir)
{
	struct story heard = {0};
	int rc;

	memset(story, 0, sizeof *story);
	rc = weft__storage_open(&(struct storage_opts){dir, STORY_SEGMENT_BYTES}, &story->storage);
	if (rc == 0)
		rc = hear_snapshot(story->storage, &heard);
	if (rc == 0)
		rc = weft__storage_replay(story->storage, hear, &heard);
	if (rc == 0 && !weft__storage_identity(story->storage)->id)
		rc = weft__storage_set_identity(story->storage, &story_identity);
	if (rc < 0) {
		story_close(story);
		return rc;
	}
	story->status = weft__storage_status(story->storage);
	while (story->told < heard.told)
		advance(story);
	MUST(heard.snapshot_index == story->snapshot_index && heard.commit_index == story->commit_index);
	MUST(heard.last_index == story->last_index);
	for (uint64_t index = story->snapshot_index + 1; index <= story->last_index; index++)
		MUST(heard.author[index] == story->author[index]);
	return 0;
}

void story_close(struct story *story)
{
	weft__storage_close(&story->storage);
}

static int remove_one(const char *path, const struct stat *status, int type, struct FTW *place)
{
	(void)status, (void)type, (void)place;
	return remove(path);
}

void scratch_remove(const char *path)
{
	nftw(path, remove_one, 8, FTW_DEPTH | FTW_PHYS);
}

static char scratch[] = "/dev/shm/weft-storage-XXXXXX";

static void scratch_leave(void)
{
	scratch_remove(scratch);
}

void scratch_enter(void)
{
	MUST(mkdtemp(scratch) && chdir(scratch) == 0);
	atexit(scratch_leave);
}

void shell(const char *command)
{
	int status;
	pid_t pid;

	MUST(posix_spawnp(&pid, "sh", NULL, NULL, (char *[]){"sh", "-ec", (char *)command, NULL}, environ) == 0);
	if (TEMP_FAILURE_RETRY(waitpid(pid, &status, 0)) != pid || status != 0)
		story_fail(command, __FILE__, __LINE__);
}

size_t count_files(const char *pattern)
{
	glob_t found = {0};
	size_t count = glob(pattern, 0, NULL, &found) == 0 ? found.gl_pathc : 0;

	globfree(&found);
	return count;
}
