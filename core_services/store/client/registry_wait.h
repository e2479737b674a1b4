/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Waiting until there is an instance.
 */
#ifndef WEFT_CLIENT_REGISTRY_WAIT_H
#define WEFT_CLIENT_REGISTRY_WAIT_H

#include "client/client.h"

#include <stdio.h>

/* Nothing wakes the worker when its member hears a leader again. */
#define REGISTRY_LOOK_AGAIN_NS UINT64_C(50000000)

/* After a try that has given *rc: turns the worker if another is worth it. Else *rc is the outcome. */
static inline bool registry_waits_on(struct weft_control *control, uint64_t deadline_ns, int *rc)
{
	uint64_t now_ns = weft_clock_now(weft_clock_real()), again_ns = now_ns + REGISTRY_LOOK_AGAIN_NS;
	char why[480];

	if (*rc != -WEFT_ENOENT && *rc != -WEFT_ESTALE && *rc != -WEFT_EAGAIN)
		return false;
	if (now_ns < deadline_ns) {
		weft_worker_turn(weft_control_worker(control), again_ns < deadline_ns ? again_ns : deadline_ns);
		*rc = weft__control_check(control);
		return *rc == 0;
	}
	snprintf(why, sizeof why, "%s", weft_last_error());
	*rc = weft_set_error(WEFT_ETIMEDOUT, "the time is up, and %s", why);
	return false;
}

#endif
