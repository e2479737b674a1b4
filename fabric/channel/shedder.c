/* SPDX-License-Identifier: Apache-2.0 */
#include "channel/shedder.h"

#include <sys/param.h>

#define TARGET_NS UINT64_C(5000000)
#define INTERVAL_NS UINT64_C(100000000)
#define RETURN_MAX_NS UINT64_C(50000000)
#define AVERAGED 16u

/*
 * The time that a request needs for its handler and for the reply's way back. The cap lets fresh requests run, which corrects an
 * average that is too high.
 */
static uint64_t needed_ns(const struct weft__shedder *shedder, uint64_t service_ns, uint64_t timeout_ns)
{
	return MIN(2 * (service_ns ?: shedder->service_ns) + MIN(timeout_ns / 8, RETURN_MAX_NS),
		   timeout_ns - timeout_ns / 4);
}

void weft__shedder_on_served(struct weft__shedder *shedder, uint64_t service_ns)
{
	uint64_t average_ns = shedder->service_ns ?: service_ns;

	shedder->service_ns = average_ns - average_ns / AVERAGED + service_ns / AVERAGED;
}

bool weft__shedder_on_dequeue(struct weft__shedder *shedder, uint64_t now_ns, const struct weft__dequeued *request)
{
	uint64_t left_ns = request->deadline_ns - now_ns, timeout_ns = request->timeout_ns;

	if (left_ns >= timeout_ns - MIN(TARGET_NS, timeout_ns / 8)) {
		if (!request->has_overtaken)
			shedder->load = WEFT__LOAD_NORMAL;
		return false;
	}
	if (shedder->load == WEFT__LOAD_NORMAL) {
		shedder->load = WEFT__LOAD_ABOVE_TARGET;
		shedder->overloaded_ns = now_ns < shedder->resume_ns ? now_ns : now_ns + INTERVAL_NS;
	}
	if (now_ns < shedder->overloaded_ns || left_ns >= needed_ns(shedder, request->service_ns, timeout_ns))
		return false;
	shedder->load = WEFT__LOAD_SHEDDING;
	shedder->resume_ns = now_ns + INTERVAL_NS;
	return true;
}

bool weft__shedder_refuses(const struct weft__shedder *shedder, uint64_t wait_ns, uint64_t service_ns, uint64_t left_ns,
			   uint64_t timeout_ns)
{
	return shedder->load == WEFT__LOAD_SHEDDING && wait_ns &&
	       left_ns < wait_ns + needed_ns(shedder, service_ns, timeout_ns);
}
