/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The streams of one worker: when each message is due, and how long it took.
 *
 * In an open loop the schedule is fixed in advance, and a message that is sent late is still timed from when it was due. A stall
 * therefore shows in every message that it delays (no coordinated omission).
 */
#include "perf/protocol.h"
#include "perf/traffic.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

#define BURST_MESSAGES 64u      /* of a stream between two turns */
#define BURST_BYTES (256 << 10) /* the same, and the bytes between two probes of a closed loop */
#define PROBE_MESSAGES 256u     /* between two probes of a closed loop */
#define PROBE_GAP_NS 50000.0    /* between two probes of an open loop */
#define WAKE_EARLY_NS PERF_MS   /* a late wake-up would count as latency */
#define QUEUE_NS (250 * PERF_MS)
#define QUEUE_MIN_TICKETS 2u
#define UNSENT_STEPS 1000u

struct perf_schedule {
	uint64_t start_ns, end_ns;
	double gap_ns;                    /* between the messages of all streams; 0: closed loop */
	unsigned int burst, probe_period; /* in messages */
};

const char *perf_traffic_cluster(const struct perf_opts *opts, char text[32])
{
	snprintf(text, 32, "perf-%" PRIx64, opts->id);
	return opts->is_local ? text : NULL;
}

void perf_worker_fail(struct perf_worker *worker, int rc)
{
	if (rc >= 0 || worker->status)
		return;
	worker->status = rc == -WEFT_EAGAIN ? -WEFT_EBUSY : rc;
	snprintf(worker->error, sizeof worker->error, "%s", weft_last_error());
}

void perf_stream_fail(struct perf_stream *stream, int status)
{
	const char *reason = status == -WEFT_EPEERRESET ? "the peer has died, or was silent for WEFT_PEER_TIMEOUT"
							: weft_error_text(status);

	perf_worker_fail(stream->worker, weft_set_error(-status, "the stream to %s failed: %s",
							stream->peer ?: "the subscribers", reason));
}

int perf_worker_wait(struct perf_worker *worker, uint64_t deadline_ns, const char *what)
{
	weft_worker_turn(worker->worker, perf_now() + 10 * PERF_MS);
	if (worker->is_stopped)
		return weft_set_error(WEFT_ECANCELED, "the test was stopped");
	if (perf_now() >= deadline_ns)
		return weft_set_error(WEFT_ETIMEDOUT, "timed out waiting for %s", what);
	return worker->status;
}

static void add_streams(struct perf_worker *worker, unsigned int from, unsigned int to)
{
	const struct perf_opts *opts = worker->opts;

	for (unsigned int i = 0; i < opts->streams && from == opts->rank; i++)
		worker->streams[worker->stream_count++] = (struct perf_stream){.worker = worker,
									       .rank = to,
									       .position = worker->all_streams +
											   (uint64_t)i * opts->workers +
											   worker->index};
	worker->all_streams += (uint64_t)opts->streams * opts->workers;
}

int perf_streams_open(struct perf_worker *worker)
{
	const struct perf_opts *opts = worker->opts;
	size_t ticket_count;

	worker->streams = calloc((size_t)opts->processes * opts->streams, sizeof *worker->streams);
	worker->payload = calloc(1, opts->len_bytes + 8);
	if (!worker->streams || !worker->payload)
		return weft_set_error(WEFT_ENOMEM, "no memory for a payload of %zu bytes", opts->len_bytes);
	for (unsigned int from = 0; from < opts->processes; from++) {
		unsigned int receivers = 0;

		for (unsigned int to = 0; to < opts->processes; to++)
			if (perf_pattern_sends(opts->pattern, from, to) &&
			    (!receivers++ || !worker->transport->multicasts))
				add_streams(worker, from, to);
		if (from == opts->rank)
			worker->receivers = worker->transport->multicasts ? receivers : 1;
	}
	worker->window = worker->transport->send ? PERF_WINDOW_MAX : MAX(opts->window, 1);
	ticket_count = (size_t)worker->stream_count * worker->window;
	worker->tickets = calloc(ticket_count + 1, sizeof *worker->tickets);
	if (!worker->tickets)
		return weft_set_error(WEFT_ENOMEM, "no memory for %zu messages in flight", ticket_count);
	for (size_t i = 0; i < ticket_count; i++) {
		worker->tickets[i].next = worker->free_tickets;
		worker->free_tickets = &worker->tickets[i];
	}
	return weft_histogram_open(&worker->latency_ns);
}

void perf_streams_close(struct perf_worker *worker)
{
	weft_histogram_close(&worker->latency_ns);
	free(worker->tickets);
	free(worker->streams);
	free(worker->payload);
}

static void queue_ticket(struct perf_stream *stream, uint64_t due_ns)
{
	struct perf_worker *worker = stream->worker;
	struct perf_ticket *ticket = worker->free_tickets;

	worker->free_tickets = ticket->next;
	*ticket = (struct perf_ticket){.stream = stream,
				       .next = stream->unsent,
				       .due_ns = due_ns,
				       .acks_left = worker->receivers,
				       .messages = stream->untimed};
	stream->unsent = ticket;
	stream->in_flight++;
	stream->untimed = 0;
}

/* Within a cluster a stream queues only QUEUE_NS of data, because a slow link takes many seconds to drain a full window. */
static void set_window(struct perf_stream *stream)
{
	const struct perf_worker *worker = stream->worker;

	stream->window = worker->window;
	if (worker->opts->by_name && worker->transport->send && !worker->opts->rate)
		stream->window = (unsigned int)MIN(QUEUE_MIN_TICKETS +
							   stream->acks * QUEUE_NS /
								   MAX(stream->acked_ns - worker->start_ns, QUEUE_NS),
						   worker->window);
}

/* All streams count over the same time, so that their rates add up. Messages that are arriving at its end count in part. */
static void count_arrival(struct perf_stream *stream, unsigned int messages, uint64_t now_ns)
{
	uint64_t end_ns = stream->worker->end_ns;

	if (now_ns <= end_ns)
		stream->in_time += messages;
	else if (stream->acked_ns < end_ns)
		stream->in_time += messages * (double)(end_ns - stream->acked_ns) / (double)(now_ns - stream->acked_ns);
	stream->counters.messages += messages;
	stream->acked_ns = now_ns;
	stream->acks++;
	set_window(stream);
}

void perf_ticket_end(struct perf_ticket *ticket, int status)
{
	struct perf_stream *stream = ticket->stream;
	struct perf_worker *worker = stream->worker;
	uint64_t now_ns = perf_now();

	if (status == -WEFT_EAGAIN) {
		ticket->next = stream->unsent;
		stream->unsent = ticket;
		return;
	}
	if (status < 0)
		perf_stream_fail(stream, status);
	else if (ticket->due_ns)
		weft_histogram_record(worker->latency_ns, now_ns - ticket->due_ns);
	if (--ticket->acks_left)
		return;
	if (status == 0)
		count_arrival(stream, ticket->messages, now_ns);
	stream->in_flight--;
	*ticket = (struct perf_ticket){.next = worker->free_tickets};
	worker->free_tickets = ticket;
}

/* The streams take turns, so that together they send at even intervals. */
static uint64_t due_at(const struct perf_stream *stream, const struct perf_schedule *schedule, uint64_t message)
{
	return schedule->start_ns +
	       (uint64_t)((double)(message * stream->worker->all_streams + stream->position) * schedule->gap_ns);
}

/* When the next message is due; WEFT_NEVER after the last. */
static uint64_t next_due(const struct perf_stream *stream, const struct perf_schedule *schedule, uint64_t now_ns)
{
	uint64_t due_ns = schedule->gap_ns ? due_at(stream, schedule, stream->sent) : now_ns;

	/* An overloaded stream gets a tenth more time, and then gives up its backlog. */
	if (stream->sent && now_ns > schedule->end_ns + (schedule->end_ns - schedule->start_ns) / 10)
		return WEFT_NEVER;
	return due_ns < schedule->end_ns || (!schedule->gap_ns && !stream->sent) ? due_ns : WEFT_NEVER;
}

static int send_message(struct perf_stream *stream, const struct perf_schedule *schedule, uint64_t due_ns)
{
	const struct perf_transport *transport = stream->worker->transport;
	bool is_timed = stream->untimed + 1 >= schedule->probe_period || !stream->sent;
	int rc;

	if (is_timed && !schedule->gap_ns)
		due_ns = perf_now();
	rc = transport->send ? transport->send(stream) : 0;
	if (rc < 0)
		return rc;
	stream->sent++;
	stream->untimed++;
	if (is_timed)
		queue_ticket(stream, due_ns);
	return 0;
}

/* Sends a burst of what is due. Returns when to call it again; WEFT_NEVER if it waits for the peer or is done. */
static uint64_t advance(struct perf_stream *stream, const struct perf_schedule *schedule, uint64_t now_ns)
{
	struct perf_worker *worker = stream->worker;
	uint64_t due_ns = now_ns, first = stream->sent;
	int rc = 0;

	while (rc == 0) {
		if (stream->unsent) {
			rc = worker->transport->request(stream->unsent);
			stream->unsent = rc == 0 ? stream->unsent->next : stream->unsent;
			continue;
		}
		if (stream->in_flight >= stream->window)
			rc = -WEFT_EAGAIN;
		else if ((due_ns = next_due(stream, schedule, now_ns)) == WEFT_NEVER && stream->untimed)
			queue_ticket(stream, 0); /* to learn that the last messages have arrived */
		else if (due_ns > now_ns || stream->sent - first == schedule->burst)
			break;
		else
			rc = send_message(stream, schedule, due_ns);
	}
	if (stream->sender)
		weft_sender_flush(stream->sender);
	if (rc < 0 && rc != -WEFT_EAGAIN)
		perf_stream_fail(stream, rc);
	return rc < 0 ? WEFT_NEVER : due_ns;
}

/* Messages that were due but never sent count with the time that they have waited so far, once for each receiver. */
static void record_backlog(struct perf_stream *stream, const struct perf_schedule *schedule, uint64_t now_ns)
{
	struct perf_worker *worker = stream->worker;
	double stream_gap_ns = schedule->gap_ns * (double)worker->all_streams;
	uint64_t first_ns = due_at(stream, schedule, stream->sent), count, step;

	if (!schedule->gap_ns || first_ns >= schedule->end_ns)
		return;
	count = (uint64_t)((double)(schedule->end_ns - 1 - first_ns) / stream_gap_ns) + 1;
	step = MAX(count / UNSENT_STEPS, schedule->probe_period) / schedule->probe_period * schedule->probe_period;
	worker->unsent += count;
	for (uint64_t i = 0; i < count; i += step)
		weft_histogram_record_many(worker->latency_ns, now_ns - due_at(stream, schedule, stream->sent + i),
					   howmany(MIN(step, count - i), schedule->probe_period) * worker->receivers);
}

static struct perf_schedule plan(const struct perf_worker *worker, uint64_t duration_ns)
{
	const struct perf_opts *opts = worker->opts;
	unsigned int fitting = (unsigned int)MAX(BURST_BYTES / MAX(opts->len_bytes, 1), 1);
	struct perf_schedule schedule = {.start_ns = perf_now(),
					 .gap_ns = opts->rate ? 1e9 / (double)opts->rate : 0,
					 .burst = MIN(MAX(BURST_MESSAGES, opts->window), fitting),
					 .probe_period = 1};

	schedule.end_ns = schedule.start_ns + duration_ns;
	if (worker->transport->send && opts->rate)
		schedule.probe_period = (unsigned int)MAX(PROBE_GAP_NS /
								  (schedule.gap_ns * (double)worker->all_streams),
							  1);
	else if (worker->transport->send)
		schedule.probe_period = MIN(PROBE_MESSAGES, fitting);
	return schedule;
}

int perf_streams_run(struct perf_worker *worker, uint64_t duration_ns)
{
	struct perf_schedule schedule = plan(worker, duration_ns);
	uint64_t now_ns = schedule.start_ns, deadline_ns = schedule.end_ns + duration_ns / 10 + PERF_PATIENCE_NS;

	worker->start_ns = schedule.start_ns;
	worker->end_ns = schedule.end_ns;
	for (struct perf_stream *at = worker->streams; at < worker->streams + worker->stream_count; at++) {
		at->acked_ns = schedule.start_ns;
		at->counters.started_ns = wall_now_ns();
		at->acks = 0;
		at->in_time = 0;
		set_window(at);
	}
	while (!worker->status && !worker->is_stopped) {
		uint64_t wake_ns = now_ns + 10 * PERF_MS;
		bool is_done = true;

		for (struct perf_stream *at = worker->streams; at < worker->streams + worker->stream_count; at++) {
			uint64_t due_ns = advance(at, &schedule, now_ns);

			wake_ns = MIN(wake_ns, due_ns);
			is_done &= !at->in_flight && !at->untimed && next_due(at, &schedule, now_ns) == WEFT_NEVER;
		}
		if (is_done)
			break;
		if (now_ns > deadline_ns)
			return weft_set_error(WEFT_ETIMEDOUT, "messages are still unacknowledged 30 s after the test");
		if (wake_ns <= now_ns)
			weft_worker_poll(worker->worker);
		else
			weft_worker_turn(worker->worker, MAX(wake_ns, WAKE_EARLY_NS) - WAKE_EARLY_NS);
		now_ns = perf_now();
	}
	for (struct perf_stream *at = worker->streams; at < worker->streams + worker->stream_count; at++) {
		record_backlog(at, &schedule, MAX(now_ns, schedule.end_ns));
		worker->sent += at->sent;
		at->sent = 0;
		at->counters.per_second = at->in_time * 1e9 / (double)MAX(duration_ns, 1);
	}
	worker->elapsed_ns = MAX(now_ns, schedule.end_ns) - schedule.start_ns;
	return worker->status;
}
