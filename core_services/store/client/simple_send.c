/* SPDX-License-Identifier: Apache-2.0 */
/*
 * weft/simple.h: peers and registered names; sends and requests to them.
 */
#include "client/simple.h"

#include <stdlib.h>
#include <string.h>

/* Has a sender, or for "@NAME" a route. */
struct simple_peer {
	struct weft_list link;
	struct weft_sender *sender;
	struct weft_route *route;
	unsigned int op_count;
	char name[];
};

/* A sender retries for ever, so one that is not connected stays only while a call waits for it. */
static void free_if_unused(struct simple_peer *peer)
{
	if (peer->op_count || peer->route || (peer->sender && weft_sender_status(peer->sender) == 0))
		return;
	weft_sender_close(&peer->sender);
	weft_list_remove(&peer->link);
	free(peer);
}

static void on_sender(struct weft_sender *sender, enum weft_sender_event event, int cause, void *peer)
{
	(void)sender, (void)event, (void)cause;
	free_if_unused(peer);
}

void weft__simple_release_peer(struct simple_op *op)
{
	if (!op->peer)
		return;
	op->peer->op_count--;
	free_if_unused(op->peer);
}

void weft__simple_close_peers(struct weft_simple *simple)
{
	WEFT_LIST_FOR_EACH(at, &simple->peers) {
		struct simple_peer *peer = WEFT_CONTAINER_OF(at, struct simple_peer, link);

		weft_sender_close(&peer->sender);
		weft_route_close(&peer->route);
		free_if_unused(peer);
	}
	weft_control_close(&simple->control);
}

static int open_control(struct weft_simple *simple)
{
	struct weft_control_opts opts = simple->control_opts;

	opts.node = simple->node;
	return simple->control ? 0 : weft_control_open_async(&opts, &simple->control);
}

static int find_peer(struct simple_op *op)
{
	WEFT_LIST_FOR_EACH(at, &op->simple->peers)
		if (strcmp(WEFT_CONTAINER_OF(at, struct simple_peer, link)->name, op->name) == 0)
			op->peer = WEFT_CONTAINER_OF(at, struct simple_peer, link);
	if (!op->peer) {
		op->peer = calloc(1, sizeof *op->peer + strlen(op->name) + 1);
		if (!op->peer)
			return weft_set_error(WEFT_ENOMEM, "no memory for the peer \"%s\"", op->name);
		memcpy(op->peer->name, op->name, strlen(op->name));
		weft_list_push_back(&op->simple->peers, &op->peer->link);
	}
	op->peer->op_count++;
	return 0;
}

static int connect_peer(struct weft_simple *simple, struct simple_peer *peer)
{
	struct weft_sender_opts opts = {.size = sizeof opts,
					.on_event = on_sender,
					.wait_for_peer = true,
					.user = peer};
	int rc = 0;

	if (*peer->name != '@') {
		if (!peer->sender)
			rc = weft_sender_open(simple->worker, simple->channel, peer->name, &opts, &peer->sender);
		if (rc == 0)
			rc = weft_sender_wait(peer->sender, 0);
		return rc == -WEFT_ETIMEDOUT ? -WEFT_EAGAIN : rc;
	}
	rc = open_control(simple);
	if (rc == 0 && !peer->route)
		rc = weft_route_open(simple->control, simple->channel, peer->name + 1, NULL, &peer->route);
	return rc;
}

/* Gives 0 when op->peer has a route or a ready sender. */
static int prepare(struct simple_op *op)
{
	int rc = weft__simple_check_open(op->simple);

	if (rc == 0 && !op->name)
		return weft_set_error(WEFT_EINVAL, "the peer is NULL: give NODE, NODE/WORKER or @NAME");
	if (rc == 0 && !op->peer)
		rc = find_peer(op);
	return rc < 0 ? rc : connect_peer(op->simple, op->peer);
}

/* A name without instances, or a cluster without a leader, is waited for. */
static int route_status(const struct simple_op *op, int rc)
{
	if (rc != -WEFT_ENOENT && rc != -WEFT_ESTALE && rc != -WEFT_EAGAIN)
		return rc;
	if (!weft_control_member(op->simple->control))
		return weft_set_error(WEFT_EAGAIN, "cannot look up \"%s\": no weftd answers on this host", op->name);
	return -WEFT_EAGAIN;
}

static int attempt_send(struct simple_op *op)
{
	struct weft_sender *sender;
	int rc = prepare(op);

	if (rc < 0)
		return rc;
	sender = op->peer->sender;
	if (op->peer->route && (rc = weft_route_pick(op->peer->route, &sender, NULL)) < 0)
		return route_status(op, rc);
	rc = weft_send(sender, op->data, op->len_bytes);
	return rc == -WEFT_EAGAIN ? weft_set_error(WEFT_EAGAIN, "\"%s\" is not receiving fast enough", op->name) : rc;
}

int weft_simple_send(struct weft_simple *simple, const char *peer, const void *data, size_t len_bytes,
		     uint64_t deadline_ns)
{
	return weft__simple_run(&(struct simple_op){.attempt = attempt_send,
						    .simple = simple,
						    .name = peer,
						    .data = data,
						    .len_bytes = len_bytes,
						    .deadline_ns = deadline_ns});
}

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	const struct weft_error_info *info = weft_request_error();
	struct simple_op *op = user;

	if (status == 0)
		status = weft__simple_copy(reply, &op->message);
	else
		weft_set_error(-status, "the request to \"%s\" failed: %s", op->name,
			       info && info->message ? info->message : weft_error_text(status));
	weft__simple_finish(op, status);
}

static int attempt_request(struct simple_op *op)
{
	int rc = prepare(op);

	if (rc == 0 && op->peer->route)
		rc = route_status(op, weft_route_request(op->peer->route, op->data, op->len_bytes, op->deadline_ns,
							 on_reply, op, NULL));
	else if (rc == 0)
		rc = weft_request(op->peer->sender, op->data, op->len_bytes, op->deadline_ns, on_reply, op, NULL);
	return rc < 0 ? rc : SIMPLE_IN_FLIGHT;
}

int weft_simple_request(struct weft_simple *simple, const char *peer, const void *data, size_t len_bytes,
			uint64_t deadline_ns, struct weft_simple_message **out)
{
	struct simple_op op = {.attempt = attempt_request,
			       .simple = simple,
			       .name = peer,
			       .data = data,
			       .len_bytes = len_bytes,
			       .deadline_ns = deadline_ns};
	int rc = weft__simple_run(&op);

	if (rc == 0 && out)
		*out = op.message;
	else
		weft_simple_free(op.message);
	return rc;
}

static void on_registered(int status, const struct weft_instance *instance, void *op)
{
	(void)instance;
	weft__simple_finish(op, status);
}

static int attempt_register(struct simple_op *op)
{
	struct weft_register_opts opts;
	int rc;

	weft_register_opts_init(&opts, sizeof opts);
	if ((rc = weft__simple_check_open(op->simple)) < 0 || (rc = open_control(op->simple)) < 0)
		return rc;
	rc = weft_registry_register_async(op->simple->control, op->name, &opts, op->deadline_ns, on_registered, op);
	return rc < 0 ? rc : SIMPLE_IN_FLIGHT;
}

int weft_simple_register(struct weft_simple *simple, const char *name, uint64_t deadline_ns)
{
	if (!name)
		return weft_set_error(WEFT_EINVAL, "the name to register is NULL");
	return weft__simple_run(&(struct simple_op){.attempt = attempt_register,
						    .simple = simple,
						    .name = name + (*name == '@'),
						    .deadline_ns = deadline_ns});
}
