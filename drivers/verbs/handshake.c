/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Connection set-up, on the runner. The RDMA connection manager resolves the address and connects a handshake queue pair, over
 * which the layers above exchange hellos (hello.c). Only then is it known which worker gets the path.
 *
 *   active side                                  passive side
 *   address, route, handshake queue pair   ->    handshake queue pair
 *   hello, with its queue pair             ->    accept; queue pair, handed to the worker
 *   queue pair, to the worker              <-    hello, with its queue pair
 *   first packet on the path               ->    it is up
 */
#include "verbs/events.h"
#include "verbs/renew.h"
#include "verbs/verbs.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <weft/errors.h>

#define STEP_MS 2000
#define HANDSHAKE_NS UINT64_C(4000000000)
#define HANDSHAKE_SOFT_NS UINT64_C(8000000000) /* a software device answers when the system lets it */
#define READS_AT_ONCE 16

_Static_assert(WEFT__PUT_OFF_GAP_NS > HANDSHAKE_SOFT_NS + UINT64_C(1000000000),
	       "who asks again within a handshake's time has not paused");

/* ---- failures ---- */

void weft__verbs_fail(struct verbs_path *path, int error, const char *why)
{
	bool asks = path->asks;
	/* Without a handshake slot, the refusal is ours and not the peer's. */
	bool is_peer_verdict = asks && !path->told && (error != -WEFT_EAGAIN || path->greeter >= 0);

	if (path->auth.renews) {
		weft__verbs_renewal_end(path, error);
		return;
	}
	path->error = is_peer_verdict ? weft__put_off(&path->device->put_offs, path->port, path->to, error) : error;
	snprintf(path->refusal, sizeof path->refusal, "%s", why);
	if (path->told) { /* the worker has it, and ends it */
		weft_work_post(path->port->worker, &path->to_worker, VERBS_TELL_DIED);
		return;
	}
	weft__verbs_destroy(path);
	if (asks)
		weft_work_post(path->port->worker, &path->to_worker, VERBS_TELL_FAILED);
	else
		weft__verbs_path_free(path);
}

static void late(struct weft_timer *timer, void *user)
{
	(void)timer;
	weft__verbs_fail(user, -WEFT_EUNREACHABLE, "nobody answers at this address, or the handshake is incomplete");
}

static void begin(struct verbs_path *path)
{
	struct weft_worker *runner = path->device->opts.runner;
	uint64_t time_ns = path->device->opts.connect_timeout_ns
				   ?: (path->device->is_software ? HANDSHAKE_SOFT_NS : HANDSHAKE_NS);

	path->id->context = path;
	weft_timer_init(&path->timer, late, path);
	weft_timer_set(runner, &path->timer, weft_clock_now(weft_worker_clock(runner)) + time_ns);
}

/* ---- the active side ---- */

/* Before the route is resolved: the kernel derives the VLAN priority from the class. */
static int set_traffic_class(struct verbs_path *path)
{
	uint8_t value = (uint8_t)path->device->traffic_class;

	if (path->device->traffic_class < 0)
		return 0;
	return rdma_set_option(path->id, RDMA_OPTION_ID, RDMA_OPTION_ID_TOS, &value, sizeof value);
}

int weft__verbs_dial(struct verbs_port *port, const char *to, struct verbs_path **out)
{
	struct verbs_device *device = port->device;
	struct weft_net_address address, own = device->address;
	union ip_sockaddr from, there;
	struct verbs_path *path;
	int rc = weft__ip_address_read(to, &address);

	WEFT_DASSERT(weft_worker_is_owner(device->opts.runner));
	if (rc < 0)
		return rc;
	if (!weft__ip_address_is_host(&address))
		return weft_set_error(WEFT_EINVAL, "verbs: \"%.80s\" needs a host and a port", to);
	if (weft__ip_address_is_loopback(&address))
		return weft_set_error(WEFT_EUNREACHABLE, "verbs: no RDMA device is at %.80s", to);
	if (device->recovery.state != VERBS_DEVICE_OPEN)
		return weft_set_error(WEFT_EUNREACHABLE, "verbs: the RDMA device %s %s", device->recovery.name,
				      device->recovery.cause);
	if (weft__verbs_is_fenced(device))
		return weft_set_error(WEFT_EUNREACHABLE, "verbs: no connections are made while weftd is silent");
	if (weft__verbs_is_cut(device))
		return weft_set_error(WEFT_EUNREACHABLE, "verbs: the link of device %s is down",
				      ibv_get_device_name(device->context->device));
	weft__ip_address_set_port(&own, 0);
	weft__ip_address_to(&own, &from);
	weft__ip_address_to(&address, &there);
	path = weft__verbs_path_new(device, port);
	if (!path)
		return weft_set_error(WEFT_ENOMEM, "no memory for a path");
	path->asks = true;
	snprintf(path->to, sizeof path->to, "%s", to);
	path->mine.incarnation = device->opts.incarnation;
	if (rdma_create_id(device->channel, &path->id, path, RDMA_PS_TCP) || set_traffic_class(path)) {
		rc = weft__verbs_error("no connection");
		weft__verbs_destroy(path);
		weft__verbs_path_free(path);
		return rc;
	}
	begin(path);
	/* Both ends' addresses: the device is the one that we listen on. */
	if (rdma_resolve_addr(path->id, &from.any, &there.any, STEP_MS)) {
		rc = weft_set_error(WEFT_EUNREACHABLE, "verbs: there is no route to %.80s: %s", to, strerror(errno));
		weft__verbs_destroy(path);
		weft__verbs_path_free(path);
		return rc;
	}
	*out = path;
	return 0;
}

int weft__verbs_connect(struct weft_port *base, const char *to, const struct weft_hello *mine, void *request)
{
	struct verbs_port *port = weft__verbs_port_of(base);
	struct verbs_path *path = NULL;
	int rc = weft__verbs_check_room(port);

	if (rc == 0)
		rc = weft__verbs_dial(port, to, &path);
	if (path) {
		path->request = request;
		path->mine.hello = *mine;
	}
	return rc;
}

/* Everything that the connection manager asks of both sides. */
static struct rdma_conn_param parameters(void)
{
	return (struct rdma_conn_param){.responder_resources = READS_AT_ONCE,
					.initiator_depth = READS_AT_ONCE,
					.retry_count = 7,
					.rnr_retry_count = 7};
}

static void ask(struct verbs_path *path)
{
	struct rdma_conn_param parameter = parameters();
	int rc = weft__verbs_handshake_open(path);

	if (rc == 0 && rdma_connect(path->id, &parameter))
		rc = weft__verbs_error("no connection");
	if (rc < 0)
		weft__verbs_fail(path, rc == -WEFT_EAGAIN ? rc : -WEFT_EUNREACHABLE, weft_last_error());
}

/* ---- the passive side ---- */

static void on_connect_request(struct verbs_device *device, struct rdma_cm_id *id)
{
	struct rdma_conn_param parameter = parameters();
	bool is_usable = id->verbs == device->context && device->recovery.state == VERBS_DEVICE_OPEN &&
			 !weft__verbs_is_fenced(device);
	struct verbs_path *path = is_usable ? weft__verbs_path_new(device, NULL) : NULL;

	if (!path) {
		rdma_reject(id, NULL, 0);
		rdma_destroy_id(id);
		return;
	}
	path->id = id;
	path->mine.incarnation = device->opts.incarnation;
	begin(path);
	if (weft__verbs_handshake_open(path) < 0 || rdma_accept(id, &parameter)) {
		rdma_reject(id, NULL, 0);
		weft__verbs_fail(path, -WEFT_EBUSY, "");
	}
}

/* ---- what the connection manager tells ---- */

/* Why a connection is refused (InfiniBand Architecture, 12.6.7.2). */
enum { NO_SERVICE = 8, OLD_CONNECTION = 10, BY_WILL = 28 };

static void on_refused(struct verbs_path *path, int status)
{
	if (status == BY_WILL || status == OLD_CONNECTION)
		weft__verbs_fail(path, -WEFT_EAGAIN, "the peer accepts no more connections at the moment");
	else
		weft__verbs_fail(path, -WEFT_EUNREACHABLE,
				 status == NO_SERVICE ? "nobody listens at this address"
						      : "the peer's RDMA device refuses a connection");
}

static void on_event(struct verbs_device *device, enum rdma_cm_event_type event, int status, struct rdma_cm_id *id)
{
	struct verbs_path *path = id->context;

	switch (event) {
	case RDMA_CM_EVENT_CONNECT_REQUEST:
		on_connect_request(device, id);
		break;
	case RDMA_CM_EVENT_ADDR_RESOLVED:
		if (rdma_resolve_route(id, STEP_MS))
			weft__verbs_fail(path, -WEFT_EUNREACHABLE, "there is no route to the peer");
		break;
	case RDMA_CM_EVENT_ROUTE_RESOLVED:
		ask(path);
		break;
	case RDMA_CM_EVENT_ESTABLISHED:
		if (path->asks)
			weft__verbs_auth_begin(path);
		break;
	case RDMA_CM_EVENT_REJECTED:
		on_refused(path, status);
		break;
	case RDMA_CM_EVENT_ADDR_ERROR:
	case RDMA_CM_EVENT_ROUTE_ERROR:
	case RDMA_CM_EVENT_UNREACHABLE:
	case RDMA_CM_EVENT_CONNECT_ERROR:
		weft__verbs_fail(path, -WEFT_EUNREACHABLE, "no RDMA device answers at this address");
		break;
	case RDMA_CM_EVENT_DISCONNECTED:
		weft__verbs_fail(path, -WEFT_EPEERRESET, "the peer has gone");
		break;
	case RDMA_CM_EVENT_DEVICE_REMOVAL:
		if (id->verbs == device->context)
			weft__verbs_on_removal(device);
		else /* the address has moved to that device */
			weft__verbs_fail(path, -WEFT_EUNREACHABLE, "the RDMA device has gone away");
		break;
	default:
		break;
	}
}

void weft__verbs_on_channel(struct weft_fd_watch *watch, uint32_t events, void *user)
{
	struct verbs_device *device = user;
	struct rdma_cm_event *event;

	(void)watch;
	(void)events;
	while (rdma_get_cm_event(device->channel, &event) == 0) {
		enum rdma_cm_event_type type = event->event;
		struct rdma_cm_id *id = event->id;
		int status = event->status;

		/* An identifier cannot be destroyed until its events are acknowledged. */
		rdma_ack_cm_event(event);
		on_event(device, type, status, id);
	}
}
