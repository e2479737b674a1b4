/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/replication/window.h"

#include <sys/param.h>
#include <weft/assert.h>

#define DELAY_MAX_NS \
	(REPLICA_LAG_NS / 8) /* on a slow network, a larger batch would cost backups their place in the in-sync set */
#define PIPELINE_DELAY_MAX_NS (2 * DELAY_MAX_NS) /* likewise for more blocks, which queue behind each other */
#define BULK_BYTES (UINT64_C(256) << 10) /* a smaller batch does not show that publishers wait for their windows */

/* Publishers refill their windows after a commit. Without a wait, every other sync would carry only their first messages. */
uint64_t weft__commit_window_linger_ns(const struct commit_window *window, uint64_t len_bytes, uint64_t write_ns)
{
	return window->last_bytes >= BULK_BYTES && len_bytes < window->last_bytes ? MIN(write_ns / 4, DELAY_MAX_NS) : 0;
}

void weft__commit_window_update(struct commit_window *window, uint64_t len_bytes, uint64_t delay_ns)
{
	window->last_bytes = len_bytes;
	if (delay_ns > DELAY_MAX_NS)
		window->extra_steps /= 2;
	else if (len_bytes >= commit_window_bytes(window))
		window->extra_steps = MIN(window->extra_steps + 1, WINDOW_STEPS_MAX - 1);
}

unsigned int weft__commit_window_push(struct commit_window *window, struct window_block block)
{
	unsigned int index = (window->first + window->count) % REPLICA_PIPELINE_MAX;

	WEFT_ASSERT(commit_window_has_room(window));
	window->blocks[index] = block;
	window->count++;
	return index;
}

int weft__commit_window_pop(struct commit_window *window, uint64_t commit, uint64_t now_ns)
{
	unsigned int index = window->first;
	const struct window_block *block = &window->blocks[index], *newest;

	if (!window->count || block->end > commit)
		return -1;
	newest = &window->blocks[(index + window->count - 1) % REPLICA_PIPELINE_MAX];
	weft__commit_window_update(window, block->len_bytes, now_ns - newest->written_ns);
	if (now_ns - block->written_ns > PIPELINE_DELAY_MAX_NS)
		window->extra_blocks /= 2;
	else if (block->len_bytes >= BULK_BYTES && !commit_window_has_room(window))
		window->extra_blocks = MIN(window->extra_blocks + 1, REPLICA_PIPELINE_MAX - 1);
	window->count--;
	window->first = window->count ? (index + 1) % REPLICA_PIPELINE_MAX : 0; /* each index in use holds a buffer */
	return (int)index;
}
