/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft recv NAME`: what `weft send NAME` sends, to standard output, written from the sender's memory. Exit status 0 when
 * all of the stream has come and was written.
 */
#include "common/command.h"
#include "common/progress.h"
#include "common/security.h"
#include "common/stream.h"
#include "recv/output.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <weft/net.h>

static const struct argp_option options[] = {
	{"driver", 'D', "NAME", 0, "use only this driver, by default on a free port; shm: no network", 0},
	{"listen", 'l', "ADDRESS,...", 0, "also accept remote senders here, as in udp:10.0.0.2:7000", 0},
	{"security", 's', "MODE", 0, SECURITY_HELP, 0},
	{0},
};

/* For the sender's farewell, which shows that it has our last answer: longer than a link looks for another way. */
#define FAREWELL_NS UINT64_C(12000000000)

struct receiving {
	const char *name, *driver;
	char here[96]; /* where it listens by --driver alone */
	struct stream_networks networks;
	struct weft_node *node;
	struct weft_worker *worker;
	uint64_t from; /* its incarnation; 0: nobody yet */
	uint64_t received_bytes;
	struct progress progress;
	struct output output;
	struct weft_call *ending; /* the last request, while not all is written */
	bool done;
	bool left; /* the sender */
	int status;
};

static void take_driver(struct receiving *receiving)
{
	struct stream_networks *networks = &receiving->networks;

	if (!stream_set_driver(networks, receiving->driver, "--listen", networks->listen) || networks->listen)
		return;
	stream_listen_here(receiving->driver, receiving->here);
	networks->listen = receiving->here;
}

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct receiving *receiving = state->input;

	switch (key) {
	case 'D':
		receiving->driver = arg;
		return 0;
	case 'l':
		stream_set_listen(&receiving->networks, arg);
		return 0;
	case 's':
		stream_set_security(&receiving->networks, arg);
		return 0;
	case ARGP_KEY_ARG:
		if (receiving->name)
			usage_error("one NAME, not also '%.40s'", arg);
		stream_check_name(arg, false);
		receiving->name = arg;
		return 0;
	case ARGP_KEY_END:
		if (!receiving->name)
			usage_error("which NAME? `weft send NAME` finds this process by it");
		if (receiving->driver)
			take_driver(receiving);
		return 0;
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

static bool has_all(const struct receiving *receiving)
{
	return receiving->done && receiving->status == 0;
}

static void finish(struct receiving *receiving, int status)
{
	if (!receiving->done)
		receiving->status = status;
	receiving->done = true;
}

/* Over a network a death is a guess. */
static const char *how_lost(const struct receiving *receiving)
{
	char address[WEFT_NET_TEXT_MAX + WEFT_NAME_MAX];

	if (weft_node_address(receiving->node, 0, address, sizeof address) < 0)
		return "died";
	return strstr(address, "member:") ? "died, or was cut off by the network or the end of a member,"
					  : "died, or was cut off by the network,";
}

static void on_peer(enum weft_peer_event event, const struct weft_peer *peer, void *user)
{
	struct receiving *receiving = user;

	if (event == WEFT_PEER_CAME || peer->incarnation != receiving->from)
		return;
	receiving->left = true;
	if (!receiving->done && !receiving->ending)
		finish(receiving, weft_set_error(event == WEFT_PEER_LOST ? peer->cause : -WEFT_ECLOSED,
						 "the sender %s before its stream ended, after %llu bytes",
						 event == WEFT_PEER_LOST ? how_lost(receiving) : "left",
						 (unsigned long long)receiving->received_bytes));
}

static void begin(struct receiving *receiving, struct weft_rx *rx)
{
	if (receiving->from) {
		weft_reply_error(rx, -WEFT_EBUSY);
		return;
	}
	receiving->from = rx->peer_incarnation;
	progress_start(&receiving->progress, "received", 0, STDOUT_FILENO);
	weft_reply(rx, NULL, 0);
}

static void end(struct receiving *receiving, struct weft_rx *rx, uint64_t total_bytes)
{
	if (rx->peer_incarnation != receiving->from || receiving->done || receiving->ending) {
		weft_reply_error(rx, receiving->status < 0 ? receiving->status : -WEFT_EINVAL);
		return;
	}
	if (total_bytes == receiving->received_bytes) {
		int rc = weft_rx_defer(rx, &receiving->ending);

		if (rc < 0)
			finish(receiving, weft_set_error(rc, "the sender cannot be answered: %s", weft_error_text(rc)));
	} else {
		weft_reply_error(rx, -WEFT_EPROTO);
		finish(receiving,
		       weft_set_error(WEFT_EPROTO, "%llu bytes were sent, %llu have come",
				      (unsigned long long)total_bytes, (unsigned long long)receiving->received_bytes));
	}
}

static void on_message(struct weft_rx *rx, void *user)
{
	struct receiving *receiving = user;
	struct stream_request request;
	int rc;

	if (rx->is_request) {
		if (rx->len_bytes != sizeof request) {
			weft_reply_error(rx, -WEFT_EPROTO);
			return;
		}
		memcpy(&request, rx->data, sizeof request);
		if (request.kind == STREAM_BEGIN)
			begin(receiving, rx);
		else
			end(receiving, rx, request.total_bytes);
		return;
	}
	if (rx->peer_incarnation != receiving->from || receiving->done)
		return;
	rc = output_put(&receiving->output, rx);
	if (rc < 0) {
		finish(receiving, rc);
		return;
	}
	receiving->received_bytes += rx->len_bytes;
	progress_show(&receiving->progress, receiving->received_bytes);
}

/* On standard error, in a form that scripts may read: port 0 is one that nobody knows before. */
static void say_addresses(const struct receiving *receiving)
{
	char address[256];

	for (unsigned int i = 0; weft_node_address(receiving->node, i, address, sizeof address) == 0; i++)
		fprintf(stderr, "weft recv: listens on %s\n", address);
}

/* The answer may be lost: as long as the sender is there, it may have to be sent again. */
static void await_farewell(struct receiving *receiving)
{
	uint64_t end_ns = weft_clock_now(weft_worker_clock(receiving->worker)) + FAREWELL_NS;

	while (!receiving->left && !stream_interrupted && weft_clock_now(weft_worker_clock(receiving->worker)) < end_ns)
		weft_worker_turn(receiving->worker, end_ns);
}

/* What has come is written, also if its sender is gone. */
static void receive_all(struct receiving *receiving)
{
	struct output *output = &receiving->output;

	output_init(output);
	while (!stream_interrupted && (output->count || (!receiving->done && !receiving->ending))) {
		int rc = output->count ? output_go_on(output) : 0;

		if (rc < 0)
			finish(receiving, rc);
		else if (output->count || receiving->done || receiving->ending)
			weft_worker_poll(receiving->worker);
		else
			weft_worker_turn(receiving->worker, WEFT_NEVER);
	}
	if (receiving->ending) {
		finish(receiving, output->count ? -WEFT_EINTR : 0);
		(void)weft_call_reply(receiving->ending, receiving->status, NULL, 0);
	}
	output_drop(output);
}

static int run(struct receiving *receiving)
{
	struct weft_channel *channel;
	int rc = stream_open(receiving->name, &receiving->networks, &receiving->node, &channel);

	if (rc < 0)
		return rc;
	receiving->worker = weft_node_worker(receiving->node, 0);
	weft_channel_on_peer(channel, on_peer, receiving);
	weft_channel_handle(channel, on_message, receiving);
	say_addresses(receiving);
	progress_say("waiting for `weft send %s`", receiving->name);
	receive_all(receiving);
	if (!receiving->from)
		progress_clear();
	else
		progress_end(&receiving->progress, receiving->received_bytes);
	if (has_all(receiving))
		await_farewell(receiving);
	return receiving->status;
}

int command_recv(int argc, char **argv)
{
	static const struct argp argp = {
		options, parse, "NAME > OUTPUT",
		.doc = "Receives the stream of one `weft send NAME` and writes it to standard output."};
	struct receiving receiving = {0};
	char error[512] = "";
	int rc;

	parse_arguments(&argp, argc, argv, &receiving);
	stream_catch_signals();
	rc = run(&receiving);
	if (rc < 0)
		strncpy(error, weft_last_error(), sizeof error - 1);
	weft_node_close(&receiving.node);
	if (stream_interrupted && !has_all(&receiving))
		return 128 + (int)stream_interrupted;
	if (rc < 0)
		weft_set_error(rc, "%s", error);
	return rc < 0 ? command_fail() : 0;
}
