/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lingering has to be earned by a run of short gaps, so that work which comes now and then costs no more than with sleeping.
 */
#include "worker/linger.h"

#include <sys/param.h>

#define SCORE_ON 32u
#define SCORE_MAX 64u
#define SCORE_LONG_GAP 16u
#define YIELD_LONG_NS UINT64_C(1000000)
#define RELAPSE_NS UINT64_C(50000000)
#define PAUSE_MAX_NS UINT64_C(1000000000)

void weft__linger_score(struct weft__linger *linger, bool is_gap_short)
{
	if (is_gap_short)
		linger->score = MIN(linger->score + 1, SCORE_MAX);
	else
		linger->score -= MIN(linger->score, SCORE_LONG_GAP);
}

void weft__linger_note_gap(struct weft__linger *linger, uint64_t gap_ns)
{
	weft__linger_score(linger, gap_ns < WEFT__LINGER_NS);
}

bool weft__linger_is_earned(const struct weft__linger *linger)
{
	return linger->score >= SCORE_ON;
}

/* A thread that computes keeps a core for its whole slice, where one that is woken would take it back at once. */
void weft__linger_note_yield(struct weft__linger *linger, uint64_t began_ns, uint64_t now_ns)
{
	bool again = began_ns - linger->paused_until_ns < RELAPSE_NS;

	if (now_ns - began_ns < YIELD_LONG_NS)
		return;
	linger->pause_ns = MIN(YIELD_LONG_NS + (again ? 4 * linger->pause_ns : 0), PAUSE_MAX_NS);
	linger->paused_until_ns = now_ns + linger->pause_ns;
}

bool weft__linger_stays_awake(const struct weft__linger *linger, uint64_t idle_since_ns, uint64_t now_ns)
{
	return weft__linger_is_earned(linger) && now_ns >= linger->paused_until_ns &&
	       now_ns - idle_since_ns < WEFT__LINGER_NS;
}
