/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A recorder takes the messages that have arrived, writes them as one block, and only then acknowledges them.
 */
#include "replay/sequences.h"
#include "replay/server.h"

#include <sys/param.h>
#include <time.h>
#include <weft/log.h>
#include <weft/opts.h>
#include <weft/problem.h>
#include <weft/random.h>

#define LOG_MIN_BYTES (UINT64_C(64) << 10)
#define SEGMENT_MAX_BYTES (UINT64_C(64) << 20)
#define SEGMENTS_PER_LIMIT 8
#define BLOCK_BYTES (UINT64_C(512) << 10)
#define TAKEN_PER_STEP 8192
#define TICK_NS (REPLAY_SECOND_NS / 4) /* for retries and expiry */

struct weft_recorder {
	struct weft_subscriber *requests, *messages;
	struct recording log;
	struct replay_server server;
	struct sequence_table publishers; /* as of the end of the batch */
	struct replay_buffer batch;       /* records that are not durable yet */
	uint64_t max_bytes, max_age_ns, segment_bytes;
	uint64_t retry_ns; /* not 0 while the disk fails */
	bool is_resumed, has_more;
	bool is_out_of_memory; /* a message may be taken but not in the batch, so nothing more is acknowledged */
};

void weft_recorder_opts_init(struct weft_recorder_opts *opts, size_t size)
{
	const struct weft_recorder_opts defaults = {0};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

static uint64_t wall_ns(void)
{
	struct timespec now;

	clock_gettime(CLOCK_REALTIME, &now);
	return (uint64_t)now.tv_sec * REPLAY_SECOND_NS + (uint64_t)now.tv_nsec;
}

static uint64_t ago(uint64_t duration_ns)
{
	uint64_t now_ns = wall_ns();

	return duration_ns && duration_ns < now_ns ? now_ns - duration_ns : 0;
}

/* After a restart, the publishers' histories repeat messages that the log has, and may not reach back to its end. */
static int add_message(struct weft_recorder *recorder, const struct weft_topic_message *message)
{
	uint64_t progress = weft__sequences_get(&recorder->publishers, message->publisher);
	int rc = 0;

	if (!progress && recorder->is_resumed)
		progress = PROGRESS_AT_START;
	while (rc == 0 && progress < progress_after(message)) {
		struct weft_topic_message due = weft__sequences_due(progress, message);

		progress = progress_after(&due);
		rc = weft__replay_encode(&recorder->batch, &due)
			     ?: weft__sequences_advance(&recorder->publishers, due.publisher, progress);
	}
	return rc;
}

static int receive(struct weft_recorder *recorder, uint64_t deadline_ns)
{
	struct weft_subscriber *const subscribers[] = {recorder->requests, recorder->messages};
	uint64_t block_bytes = MIN(BLOCK_BYTES, recorder->segment_bytes);
	int rc = 0;

	for (int i = 0;
	     rc == 0 && i < TAKEN_PER_STEP && (recorder->retry_ns || recorder->batch.len_bytes < block_bytes); i++) {
		const struct weft_topic_message *message;
		unsigned int index;

		rc = weft_subscriber_next_any(subscribers, recorder->retry_ns ? 1 : 2, i ? 0 : deadline_ns, &index,
					      &message);
		if (rc == 0 && subscribers[index] == recorder->requests)
			weft__replay_server_receive(&recorder->server, message);
		else if (rc == 0)
			rc = add_message(recorder, message);
	}
	return rc == -WEFT_ETIMEDOUT ? 0 : rc;
}

/* Each segment starts with the progress of the recent publishers, so that it outlives their messages. */
static int add_checkpoint(struct weft_recorder *recorder)
{
	const struct weft_list *entries = &recorder->publishers.entries, *at = entries;
	int rc = 0;

	for (uint64_t left = recorder->segment_bytes / 128; left && at->prev != entries; left--)
		at = at->prev;
	for (; rc == 0 && at != entries; at = at->next)
		rc = weft__replay_encode(&recorder->batch,
					 &(struct weft_topic_message){.topic = "",
								      .publisher = SEQUENCE_ENTRY(at)->node.hash,
								      .sequence = SEQUENCE_ENTRY(at)->progress});
	return rc;
}

static int write_batch(struct weft_recorder *recorder, struct recording_block *out)
{
	struct recording *log = &recorder->log;
	const struct recording_segment *last = log->writing.fd < 0 ? NULL : &log->segments[log->count - 1];
	struct replay_buffer *batch = &recorder->batch;
	size_t len_bytes = batch->len_bytes;
	bool starts_segment = !last || last->end - last->start + len_bytes > recorder->segment_bytes ||
			      last->first_ns < ago(recorder->max_age_ns / SEGMENTS_PER_LIMIT);
	int rc = starts_segment ? add_checkpoint(recorder) : 0;

	if (rc == 0)
		rc = weft__recording_append(log, (struct replay_input){batch->data, batch->len_bytes}, wall_ns(),
					    starts_segment, out);
	batch->len_bytes = len_bytes;
	return rc;
}

static int commit(struct weft_recorder *recorder)
{
	const char *path = recorder->log.dir.path;
	struct recording_block block;
	int rc;

	if (write_batch(recorder, &block) < 0) {
		if (!recorder->retry_ns)
			weft_log(WEFT_LOG_ERROR, "recorder", "publishers wait, because %s", weft_last_error());
		weft_problem_raise(WEFT_PROBLEM_CRITICAL, "recorder", path, WEFT_NEVER, "cannot be written");
		recorder->retry_ns = replay_now() + TICK_NS;
		return 0;
	}
	if (recorder->retry_ns) {
		weft_log(WEFT_LOG_INFO, "recorder", "%s can be written again", path);
		weft_problem_clear("recorder", path);
	}
	recorder->retry_ns = 0;
	rc = weft__latest_add(&recorder->server.latest, &block);
	weft__replay_clear(&recorder->batch);
	return rc;
}

static int step(struct weft_recorder *recorder, uint64_t deadline_ns)
{
	struct recording *log = &recorder->log;
	int rc = receive(recorder, recorder->has_more ? 0 : MIN(deadline_ns, replay_now() + TICK_NS));
	uint64_t expired_ns = ago(recorder->max_age_ns);
	/* The last segment holds the log's position, so it can expire only when it has a successor. */
	bool is_due = recorder->batch.len_bytes || recorder->retry_ns || (log->count && log->last_ns < expired_ns);

	if (rc == 0 && is_due && replay_now() >= recorder->retry_ns)
		rc = commit(recorder);
	if (rc < 0)
		return rc;
	if (!recorder->batch.len_bytes)
		weft_subscriber_ack(recorder->messages);
	recorder->has_more = weft__replay_server_poll(&recorder->server);
	weft__recording_trim(log, recorder->max_bytes, expired_ns);
	weft__latest_trim(&recorder->server.latest, recording_start(log));
	return 0;
}

int weft_recorder_run(struct weft_recorder *recorder, uint64_t deadline_ns)
{
	int rc;

	if (recorder->is_out_of_memory)
		return weft__replay_no_memory();
	do
		rc = step(recorder, deadline_ns);
	while (rc == 0 && replay_now() < deadline_ns);
	recorder->is_out_of_memory = rc == -WEFT_ENOMEM;
	return rc;
}

static int recover_block(const struct recording_block *block, void *user)
{
	struct weft_recorder *recorder = user;
	struct replay_input in = block->records;
	struct weft_topic_message message;
	int rc = weft__latest_add(&recorder->server.latest, block);

	recorder->is_resumed = true;
	while (rc == 0 && weft__replay_decode(&in, &message))
		rc = weft__sequences_advance(&recorder->publishers, message.publisher,
					     *message.topic ? progress_after(&message) : message.sequence);
	return rc;
}

static int subscribe(struct weft_recorder *recorder, const char *pattern, const struct weft_recorder_opts *given)
{
	struct replay_server *server = &recorder->server;
	struct weft_subscriber_opts requests, messages;
	struct weft_topics_opts opts;
	int rc;

	weft_topics_opts_init(&opts, sizeof opts);
	opts.cluster = given->cluster;
	opts.member = given->member;
	opts.linger_ns = 1;
	weft_subscriber_opts_init(&requests, sizeof requests);
	messages = requests;
	requests.policy = WEFT_TOPIC_LATEST;
	requests.history = 1;
	messages.history = WEFT_TOPIC_HISTORY_MAX;
	messages.manual_ack = true;
	messages.required = true;
	messages.in_place = true;
	rc = weft_topics_open(NULL, NULL, &opts, &server->topics);
	rc = rc ?: weft__replay_subscribe(server->topics, REPLAY_REQUESTS, 0, pattern, &requests, &recorder->requests);
	rc = rc ?: weft_subscriber_open(server->topics, pattern, &messages, &recorder->messages);
	if (rc == 0)
		memcpy(server->pattern, pattern, strlen(pattern) + 1);
	return rc;
}

static void free_recorder(struct weft_recorder *recorder)
{
	weft__replay_server_close(&recorder->server);
	weft_topics_close(&recorder->server.topics);
	if (recorder->server.log)
		weft__recording_close(&recorder->log);
	weft__sequences_fini(&recorder->publishers);
	free(recorder->batch.data);
	free(recorder);
}

int weft_recorder_open(const char *pattern, const char *dir, const struct weft_recorder_opts *opts,
		       struct weft_recorder **out)
{
	struct weft_recorder_opts full;
	struct weft_recorder *recorder;
	uint64_t key;
	int rc = WEFT_OPTS_TAKE(weft_recorder_opts, &full, opts) ?: weft_random_system(&key);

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
	weft__sequences_init(&recorder->publishers);
	weft__latest_init(&recorder->server.latest, key);
	weft_list_init(&recorder->server.clients);
	rc = subscribe(recorder, pattern, &full); /* first, so that publishers wait during a long recovery */
	if (rc == 0) {
		recorder->server.log = &recorder->log;
		rc = weft__recording_open(&recorder->log, dir, recover_block, recorder);
	}
	if (rc < 0)
		free_recorder(recorder);
	else
		*out = recorder;
	return rc;
}

uint64_t weft_recorder_id(const struct weft_recorder *recorder)
{
	return recorder->log.id;
}

int weft_recorder_close(struct weft_recorder **recorder_ptr)
{
	struct weft_recorder *recorder = *recorder_ptr;
	char why[512] = "";
	int rc;

	*recorder_ptr = NULL;
	if (!recorder)
		return 0;
	(void)receive(recorder, 0);
	rc = recorder->batch.len_bytes ? write_batch(recorder, &(struct recording_block){0}) : 0;
	if (rc < 0)
		snprintf(why, sizeof why, "%s", weft_last_error());
	weft_problem_clear("recorder", recorder->log.dir.path);
	free_recorder(recorder);
	return rc < 0 ? weft_set_error(-rc, "the last messages are not recorded: %s", why) : 0;
}
