/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The times of a recorder's log. An epoch lasts until the wall clock steps or the host boots, and each begins a segment. So the
 * uptime of each block is known, which gives its age, and its true time after the wall clock has been corrected.
 */
#ifndef WEFT_REPLAY_CLOCK_H
#define WEFT_REPLAY_CLOCK_H

#include "replay/log.h"

struct recorder_clock {
	struct replay_epoch epoch;
	uint64_t uptime_ns;            /* now */
	uint64_t started_ns, since_ns; /* the uptimes at which the recorder and the epoch began */
};

void weft__recorder_clock_init(struct recorder_clock *clock);
/* Reads the system's clocks. Returns by how much the wall clock has stepped, or 0. */
int64_t weft__recorder_clock_update(struct recorder_clock *clock);
/* Sets the segments' corrections. */
void weft__recorder_clock_correct(const struct recorder_clock *clock, struct recording *log);
/* The position before which all segments are older than max_age_ns. */
uint64_t weft__recorder_clock_expired(const struct recorder_clock *clock, const struct recording *log,
				      uint64_t max_age_ns);

static inline uint64_t recorder_clock_now(const struct recorder_clock *clock)
{
	return clock->uptime_ns + clock->epoch.offset_ns;
}

#endif
