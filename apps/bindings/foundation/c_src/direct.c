/* SPDX-License-Identifier: Apache-2.0 */
/* Requests between BEAMs on a direct channel. -WEFT_EAGAIN always means that the other BEAM has not seen the request. */
#include "bridge.h"

#include <stdlib.h>
#include <string.h>
#include <weft/driver.h>
#include <weft/route.h>

#define CHANNEL "foundation.messages"
#define MESSAGE_MAX_BYTES ((size_t)64 << 20)

struct beam_route {
	struct weft_list link;
	struct weft_route *route;
	char *name;
};

struct beam_call {
	struct weft_list link;
	struct weft_call *call;
	uint64_t number;
};

static struct weft_list routes = {&routes, &routes}, calls = {&calls, &calls};
static struct weft_channel *channel;
static uint64_t last_number;

static int open_channel(void)
{
	struct weft_channel_opts opts;

	if (channel)
		return 0;
	/* An answer that was meant for an earlier port program must match no call. */
	last_number = weft_node_incarnation(bridge_opts.node);
	weft_channel_opts_init(&opts, sizeof opts);
	opts.max_message_bytes = MESSAGE_MAX_BYTES;
	return weft_channel_open(bridge_opts.node, CHANNEL, &opts, &channel);
}

/* weftd does not see these requests, so both ends ask it. They need the same kind of grant as the other channels. */
static int authorize(const char *member, uint32_t uid)
{
	struct weft_access_request request = {member, uid, WEFT_RESOURCE_TOPIC, CHANNEL, .is_write = true};

	return weft_control_authorize(bridge_control, &request);
}

/* ---- sending ---- */

static int look_up(const char *name)
{
	struct weft_filter any = {.tolerated = WEFT_ANY_CONDITION, .allow_stale = true};
	struct weft_instance instance;

	return weft_registry_lookup(bridge_control, name, &any, &instance);
}

static void close_dead_routes(void)
{
	WEFT_LIST_FOR_EACH(at, &routes) {
		struct beam_route *entry = WEFT_CONTAINER_OF(at, struct beam_route, link);

		if (look_up(entry->name) != -WEFT_ENOENT)
			continue;
		weft_route_close(&entry->route);
		weft_list_remove(at);
		free(entry->name);
		free(entry);
	}
}

static int find_route(const char *name, struct weft_route **out)
{
	struct weft_route_opts opts;
	struct beam_route *entry;
	int rc;

	WEFT_LIST_FOR_EACH(at, &routes) {
		entry = WEFT_CONTAINER_OF(at, struct beam_route, link);
		if (strcmp(entry->name, name) == 0) {
			*out = entry->route;
			return 0;
		}
	}
	close_dead_routes();
	weft_route_opts_init(&opts, sizeof opts);
	opts.filter = (struct weft_filter){.tolerated = WEFT_ANY_CONDITION, .allow_stale = true};
	rc = open_channel() ?: weft_route_open(bridge_control, channel, name, &opts, out);
	if (rc)
		return rc;
	entry = allocated(malloc(sizeof *entry));
	*entry = (struct beam_route){.route = *out, .name = allocated(strdup(name))};
	weft_list_push_back(&routes, &entry->link);
	return 0;
}

static void on_reply(struct weft_rx *rx, int status, void *id)
{
	if (status == 0)
		reply(id, "row", "b", rx->data, rx->len_bytes);
	else
		weft_set_error(status, "a request to another BEAM failed: %s", weft_error_text(status));
	reply_status(status, id);
}

/*
 * registry name, data. libweft sends a large one as a loan. The row is the answer, or "unconnected" and the reason if there is no
 * link yet.
 */
static int send_request(const struct port_request *r)
{
	struct weft_sender *sender;
	struct weft_route *route;
	int rc = look_up(r->arg[0]) ?: authorize(NULL, WEFT_ACCESS_SELF) ?: find_route(r->arg[0], &route);

	if (rc)
		return rc;
	rc = weft_route_request(route, r->arg[1], r->len_bytes[1], r->deadline_ns, on_reply, r->id, NULL);
	if (rc != -WEFT_ENOENT && rc != -WEFT_EAGAIN)
		return rc ?: PENDING;
	if (weft_route_pick(route, &sender, NULL) == 0)
		return weft_set_error(WEFT_EAGAIN, "%s is behind, so nothing was sent", r->arg[0]);
	reply(r->id, "row", "ss", "unconnected", weft_last_error());
	return 0;
}

/* ---- serving ---- */

/* Without certificates, the sender on another host is unknown. */
static int authorize_sender(const struct weft_rx *rx)
{
	struct weft_auth auth;
	int rc = weft_rx_auth(rx, &auth, sizeof auth);

	if (rc < 0)
		return rc;
	if (auth.method == WEFT_AUTH_CERTIFICATE && (auth.delegated || auth.member))
		return authorize(auth.name, auth.uid);
	return auth.uid == UINT32_MAX ? 0 : authorize(NULL, auth.uid);
}

static void on_request(struct weft_rx *rx, void *id)
{
	struct beam_call *entry = allocated(calloc(1, sizeof *entry));
	int rc = authorize_sender(rx) ?: weft_rx_defer(rx, &entry->call);

	if (rc < 0) {
		weft_reply_error(rx, rc);
		free(entry);
		return;
	}
	entry->number = ++last_number;
	weft_list_push_back(&calls, &entry->link);
	reply(id, "event", "ub", entry->number, rx->data, rx->len_bytes);
}

/* registry name. It serves until the port closes. */
static int serve(const struct port_request *r)
{
	int rc = open_channel();

	if (rc < 0)
		return rc;
	weft_channel_handle(channel, on_request, r->id);
	return weft_registry_register(bridge_control, r->arg[0], NULL, r->deadline_ns, NULL);
}

/* A reply has one attempt, so this first waits until there is a buffer of its size. */
static int await_buffer(size_t len_bytes, uint64_t deadline_ns)
{
	struct weft_loan *loan;
	int rc;

	if (len_bytes > MESSAGE_MAX_BYTES)
		return -WEFT_EMSGSIZE;
	while ((rc = weft_loan_get(weft_control_worker(bridge_control), len_bytes, &loan)) == -WEFT_EAGAIN)
		if (!wait_to_retry(deadline_ns))
			return -WEFT_ENOMEM;
	if (rc == 0)
		weft_loan_release(loan);
	return rc;
}

/* the call's number, data */
static int answer(const struct port_request *r)
{
	int status = await_buffer(r->len_bytes[1], r->deadline_ns);
	uint64_t number = strtoull(r->arg[0], NULL, 10);

	WEFT_LIST_FOR_EACH(at, &calls) {
		struct beam_call *entry = WEFT_CONTAINER_OF(at, struct beam_call, link);
		struct weft_call *call = entry->call;

		if (entry->number != number)
			continue;
		weft_list_remove(at);
		free(entry);
		return weft_call_reply(call, status, r->arg[1], status ? 0 : r->len_bytes[1]);
	}
	return 0;
}

const struct port_operation direct_operations[] = {
	{"request", "sb", send_request},
	{"serve", "s", serve},
	{"answer", "sb", answer},
	{0},
};
