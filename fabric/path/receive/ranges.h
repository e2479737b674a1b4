/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The ranges of received packet numbers, for duplicate detection and ACKs.
 */
#ifndef RANGES_H
#define RANGES_H

#include <stdbool.h>
#include <stdint.h>
#include <weft/api.h>

#define WEFT__RANGES_MAX 24u
/* A switch that sprays packets leaves hundreds of gaps for a moment. Then so many ranges are kept, */
#define WEFT__RANGES_SPRAYED 512u
#define WEFT__RANGES_SPAN 4096u /* but beyond WEFT__RANGES_MAX only within this many packets of the newest */
/*
 * After this many packets without a gap (twice the largest reordering threshold) and this many ACKs, the sender knows
 * the older ranges, or has retransmitted their contents.
 */
#define WEFT__RANGES_CALM 128u
#define WEFT__RANGES_TOLD 8u

struct weft__ack;

struct weft__range {
	uint64_t first, last;
};

/* It cannot be copied. */
struct weft__ranges {
	unsigned int count, capacity;
	unsigned int cursor;    /* where the next ACK goes on, if one cannot hold all ranges */
	unsigned int told;      /* the caller's: acknowledgements since the last gap was made or filled; may wrap */
	uint64_t below;         /* all numbers below are forgotten: they count as known */
	struct weft__range *at; /* newest first; at least one number lies between two */
	struct weft__range embedded[WEFT__RANGES_MAX]; /* which `at` points to until it grows */
};

void weft__ranges_init(struct weft__ranges *ranges);
void weft__ranges_fini(struct weft__ranges *ranges);
/* Call it for a new packet that was overtaken. If there are many gaps, the capacity grows, memory permitting. */
void weft__ranges_note_reordering(struct weft__ranges *ranges);
/* Copies the ranges into an ACK. If there are too many, it gets the newest ones, and the others in turn. */
void weft__ranges_report(struct weft__ranges *ranges, struct weft__ack *ack);
/*
 * False: a duplicate, or too old to tell, in which case its sender retransmits the contents. With too many ranges, the
 * oldest is forgotten. UINT64_MAX is invalid.
 */
bool weft__ranges_add(struct weft__ranges *ranges, uint64_t number);
/* Call before writing an ACK: forgets all ranges but the newest once there has been no gap for long enough. */
void weft__ranges_tidy(struct weft__ranges *ranges);
/* Whether add would say true. */
bool weft__ranges_is_new(const struct weft__ranges *ranges, uint64_t number);
/* Whether it follows the newest, as nearly all do. */
static inline bool weft__ranges_is_next(const struct weft__ranges *ranges, uint64_t number)
{
	return WEFT_LIKELY(ranges->count && number == ranges->at[0].last + 1 && number != UINT64_MAX);
}

#endif
