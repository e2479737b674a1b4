/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The interface of congestion controllers. A controller is a constant table; its state is in struct weft__congestion.
 * Time is an argument.
 */
#ifndef CONGESTION_H
#define CONGESTION_H

#include <stdbool.h>
#include <stdint.h>

/* Of the window, in bytes. */
#define WEFT__CONGESTION_FIRST_BYTES UINT64_C(65536) /* the initial window, unless the minimum is larger */
#define WEFT__CONGESTION_MIN_PACKETS 2u
#define WEFT__CONGESTION_MAX_BYTES (UINT64_C(1) << 30)
#define WEFT__CONGESTION_NONE_BYTES (UINT64_C(4) << 20) /* without control */

struct weft__congestion;

struct weft__congestion_control {
	const char *name;
	void (*init)(struct weft__congestion *congestion);
	/*
	 * A packet sent at sent_ns is acknowledged. bytes_in_flight is the value from before the ACK, which may cover
	 * many packets. False: more such calls for this ACK would change nothing.
	 */
	bool (*acked)(struct weft__congestion *congestion, uint64_t now_ns, uint64_t sent_ns, uint32_t bytes,
		      uint32_t bytes_in_flight, uint64_t smoothed_rtt_ns);
	/* A packet sent at sent_ns is lost or ECN-marked. Counts once per round trip. */
	void (*congested)(struct weft__congestion *congestion, uint64_t now_ns, uint64_t sent_ns);
	/* All losses of the last congestion event were spurious. */
	void (*undo)(struct weft__congestion *congestion);
	/* Persistent congestion (RFC 9002, section 7.6). */
	void (*collapsed)(struct weft__congestion *congestion);
};

/* The state that undo restores. */
struct weft__congestion_point {
	uint64_t window_bytes;
	uint64_t slow_start_until_bytes; /* ssthresh; UINT64_MAX: never congested */
	uint64_t recovery_start_ns;      /* losses of packets sent earlier start no new event; 0: none */
	/* CUBIC (RFC 9438). Bytes as fractions, since a packet adds less than one to a large window. */
	double window_max_bytes; /* where it was congested last */
	double prior_bytes;      /* the window at that time */
	double origin_bytes;     /* the curve's plateau, and how long from epoch_ns to there */
	double k_seconds;
	double reno_bytes;     /* where Reno would be */
	double fraction_bytes; /* of a byte that the window has grown beyond window_bytes */
	uint64_t epoch_ns;     /* when growth began; 0: it did not yet */
};

struct weft__congestion {
	const struct weft__congestion_control *control;
	uint32_t packet_bytes; /* the largest packet */
	bool undoable;
	bool is_underused;          /* set by the caller: the queue is empty, so the window may grow faster */
	uint16_t unqueued_permille; /* set by the caller: of the window, what a backoff should leave; 0: unknown */
	uint64_t seen_ns;           /* the last acknowledgement */
	struct weft__congestion_point at, before;
};

/* Starts with a control, which is kept, for packets of up to packet_bytes. */
void weft__congestion_init(struct weft__congestion *congestion, const struct weft__congestion_control *control,
			   uint32_t packet_bytes);

/* NULL selects cubic. -WEFT_EINVAL: unknown; the last error lists the names. */
int weft__congestion_find(const char *name, const struct weft__congestion_control **out);

/* No control: a fixed window, for networks that lose nothing. */
extern const struct weft__congestion_control weft__congestion_none;
extern const struct weft__congestion_control weft__congestion_cubic;

/*
 * The pacing rate in bytes per second: 5/4 of the window per RTT (RFC 9002, section 7.7). 0: no pacing before the first
 * congestion event.
 */
uint64_t weft__congestion_pace(const struct weft__congestion *congestion, uint64_t smoothed_rtt_ns);

#endif
