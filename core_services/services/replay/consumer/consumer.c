/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Connects the state machine of assignment.h to the store and to a replay.
 */
#include "replay/consumer/assignment.h"
#include "replay/consumer/store.h"
#include "replay/replay.h"
#include "replay/selection.h"

#include <sys/param.h>
#include <weft/log.h>
#include <weft/opts.h>
#include <weft/registry.h>

#define PARTITIONS_DEFAULT 16u
#define SESSION_DEFAULT_NS (30 * REPLAY_SECOND_NS)
#define SESSION_MAX_NS (86400 * REPLAY_SECOND_NS)
#define STORE_NS (5 * REPLAY_SECOND_NS) /* for one change */
#define POLL_NS (REPLAY_SECOND_NS / 20) /* the store cannot wake a consumer that waits for messages */
#define COMMIT_POLL_NS (REPLAY_SECOND_NS / 500)

struct weft_consumer {
	struct weft_control *control;
	struct weft_topics *topics;
	struct weft_config_keeper *keeper;
	uint64_t lease, session_timeout_ns;
	uint64_t poll_ns; /* when the store is next read */
	bool is_current;  /* the last read has succeeded, and shows it as a member */
	bool is_committing, is_closing, has_other_cluster;
	int error; /* of a transaction, until a call returns it */
	char why[512];

	struct weft_replay *replay;            /* NULL without partitions to read */
	const struct weft_topic_message *held; /* taken from the replay, and due after `report` */
	const struct weft_topic_message *last; /* that can be rejected */
	uint64_t last_ns;                      /* when it was taken, up to POLL_NS too early */
	struct weft_topic_message report;
	struct consumer_assignment member;
	struct consumer_partition changes[CONSUMER_PARTITIONS_MAX];
	struct consumer_txn txn;
};

void weft_consumer_opts_init(struct weft_consumer_opts *opts, size_t size)
{
	const struct weft_consumer_opts defaults = {0};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

/* ---- the store ---- */

static bool is_transient(int rc)
{
	return rc == -WEFT_ETIMEDOUT || rc == -WEFT_ESTALE || rc == -WEFT_EAGAIN || rc == -WEFT_EEXPIRED ||
	       rc == -WEFT_ECONFLICT || rc == -WEFT_EBUSY;
}

/* Each membership has a new token, so it never inherits a partition from an earlier one. */
static int join(struct weft_consumer *consumer, uint64_t deadline_ns)
{
	const struct consumer_group *group = &consumer->member.group;
	struct weft_control *control = consumer->control;
	char path[CONSUMER_PATH_BYTES];
	struct weft_config_op op = {WEFT_CONFIG_SET, path, .value = weft_value_boolean(true)};
	struct weft_register_opts opts;
	struct weft_instance instance;
	int rc = consumer->member.token ? weft_registry_unregister(control, group->registry_name, deadline_ns) : 0;

	weft_config_keeper_close(&consumer->keeper);
	weft_register_opts_init(&opts, sizeof opts);
	opts.peer = "";
	opts.new_instance = true;
	rc = rc ?: weft_registry_register(control, group->registry_name, &opts, deadline_ns, &instance);
	if (rc != 0)
		return rc;
	consumer->member.token = instance.token;
	snprintf(path, sizeof path, CONSUMER_MEMBER_PATH, instance.token);
	/* Up to a third of a lease passes before it is renewed. */
	rc = weft_config_lease_grant(control, consumer->session_timeout_ns / 2 * 3, deadline_ns, &consumer->lease);
	rc = rc ?: weft_config_lease_keep(control, consumer->lease, NULL, NULL, &consumer->keeper);
	op.lease = consumer->lease;
	return rc
		       ?: weft_config_commit(control, &(struct weft_config_txn){group->ns, NULL, 0, &op, 1, 0},
					     deadline_ns, NULL);
}

static void on_committed(int status, const struct weft_config_result *result, void *user)
{
	struct weft_consumer *consumer = user;

	(void)result;
	consumer->is_committing = false;
	if (status < 0 && !is_transient(status)) {
		consumer->error = status;
		snprintf(consumer->why, sizeof consumer->why, "%s", weft_last_error());
	}
}

static int propose(struct weft_consumer *consumer)
{
	uint64_t changed = weft__assignment_propose(&consumer->member, replay_now(), consumer->changes);
	int rc;

	if (!changed)
		return 0;
	weft__consumer_txn_init(&consumer->txn, &consumer->member.group, consumer->changes, changed);
	rc = weft_config_commit_async(consumer->control, &consumer->txn.txn, replay_now() + STORE_NS, on_committed,
				      consumer);
	consumer->is_committing = rc == 0;
	weft_worker_turn(weft_control_worker(consumer->control), 0); /* the next call may be far off */
	return rc;
}

static int follow_group(struct weft_consumer *consumer)
{
	struct consumer_assignment *member = &consumer->member;

	weft__assignment_update(member, replay_now());
	consumer->is_current = consumer_is_member(&member->group, member->token);
	if (consumer->is_current)
		return consumer->is_committing ? 0 : propose(consumer);
	if (consumer->is_closing)
		return 0;
	weft_log(WEFT_LOG_WARN, "fallback", "this member of %s was silent or cut off for too long, and joins again",
		 member->group.ns);
	return join(consumer, replay_now() + STORE_NS);
}

/* Waits until wake_ns at most. */
static int poll_store(struct weft_consumer *consumer, uint64_t wake_ns)
{
	struct weft_worker *worker = weft_control_worker(consumer->control);
	int rc;

	weft_worker_take(worker);
	weft_worker_renew_now(worker);
	weft_worker_turn(worker, wake_ns);
	consumer->is_current = false;
	if (consumer->has_other_cluster)
		return weft_set_error(WEFT_EUNREACHABLE,
				      "the cluster was restored or founded again: restart the consumer");
	rc = consumer->error ? weft_set_error(-consumer->error, "%s", consumer->why) : 0;
	consumer->error = 0;
	rc = rc ?: weft__consumer_group_refresh(consumer->control, &consumer->member.group) ?: follow_group(consumer);
	consumer->poll_ns = replay_now() + (consumer->is_committing ? COMMIT_POLL_NS : POLL_NS);
	return is_transient(rc) ? 0 : rc;
}

int weft_consumer_commit(struct weft_consumer *consumer, uint64_t deadline_ns)
{
	struct consumer_assignment *member = &consumer->member;

	for (uint64_t wake_ns = 0;; wake_ns = MIN(deadline_ns, consumer->poll_ns)) {
		int rc;

		if (deadline_ns)
			member->commit_ns = 0;
		rc = poll_store(consumer, wake_ns);
		if (rc < 0)
			return rc;
		if (member->was_fenced) {
			member->was_fenced = false;
			return weft_set_error(
				WEFT_EEXPIRED,
				"a partition was taken from this member, so its last messages may be handled again");
		}
		if (weft__assignment_is_committed(member))
			return 0;
		if (replay_now() >= deadline_ns)
			return weft_set_error_static(
				WEFT_ETIMEDOUT,
				"the group's positions were not stored in time, so messages may be handled again");
	}
}

/* ---- messages ---- */

static int seek(struct weft_consumer *consumer)
{
	struct consumer_assignment *member = &consumer->member;
	const struct consumer_position start = weft__assignment_seek(member);
	const struct replay_scope scope = {member->group.recording,
					   start,
					   {member->group.partition_count, member->reading}};
	int rc;

	consumer->held = NULL;
	weft_replay_close(&consumer->replay);
	rc = member->reading
		     ? weft__replay_open(consumer->topics, member->group.pattern, NULL, &scope, &consumer->replay)
		     : 0;
	member->needs_seek = rc < 0;
	return rc;
}

static unsigned int partition_of(const struct weft_consumer *consumer, const struct weft_topic_message *message)
{
	return replay_partition_of(message->topic, consumer->member.group.partition_count);
}

/* -WEFT_EAGAIN: the replay's next message is not for this member. */
static int take(struct weft_consumer *consumer, uint64_t deadline_ns, const struct weft_topic_message **out)
{
	struct consumer_assignment *member = &consumer->member;
	int rc = consumer->held ? 0 : weft_replay_next(consumer->replay, deadline_ns, &consumer->held);
	const struct weft_topic_message *message = consumer->held;
	const struct consumer_position end = message ? weft__replay_message_end(consumer->replay)
						     : weft__replay_position(consumer->replay);

	if (!message && (rc != -WEFT_ETIMEDOUT || !end.log))
		return rc;
	if (weft__assignment_enter_log(member, end.log)) {
		consumer->report = (struct weft_topic_message){.topic = member->group.pattern,
							       .sequence = WEFT_REPLAY_LOSS_REPLACED,
							       .missed = WEFT_TOPIC_MISSED_UNKNOWN};
		*out = &consumer->report;
		return 0;
	}
	consumer->held = NULL;
	if (!message) {
		weft__assignment_advance(member, end);
		return rc;
	}
	if (message->publisher ? !weft__assignment_take(member, partition_of(consumer, message), end)
			       : message->sequence == WEFT_REPLAY_LOSS_REPLACED)
		return -WEFT_EAGAIN;
	if (!message->publisher)
		weft__assignment_take_report(member, end);
	consumer->last = message->missed ? NULL : message;
	*out = message;
	return 0;
}

int weft_consumer_next(struct weft_consumer *consumer, uint64_t deadline_ns, const struct weft_topic_message **out)
{
	consumer->last = NULL;
	for (;;) {
		uint64_t now_ns = replay_now();
		int rc = now_ns >= consumer->poll_ns ? poll_store(consumer, 0) : 0;
		uint64_t wake_ns = MIN(deadline_ns, consumer->poll_ns);

		consumer->last_ns = now_ns;
		if (rc < 0 || (consumer->member.needs_seek && (rc = seek(consumer)) < 0))
			return rc;
		/* A member that cannot read the store may have been replaced, so it delivers nothing. */
		if (consumer->is_current && consumer->replay)
			rc = take(consumer, wake_ns, out);
		else
			rc = poll_store(consumer, wake_ns) ?: -WEFT_ETIMEDOUT;
		if (rc != -WEFT_ETIMEDOUT && rc != -WEFT_EAGAIN)
			return rc;
		if (rc == -WEFT_ETIMEDOUT && replay_now() >= deadline_ns)
			return weft_set_error_static(
				WEFT_ETIMEDOUT, consumer->is_current
							? "no message came in time"
							: "the group cannot be read from the store: see `weft status`");
	}
}

void weft_consumer_ack(struct weft_consumer *consumer)
{
	consumer->last = NULL;
	weft__assignment_ack(&consumer->member);
}

bool weft__consumer_has_unacked(const struct weft_consumer *consumer)
{
	return consumer->member.unacked != 0;
}

int weft_consumer_reject(struct weft_consumer *consumer)
{
	const struct weft_topic_message *message = consumer->last;
	struct consumer_failure failure;

	if (!message)
		return weft_set_error_static(
			WEFT_EINVAL, "only the last message can be rejected, once and before it is acknowledged");
	failure = (struct consumer_failure){.end = weft__replay_message_end(consumer->replay),
					    .publisher = message->publisher,
					    .sequence = message->sequence};
	snprintf(failure.topic, sizeof failure.topic, "%s", message->topic);
	weft__assignment_reject(&consumer->member, partition_of(consumer, message), &failure, consumer->last_ns,
				replay_now());
	consumer->last = NULL;
	return 0;
}

/* ---- opening and closing ---- */

static void on_event(struct weft_control *control, enum weft_control_event event, void *user)
{
	(void)control;
	((struct weft_consumer *)user)->has_other_cluster |= event == WEFT_CONTROL_OTHER_CLUSTER;
}

static int connect_to_weftd(struct weft_consumer *consumer, const struct weft_consumer_opts *opts, uint64_t deadline_ns)
{
	struct weft_control_opts control;
	struct weft_topics_opts topics;

	weft_control_opts_init(&control, sizeof control);
	weft_topics_opts_init(&topics, sizeof topics);
	topics.cluster = control.cluster = opts->cluster;
	topics.member = control.member = opts->member;
	topics.linger_ns = 1; /* closing a replay must not wait for a recorder */
	control.sleeps_at_once = true;
	control.on_event = on_event;
	control.user = consumer;
	return weft_control_open(&control, deadline_ns, &consumer->control)
		       ?: weft_topics_open(NULL, NULL, &topics, &consumer->topics);
}

static int create_group(struct weft_consumer *consumer, const char *pattern, const struct weft_consumer_opts *opts,
			uint64_t deadline_ns)
{
	struct consumer_group *group = &consumer->member.group;
	struct consumer_position start = {0};
	int rc;

	stpcpy(group->pattern, pattern);
	group->partition_count = opts->partitions ?: PARTITIONS_DEFAULT;
	while ((rc = weft__selection_find(consumer->topics, pattern, opts->recording, &group->recording,
					  group->recording_name)) == -WEFT_EAGAIN) {
		if (replay_now() >= deadline_ns)
			return weft_set_error(WEFT_ETIMEDOUT,
					      "weftd has not listed its recordings in time: see `weft status`");
		weft_worker_turn(weft_control_worker(consumer->control), replay_now() + POLL_NS);
	}
	rc = rc ?: weft__consumer_group_locate(consumer->topics, group, opts->since_ns, deadline_ns, &start, NULL);
	rc = rc ?: weft__consumer_group_reset(consumer->control, group, start, deadline_ns);
	return rc == -WEFT_ECONFLICT ? 0 : rc; /* another member was first */
}

static int open_group(struct weft_consumer *consumer, const char *name, const char *pattern,
		      const struct weft_consumer_opts *opts, uint64_t deadline_ns)
{
	struct consumer_group *group = &consumer->member.group;
	int rc = weft__consumer_group_load(consumer->control, name, deadline_ns, group);

	if (rc == -WEFT_ENOENT && !group->revision)
		rc = create_group(consumer, pattern, opts, deadline_ns)
			     ?: weft__consumer_group_load(consumer->control, name, deadline_ns, group);
	if (rc == 0 &&
	    (strcmp(pattern, group->pattern) != 0 || (opts->partitions && opts->partitions != group->partition_count) ||
	     (opts->recording && weft__recording_hash(opts->recording) != group->recording)))
		return weft_set_error(
			WEFT_ECONFLICT,
			"the consumer group \"%s\" reads %s from the recording %s in %u partitions: use those, or another name",
			name, group->pattern, group->recording_name, group->partition_count);
	return rc ?: join(consumer, deadline_ns);
}

/* Returns rc, and keeps its last error. */
static int free_consumer(struct weft_consumer *consumer, int rc)
{
	char why[512];

	snprintf(why, sizeof why, "%s", weft_last_error());
	weft_replay_close(&consumer->replay);
	weft_config_keeper_close(&consumer->keeper);
	if (consumer->is_current) /* otherwise it expires */
		(void)weft_config_lease_revoke(consumer->control, consumer->lease, replay_now() + REPLAY_SECOND_NS);
	weft_topics_close(&consumer->topics);
	weft_control_close(&consumer->control);
	free(consumer);
	return rc < 0 ? weft_set_error(-rc, "%s", why) : 0;
}

int weft_consumer_open(const char *group, const char *pattern, const struct weft_consumer_opts *opts,
		       uint64_t deadline_ns, struct weft_consumer **out)
{
	struct weft_consumer_opts full;
	struct weft_consumer *consumer;
	int rc = WEFT_OPTS_TAKE(weft_consumer_opts, &full, opts) ?: weft__replay_check_pattern(pattern);

	if (rc < 0)
		return rc;
	full.session_timeout_ns = full.session_timeout_ns ?: SESSION_DEFAULT_NS;
	if (full.partitions > CONSUMER_PARTITIONS_MAX || full.session_timeout_ns < REPLAY_SECOND_NS ||
	    full.session_timeout_ns > SESSION_MAX_NS)
		return weft_set_error(WEFT_EINVAL,
				      "a group has at most %u partitions, and a session timeout is 1 s to a day",
				      CONSUMER_PARTITIONS_MAX);
	consumer = calloc(1, sizeof *consumer);
	if (!consumer)
		return weft__replay_no_memory();
	consumer->session_timeout_ns = full.session_timeout_ns;
	rc = connect_to_weftd(consumer, &full, deadline_ns) ?: open_group(consumer, group, pattern, &full, deadline_ns);
	if (rc < 0)
		return free_consumer(consumer, rc);
	*out = consumer;
	return 0;
}

int weft_consumer_close(struct weft_consumer **consumer_ptr)
{
	struct weft_consumer *consumer = *consumer_ptr;

	*consumer_ptr = NULL;
	if (!consumer || weft_worker_forked(weft_control_worker(consumer->control)))
		return 0;
	consumer->is_closing = true;
	consumer->member.was_fenced = false; /* an earlier loss says nothing about this commit */
	return free_consumer(consumer, weft_consumer_commit(consumer, replay_now() + STORE_NS));
}
