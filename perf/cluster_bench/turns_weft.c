/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Both ends of a request or stream over weft in one thread. PEER is one of:
 *   registry   each host runs weftd, and the programs have no settings
 *   own        each program listens at its host's address, $ADDRESS0 or $ADDRESS1
 *   shared     so does a node that forwards as weftd's data worker does, and takes turns with the programs
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/registry.h>
#include <weft/route.h>
#include <weft/switch.h>
#include <weft/weft.h>

#include "turns.h"

#define MESSAGES_AHEAD 4u
#define PATIENCE_NS UINT64_C(60000000000) /* a turn may be long delayed on a busy machine */

static struct weft_node *nodes[WORK_ROLES];
static struct weft_worker *workers[WORK_ROLES];
static struct weft_route *route;
static struct weft_sender *sender;
static uint64_t sent, completed;

static void check(int rc)
{
	if (rc < 0)
		work_fail(weft_last_error());
}

static bool is_peer(const char *name)
{
	return strcmp(work.peer, name) == 0;
}

static const char *address_of(unsigned int host)
{
	const char *address = getenv(host ? "ADDRESS1" : "ADDRESS0");

	require(address && strchr(address, ':'), "$ADDRESS0 and $ADDRESS1 must be addresses");
	return address;
}

static void open_node(enum role role)
{
	struct weft_node_opts opts;

	weft_node_opts_init(&opts, sizeof opts);
	opts.worker_count = 0;
	opts.peer_timeout_ns = opts.connect_timeout_ns = PATIENCE_NS;
	opts.name = role == ROLE_SERVER ? WORK_NAME : NULL;
	if (role >= ROLE_CLIENT_DAEMON) {
		opts.name = WEFT_SWITCH_NAME;
		opts.role = WEFT_NODE_MEMBER;
		opts.share = address_of(role % 2);
	} else if (!is_peer("registry")) {
		opts.listen = is_peer("shared") ? "member:" : address_of(role);
	}
	check(weft_node_open(&opts, &nodes[role]));
	workers[role] = weft_node_worker(nodes[role], 0);
}

static struct weft_channel *open_host(unsigned int host)
{
	struct weft_channel *channel;

	turns_enter(host);
	if (is_peer("shared"))
		open_node(ROLE_CLIENT_DAEMON + host);
	open_node(host);
	check(weft_channel_open(nodes[host], WORK_NAME, NULL, &channel));
	return channel;
}

static struct weft_control *open_control(enum role role)
{
	struct weft_control_opts opts;
	struct weft_control *control;

	weft_control_opts_init(&opts, sizeof opts);
	opts.node = nodes[role];
	check(weft_control_open(&opts, WEFT_NEVER, &control));
	return control;
}

static void complete(const struct weft_rx *rx)
{
	work_consume(rx->data, rx->len_bytes);
	work_done();
	completed++;
}

static void on_message(struct weft_rx *rx, void *user)
{
	(void)user;
	if (rx->is_request)
		check(weft_reply(rx, rx->data, rx->len_bytes));
	else
		complete(rx);
}

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	(void)user;
	if (status < 0)
		work_fail(weft_error_text(status));
	complete(reply);
}

static void open_server(void)
{
	weft_channel_handle(open_host(1), on_message, NULL);
	if (is_peer("registry"))
		check(weft_registry_register(open_control(ROLE_SERVER), WORK_NAME, NULL, WEFT_NEVER, NULL));
}

static void open_client(void)
{
	struct weft_channel *channel = open_host(0);
	char address[128];

	if (is_peer("registry")) {
		check(weft_route_open(open_control(ROLE_CLIENT), channel, WORK_NAME, NULL, &route));
		return;
	}
	snprintf(address, sizeof address, "member%s", strchr(address_of(1), ':'));
	check(weft_node_set_peer(nodes[ROLE_CLIENT], WORK_NAME, is_peer("shared") ? address : address_of(1)));
	check(weft_sender_open(workers[ROLE_CLIENT], channel, WORK_NAME, NULL, &sender));
}

/* A route has no instance until it has heard of the registration. */
static bool has_succeeded(int rc)
{
	if (rc != -WEFT_EAGAIN && (rc != -WEFT_ENOENT || sent))
		check(rc);
	return rc == 0;
}

static void send_request(void)
{
	static bool is_produced;
	int rc;

	if (sent > completed)
		return;
	if (!is_produced)
		work_produce(work.buffer);
	rc = route ? weft_route_request(route, work.buffer, work.len_bytes, WEFT_NEVER, on_reply, NULL, NULL)
		   : weft_request(sender, work.buffer, work.len_bytes, WEFT_NEVER, on_reply, NULL, NULL);
	is_produced = !has_succeeded(rc);
	sent += !is_produced;
}

static void send_loan(void)
{
	static struct weft_loan *loan;

	if (!loan && sent - completed < MESSAGES_AHEAD &&
	    has_succeeded(weft_loan_get(workers[ROLE_CLIENT], work.len_bytes, &loan)))
		work_produce(weft_loan_data(loan));
	if (loan && (!route || has_succeeded(weft_route_pick(route, &sender, NULL))) &&
	    has_succeeded(weft_send_loan(sender, loan, NULL))) {
		loan = NULL;
		sent++;
	}
}

static void take_turn(enum role role)
{
	if (!workers[role])
		return;
	turns_begin(role);
	weft_worker_poll(workers[role]);
}

/* In the order in which a message and its answer travel. */
static void take_turns(void)
{
	take_turn(ROLE_CLIENT_DAEMON);
	take_turn(ROLE_SERVER_DAEMON);
	take_turn(ROLE_SERVER);
	take_turn(ROLE_SERVER_DAEMON);
	take_turn(ROLE_CLIENT_DAEMON);
	take_turn(ROLE_CLIENT);
}

static void request_round(void)
{
	send_request();
	take_turns();
}

static void stream_round(void)
{
	send_loan();
	take_turns();
}

int main(int argc, char **argv)
{
	work_init(argc, argv);
	open_server();
	open_client();
	turns_run(work_is("request") ? request_round : stream_round);
}
