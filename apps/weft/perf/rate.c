/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft perf rate` and `weft perf bw`: one way, as fast as the receiver takes it. rate sends copies, each committed on its
 * own or in bursts of --window; bw fills loans and hands them over. The receiver says at the end how many have come.
 */
#include "perf/traffic.h"

#include <string.h>
#include <sys/param.h>

#define COUNT_NS (10 * PERF_MS)
#define BATCH_BYTES 32768u
#define ROUND_BYTES (1u << 20) /* between two readings of the clock, so that a slow link keeps to --duration */

struct counted {
	struct perf_side *side;
	uint64_t messages;
};

/* The server's counters; a request asks for them. */
static struct counted counted;

static void on_message(struct weft_rx *rx, void *user)
{
	(void)user;
	if (rx->is_request) {
		weft_reply(rx, &counted.messages, sizeof counted.messages);
		return;
	}
	perf_sink += perf_read(counted.side, rx->data, rx->len_bytes);
	counted.messages++;
}

static int serve(struct perf_side *side)
{
	counted.side = side;
	weft_channel_handle(side->channel, on_message, NULL);
	return 0;
}

/* The client's requests for that count. They may outlast a run that is cut short. */
static struct {
	unsigned int pending;
	int status;
	uint64_t sent_ns;
} asked;

static void on_count(struct weft_rx *reply, int status, void *user)
{
	struct perf_side *side = user;

	asked.pending--;
	asked.status = status;
	if (status == 0 && reply->len_bytes == sizeof side->counters.messages)
		memcpy(&side->counters.messages, reply->data, sizeof side->counters.messages);
}

static int request_count(struct perf_side *side)
{
	int rc;

	while ((rc = weft_request(side->peer, "", 0, WEFT_NEVER, on_count, side, NULL)) == -WEFT_EAGAIN &&
	       (rc = perf_wait(side)) == 0)
		;
	asked.pending += rc == 0;
	return rc;
}

/* What the receiver has counted: everything that was sent before, since requests keep the lane's order. */
static int ask_count(struct perf_side *side, uint64_t *out)
{
	int rc = request_count(side);

	while (rc == 0 && asked.pending)
		rc = perf_wait(side);
	*out = side->counters.messages;
	return rc < 0 ? rc : asked.status;
}

/* Keeps the monitor's count current. The first sends only fill the window, so their times say nothing. */
static int refresh_count(struct perf_side *side, uint64_t now_ns, uint64_t sent)
{
	if (!side->monitor || (now_ns < asked.sent_ns + COUNT_NS && (side->opts->len_bytes < ROUND_BYTES || sent > 4)))
		return 0;
	asked.sent_ns = now_ns;
	return request_count(side);
}

/* Sends as much of a burst as there is room for; adds to *sent. */
static int send_burst(struct perf_side *side, uint64_t *sent)
{
	unsigned int window = side->opts->window;
	int rc = 0;

	for (unsigned int i = 0; i < window && rc == 0; i++) {
		perf_write(side, side->payload, (unsigned char)i);
		rc = i + 1 < window ? weft_send_more(side->peer, side->payload, side->opts->len_bytes)
				    : weft_send(side->peer, side->payload, side->opts->len_bytes);
		*sent += rc == 0;
	}
	if (rc == -WEFT_EAGAIN)
		weft_sender_flush(side->peer);
	return rc;
}

/* A burst that is short enough to be written before any of it is sent. */
static struct {
	_Alignas(WEFT_CACHE_LINE) unsigned char bytes[BATCH_BYTES];
	struct iovec messages[PERF_WINDOW_MAX];
} batch;

/* As send_burst, in one call. */
static int send_batch(struct perf_side *side, uint64_t *sent)
{
	unsigned int window = side->opts->window, taken = 0;
	int rc = 0;

	for (unsigned int i = 0; i < window; i++)
		perf_write(side, batch.messages[i].iov_base, (unsigned char)i);
	/* It is written once, however long it waits for its credit. */
	for (unsigned int at = 0; at < window; at += taken) {
		while ((rc = weft_send_many(side->peer, batch.messages + at, window - at, &taken)) == -WEFT_EAGAIN &&
		       (rc = perf_wait(side)) == 0)
			;
		if (rc < 0)
			break;
		*sent += taken;
	}
	return rc;
}

static int send_loan(struct perf_side *side, uint64_t *sent)
{
	struct weft_loan *loan;
	int rc = weft_loan_get(side->worker, side->opts->len_bytes, &loan);

	if (rc < 0)
		return rc;
	perf_write(side, weft_loan_data(loan), 1);
	/* It is written once, however long it waits for its credit. */
	while ((rc = weft_send_loan(side->peer, loan, NULL)) == -WEFT_EAGAIN && (rc = perf_wait(side)) == 0)
		;
	*sent += rc == 0;
	return rc;
}

static int measure_with(struct perf_side *side, struct perf_result *result,
			int (*send_some)(struct perf_side *side, uint64_t *sent))
{
	uint64_t start_ns, end_ns, now_ns, sent = 0, first = 0, last = 0;
	size_t burst_bytes = MAX(side->opts->len_bytes * side->opts->window, 1);
	size_t sends = MAX(MIN(ROUND_BYTES / burst_bytes, 64), 1);
	bool warm = false;
	int rc = perf_side_connect(side);

	if (rc < 0)
		return rc;
	start_ns = weft_clock_now(weft_clock_real());
	end_ns = start_ns + (uint64_t)(side->opts->seconds * 1e8);
	/* However short the time and busy the machine, something is measured. */
	do {
		for (unsigned int i = 0; i < sends && (rc == 0 || (rc == -WEFT_EAGAIN && !side->lost)); i++) {
			rc = send_some(side, &sent);
			/* As a program does that has nothing else to do: it may sleep until there is room again. */
			if (rc == -WEFT_EAGAIN)
				weft_worker_turn(side->worker, end_ns);
		}
		weft_worker_poll(side->worker);
		if (side->lost)
			return side->lost;
		now_ns = weft_clock_now(weft_clock_real());
		rc = refresh_count(side, now_ns, sent) ?: rc;
		if (!warm && now_ns > end_ns && sent) {
			warm = true;
			sent = 0;
			rc = ask_count(side, &first);
			start_ns = now_ns = weft_clock_now(weft_clock_real());
			end_ns = start_ns + (uint64_t)(side->opts->seconds * 9e8);
		}
	} while ((rc == 0 || rc == -WEFT_EAGAIN) && (!warm || !sent || now_ns < end_ns));
	if (rc == 0 || rc == -WEFT_EAGAIN)
		rc = ask_count(side, &last);
	now_ns = weft_clock_now(weft_clock_real());
	result->rate = (double)(last - first) * 1e9 / (double)(now_ns - start_ns);
	result->messages = last;
	result->bytes_per_second = result->rate * (double)side->opts->len_bytes;
	return rc;
}

static int measure_rate(struct perf_side *side, struct perf_result *result)
{
	const struct perf_opts *opts = side->opts;

	if (opts->window == 1 || opts->window * opts->len_bytes > BATCH_BYTES)
		return measure_with(side, result, send_burst);
	for (unsigned int i = 0; i < opts->window; i++)
		batch.messages[i] = (struct iovec){batch.bytes + i * opts->len_bytes, opts->len_bytes};
	return measure_with(side, result, send_batch);
}

static int measure_bw(struct perf_side *side, struct perf_result *result)
{
	return measure_with(side, result, send_loan);
}

const struct perf_test perf_rate = {
	.name = "rate",
	.help = "message rate, one way",
	.default_len_bytes = 64,
	.max_len_bytes = 64 << 20,
	.default_window = 1,
	.floor = PERF_FLOOR_ONE_WAY,
	.over_networks = true,
	.serve = serve,
	.measure = measure_rate,
	.transport = &perf_copies,
	.sweeps = true,
};
const struct perf_test perf_bw = {
	.name = "bw",
	.help = "throughput with zero-copy buffers, one way",
	.default_len_bytes = 1 << 20,
	.min_len_bytes = 1,
	.max_len_bytes = 256 << 20,
	.default_window = 1,
	.floor = PERF_FLOOR_ONE_WAY,
	.over_networks = true,
	.serve = serve,
	.measure = measure_bw,
	.transport = &perf_loans,
	.sweeps = true,
};
