/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Releases a device that has gone away, and opens whichever device has the address next. The ports stay. Their paths break, so
 * links fail over or reconnect as they do after a loss of the link.
 *
 * The runner destroys and creates all queues, while their workers are detached from them. A worker that is not polled thus
 * holds up the others.
 */
#include "verbs/events.h"
#include "verbs/retry.h"
#include "verbs/verbs.h"

#include <stdio.h>
#include <sys/param.h>
#include <weft/errors.h>
#include <weft/log.h>
#include <weft/problem.h>

#define PROBLEM "NIC"

static void set_state(struct verbs_device *device, enum verbs_device_state state)
{
	WEFT_ASSERT(state == (device->recovery.state + 1) % (VERBS_DEVICE_CLOSED + 1));
	device->recovery.state = state;
	device->recovery.retry_ns = RDMA_RETRY_FIRST_NS;
}

static void raise_problem(const struct verbs_device *device, const char *what, const char *detail)
{
	weft_problem_raise(WEFT_PROBLEM_WARNING, PROBLEM, device->recovery.name, WEFT_NEVER, "%s, and %s%s",
			   device->recovery.cause, what, detail);
}

static struct verbs_port *port_at(struct weft_list *link)
{
	return WEFT_CONTAINER_OF(link, struct verbs_port, in_device);
}

/* ---- releasing ---- */

static void fail(struct verbs_device *device, const char *cause)
{
	struct verbs_recovery *recovery = &device->recovery;

	set_state(device, VERBS_DEVICE_FAILED);
	snprintf(recovery->name, sizeof recovery->name, "%s", ibv_get_device_name(device->context->device));
	recovery->cause = cause;
	weft_log(WEFT_LOG_WARN, "verbs",
		 "closing the device cause the RDMA device %s %s action it is opened again when it works",
		 recovery->name, cause);
	WEFT_LIST_FOR_EACH(at, &device->paths) {
		struct verbs_path *path = WEFT_CONTAINER_OF(at, struct verbs_path, in_device);

		if (path->told)
			weft_work_post(path->port->worker, &path->to_worker, VERBS_TELL_REMOVED);
		else
			weft__verbs_fail(path, -WEFT_EUNREACHABLE, "the RDMA device has gone away");
	}
	weft__verbs_set_timer(device->opts.runner, &recovery->timer, recovery->retry_ns);
}

void weft__verbs_on_removal(struct verbs_device *device)
{
	device->recovery.is_removed = true;
	if (device->recovery.state == VERBS_DEVICE_OPEN)
		fail(device, RDMA_REMOVED_TEXT);
}

/* A port that still has a path, or uses its queues. */
static const struct verbs_port *find_busy_port(struct verbs_device *device)
{
	if (!weft_list_empty(&device->paths))
		return WEFT_CONTAINER_OF(device->paths.next, struct verbs_path, in_device)->port;
	WEFT_LIST_FOR_EACH(at, &device->ports)
		/* acquire: pairs with the release of detach. */
		if (atomic_load_explicit(&port_at(at)->is_detaching, memory_order_acquire))
			return port_at(at);
	return NULL;
}

static void detach_ports(struct verbs_device *device)
{
	WEFT_LIST_FOR_EACH(at, &device->ports) {
		atomic_store_explicit(&port_at(at)->is_detaching, true, memory_order_relaxed);
		weft_work_post(port_at(at)->worker, &port_at(at)->wake, VERBS_TELL_DETACH);
	}
}

static void release(struct verbs_device *device)
{
	WEFT_LIST_FOR_EACH(at, &device->ports)
		weft__verbs_queues_close(port_at(at));
	weft__verbs_nic_close(device);
	device->recovery.is_removed = false;
}

static void continue_release(struct verbs_device *device)
{
	const struct verbs_port *busy = find_busy_port(device);

	if (busy) {
		if (device->recovery.retry_ns == RDMA_CHECK_NS)
			raise_problem(device,
				      "cannot be closed until this worker is polled: ", weft_worker_name(busy->worker));
	} else if (device->recovery.state == VERBS_DEVICE_FAILED) {
		set_state(device, VERBS_DEVICE_RELEASING);
		detach_ports(device);
	} else {
		set_state(device, VERBS_DEVICE_CLOSED);
		release(device);
	}
}

/* ---- watching and reopening ---- */

static bool is_removed(const struct verbs_device *device)
{
	return device->recovery.is_in_sysfs && weft__verbs_has_left_sysfs(device->context);
}

/* A connection keeps the MTU that it began with, so its full packets would be dropped. */
static bool has_path_above_mtu(struct verbs_device *device)
{
	uint8_t mtu = weft_list_empty(&device->paths) ? 0 : weft__verbs_active_mtu(device);

	WEFT_LIST_FOR_EACH(at, &device->paths)
		if (mtu && WEFT_CONTAINER_OF(at, struct verbs_path, in_device)->mine.mtu > mtu)
			return true;
	return false;
}

static int open_all(struct verbs_device *device)
{
	char address[WEFT_NET_TEXT_MAX];
	int rc;

	weft__ip_address_write(&device->address, address);
	rc = weft__verbs_nic_open(device, address);
	if (rc == 0 && is_removed(device)) { /* its removal is not complete */
		device->recovery.is_removed = true;
		return -WEFT_ENODEV;
	}
	WEFT_LIST_FOR_EACH(at, &device->ports)
		rc = rc ?: weft__verbs_queues_open(port_at(at));
	return rc;
}

static void reopen(struct verbs_device *device)
{
	int rc = open_all(device);

	if (rc < 0) {
		if (rc == -WEFT_ENODEV)
			raise_problem(device, "is not back yet: see `rdma link`", "");
		else
			raise_problem(device, "does not open again: ", weft_last_error());
		release(device);
		return;
	}
	set_state(device, VERBS_DEVICE_OPEN);
	weft__verbs_regions_move(&device->application, device->domain);
	weft_problem_clear(PROBLEM, device->recovery.name);
	weft_log(WEFT_LOG_INFO, "verbs", "device %s is open again", ibv_get_device_name(device->context->device));
	WEFT_LIST_FOR_EACH(at, &device->ports)
		weft_work_post(port_at(at)->worker, &port_at(at)->wake, VERBS_TELL_ATTACH);
}

static void on_timer(struct weft_timer *timer, void *user)
{
	struct verbs_device *device = user;
	struct verbs_recovery *recovery = &device->recovery;

	recovery->retry_ns = MIN(2 * recovery->retry_ns, RDMA_CHECK_NS);
	if (recovery->state == VERBS_DEVICE_CLOSED)
		reopen(device);
	else if (recovery->state != VERBS_DEVICE_OPEN)
		continue_release(device);
	else if (is_removed(device))
		weft__verbs_on_removal(device);
	else if (weft__verbs_address_has_moved(device))
		fail(device, "has lost its address");
	else if (has_path_above_mtu(device))
		fail(device, "has a smaller MTU");
	weft__verbs_set_timer(device->opts.runner, timer,
			      recovery->state == VERBS_DEVICE_OPEN ? RDMA_CHECK_NS : recovery->retry_ns);
}

void weft__verbs_recovery_init(struct verbs_device *device)
{
	weft_timer_init(&device->recovery.timer, on_timer, device);
}

void weft__verbs_recovery_start(struct verbs_device *device)
{
	device->recovery.is_in_sysfs = !weft__verbs_has_left_sysfs(device->context);
	weft__verbs_set_timer(device->opts.runner, &device->recovery.timer, RDMA_CHECK_NS);
}

void weft__verbs_recovery_stop(struct verbs_device *device)
{
	weft_timer_cancel(device->opts.runner, &device->recovery.timer);
	if (device->recovery.state != VERBS_DEVICE_OPEN)
		weft_problem_clear(PROBLEM, device->recovery.name);
}
