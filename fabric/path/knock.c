/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Who knocks at another node's door, on the runner: again and again, until somebody answers or it is given up.
 */
#include "path/device.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>

#define GIVE_UP_NS UINT64_C(2000000000)
#define WAIT_MAX_NS UINT64_C(500000000)

static void knock_drop(struct weft__errand *errand)
{
	struct weft__knock *knock = WEFT_CONTAINER_OF(errand, struct weft__knock, errand);

	weft__path_forget(knock->path);
	free(knock);
}

/* On the worker: the outcome. */
static void knock_over(struct weft__errand *errand)
{
	struct weft__knock *knock = WEFT_CONTAINER_OF(errand, struct weft__knock, errand);
	struct weft__path_port *port = errand->port;
	int error = knock->error;
	const char *why = knock->why;
	void *request = knock->path->request;

	if (error == 0) {
		error = weft__path_begin(port, knock->path);
		why = error < 0 ? "no way to its address" : NULL;
	}
	if (error < 0) {
		weft__path_forget(knock->path);
		port->device->opts.events->connect_failed(port->base.user, request, error, why);
	}
	free(knock);
}

static void knock_end(struct weft__knock *knock, int error, const char *why)
{
	struct weft__path_device *device = knock->device;

	weft_timer_cancel(device->opts.runner, &knock->timer);
	weft_list_remove(&knock->link);
	device->driver->route_close(&knock->route);
	knock->error = error;
	knock->why = why;
	knock->errand.run = knock_over;
	knock->errand.drop = knock_drop;
	weft__errand_run(device, &knock->errand);
}

static void knock_now(struct weft__knock *knock)
{
	weft__greeting_send(knock->device, knock->route, 0, &knock->greeting);
	weft_timer_set(knock->device->opts.runner, &knock->timer, weft__device_now(knock->device) + knock->wait_ns);
	knock->wait_ns = knock->wait_ns * 2 < WAIT_MAX_NS ? knock->wait_ns * 2 : WAIT_MAX_NS;
}

static void fail_by_mtu(struct weft__knock *knock)
{
	struct weft__path_device *device = knock->device;

	if (!device->mtu_said) /* a sender that waits for its peer tries again and again */
		weft__mtu_too_small(device->driver, &knock->route->to, false);
	device->mtu_said = true;
	knock_end(knock, -WEFT_EMSGSIZE, "the MTU of the route is too small");
}

static void knock_again(struct weft_timer *timer, void *user)
{
	struct weft__knock *knock = user;
	uint64_t now_ns = weft__device_now(knock->device);

	knock->give_up_ns += now_ns - timer->deadline_ns; /* we stood still, and the answer may lie here */
	if (knock->route->payload_max < WEFT__PAYLOAD_MIN)
		fail_by_mtu(knock);
	else if (now_ns < knock->give_up_ns)
		knock_now(knock);
	else
		knock_end(knock, -WEFT_EUNREACHABLE, "nobody answers there");
}

/* "ADDRESS", or "ADDRESS/NAME" where several nodes may be at an address. */
static int read_to(const struct weft__path_device *device, const char *to, struct weft_net_address *address,
		   char wanted[WEFT_NAME_MAX + 1])
{
	const char *slash = strrchr(to, '/');
	char text[WEFT_NET_TEXT_MAX];

	snprintf(wanted, WEFT_NAME_MAX + 1, "%s", slash ? slash + 1 : "");
	if (!slash)
		return device->driver->address_read(to, address);
	snprintf(text, sizeof text, "%.*s", (int)(slash - to), to);
	return device->driver->address_read(text, address);
}

int weft__knock_connect(struct weft_port *base, const char *to, const struct weft_hello *mine, void *request)
{
	struct weft__path_port *port = weft__port_of(base);
	struct weft__path_device *device = port->device;
	struct weft_net_address address;
	char wanted[WEFT_NAME_MAX + 1];
	struct weft__knock *knock;
	int rc = read_to(device, to, &address, wanted);

	if (rc < 0)
		return rc;
	knock = calloc(1, sizeof *knock);
	if (!knock || !(knock->path = weft__path_new(device, port, &address))) {
		free(knock);
		return weft_set_error(
			WEFT_ENOMEM, "no memory, or no place of %u for paths, %u of them to one machine, for one to %s",
			WEFT__PORT_SLOTS, WEFT__SOURCE_PATHS, to);
	}
	rc = device->driver->route_open(device->door, &address, &knock->route);
	if (rc < 0) {
		weft__path_forget(knock->path);
		free(knock);
		return rc;
	}
	knock->device = device;
	knock->errand.port = port;
	knock->path->request = request;
	knock->path->asked = true;
	knock->greeting = (struct weft__greeting){.form = WEFT__FORM_KNOCK,
						  .from_path = knock->path->id,
						  .incarnation = device->opts.incarnation,
						  .features = WEFT__FEATURES,
						  .steer = weft__net_port_steer(port->net),
						  .code = weft__net_port_steer(device->door),
						  .hello = *mine};
	strcpy(knock->greeting.wanted, wanted);
	knock->wait_ns = device->driver->timing.probe_floor_ns * 4;
	knock->give_up_ns = weft__device_now(device) + (device->opts.connect_timeout_ns ?: GIVE_UP_NS);
	weft_timer_init(&knock->timer, knock_again, knock);
	weft_list_push_back(&device->knocks, &knock->link);
	knock_now(knock);
	return 0;
}

/* The knock that this answers: the answer comes from where we knocked, and names the path that we drew. */
static struct weft__knock *knock_of(struct weft__path_device *device, const struct weft__greeting *greeting,
				    const struct weft_net_address *from)
{
	WEFT_LIST_FOR_EACH(at, &device->knocks) {
		struct weft__knock *knock = WEFT_CONTAINER_OF(at, struct weft__knock, link);

		if (knock->greeting.from_path == greeting->to_path &&
		    memcmp(&knock->route->to, from, sizeof *from) == 0)
			return knock;
	}
	return NULL;
}

void weft__knock_answered(struct weft__path_device *device, const struct weft__greeting *greeting,
			  const struct weft_net_rx *packet)
{
	struct weft__knock *knock = knock_of(device, greeting, &packet->from);

	if (!knock)
		return;
	switch (greeting->form) {
	case WEFT__FORM_COOKIE:
		if (knock->greeting.has_cookie &&
		    memcmp(knock->greeting.cookie, greeting->cookie, WEFT__COOKIE_BYTES) == 0)
			return; /* it came twice */
		knock->greeting.has_cookie = greeting->has_cookie;
		memcpy(knock->greeting.cookie, greeting->cookie, WEFT__COOKIE_BYTES);
		weft__greeting_send(device, knock->route, 0, &knock->greeting);
		break;
	case WEFT__FORM_ACCEPT:
		knock->path->own = packet->to;
		weft__path_know_peer(knock->path, greeting);
		knock_end(knock, 0, NULL);
		break;
	case WEFT__FORM_REFUSE:
		if (greeting->version != WEFT__WIRE_VERSION) {
			weft__version_differs(device, greeting, &packet->from);
			knock_end(knock, -WEFT_EVERSION, "refused by a peer of another version");
			break;
		}
		knock_end(knock, greeting->code && greeting->code < 4096 ? -(int)greeting->code : -WEFT_EPROTO,
			  "refused by the peer");
		break;
	}
}

void weft__knocks_drop(struct weft__path_device *device, struct weft__path_port *port)
{
	WEFT_LIST_FOR_EACH(at, &device->knocks) {
		struct weft__knock *knock = WEFT_CONTAINER_OF(at, struct weft__knock, link);

		if (port && knock->errand.port != port)
			continue;
		weft_timer_cancel(device->opts.runner, &knock->timer);
		weft_list_remove(&knock->link);
		device->driver->route_close(&knock->route);
		knock_drop(&knock->errand);
	}
}
