/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One endless story of writes, the same each time: appends, votes, replaced suffixes, snapshots taken and received. Write N
 * votes for N, so a directory tells how far it has got, and all else in it can be compared with what should be there.
 * The golden files hold its beginning: it must not change.
 */
#ifndef STORY_H
#define STORY_H

#include "patience.h"
#include "storage/storage.h"

#include <errno.h>
#include <weft/errors.h>

#define STORY_ENTRIES_MAX 32768
#define STORY_SEGMENT_BYTES (16u << 10)

/* Ends the program, with the last error: these run in child processes too, and beside threads. */
#define MUST(condition) ((condition) ? (void)0 : story_fail(#condition, __FILE__, __LINE__))
#define STORY_AWAIT(storage, condition) MUST(PATIENCE_UNTIL(story_turn(storage), condition))

struct story {
	struct storage *storage;
	const struct storage_status *status;
	uint64_t told; /* writes so far */
	uint64_t last_index, commit_index, snapshot_index;
	uint32_t author[STORY_ENTRIES_MAX]; /* the write that each entry is from */
};

extern const struct storage_identity story_identity;
extern const struct raft_membership story_members;

void story_fail(const char *condition, const char *file, int line) __attribute__((noreturn));
/* Opens, replays, and makes sure that the directory holds exactly the story up to some write. Errors are storage's. */
int story_open(struct story *story, const char *dir);
void story_close(struct story *story);
/* The next writes; only their snapshots are waited for. */
void story_tell(struct story *story, unsigned int count);
/* And waits for each, so that it is a record of its own. */
void story_tell_singly(struct story *story, unsigned int count);
/* Polls, and unless that changes the status, waits as a runner would, for a moment at the most. */
void story_turn(struct storage *storage);
/* Stores one, and waits until it is durable; it may fail once. */
void story_snapshot(struct storage *storage, uint64_t index, size_t len_bytes);

/* Makes an empty directory in memory the current one, until the program ends. */
void scratch_enter(void);
/* With all that is in it. */
void scratch_remove(const char *path);
/* A command that must succeed. */
void shell(const char *command);
/* How many paths fit a pattern. */
size_t count_files(const char *pattern);

#endif
