/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The client's side of the protocol, as blocking calls.
 */
#include "selftest/selftest.h"

#include <endian.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define TIMEOUT_NS UINT64_C(30000000000) /* of one step */
#define TURN_NS UINT64_C(10000000)
#define PENDING 1
#define COPY_MAX_BYTES 4096u

uint64_t selftest_now(void)
{
	return weft_clock_now(weft_clock_real());
}

/* One turn of the worker; an error once waiting is pointless. */
static int turn(struct selftest_client *client, uint64_t deadline_ns)
{
	uint64_t now_ns = selftest_now();

	if (stream_interrupted)
		return -WEFT_EINTR;
	if (now_ns > deadline_ns)
		return -WEFT_ETIMEDOUT;
	weft_worker_turn(client->worker, now_ns + TURN_NS);
	return 0;
}

static int await_call(struct selftest_client *client, const struct selftest_call *call, uint64_t deadline_ns)
{
	int rc = 0;

	while (rc == 0 && call->status == PENDING)
		rc = turn(client, deadline_ns);
	return rc < 0 ? rc : call->status;
}

/* ---- connecting ---- */

/* A NIC that has its own address (dpdk) must be opened through the fault driver as well. NULL: WEFT_LISTEN as it is. */
static const char *listen_with_faults(const char *addresses, char listen[STREAM_PEERS_MAX])
{
	const char *own = secure_getenv("WEFT_LISTEN"), *at = own;
	size_t len = strcspn(addresses, ":") + 1;

	while (at && strncmp(at, addresses, len) != 0)
		at = strchr(at, ',') ? strchr(at, ',') + 1 : NULL;
	if (!at)
		return NULL;
	snprintf(listen, STREAM_PEERS_MAX, "%.*sfault+%s", (int)(at - own), own, at);
	return listen;
}

static int connect_by_name(struct selftest_client *client, const char *addresses, const char *faults)
{
	char peers[2 * STREAM_PEERS_MAX], listen[STREAM_PEERS_MAX];
	struct weft_node_opts opts;
	struct weft_channel *channel;
	const char *text;
	int rc;

	snprintf(peers, sizeof peers, "%s=%s%s", client->peer, faults ? "fault+" : "", addresses);
	weft_node_opts_init(&opts, sizeof opts);
	opts.peers = peers;
	opts.peers_elsewhere = true;
	opts.security = client->opts->security;
	opts.faults = faults;
	opts.listen = faults ? listen_with_faults(addresses, listen) : NULL;
	rc = selftest_open(&opts, &client->node, &channel);
	if (rc < 0)
		return rc;
	client->worker = weft_node_worker(client->node, 0);
	rc = weft_sender_open(client->worker, channel, client->peer, NULL, &client->sender);
	if (rc < 0)
		return rc;
	rc = stream_sender_wait(client->sender, selftest_now() + TIMEOUT_NS);
	if (rc == -WEFT_EACCES)
		return weft_set_error(rc, "the handshake fails: use credentials that both sides accept");
	for (unsigned int i = 0; rc < 0 && (text = weft_node_degraded(client->node, i)); i++)
		if (weft_node_degraded_require(client->node, i) == WEFT_REQUIRE_NETWORKS)
			return weft_set_error(rc, "%s", text);
	if (rc < 0)
		return weft_set_error(rc,
				      "%s: is `weft selftest --listen` running there, and does the firewall allow it?",
				      weft_error_text(rc));
	return 0;
}

int selftest_connect(struct selftest_client *client, const char *addresses, const char *faults)
{
	int rc = connect_by_name(client, addresses, faults);

	if (rc < 0 && client->sender && weft_sender_stranger(client->sender)) {
		snprintf(client->peer, sizeof client->peer, "%s", weft_sender_stranger(client->sender));
		selftest_disconnect(client);
		rc = connect_by_name(client, addresses, faults);
	}
	return rc < 0 ? rc : selftest_sync(client);
}

void selftest_disconnect(struct selftest_client *client)
{
	weft_node_close(&client->node);
	client->sender = NULL;
	client->sent_messages = 0;
}

/* ---- requests ---- */

static int request(struct selftest_client *client, struct selftest_call *call, weft_reply_fn *on_reply, void *user,
		   uint64_t deadline_ns)
{
	int rc;

	call->status = PENDING;
	while ((rc = weft_request(client->sender, call->data, call->len_bytes, WEFT_NEVER, on_reply, user, NULL)) ==
		       -WEFT_EAGAIN &&
	       (rc = turn(client, deadline_ns)) == 0)
		;
	return rc;
}

/* Waits for the reply, and repeats the request while the listener has no buffer for it. */
static int await_reply(struct selftest_client *client, struct selftest_call *call, weft_reply_fn *on_reply, void *user,
		       uint64_t deadline_ns)
{
	int rc;

	while ((rc = await_call(client, call, deadline_ns)) == -WEFT_EAGAIN &&
	       (rc = request(client, call, on_reply, user, deadline_ns)) == 0)
		;
	return rc;
}

static void on_echo(struct weft_rx *reply, int status, void *user)
{
	struct selftest_call *call = user;

	call->status = status;
	if (reply && (reply->len_bytes != call->len_bytes ||
		      (call->len_bytes && memcmp(reply->data, call->data, call->len_bytes) != 0)))
		call->status = -WEFT_EIO;
}

int selftest_echo(struct selftest_client *client, size_t first_bytes, unsigned int count)
{
	uint64_t deadline_ns = selftest_now() + TIMEOUT_NS;
	struct selftest_call *call = client->calls;
	int rc = 0;

	for (unsigned int i = 0; rc == 0 && i < count; i++) {
		call = &client->calls[i];
		call->len_bytes = first_bytes + i;
		call->data = client->pattern + call->len_bytes % 251; /* so that stale bytes do not match */
		rc = request(client, call, on_echo, call, deadline_ns);
	}
	for (unsigned int i = 0; rc == 0 && i < count; i++) {
		call = &client->calls[i];
		rc = await_reply(client, call, on_echo, call, deadline_ns);
	}
	if (rc == 0)
		return 0;
	return weft_set_error(rc, "a message of %zu bytes: %s", call->len_bytes,
			      rc == -WEFT_EIO ? "it came back changed" : weft_error_text(rc));
}

static void on_status(struct weft_rx *reply, int status, void *user)
{
	struct selftest_client *client = user;
	json_t *parsed = reply ? json_loadb(reply->data, reply->len_bytes, 0, NULL) : NULL;

	client->calls[0].status = reply && !parsed ? -WEFT_EPROTO : status;
	if (!parsed)
		return;
	json_decref(client->status);
	client->status = parsed;
}

int selftest_sync(struct selftest_client *client)
{
	uint64_t deadline_ns = selftest_now() + TIMEOUT_NS;
	struct selftest_call *call = &client->calls[0];
	json_int_t received, misordered;
	int rc;

	*call = (struct selftest_call){(const unsigned char *)SELFTEST_STATUS, sizeof SELFTEST_STATUS, 0};
	rc = request(client, call, on_status, client, deadline_ns);
	if (rc == 0)
		rc = await_reply(client, call, on_status, client, deadline_ns);
	if (rc == 0 && json_unpack(client->status, "{s:I,s:I}", "received", &received, "misordered", &misordered) < 0)
		rc = -WEFT_EPROTO;
	if (rc < 0)
		return weft_set_error(rc, "no status from the listener: %s", weft_error_text(rc));
	if ((uint64_t)received != client->sent_messages || misordered)
		return weft_set_error(WEFT_EIO, "%llu messages were sent and %lld arrived, %lld of them out of order",
				      (unsigned long long)client->sent_messages, received, misordered);
	return 0;
}

/* ---- numbered messages ---- */

static int try_send(struct selftest_client *client, size_t len_bytes)
{
	uint64_t message[COPY_MAX_BYTES / sizeof(uint64_t)], number = htole64(client->sent_messages);
	struct weft_loan *loan;
	int rc;

	if (len_bytes <= sizeof message) {
		memcpy(message, client->pattern, len_bytes);
		message[0] = number;
		return weft_send_more(client->sender, message, len_bytes);
	}
	rc = weft_loan_get(client->worker, len_bytes, &loan);
	if (rc < 0)
		return rc;
	/* The rest stays as it is: the node's buffers hold nothing but test data. */
	memcpy(weft_loan_data(loan), &number, sizeof number);
	rc = weft_send_loan(client->sender, loan, NULL);
	if (rc == -WEFT_EAGAIN)
		weft_loan_release(loan);
	return rc;
}

int selftest_send(struct selftest_client *client, size_t len_bytes)
{
	uint64_t deadline_ns = 0;
	int rc;

	while ((rc = try_send(client, len_bytes)) == -WEFT_EAGAIN) {
		deadline_ns = deadline_ns ? deadline_ns : selftest_now() + TIMEOUT_NS;
		rc = turn(client, deadline_ns);
		if (rc < 0)
			break;
	}
	client->sent_messages += rc == 0;
	return rc < 0 ? weft_set_error(rc, "a message of %zu bytes: %s", len_bytes, weft_error_text(rc)) : 0;
}
