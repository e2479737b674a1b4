/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Corrects the times of stored events when the wall clock steps. Positions follow the uptime, so they show the step, and which
 * events got their time from that clock. Each correction is stored as an event, and is applied again when the files are loaded.
 */
#ifndef WEFT_EVENTS_CLOCK_H
#define WEFT_EVENTS_CLOCK_H

#include "events/store.h"

#define EVENT_CLOCK_STEPPED "weft.clock.stepped"
#define EVENT_CLOCK_DATA_BYTES 128

struct event_clock {
	uint64_t offset_ns; /* the wall clock minus the position, modulo 2^64 */
	uint64_t stepped;   /* the position of the last step, or of the start */
	uint64_t unsettled; /* the events after this position follow the next step */
};

/* How positions began in this boot. It is saved beside the events, so that a restart can tell how the wall clock has stepped. */
struct event_clock_origin {
	uint64_t position_offset; /* from the uptime to a position */
	uint64_t offset_ns;       /* as in struct event_clock */
	uint64_t start;           /* earlier boots have the positions up to this one */
};

/* False: dir, which may be NULL, has none of this boot. */
bool weft__event_clock_load(const char *dir, struct event_clock_origin *out);
void weft__event_clock_save(const char *dir, const struct event_clock_origin *origin);
/* For a store that has just been loaded. */
void weft__event_clock_init(struct event_clock *clock, struct event_store *store,
			    const struct event_clock_origin *origin);
/* The position of the newest event, or 0. */
uint64_t weft__event_clock_newest(const struct event_store *store);
/* True: the clock has stepped, and data is that of the event to store. */
bool weft__event_clock_update(struct event_clock *clock, struct event_store *store, uint64_t now, uint64_t wall_ns,
			      char data[EVENT_CLOCK_DATA_BYTES]);

#endif
