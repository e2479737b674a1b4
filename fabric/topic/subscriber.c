/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Subscribers.
 */
#include "topic/connection.h"
#include "topic/run.h"
#include "topic/session.h"
#include "topic/sync.h"

#include <stdio.h>
#include <weft/opts.h>
#include <weft_internal/replay_topics.h>

#define SUBSCRIBERS_MAX 4096u
#define MESSAGES_PER_TURN 256u
/* A blocking open waits this long at most for publishers to learn of it. Only a stopped process takes longer. */
#define ANNOUNCE_NS UINT64_C(200000000)
#define UNACKED_READER(at) WEFT_CONTAINER_OF(at, struct topic_reader, in_unacked)

_Static_assert(sizeof((struct topic_reader *)0)->positions == SUBSCRIBER_POSITIONS_MAX * sizeof(uint64_t), "one each");

void weft_subscriber_opts_init(struct weft_subscriber_opts *opts, size_t size)
{
	const struct weft_subscriber_opts defaults = {.depth = WEFT_TOPIC_HISTORY_MAX};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

static int check(const struct weft_topics *topics, const char *pattern, const struct weft_subscriber_opts *opts)
{
	if ((unsigned int)opts->policy > WEFT_TOPIC_LATEST)
		return weft_set_error(WEFT_EINVAL, "policy %d is not a weft_topic_policy", (int)opts->policy);
	if (!opts->depth || opts->depth > WEFT_TOPIC_HISTORY_MAX || opts->history > WEFT_TOPIC_HISTORY_MAX)
		return weft_set_error(WEFT_EINVAL, "depth %u, history %u: the limit is %d, and depth is at least 1",
				      opts->depth, opts->history, WEFT_TOPIC_HISTORY_MAX);
	if (opts->recording && (!opts->manual_ack || opts->policy != WEFT_TOPIC_BLOCK))
		return weft_set_error(WEFT_EINVAL, "a recording's subscriber needs manual_ack and WEFT_TOPIC_BLOCK");
	if (opts->on_message && (!topics || topics->own_node))
		return weft_set_error(WEFT_EINVAL, "on_message needs a session on a worker; use weft_subscriber_next");
	return weft__topic_check(pattern, true);
}

static bool is_announced(const void *argument)
{
	const struct topic_endpoint *endpoint = argument;

	return !endpoint->undiscovered_count && !endpoint->core.is_interest_stale && !endpoint->core.is_interest_due;
}

static int subscriber_open(struct weft_topics *topics, const char *pattern, const struct weft_subscriber_opts *opts,
			   struct weft_subscriber **out)
{
	const char *labels[] = {weft_node_name(topics->endpoint.node), pattern, NULL};
	bool is_first_of_turn = !topics->endpoint.core.is_interest_stale;
	struct weft_subscriber *subscriber;

	if (topics->subscriber_count == SUBSCRIBERS_MAX)
		return weft_set_error(WEFT_ENOSPC, "topic \"%s\": a session has at most %u subscribers; use wildcards",
				      pattern, SUBSCRIBERS_MAX);
	subscriber = calloc(1, sizeof *subscriber);
	if (!subscriber)
		return weft_set_error(WEFT_ENOMEM, "no memory for topic \"%s\"", pattern);
	subscriber->topics = topics;
	subscriber->opts = *opts;
	subscriber->subscription.history = opts->history;
	subscriber->subscription.has_manual_ack = opts->manual_ack && opts->policy == WEFT_TOPIC_BLOCK;
	subscriber->subscription.is_required = opts->required && opts->policy == WEFT_TOPIC_BLOCK;
	subscriber->subscription.recording = weft__recording_hash(opts->recording);
	subscriber->subscription.copies = opts->recording && weft__is_replicated_name(opts->recording);
	subscriber->subscription.recorder = opts->recorder;
	subscriber->subscription.is_in_place = opts->in_place;
	if (opts->policy != WEFT_TOPIC_BLOCK)
		subscriber->subscription.depth = opts->policy == WEFT_TOPIC_LATEST ? 1 : opts->depth;
	memcpy(subscriber->subscription.pattern, pattern, strlen(pattern) + 1);
	weft_worker_renew_now(topics->endpoint.worker);
	if (!weft__topic_subscribe(topic_endpoint_core(&topics->endpoint), &subscriber->subscription)) {
		free(subscriber);
		return weft_set_error(WEFT_ENOMEM, "no memory for topic \"%s\"", pattern);
	}
	weft__topic_snapshot_close(&topics->endpoint); /* it lacks this pattern until the next poll writes it again */
	subscriber->metrics = weft__metrics_open(WEFT__GROUP_SUBSCRIBER, sizeof subscriber->unused, labels,
						 &subscriber->unused);
	subscriber->subscription.lag = &subscriber->metrics->lag;
	topics->subscriber_count++;
	if (topics->own_node)
		(void)weft__topic_wait(topics, ANNOUNCE_NS, is_announced, &topics->endpoint);
	else if (is_first_of_turn) /* further ones share a frame */
		weft__topic_announce_now(&topics->endpoint);
	*out = subscriber;
	return 0;
}

int weft_subscriber_open(struct weft_topics *topics, const char *pattern, const struct weft_subscriber_opts *opts,
			 struct weft_subscriber **out)
{
	struct weft_subscriber_opts full;
	bool owns_session = !topics;
	int rc = WEFT_OPTS_TAKE(weft_subscriber_opts, &full, opts);

	if (rc == 0)
		rc = check(topics, pattern, &full);
	if (rc == 0 && owns_session)
		rc = weft_topics_open(NULL, NULL, NULL, &topics);
	if (rc < 0)
		return rc;
	rc = weft__topic_enter_checked(topics) ?: topic_leave(topics, subscriber_open(topics, pattern, &full, out));
	if (rc == 0)
		(*out)->owns_session = owns_session;
	else if (owns_session)
		weft_topics_close(&topics);
	return rc;
}

static bool has_synced(const void *argument)
{
	const struct topic_subscription *subscription = argument;

	return !subscription->sync || subscription->sync->state == TOPIC_SYNC_FINISHED;
}

static int explain_failure(const struct weft_subscriber *subscriber, struct topic_blocker blocker)
{
	char who[32] = "weftd";

	/* The protocol does not know a session that has never answered. */
	WEFT_LIST_FOR_EACH(at, &subscriber->topics->endpoint.connections)
		if (CONNECTION(at)->is_unanswered && CONNECTION(at)->slot != TOPIC_BRIDGE_SLOT)
			blocker = (struct topic_blocker){.pid = (uint32_t)CONNECTION(at)->pid};
	if (blocker.pid)
		snprintf(who, sizeof who, "process %u", blocker.pid);
	return weft_set_error(
		WEFT_EUNREACHABLE,
		"subscribing to \"%s\": %s on %s has not confirmed it, and may be stopped, unreachable or "
		"older than version 0.5.0",
		subscriber->subscription.pattern, who, *blocker.host ? blocker.host : "this host");
}

static int subscriber_sync(struct weft_subscriber *subscriber, uint64_t deadline_ns)
{
	struct topic_subscription *subscription = &subscriber->subscription;
	struct weft_topics *topics = subscriber->topics;
	int rc;

	do { /* a call from a callback may take the failure meanwhile */
		uint64_t timeout_ns = weft__topic_timeout(topics, deadline_ns);

		if (!weft__topic_sync_begin(topic_endpoint_core(&topics->endpoint), subscription))
			return weft_set_error(WEFT_ENOMEM, "no memory for topic \"%s\"", subscription->pattern);
		rc = weft__topic_wait(topics, timeout_ns, has_synced, subscription);
	} while (rc == 0 && !subscription->sync && !subscriber->is_closed);
	if (subscriber->is_closed)
		return weft_set_error_static(WEFT_ECANCELED, "a callback has closed the subscriber");
	if (rc == -WEFT_ETIMEDOUT)
		return weft_set_error_static(WEFT_ETIMEDOUT, "the subscription has not taken effect in time");
	if (rc < 0 || subscription->sync->result == TOPIC_SYNC_OK)
		return rc;
	if (subscription->sync->result == TOPIC_SYNC_DENIED)
		rc = weft_set_error(WEFT_EACCES, "subscribing to \"%s\": " TOPIC_DENIED_TEXT, subscription->pattern);
	else
		rc = explain_failure(subscriber, subscription->sync->blocker);
	weft__topic_sync_cancel(subscription); /* so that the next call asks again */
	return rc;
}

int weft_subscriber_sync(struct weft_subscriber *subscriber, uint64_t deadline_ns)
{
	struct weft_topics *topics = subscriber->topics;
	int rc = weft__topic_enter_checked(topics);

	if (rc < 0)
		return rc;
	subscriber->sync_calls++;
	rc = subscriber_sync(subscriber, deadline_ns);
	if (--subscriber->sync_calls == 0 && subscriber->is_closed)
		free(subscriber);
	return topic_leave(topics, rc);
}

void weft__topic_subscriber_free(struct weft_subscriber *subscriber)
{
	struct weft_topics *topics = subscriber->topics;

	if (topics->delivering == subscriber)
		topics->delivering = NULL;
	topics->subscriber_count--;
	weft__topic_unsubscribe(&topics->endpoint.core, &subscriber->subscription);
	weft__metrics_close(subscriber->metrics);
	subscriber->is_closed = true;
	if (!subscriber->sync_calls)
		free(subscriber);
}

void weft_subscriber_close(struct weft_subscriber **subscriber_ptr)
{
	struct weft_subscriber *subscriber = *subscriber_ptr;
	struct weft_topics *topics = subscriber ? subscriber->topics : NULL;

	*subscriber_ptr = NULL;
	if (!topics || weft_worker_forked(topics->endpoint.worker))
		return;
	if (subscriber->owns_session) {
		weft_topics_close(&topics);
		return;
	}
	topic_enter(topics);
	weft__topic_subscriber_free(subscriber);
	topic_leave(topics, 0);
}

/* Records the span of a message that has a trace context. It covers on_message, if the subscriber has one. */
static __attribute__((noinline)) void receive_traced(struct weft_subscriber *subscriber)
{
	struct topic_subscription *subscription = &subscriber->subscription;
	struct weft_trace_context outer;
	struct weft_span span;

	weft__span_begin(&span, &subscription->trace, WEFT_SPAN_CONSUMER, "receive", subscription->topic, NULL);
	subscription->trace = span.context;
	if (subscriber->opts.on_message) {
		weft_trace_current(&outer);
		weft_trace_set_current(&span.context);
		subscriber->opts.on_message(&subscription->message, subscriber->opts.user);
		weft_trace_set_current(&outer);
	}
	weft__span_finish(&span, 0);
}

static const struct weft_topic_message *take_counted(struct weft_subscriber *subscriber)
{
	const struct weft_topic_message *message = weft__topic_take(&subscriber->topics->endpoint.core,
								    &subscriber->subscription);

	if (message && message->missed) {
		subscriber->metrics->missed += message->missed == WEFT_TOPIC_MISSED_UNKNOWN ? 1 : message->missed;
	} else if (message) {
		subscriber->metrics->messages++;
		subscriber->metrics->bytes += message->len_bytes;
	}
	return message;
}

/* Delivers the rest of the last message's block, which it holds because a callback may change the queue. Returns how many. */
static unsigned int deliver_run(struct weft_subscriber *subscriber, unsigned int count_max)
{
	struct topic_subscription *subscription = &subscriber->subscription;
	struct weft_topics *topics = subscriber->topics;
	struct topic_storage storage;
	unsigned int count = 0;
	struct topic_run run;

	if (!topic_run_find(&topics->endpoint.core, subscription, &run))
		return 0;
	storage = topic_storage_share(run.block.storage);
	for (; count < count_max && topics->delivering && topic_run_next(subscription, &run); count++) {
		if (!subscription->is_in_place)
			topic_align_message(subscription);
		subscriber->metrics->messages++;
		subscriber->metrics->bytes += subscription->message.len_bytes;
		subscriber->opts.on_message(&subscription->message, subscriber->opts.user);
	}
	weft__topic_storage_release(&storage);
	return count;
}

unsigned int weft__topic_subscribers_notify(struct weft_topics *topics)
{
	struct topic_core *core = &topics->endpoint.core;
	unsigned int count = 0;
	struct weft_list *link;

	while (count < MESSAGES_PER_TURN && (link = weft_list_pop_front(&core->ready))) {
		struct weft_subscriber *subscriber = WEFT_CONTAINER_OF(link, struct weft_subscriber,
								       subscription.in_ready);
		const struct weft_topic_message *message;

		topics->delivering = subscriber->opts.on_message ? subscriber : NULL;
		if (!topics->delivering && subscriber->opts.on_readable) {
			subscriber->opts.on_readable(subscriber, subscriber->opts.user);
			count++;
		}
		while (topics->delivering && (message = take_counted(subscriber))) {
			if (message->trace)
				receive_traced(subscriber);
			else
				subscriber->opts.on_message(message, subscriber->opts.user);
			if (++count < MESSAGES_PER_TURN && topics->delivering)
				count += deliver_run(subscriber, MESSAGES_PER_TURN - count);
			if (count == MESSAGES_PER_TURN && topics->delivering) {
				topic_enlist(&core->ready, &subscriber->subscription.in_ready);
				break;
			}
		}
	}
	topics->delivering = NULL;
	return count;
}

struct taking {
	struct weft_subscriber *const *subscribers;
	unsigned int count;
	unsigned int *index; /* where to look first, and where something was found */
	const struct weft_topic_message **out;
};

static bool take(const void *argument)
{
	const struct taking *taking = argument;

	for (unsigned int left = taking->count; left; left--) {
		struct weft_subscriber *subscriber = taking->subscribers[*taking->index];

		*taking->out = take_counted(subscriber);
		if (*taking->out || subscriber->subscription.is_denial_due)
			return true;
		if (++*taking->index == taking->count)
			*taking->index = 0;
	}
	return false;
}

static int next(struct weft_subscriber *const *subscribers, unsigned int count, uint64_t timeout_ns,
		unsigned int *index, const struct weft_topic_message **out)
{
	const struct weft_topic_message *message = NULL;
	struct weft_subscriber *subscriber;
	int rc;

	for (unsigned int i = 0; i < count; i++)
		if (subscribers[i]->opts.on_message)
			return weft_set_error_static(WEFT_EINVAL, "this subscriber's messages go to its on_message");
	rc = weft__topic_wait(subscribers[0]->topics, timeout_ns, take,
			      &(struct taking){subscribers, count, index, &message});
	subscriber = subscribers[*index];
	if (message) {
		if (message->trace)
			receive_traced(subscriber);
		*out = message;
	} else if (rc == -WEFT_ETIMEDOUT) {
		weft_set_error_static(WEFT_ETIMEDOUT, "no message came in time");
	} else if (rc == 0) {
		subscriber->subscription.is_denial_due = false;
		rc = weft_set_error(WEFT_EACCES, "subscribing to \"%s\": " TOPIC_DENIED_TEXT,
				    subscriber->subscription.pattern);
	}
	return rc;
}

int weft_subscriber_next(struct weft_subscriber *subscriber, uint64_t timeout_ns, const struct weft_topic_message **out)
{
	topic_enter(subscriber->topics);
	return topic_leave(subscriber->topics, next(&subscriber, 1, timeout_ns, &(unsigned int){0}, out));
}

int weft_subscriber_next_until(struct weft_subscriber *subscriber, uint64_t deadline_ns,
			       const struct weft_topic_message **out)
{
	struct weft_topics *topics = subscriber->topics;

	topic_enter(topics);
	return topic_leave(topics,
			   next(&subscriber, 1, weft__topic_timeout(topics, deadline_ns), &(unsigned int){0}, out));
}

int weft_subscriber_next_any(struct weft_subscriber *const *subscribers, unsigned int count, uint64_t deadline_ns,
			     unsigned int *index, const struct weft_topic_message **out)
{
	struct weft_topics *topics = count ? subscribers[0]->topics : NULL;
	unsigned int found;
	int rc;

	for (unsigned int i = 1; i < count; i++)
		topics = subscribers[i]->topics == topics ? topics : NULL;
	if (!topics)
		return weft_set_error_static(WEFT_EINVAL, "give at least one subscriber, and all of one session");
	topic_enter(topics);
	found = topics->turn % count;
	rc = next(subscribers, count, weft__topic_timeout(topics, deadline_ns), &found, out);
	if (rc == 0 || rc == -WEFT_EACCES) {
		*index = found;
		topics->turn = found + 1;
	}
	return topic_leave(topics, rc);
}

int weft_subscriber_keep(struct weft_subscriber *subscriber, struct weft_loan **out)
{
	const struct topic_subscription *subscription = &subscriber->subscription;

	if (subscriber->topics->own_node || !subscription->storage.loan ||
	    subscription->message.len_bytes <= TOPIC_SMALL_MAX_BYTES)
		return weft_set_error_static(WEFT_ENOTSUP, "this message is in no loan");
	*out = topic_storage_share(subscription->storage).loan;
	return 0;
}

static void acknowledge(struct weft_subscriber *subscriber, struct topic_reader *reader, uint64_t end)
{
	if (reader->acked != end)
		topic_touch(&subscriber->topics->endpoint.core, reader->stream);
	reader->acked = end;
	/* A run does not enlist the last message's reader again. */
	if (end == reader->cursor && reader->stream->id != subscriber->subscription.message.publisher)
		weft_list_remove(&reader->in_unacked);
}

void weft_subscriber_ack(struct weft_subscriber *subscriber)
{
	topic_enter(subscriber->topics);
	WEFT_LIST_FOR_EACH(at, &subscriber->subscription.unacked)
		acknowledge(subscriber, UNACKED_READER(at), UNACKED_READER(at)->cursor);
	topic_leave(subscriber->topics, 0);
}

void weft__subscriber_save_position(struct weft_subscriber *subscriber, unsigned int index)
{
	WEFT_ASSERT(index < SUBSCRIBER_POSITIONS_MAX);
	topic_enter(subscriber->topics);
	WEFT_LIST_FOR_EACH(at, &subscriber->subscription.unacked)
		UNACKED_READER(at)->positions[index] = UNACKED_READER(at)->cursor;
	topic_leave(subscriber->topics, 0);
}

/* A reader that was not listed when the position was saved has an older value there, which is acknowledged already. */
void weft__subscriber_ack_position(struct weft_subscriber *subscriber, unsigned int index)
{
	WEFT_ASSERT(index < SUBSCRIBER_POSITIONS_MAX);
	topic_enter(subscriber->topics);
	WEFT_LIST_FOR_EACH(at, &subscriber->subscription.unacked) {
		struct topic_reader *reader = UNACKED_READER(at);

		acknowledge(subscriber, reader, topic_max(reader->acked, reader->positions[index]));
	}
	topic_leave(subscriber->topics, 0);
}

void weft__subscriber_set_replicas(struct weft_subscriber *subscriber, unsigned int copies, unsigned int replicas)
{
	struct topic_subscription *subscription = &subscriber->subscription;
	struct topic_core *core = &subscriber->topics->endpoint.core;

	if (copies == subscription->copies && replicas == subscription->replicas)
		return;
	topic_enter(subscriber->topics);
	subscription->copies = copies;
	subscription->replicas = replicas;
	WEFT_LIST_FOR_EACH(at, &subscription->readers) {
		struct topic_reader *reader = WEFT_CONTAINER_OF(at, struct topic_reader, in_subscription);

		reader->subscribers = replicas;
		topic_touch(core, reader->stream);
	}
	topic_leave(subscriber->topics, 0);
}

uint64_t weft__topics_id(const struct weft_topics *topics)
{
	return topics->endpoint.core.session_id;
}

bool weft__topics_recordings(struct weft_topics *topics,
			     void (*each)(const struct weft_recording *recording, void *user), void *user)
{
	const struct topic_recordings *list;

	topic_enter(topics);
	list = topics->endpoint.core.recordings;
	for (unsigned int i = 0; list && i < list->count; i++)
		each(&(struct weft_recording){list->items[i].name, list->items[i].pattern, list->items[i].copies},
		     user);
	return topic_leave(topics, list && list->source == TOPIC_FROM_WEFTD);
}
