/* SPDX-License-Identifier: Apache-2.0 */
/*
 * MPI libraries do not say when more sends follow, and a packet for each small message costs a system call. So a burst is
 * recognised by its timing. Its first sends go out at once, which leaves a ping-pong or a halo exchange alone.
 *
 * Only MPI's sends are held that way, because a rank must call MPI_Finalize. Any other program may exit right after fi_inject.
 */
#include "burst.h"

#define IMMEDIATE_SENDS 2u
#define LONG_BURST 16u /* the next burst is expected to be long too, so none of its sends goes out at once */
#define GAP_MAX_NS 20000u
#define UNTIMED_SENDS 7u /* in a row */

bool wmpi_burst_continues(struct wmpi_burst *burst, uint64_t polls, uint64_t now_ns)
{
	if (polls != burst->polls || now_ns - burst->last_ns > GAP_MAX_NS) {
		burst->follows_long = burst->count == LONG_BURST;
		burst->count = 0;
	}
	burst->polls = polls;
	burst->last_ns = now_ns;
	burst->untimed = 0;
	burst->count += burst->count < LONG_BURST;
	return burst->follows_long || burst->count > IMMEDIATE_SENDS;
}

bool wmpi_burst_begins(const struct wmpi_burst *burst, uint64_t polls)
{
	return polls != burst->polls && burst->count != LONG_BURST;
}

bool wmpi_burst_skips_clock(struct wmpi_burst *burst, uint64_t polls)
{
	return burst->count == LONG_BURST && polls == burst->polls && burst->untimed++ < UNTIMED_SENDS;
}
