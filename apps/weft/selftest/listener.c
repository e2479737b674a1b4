/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft selftest --listen`: serves clients until a signal arrives.
 */
#include "common/command.h"
#include "selftest/selftest.h"

#include <endian.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define CLIENTS 256u
#define TURN_NS UINT64_C(100000000)

struct stream {
	uint64_t incarnation, received, misordered;
};

struct listener {
	json_t *host;
	struct stream streams[CLIENTS]; /* by incarnation; a new client replaces the one in its slot */
};

static int reply_status(const struct listener *listener, const struct stream *stream, struct weft_rx *rx)
{
	json_t *status = json_pack("{s:I,s:I,s:o,s:O}", "received", (json_int_t)stream->received, "misordered",
				   (json_int_t)stream->misordered, "counters", selftest_counters(rx->peer), "host",
				   listener->host);
	char *text = json_dumps(status, JSON_COMPACT);
	int rc = text ? weft_reply(rx, text, strlen(text)) : -WEFT_ENOMEM;

	free(text);
	json_decref(status);
	return rc;
}

static void on_message(struct weft_rx *rx, void *user)
{
	struct listener *listener = user;
	struct stream *stream = &listener->streams[rx->peer_incarnation % CLIENTS];
	uint64_t number = UINT64_MAX;
	int rc;

	if (stream->incarnation != rx->peer_incarnation)
		*stream = (struct stream){.incarnation = rx->peer_incarnation};
	if (!rx->is_request) {
		if (rx->len_bytes >= sizeof number)
			memcpy(&number, rx->data, sizeof number);
		stream->misordered += le64toh(number) != stream->received++;
		return;
	}
	if (rx->len_bytes == sizeof SELFTEST_STATUS && memcmp(rx->data, SELFTEST_STATUS, rx->len_bytes) == 0)
		rc = reply_status(listener, stream, rx);
	else
		rc = weft_reply(rx, rx->data, rx->len_bytes);
	if (rc < 0) /* the client repeats a request that finds no buffer */
		(void)weft_reply_error(rx, rc);
}

static int open_listener(const struct selftest_opts *opts, struct weft_node **node, struct weft_channel **channel)
{
	const char *tls_dir = secure_getenv("WEFT_TLS_DIR");
	struct weft_node_opts node_opts;
	int rc;

	weft_node_opts_init(&node_opts, sizeof node_opts);
	/* A certificate dictates the name. The client learns any other than the usual one from the handshake. */
	node_opts.name = tls_dir && *tls_dir ? NULL : SELFTEST_NAME;
	node_opts.listen = opts->listen;
	node_opts.security = opts->security;
	rc = selftest_open(&node_opts, node, channel);
	if (rc != -WEFT_EADDRINUSE || !node_opts.name)
		return rc;
	node_opts.name = NULL; /* another listener may have it */
	return selftest_open(&node_opts, node, channel);
}

int selftest_listen(const struct selftest_opts *opts)
{
	struct listener listener = {.host = selftest_host()};
	struct weft_channel *channel;
	struct weft_node *node = NULL;
	char address[256];
	int rc = open_listener(opts, &node, &channel);

	if (rc == 0 && weft_node_address(node, 0, address, sizeof address) < 0)
		rc = weft_set_error(WEFT_EINVAL, "--listen needs an address, such as udp:10.0.0.2:7000");
	if (rc == 0) {
		weft_channel_handle(channel, on_message, &listener);
		for (unsigned int i = 0; weft_node_address(node, i, address, sizeof address) == 0; i++)
			fprintf(stderr, "weft selftest: listens on %s\n", address);
		while (!stream_interrupted)
			weft_worker_turn(weft_node_worker(node, 0), selftest_now() + TURN_NS);
	} else {
		command_fail();
	}
	weft_node_close(&node);
	json_decref(listener.host);
	return rc < 0 ? STATUS_USAGE : 0;
}
