/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Only the primary subscribes. It appends the messages that have arrived as one block, and acknowledges them once that is
 * committed. It collects the next block meanwhile.
 */
#include "replay/recorder.h"

#include <inttypes.h>
#include <stdlib.h>
#include <sys/param.h>
#include <weft/log.h>

#define POLL_NS UINT64_C(2000000) /* while it waits for the store or for memory, which cannot wake it */
#define ELECTION_POLL_NS UINT64_C(25000000)
#define SILENCE_NS (4 * REPLAY_SECOND_NS) /* after which replays are served without a primary's confirmation */

_Static_assert(REPLICA_PIPELINE_MAX <= SUBSCRIBER_POSITIONS_MAX, "each uncommitted block has a saved position");

static void broadcast(void *user, const struct replica_status *status)
{
	struct weft_recorder *recorder = user;
	struct link_status sent = {.replica = *status};

	sent.replica.flags |= recorder->server.takes_redirects ? REPLICA_TAKES_REDIRECTS : 0;
	weft__replication_link_broadcast(&recorder->link, sent);
}

static void send_range(void *user, uint64_t to, const struct replica_range *range)
{
	weft__replication_link_send(&((struct weft_recorder *)user)->link, to, range);
}

static bool save(void *user, const struct replica_log *log)
{
	struct weft_recorder *recorder = user;
	int rc = weft__state_file_save(&recorder->state, &recorder->source.log, LOG_REPLICATED, log, true);

	return rc == 0 || weft__recorder_note_write(recorder, rc);
}

static void propose(void *user, const struct replica_view *view)
{
	weft__membership_propose(&((struct weft_recorder *)user)->membership, view);
}

static int open_link(struct weft_recorder *recorder)
{
	return weft__replication_link_open(&recorder->link, recorder->server.topics, recorder->server.pattern,
					   &recorder->source.log);
}

int weft__replication_driver_check_clone(struct weft_recorder *recorder)
{
	const struct weft_topic_message *message;
	struct link_peer *peer;
	int rc = open_link(recorder);

	/* A status with its own id makes it listen for longer, since only the second counts. */
	for (uint64_t end_ns;
	     rc == 0 && replay_now() < (end_ns = recorder->link.opened_ns + (recorder->link.has_seen_own_id
										     ? REPLICA_TIMEOUT_NS
										     : 2 * REPLICA_HEARTBEAT_NS));)
		if (weft_subscriber_next_until(recorder->link.statuses, end_ns, &message) == 0)
			rc = weft__replication_link_receive_status(&recorder->link, message, &peer);
	return rc;
}

int weft__replication_driver_start(struct weft_recorder *recorder)
{
	static const struct replica_ops ops = {broadcast,
					       weft__replication_disk_read,
					       send_range,
					       weft__replication_disk_write,
					       weft__replication_disk_set_end,
					       save,
					       propose};
	struct replica_driver *driver = &recorder->driver;
	int rc = open_link(recorder);

	driver->replica = (struct log_replica){&ops, recorder, recorder->source.log.id, recorder->link.incarnation,
					       .log = recorder->state.saved};
	recorder->batch.expects_first = true;
	recorder->membership.log = JOINS_REPLICATED;
	recorder->has_more = true;
	weft__replication_link_set_peers(&recorder->link, recorder->membership.stored.config.recorders);
	rc = rc ?: weft__replication_disk_recover(recorder) ?: weft__replication_disk_apply(recorder);
	driver->started_ns = driver->progress_ns = replay_now();
	driver->warn_ns = driver->progress_ns + SILENCE_NS;
	return rc;
}

void weft__replication_driver_fini(struct replica_driver *driver)
{
	weft__replication_fini(&driver->replica);
	for (size_t i = 0; i < REPLICA_PIPELINE_MAX; i++)
		free(driver->uncommitted[i].data);
}

/* ---- receiving ---- */

static bool is_batch_full(const struct weft_recorder *recorder)
{
	return recorder->batch.records.len_bytes >=
	       MIN(commit_window_bytes(&recorder->driver.window), recorder->segment_bytes);
}

static int receive_status(struct weft_recorder *recorder, const struct weft_topic_message *message)
{
	struct log_replica *replica = &recorder->driver.replica;
	struct link_peer *peer;
	int rc = weft__replication_link_receive_status(&recorder->link, message, &peer);

	weft__replication_set_time(replica, replay_now());
	if (peer && peer->status.phase == LINK_REPLICATING)
		weft__replication_receive_status(replica, &peer->status.replica);
	else if (peer && peer->status.phase == LINK_EXITED)
		weft__replication_peer_exited(replica, peer->status.replica.incarnation);
	return rc;
}

/* Returns whether a range was complete. */
static bool receive_blocks(struct weft_recorder *recorder, const struct weft_topic_message *message)
{
	struct recording_block blocks[LINK_BLOCKS_MAX];
	struct replica_range range;

	if (!weft__replication_link_receive_blocks(&recorder->link, message, &range, blocks))
		return false;
	weft__replication_receive_range(&recorder->driver.replica, &range, blocks);
	return true;
}

/* Ends early after a range, and after a status that may commit a block, so that acknowledgements do not wait. */
static int receive(struct weft_recorder *recorder, uint64_t deadline_ns)
{
	enum { REQUESTS, STATUSES, BLOCKS, MESSAGES };
	struct weft_subscriber *subscribers[] = {recorder->requests, recorder->link.statuses, recorder->link.blocks,
						 recorder->messages};
	const struct replay_buffer *batch = &recorder->batch.records;
	const struct commit_window *window = &recorder->driver.window;
	bool is_taking = recorder->messages && !is_batch_full(recorder) && !(recorder->retry_ns && batch->len_bytes);
	bool is_due = false;
	uint64_t first_ns = 0;
	int rc = 0;

	for (int i = 0; rc == 0 && i < RECORDER_TAKEN_PER_STEP && !is_due; i++) {
		const struct weft_topic_message *message;
		uint64_t linger_ns = weft__commit_window_linger_ns(window, batch->len_bytes,
								   recorder->source.log.write_ns);
		uint64_t wake_ns = i ? 0 : deadline_ns;
		unsigned int index;

		if (is_taking && batch->len_bytes && linger_ns && !window->count) {
			first_ns = first_ns ?: replay_now();
			wake_ns = first_ns + linger_ns;
		}
		rc = weft_subscriber_next_any(subscribers, MESSAGES + is_taking, wake_ns, &index, &message);
		if (rc < 0)
			break;
		if (index == REQUESTS)
			weft__replay_server_receive(&recorder->server, message);
		else if (index == STATUSES)
			rc = receive_status(recorder, message);
		else if (index == BLOCKS)
			is_due = receive_blocks(recorder, message);
		else if (message->missed !=
			 WEFT_TOPIC_MISSED_UNKNOWN) /* a publisher that is out of reach keeps its messages */
			rc = weft__batch_add(&recorder->batch, message, (struct replay_time){0});
		is_due |= (index == STATUSES && window->count) || (is_taking && is_batch_full(recorder));
	}
	return rc == -WEFT_ETIMEDOUT ? 0 : rc;
}

/* ---- the primary ---- */

static bool send_block(void *user, uint64_t to, const struct replica_range *range, const void *block)
{
	struct replica_link *link = &((struct weft_recorder *)user)->link;
	struct link_peer *peer = weft__replication_link_begin(link, to, range);

	if (!peer || weft__replication_link_add_block(peer, block) < 0)
		return false;
	weft__replication_link_send(link, to, range);
	return true;
}

static void forward(struct recording *log, const struct recording_block *block)
{
	struct weft_recorder *recorder = WEFT_CONTAINER_OF(log, struct weft_recorder, source.log);

	if (!replica_leads(&recorder->driver.replica)) /* a backup is copying */
		return;
	weft__replication_forward(&recorder->driver.replica, block->end, send_block, block);
	(void)weft__replication_link_flush(&recorder->link);
}

static bool may_append(const struct weft_recorder *recorder)
{
	const struct replica_driver *driver = &recorder->driver;

	if (!driver->led_epoch || !commit_window_has_room(&driver->window) || replay_now() < recorder->retry_ns)
		return false;
	return replica_may_append(&driver->replica) ||
	       (is_batch_full(recorder) && weft__replication_may_pipeline(&driver->replica));
}

/* needs_block: even an empty one. */
static void append(struct weft_recorder *recorder, bool needs_block)
{
	struct replica_driver *driver = &recorder->driver;
	struct recording_block block;
	unsigned int index;

	if (!may_append(recorder) ||
	    !(recorder->batch.records.len_bytes || (recorder->messages && (needs_block || recorder->retry_ns))))
		return;
	weft__replication_announce_write(&driver->replica, recorder->batch.records.len_bytes);
	if (!weft__recorder_note_write(recorder, weft__recorder_write_batch(recorder, &block)))
		return;
	driver->replica.log.end = block.end;
	index = weft__commit_window_push(&driver->window,
					 (struct window_block){block.end, recorder->batch.records.len_bytes,
							       recorder->source.log.written_ns});
	weft__batch_swap(&recorder->batch, &driver->uncommitted[index]);
	if (recorder->messages)
		weft__subscriber_save_position(recorder->messages, index);
}

static void step_down(struct weft_recorder *recorder)
{
	struct replica_driver *driver = &recorder->driver;

	weft_subscriber_close(&recorder->messages);
	weft__batch_roll_back(&recorder->batch, driver->replica.log.commit);
	for (size_t i = 0; i < REPLICA_PIPELINE_MAX; i++) {
		weft__batch_swap(&recorder->batch, &driver->uncommitted[i]);
		weft__batch_roll_back(&recorder->batch, driver->replica.log.commit);
	}
	driver->led_epoch = driver->window.count = 0;
	recorder->membership.noted_revision = 0;
}

/* Returns whether it has acknowledged a block to the publishers. */
static bool poll_replica(struct weft_recorder *recorder)
{
	struct replica_driver *driver = &recorder->driver;
	unsigned int count = driver->window.count;
	int index;

	weft__replication_set_time(&driver->replica, replay_now());
	weft__replication_poll(&driver->replica);
	if (driver->led_epoch && !replica_leads(&driver->replica)) {
		step_down(recorder);
		return false;
	}
	while ((index = weft__commit_window_pop(&driver->window, driver->replica.log.commit, replay_now())) >= 0) {
		weft__replay_clear(&driver->uncommitted[index]);
		if (recorder->messages)
			weft__subscriber_ack_position(recorder->messages, (unsigned int)index);
	}
	return driver->window.count < count;
}

static bool is_indexed(const struct replica_driver *driver)
{
	return MIN(driver->indexed_end, driver->publishers_end) == driver->replica.log.commit;
}

static void take_over(struct weft_recorder *recorder)
{
	struct replica_driver *driver = &recorder->driver;

	/* It could not recognize duplicates yet. */
	if (driver->publishers_end < driver->replica.log.commit || !weft__replication_end_recovery(&driver->replica))
		return;
	driver->led_epoch = driver->replica.config.view.epoch;
	recorder->source.log.before_sync = forward;
	weft__append_log_close(&recorder->source.log.writing); /* so that its first block is a checkpoint */
	weft_log(WEFT_LOG_INFO, "recorder", "is the primary of %s in epoch %" PRIu64, recorder->membership.name,
		 driver->led_epoch);
}

static int serve_publishers(struct weft_recorder *recorder)
{
	struct replica_driver *driver = &recorder->driver;
	const struct log_replica *replica = &driver->replica;
	unsigned int running = weft__replication_running(replica), copies = (unsigned int)replica->config.copies;
	int rc = 0;

	if (!driver->led_epoch && replica_may_append(replica))
		take_over(recorder);
	if (recorder->messages && replica_may_append(replica) && !recorder->batch.records.len_bytes)
		weft_subscriber_ack(recorder->messages);
	if (running < copies) /* publishers then see that recorders are missing, and wait only for a limited time */
		weft_subscriber_close(&recorder->messages);
	else if (driver->led_epoch && !recorder->messages)
		rc = weft__recorder_subscribe(recorder);
	if (recorder->messages)
		weft__subscriber_set_replicas(recorder->messages, copies, running);
	return rc;
}

/* The key stays until the note is committed, so a new primary may repeat the note, but cannot miss it. */
static int note_unrecorded(struct weft_recorder *recorder)
{
	struct recorder_membership *membership = &recorder->membership;
	int rc = recorder->driver.led_epoch ? weft__recorder_note_unrecorded(recorder) : 0;
	bool is_committed = recorder->driver.led_epoch && recorder->driver.replica.log.commit > recorder->noted_block;

	if (is_committed)
		weft__membership_settle_loss(membership);
	recorder->server.may_lack_messages = membership->may_lack_messages ||
					     (membership->loss_revision && !is_committed);
	return rc;
}

/* ---- replays ---- */

static void on_synced(int status, void *user)
{
	((struct replica_driver *)user)->read = status == 0 ? READ_SYNCED : READ_SYNC_DUE;
}

/* A recording that has ended has no primary to ask. */
static bool is_current(const struct weft_recorder *recorder)
{
	const struct log_replica *replica = &recorder->driver.replica;

	if (replica->config.version)
		return weft__replication_is_current(replica);
	REPLICA_FOR_EACH_PEER(peer, &recorder->link)
		if (peer->status.replica.commit > replica->log.commit)
			return false;
	return replica->log.commit == replica->log.end;
}

static void confirm_reads(struct weft_recorder *recorder)
{
	struct replica_driver *driver = &recorder->driver;
	struct replay_server *server = &recorder->server;
	uint64_t now_ns = replay_now();

	if (driver->read == READ_PROBING && is_current(recorder)) {
		server->complete_ns = driver->read_ns;
		driver->read = READ_IDLE;
	}
	if (driver->read == READ_IDLE && server->newest_ns > server->complete_ns) {
		driver->read_ns = now_ns;
		driver->read = READ_SYNC_DUE;
	}
	if (driver->read == READ_SYNC_DUE &&
	    weft_control_sync_async(recorder->membership.control, now_ns + SILENCE_NS, on_synced, driver) == 0)
		driver->read = READ_SYNCING;
	recorder->source.is_behind = driver->read != READ_IDLE &&
				     now_ns >= MAX(driver->read_ns, driver->progress_ns) + SILENCE_NS;
	server->has_ended = !driver->replica.config.version;
	server->is_backup = !replica_leads(&driver->replica) && weft__replication_has_primary(&driver->replica);
}

/* While the older segments are checked, the server itself holds back the replays that need them indexed. */
static bool serves_replays(const struct weft_recorder *recorder)
{
	const struct replica_driver *driver = &recorder->driver;

	return recorder->source.log.unchecked_end ? driver->publishers_end == driver->replica.log.commit
						  : is_indexed(driver);
}

static void spread_reads(struct weft_recorder *recorder)
{
	const struct log_replica *replica = &recorder->driver.replica;
	struct replay_server *server = &recorder->server;

	server->takes_redirects = server->is_backup && recorder->driver.is_ready && !recorder->source.is_behind &&
				  !server->is_repairing &&
				  replica_is_listed(replica->config.view.in_sync, replica->recorder);
	server->backup_count = 0;
	REPLICA_FOR_EACH_PEER(peer, replica)
		if (replica_leads(replica) && replica_is_running(replica, peer) &&
		    peer->status.flags & REPLICA_TAKES_REDIRECTS)
			server->backups[server->backup_count++] = (struct replay_backup){peer->status.recorder,
											 peer->status.start};
}

/* ---- steps ---- */

static void report(struct weft_recorder *recorder)
{
	struct replica_driver *driver = &recorder->driver;
	const struct log_replica *replica = &driver->replica;
	bool has_primary = replica_leads(replica) ? driver->led_epoch != 0 : weft__replication_has_primary(replica);
	bool is_level = replica_leads(replica), is_waiting = false;
	bool is_in_sync = replica_is_listed(replica->config.view.in_sync, replica->recorder);

	REPLICA_FOR_EACH_PEER(peer, replica) {
		if (peer->status.recorder == replica->config.view.primary && replica_shares_epoch(replica, peer))
			is_level = replica->log.end >= peer->status.commit;
		is_waiting |= peer->status.commit > replica->log.end ||
			      (peer->status.recorder && !replica->log.end && !is_in_sync);
	}
	/* An operator takes the next disk away once this recorder is ready, so it must have all that it can get. */
	if (!weft__replication_is_repairing(replica) && is_indexed(driver))
		driver->is_ready |= (has_primary && is_level && is_in_sync) ||
				    (!is_waiting && replica->now_ns >= driver->progress_ns + SILENCE_NS);
	if (has_primary || !replica->config.version) {
		driver->warn_ns = replica->now_ns + SILENCE_NS;
	} else if (replica->now_ns >= driver->warn_ns) {
		driver->warn_ns = WEFT_NEVER;
		weft_log(
			WEFT_LOG_ERROR, "recorder",
			"the recording %s has no working primary: start its other recorders, or remove those that are gone with `weft topics recordings forget`",
			recorder->membership.name);
	}
}

static uint64_t next_wake(const struct weft_recorder *recorder)
{
	const struct replica_driver *driver = &recorder->driver;
	const struct log_replica *replica = &driver->replica;
	bool expects_change = replica->config.version && !weft__replication_has_primary(replica) &&
			      driver->warn_ns != WEFT_NEVER;

	if (recorder->has_more || (recorder->batch.records.len_bytes && may_append(recorder)))
		return 0;
	if (recorder->membership.is_swapping || driver->is_sending ||
	    recording_creation_is_busy(&recorder->membership.creation) ||
	    (driver->read == READ_SYNCING && !recorder->source.is_behind))
		return replay_now() + POLL_NS;
	expects_change |= membership_awaits_hosts(&recorder->membership);
	return expects_change ? replay_now() + ELECTION_POLL_NS : replica->heartbeat_ns;
}

static int follow_store(struct weft_recorder *recorder)
{
	static const struct replica_config unlisted = {.version = 1}; /* with which the replica only waits */
	const struct replica_config *config = &recorder->membership.stored.config;
	struct replica_driver *driver = &recorder->driver;
	int rc = weft__membership_poll(&recorder->membership);

	weft__replication_set_time(&driver->replica, replay_now());
	if (driver->replica.config.version && !config->version)
		weft_log(WEFT_LOG_WARN, "fallback", "the recording %s has ended, so this recorder only serves replays",
			 recorder->membership.name);
	if (!weft__membership_relist(&recorder->membership, &driver->replica.log.config))
		config = &unlisted;
	weft__replication_configure(&driver->replica, config);
	if (config->version)
		weft__replication_link_set_peers(&recorder->link, config->recorders);
	if (driver->led_epoch && !replica_leads(&driver->replica))
		step_down(recorder);
	if (driver->read == READ_SYNCED) {
		weft__replication_probe(&driver->replica);
		driver->read = READ_PROBING;
	}
	return rc;
}

int weft__replication_driver_step(struct weft_recorder *recorder, uint64_t deadline_ns)
{
	struct replica_driver *driver = &recorder->driver;
	struct replay_source *source = &recorder->source;
	uint64_t wake_ns = next_wake(recorder);
	int rc = receive(recorder, MIN(deadline_ns, wake_ns));
	bool has_stepped = weft__recorder_read_clock(recorder);
	uint64_t expired = weft__recorder_clock_expired(&source->clock, &source->log, recorder->max_age_ns);

	if (rc < 0 || (rc = follow_store(recorder)) < 0)
		return rc;
	/* Acknowledgements go out before the next sync. A segment expires only with a successor. */
	if (!driver->window.count || !poll_replica(recorder))
		append(recorder, has_stepped || (expired && expired == source->log.end));
	poll_replica(recorder);
	if (driver->replica.role == REPLICA_DIVERGED)
		return weft__recording_refuse_private(recorder->membership.name);
	driver->is_sending = weft__replication_link_flush(&recorder->link);
	source->log.uncommitted_bytes = source->log.end - driver->replica.log.commit;
	weft__recorder_trim(recorder, expired);
	rc = serve_publishers(recorder) ?: weft__replication_disk_apply(recorder);
	if (rc == 0 && !driver->led_epoch) /* a new primary may have waited for the indexes */
		rc = serve_publishers(recorder);
	rc = rc ?: note_unrecorded(recorder);
	confirm_reads(recorder);
	recorder->server.is_repairing = weft__replication_is_repairing(&driver->replica);
	spread_reads(recorder);
	recorder->has_more = weft__replay_server_poll(&recorder->server, serves_replays(recorder)) ||
			     !is_indexed(driver);
	weft__changeover_trim(recorder);
	weft__consumer_lag_poll(&recorder->lag, recorder->membership.control, driver->led_epoch ? &source->log : NULL);
	report(recorder);
	return rc;
}
