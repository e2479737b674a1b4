/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A recorder. recorder.c runs one with a private log, and replication/driver.c one with a replicated log.
 */
#ifndef WEFT_REPLAY_RECORDER_H
#define WEFT_REPLAY_RECORDER_H

#include "replay/clone.h"
#include "replay/consumer/lag.h"
#include "replay/legacy/changeover.h"
#include "replay/legacy/peers.h"
#include "replay/membership.h"
#include "replay/replication/driver.h"
#include "replay/replication/link.h"
#include "replay/replication/state_file.h"

#define RECORDER_TAKEN_PER_STEP 8192
#define RECORDER_TICK_NS (REPLAY_SECOND_NS / 4) /* for retries, expiry and marks */

struct weft_recorder {
	struct weft_subscriber *requests, *messages; /* the second is NULL while publishers go on without it */
	struct replay_source source;
	struct replay_server server;
	struct recorder_batch batch;
	struct recorder_membership membership;
	struct state_file state;
	struct replica_link link;
	struct replica_driver driver;
	struct recorder_peers peers;
	struct recorder_changeover changeover;
	struct recorder_clone_check clone;
	struct consumer_lag lag;
	char *path; /* of the directory; absolute */
	uint64_t max_bytes, max_age_ns, segment_bytes;
	uint64_t retry_ns;    /* not 0 while the disk fails */
	uint64_t marks_ns;    /* when a block next gets marks */
	uint64_t noted_block; /* the position of the block with the note for membership.noted_revision */
	bool has_more;
	int error; /* after which nothing more is acknowledged */
	char why[512];
};

int weft__recorder_subscribe(struct weft_recorder *recorder);
/* Adds a loss to the batch if the store asks for one: see creation.h. -WEFT_ENOMEM. */
int weft__recorder_note_unrecorded(struct weft_recorder *recorder);
/* Whether the last segment is too large for that many more bytes, or too old for a block of that time. */
bool weft__recorder_is_segment_full(const struct weft_recorder *recorder, uint64_t len_bytes, uint64_t time_ns);
/* Appends the batch, and leaves it unchanged. */
int weft__recorder_write_batch(struct weft_recorder *recorder, struct recording_block *out);
/* Reports that the disk has begun or ceased to fail, by the result of a write. Returns whether that is 0. */
bool weft__recorder_note_write(struct weft_recorder *recorder, int rc);
/* True: the wall clock has stepped. */
bool weft__recorder_read_clock(struct weft_recorder *recorder);
/* Applies the retention limits. */
void weft__recorder_trim(struct weft_recorder *recorder, uint64_t expired);

#endif
