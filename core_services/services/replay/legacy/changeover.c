/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/recorder.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <sys/param.h>
#include <unistd.h>
#include <weft/log.h>

#define WARN_NS (10 * REPLAY_SECOND_NS)
#define MOVED_NAME "legacy"
#define RANK_INTACT (UINT64_C(1) << 63)

/* ---- the moved log ---- */

static int move_file(const struct recording *log, struct file file)
{
	char target[sizeof MOVED_NAME + sizeof file.name];

	snprintf(target, sizeof target, MOVED_NAME "/%s", file.name);
	if (renameat(log->dir.fd, file.name, log->dir.fd, target) == 0 || errno == ENOENT)
		return 0;
	return weft__file_failed(&file, "moved", errno);
}

/* Each step can be repeated after a crash. */
static int move_log(struct weft_recorder *recorder, const char *path)
{
	struct recording *log = &recorder->source.log, moved = {.dir = {.fd = -1, .lock_fd = -1}};
	int rc = weft__directory_make(path) ?: weft__directory_open(&moved.dir, path);

	moved.dir.salt = log->dir.salt;
	rc = rc ?: weft__recording_save_identity(&moved, log->recording);
	for (size_t i = 0; rc == 0 && i < log->count; i++)
		rc = move_file(log, weft__file(&log->dir, FILE_SEGMENT, log->segments[i].start));
	rc = rc ?: move_file(log, (struct file){&log->dir, -1, "log.seal"});
	rc = rc ?: weft__directory_sync(&moved.dir) ?: weft__directory_sync(&log->dir);
	weft__directory_close(&moved.dir);
	log->end = log->count = log->downtime_end = 0;
	log->completion = (struct replay_completion){0};
	return rc ?: weft__state_file_save(&recorder->state, log, LOG_REPLICATED, &recorder->state.saved, true);
}

static int index_block(const struct recording_block *block, void *user)
{
	struct recorder_batch *batch = user;
	struct replay_input in = block->records;
	struct replay_record record;
	int rc = weft__latest_add(&batch->source->latest, &batch->source->log, block);

	while (rc == 0 && weft__replay_decode(&in, &record))
		rc = weft__batch_recover(batch, &record, block->position);
	return rc;
}

int weft__changeover_resume(struct weft_recorder *recorder)
{
	struct replay_source *moved = &recorder->changeover.moved;
	struct recorder_batch batch = {.source = moved};
	char path[PATH_MAX + sizeof MOVED_NAME];
	int rc;

	snprintf(path, sizeof path, "%s/" MOVED_NAME, recorder->path);
	rc = recorder->state.form == LOG_MOVING ? move_log(recorder, path) : 0;
	if (rc < 0 || faccessat(recorder->source.log.dir.fd, MOVED_NAME "/identity", F_OK, 0) < 0)
		return rc;
	recorder->server.legacy = moved;
	weft__latest_init(&moved->latest, recorder->source.latest.by_topic.key[0]);
	weft__gaps_init(&moved->gaps);
	weft__sequences_init(&batch.publishers);
	rc = weft__recording_open(&moved->log, path) ?: weft__recording_recover(&moved->log, index_block, &batch);
	weft__sequences_fini(&batch.publishers);
	weft__recorder_clock_correct(&recorder->source.clock, &moved->log);
	return rc;
}

void weft__changeover_close(struct weft_recorder *recorder)
{
	struct replay_source *moved = recorder->server.legacy;

	if (!moved)
		return;
	weft__replay_server_close(&recorder->server); /* its replays ask again */
	weft__recording_close(&moved->log);
	weft__latest_fini(&moved->latest);
	weft__gaps_fini(&moved->gaps);
	recorder->server.legacy = NULL;
}

/* The identity and the seal stay, so that a cursor is told whether it has missed anything. */
void weft__changeover_trim(struct weft_recorder *recorder)
{
	const struct recording *log = &recorder->source.log;
	struct replay_source *moved = recorder->server.legacy;

	/* An unclean election can leave the moved log with the only copy. */
	if (!moved || !moved->log.count || recording_start(log) < log->shared.changeover ||
	    (recorder->max_bytes == UINT64_MAX && !recorder->max_age_ns) || !recorder->driver.replica.config.version ||
	    recorder->driver.replica.config.view.base)
		return;
	weft__append_log_close(&moved->log.reading);
	weft__directory_remove(&moved->log.dir, FILE_SEGMENT, 0, UINT64_MAX);
	moved->log.count = 0;
	weft__latest_trim(&moved->latest, UINT64_MAX);
	weft__gaps_trim(&moved->gaps, UINT64_MAX);
}

/* ---- agreeing ---- */

static int convert(struct weft_recorder *recorder)
{
	struct recording *log = &recorder->source.log;
	struct replica_log state = {.config = recorder->membership.stored.config};
	bool is_origin = state.config.view.identity.origin == log->id;
	int rc;

	if (recorder->batch.publishers.by_id.count &&
	    (recorder->state.form == LOG_PRIVATE || !state.config.view.identity.origin))
		return weft__recording_refuse_private(recorder->membership.name);
	weft_subscriber_close(&recorder->messages);
	weft__reader_close(&recorder->clone.reader);
	weft__recorder_peers_close(&recorder->peers);
	weft__replay_server_close(&recorder->server);
	weft__batch_clear(&recorder->batch);
	weft__sequences_fini(&recorder->batch.publishers);
	weft__sequences_init(&recorder->batch.publishers);
	weft__latest_trim(&recorder->source.latest, UINT64_MAX);
	weft__gaps_trim(&recorder->source.gaps, UINT64_MAX);
	log->loss_end = 0;
	weft__append_log_close(&log->writing);
	weft__append_log_close(&log->reading);
	recorder->driver.is_ready = weft_recorder_is_ready(recorder);
	recorder->peers = (struct recorder_peers){0};
	recorder->server.complete_ns = 0;
	memset(recorder->server.marks, 0, sizeof recorder->server.marks);
	if (is_origin) {
		state.start = recording_start(log);
		state.commit = log->end;
		/* An election may have left this log out, which the replica then has to find in the history. */
		state.config.view.epoch = recorder->state.saved.config.view.epoch;
	}
	weft_log(WEFT_LOG_INFO, "recorder", "the recording %s changes over to a replicated log",
		 recorder->membership.name);
	rc = weft__state_file_save(&recorder->state, log, is_origin ? LOG_REPLICATED : LOG_MOVING, &state, true);
	return rc ?: weft__changeover_resume(recorder) ?: weft__replication_driver_start(recorder);
}

/* The earliest phase of the other recorders. */
static uint64_t phase_of_others(const struct weft_recorder *recorder)
{
	uint64_t phase = LINK_DRAINED;

	REPLICA_FOR_EACH_PEER(peer, &recorder->link) {
		bool is_known = replay_now() < peer->heard_ns + REPLICA_TIMEOUT_NS &&
				peer->status.config_version == recorder->changeover.config_version;

		if (peer->recorder)
			phase = MIN(phase, is_known ? peer->status.phase : LINK_EXITED);
	}
	return phase;
}

static bool has_drained(struct weft_recorder *recorder)
{
	struct recorder_changeover *changeover = &recorder->changeover;

	if (!changeover->frozen_ns && phase_of_others(recorder) >= LINK_FROZEN) {
		changeover->frozen_ns = replay_now();
		REPLICA_FOR_EACH_PEER(peer, &recorder->peers)
			if (peer->reader.requests)
				weft__reader_ask(&peer->reader, peer->reader.request.query.position, false);
	}
	REPLICA_FOR_EACH_PEER(listed, &recorder->link) {
		bool is_read = !listed->recorder;

		REPLICA_FOR_EACH_PEER(peer, &recorder->peers)
			is_read |= peer->mark.recorder == listed->recorder &&
				   peer->caught_up_ns >= changeover->frozen_ns;
		if (!is_read)
			return false;
	}
	return changeover->frozen_ns && !recorder->batch.records.len_bytes &&
	       !recording_is_incomplete(&recorder->source.log);
}

/* An undamaged log ranks first, then one that has deleted nothing, then the largest. */
static uint64_t rank_of(struct recording *log, uint64_t *damage_end)
{
	struct recording_block block = {.end = recording_start(log)};
	uint64_t intact_bytes = 0, size_bytes = log->end - block.end;

	*damage_end = 0;
	for (uint64_t from = block.end; from < log->end && weft__recording_read(log, from, &block) == 0;
	     from = block.end) {
		intact_bytes += block.end - block.position;
		*damage_end = block.position > from ? block.position : *damage_end;
	}
	return (intact_bytes == size_bytes ? RANK_INTACT : 0) | (uint64_t)!log->loss_end << 62 |
	       (uint64_t)!recording_start(log) << 61 | (intact_bytes + 1);
}

static void propose_own_log(struct weft_recorder *recorder)
{
	const struct recording *log = &recorder->source.log;
	const struct replica_view view = {{recorder->link.incarnation, log->id, log->end},
					  recorder->membership.stored.config.cluster,
					  recorder->membership.stored.config.view.epoch,
					  log->id,
					  .quorum = 1,
					  .in_sync = {log->id}};
	uint64_t rank = recorder->changeover.rank;

	REPLICA_FOR_EACH_PEER(peer, &recorder->link)
		if (peer->status.rank > rank || (peer->status.rank == rank && peer->recorder < log->id))
			return;
	weft__membership_propose(&recorder->membership, &view);
}

/* Damage in the chosen log would be permanent, although the other logs may have those messages. */
static bool are_all_damaged(const struct weft_recorder *recorder)
{
	uint64_t ranks = 0;

	REPLICA_FOR_EACH_PEER(peer, &recorder->link)
		ranks |= peer->status.rank;
	return ranks && !((ranks | recorder->changeover.rank) & RANK_INTACT);
}

/* A frozen recorder stays subscribed, so that publishers wait instead of giving up. */
static void freeze(struct weft_recorder *recorder)
{
	const struct replica_log state = {.config = recorder->membership.stored.config};

	recorder->peers.is_frozen = weft__recorder_note_write(
		recorder, weft__state_file_save(&recorder->state, &recorder->source.log, LOG_FROZEN, &state, true));
}

/* A proposal that counts on the freeze can succeed until the version changes. */
static void review_freeze(struct weft_recorder *recorder)
{
	struct recording *log = &recorder->source.log;

	if (!replica_is_newer(&recorder->membership.stored.config, &recorder->state.saved.config)) {
		if (phase_of_others(recorder) == LINK_EXITED)
			weft__membership_propose(&recorder->membership, NULL);
	} else if (!recorder->retry_ns &&
		   weft__recorder_note_write(recorder, weft__recording_save_identity(log, log->recording))) {
		recorder->state.form = LOG_PRIVATE;
		recorder->peers.is_frozen = false;
		recorder->source.is_behind = !recorder->messages;
	}
}

static void warn_of_delay(struct weft_recorder *recorder)
{
	if (replay_now() < recorder->changeover.warn_ns)
		return;
	recorder->changeover.warn_ns = replay_now() + 6 * WARN_NS;
	if (are_all_damaged(recorder))
		weft_log(
			WEFT_LOG_ERROR, "recorder",
			"the changeover of %s waits because every log is damaged: start one more recorder in an empty directory, which merges them",
			recorder->membership.name);
	REPLICA_FOR_EACH_PEER(peer, &recorder->link)
		if (peer->recorder && replay_now() >= peer->heard_ns + REPLICA_TIMEOUT_NS)
			weft_log(WEFT_LOG_ERROR, "recorder",
				 "the changeover of %s waits for recorder %016" PRIx64 ": start, upgrade or forget it",
				 recorder->membership.name, peer->recorder);
}

int weft__changeover_poll(struct weft_recorder *recorder)
{
	const struct stored_config *stored = &recorder->membership.stored;
	struct recorder_changeover *changeover = &recorder->changeover;
	struct recording *log = &recorder->source.log;
	struct replica_link *link = &recorder->link;
	const struct weft_topic_message *message;
	uint64_t phase;
	int rc;

	if (stored->has_view)
		return convert(recorder);
	if (weft_control_format(recorder->membership.control) < WEFT_FORMAT_0_4 ||
	    !replica_is_listed(stored->config.recorders, log->id))
		return 0;
	rc = weft__replication_link_open(link, recorder->server.topics, recorder->server.pattern, log);
	weft__replication_link_set_peers(link, stored->config.recorders);
	while (rc == 0 && weft_subscriber_next(link->statuses, 0, &message) == 0)
		rc = weft__replication_link_receive_status(link, message, &(struct link_peer *){NULL});
	if (recorder->peers.is_frozen)
		review_freeze(recorder);
	if (rc < 0 || recorder->retry_ns || recorder->source.is_behind || recorder->batch.records.len_bytes ||
	    recorder->peers.state == PEERS_STARTING)
		return rc;
	if (changeover->config_version != stored->config.version) /* a recorder may have joined, and taken messages */
		*changeover = (struct recorder_changeover){stored->config.version, .rank = changeover->rank,
							   .damage_end = changeover->damage_end,
							   .warn_ns = replay_now() + WARN_NS};
	if (!changeover->rank ||
	    (changeover->damage_end && changeover->damage_end <= recording_start(log) && !recorder->peers.is_frozen))
		changeover->rank = rank_of(log, &changeover->damage_end);
	warn_of_delay(recorder);
	if (!recorder->peers.is_frozen && phase_of_others(recorder) >= LINK_LEGACY && !are_all_damaged(recorder))
		freeze(recorder);
	phase = !recorder->peers.is_frozen ? LINK_LEGACY : has_drained(recorder) ? LINK_DRAINED : LINK_FROZEN;
	if (phase == changeover->phase && replay_now() < changeover->heartbeat_ns)
		return 0;
	changeover->phase = phase;
	changeover->heartbeat_ns = replay_now() + REPLICA_HEARTBEAT_NS;
	weft__replication_link_broadcast(link, (struct link_status){.phase = phase,
								    .config_version = changeover->config_version,
								    .rank = changeover->rank});
	if (phase == LINK_DRAINED && phase_of_others(recorder) == LINK_DRAINED)
		propose_own_log(recorder);
	return 0;
}
