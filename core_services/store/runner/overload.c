/* SPDX-License-Identifier: Apache-2.0 */
#include "runner/overload.h"

#include <sys/param.h>

#define PAUSE_PER_THREAD_NS UINT64_C(200000000)

bool weft__overload_check(struct overload *overload, uint64_t now_ns, uint64_t random)
{
	uint64_t limit = overload->state == OVERLOAD_WAITING ? OVERLOAD_END : WEFT__RUN_QUEUE_OVERLOADED, length;

	if (now_ns < overload->until_ns)
		return true;
	if (now_ns > overload->until_ns + OVERLOAD_PATIENCE_NS) /* the member has needed no link for long */
		overload->state = OVERLOAD_NONE;
	if (overload->state == OVERLOAD_NONE) {
		overload->since_ns = now_ns;
		limit = WEFT__RUN_QUEUE_OVERLOADED;
	}
	length = overload->run_queue_length();
	overload->until_ns = now_ns;
	if (length > limit + OVERLOAD_END * (now_ns - overload->since_ns) / OVERLOAD_PATIENCE_NS) {
		overload->state = OVERLOAD_WAITING;
		overload->until_ns += 1 + random % MIN(length * PAUSE_PER_THREAD_NS, OVERLOAD_PAUSE_MAX_NS);
	} else if (overload->state != OVERLOAD_NONE) {
		overload->state = length > OVERLOAD_END ? OVERLOAD_TOLERATED : OVERLOAD_NONE;
	}
	return overload->state == OVERLOAD_WAITING;
}
