/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/replication/window.h"

#include <sys/param.h>

#define DELAY_MAX_NS \
	(REPLICA_LAG_NS / 8) /* on a slow network, a larger batch would cost backups their place in the in-sync set */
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
