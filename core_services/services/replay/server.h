/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The part of a recorder that answers replays. It never waits for one, and serves them in turn in short time slices, so that
 * commits go on in between.
 */
#ifndef WEFT_REPLAY_SERVER_H
#define WEFT_REPLAY_SERVER_H

#include "replay/fetch.h"

struct replay_server {
	struct weft_topics *topics;
	struct replay_source *source;
	struct replay_source *legacy; /* this recorder's log from before the changeover, for its cursors; or NULL */
	bool is_repairing;            /* the index of latest messages may lack some */
	bool has_ended;               /* its recording has, so it takes over no replay from another log */
	bool may_lack_messages;       /* see recorder_membership */
	bool is_backup;               /* it answers only the requests that name it */
	struct replay_mark marks[WEFT_RECORDERS_MAX]; /* as of the end of the log */
	struct weft_list clients;
	unsigned int client_count;
	unsigned int due_count;                 /* clients that have not had their turn since something changed */
	uint64_t seen_commit, seen_complete_ns; /* to notice such a change */
	struct replay_block_cache cache;
	/* The owner sets these: whether this backup takes redirected replays, and a primary's backups that do. */
	bool takes_redirects;
	unsigned int backup_count;
	struct replay_backup {
		uint64_t recorder, start;
	} backups[WEFT_RECORDERS_MAX];
	uint64_t newest_ns;   /* when the newest replay began */
	uint64_t complete_ns; /* the owner sets it: the log has or reports all that was acknowledged by then */
	uint64_t own_query;   /* the id of the recorder's search for its original, which it must not answer */
	struct replay_buffer reply;
	char pattern[WEFT_REPLAY_PATTERN_MAX + 1];
};

void weft__replay_server_receive(struct replay_server *server, const struct weft_topic_message *message);
/* Sends the replies that are due; without serves_replays only to other recorders. True: it has more to read. */
bool weft__replay_server_poll(struct replay_server *server, bool serves_replays);
void weft__replay_server_close(struct replay_server *server);

#endif
