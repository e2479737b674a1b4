/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A recorder's connection to the store. It joins a named recording, keeps its entry there current, and registers a name that
 * shows that it runs.
 */
#ifndef WEFT_REPLAY_MEMBERSHIP_H
#define WEFT_REPLAY_MEMBERSHIP_H

#include "replay/creation.h"

struct recorder_membership {
	/* The owner sets these. */
	const char *pattern;
	uint64_t recorder;
	enum joining_log log;
	bool is_disk_failing;

	struct weft_control *control; /* NULL: the recorder has no named recording */
	struct stored_config stored;
	struct recording_creation creation;
	char name[65], cluster[WEFT_NAME_MAX + 1], member[WEFT_NAME_MAX + 1];
	enum { UNREGISTERED, REGISTERING, REGISTERED, REGISTRATION_DENIED } registration;
	bool has_other_cluster, is_swapping;
	bool is_creating;         /* no creator has stored yet which hosts have not confirmed the recording */
	bool may_lack_messages;   /* a host has not confirmed the recording, or the log has yet to note its loss */
	uint64_t pending_created; /* the revision that has created the last key for such hosts, or 0 */
	uint64_t loss_revision;   /* of the key that asks for such a note, or 0 */
	uint64_t noted_revision;  /* the owner sets it: the last for which it has added the note */
	uint64_t review_ns, settle_ns;
	uint64_t relisted_cluster, relist_ns; /* see weft__membership_relist: where it is done, and when to try again */
};

/*
 * Connects and joins. is_new: the directory has never joined this recording. Returns 1 if the recording has ended, or did not
 * list this recorder. Close it after a failure too.
 */
int weft__membership_open(struct recorder_membership *membership, const struct weft_recorder_opts *opts, bool is_new);
void weft__membership_close(struct recorder_membership *membership);
/* Runs the connection's callbacks, and updates `stored`. It may replace `control`. -WEFT_EVERSION. */
int weft__membership_poll(struct recorder_membership *membership);
/* Adds the saved recorders that a restored store lacks, since they may have messages. False: `stored` does not have them yet. */
bool weft__membership_relist(struct recorder_membership *membership, const struct replica_config *saved);
/* Tries to delete the key of noted_revision. Call it once the note is committed. */
void weft__membership_settle_loss(struct recorder_membership *membership);
/* Tries a weft__stored_config_swap of `stored`. A later poll shows the result. */
void weft__membership_propose(struct recorder_membership *membership, const struct replica_view *view);

/*
 * Whether the recorder may not report yet that it is ready, because hosts are about to confirm the recording. The store must also
 * have the unconfirmed ones, or their markers would not count if this recorder died.
 */
static inline bool membership_awaits_hosts(const struct recorder_membership *membership)
{
	return membership->control && (membership->creation.state == CREATION_WAITING || membership->is_creating);
}

#endif
