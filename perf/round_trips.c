/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The workload that perf/instructions.py counts: round trips of 64 B between two nodes. One thread polls both, in a fixed order,
 * so that nobody spins and the count doesn't depend on the scheduler. The other workloads send 32 messages or requests at a time.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/weft.h>

#define WARM_UP 2000u
#define BATCH 64u
#define BATCHES 101u
#define WINDOW 32u

struct end {
	struct weft_node *node;
	struct weft_worker *worker;
	struct weft_channel *channel;
	struct weft_sender *sender;
};

static struct end client, server;
static const char payload[64];
static bool is_request, is_answered;
static unsigned int pending; /* of a window */

static void check(int rc)
{
	if (rc < 0)
		exit(weft_fail(NULL));
}

static void echo(struct weft_rx *rx, void *user)
{
	(void)user;
	check(rx->is_request ? weft_reply(rx, rx->data, rx->len_bytes)
			     : weft_send(server.sender, rx->data, rx->len_bytes));
}

static void on_answer(struct weft_rx *rx, void *user)
{
	(void)rx, (void)user;
	is_answered = true;
}

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	check(status);
	on_answer(reply, user);
}

static void discard(const struct weft_span *span)
{
	(void)span;
}

static void open_end(struct end *end, const char *name, bool over_udp, weft_rx_fn *handler)
{
	struct weft_node_opts opts;

	weft_node_opts_init(&opts, sizeof opts);
	opts.name = name;
	opts.worker_count = 0;
	opts.listen = over_udp ? "udp:127.0.0.1:0" : "none";
	opts.peers_elsewhere = true;
	check(weft_node_open(&opts, &end->node));
	check(weft_channel_open(end->node, "count", NULL, &end->channel));
	weft_channel_handle(end->channel, handler, NULL);
	end->worker = weft_node_worker(end->node, 0);
}

static void poll_both(void)
{
	weft_worker_poll(server.worker);
	weft_worker_poll(client.worker);
}

static void connect_to(struct end *from, const struct end *to)
{
	char address[128];

	if (weft_node_address(to->node, 0, address, sizeof address) == 0)
		check(weft_node_set_peer(from->node, weft_node_name(to->node), address));
	check(weft_sender_open(from->worker, from->channel, weft_node_name(to->node), NULL, &from->sender));
	while (weft_sender_status(from->sender) == -WEFT_EAGAIN) {
		poll_both();
		usleep(100);
	}
	check(weft_sender_status(from->sender));
}

static void round_trips(unsigned int count)
{
	while (count--) {
		check(is_request
			      ? weft_request(client.sender, payload, sizeof payload, WEFT_NEVER, on_reply, NULL, NULL)
			      : weft_send(client.sender, payload, sizeof payload));
		for (is_answered = false; !is_answered;)
			poll_both();
	}
}

static void count_message(struct weft_rx *rx, void *user)
{
	(void)rx, (void)user;
	pending--;
}

static void count_reply(struct weft_rx *reply, int status, void *user)
{
	check(status);
	count_message(reply, user);
}

static void send_more(void)
{
	for (unsigned int i = 1; i < WINDOW; i++)
		check(weft_send_more(client.sender, payload, sizeof payload));
	check(weft_send(client.sender, payload, sizeof payload));
}

static void send_many(void)
{
	static struct iovec messages[WINDOW];

	for (unsigned int i = 0; !messages[WINDOW - 1].iov_len; i++)
		messages[i] = (struct iovec){(void *)payload, sizeof payload};
	for (unsigned int at = 0, sent = 0; at < WINDOW; at += sent)
		check(weft_send_many(client.sender, messages + at, WINDOW - at, &sent));
}

static void request_more(void)
{
	for (unsigned int i = 1; i < WINDOW; i++)
		check(weft_request_more(client.sender, payload, 32, WEFT_NEVER, count_reply, NULL, NULL));
	check(weft_request(client.sender, payload, 32, WEFT_NEVER, count_reply, NULL, NULL));
}

static void (*send_window)(void); /* NULL: one round trip at a time */

static void run(unsigned int count)
{
	if (!send_window) {
		round_trips(count);
		return;
	}
	for (unsigned int i = 0; i < count / WINDOW; i++) {
		send_window();
		for (pending = WINDOW; pending;)
			poll_both();
	}
}

/* callgrind counts inside this function, and writes a result each time it returns. */
static __attribute__((noinline, used)) void counted_batch(void)
{
	run(BATCH);
	__asm__ volatile(""); /* not a tail call */
}

int main(int argc, char **argv)
{
	char names[2][32];
	bool over_udp;

	if (argc != 3 && argc != 4) {
		fprintf(stderr, "Usage: %s shm|udp message|request|burst|many|requests [SAMPLE-RATIO]\n", argv[0]);
		return 2;
	}
	if (argc == 4)
		check(weft_trace_record(strtod(argv[3], NULL), discard));
	over_udp = strcmp(argv[1], "udp") == 0;
	is_request = strcmp(argv[2], "request") == 0;
	if (strcmp(argv[2], "burst") == 0)
		send_window = send_more;
	else if (strcmp(argv[2], "many") == 0)
		send_window = send_many;
	else if (strcmp(argv[2], "requests") == 0)
		send_window = request_more;
	snprintf(names[0], sizeof names[0], "client-%07d", (int)getpid());
	snprintf(names[1], sizeof names[1], "server-%07d", (int)getpid());
	open_end(&client, names[0], over_udp, on_answer);
	open_end(&server, names[1], over_udp, send_window && send_window != request_more ? count_message : echo);
	connect_to(&client, &server);
	connect_to(&server, &client);
	run(WARM_UP);
	for (unsigned int i = 0; i < BATCHES; i++)
		counted_batch();
	printf("%u\n", BATCH);
	weft_node_close(&client.node);
	weft_node_close(&server.node);
	return 0;
}
