/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For test_requests.py. Without arguments, it is a server with default options. With the server's address, it opens 50 nodes, each
 * with a socket of its own and an unanswered request that keeps its link in use. At SIGTERM, they all send a burst.
 */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/weft.h>

#define NODES 50u
#define BURST 10u
#define SLOW_REQUESTS 60u /* of 100 ms, which together outlast the default peer timeout */

struct client {
	struct weft_node *node;
	struct weft_channel *channel;
	struct weft_sender *sender;
};

static unsigned int answered;

static void check(int rc)
{
	if (rc < 0)
		exit(weft_fail(NULL));
}

static void echo(struct weft_rx *rx, void *user)
{
	(void)user;
	usleep(rx->len_bytes && answered++ < SLOW_REQUESTS ? 100000 : 100);
	if (rx->len_bytes)
		weft_reply(rx, rx->data, rx->len_bytes);
}

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	(void)reply;
	(void)user;
	check(status < 0 ? weft_set_error(status, "a request has failed: %s", weft_error_name(status)) : 0);
	answered++;
}

static void open_node(struct client *client, const char *name, size_t initial_memory_bytes)
{
	struct weft_node_opts opts;

	weft_node_opts_init(&opts, sizeof opts);
	opts.name = name;
	opts.worker_count = 0;
	opts.initial_memory_bytes = initial_memory_bytes;
	check(weft_node_open(&opts, &client->node));
	check(weft_channel_open(client->node, "service", NULL, &client->channel));
}

static void connect_to(struct client *client, const char *address, unsigned int index)
{
	const struct weft_sender_opts opts = {.size = sizeof opts, .wait_for_peer = true, .addresses = address};
	char name[32];

	snprintf(name, sizeof name, "client-%d-%u", (int)getpid(), index);
	open_node(client, name, 1u << 20);
	check(weft_sender_open(weft_node_worker(client->node, 0), client->channel, "server", &opts, &client->sender));
	check(weft_sender_wait(client->sender, WEFT_NEVER));
	check(weft_request(client->sender, "", 0, WEFT_NEVER, on_reply, NULL, NULL));
	weft_worker_poll(weft_node_worker(client->node, 0));
}

int main(int argc, char **argv)
{
	static struct client clients[NODES];
	sigset_t stop;

	setlinebuf(stdout);
	weft_log_set_sink(weft_log_to_stderr, WEFT_LOG_WARN, NULL);
	if (argc == 1) {
		open_node(clients, "server", 0);
		weft_channel_handle(clients->channel, echo, NULL);
		puts("ready");
		weft_node_run(clients->node);
		return 0;
	}
	sigemptyset(&stop);
	sigaddset(&stop, SIGTERM);
	sigprocmask(SIG_BLOCK, &stop, NULL);
	for (unsigned int i = 0; i < NODES; i++)
		connect_to(&clients[i], argv[1], i);
	puts("ready");
	while (sigtimedwait(&stop, NULL, &(struct timespec){.tv_nsec = 500000000}) < 0)
		for (unsigned int i = 0; i < NODES; i++)
			weft_worker_poll(weft_node_worker(clients[i].node, 0));
	for (unsigned int i = 0; i < NODES * BURST; i++)
		check(weft_request(clients[i % NODES].sender, "?", 1, WEFT_NEVER, on_reply, NULL, NULL));
	for (; answered < NODES * BURST; usleep(20000))
		for (unsigned int i = 0; i < NODES; i++)
			weft_worker_poll(weft_node_worker(clients[i].node, 0));
	return 0;
}
