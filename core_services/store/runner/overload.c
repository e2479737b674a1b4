/* SPDX-License-Identifier: Apache-2.0 */
#include "runner/overload.h"

#include <sys/param.h>

#define PAUSE_PER_THREAD_NS UINT64_C(200000000)

bool weft__overload_check(struct overload *overload, uint64_t now_ns, uint64_t random)
{
	uint64_t limit = WEFT__RUN_QUEUE_OVERLOADED, length;

	if (now_ns < overload->until_ns)
		return true;
	if (now_ns > overload->until_ns + OVERLOAD_PAUSE_MAX_NS) /* nobody has asked since that pause */
		overload->since_ns = 0;
	if (overload->since_ns)
		limit = OVERLOAD_END + OVERLOAD_END * (now_ns - overload->since_ns) / OVERLOAD_PATIENCE_NS;
	length = overload->run_queue_length();
	if (length <= limit) {
		overload->since_ns = 0;
		return false;
	}
	overload->since_ns = overload->since_ns ?: now_ns;
	overload->until_ns = now_ns + 1 + random % MIN(length * PAUSE_PER_THREAD_NS, OVERLOAD_PAUSE_MAX_NS);
	return true;
}
