/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A NIC's asynchronous events. All devices of this process on one NIC share them, so whichever reads one passes it on.
 */
#include "verbs/events.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/epoll.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/log.h>

/* A link that is back before a queue pair would have noticed is no reason to leave it. */
#define CUT_NS UINT64_C(250000000)

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct weft_list devices = {&devices, &devices}; /* with the lock */

static struct weft_list stopped = {&stopped, &stopped}; /* paths, with the lock */

void weft__verbs_events_await(struct verbs_path *path)
{
	pthread_mutex_lock(&lock);
	weft_list_push_back(&stopped, &path->in_stopped);
	pthread_mutex_unlock(&lock);
}

void weft__verbs_events_forget(struct verbs_path *path)
{
	pthread_mutex_lock(&lock);
	weft_list_remove(&path->in_stopped);
	pthread_mutex_unlock(&lock);
}

/* It may be another's: this process may use the NIC by itself. */
static void tell_path(const struct ibv_qp *pair)
{
	pthread_mutex_lock(&lock);
	WEFT_LIST_FOR_EACH(at, &stopped) {
		struct verbs_path *path = WEFT_CONTAINER_OF(at, struct verbs_path, in_stopped);

		if (path->qp == pair)
			weft_work_post(path->device->opts.runner, &path->to_runner, VERBS_TELL_LAST);
	}
	pthread_mutex_unlock(&lock);
}

/* A nic_port of 0 means all. */
static void tell_all(const struct ibv_context *context, uint8_t nic_port, unsigned int what)
{
	pthread_mutex_lock(&lock);
	WEFT_LIST_FOR_EACH(at, &devices) {
		struct verbs_device *device = WEFT_CONTAINER_OF(at, struct verbs_device, in_devices);

		if (device->context == context && (!nic_port || device->listener->port_num == nic_port))
			weft_work_post(device->opts.runner, &device->news, what);
	}
	pthread_mutex_unlock(&lock);
}

static void on_event(const struct ibv_context *context, const struct ibv_async_event *event)
{
	bool up = event->event_type == IBV_EVENT_PORT_ACTIVE;

	if (event->event_type == IBV_EVENT_QP_LAST_WQE_REACHED) {
		tell_path(event->element.qp);
		return;
	}
	weft_log(up ? WEFT_LOG_INFO : WEFT_LOG_WARN, "verbs", "device %s event %s",
		 ibv_get_device_name(context->device), ibv_event_type_str(event->event_type));
	if (up || event->event_type == IBV_EVENT_PORT_ERR)
		tell_all(context, (uint8_t)event->element.port_num, up ? VERBS_TELL_LINK_UP : VERBS_TELL_LINK_DOWN);
	else if (event->event_type == IBV_EVENT_DEVICE_FATAL)
		tell_all(context, 0, VERBS_TELL_LINK_DOWN);
}

static void on_async(struct weft_fd_watch *watch, uint32_t events, void *user)
{
	struct verbs_device *device = user;
	struct ibv_async_event event;

	(void)events;
	while (ibv_get_async_event(device->context, &event) == 0) {
		on_event(device->context, &event);
		ibv_ack_async_event(&event);
	}
	if (errno == EIO && !(watch->events & EPOLLET)) { /* the descriptors of a removed device stay ready for ever */
		(void)weft_worker_change_fd(device->opts.runner, watch, EPOLLIN | EPOLLET);
		(void)weft_worker_change_fd(device->opts.runner, &device->handshake_watch, EPOLLIN | EPOLLET);
		weft__verbs_on_removal(device);
	}
}

/* ---- a link that is down: others who use the NIC may have read that it is back ---- */

static bool is_active(const struct verbs_device *device)
{
	struct ibv_port_attr attr;

	return ibv_query_port(device->context, device->listener->port_num, &attr) == 0 && attr.state == IBV_PORT_ACTIVE;
}

uint8_t weft__verbs_active_mtu(const struct verbs_device *device)
{
	struct ibv_port_attr attr;

	return ibv_query_port(device->context, device->listener->port_num, &attr) ? 0 : (uint8_t)attr.active_mtu;
}

bool weft__verbs_is_cut(struct verbs_device *device)
{
	if (device->is_cut)
		device->is_cut = !is_active(device);
	return device->is_cut;
}

static void cut(struct weft_timer *timer, void *user)
{
	struct verbs_device *device = user;

	(void)timer;
	if (is_active(device))
		return;
	device->is_cut = true;
	WEFT_LIST_FOR_EACH(at, &device->ports) {
		struct verbs_port *port = WEFT_CONTAINER_OF(at, struct verbs_port, in_device);

		weft_work_post(port->worker, &port->wake, VERBS_TELL_CUT);
	}
}

static void run_link_change(struct weft_work_item *item, unsigned int what)
{
	struct verbs_device *device = WEFT_CONTAINER_OF(item, struct verbs_device, news);
	struct weft_worker *runner = device->opts.runner;
	bool up = what & VERBS_TELL_LINK_UP;

	/* Both: what is true now. */
	if (up && what & VERBS_TELL_LINK_DOWN)
		up = is_active(device);
	weft_timer_cancel(runner, &device->link);
	if (up)
		device->is_cut = false;
	else
		weft_timer_set(runner, &device->link, weft_clock_now(weft_worker_clock(runner)) + CUT_NS);
}

/* ---- begin and end ---- */

int weft__verbs_events_open(struct verbs_device *device)
{
	/* A descriptor of our own: the runner may watch the NIC for another device already. */
	int fd = fcntl(device->context->async_fd, F_DUPFD_CLOEXEC, 0), rc;

	device->is_cut = false;
	device->news = (struct weft_work_item){.run = run_link_change, .group = device};
	weft_timer_init(&device->link, cut, device);
	if (fd < 0)
		return weft__verbs_error("no descriptor for events");
	rc = weft__verbs_watch(device, &device->async_watch, fd, on_async);
	if (rc < 0) {
		close(fd);
		return rc;
	}
	pthread_mutex_lock(&lock);
	weft_list_push_back(&devices, &device->in_devices);
	pthread_mutex_unlock(&lock);
	return 0;
}

bool weft__verbs_events_close(struct verbs_device *device)
{
	bool is_last = true;

	if (!device->async_watch.ready)
		return false;
	pthread_mutex_lock(&lock);
	weft_list_remove(&device->in_devices);
	WEFT_LIST_FOR_EACH(at, &devices)
		is_last &= WEFT_CONTAINER_OF(at, struct verbs_device, in_devices)->context != device->context;
	pthread_mutex_unlock(&lock);
	weft_work_cancel(device->opts.runner, &device->news);
	weft_timer_cancel(device->opts.runner, &device->link);
	weft_worker_remove_fd(device->opts.runner, &device->async_watch);
	close(device->async_watch.fd);
	device->async_watch.ready = NULL;
	return is_last;
}
