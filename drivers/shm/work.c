/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The work items between a path's worker and the runner. Events that are merged into one item are handled in a fixed order,
 * which ends with those that end the path.
 */
#include "shm/shm.h"

#include <stdlib.h>
#include <string.h>
#include <weft/assert.h>

/* ---- on the runner ---- */

static void run_grow(struct weft_work_item *item, unsigned int events)
{
	(void)events;
	shm_hot_make_on_runner(WEFT_CONTAINER_OF(item, struct shm_path, work.grow));
}

static void run_close(struct weft_work_item *item, unsigned int events)
{
	struct shm_path *path = WEFT_CONTAINER_OF(item, struct shm_path, work.close);

	if (events & SHM_CLOSE_BYE)
		shm_control_bye(path);
	if (events & SHM_CLOSE_STOP) {
		shm_control_stop(path);
		shm_notify_worker(path, SHM_NOTIFY_LAST);
	}
	if (events & SHM_CLOSE_FREE)
		shm_path_free(path);
}

/* ---- on the worker ---- */

static void run_start(struct weft_work_item *item, unsigned int events)
{
	(void)events;
	shm_path_start_on_worker(WEFT_CONTAINER_OF(item, struct shm_path, work.start));
}

static void take_mapped_shares(struct shm_path *path)
{
	for (unsigned int i = 0; i < SHM_SEGMENTS / 64; i++)
		for (uint64_t bits = atomic_exchange_explicit(&path->shares_mapped[i], 0, memory_order_relaxed); bits;
		     bits &= bits - 1)
			path->shared[i * 64 + (unsigned int)__builtin_ctzll(bits)] = SHM_SHARE_DONE;
}

static void run_notify(struct weft_work_item *item, unsigned int events)
{
	struct shm_path *path = WEFT_CONTAINER_OF(item, struct shm_path, work.notify);

	if (events & SHM_NOTIFY_HOT)
		path->hot.state = path->hot.carving.base ? SHM_HOT_MADE : SHM_HOT_REFUSED;
	if (events & SHM_NOTIFY_HOT && path->hot.state == SHM_HOT_MADE && path->state == SHM_PATH_UP)
		shm_path_share(&path->base, path->hot.carving.segment_id); /* in time for the next burst */
	if (events & SHM_NOTIFY_SHARED)
		take_mapped_shares(path);
	if (events & SHM_NOTIFY_UNSHARE)
		shm_unshare_on_worker(path);
	if (events & SHM_NOTIFY_SOCKET)
		shm_handover_deliver(path);
	if (events & SHM_NOTIFY_FORSAKEN)
		path->forsaken = true;
	if (events & SHM_NOTIFY_DOWN)
		shm_path_down_on_worker(path, path->down_reason, events & SHM_NOTIFY_PROVEN);
	if (events & SHM_NOTIFY_LAST) {
		WEFT_DASSERT(path->finished);
		shm_post_close(path, SHM_CLOSE_FREE);
	}
}

/* ---- posting ---- */

void shm_work_init(struct shm_path *path)
{
	path->work = (struct shm_work){.grow.run = run_grow,
				       .unmap.run = shm_unmap_checked,
				       .close.run = run_close,
				       .start.run = run_start,
				       .notify.run = run_notify};
	shm_handover_init(path);
}

void shm_work_cancel(struct shm_path *path)
{
	weft_work_cancel(path->device->opts.runner, &path->work.grow);
	weft_work_cancel(path->device->opts.runner, &path->work.unmap);
	weft_work_cancel(path->device->opts.runner, &path->work.close);
	weft_work_cancel(path->device->opts.runner, &path->handover.send);
	if (!path->port)
		return;
	weft_work_cancel(path->port->worker, &path->work.start);
	weft_work_cancel(path->port->worker, &path->work.notify);
}

void shm_post_close(struct shm_path *path, unsigned int events)
{
	weft_work_post(path->device->opts.runner, &path->work.close, events);
}

void shm_notify_worker(struct shm_path *path, unsigned int events)
{
	weft_work_post(path->port->worker, &path->work.notify, events);
}

/* ---- connects that failed ---- */

struct shm_failure {
	struct weft_work_item item; /* its group is the port */
	struct shm_port *port;
	void *request;
	int error;
	char why[96];
};

static void run_failure(struct weft_work_item *item, unsigned int events)
{
	struct shm_failure *failure = WEFT_CONTAINER_OF(item, struct shm_failure, item);
	struct shm_port *port = failure->port;

	(void)events;
	port->device->opts.events->connect_failed(port->base.user, failure->request, failure->error, failure->why);
	free(failure);
}

struct shm_failure *shm_failure_new(struct shm_port *port, void *request)
{
	struct shm_failure *failure = malloc(sizeof *failure);

	if (failure)
		*failure = (struct shm_failure){.item = {.run = run_failure, .group = port},
						.port = port,
						.request = request};
	return failure;
}

void shm_failure_post(struct shm_failure *failure, int error, const char *why)
{
	failure->error = error;
	strncpy(failure->why, why, sizeof failure->why - 1);
	weft_work_post(failure->port->worker, &failure->item, 0);
}

void shm_failures_drop(struct shm_port *port)
{
	struct weft_work_item *item;
	unsigned int events;

	while ((item = weft_work_take(port->worker, port, &events)))
		free(WEFT_CONTAINER_OF(item, struct shm_failure, item));
}
