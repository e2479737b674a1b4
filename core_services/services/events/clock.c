/* SPDX-License-Identifier: Apache-2.0 */
#include "events/clock.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

#define STEP_MIN_NS (1000 * EVENTS_MS)
#define LASTING_NS (3600000 * EVENTS_MS) /* a clock that has not stepped for so long keeps its events' times */

/* The events in (after, end] whose times were their positions plus offset_ns move by step_ns. */
struct clock_step {
	uint64_t after, end, offset_ns, step_ns;
};

static uint64_t magnitude(uint64_t difference)
{
	return MIN(difference, -difference);
}

/* An emitter may give a time of its own, and an event that was written after the step has its correction already. */
static void correct(struct event_store *store, const struct clock_step *step)
{
	uint64_t tolerance_ns = MIN(magnitude(step->step_ns) / 2, LASTING_NS);

	for (int i = 0; i < EVENT_CLASSES; i++) {
		struct event_iterator at = weft__event_ring_seek(&store->rings[i], step->after);

		for (; at.record && at.record->position <= step->end; weft__event_ring_advance(&at)) {
			struct event_record *record = (struct event_record *)at.record;

			if (magnitude(record->time_ns - record->position - step->offset_ns) < tolerance_ns &&
			    record->time_ns + step->step_ns <= INT64_MAX)
				record->time_ns += step->step_ns;
		}
	}
}

static uint64_t field_of(const struct event_record *record, const char *key)
{
	const char *at = strstr(event_record_view(record).data, key);

	return at ? (uint64_t)strtoll(at + strlen(key), NULL, 10) : 0;
}

void weft__event_clock_init(struct event_clock *clock, struct event_store *store, uint64_t now, uint64_t wall_ns)
{
	struct event_iterator at = weft__event_ring_seek(&store->rings[EVENT_CLASS_WEFT], 0);

	for (; at.record; weft__event_ring_advance(&at))
		if (strcmp(at.record->text, EVENT_CLOCK_STEPPED) == 0)
			correct(store, &(struct clock_step){field_of(at.record, "\"after\":"), at.record->position - 1,
							    field_of(at.record, "\"offset_ns\":"),
							    field_of(at.record, "\"step_ns\":")});
	*clock = (struct event_clock){wall_ns - now, now, store->last};
}

bool weft__event_clock_update(struct event_clock *clock, struct event_store *store, uint64_t now, uint64_t wall_ns,
			      char data[EVENT_CLOCK_DATA_BYTES])
{
	struct clock_step step = {clock->unsettled, store->last, clock->offset_ns, wall_ns - now - clock->offset_ns};

	if (magnitude(step.step_ns) < STEP_MIN_NS)
		return false;
	if (now - clock->stepped >= LASTING_NS)
		step.after = store->last;
	correct(store, &step);
	*clock = (struct event_clock){wall_ns - now, now, step.after};
	snprintf(data, EVENT_CLOCK_DATA_BYTES,
		 "{\"step_ns\":%" PRId64 ",\"after\":%" PRId64 ",\"offset_ns\":%" PRId64 "}", (int64_t)step.step_ns,
		 (int64_t)step.after, (int64_t)step.offset_ns);
	return true;
}
