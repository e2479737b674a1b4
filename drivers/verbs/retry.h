/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How both RDMA drivers notice that a device is gone, and how often they try to open it again.
 */
#ifndef VERBS_RETRY_H
#define VERBS_RETRY_H

#include <errno.h>
#include <infiniband/verbs.h>
#include <unistd.h>
#include <weft/worker.h>

#define RDMA_CHECK_NS UINT64_C(2000000000) /* for the changes that have no event */
#define RDMA_RETRY_FIRST_NS UINT64_C(125000000)
#define RDMA_REMOVED_TEXT "was reset or removed"

/* At a multiple of the period, so that all devices of a runner share one wake-up. */
static inline void weft__verbs_set_timer(struct weft_worker *runner, struct weft_timer *timer, uint64_t period_ns)
{
	uint64_t now_ns = weft_clock_now(weft_worker_clock(runner));

	weft_timer_set(runner, timer, now_ns - now_ns % period_ns + period_ns);
}

/* Soft-RoCE sends no asynchronous event: its removal waits until every process has closed it. */
static inline bool weft__verbs_has_left_sysfs(const struct ibv_context *context)
{
	return access(context->device->dev_path, F_OK) < 0 && errno == ENOENT;
}

#endif
