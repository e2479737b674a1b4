/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whether a disk is slow: not for one hiccup, and not well again for one write that was quick.
 */
#ifndef WEFT_STORAGE_PACE_H
#define WEFT_STORAGE_PACE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define PACE_HANG_NS UINT64_C(1000000000) /* one write that takes so long is enough */

struct pace {
	bool slow;
	unsigned int contrary; /* writes in a row that say otherwise */
	uint64_t smoothed_ns;
};

void weft__pace_note(struct pace *pace, uint64_t took_ns, size_t len_bytes);
/* How long a slow disk that has had nothing to do for idle_ns is left alone before it is tried. */
uint64_t weft__pace_probe_ns(const struct pace *pace, uint64_t idle_ns);

#endif
