/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The connector: retransmits its connect request until it gets a reply or times out.
 */
#include "path/handshake/attempt.h"
#include "path/handshake/retry_time.h"
#include "path/transmit/control_frames.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/errors.h>
#include <weft/hash.h>
#include <weft_internal/backoff.h>

#define GIVE_UP_NS UINT64_C(2000000000)
#define TIMED_STEPS_MAX 4u /* the rest share the last timeout, so that a peer cannot draw a handshake out */
#define WAIT_MAX_NS UINT64_C(500000000)
#define SLOW_TIMEOUT_DELAYS 2 /* by which the timeout grows for a slow listener */

static void attempt_drop(struct weft__connect_attempt *attempt)
{
	if (attempt->path)
		weft__path_discard(attempt->path);
	weft__session_close(attempt->session);
	free(attempt);
}

/* On the worker: reports the outcome. */
static void attempt_report(struct weft_work_item *work, unsigned int events)
{
	struct weft__connect_attempt *attempt = WEFT_CONTAINER_OF(work, struct weft__connect_attempt, work);
	struct weft__path_port *port = weft__path_port(attempt->path);
	int error = attempt->error;
	const char *why = attempt->why;
	void *request = attempt->path->handshake.request;

	if (events & WEFT__PORT_CLOSING) {
		attempt_drop(attempt);
		return;
	}
	if (error == 0) {
		error = weft__path_begin(port, attempt->path);
		why = error < 0 ? "no route to its address" : NULL;
	}
	if (error < 0) {
		weft__path_discard(attempt->path);
		port->device->opts.events->connect_failed(port->base.user, request, error, why);
	}
	free(attempt);
}

void weft__attempt_end(struct weft__connect_attempt *attempt, int error, const char *why)
{
	struct weft__path_device *device = attempt->device;

	weft_timer_cancel(device->opts.runner, &attempt->timer);
	weft_list_remove(&attempt->link);
	device->driver->route_close(&attempt->route);
	if (attempt->renewed) {
		weft__renewal_end(device, attempt->renewed, error, attempt->session, &attempt->hello);
		attempt_drop(attempt);
		return;
	}
	weft__session_close(attempt->session);
	attempt->session = NULL;
	attempt->error = error;
	attempt->why = why;
	weft__port_post(weft__path_port(attempt->path), &attempt->work, attempt_report);
}

static void send_request(struct weft__connect_attempt *attempt)
{
	if (attempt->session)
		weft__tls_client_fill(attempt);
	weft__handshake_send(attempt->device, attempt->route, attempt->listener_steer, &attempt->handshake);
	weft_timer_set(attempt->device->opts.runner, &attempt->timer,
		       weft__device_now(attempt->device) + attempt->wait_ns);
	attempt->wait_ns = MIN(2 * attempt->wait_ns, MAX(WAIT_MAX_NS, attempt->delay_ns));
}

/* Without the time that this thread has stalled. */
static uint64_t step_took_ns(const struct weft__connect_attempt *attempt)
{
	return attempt->steps ? weft__device_now(attempt->device) + attempt->timeout_ns - attempt->give_up_ns : 0;
}

void weft__attempt_send(struct weft__connect_attempt *attempt)
{
	uint64_t now_ns = weft__device_now(attempt->device),
		 floor_ns = attempt->device->driver->timing.probe_floor_ns * 4;
	/* A peer that was slow to answer one step is not sent the next one more often than that. */
	uint64_t took_ns = step_took_ns(attempt);
	struct weft__slow_listener *slow = weft__slow_listener_find(&attempt->device->slow, &attempt->route->to,
								    now_ns);

	if (slow && attempt->steps && took_ns < slow->delay_ns / 4)
		slow->delay_ns = 2 * took_ns; /* it has caught up */
	attempt->delay_ns = slow ? slow->delay_ns : 0;
	/* Each step has the whole timeout: starting again would only add to the work of a peer that is slow. */
	if (attempt->steps++ < TIMED_STEPS_MAX)
		attempt->give_up_ns = now_ns + attempt->hold_ns + attempt->timeout_ns;
	attempt->wait_ns = attempt->steps <= TIMED_STEPS_MAX ? MAX(floor_ns, MIN(took_ns, WAIT_MAX_NS)) : floor_ns;
	attempt->wait_ns = MAX(attempt->wait_ns, attempt->delay_ns);
	if (attempt->hold_ns)
		weft_timer_set(attempt->device->opts.runner, &attempt->timer, now_ns + attempt->hold_ns);
	else
		send_request(attempt);
}

static void fail_by_mtu(struct weft__connect_attempt *attempt)
{
	struct weft__path_device *device = attempt->device;

	if (!device->mtu_logged) /* a sender that waits for its peer tries again and again */
		weft__log_mtu_too_small(device->driver, &attempt->route->to, false);
	device->mtu_logged = true;
	weft__attempt_end(attempt, -WEFT_EMSGSIZE, "the MTU of the route is too small");
}

static void on_timer(struct weft_timer *timer, void *user)
{
	struct weft__connect_attempt *attempt = user;
	uint64_t now_ns = weft__device_now(attempt->device);

	attempt->give_up_ns += now_ns - timer->deadline_ns; /* time that this thread stalled does not count */
	attempt->had_timeout = !attempt->hold_ns;
	attempt->hold_ns = 0;
	if (attempt->route->payload_max < WEFT__PAYLOAD_MIN)
		fail_by_mtu(attempt);
	else if (now_ns < attempt->give_up_ns + SLOW_TIMEOUT_DELAYS * attempt->delay_ns)
		send_request(attempt);
	else
		weft__attempt_end(attempt, -WEFT_EUNREACHABLE, "no reply from that address");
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

/* With keys, the hello waits until it can be encrypted. */
static void attempt_begin(struct weft__path_device *device, struct weft__connect_attempt *attempt,
			  const struct weft_hello *mine, uint64_t timeout_ns)
{
	attempt->device = device;
	attempt->handshake.form = WEFT__FORM_CONNECT;
	attempt->handshake.incarnation = device->opts.incarnation;
	attempt->handshake.features |= weft__flow_features(device->listener, &attempt->route->to) |
				       weft__device_mode(device);
	attempt->handshake.code = weft__net_port_steer(device->listener);
	*(device->opts.security ? &attempt->hello : &attempt->handshake.hello) = *mine;
	attempt->timeout_ns = timeout_ns;
	weft_timer_init(&attempt->timer, on_timer, attempt);
	weft_list_push_back(&device->connects, &attempt->link);
	weft__attempt_send(attempt);
}

bool weft__connect_renew(struct weft__path_device *device, struct weft__path_keys *keys)
{
	struct weft__connect_attempt *attempt = calloc(1, sizeof *attempt);
	struct weft_hello query = {0};

	if (!attempt || device->driver->route_open(device->listener, &keys->address, &attempt->route) < 0) {
		free(attempt);
		return false;
	}
	attempt->renewed = keys;
	attempt->handshake.from_path = weft_siphash(device->id_key, &device->id_count, sizeof device->id_count) | 1;
	device->id_count++;
	attempt->handshake.features = WEFT__FEATURE_RENEWAL;
	attempt->handshake.steer = 1; /* no port is meant, but a request must name one */
	strcpy(attempt->handshake.wanted, keys->session->node);
	weft__renewal_query(keys, &query);
	attempt_begin(device, attempt, &query, GIVE_UP_NS);
	return true;
}

int weft__path_connect(struct weft_port *base, const char *to, const struct weft_hello *mine, void *request)
{
	struct weft__path_port *port = weft__port_of(base);
	struct weft__path_device *device = port->device;
	struct weft_net_address address;
	char wanted[WEFT_NAME_MAX + 1];
	struct weft__connect_attempt *attempt;
	int rc = read_to(device, to, &address, wanted);

	if (rc < 0)
		return rc;
	attempt = calloc(1, sizeof *attempt);
	if (!attempt)
		return weft_set_error(WEFT_ENOMEM, "cannot connect to %s: no memory", to);
	rc = device->driver->route_open(device->listener, &address, &attempt->route);
	if (rc < 0) {
		free(attempt);
		return rc;
	}
	/* The route has the address as this host sees it, which differs for a link-local one. */
	attempt->path = weft__path_new(device, port, &attempt->route->to);
	if (!attempt->path) {
		device->driver->route_close(&attempt->route);
		free(attempt);
		return weft_set_error(
			WEFT_ENOMEM,
			"cannot connect to %s: no memory, or the limit of %u paths (%u to one host) is reached", to,
			WEFT__PORT_SLOTS, WEFT__SOURCE_PATHS);
	}
	attempt->path->handshake.request = request;
	attempt->handshake.from_path = attempt->path->id;
	attempt->handshake.steer = weft__net_port_steer(port->net);
	attempt->handshake.features = port->stripes.node ? WEFT__FEATURE_STRIPES : 0;
	if (device->opts.security && device->opts.security->is_shared_link &&
	    device->opts.security->is_shared_link(mine))
		attempt->handshake.features |= WEFT__FEATURE_SHARED_LINK;
	strcpy(attempt->handshake.wanted, wanted);
	attempt_begin(device, attempt, mine, device->opts.connect_timeout_ns ?: GIVE_UP_NS);
	return 0;
}

/* A reply must come from the address that the request went to, and name its path id. */
static struct weft__connect_attempt *find_attempt(struct weft__path_device *device,
						  const struct weft__handshake *handshake,
						  const struct weft_net_address *from)
{
	WEFT_LIST_FOR_EACH(at, &device->connects) {
		struct weft__connect_attempt *attempt = WEFT_CONTAINER_OF(at, struct weft__connect_attempt, link);

		if (attempt->handshake.from_path == handshake->to_path &&
		    memcmp(&attempt->route->to, from, sizeof *from) == 0)
			return attempt;
	}
	return NULL;
}

/* Only attempts that are in flight count, so that strangers cannot fill the table. */
static void slow_down(struct weft__path_device *device, const struct weft_net_address *listener, uint64_t delay_ns)
{
	WEFT_LIST_FOR_EACH(at, &device->connects) {
		struct weft__connect_attempt *attempt = WEFT_CONTAINER_OF(at, struct weft__connect_attempt, link);

		if (memcmp(&attempt->route->to, listener, sizeof *listener) != 0 || delay_ns <= attempt->delay_ns)
			continue;
		attempt->delay_ns = MIN(delay_ns, WEFT__SLOW_DELAY_MAX_NS);
		attempt->wait_ns = MAX(attempt->wait_ns, attempt->delay_ns);
		weft__slow_listener_note(&device->slow, listener, delay_ns, weft__device_now(device));
	}
}

/* The back-off from a slow listener can last as long as a cookie, and then each retransmission would carry an expired one. */
static void use_cookie_in_time(struct weft__connect_attempt *attempt)
{
	uint64_t latest_ns = weft__device_now(attempt->device) + WEFT__COOKIE_LIFE_NS / 2;

	if (!attempt->hold_ns && attempt->timer.deadline_ns > latest_ns)
		weft_timer_set(attempt->device->opts.runner, &attempt->timer, latest_ns);
}

/* A slow listener answers each retransmission with another cookie, so only the first one is answered at once. */
static void on_cookie(struct weft__connect_attempt *attempt, const struct weft__handshake *reply)
{
	bool is_first = !attempt->handshake.has_cookie;

	if (!reply->has_cookie)
		return;
	attempt->handshake.has_cookie = true;
	memcpy(attempt->handshake.cookie, reply->cookie, WEFT__COOKIE_BYTES);
	if (!is_first) {
		slow_down(attempt->device, &attempt->route->to, attempt->first_step_ns);
		use_cookie_in_time(attempt);
		return;
	}
	attempt->first_step_ns = step_took_ns(attempt);
	attempt->hold_ns = weft__jitter_ns(MIN(reply->code * WEFT__RETRY_UNIT_NS, WEFT__RETRY_MAX_NS),
					   attempt->handshake.from_path);
	if (attempt->handshake.features & WEFT__FEATURE_MODES && !attempt->session)
		weft__tls_client_begin(attempt, reply);
	else
		weft__attempt_send(attempt);
}

void weft__connect_on_reply(struct weft__path_device *device, const struct weft__handshake *handshake,
			    const struct weft_net_rx *packet)
{
	struct weft__connect_attempt *attempt = find_attempt(device, handshake, &packet->from);

	if (!attempt && handshake->form == WEFT__FORM_COOKIE)
		slow_down(device, &packet->from, GIVE_UP_NS);
	if (!attempt)
		return;
	switch (handshake->form) {
	case WEFT__FORM_COOKIE:
		on_cookie(attempt, handshake);
		break;
	case WEFT__FORM_TLS:
	case WEFT__FORM_ACCEPT:
		if (attempt->session) {
			weft__tls_client_on_reply(attempt, handshake, packet);
			break;
		}
		if (handshake->form == WEFT__FORM_TLS || attempt->handshake.features & WEFT__FEATURE_MODES)
			break; /* a request with keys is never accepted in plain text */
		attempt->path->own = packet->to;
		weft__path_set_peer(attempt->path, handshake);
		weft__attempt_end(attempt, 0, NULL);
		break;
	case WEFT__FORM_REFUSE:
		if (handshake->version != WEFT__WIRE_VERSION) {
			weft__log_version_mismatch(device, handshake, &packet->from);
			weft__attempt_end(attempt, -WEFT_EVERSION, "refused by a peer of another version");
			break;
		}
		if (attempt->session && handshake->features & WEFT__FEATURE_SHARED_LINK)
			break; /* for a duplicate CONNECT: the listener may still take our TLS handshake, and wait for it */
		if (handshake->code == WEFT_EACCES && handshake->hello.len_bytes == 1) {
			weft__tls_client_on_refusal(attempt, handshake);
			break;
		}
		weft__attempt_end(attempt,
				  handshake->code && handshake->code < 4096 ? -(int)handshake->code : -WEFT_EPROTO,
				  "refused by the peer");
		break;
	}
}

void weft__connects_cancel(struct weft__path_device *device, struct weft__path_port *port)
{
	WEFT_LIST_FOR_EACH(at, &device->connects) {
		struct weft__connect_attempt *attempt = WEFT_CONTAINER_OF(at, struct weft__connect_attempt, link);

		if (port && (!attempt->path || weft__path_port(attempt->path) != port))
			continue;
		weft_timer_cancel(device->opts.runner, &attempt->timer);
		weft_list_remove(&attempt->link);
		device->driver->route_close(&attempt->route);
		attempt_drop(attempt);
	}
}
