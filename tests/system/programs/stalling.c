/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Usage: stalling receive|send SECONDS: a stream of numbered messages. The receiver's handler sleeps that long at the first
 * one. The sender sleeps that long halfway, without polling its worker. Each exits with 0 if nothing was lost.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/weft.h>

#define MESSAGES 40u

static unsigned int pause_s, received;

static void on_message(struct weft_rx *rx, void *user)
{
	(void)user;
	if (memcmp(rx->data, &received, sizeof received) != 0)
		abort();
	if (!received++) {
		puts("stalling");
		sleep(pause_s);
	}
}

static int send_all(struct weft_worker *worker, struct weft_channel *channel)
{
	static unsigned int data[5000];
	struct weft_sender *sender;
	int rc = weft_sender_open(worker, channel, "receive", NULL, &sender);

	for (; rc == 0 && data[0] < MESSAGES; data[0]++) {
		if (data[0] == MESSAGES / 2 && (rc = weft_flush(worker, WEFT_NEVER, NULL, 0)) < 0)
			return rc;
		while ((rc = weft_send(sender, data, sizeof data)) == -WEFT_EAGAIN)
			weft_worker_turn(worker, weft_worker_now(worker) + 10000000);
		if (data[0] == MESSAGES / 2)
			sleep(pause_s);
	}
	return rc < 0 ? rc : weft_flush(worker, WEFT_NEVER, NULL, 0);
}

int main(int argc, char **argv)
{
	struct weft_channel *channel;
	struct weft_node_opts opts;
	struct weft_node *node;

	if (argc != 3)
		return 2;
	setlinebuf(stdout);
	pause_s = (unsigned int)strtoul(argv[2], NULL, 10);
	weft_node_opts_init(&opts, sizeof opts);
	opts.name = argv[1];
	opts.worker_count = 0;
	opts.peers_elsewhere = true;
	if (weft_node_open(&opts, &node) < 0 || weft_channel_open(node, "numbers", NULL, &channel) < 0)
		return weft_fail("open");
	weft_channel_handle(channel, on_message, NULL);
	puts("ready");
	if (strcmp(argv[1], "receive") == 0) {
		while (received < MESSAGES)
			weft_worker_turn(weft_node_worker(node, 0), WEFT_NEVER);
	} else if (send_all(weft_node_worker(node, 0), channel) < 0) {
		return weft_fail("send");
	}
	weft_node_close(&node);
	return 0;
}
