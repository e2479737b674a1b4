/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A few members with a network and disks that take no time and fail only when told to: for saying exactly what is sent, and
 * when. Members are numbered from 1, which is also their id. Their snapshots are zeros.
 */
#ifndef GROUP_H
#define GROUP_H

#include "raft/message.h"
#include "raft/raft.h"

#include <weft/list.h>

#define MS UINT64_C(1000000)
#define GROUP_MAX 5

struct group_member {
	struct raft *raft;
	bool stopped;     /* it is not ticked, and gets nothing */
	bool disk_stuck;  /* no write is done */
	bool store_stuck; /* no chunk is stored */
	bool store_fails;
	bool link_slow; /* what it sends waits until this is cleared, unless it may overtake */
	struct weft_list queued;
	uint64_t issued, written, chunk_bytes, stored_bytes;
	uint64_t commands, readable;
	unsigned int snapshots_begun, installs;
};

struct group {
	struct raft_opts opts;
	uint64_t now_ns, snapshot_bytes;
	unsigned int count;
	struct group_member members[1 + GROUP_MAX];
	bool cut[1 + GROUP_MAX][1 + GROUP_MAX];
	unsigned int sent, sent_of[RAFT_MSG_WAKE + 1];
	void (*tap)(const void *message, size_t len_bytes);
};

extern struct group group;

/* Ends the last group, and sets the defaults. */
void group_reset(void);
/* The first so many vote, the others learn. Member 1 leads; nothing is owed, and the counts of messages are 0. */
void group_start(unsigned int count, unsigned int voters);
/* Takes no actions. */
int group_step(unsigned int id, struct raft_event event);
int group_propose(unsigned int id, size_t len_bytes);
/* Does all that can be done in that time, which may be 0. Returns how many messages were sent. */
unsigned int group_run(uint64_t span_ns);
/* One round of the signs of life of a member that is busy. */
void group_pulse(unsigned int id);
void group_isolate(unsigned int id, bool isolated);
struct raft_status group_status(unsigned int id);

#define STEP(id, ...) group_step(id, (struct raft_event){.type = __VA_ARGS__})

#endif
