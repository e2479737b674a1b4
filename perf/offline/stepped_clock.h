/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Under callgrind, a round trip outlasts a network's ACK delay, so timers would add work that they never do at full speed.
 * This clock advances only when it is told to.
 */
#ifndef STEPPED_CLOCK_H
#define STEPPED_CLOCK_H

#include <stdbool.h>
#include <stdint.h>

extern _Atomic uint64_t stepped_clock_ns; /* 0: time is real */

/* Keeps weft from using the timestamp counter. Call it before weft reads a clock. False: it uses the counter anyway. */
bool stepped_clock_prepare(void);
/* Instead, slows time by about as much as callgrind slows the program, and keeps the counter. Call it as early. */
void stepped_clock_slow_down(void);

#endif
