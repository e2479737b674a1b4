/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft perf topic`: each stream is a publisher, and each of its receivers subscribes. A probe is a message that holds only its
 * ticket's index; subscribers publish these indexes back on a second topic.
 */
#include "perf/protocol.h"
#include "perf/traffic.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/topic.h>

/* A worker of another process that publishes to us. */
struct perf_source {
	struct perf_worker *worker;
	struct weft_publisher *acks;
	uint32_t *pending; /* indexes that are not acknowledged yet */
	size_t pending_count;
};

struct perf_topics {
	struct weft_node *node; /* a node has only one session, and the test's node cannot reach weftd */
	struct weft_topics *session;
	struct perf_source sources[PERF_PROCESSES_MAX];
};

static const char *topic_of(const struct perf_worker *worker, const char *kind, unsigned int rank, char text[64])
{
	snprintf(text, 64, "weft.perf.%" PRIx64 ".%s.%u.%u", worker->opts->id, kind, rank, worker->index);
	return text;
}

static void send_acks(struct weft_publisher *acks, void *user)
{
	struct perf_source *source = user;
	int rc;

	if (!source->pending_count)
		return;
	rc = weft_publish(acks, source->pending, source->pending_count * sizeof *source->pending);
	if (rc == -WEFT_EAGAIN)
		return;
	source->pending_count = 0;
	perf_worker_fail(source->worker, rc);
}

static void on_message(const struct weft_topic_message *message, void *user)
{
	struct perf_source *source = user;
	struct perf_worker *worker = source->worker;

	if (message->missed) {
		perf_worker_fail(worker, weft_set_error(WEFT_EIO, "messages of %s were lost", message->topic));
	} else if (message->len_bytes != sizeof *source->pending) {
		perf_worker_read(worker, message->data, message->len_bytes);
		worker->received++;
	} else if (source->pending_count < (size_t)worker->opts->streams * worker->window) {
		memcpy(&source->pending[source->pending_count++], message->data, sizeof *source->pending);
		send_acks(source->acks, source);
	}
}

static void on_acks(const struct weft_topic_message *message, void *user)
{
	struct perf_worker *worker = user;
	uint32_t index;

	for (size_t at = 0; at + sizeof index <= message->len_bytes; at += sizeof index) {
		memcpy(&index, (const char *)message->data + at, sizeof index);
		if (index < worker->stream_count * worker->window && worker->tickets[index].stream)
			perf_ticket_end(&worker->tickets[index], 0);
	}
}

static int subscribe(struct perf_topics *topics, const char *topic, weft_topic_message_fn *handler, void *user)
{
	struct weft_subscriber_opts opts;
	struct weft_subscriber *subscriber;

	weft_subscriber_opts_init(&opts, sizeof opts);
	opts.policy = WEFT_TOPIC_BLOCK;
	opts.on_message = handler;
	opts.user = user;
	return weft_subscriber_open(topics->session, topic, &opts, &subscriber);
}

static int open_source(struct perf_worker *worker, unsigned int rank)
{
	struct perf_topics *topics = worker->state;
	struct perf_source *source = &topics->sources[rank];
	struct weft_publisher_opts opts = {.size = sizeof opts, .on_writable = send_acks, .user = source};
	char topic[64];

	source->worker = worker;
	source->pending = calloc((size_t)worker->opts->streams * worker->window, sizeof *source->pending);
	if (!source->pending)
		return weft_set_error(WEFT_ENOMEM, "no memory for acknowledgements");
	return weft_publisher_open(topics->session, topic_of(worker, "ack", rank, topic), &opts, &source->acks)
		       ?: subscribe(topics, topic_of(worker, "data", rank, topic), on_message, source);
}

static int open_session(struct perf_worker *worker)
{
	struct perf_topics *topics = worker->state = calloc(1, sizeof *topics);
	struct weft_topics_opts session_opts;
	struct weft_node_opts node_opts;
	char cluster[32];
	int rc;

	if (!topics)
		return weft_set_error(WEFT_ENOMEM, "no memory for a topic session");
	weft_node_opts_init(&node_opts, sizeof node_opts);
	node_opts.worker_count = 0;
	node_opts.idle = worker->opts->idle;
	node_opts.listen = node_opts.peers = "none";
	node_opts.linger_ns = 1; /* everything is acknowledged by then, or the test has failed */
	rc = weft_node_open(&node_opts, &topics->node);
	if (rc < 0)
		return rc;
	worker->worker = weft_node_worker(topics->node, 0);
	weft_topics_opts_init(&session_opts, sizeof session_opts);
	session_opts.cluster = perf_traffic_cluster(worker->opts, cluster);
	session_opts.linger_ns = 1;
	return weft_topics_open(topics->node, worker->worker, &session_opts, &topics->session);
}

static void close_session(struct perf_worker *worker)
{
	struct perf_topics *topics = worker->state;

	if (!topics)
		return;
	if (topics->session)
		weft_topics_close(&topics->session);
	weft_node_close(&topics->node);
	for (unsigned int rank = 0; rank < PERF_PROCESSES_MAX; rank++)
		free(topics->sources[rank].pending);
	free(topics);
}

static int await_subscribers(struct perf_worker *worker, struct weft_publisher *publisher, unsigned int count)
{
	uint64_t deadline_ns = perf_now() + PERF_PATIENCE_NS;
	int rc = 0;

	while (rc == 0 && publisher && weft_publisher_subscribers(publisher) < count)
		rc = perf_worker_wait(worker, deadline_ns,
				      "subscribers: between hosts, topics need a weftd of one cluster on each, whose "
				      "rules allow weft.perf.>");
	return rc;
}

static int connect_topics(struct perf_worker *worker, const json_t *peers)
{
	const struct perf_opts *opts = worker->opts;
	struct perf_topics *topics = worker->state;
	char topic[64];
	int rc = subscribe(topics, topic_of(worker, "ack", opts->rank, topic), on_acks, worker);

	(void)peers;
	for (unsigned int rank = 0; rank < opts->processes && rc == 0; rank++)
		if (perf_pattern_sends(opts->pattern, rank, opts->rank))
			rc = open_source(worker, rank);
	for (unsigned int i = 0; i < worker->stream_count && rc == 0; i++)
		rc = weft_publisher_open(topics->session, topic_of(worker, "data", opts->rank, topic), NULL,
					 &worker->streams[i].publisher);
	for (unsigned int i = 0; i < worker->stream_count && rc == 0; i++)
		rc = await_subscribers(worker, worker->streams[i].publisher, worker->receivers);
	for (unsigned int rank = 0; rank < opts->processes && rc == 0; rank++)
		rc = await_subscribers(worker, topics->sources[rank].acks, 1);
	return rc;
}

static int publish(struct perf_stream *stream)
{
	perf_worker_write(stream, stream->worker->payload);
	return weft_publish(stream->publisher, stream->worker->payload, stream->worker->opts->len_bytes);
}

static int publish_probe(struct perf_ticket *ticket)
{
	uint32_t index = (uint32_t)(ticket - ticket->stream->worker->tickets);

	return weft_publish(ticket->stream->publisher, &index, sizeof index);
}

static const struct perf_transport transport = {
	.open = open_session,
	.close = close_session,
	.connect = connect_topics,
	.send = publish,
	.request = publish_probe,
	.multicasts = true,
	.uses_weftd = true,
};

const struct perf_test perf_topic = {
	.name = "topic",
	.help = "publish and subscribe",
	.default_len_bytes = 64,
	.min_len_bytes = 8, /* longer than a probe */
	.max_len_bytes = 64 << 20,
	.over_networks = true,
	.transport = &transport,
	.sweeps = true,
};
