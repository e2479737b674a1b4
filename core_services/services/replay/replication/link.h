/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Carries statuses and blocks between the recorders of a recording, on reserved topics that only those who may write the
 * recorded topics can publish on. It never waits for a receiver. Messages are little-endian.
 */
#ifndef WEFT_REPLAY_LINK_H
#define WEFT_REPLAY_LINK_H

#include "replay/log.h"

#define LINK_VERSION 1
#define LINK_BLOCKS_MAX 512 /* of a range */

/* Ordered from LINK_LEGACY on; changeover.h describes those. */
enum link_phase { LINK_REPLICATING, LINK_EXITED, LINK_LEGACY, LINK_FROZEN, LINK_DRAINED };

struct link_status {
	uint64_t version, phase;
	uint64_t age_ns;               /* of the process */
	uint64_t config_version, rank; /* during a changeover */
	struct replica_status replica;
};

/* Precedes each part of a range's blocks. A block is its time, its length and its records. */
struct link_fragment {
	uint64_t version, offset, total_bytes;
	struct replica_range range;
};

_Static_assert(sizeof(struct link_status) == 264 && sizeof(struct link_fragment) == 72, "the formats");

struct link_peer {
	uint64_t recorder, status_publisher, heard_ns;
	struct link_status status;
	struct weft_publisher *blocks;
	struct link_fragment sending, receiving; /* sending has the version 0 once it is sent */
	uint64_t sent_from[REPLICA_FETCH_KINDS]; /* of the last ranges, plus 1 */
	struct replay_buffer out, in;            /* out begins with room for a fragment's header */
};

struct replica_link {
	struct weft_topics *topics;
	struct weft_publisher *status; /* NULL: the link is not open */
	struct weft_subscriber *statuses, *blocks;
	const char *pattern;
	const struct recording *log;
	uint64_t incarnation, opened_ns;
	bool has_seen_own_id;
	struct link_peer peers[REPLICAS_MAX];
};

/* Into zeros; keeps its arguments. Does nothing if it is open. Close it after a failure too. */
int weft__replication_link_open(struct replica_link *link, struct weft_topics *topics, const char *pattern,
				const struct recording *log);
void weft__replication_link_close(struct replica_link *link);
void weft__replication_link_set_peers(struct replica_link *link, const uint64_t recorders[REPLICAS_MAX]);
void weft__replication_link_broadcast(struct replica_link *link, struct link_status status);
/* Sets *out to the peer whose status has changed, or NULL. -WEFT_EEXIST: an older process has this recorder's id. */
int weft__replication_link_receive_status(struct replica_link *link, const struct weft_topic_message *message,
					  struct link_peer **out);

/* Prepares a range for that recorder. NULL: the previous one is still in flight. */
struct link_peer *weft__replication_link_begin(struct replica_link *link, uint64_t recorder,
					       const struct replica_range *range);
/* -WEFT_ENOMEM. */
int weft__replication_link_add_block(struct link_peer *peer, const struct recording_block *block);
void weft__replication_link_send(struct replica_link *link, uint64_t recorder, const struct replica_range *range);
/* Sends more fragments. True: some still wait for room. */
bool weft__replication_link_flush(struct replica_link *link);
/* True: a valid range is complete. Its blocks point into the message or the link, until the next call. */
bool weft__replication_link_receive_blocks(struct replica_link *link, const struct weft_topic_message *message,
					   struct replica_range *range, struct recording_block blocks[LINK_BLOCKS_MAX]);

#endif
