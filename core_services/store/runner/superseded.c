/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fences the voters that return after their cluster was recovered without them, since they could be a second majority. They still
 * send Raft's messages to their former peers, which answer with a notice. A recovered member never volunteers it, so recovering a
 * copy of a data directory elsewhere does not stop the original cluster. A recovery can be a mistake, so a member whose cluster may
 * have kept its majority only raises a problem.
 */
#include "raft/message.h"
#include "runner/ca_guard.h"
#include "runner/runner.h"
#include "storage/directory.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/config.h>
#include <weft/problem.h>
#include <weft_internal/superseded.h>

#define ADVICE \
	"it was left out of a recovery: run `weft repair`; if that recovery was a mistake, delete superseded-* in data_dir"
#define SPLIT_ADVICE "was recovered, and runs a second cluster: run `weft repair` on another voter"
#define PROBLEM_HOLD_NS (10000 * RUNNER_MS) /* each heartbeat brings another notice */

/* Only a cluster from `weft init` records that. */
static bool was_recovered_from(const struct replica *replica, uint64_t group)
{
	char name[17];

	snprintf(name, sizeof name, "%016" PRIx64, group);
	return weft__ca_guard_has_record(replica, "recovered/", name);
}

/* The recovered member has kept its id, so another group that knows this id is an earlier one. */
static bool supersedes(const struct replica *replica, const struct raft_head *head)
{
	return (head->to == replica->self.id && weft__storage_is_recovered(replica->storage)) ||
	       was_recovered_from(replica, head->group);
}

static void parse_position(const char *text, Pb__PeerMessage *notice)
{
	char *rest;

	notice->recovered_term = strtoull(text, &rest, 10);
	notice->recovered_index = strtoull(rest, NULL, 10);
}

/* The end of the recovered log is in a file (services/enrollment/files.h), unless enrollment has moved it into the store. */
static void add_position(struct replica *replica, Pb__PeerMessage *notice)
{
	char path[PATH_MAX], prefix[48], text[128];
	struct weft_config_entry entry;
	FILE *file;

	snprintf(path, sizeof path, "recovered/%016" PRIx64, notice->superseded_group);
	if (weft_member_config_get(WEFT_CONTAINER_OF(replica, struct weft_member, replica), "weft.enrollment", path,
				   text, sizeof text, &entry) == 0 &&
	    entry.value.type == WEFT_VALUE_STRING) {
		parse_position(entry.value.string, notice);
		return;
	}
	if (!replica->opts.data_dir)
		return;
	snprintf(path, sizeof path, "%s/recovered", replica->opts.data_dir);
	snprintf(prefix, sizeof prefix, "weft recovered 1 %016" PRIx64, notice->superseded_group);
	file = fopen(path, "re");
	if (!file)
		return;
	if (fgets(text, sizeof text, file) && strncmp(text, prefix, strlen(prefix)) == 0)
		parse_position(text + strlen(prefix), notice);
	fclose(file);
}

void weft__superseded_notify(struct replica *replica, const char *name, const void *data, size_t len_bytes)
{
	Pb__PeerMessage notice = PB__PEER_MESSAGE__INIT;
	struct raft_message message;
	struct peer *peer;

	if (!replica->raft || weft__raft_message_decode(data, len_bytes, &message) < 0 ||
	    message.head.group == replica->raft_opts.group || !supersedes(replica, &message.head))
		return;
	notice.superseded_group = message.head.group;
	replica->has_heard_old_leader |= message.head.type == RAFT_MSG_APPEND;
	if (!replica->has_heard_old_leader)
		add_position(replica, &notice);
	peer = weft__peers_want(&replica->peers, name, false);
	if (peer)
		weft__post_talk(replica, peer, &notice);
}

/* Looks for the file, or creates it. */
static int open_marker(const struct replica *replica, bool creates)
{
	struct directory dir;
	struct file file = {.dir = &dir, .fd = -1};
	int rc = weft__directory_open(&dir, replica->opts.data_dir);

	snprintf(file.name, sizeof file.name, SUPERSEDED_FILE_FORMAT, replica->raft_opts.group);
	rc = rc ?: weft__file_open(&file, creates ? O_WRONLY | O_CREAT : O_RDONLY);
	if (rc == 0 && creates)
		rc = weft__directory_sync(&dir);
	weft__file_close(&file);
	weft__directory_close(&dir);
	return rc;
}

/* A majority that has committed anything without the recovered member has a later term or a longer log, even after a restart. */
static bool may_have_majority(const struct replica *replica, const Pb__PeerMessage *notice)
{
	struct raft_status status;

	weft__raft_status(replica->raft, &status);
	return replica->has_served || status.leader || status.term > notice->recovered_term ||
	       status.last_index > notice->recovered_index;
}

bool weft__superseded_receive(struct replica *replica, const char *name, const Pb__PeerMessage *notice)
{
	const struct raft_member *sender = replica->raft ? weft__roles_named(weft__replica_membership(replica), name)
							 : NULL;

	if (!sender || notice->superseded_group != replica->raft_opts.group ||
	    notice->group == replica->raft_opts.group || was_recovered_from(replica, notice->group))
		return false;
	if (!sender->voter || may_have_majority(replica, notice)) {
		if (weft_problem_raise(WEFT_PROBLEM_CRITICAL, "host", name, PROBLEM_HOLD_NS, SPLIT_ADVICE))
			weft_log(WEFT_LOG_ERROR, "member", "%s " SPLIT_ADVICE, name);
		return true;
	}
	weft__replica_stay_offline(replica, ADVICE);
	if (replica->opts.data_dir && open_marker(replica, true) < 0)
		weft_log(WEFT_LOG_WARN, "member", "%s; do not restart weftd before `weft repair`", weft_last_error());
	return true;
}

bool weft__superseded_restore(struct replica *replica)
{
	if (!replica->raft || !replica->opts.data_dir || open_marker(replica, false) < 0)
		return false;
	weft__replica_stay_offline(replica, ADVICE);
	return true;
}
