/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Transports on a channel: requests that are echoed (lat, rpc), and one-way copies (rate) and loans (bw).
 */
#include "perf/protocol.h"
#include "perf/traffic.h"

#include <stdio.h>

_Thread_local struct perf_worker *perf_this_worker;

int perf_channel_open(struct perf_worker *worker, weft_rx_fn *handler)
{
	struct weft_attach_opts opts;
	char name[16];

	perf_this_worker = worker;
	weft_channel_handle(worker->side->channel, handler, NULL);
	weft_attach_opts_init(&opts, sizeof opts);
	opts.idle = worker->opts->idle;
	opts.link_idle_ns = 0;
	snprintf(name, sizeof name, "w%u", worker->index);
	return weft_attach_with(worker->side->node, name, &opts, &worker->worker);
}

void perf_channel_close(struct perf_worker *worker)
{
	for (unsigned int i = 0; i < worker->stream_count; i++)
		if (worker->streams[i].loan)
			weft_loan_release(worker->streams[i].loan);
	if (worker->worker)
		weft_detach(worker->side->node, &worker->worker);
}

static void on_sender(struct weft_sender *sender, enum weft_sender_event event, int cause, void *stream)
{
	(void)sender;
	if (stream && (event == WEFT_SENDER_LOST || event == WEFT_SENDER_FAILED))
		perf_stream_fail(stream, cause ?: -WEFT_ECLOSED);
}

/* Opens the sender of a stream, or without one just the link. */
static int open_sender(struct perf_worker *worker, const json_t *peer, struct perf_stream *stream)
{
	struct weft_sender_opts opts = {.size = sizeof opts,
					.on_event = on_sender,
					.wait_for_peer = true,
					.user = stream};
	const char *node = json_string_value(json_array_get(json_object_get(peer, "workers"), worker->index));
	struct weft_sender *unused;
	char name[2 * WEFT_NAME_MAX];

	if (*text_field(peer, "address"))
		opts.addresses = text_field(peer, "address");
	if (stream)
		stream->peer = json_string_value(json_object_get(peer, "member")) ?: opts.addresses ?: text_field(peer, "name");
	snprintf(name, sizeof name, "%.64s/w%u", node ?: text_field(peer, "name"), worker->index);
	return weft_sender_open(worker->worker, worker->side->channel, name, &opts, stream ? &stream->sender : &unused);
}

int perf_channel_connect(struct perf_worker *worker, const json_t *peers)
{
	uint64_t deadline_ns = perf_now() + PERF_PATIENCE_NS;
	char what[128];
	int rc = 0;

	for (unsigned int i = 0; i < worker->stream_count && rc == 0; i++)
		rc = open_sender(worker, json_array_get(peers, worker->streams[i].rank), &worker->streams[i]);
	/* The client has no address: servers send over the links that it opens. */
	for (unsigned int rank = 1; rank < worker->opts->processes && rc == 0; rank++)
		if (worker->opts->rank == 0 && !worker->stream_count)
			rc = open_sender(worker, json_array_get(peers, rank), NULL);
	for (unsigned int i = 0; i < worker->stream_count && rc == 0; i++) {
		snprintf(what, sizeof what, "a connection to %.100s", worker->streams[i].peer);
		while (rc == 0 && weft_sender_status(worker->streams[i].sender) < 0)
			rc = perf_worker_wait(worker, deadline_ns, what);
	}
	return rc;
}

static void on_reply(struct weft_rx *reply, int status, void *ticket)
{
	if (reply)
		perf_worker_read(perf_this_worker, reply->data, reply->len_bytes);
	perf_ticket_end(ticket, status);
}

/* ---- requests ---- */

static void on_request(struct weft_rx *rx, void *user)
{
	struct perf_worker *worker = perf_this_worker;
	int rc;

	(void)user;
	if (!worker || !rx->is_request)
		return;
	perf_worker_read(worker, rx->data, rx->len_bytes);
	if (worker->opts->touch)
		floor_payload_write(worker->payload, worker->opts->len_bytes, (unsigned char)worker->received);
	rc = weft_reply(rx, worker->payload, worker->opts->len_bytes);
	if (rc == 0)
		worker->received++;
	else
		weft_reply_error(rx, rc);
}

static int open_requests(struct perf_worker *worker)
{
	return perf_channel_open(worker, on_request);
}

static int send_request(struct perf_ticket *ticket)
{
	struct perf_stream *stream = ticket->stream;
	struct perf_worker *worker = stream->worker;

	perf_worker_write(stream, worker->payload);
	return weft_request_more(stream->sender, worker->payload, worker->opts->len_bytes, WEFT_NEVER, on_reply, ticket,
				 NULL);
}

const struct perf_transport perf_requests = {
	.open = open_requests,
	.close = perf_channel_close,
	.connect = perf_channel_connect,
	.request = send_request,
	.open_loop_window = PERF_WINDOW_MAX,
};

/* ---- one-way messages ---- */

static void on_message(struct weft_rx *rx, void *user)
{
	struct perf_worker *worker = perf_this_worker;

	(void)user;
	if (rx->is_request) {
		if (weft_reply(rx, "", 0) == -WEFT_EAGAIN)
			weft_reply_error(rx, -WEFT_EAGAIN);
	} else if (worker) {
		perf_worker_read(worker, rx->data, rx->len_bytes);
		worker->received++;
	}
}

static int open_one_way(struct perf_worker *worker)
{
	return perf_channel_open(worker, on_message);
}

static int send_probe(struct perf_ticket *ticket)
{
	return weft_request_more(ticket->stream->sender, "", 0, WEFT_NEVER, on_reply, ticket, NULL);
}

static int send_copy(struct perf_stream *stream)
{
	struct perf_worker *worker = stream->worker;
	unsigned int burst = worker->opts->window;

	perf_worker_write(stream, worker->payload);
	if (burst > 1 && (stream->sent + 1) % burst)
		return weft_send_more(stream->sender, worker->payload, worker->opts->len_bytes);
	return weft_send(stream->sender, worker->payload, worker->opts->len_bytes);
}

static int send_loan(struct perf_stream *stream)
{
	int rc;

	if (!stream->loan) {
		rc = weft_loan_get(stream->worker->worker, stream->worker->opts->len_bytes, &stream->loan);
		if (rc < 0)
			return rc;
		perf_worker_write(stream, weft_loan_data(stream->loan));
	}
	rc = weft_send_loan(stream->sender, stream->loan, NULL);
	if (rc != -WEFT_EAGAIN)
		stream->loan = NULL;
	return rc;
}

const struct perf_transport perf_copies = {
	.open = open_one_way,
	.close = perf_channel_close,
	.connect = perf_channel_connect,
	.send = send_copy,
	.request = send_probe,
};

const struct perf_transport perf_loans = {
	.open = open_one_way,
	.close = perf_channel_close,
	.connect = perf_channel_connect,
	.send = send_loan,
	.request = send_probe,
};
