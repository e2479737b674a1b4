/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Clients that ask again when they are answered come back within less than a write takes. If the first of them goes at once, the others
 * wait for its write and then for their own. Where they do not come back, waiting is tried ever more seldom.
 */
#include "runner/gather.h"

#include <sys/param.h>

#define CROWD_MIN 4u
#define PATIENCE_SYNCS 3u
#define STRAGGLERS_ONE_IN 8u /* are not waited for, and go with the next */
#define DOUBT_OF_MISS 2u
#define DOUBT_MAX 8u
#define PAUSE_MIN_PATIENCES 8u
#define PAUSE_MAX_PATIENCES 1024u

static void learn(struct gather *gather, bool has_paid, uint64_t patience_ns, uint64_t now_ns)
{
	if (has_paid && gather->doubt) {
		gather->doubt--;
	} else if (has_paid) {
		gather->pause_ns = 0;
	} else if ((gather->doubt += DOUBT_OF_MISS) >= DOUBT_MAX) {
		gather->doubt = DOUBT_MAX / 2;
		gather->pause_ns = MIN(2 * gather->pause_ns + PAUSE_MIN_PATIENCES * patience_ns,
				       PAUSE_MAX_PATIENCES * patience_ns);
		gather->paused_until_ns = now_ns + gather->pause_ns;
	}
}

void weft__gather_note_answer(struct gather *gather, uint64_t now_ns)
{
	uint64_t took_ns = now_ns - gather->timed_since_ns;

	if (gather->timed_since_ns)
		gather->commit_ns = gather->commit_ns ? (7 * gather->commit_ns + took_ns) / 8 : took_ns;
	gather->timed_since_ns = 0;
	gather->answered_ns = now_ns;
}

bool weft__gather_holds(struct gather *gather, unsigned int unsent, unsigned int in_flight, uint64_t sync_ns,
			uint64_t now_ns)
{
	/* A majority may have quicker disks than this member. */
	uint64_t write_ns = MIN(sync_ns, gather->commit_ns);
	uint64_t patience_ns = MIN(PATIENCE_SYNCS * write_ns, GATHER_MAX_NS);
	bool have_come;

	if (!gather->deadline_ns && now_ns - gather->answered_ns > patience_ns)
		gather->crowd = 0;
	gather->crowd = MAX(gather->crowd, unsent + in_flight);
	if (!unsent || !sync_ns) {
		gather->deadline_ns = 0;
		return false;
	}
	have_come = unsent >= gather->crowd - gather->crowd / STRAGGLERS_ONE_IN;
	if (!have_come && !gather->deadline_ns && gather->crowd >= CROWD_MIN && now_ns >= gather->paused_until_ns)
		gather->deadline_ns = now_ns + patience_ns;
	if (!have_come && now_ns < gather->deadline_ns)
		return true;
	/* One write is saved, with its wake-ups: the disks must not have stood still for longer than that. */
	if (gather->deadline_ns)
		learn(gather, have_come && (in_flight || now_ns - gather->answered_ns <= write_ns + write_ns / 4),
		      patience_ns, now_ns);
	gather->deadline_ns = 0;
	gather->crowd = unsent + in_flight;
	if (!in_flight)
		gather->timed_since_ns = now_ns;
	return false;
}
