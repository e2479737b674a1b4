/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Workloads of messages and requests. Senders wait for WEFT_SENDER_WRITABLE, as the manual says.
 */
#include "rack.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/assert.h>

#define ASKED_BYTES (UINT64_C(32) << 20) /* of replies that a host waits for or owes */

static struct weft_channel *channels[RACK_HOSTS_MAX];

static void *open_channel(unsigned int host)
{
	struct weft_channel_opts opts;

	weft_channel_opts_init(&opts, sizeof opts);
	opts.max_message_bytes = MAX(opts.max_message_bytes, rack.c->size);
	WEFT_ASSERT(weft_channel_open(rack.nodes[host], "data", &opts, &channels[host]) == 0);
	return &channels[host];
}

static unsigned int host_of(void *user)
{
	return (unsigned int)((struct weft_channel **)user - channels);
}

static void open_sender(struct rack_flow *flow, unsigned int from, unsigned int to,
			void (*on_event)(struct weft_sender *, enum weft_sender_event, int, void *))
{
	struct weft_sender_opts opts = {.size = sizeof opts, .on_event = on_event, .user = flow};

	WEFT_ASSERT(weft_sender_open(weft_node_worker(rack.nodes[from], 0), channels[from], rack.names[to], &opts,
				     &flow->sender) == 0);
}

/* ---- messages ---- */

static void on_message(struct weft_rx *rx, void *user)
{
	rack_receive(host_of(user), rx->data, rx->len_bytes);
}

static void send_all(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	struct rack_flow *flow = user;
	int rc = 0;

	(void)event, (void)cause;
	while (!rack.is_over && rc == 0) {
		size_t len_bytes;
		const void *data = rack_message(flow, &len_bytes);

		/* A packet for each short message would be mostly headers. */
		rc = (len_bytes < 1024 ? weft_send_more : weft_send)(sender, data, len_bytes);
		flow->sent += rc == 0;
	}
	rack.wrong += rc != -WEFT_EAGAIN;
}

static void open_receiver(unsigned int host)
{
	void *user = open_channel(host);

	weft_channel_handle(channels[host], on_message, user);
}

static void open_stream(struct rack_flow *flow)
{
	open_sender(flow, flow->from, flow->to, send_all);
}

const struct rack_workload rack_channel = {.name = "channel", .open_host = open_receiver, .open_flow = open_stream};

/* ---- without a handler, credit depends on the worker's loans ---- */

static void on_placed(struct weft_op *op, int status, const struct weft_received *received, void *user)
{
	(void)op;
	if (status == 0)
		rack_receive(host_of(user), received->data, received->len_bytes);
	rack.wrong += status != 0;
	free(received->data);
}

static int place(const struct weft_rx *rx, size_t len_bytes, struct weft_placement *placement, void *user)
{
	(void)rx;
	*placement = (struct weft_placement){.buffer = malloc(len_bytes), .done = on_placed, .user = user};
	WEFT_ASSERT(placement->buffer);
	return 0;
}

static void open_placer(unsigned int host)
{
	void *user = open_channel(host);

	weft_channel_place(channels[host], place, user);
}

const struct rack_workload rack_placed = {.name = "placed", .open_host = open_placer, .open_flow = open_stream};

/* ---- requests ---- */

static void on_request(struct weft_rx *rx, void *user)
{
	struct rack_flow flow = {.from = host_of(user)};
	const void *data;
	size_t len_bytes;

	memcpy(&flow.sent, rx->data, sizeof flow.sent);
	data = rack_message(&flow, &len_bytes);
	rack.wrong += weft_reply(rx, data, len_bytes) < 0;
}

static void on_reply(struct weft_rx *reply, int status, void *user);

static void ask(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	uint64_t depth = MAX(2, ASKED_BYTES / rack.c->peers / (rack.c->size == RACK_MIXED ? 100000 : rack.c->size));
	struct rack_flow *flow = user;

	(void)event, (void)cause;
	while (!rack.is_over && flow->sent - flow->received < depth &&
	       weft_request(sender, &flow->sent, sizeof flow->sent, WEFT_NEVER, on_reply, flow, NULL) == 0)
		flow->sent++;
}

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	struct rack_flow *flow = user;

	rack.wrong += status != 0;
	if (status != 0)
		return;
	rack_receive(flow->to, reply->data, reply->len_bytes);
	ask(flow->sender, WEFT_SENDER_WRITABLE, 0, flow);
}

static void open_server(unsigned int host)
{
	void *user = open_channel(host);

	weft_channel_handle(channels[host], on_request, user);
}

static void open_client(struct rack_flow *flow)
{
	open_sender(flow, flow->to, flow->from, ask);
}

const struct rack_workload rack_replies = {.name = "replies", .open_host = open_server, .open_flow = open_client};
