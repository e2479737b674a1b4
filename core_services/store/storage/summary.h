/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a snapshot and the writes after it come to: where the log ends, and who the members are.
 */
#ifndef WEFT_STORAGE_SUMMARY_H
#define WEFT_STORAGE_SUMMARY_H

#include "raft/entry.h"
#include "storage/directory.h"

struct summary {
	const struct directory *dir;
	const struct raft_snapshot *snapshot; /* or NULL */
	uint64_t term, last_index, last_term;
	struct membership_change *changes; /* of membership, newest first: a later write may take them back */
};

/* Keeps both. */
struct summary weft__summary(const struct directory *dir, const struct raft_snapshot *snapshot);
void weft__summary_free(struct summary *summary);
/* For weft__storage_replay: user is the summary. -WEFT_EIO, -WEFT_ENOMEM. */
int weft__summary_add(const struct raft_write *write, void *user);
/* -WEFT_EIO. */
int weft__summary_membership(const struct summary *summary, struct raft_membership *out);

#endif
