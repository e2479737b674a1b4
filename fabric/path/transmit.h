/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What those share who make packets of parcels: transmit.c, alone.c and run.c.
 */
#ifndef PATH_TRANSMIT_H
#define PATH_TRANSMIT_H

#include "path/alone.h"
#include "path/parcel.h"

#define WEFT__FETCHED_BYTES 2048u

/* The acknowledgement of what has come, into a packet that has used_bytes without it; returns its length. */
uint32_t weft__path_write_ack(struct weft__path *path, unsigned char *to, uint32_t used_bytes);
/* A packet has gone out, with a parcel or with none. */
void weft__path_sent(struct weft__path *path, struct weft__parcel *parcel, uint32_t len_bytes);

/* And with it an acknowledgement. */
static inline void weft__path_ack_said(struct weft__path *path)
{
	path->came.told += path->ack_count != 0;
	path->ack_count = 0;
	path->ack_at_once = false;
}

static inline void weft__path_begin_tx(const struct weft__path *path, const unsigned char *head, uint32_t len_bytes,
				       struct weft_net_tx *tx)
{
	tx->route = path->route;
	tx->piece_count = 1; /* the others are nobody's */
	tx->ecn = WEFT_ECN_ECT0;
	tx->is_awaited = false;
	tx->pieces[0] = (struct weft_net_piece){.data = head, .len_bytes = len_bytes};
}

static inline uint32_t weft__path_yield_window(const struct weft__path *path)
{
	return weft__yield_window(&path->yield, &path->recovery, weft_worker_now(weft__path_port(path)->worker));
}

static inline void weft__path_write_head(const struct weft__path *path, uint64_t number, unsigned char *to)
{
	struct weft__packet_head head = {.steer = path->peer_steer,
					 .form = WEFT__FORM_PATH,
					 .path = path->peer_id,
					 .number = number};

	weft__packet_head_write(&head, to);
}

/* The check sum is the first to read a chunk, and in an order that no processor foresees: the next one is fetched meanwhile. */
static inline void weft__chunk_fetch(const char *chunk, uint32_t len_bytes)
{
	size_t end = len_bytes < WEFT__FETCHED_BYTES ? len_bytes : WEFT__FETCHED_BYTES;

#pragma GCC unroll 4
	for (size_t at = 0; at < end; at += WEFT_CACHE_LINE)
		__builtin_prefetch(chunk + at);
}

/* As for what comes in: round trips are short. What answers it goes out by the same time. */
static inline void weft__port_renew_clock(struct weft__path_port *port)
{
	if (port->untimed)
		weft__alone_time(port);
	else if (!port->clock_is_new)
		(void)weft_worker_renew_now(port->worker);
	port->clock_is_new = false;
}

/* Until when the pace holds a path back that sends so much now. */
static inline uint64_t weft__pace_after(const struct weft__path *path, uint64_t now_ns, uint32_t len_bytes)
{
	uint64_t rate = weft__congestion_pace(&path->recovery.congestion, path->recovery.smoothed_rtt_ns);
	uint64_t slack_ns = path->recovery.timing.granularity_ns, at_ns = path->pace_at_ns;

	if (!rate)
		return at_ns;
	if (at_ns + slack_ns < now_ns)
		at_ns = now_ns - slack_ns;
	return at_ns + (uint64_t)len_bytes * 1000000000u / rate;
}

#endif
