/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Load shedding for one queue of requests. As in CoDel (RFC 8289), the queue is overloaded once the queueing time has stayed above a
 * target for an interval. Only then are requests shed, and only those that would miss their deadlines. Time is an argument.
 */
#ifndef CHANNEL_SHEDDER_H
#define CHANNEL_SHEDDER_H

#include <stdbool.h>
#include <stdint.h>

enum weft__load {
	WEFT__LOAD_NORMAL,
	WEFT__LOAD_ABOVE_TARGET,
	WEFT__LOAD_SHEDDING, /* a request has been shed since the queueing time was last below the target */
};

/* All zeros is the initial state. */
struct weft__shedder {
	enum weft__load load;
	uint64_t overloaded_ns; /* from when it may shed, unless the queueing time falls below the target */
	uint64_t resume_ns;     /* until then, a queue that grows again is the same overload */
	uint64_t service_ns;    /* moving average of the time that a request takes */
};

/* A request that leaves the queue. */
struct weft__dequeued {
	uint64_t deadline_ns, timeout_ns;
	uint64_t service_ns; /* the average of its client; 0: not known */
	bool has_overtaken;  /* older requests still wait, so a short wait does not show that the overload is over */
};

void weft__shedder_on_served(struct weft__shedder *shedder, uint64_t service_ns);
/* Whether to shed the request, whose deadline is after now_ns. */
bool weft__shedder_on_dequeue(struct weft__shedder *shedder, uint64_t now_ns, const struct weft__dequeued *request);
/* Whether to shed on arrival a request that would wait for wait_ns, so that its caller can try elsewhere. */
bool weft__shedder_refuses(const struct weft__shedder *shedder, uint64_t wait_ns, uint64_t service_ns, uint64_t left_ns,
			   uint64_t timeout_ns);

#endif
