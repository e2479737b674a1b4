/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How much of the normal class a path has under way while it carries urgent messages: so little that round trips take at most half as
 * long again as the shortest. A window by delay, after Swift (Kumar and others, SIGCOMM 2020), within that of congestion control.
 */
#ifndef YIELD_H
#define YIELD_H

#include "path/recovery.h"

struct weft__yield {
	uint64_t sent_ns;                        /* the last urgent message */
	uint64_t until_ns;                       /* urgent messages are expected */
	uint64_t next_ns;                        /* a round trip after the last change, when that shows */
	uint32_t window_bytes;                   /* 0: nothing has waited since they began */
	uint32_t flying_bytes;                   /* of the normal class; the caller's */
	uint64_t counted_from_ns, counted_bytes; /* of that class, which have arrived since */
	uint32_t best_bytes_a_ms;                /* the most that the way has carried of it; 0: not known */
	bool is_talking;                         /* urgent messages follow each other as questions and answers do */
	uint8_t acks_left;                       /* by which the window outlasts until_ns */
};

/* An urgent message was sent. */
void weft__yield_to(struct weft__yield *yield, const struct weft__recovery *recovery, uint64_t now_ns);
/* By when the next one will have gone, if they follow each other closely; else 0. May have passed. */
uint64_t weft__yield_next_by(const struct weft__yield *yield, const struct weft__recovery *recovery);
/* An acknowledgement was seen to, before which so much of the normal class was under way. */
void weft__yield_heard(struct weft__yield *yield, const struct weft__recovery *recovery, uint32_t flying_bytes);
/* Bytes that may be under way, but for a single packet; UINT32_MAX: any. */
uint32_t weft__yield_window(const struct weft__yield *yield, const struct weft__recovery *recovery, uint64_t now_ns);

#endif
