/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A recorder takes the messages that have arrived, writes them as one block, and only then acknowledges them.
 */
#include "replay/recorder.h"

#include <sys/param.h>
#include <weft/log.h>
#include <weft/opts.h>
#include <weft/problem.h>
#include <weft/random.h>

#define LOG_MIN_BYTES (UINT64_C(64) << 10)
#define SEGMENT_MAX_BYTES (UINT64_C(64) << 20)
#define SEGMENTS_PER_LIMIT 8
#define BLOCK_BYTES (UINT64_C(512) << 10)
#define FROZEN_TICK_NS (REPLAY_SECOND_NS / 100) /* publishers wait during a changeover */

void weft_recorder_opts_init(struct weft_recorder_opts *opts, size_t size)
{
	const struct weft_recorder_opts defaults = {0};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

/* The publishers of a named recording wait for its recorders, and fail without them. */
static int note_loss_notice(struct weft_recorder *recorder)
{
	const struct replay_note loss = {NOTE_LOSS, .reason = WEFT_REPLAY_LOSS_DOWNTIME};

	return recorder->membership.control ? 0 : weft__batch_add_note(&recorder->batch, &loss);
}

int weft__recorder_note_unrecorded(struct weft_recorder *recorder)
{
	struct recorder_membership *membership = &recorder->membership;
	const struct replay_note loss = {NOTE_LOSS, .reason = WEFT_REPLAY_LOSS_DOWNTIME};

	if (!membership->loss_revision || membership->loss_revision == membership->noted_revision)
		return 0;
	weft_log(WEFT_LOG_WARN, "fallback", "the recording %s may lack what a host published before it knew of it",
		 membership->name);
	membership->noted_revision = membership->loss_revision;
	recorder->noted_block = recorder->source.log.end;
	return weft__batch_add_note(&recorder->batch, &loss);
}

static int receive(struct weft_recorder *recorder, uint64_t deadline_ns)
{
	struct weft_subscriber *subscribers[2 + WEFT_RECORDERS_MAX] = {recorder->requests, recorder->messages};
	struct recorder_peer *peers[2 + WEFT_RECORDERS_MAX] = {0};
	uint64_t block_bytes = recorder->retry_ns ? UINT64_MAX : MIN(BLOCK_BYTES, recorder->segment_bytes);
	bool is_taking = !recorder->retry_ns && recorder->messages && !recorder->peers.is_frozen;
	unsigned int count = is_taking ? 2 : 1;
	bool is_fetching = is_taking || (recorder->peers.is_frozen && !recorder->retry_ns);
	int rc = 0;

	for (unsigned int i = 0; is_fetching && i < WEFT_RECORDERS_MAX; i++) {
		peers[count] = &recorder->peers.peers[i];
		subscribers[count] = peers[count]->reader.replies;
		count += subscribers[count] != NULL;
	}
	for (int i = 0; rc == 0 && i < RECORDER_TAKEN_PER_STEP && recorder->batch.records.len_bytes < block_bytes;
	     i++) {
		const struct weft_topic_message *message;
		unsigned int index;

		rc = weft_subscriber_next_any(subscribers, count, i ? 0 : deadline_ns, &index, &message);
		if (rc == 0 && index == 0)
			weft__replay_server_receive(&recorder->server, message);
		else if (rc == 0 && !peers[index] && !message->publisher)
			rc = note_loss_notice(recorder);
		else if (rc == 0 && !peers[index])
			rc = weft__batch_add(&recorder->batch, message, (struct replay_time){0});
		else if (rc == 0)
			rc = weft__recorder_peers_receive(&recorder->peers, peers[index], message);
	}
	return rc == -WEFT_ETIMEDOUT ? 0 : rc;
}

/* What has to outlive the earlier segments. */
static int add_checkpoint(struct weft_recorder *recorder)
{
	const struct recording *log = &recorder->source.log;
	struct recorder_batch *batch = &recorder->batch;
	uint64_t publishers_max = recorder->segment_bytes / 128;
	int rc = weft__batch_add_note(batch, &(struct replay_note){NOTE_CLOCK, .epoch = recorder->source.clock.epoch});

	if (rc == 0)
		rc = weft__batch_add_note(batch,
					  &(struct replay_note){NOTE_CONTENT_END, .content_end = log->content_end});
	if (rc == 0 && log->completion.before)
		rc = weft__batch_add_note(batch, &(struct replay_note){NOTE_COMPLETE, .completion = log->completion});
	if (rc == 0 && recorder->state.form == LOG_REPLICATED && batch->publishers.by_id.count <= publishers_max &&
	    !recorder->source.gaps.by_publisher.count && !recording_is_incomplete(log))
		rc = weft__batch_add_note(batch, &(struct replay_note){NOTE_FULL_CHECKPOINT,
								       .log_start = recording_start(log)});
	return rc ?: weft__batch_add_checkpoint(batch, publishers_max);
}

bool weft__recorder_is_segment_full(const struct weft_recorder *recorder, uint64_t len_bytes, uint64_t time_ns)
{
	const struct recording *log = &recorder->source.log;
	const struct recording_segment *last = log->writing.file.fd < 0 ? NULL : &log->segments[log->count - 1];

	return !last || last->end - last->start + len_bytes > recorder->segment_bytes ||
	       (recorder->max_age_ns && time_ns - last->first_ns > recorder->max_age_ns / SEGMENTS_PER_LIMIT);
}

static bool needs_segment(const struct weft_recorder *recorder)
{
	const struct replay_source *source = &recorder->source;

	return weft__recorder_is_segment_full(recorder, recorder->batch.records.len_bytes,
					      recorder_clock_now(&source->clock)) ||
	       source->log.segments[source->log.count - 1].epoch.offset_ns != source->clock.epoch.offset_ns;
}

int weft__recorder_write_batch(struct weft_recorder *recorder, struct recording_block *out)
{
	struct recorder_batch *batch = &recorder->batch;
	size_t len_bytes = batch->records.len_bytes;
	struct replay_time fetched = batch->fetched;
	bool starts_segment = needs_segment(recorder);
	int rc = starts_segment ? add_checkpoint(recorder) : 0;

	if (rc == 0 && (starts_segment || replay_now() >= recorder->marks_ns)) {
		rc = weft__recorder_peers_add_marks(&recorder->peers);
		recorder->marks_ns = replay_now() + RECORDER_TICK_NS;
	}
	if (rc == 0)
		rc = weft__recording_append(&recorder->source.log,
					    (struct replay_input){batch->records.data, batch->records.len_bytes},
					    recorder_clock_now(&recorder->source.clock), starts_segment, out);
	batch->records.len_bytes = len_bytes;
	batch->fetched = fetched;
	return rc;
}

int weft__recorder_subscribe(struct weft_recorder *recorder)
{
	struct weft_subscriber_opts opts;
	char name[WEFT_NAME_MAX + 1];

	weft_subscriber_opts_init(&opts, sizeof opts);
	opts.history = WEFT_TOPIC_HISTORY_MAX;
	opts.manual_ack = true;
	opts.in_place = true;
	opts.recording = recorder->membership.control ? recorder->membership.name : NULL;
	if (recorder->state.form == LOG_REPLICATED)
		opts.recording = weft__replicated_name(recorder->membership.name, name);
	opts.recorder = recorder->source.log.id;
	opts.required = !opts.recording; /* one recorder of a recording may go while the others have the messages */
	return weft_subscriber_open(recorder->server.topics, recorder->server.pattern, &opts, &recorder->messages);
}

bool weft__recorder_note_write(struct weft_recorder *recorder, int rc)
{
	const struct replica_config *config = &recorder->membership.stored.config;
	const char *path = recorder->source.log.dir.path;
	bool has_spare = config->copies < REPLICAS_MAX && config->recorders[config->copies];

	if (rc < 0 && !recorder->retry_ns) {
		weft_log(WEFT_LOG_ERROR, "recorder", "%s, because %s",
			 has_spare ? "leaves the messages to the other recorders" : "publishers wait",
			 weft_last_error());
		weft_problem_raise(WEFT_PROBLEM_CRITICAL, "recorder", path, WEFT_NEVER, "cannot be written");
	} else if (rc == 0 && recorder->retry_ns) {
		weft_log(WEFT_LOG_INFO, "recorder", "%s can be written again", path);
		weft_problem_clear("recorder", path);
	}
	recorder->retry_ns = rc < 0 ? replay_now() + RECORDER_TICK_NS : 0;
	recorder->peers.is_disk_failing = recorder->membership.is_disk_failing =
		recorder->driver.replica.is_disk_failing = rc < 0;
	return rc == 0;
}

static int commit(struct weft_recorder *recorder)
{
	struct replay_source *source = &recorder->source;
	struct recording_block block;
	int rc;

	if (!weft__recorder_note_write(recorder, weft__recorder_write_batch(recorder, &block))) {
		/* If the other recorders can make the copies, this one fetches the messages later. */
		if (recorder->peers.spare_count)
			weft_subscriber_close(&recorder->messages);
		source->is_behind = !recorder->messages;
		return 0;
	}
	rc = weft__latest_add(&source->latest, &source->log, &block);
	weft__batch_clear(&recorder->batch);
	source->is_behind = !recorder->messages && !recorder->peers.is_frozen;
	if (rc == 0 && source->is_behind)
		rc = weft__recorder_subscribe(recorder) ?: weft__recorder_peers_note_downtime(&recorder->peers);
	return rc;
}

/* True: the wall clock has stepped. */
bool weft__recorder_read_clock(struct weft_recorder *recorder)
{
	int64_t step_ns = weft__recorder_clock_update(&recorder->source.clock);

	if (step_ns)
		weft__recorder_clock_correct(&recorder->source.clock, &recorder->source.log);
	if (step_ns >= (int64_t)REPLAY_SECOND_NS || step_ns <= -(int64_t)REPLAY_SECOND_NS)
		weft_log(WEFT_LOG_WARN, "recorder", "the wall clock has stepped by %+.0f s", (double)step_ns / 1e9);
	return step_ns;
}

void weft__recorder_trim(struct weft_recorder *recorder, uint64_t expired)
{
	struct replay_source *source = &recorder->source;

	weft__recording_trim(&source->log, recorder->max_bytes, expired);
	weft__latest_trim(&source->latest, recording_start(&source->log));
	weft__gaps_trim(&source->gaps, recording_start(&source->log));
}

static int step(struct weft_recorder *recorder, uint64_t deadline_ns)
{
	struct replay_source *source = &recorder->source;
	uint64_t tick_ns = recorder->peers.is_frozen ? FROZEN_TICK_NS : RECORDER_TICK_NS;
	int rc = receive(recorder, recorder->has_more ? 0 : MIN(deadline_ns, replay_now() + tick_ns));
	bool has_stepped = weft__recorder_read_clock(recorder);
	uint64_t expired = weft__recorder_clock_expired(&recorder->source.clock, &source->log, recorder->max_age_ns);

	if (rc == 0 && recorder->membership.control)
		rc = weft__membership_poll(&recorder->membership);
	if (rc == 0 && !recorder->peers.is_frozen)
		rc = weft__recorder_note_unrecorded(recorder);
	recorder->server.may_lack_messages = recorder->membership.may_lack_messages;
	recorder->peers.control = recorder->membership.control;
	weft__recorder_peers_ask_since(&recorder->peers, recorder->server.newest_ns);
	rc = rc ?: weft__recorder_peers_poll(&recorder->peers);
	rc = rc
		     ?: weft__recorder_clone_check_poll(&recorder->clone, &source->log,
							!recorder->peers.control || recorder->peers.copies);
	/* The last segment holds the log's position, so it can expire only when it has a successor. */
	if (rc == 0 && replay_now() >= recorder->retry_ns &&
	    (recorder->batch.records.len_bytes || recorder->retry_ns || source->is_behind || has_stepped ||
	     expired == source->log.end))
		rc = commit(recorder);
	if (rc < 0)
		return rc;
	if (!recorder->batch.records.len_bytes && recorder->messages) {
		weft_subscriber_ack(recorder->messages);
		for (size_t i = 0; i < WEFT_RECORDERS_MAX; i++)
			recorder->server.marks[i] = recorder_peer_mark(&recorder->peers.peers[i]);
	}
	/* The batch is written, unless the disk fails. Then publishers wait, or the replay reports that it is behind. */
	recorder->server.complete_ns = recorder->retry_ns ? UINT64_MAX
							  : weft__recorder_peers_complete_ns(&recorder->peers);
	recorder->has_more = weft__replay_server_poll(&recorder->server, recorder->peers.state == PEERS_FOLLOWING);
	weft__recorder_trim(recorder, expired);
	return recorder->membership.control ? weft__changeover_poll(recorder) : 0;
}

int weft_recorder_run(struct weft_recorder *recorder, uint64_t deadline_ns)
{
	int rc;

	if (recorder->error)
		return weft_set_error(-recorder->error, "%s", recorder->why);
	do {
		weft__recording_sync_seal(&recorder->source.log, replay_now());
		rc = (recorder->state.form == LOG_REPLICATED ? weft__replication_driver_step : step)(recorder,
												     deadline_ns);
	} while (rc == 0 && replay_now() < deadline_ns);
	if (rc < 0 && rc != -WEFT_EACCES) {
		recorder->error = rc;
		snprintf(recorder->why, sizeof recorder->why, "%s", weft_last_error());
	}
	return rc;
}

bool weft_recorder_is_ready(const struct weft_recorder *recorder)
{
	if (membership_awaits_hosts(&recorder->membership))
		return false;
	return recorder->state.form == LOG_REPLICATED ? recorder->driver.is_ready
						      : recorder->peers.state != PEERS_STARTING;
}

static int recover_block(const struct recording_block *block, void *user)
{
	struct weft_recorder *recorder = user;
	struct replay_input in = block->records;
	struct replay_record record;
	int rc = weft__latest_add(&recorder->source.latest, &recorder->source.log, block);

	while (rc == 0 && weft__replay_decode(&in, &record)) {
		if (record.note.kind == NOTE_MARK && recorder->peers.control)
			weft__recorder_peers_recover(&recorder->peers, &record.note.mark);
		rc = weft__batch_recover(&recorder->batch, &record, block->position);
	}
	return rc;
}

/* is_guarded: publishers have been waiting for the recording's recorders since this one last ran. */
static int recover(struct weft_recorder *recorder, bool is_guarded)
{
	const struct replay_note loss = {NOTE_LOSS, .reason = WEFT_REPLAY_LOSS_DOWNTIME};
	struct recording *log = &recorder->source.log;
	int rc = weft__recording_recover(log, recover_block, recorder);

	weft__recorder_clock_correct(&recorder->source.clock, log);
	/* The first start with a name may have ended after it saved the identity, but before it wrote its notes. */
	is_guarded &= log->downtime_end || log->completion.before;
	recorder->batch.expects_first = log->end || log->recording;
	if (recorder->peers.is_frozen) { /* the changeover fetches what it has missed */
		recorder->peers.is_complete = !recording_is_incomplete(log);
		return rc;
	}
	if (rc == 0 && log->end && !is_guarded)
		rc = weft__batch_add_note(&recorder->batch, &loss);
	if (rc == 0 && log->recording)
		rc = weft__batch_add_note(&recorder->batch, &(struct replay_note){.kind = NOTE_DOWNTIME});
	return rc ?: commit(recorder);
}

static int subscribe_to_requests(struct weft_recorder *recorder, const char *pattern,
				 const struct weft_recorder_opts *given)
{
	struct replay_server *server = &recorder->server;
	struct weft_subscriber_opts requests;
	struct weft_topics_opts opts;
	int rc;

	weft_topics_opts_init(&opts, sizeof opts);
	opts.cluster = given->cluster;
	opts.member = given->member;
	opts.linger_ns = 1;
	weft_subscriber_opts_init(&requests, sizeof requests);
	requests.policy = WEFT_TOPIC_LATEST;
	requests.history = 1;
	rc = weft_topics_open(NULL, NULL, &opts, &server->topics);
	rc = rc ?: weft__replay_subscribe(server->topics, REPLAY_REQUESTS, 0, pattern, &requests, &recorder->requests);
	if (rc == 0)
		memcpy(server->pattern, pattern, strlen(pattern) + 1);
	recorder->peers.topics = server->topics;
	return rc;
}

/* Returns as weft__membership_open. */
static int join(struct weft_recorder *recorder, const struct weft_recorder_opts *opts)
{
	struct recorder_membership *membership = &recorder->membership;
	const struct recording *log = &recorder->source.log;
	int rc;

	membership->pattern = recorder->server.pattern;
	membership->recorder = log->id;
	if (recorder->state.form == LOG_PRIVATE)
		membership->log = log->count ? JOINS_PRIVATE : JOINS_EMPTY;
	else
		membership->log = recorder->state.form == LOG_FROZEN ? JOINS_AS_BEFORE : JOINS_REPLICATED;
	rc = weft__membership_open(membership, opts, log->recording != weft__recording_hash(opts->recording));
	membership->log = JOINS_AS_BEFORE;
	return rc < 0 ? rc : weft__membership_poll(membership) ?: rc;
}

static int start(struct weft_recorder *recorder, const char *pattern, const char *dir,
		 const struct weft_recorder_opts *opts)
{
	struct recording *log = &recorder->source.log;
	struct state_file *state = &recorder->state;
	uint64_t recording = weft__recording_hash(opts->recording);
	bool is_guarded;
	int rc = subscribe_to_requests(recorder, pattern, opts);

	if (rc < 0)
		return rc;
	recorder->server.source = &recorder->source;
	weft__recorder_clock_init(&recorder->source.clock);
	rc = weft__recording_open(log, dir);
	if (rc == 0 && !(recorder->path = realpath(dir, NULL)))
		rc = weft__replay_no_memory();
	rc = rc ?: weft__state_file_load(state, log, recording);
	if (rc == 0)
		rc = state->form >= LOG_MOVING
			     ? weft__replication_driver_check_clone(recorder)
			     : weft__recorder_clone_check_start(&recorder->clone, log, &recorder->server);
	if (rc == 0 && recording)
		rc = join(recorder, opts);
	is_guarded = rc == 0 && recording && recording == log->recording;
	rc = MIN(rc, 0) ?: state->form == LOG_PRIVATE ? weft__recording_save_identity(log, recording) : 0;
	if (rc == 0 && state->form == LOG_PRIVATE && !log->count && recorder->membership.stored.has_view)
		rc = weft__state_file_save(state, log, LOG_REPLICATED, &(struct replica_log){0}, true);
	if (rc < 0 || state->form >= LOG_MOVING)
		return rc ?: weft__changeover_resume(recorder) ?: weft__replication_driver_start(recorder);
	recorder->peers.control = recorder->membership.control;
	recorder->peers.is_frozen = state->form == LOG_FROZEN;
	if (state->form == LOG_PRIVATE)
		rc = weft__recorder_subscribe(recorder); /* so that publishers wait during a long recovery */
	return rc ?: recover(recorder, is_guarded);
}

static void free_recorder(struct weft_recorder *recorder)
{
	weft__reader_close(&recorder->clone.reader);
	weft__recorder_peers_close(&recorder->peers);
	weft__replication_link_close(&recorder->link);
	weft__membership_close(&recorder->membership);
	weft__consumer_lag_close(&recorder->lag);
	weft__replay_server_close(&recorder->server);
	weft__changeover_close(recorder);
	weft__replication_driver_fini(&recorder->driver);
	weft__file_close(&recorder->state.file);
	free(recorder->path);
	weft_topics_close(&recorder->server.topics);
	if (recorder->server.source)
		weft__recording_close(&recorder->source.log);
	weft__latest_fini(&recorder->source.latest);
	weft__gaps_fini(&recorder->source.gaps);
	weft__sequences_fini(&recorder->batch.publishers);
	free(recorder->batch.records.data);
	free(recorder);
}

int weft_recorder_open(const char *pattern, const char *dir, const struct weft_recorder_opts *opts,
		       struct weft_recorder **out)
{
	struct weft_recorder_opts full;
	struct weft_recorder *recorder;
	char why[512];
	uint64_t key;
	int rc = WEFT_OPTS_TAKE(weft_recorder_opts, &full, opts) ?: weft_random_system(&key);

	if (rc == 0 && (full.recording || full.copies))
		rc = weft__recording_check(full.recording, full.copies ?: 1);
	if (rc < 0)
		return rc;
	if (!dir || (full.max_bytes && full.max_bytes < LOG_MIN_BYTES) ||
	    (full.max_age_ns && full.max_age_ns < REPLAY_SECOND_NS))
		return weft_set_error(WEFT_EINVAL,
				      "a recorder needs a directory, and its limits are at least 64 KiB and 1 s");
	recorder = calloc(1, sizeof *recorder);
	if (!recorder)
		return weft__replay_no_memory();
	recorder->max_bytes = full.max_bytes ?: UINT64_MAX;
	recorder->max_age_ns = full.max_age_ns;
	recorder->segment_bytes = MIN(recorder->max_bytes / SEGMENTS_PER_LIMIT, SEGMENT_MAX_BYTES);
	recorder->state = state_file_closed(&recorder->source.log);
	recorder->batch.source = &recorder->source;
	recorder->peers = (struct recorder_peers){.batch = &recorder->batch,
						  .pattern = recorder->server.pattern,
						  .name = recorder->membership.name,
						  .max_bytes = recorder->segment_bytes,
						  .state = full.recording ? PEERS_STARTING : PEERS_FOLLOWING};
	weft__sequences_init(&recorder->batch.publishers);
	weft__latest_init(&recorder->source.latest, key);
	weft__gaps_init(&recorder->source.gaps);
	weft_list_init(&recorder->server.clients);
	rc = start(recorder, pattern, dir, &full);
	if (rc == 0) {
		*out = recorder;
		return 0;
	}
	snprintf(why, sizeof why, "%s", weft_last_error());
	free_recorder(recorder);
	return weft_set_error(-rc, "%s", why);
}

uint64_t weft_recorder_id(const struct weft_recorder *recorder)
{
	return recorder->source.log.id;
}

int weft_recorder_close(struct weft_recorder **recorder_ptr)
{
	struct weft_recorder *recorder = *recorder_ptr;
	char why[512] = "";
	int rc = 0;

	*recorder_ptr = NULL;
	if (!recorder)
		return 0;
	if (recorder->state.form >= LOG_MOVING) /* publishers send the batch again to the next primary */
		weft__batch_clear(&recorder->batch);
	else
		(void)receive(recorder, 0);
	weft__recorder_read_clock(recorder);
	recorder->marks_ns = 0;
	if (recorder->batch.records.len_bytes)
		rc = weft__recorder_write_batch(recorder, &(struct recording_block){0});
	else if (recorder->peers.control)
		(void)weft__recorder_write_batch(recorder, &(struct recording_block){
								   0}); /* its marks only save work at the next start */
	if (rc < 0)
		snprintf(why, sizeof why, "%s", weft_last_error());
	weft_problem_clear("recorder", recorder->source.log.dir.path);
	free_recorder(recorder);
	return rc < 0 ? weft_set_error(-rc, "the last messages are not recorded: %s", why) : 0;
}
