/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Releases a device that has gone away or changed, and opens whichever device has the net's address next. The net, its ports and
 * their routes stay, so to their users the outage is packet loss.
 *
 * Each worker destroys and creates its own queues, which keeps locks off the data path. The runner closes the device when all
 * have answered. A worker that is not polled would thus stop the others, so a device that may still work is released only
 * after all workers have answered a ping.
 */
#include "ud/ud.h"
#include "verbs/retry.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/param.h>
#include <weft/assert.h>
#include <weft/errors.h>
#include <weft/log.h>

enum port_change { PORT_DETACH = 1, PORT_ATTACH = 2, PORT_PING = 4 };

static const char *const change_texts[] = {[UD_REMOVED] = RDMA_REMOVED_TEXT,
					   [UD_ADDRESS_LOST] = "has lost its address",
					   [UD_MTU_CHANGED] = "has another MTU"};

static void set_state(struct ud_net *net, enum ud_device_state state)
{
	WEFT_ASSERT(state == (net->recovery.state + 1) % (UD_DEVICE_CLOSED + 1));
	net->recovery.state = state;
}

static void set_timer(struct ud_net *net, uint64_t period_ns)
{
	weft__verbs_set_timer(net->runner, &net->recovery.timer, period_ns);
}

/* ---- ports ---- */

/* On the port's worker. */
static void change_port(struct weft_work_item *item, unsigned int change)
{
	struct ud_port *port = WEFT_CONTAINER_OF(item, struct ud_port, change);
	struct weft_error_scope scope;

	weft_error_scope_begin(&scope);
	if (change == PORT_DETACH)
		weft__ud_port_detach(port);
	else if (change == PORT_ATTACH && weft__ud_port_attach(port) < 0)
		snprintf(port->error, sizeof port->error, "has no queues: %.110s", weft_last_error());
	weft_error_scope_end(&scope, 0);
	/* release: pairs with the acquire of is_changing. */
	atomic_store_explicit(&port->is_changing, false, memory_order_release);
	weft_work_post(port->net->runner, &port->net->recovery.step, 0);
}

static bool is_changing(const struct ud_port *port)
{
	/* acquire: pairs with the release of change_port. */
	return atomic_load_explicit(&port->is_changing, memory_order_acquire);
}

static bool has_queues(const struct ud_port *port)
{
	return atomic_load_explicit(&port->qp_number, memory_order_relaxed);
}

static void change_ports(struct ud_net *net, enum port_change change)
{
	for (unsigned int i = 0; i < WEFT_NET_PORTS_MAX; i++) {
		struct ud_port *port = net->ports[i];

		if (port && port->open && !is_changing(port) && !(change == PORT_ATTACH && has_queues(port))) {
			port->change.run = change_port;
			atomic_store_explicit(&port->is_changing, true, memory_order_relaxed);
			weft_work_post(port->worker, &port->change, change);
		}
	}
}

static const struct ud_port *find_changing_port(const struct ud_net *net)
{
	for (unsigned int i = 0; i < WEFT_NET_PORTS_MAX; i++)
		if (net->ports[i] && is_changing(net->ports[i]))
			return net->ports[i];
	return NULL;
}

/* ---- releasing ---- */

static void set_cause(struct ud_net *net, const char *what)
{
	snprintf(net->recovery.cause, sizeof net->recovery.cause, "the RDMA device %.40s %s",
		 ibv_get_device_name(net->context->device), what);
	net->recovery.cause_bytes = strlen(net->recovery.cause);
}

static void name_late_worker(struct ud_net *net)
{
	const struct ud_port *port = find_changing_port(net);
	struct ud_recovery *recovery = &net->recovery;

	if (!port || recovery->cause[recovery->cause_bytes])
		return;
	snprintf(recovery->cause + recovery->cause_bytes, sizeof recovery->cause - recovery->cause_bytes,
		 ", and worker %.40s is not polled", weft_worker_name(port->worker));
	weft_log(WEFT_LOG_WARN, "ud", "the device cannot be closed yet cause %s", recovery->cause);
}

static void fail(struct ud_net *net, const char *what)
{
	struct ud_recovery *recovery = &net->recovery;

	set_state(net, UD_DEVICE_FAILED);
	set_cause(net, what);
	recovery->is_change_pending = false;
	if (recovery->retry_ns == RDMA_RETRY_FIRST_NS)
		weft_log(WEFT_LOG_WARN, "ud", "closing the device cause %s action it is opened again when it works",
			 recovery->cause);
	weft_worker_remove_fd(net->runner, &recovery->watch);
	weft_work_post(net->runner, &recovery->step, 0);
	set_timer(net, recovery->retry_ns);
}

bool weft__ud_check_device(struct ud_net *net, bool asks_port)
{
	enum ud_device_change change;

	if (net->recovery.state != UD_DEVICE_OPEN)
		return false;
	change = weft__ud_device_change(net, asks_port);
	if (change == UD_REMOVED) {
		fail(net, change_texts[change]);
	} else if (change != UD_UNCHANGED) {
		net->recovery.is_change_pending = true;
		change_ports(net, PORT_PING);
	}
	return change != UD_REMOVED;
}

/* A port without queues is retried alone while another port works. */
static void check_ports(struct ud_net *net)
{
	bool has_working_port = false, is_logged = *net->recovery.cause;
	const char *error = NULL;

	for (unsigned int i = 0; i < WEFT_NET_PORTS_MAX; i++) {
		if (!net->ports[i] || !net->ports[i]->open)
			continue;
		if (has_queues(net->ports[i]))
			has_working_port = true;
		else
			error = net->ports[i]->error;
	}
	if (!error) {
		*net->recovery.cause = 0;
	} else if (!has_working_port) {
		fail(net, error);
	} else if (!is_logged) {
		set_cause(net, error);
		weft_log(WEFT_LOG_WARN, "ud", "a worker cannot use the device cause %s", net->recovery.cause);
	}
}

/* The change may have been undone while a worker was busy. */
static void confirm_change(struct ud_net *net)
{
	enum ud_device_change change = weft__ud_device_change(net, true);

	net->recovery.is_change_pending = false;
	if (change != UD_UNCHANGED)
		fail(net, change_texts[change]);
}

/* Closing the device would wait for such a handle, and hold up the runner. */
static bool is_any_handle_resolving(struct ud_net *net)
{
	WEFT_LIST_FOR_EACH(at, &net->handles)
		if (WEFT_CONTAINER_OF(at, struct ud_handle, in_net)->state == UD_HANDLE_RESOLVING)
			return true;
	return false;
}

static void step(struct weft_work_item *item, unsigned int events)
{
	struct ud_net *net = WEFT_CONTAINER_OF(item, struct ud_net, recovery.step);

	(void)events;
	if (find_changing_port(net))
		return;
	if (net->recovery.is_change_pending) {
		confirm_change(net);
	} else if (net->recovery.state == UD_DEVICE_OPEN) {
		check_ports(net);
	} else if (net->recovery.state == UD_DEVICE_FAILED) {
		set_state(net, UD_DEVICE_RELEASING);
		weft__ud_resolver_resume(net);
		change_ports(net, PORT_DETACH);
	} else if (net->recovery.state == UD_DEVICE_RELEASING && !is_any_handle_resolving(net)) {
		for (unsigned int i = 0; i < WEFT_NET_PORTS_MAX; i++)
			if (net->ports[i] && !net->ports[i]->open)
				weft__ud_port_detach(net->ports[i]);
		weft__ud_device_close(net);
		set_state(net, UD_DEVICE_CLOSED);
		net->recovery.cause[net->recovery.cause_bytes] = 0;
	}
}

/* ---- watching and reopening ---- */

static void on_event(struct weft_fd_watch *watch, uint32_t events, void *user)
{
	bool is_gone = events & (EPOLLERR | EPOLLHUP);
	struct ibv_async_event event;
	struct ud_net *net = user;

	(void)watch;
	while (ibv_get_async_event(net->context, &event) == 0) {
		weft_log(event.event_type == IBV_EVENT_PORT_ACTIVE ? WEFT_LOG_INFO : WEFT_LOG_WARN, "ud",
			 "device %s event %s", ibv_get_device_name(net->context->device),
			 ibv_event_type_str(event.event_type));
		is_gone |= event.event_type == IBV_EVENT_DEVICE_FATAL;
		ibv_ack_async_event(&event);
	}
	if (is_gone || errno == EIO)
		fail(net, change_texts[UD_REMOVED]);
	else
		(void)weft__ud_check_device(net, true);
}

static int watch_events(struct ud_net *net)
{
	int fd = net->context->async_fd;

	fcntl(fd, F_SETFL, fcntl(fd, F_GETFL) | O_NONBLOCK);
	net->recovery.watch = (struct weft_fd_watch){.fd = fd, .events = EPOLLIN, .ready = on_event, .user = net};
	return weft_worker_add_fd(net->runner, &net->recovery.watch);
}

static void reopen(struct ud_net *net)
{
	int rc = weft__ud_device_open(net) ?: watch_events(net);

	if (rc < 0) {
		if (rc != -WEFT_ENODEV)
			snprintf(net->recovery.cause, sizeof net->recovery.cause, "%s", weft_last_error());
		weft__ud_device_close(net);
		return;
	}
	set_state(net, UD_DEVICE_OPEN);
	*net->recovery.cause = 0;
	weft_log(WEFT_LOG_INFO, "ud", "device %s is open again", ibv_get_device_name(net->context->device));
	change_ports(net, PORT_ATTACH);
}

static void on_timer(struct weft_timer *timer, void *user)
{
	struct ud_net *net = user;
	struct ud_recovery *recovery = &net->recovery;

	(void)timer;
	if (recovery->state == UD_DEVICE_OPEN) {
		recovery->retry_ns = RDMA_RETRY_FIRST_NS;
		weft__ud_handles_sweep(net);
		if (weft__ud_check_device(net, false)) {
			change_ports(net, PORT_ATTACH);
			set_timer(net, RDMA_CHECK_NS);
			step(&recovery->step, 0); /* a port may have closed instead of answering */
		}
		return;
	}
	if (recovery->retry_ns == RDMA_CHECK_NS)
		name_late_worker(net);
	if (recovery->retry_ns > RDMA_RETRY_FIRST_NS && recovery->cut) /* the first attempt has failed */
		recovery->cut(recovery->user);
	recovery->retry_ns = MIN(2 * recovery->retry_ns, RDMA_CHECK_NS);
	step(&recovery->step, 0);
	if (recovery->state == UD_DEVICE_CLOSED)
		reopen(net);
	set_timer(net, recovery->state == UD_DEVICE_OPEN ? RDMA_CHECK_NS : recovery->retry_ns);
}

int weft__ud_recovery_start(struct ud_net *net)
{
	int rc = watch_events(net);

	if (rc < 0)
		return rc;
	net->recovery.step.run = step;
	net->recovery.retry_ns = RDMA_RETRY_FIRST_NS;
	weft_timer_init(&net->recovery.timer, on_timer, net);
	set_timer(net, RDMA_CHECK_NS);
	return 0;
}

void weft__ud_recovery_stop(struct ud_net *net)
{
	weft_timer_cancel(net->runner, &net->recovery.timer);
	weft_work_cancel(net->runner, &net->recovery.step);
	if (net->recovery.state == UD_DEVICE_OPEN)
		weft_worker_remove_fd(net->runner, &net->recovery.watch);
}
