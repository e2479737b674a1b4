/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What sessions, publishers and subscribers share.
 */
#ifndef WEFT_TOPIC_SESSION_H
#define WEFT_TOPIC_SESSION_H

#include "topic/endpoint.h"

#include <pthread.h>
#include <stdatomic.h>
#include <weft_internal/metrics.h>
#include <weft_internal/progress.h>

#define TOPIC_UNDELIVERED_TEXT                                                                                          \
	"messages may not have reached subscribers: a recorder or other required subscriber has gone, a recording has " \
	"too few recorders, a weftd stayed away beyond its grace time, or a receiver has too many publishers; publish " \
	"them again"
#define TOPIC_REFUSED_TEXT "a subscriber's session or a weftd has too many publishers; close some"
#define TOPIC_DENIED_TEXT "weftd's rules deny it, so it is limited to this host; weftd's log has the details"

/* The thread that turns a blocking session's worker while the application is elsewhere. */
struct weft_topics {
	struct weft_node *own_node; /* NULL: the session is on the application's worker */
	struct weft__progress progress;
	uint64_t polled_ns;
	struct weft_list publishers, blocked; /* blocked: publishers that are owed on_writable */
	struct weft_timer retry_timer;        /* for those that wait for memory */
	struct weft_subscriber *delivering;   /* NULL once its callback has closed it */
	unsigned int subscriber_count;
	unsigned int turn; /* where weft_subscriber_next_any looks first */
	uint64_t linger_ns;
	struct topic_endpoint endpoint;
};

struct weft_publisher {
	struct weft_topics *topics;
	struct topic_stream *stream;
	struct weft_list link, in_blocked; /* link: in the session's list, or in its parent's */
	struct weft_publisher *parent;
	struct weft_list children; /* one for each other topic of weft_publish_to */
	struct weft_publisher_opts opts;
	uint64_t producer; /* the hash of opts.producer, which is not kept; or 0 */
	bool owns_session, lacks_memory;
	const uint64_t *deadline_ns;                     /* during weft_publish_until */
	struct weft__publisher_metrics *metrics, unused; /* metrics points to unused if it has no record */
};

struct weft_subscriber {
	struct weft_topics *topics;
	struct weft_subscriber_opts opts;
	bool owns_session;
	bool is_closed; /* by a callback during weft_subscriber_sync, whose last call frees it */
	unsigned int sync_calls;
	struct weft__subscriber_metrics *metrics, unused; /* as for a publisher */
	struct topic_subscription subscription;
};

static inline void topic_count_published(struct weft_publisher *publisher, size_t len_bytes)
{
	publisher->metrics->messages++;
	publisher->metrics->bytes += len_bytes;
	publisher->metrics->queue = publisher->stream->queue.messages;
}

/* Enters the progress module, which runs the worker of a blocking session when the application does not. */
void weft__topic_enter_own(struct weft_topics *topics);

/* Every call on a session is between these two. They cost a session on a worker nothing but the test. */
static inline void topic_enter(struct weft_topics *topics)
{
	if (topics->own_node)
		weft__topic_enter_own(topics);
}

/* Outside the data path, in place of topic_enter. In a forked child it returns -WEFT_EFORK, and has not entered. */
int weft__topic_enter_checked(struct weft_topics *topics);

static inline int topic_leave(struct weft_topics *topics, int result)
{
	if (topics->own_node)
		weft__progress_leave(&topics->progress);
	return result;
}

/* ---- session.c ---- */

/* Turns the worker until is_done. 0, -WEFT_ETIMEDOUT without a last error, or -WEFT_EINVAL inside a callback. */
int weft__topic_wait(struct weft_topics *topics, uint64_t timeout_ns, bool (*is_done)(const void *argument),
		     const void *argument);

/* The time that is left. Between enter and leave. */
uint64_t weft__topic_timeout(struct weft_topics *topics, uint64_t deadline_ns);

/* ---- producer.c ---- */

/* -WEFT_EINVAL. */
int weft__topic_producer_check(const struct weft_publisher_opts *opts);
/* Before the stream's first offer. parent is NULL unless weft_publish_to opens the publisher. */
void weft__topic_producer_init(struct weft_publisher *publisher, const struct weft_publisher *parent);

/* ---- publisher.c, subscriber.c ---- */

/* Both run callbacks, and return how many. */
unsigned int weft__topic_publishers_notify(struct weft_topics *topics);
unsigned int weft__topic_subscribers_notify(struct weft_topics *topics);
void weft__topic_publisher_free(struct weft_publisher *publisher);
void weft__topic_subscriber_free(struct weft_subscriber *subscriber);

#endif
