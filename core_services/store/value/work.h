/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a transaction may cost. Work is counted, not timed, and from nothing but the command and the keys and changes that all members
 * have: so all refuse the same ones. A unit is about a nanosecond. Other numbers here need another COMMAND_VERSION.
 */
#ifndef WEFT_VALUE_WORK_H
#define WEFT_VALUE_WORK_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define WORK_MAX UINT64_C(100000000)
#define WORK_ITEM UINT64_C(10)        /* a value, a choice of an enum, a keyword of a rule */
#define WORK_CHANGE UINT64_C(20)      /* of the history, looked at */
#define WORK_SCHEMA_BYTE UINT64_C(64) /* of a new one, which is checked itself */

#define PULSE_STEPS 64u

/* Lets the thread give signs of life from within long work. What comes of that work does not depend on it. */
struct pulse {
	void (*beat)(void *user); /* or NULL */
	void *user;
	unsigned int steps;
};

/* Before what may take milliseconds in one piece. */
static inline void pulse_beat(const struct pulse *pulse)
{
	if (pulse && pulse->beat)
		pulse->beat(pulse->user);
}

/* For each key or value that a loop goes through. */
static inline void pulse_step(struct pulse *pulse)
{
	if (pulse && ++pulse->steps % PULSE_STEPS == 0)
		pulse_beat(pulse);
}

struct work {
	uint64_t done, most;
	struct pulse *pulse; /* or NULL */
};

#define WORK_UNLIMITED (&(struct work){.most = UINT64_MAX})

static inline bool work_is_spent(const struct work *work)
{
	return work->done > work->most;
}

/* Finding a name in a map. */
static inline uint64_t work_of_name(size_t len)
{
	return 2 * WORK_ITEM + len / 2;
}

/* Finding a key in the store. The way to a long one can have two branches for each byte; how many it has differs between members. */
static inline uint64_t work_of_key(size_t len_bytes)
{
	return 160 + len_bytes * len_bytes / 128;
}

#endif
