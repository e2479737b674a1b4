/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Publishers.
 */
#include "topic/connection.h"
#include "topic/session.h"

#include <weft/opts.h>

#define MEMORY_RETRY_NS UINT64_C(200000)

#define CHILD(at) WEFT_CONTAINER_OF(at, struct weft_publisher, link)

void weft_publisher_opts_init(struct weft_publisher_opts *opts, size_t size)
{
	const struct weft_publisher_opts defaults = {0};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

static int publisher_open(struct weft_topics *topics, const char *topic, const struct weft_publisher_opts *opts,
			  const struct weft_publisher *parent, struct weft_publisher **out)
{
	const char *labels[] = {weft_node_name(topics->endpoint.node), topic, NULL};
	struct weft_publisher *publisher = calloc(1, sizeof *publisher);
	int rc;

	if (!publisher)
		return weft_set_error(WEFT_ENOMEM, "no memory for topic \"%s\"", topic);
	weft__topic_discovery_refresh(&topics->endpoint);
	weft__topic_discovery_catch_up(&topics->endpoint, topic);
	rc = weft__topic_publisher_open(topic_endpoint_core(&topics->endpoint), topic, &publisher->stream);
	if (rc < 0) {
		free(publisher);
		return rc;
	}
	publisher->topics = topics;
	publisher->opts = *opts;
	weft__topic_producer_init(publisher, parent);
	publisher->stream->block_limit_ns = opts->block_limit_ns;
	publisher->stream->history = opts->history;
	publisher->stream->flags |= opts->high_priority ? TOPIC_OFFER_PRIORITY : 0;
	publisher->metrics = weft__metrics_open(WEFT__GROUP_PUBLISHER, sizeof publisher->unused, labels,
						&publisher->unused);
	publisher->stream->publish.metrics = publisher->metrics;
	publisher->stream->publish.publisher = publisher;
	weft_list_init(&publisher->in_blocked);
	weft_list_init(&publisher->children);
	weft_list_push_back(&topics->publishers, &publisher->link);
	*out = publisher;
	return 0;
}

int weft_publisher_open(struct weft_topics *topics, const char *topic, const struct weft_publisher_opts *opts,
			struct weft_publisher **out)
{
	struct weft_publisher_opts full;
	bool owns_session = !topics;
	int rc = WEFT_OPTS_TAKE(weft_publisher_opts, &full, opts);

	if (rc == 0)
		rc = weft__topic_check(topic, false) ?: weft__topic_producer_check(&full);
	if (rc == 0 && full.history > WEFT_TOPIC_HISTORY_MAX && full.history != WEFT_TOPIC_HISTORY_NONE)
		rc = weft_set_error(WEFT_EINVAL, "history %u: the limit is %d", full.history, WEFT_TOPIC_HISTORY_MAX);
	if (rc == 0 && owns_session)
		rc = weft_topics_open(NULL, NULL, NULL, &topics);
	if (rc < 0)
		return rc;
	rc = weft__topic_enter_checked(topics) ?: topic_leave(topics, publisher_open(topics, topic, &full, NULL, out));
	if (rc == 0)
		(*out)->owns_session = owns_session;
	else if (owns_session)
		weft_topics_close(&topics);
	return rc;
}

static bool is_delivered(const void *argument)
{
	const struct weft_publisher *publisher = argument;

	WEFT_LIST_FOR_EACH(at, &publisher->stream->readers)
		if (TOPIC_READER(at)->peer)
			return false;
	WEFT_LIST_FOR_EACH(at, &publisher->children)
		if (!is_delivered(CHILD(at)))
			return false;
	return !topic_is_awaited(&publisher->topics->endpoint.core, publisher->stream) &&
	       !topic_awaits_recorders(publisher->stream) && !topic_awaits_check(publisher->stream) &&
	       !topic_is_confirming(publisher->stream);
}

/* Sets the last error after a wait has timed out. */
static int timed_out(const struct weft_publisher *publisher, bool (*is_done)(const void *argument), const char *why)
{
	const struct topic_stream *stream = publisher->stream;

	WEFT_LIST_FOR_EACH(at, &publisher->children)
		if (is_done && !is_done(CHILD(at)))
			stream = CHILD(at)->stream;
	if (weft__topic_recording_explain(&publisher->topics->endpoint.core, stream))
		return -WEFT_ETIMEDOUT;
	return weft_set_error(WEFT_ETIMEDOUT, "topic \"%s\": a subscriber %s", stream->topic, why);
}

static int check_delivery(const struct topic_stream *stream, bool is_owed)
{
	if (topic_is_denied(stream) || stream->check == TOPIC_CHECK_DENIED)
		return weft_set_error(WEFT_EACCES, "publishing on \"%s\": " TOPIC_DENIED_TEXT, stream->topic);
	if (topic_is_unchecked(stream))
		return weft_set_error(
			WEFT_EUNREACHABLE,
			"topic \"%s\": no subscriber got the messages, and weftd does not answer whether it allows them: check weftd, and publish them again",
			stream->topic);
	if (topic_is_unconfirmed(stream))
		return weft_set_error(WEFT_EUNREACHABLE, "topic \"%s\": " TOPIC_UNCONFIRMED_TEXT, stream->topic);
	return is_owed ? weft_set_error(WEFT_EUNREACHABLE, "topic \"%s\": " TOPIC_UNDELIVERED_TEXT, stream->topic) : 0;
}

static void end(struct weft_publisher *publisher)
{
	weft__topic_discovery_refresh(&publisher->topics->endpoint);
	if (publisher->stream->end)
		return;
	weft__topic_check_begin(topic_endpoint_core(&publisher->topics->endpoint), publisher->stream);
	weft__topic_confirmation_begin(&publisher->topics->endpoint.core, publisher->stream);
	weft__topic_stream_end(topic_endpoint_core(&publisher->topics->endpoint), publisher->stream,
			       publisher->stream->next);
}

static int check_closed(struct weft_publisher *publisher)
{
	bool is_unreported = is_delivered(publisher) && /* the program may exit before the next poll */
			     !weft__topic_unsent_on_close(&publisher->topics->endpoint, publisher->stream);
	int rc = check_delivery(publisher->stream, is_unreported || weft__topic_stream_owed(publisher->stream));

	if (rc < 0)
		weft__topic_stream_set_state(&publisher->topics->endpoint.core, publisher->stream, TOPIC_STREAM_FAILED,
					     NULL);
	WEFT_LIST_FOR_EACH(at, &publisher->children)
		rc = check_closed(CHILD(at)) ?: rc;
	return rc;
}

void weft__topic_publisher_free(struct weft_publisher *publisher)
{
	WEFT_LIST_FOR_EACH(at, &publisher->children)
		weft__topic_publisher_free(CHILD(at));
	end(publisher);
	weft__topic_publisher_close(&publisher->topics->endpoint.core, publisher->stream);
	publisher->stream->publish.publisher = NULL;
	publisher->stream->publish.metrics = NULL;
	weft_list_remove(&publisher->link);
	weft_list_remove(&publisher->in_blocked);
	weft__metrics_close(publisher->metrics);
	free(publisher);
}

int weft_publisher_close(struct weft_publisher **publisher_ptr)
{
	struct weft_publisher *publisher = *publisher_ptr;
	struct weft_topics *topics = publisher ? publisher->topics : NULL;
	int rc = 0;

	*publisher_ptr = NULL;
	if (!topics || weft_worker_forked(topics->endpoint.worker))
		return 0;
	if (publisher->owns_session)
		return weft_topics_close(&topics);
	topic_enter(topics);
	end(publisher);
	WEFT_LIST_FOR_EACH(at, &publisher->children)
		end(CHILD(at));
	if (topics->own_node && weft__topic_wait(topics, topics->linger_ns, is_delivered, publisher) < 0)
		rc = timed_out(publisher, is_delivered, "has not taken all messages");
	else
		rc = check_closed(publisher);
	weft__topic_publisher_free(publisher);
	return topic_leave(topics, rc);
}

static bool is_writable(const void *argument)
{
	const struct weft_publisher *publisher = argument;

	return !publisher->lacks_memory &&
	       weft__topic_stream_make_room(&publisher->topics->endpoint.core, publisher->stream);
}

/* Waiting would never end then, because the call that waits keeps the session from reading. */
static bool is_held_by_own_subscriber(const struct topic_stream *stream)
{
	WEFT_LIST_FOR_EACH(at, &stream->readers)
		if (TOPIC_READER(at)->subscription && TOPIC_READER(at)->is_blocking &&
		    weft__topic_window_is_full(stream) && TOPIC_READER(at)->acked <= stream->queue.first)
			return true;
	return false;
}

static bool may_stop_waiting(const void *argument)
{
	const struct weft_publisher *publisher = argument;

	return is_writable(publisher) || is_held_by_own_subscriber(publisher->stream);
}

/* A blocking session waits, and returns 0 to try again. */
static int back_off(struct weft_publisher *publisher)
{
	struct weft_topics *topics = publisher->topics;
	struct topic_stream *stream = publisher->stream;
	uint64_t timeout_ns = publisher->opts.timeout_ns ?: WEFT_NEVER;
	int rc;

	publisher->metrics->backpressure++;
	stream->publish.batch_until_ns = WEFT_NEVER;
	if (stream->publish.flush_end <= stream->queue.first)
		weft__topic_stream_flush(&topics->endpoint.core, stream, stream->next);
	topic_enlist(&topics->blocked, &publisher->in_blocked);
	if (!topics->own_node)
		return weft_set_error_static(WEFT_EAGAIN,
					     "the topic's queue is full or memory is short: try again at on_writable");
	if (publisher->deadline_ns)
		timeout_ns = weft__topic_timeout(topics, *publisher->deadline_ns);
	rc = weft__topic_wait(topics, timeout_ns, may_stop_waiting, publisher);
	weft_list_remove(&publisher->in_blocked);
	if (rc == -WEFT_ETIMEDOUT)
		return timed_out(publisher, NULL, "is behind and has not caught up in time");
	if (rc == 0 && is_held_by_own_subscriber(publisher->stream))
		return weft_set_error_static(
			WEFT_EAGAIN, "a subscriber of this session is behind: take its messages, then try again");
	return rc;
}

unsigned int weft__topic_publishers_notify(struct weft_topics *topics)
{
	struct weft_list *link, due;
	unsigned int count = 0;

	/* On a list of their own first, because a callback may close any publisher, or block again. */
	weft_list_init(&due);
	WEFT_LIST_FOR_EACH(at, &topics->blocked)
		if (is_writable(WEFT_CONTAINER_OF(at, struct weft_publisher, in_blocked))) {
			weft_list_remove(at);
			weft_list_push_back(&due, at);
		}
	for (; (link = weft_list_pop_front(&due)); count++) {
		struct weft_publisher *publisher = WEFT_CONTAINER_OF(link, struct weft_publisher, in_blocked);

		if (publisher->opts.on_writable && !topics->own_node)
			publisher->opts.on_writable(publisher->parent ?: publisher, publisher->opts.user);
	}
	return count;
}

static int make_room(struct weft_publisher *publisher)
{
	if (WEFT_LIKELY(!topic_queue_is_full(&publisher->stream->queue)) ||
	    weft__topic_stream_make_room(&publisher->topics->endpoint.core, publisher->stream))
		return 0;
	return back_off(publisher);
}

static int get_loan(struct weft_publisher *publisher, size_t len_bytes, struct weft_loan **out)
{
	struct weft_topics *topics = publisher->topics;
	struct weft_worker *worker = topics->endpoint.worker;
	int rc = make_room(publisher); /* first, since the buffer that it frees can be used again */

	while (rc == 0 && (rc = weft__topic_loan_get(&topics->endpoint.core, len_bytes, out)) == -WEFT_EAGAIN) {
		publisher->lacks_memory = true;
		if (!weft_timer_is_set(&topics->retry_timer))
			weft_timer_set(worker, &topics->retry_timer, weft_worker_renew_now(worker) + MEMORY_RETRY_NS);
		rc = back_off(publisher);
	}
	return rc;
}

/* Gives the next message its context. Its span has no length, because publishing waits for nobody from here on. */
static __attribute__((noinline)) void trace_next(struct topic_stream *stream)
{
	struct weft_span span;

	weft__span_begin(&span, NULL, WEFT_SPAN_PRODUCER, "publish", stream->topic, NULL);
	if (span.context.state == WEFT_TRACE_VALID)
		weft__topic_trace_keep(stream, stream->next, &span.context);
	weft__span_finish(&span, 0);
}

static inline int append(struct weft_publisher *publisher, const void *data, size_t len_bytes, struct weft_loan *loan)
{
	int rc;

	if (WEFT_UNLIKELY(publisher->topics->endpoint.core.is_interest_stale))
		weft__topic_announce_now(&publisher->topics->endpoint);
	if (WEFT_UNLIKELY(publisher->stream->next == 1))
		weft__topic_wills_send(&publisher->topics->endpoint, publisher->stream);
	if (WEFT_UNLIKELY(publisher->topics->endpoint.will.is_in_outage))
		weft__topic_saved_will_add(&publisher->topics->endpoint, publisher->stream);
	if (weft__trace_is_on() && !weft__trace_skip())
		trace_next(publisher->stream);
	rc = weft__topic_publish(&publisher->topics->endpoint.core, publisher->stream, data, len_bytes, loan);
	if (rc == 0)
		topic_count_published(publisher, len_bytes);
	return rc;
}

static __attribute__((noinline)) int publish_any(struct weft_publisher *publisher, const void *data, size_t len_bytes)
{
	struct weft_loan *loan = NULL;
	int rc = len_bytes > TOPIC_SMALL_MAX_BYTES ? get_loan(publisher, len_bytes, &loan) : make_room(publisher);

	if (rc < 0)
		return rc;
	if (loan)
		memcpy(weft_loan_data(loan), data, len_bytes);
	return append(publisher, data, len_bytes, loan);
}

static inline int publish(struct weft_publisher *publisher, const void *data, size_t len_bytes)
{
	if (weft__trace_is_on() || !topic_continue_burst(publisher->stream, data, len_bytes))
		return publish_any(publisher, data, len_bytes);
	topic_count_published(publisher, len_bytes);
	return 0;
}

int weft_publish(struct weft_publisher *publisher, const void *data, size_t len_bytes)
{
	topic_enter(publisher->topics);
	return topic_leave(publisher->topics, publish(publisher, data, len_bytes));
}

static int publish_until(struct weft_publisher *publisher, const void *data, size_t len_bytes, uint64_t deadline_ns)
{
	int rc;

	publisher->deadline_ns = &deadline_ns;
	rc = publish(publisher, data, len_bytes);
	publisher->deadline_ns = NULL;
	return rc;
}

int weft_publish_until(struct weft_publisher *publisher, const void *data, size_t len_bytes, uint64_t deadline_ns)
{
	topic_enter(publisher->topics);
	return topic_leave(publisher->topics, publish_until(publisher, data, len_bytes, deadline_ns));
}

/* The publisher itself or its child for the topic, which is opened if there is none. */
static int find_or_open(struct weft_publisher *publisher, const char *topic, struct weft_publisher **out)
{
	const struct topic_node *node = topic ? weft__topic_index_find(&publisher->topics->endpoint.core.index, topic)
					      : NULL;
	int rc;

	if (node)
		WEFT_LIST_FOR_EACH(at, &node->streams) {
			struct weft_publisher *each =
				WEFT_CONTAINER_OF(at, struct topic_stream, in_node)->publish.publisher;

			if (each && (each->parent ?: each) == publisher) {
				*out = each;
				return 0;
			}
		}
	if (publisher->opts.first_sequence > 1)
		return weft_set_error(WEFT_EINVAL, "first_sequence applies to one topic: open a publisher for each");
	rc = weft__topic_check(topic, false)
		     ?: publisher_open(publisher->topics, topic, &publisher->opts, publisher, out);
	if (rc < 0)
		return rc;
	(*out)->parent = publisher;
	weft_list_remove(&(*out)->link);
	weft_list_push_back(&publisher->children, &(*out)->link);
	return 0;
}

int weft_publish_to(struct weft_publisher *publisher, const char *topic, const void *data, size_t len_bytes,
		    uint64_t deadline_ns)
{
	struct weft_publisher *target = publisher;
	int rc;

	topic_enter(publisher->topics);
	rc = find_or_open(publisher, topic, &target) ?: publish_until(target, data, len_bytes, deadline_ns);
	return topic_leave(publisher->topics, rc);
}

int weft_publisher_loan(struct weft_publisher *publisher, size_t len_bytes, struct weft_loan **out)
{
	topic_enter(publisher->topics);
	return topic_leave(publisher->topics, get_loan(publisher, len_bytes, out));
}

int weft_publish_loan(struct weft_publisher *publisher, struct weft_loan *loan)
{
	size_t len_bytes = weft_loan_len(loan);
	bool is_small = len_bytes <= TOPIC_SMALL_MAX_BYTES;
	int rc;

	topic_enter(publisher->topics);
	rc = make_room(publisher);
	if (rc == 0 && !is_small)
		return topic_leave(publisher->topics, append(publisher, NULL, len_bytes, loan));
	if (rc == 0)
		rc = append(publisher, weft_loan_data(loan), len_bytes, NULL);
	if (rc != -WEFT_EAGAIN)
		weft_loan_release(loan);
	return topic_leave(publisher->topics, rc);
}

static bool is_flushed(const void *argument)
{
	const struct weft_publisher *publisher = argument;
	const struct topic_stream *stream = publisher->stream;

	WEFT_LIST_FOR_EACH(at, &stream->readers) {
		const struct topic_reader *reader = TOPIC_READER(at);

		if (reader->peer && reader->acked < stream->next &&
		    (reader->is_blocking || (reader->was_blocking && !topic_is_timed_out(reader->peer))))
			return false;
	}
	WEFT_LIST_FOR_EACH(at, &publisher->children)
		if (!is_flushed(CHILD(at)))
			return false;
	return !topic_is_awaited(&publisher->topics->endpoint.core, stream) && !stream->publish.burst &&
	       !topic_awaits_recorders(stream) && !topic_awaits_check(stream) && !topic_is_confirming(stream);
}

/* Each loss counts once, or a host that was removed would fail all flushes. Our own weftd counts for as long as it is away. */
static bool take_loss(struct topic_stream *stream)
{
	uint64_t owed = weft__topic_stream_owed(stream);
	bool is_lost = owed > stream->publish.reported_owed;

	stream->publish.reported_owed = owed;
	WEFT_LIST_FOR_EACH(at, &stream->readers)
		is_lost |= TOPIC_READER(at)->owed && TOPIC_READER(at)->owed < stream->next;
	return is_lost;
}

static void begin_flush(struct topic_core *core, struct topic_stream *stream)
{
	if (!stream->publish.is_flushing) { /* or a flush that is repeated without a timeout would never end */
		weft__topic_check_begin(core, stream);
		weft__topic_confirmation_begin(core, stream);
	}
	stream->publish.is_flushing = true;
	weft__topic_stream_flush(core, stream, stream->next);
}

static int end_flush(struct topic_stream *stream)
{
	int rc = check_delivery(stream, take_loss(stream));

	stream->publish.is_flushing = false;
	stream->check = TOPIC_CHECK_NONE; /* the rules may change */
	return rc;
}

static int flush(struct weft_publisher *publisher, uint64_t timeout_ns)
{
	struct topic_core *core = &publisher->topics->endpoint.core;
	int rc;

	weft__topic_discovery_refresh(&publisher->topics->endpoint);
	begin_flush(core, publisher->stream);
	WEFT_LIST_FOR_EACH(at, &publisher->children)
		begin_flush(core, CHILD(at)->stream);
	rc = weft__topic_wait(publisher->topics, timeout_ns, is_flushed, publisher);
	if (rc == -WEFT_ETIMEDOUT)
		timed_out(publisher, is_flushed, "has not taken all messages in time");
	if (rc < 0)
		return rc;
	WEFT_LIST_FOR_EACH(at, &publisher->children)
		rc = end_flush(CHILD(at)->stream) ?: rc;
	return end_flush(publisher->stream) ?: rc;
}

int weft_publisher_flush(struct weft_publisher *publisher, uint64_t timeout_ns)
{
	return weft__topic_enter_checked(publisher->topics)
		       ?: topic_leave(publisher->topics, flush(publisher, timeout_ns));
}

int weft_publisher_flush_until(struct weft_publisher *publisher, uint64_t deadline_ns)
{
	return weft__topic_enter_checked(publisher->topics)
		       ?: topic_leave(publisher->topics,
				      flush(publisher, weft__topic_timeout(publisher->topics, deadline_ns)));
}

uint64_t weft_publisher_id(const struct weft_publisher *publisher)
{
	return publisher->stream->id;
}
