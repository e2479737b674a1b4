/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Counting a publisher's subscribers, and waiting for them.
 */
#include "topic/session.h"

unsigned int weft_publisher_subscribers(struct weft_publisher *publisher)
{
	unsigned int count;

	if (weft__topic_enter_checked(publisher->topics) < 0)
		return 0;
	count = weft__topic_stream_subscribers(publisher->stream);
	topic_leave(publisher->topics, 0);
	return count;
}

struct audience {
	const struct topic_stream *stream;
	unsigned int count;
};

static bool has_audience(const void *argument)
{
	const struct audience *audience = argument;

	return topic_is_denied(audience->stream) || weft__topic_stream_is_refused(audience->stream) ||
	       weft__topic_stream_subscribers(audience->stream) >= audience->count;
}

static int await_audience(struct weft_publisher *publisher, unsigned int count, uint64_t timeout_ns)
{
	const struct topic_stream *stream = publisher->stream;
	int rc = weft__topic_wait(publisher->topics, timeout_ns, has_audience, &(struct audience){stream, count});

	if (rc == -WEFT_ETIMEDOUT)
		weft_set_error(WEFT_ETIMEDOUT, "topic \"%s\": only %u of %u subscribers appeared in time",
			       stream->topic, weft__topic_stream_subscribers(stream), count);
	else if (rc == 0 && weft__topic_stream_subscribers(stream) < count)
		rc = topic_is_denied(stream)
			     ? weft_set_error(WEFT_EACCES, "publishing on \"%s\": " TOPIC_DENIED_TEXT, stream->topic)
			     : weft_set_error(WEFT_ENOSPC, "topic \"%s\": " TOPIC_REFUSED_TEXT, stream->topic);
	return rc;
}

int weft_publisher_wait(struct weft_publisher *publisher, unsigned int count, uint64_t timeout_ns)
{
	return weft__topic_enter_checked(publisher->topics)
		       ?: topic_leave(publisher->topics, await_audience(publisher, count, timeout_ns));
}

int weft_publisher_wait_until(struct weft_publisher *publisher, unsigned int count, uint64_t deadline_ns)
{
	struct weft_topics *topics = publisher->topics;

	return weft__topic_enter_checked(topics)
		       ?: topic_leave(topics,
				      await_audience(publisher, count, weft__topic_timeout(topics, deadline_ns)));
}
