/* SPDX-License-Identifier: Apache-2.0 */
/*
 * RFC 8899, starting at the full size: only the phases that follow a black hole remain.
 */
#include "path/recovery/mtu.h"

#include "path/limits.h"
#include "path/recovery/recovery.h"

#define ROUNDS 2u               /* of losses, for a doubt */
#define TRIES 3u                /* MAX_PROBES */
#define LAST_TRIES 16u          /* of the minimum length: random loss must not end a path */
#define SHORT_BYTES 256u        /* the loss of such a packet says nothing of the MTU */
#define STEP_BYTES 32u          /* nearer than that to the longest that passes it is not worth a search */
#define WORD_BYTES 8u           /* packets that arrive together lie aligned */
#define RAISE_NS 600000000000u  /* PMTU_RAISE_TIMER */
#define RECHECK_NS 10000000000u /* the first time: a full queue also drops long packets and passes short ones */
#define LAST_GAP_NS 200000000u  /* between the last tries, so that one spell of congestion cannot drop them all */
#define NONE UINT64_MAX

void weft__mtu_init(struct weft__mtu *mtu, uint32_t least_bytes)
{
	*mtu = (struct weft__mtu){.due_ns = NONE,
				  .probe_number = NONE,
				  .most_bytes = UINT16_MAX,
				  .least_bytes = (uint16_t)least_bytes};
}

void weft__mtu_lost(struct weft__mtu *mtu, uint64_t number, uint32_t len_bytes, uint64_t next_number)
{
	if (len_bytes <= SHORT_BYTES)
		return;
	if (!mtu->rounds || len_bytes < mtu->lost_bytes)
		mtu->lost_bytes = (uint16_t)len_bytes;
	if (mtu->rounds && number < mtu->round_number)
		return;
	mtu->round_number = next_number;
	mtu->rounds += mtu->rounds < ROUNDS;
	if (mtu->rounds < ROUNDS || mtu->state == WEFT__MTU_DOUBTED || mtu->state == WEFT__MTU_SEARCHING)
		return;
	mtu->state = WEFT__MTU_DOUBTED;
	mtu->due_ns = 0;
}

void weft__mtu_acknowledged(struct weft__mtu *mtu, const struct weft__ack *ack)
{
	unsigned int i = 0;

	while (i < ack->range_count && mtu->probe_number < ack->ranges[i].first)
		i++;
	if (i == ack->range_count || mtu->probe_number > ack->ranges[i].last)
		return;
	mtu->probe_number = NONE;
	mtu->due_ns = 0;
}

/* Nothing is left to be tried, for now. */
static void settle(struct weft__mtu *mtu, uint64_t now_ns)
{
	bool is_open = mtu->most_bytes == UINT16_MAX;

	mtu->state = is_open ? WEFT__MTU_OPEN : WEFT__MTU_SETTLED;
	mtu->due_ns = is_open ? NONE : now_ns + (mtu->has_settled ? RAISE_NS : RECHECK_NS);
	mtu->has_settled = !is_open;
	mtu->probe_number = NONE;
	mtu->probe_bytes = 0;
	mtu->tries = mtu->rounds = 0;
}

static void passed(struct weft__mtu *mtu, uint32_t route_bytes)
{
	mtu->tries = 0;
	mtu->unproven = false;
	if (mtu->state == WEFT__MTU_SEARCHING)
		mtu->most_bytes = mtu->probe_bytes < route_bytes ? mtu->probe_bytes : UINT16_MAX;
	mtu->state = WEFT__MTU_SEARCHING; /* where nothing is left to be found if it was only doubted */
}

static void failed(struct weft__mtu *mtu)
{
	mtu->tries = 0;
	mtu->hole_bytes = mtu->probe_bytes;
	if (mtu->state == WEFT__MTU_DOUBTED || mtu->unproven) {
		mtu->most_bytes = mtu->probe_bytes > mtu->least_bytes ? mtu->least_bytes : WEFT__PAYLOAD_MIN;
		mtu->unproven = true;
		mtu->below_min = mtu->probe_bytes <= WEFT__PAYLOAD_MIN;
	}
	mtu->state = WEFT__MTU_SEARCHING;
}

/* The full length first, and then half way between what passes and what does not; 0: there is nothing between. */
static uint32_t next_length(const struct weft__mtu *mtu, uint32_t route_bytes)
{
	if (mtu->state == WEFT__MTU_DOUBTED || mtu->unproven)
		return mtu->most_bytes < route_bytes ? mtu->most_bytes : route_bytes;
	if (mtu->most_bytes >= route_bytes)
		return 0;
	if (!mtu->hole_bytes || mtu->hole_bytes > route_bytes)
		return route_bytes;
	if (mtu->hole_bytes <= mtu->most_bytes + STEP_BYTES)
		return 0;
	return ((uint32_t)mtu->most_bytes + mtu->hole_bytes) / 2 & ~(WORD_BYTES - 1);
}

uint32_t weft__mtu_due(struct weft__mtu *mtu, uint64_t now_ns, uint64_t largest_acked, uint32_t route_bytes)
{
	if (mtu->probe_bytes && mtu->probe_number == NONE)
		passed(mtu, route_bytes);
	else if (mtu->probe_bytes && largest_acked != NONE && largest_acked > mtu->probe_number &&
		 ++mtu->tries == (mtu->probe_bytes > WEFT__PAYLOAD_MIN ? TRIES : LAST_TRIES))
		failed(mtu);
	if (mtu->state == WEFT__MTU_SETTLED) { /* the route may have been fixed */
		mtu->state = WEFT__MTU_SEARCHING;
		mtu->hole_bytes = 0;
	}
	if (!mtu->tries)
		mtu->probe_bytes = (uint16_t)next_length(mtu, route_bytes);
	if (!mtu->probe_bytes)
		settle(mtu, now_ns);
	return mtu->probe_bytes;
}

void weft__mtu_probed(struct weft__mtu *mtu, uint64_t number, uint64_t again_ns)
{
	mtu->probe_number = number;
	mtu->due_ns = again_ns + (mtu->tries >= TRIES ? LAST_GAP_NS : 0);
}
