/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft perf lat`: one message there and one back, one at a time, through the public API. Up to 64 KiB both sides send from their handlers,
 * as soon as they have read what came, as the floor and the peers do.
 */
#include "perf/traffic.h"

#include <string.h>

#define ROUND_TRIPS 256 /* between two looks at the clock and the histogram, unless each takes long */
#define LONG_BYTES (64 << 10)

struct pong {
	struct perf_side *side;
	uint64_t received;
	uint64_t *span,
		*spans_end; /* for the round trip that is under way, and behind the last that the handler begins */
	uint64_t began_ticks;
	int status; /* of the last send */
};

/* The client's. Its handler stays set after a run. */
static struct pong pong;

static void on_ping(struct weft_rx *rx, void *user)
{
	struct perf_side *side = user;

	perf_sink += perf_read(side, rx->data, rx->len_bytes);
	/* Not from the sum, which would wait for all that was read: neither the floor nor the peers do. */
	perf_write(side, side->payload, (unsigned char)++side->answered);
	perf_answer(side, rx->len_bytes);
}

static inline __attribute__((always_inline)) void ping(void)
{
	struct perf_side *side = pong.side;

	perf_write(side, side->payload, (unsigned char)pong.received);
	pong.status = weft_send(side->peer, side->payload, side->opts->len_bytes);
}

/* A round trip ends when its answer has been read, and the next begins then. */
static void on_pong(struct weft_rx *rx, void *user)
{
	uint64_t now_ticks;

	(void)user;
	perf_sink += perf_read(pong.side, rx->data, rx->len_bytes);
	pong.received++;
	if (pong.span == pong.spans_end)
		return;
	now_ticks = weft_clock_ticks();
	*pong.span++ = now_ticks - pong.began_ticks;
	pong.began_ticks = now_ticks;
	if (pong.span != pong.spans_end)
		ping();
}

int perf_lat_serve(struct perf_side *side)
{
	int rc = perf_side_connect(side);

	weft_channel_handle(side->channel, on_ping, side);
	return rc;
}

static unsigned int batch_of(const struct perf_side *side)
{
	return side->opts->len_bytes > LONG_BYTES ? 1 : ROUND_TRIPS;
}

int perf_lat_connect(struct perf_side *side)
{
	pong = (struct pong){.side = side};
	weft_channel_handle(side->channel, on_pong, NULL);
	return perf_side_connect(side);
}

/* So many round trips, one after the other, with something else done after each turn. Returns how many were made. */
static unsigned int run(struct perf_side *side, uint64_t *spans, unsigned int count, perf_beside_fn *beside, void *user,
			int *status)
{
	pong.span = spans;
	pong.spans_end = spans + count;
	pong.began_ticks = weft_clock_ticks();
	ping();
	while (pong.span != pong.spans_end && *status == 0) {
		weft_worker_turn(side->worker, WEFT_NEVER);
		side->counters.messages = pong.received;
		/* A sender that waits for its peer has no room for as long as that is gone. */
		if (side->lost)
			*status = side->lost;
		else if (pong.status == -WEFT_EAGAIN)
			pong.status = weft_send(side->peer, side->payload, side->opts->len_bytes);
		else
			*status = pong.status ? pong.status : weft_sender_status(side->peer);
		if (beside && *status == 0 && pong.span != pong.spans_end)
			*status = beside(user);
	}
	pong.spans_end = pong.span;
	return (unsigned int)(pong.span - spans);
}

int perf_lat_run_beside(struct perf_side *side, double seconds, struct weft_histogram *out, perf_beside_fn *beside,
			void *user)
{
	uint64_t start_ns = perf_now(), warm_ns, end_ns, now_ns;
	uint64_t spans[ROUND_TRIPS];
	unsigned int count;
	int rc = 0;

	warm_ns = start_ns + (uint64_t)(seconds * 1e8);
	end_ns = start_ns + (uint64_t)(seconds * 1e9);
	do {
		count = run(side, spans, batch_of(side), beside, user, &rc);
		/* Not in between, where it would be measured too; as the floor does it. */
		for (unsigned int i = 0; i < count; i++)
			perf_record_ticks(out, spans[i]);
		now_ns = perf_now();
		if (now_ns < warm_ns)
			weft_histogram_reset(out);
	} while (rc == 0 && now_ns < end_ns);
	return rc;
}

int perf_lat_run(struct perf_side *side, double seconds, struct weft_histogram *out)
{
	return perf_lat_run_beside(side, seconds, out, NULL, NULL);
}

static int measure(struct perf_side *side, struct perf_result *result)
{
	int rc = perf_lat_connect(side);

	if (rc == 0)
		rc = perf_lat_run(side, side->opts->seconds, result->latency_ns);
	result->messages = pong.received;
	return rc;
}

const struct perf_test perf_lat = {
	.name = "lat",
	.help = "round trip of one message at a time",
	.default_len_bytes = 64,
	.max_len_bytes = 64 << 20,
	.default_window = 1,
	.floor = PERF_FLOOR_ROUND_TRIP,
	.over_networks = true,
	.serve = perf_lat_serve,
	.measure = measure,
	.transport = &perf_requests,
	.sweeps = true,
};
