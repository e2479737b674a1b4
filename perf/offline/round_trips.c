/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The workload that instructions.py counts: round trips of 64 B between two nodes. One thread polls both, in a fixed order,
 * so that nobody spins and the count doesn't depend on the scheduler. With "bulk", it is a stream of 1 MiB loans instead.
 * The other workloads send 32 messages or requests at a time.
 */
#include "stepped_clock.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/weft.h>

#define BULK_BYTES (1u << 20)
#define CHUNK_BYTES 1344u /* in a packet, at MTU 1500 */
#define WARM_UP 2000u
#define BATCH 64u
#define BATCHES 101u
#define EXTRA_BATCHES 2000u
#define TURN_NS UINT64_C(1000)
#define BULK_IN_FLIGHT 2u
#define BULK_BATCH 16u
#define BULK_BATCHES 8u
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
static unsigned int batch = BATCH, bulk_in_flight;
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

static void open_end(struct end *end, const char *name, const char *listen, weft_rx_fn *handler)
{
	struct weft_node_opts opts;

	weft_node_opts_init(&opts, sizeof opts);
	opts.name = name;
	opts.worker_count = 0;
	opts.listen = listen;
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

static void pass_time(uint64_t span_ns)
{
	if (stepped_clock_ns)
		stepped_clock_ns += span_ns;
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

static __attribute__((flatten)) void stepped_round_trips(unsigned int count)
{
	while (count--) {
		pass_time(2 * TURN_NS);
		round_trips(1);
	}
}

static void on_bulk(struct weft_rx *rx, void *user)
{
	(void)rx, (void)user;
	bulk_in_flight--;
}

/* Its share of a batch is counted separately. */
static __attribute__((noinline, used)) void receiver_turns(void)
{
	for (unsigned int i = 0; i < 12; i++) { /* for as many packets as the sender's turn has */
		pass_time(TURN_NS);
		weft_worker_poll(server.worker);
	}
	__asm__ volatile("");
}

static void stream(unsigned int count)
{
	while (count || bulk_in_flight) {
		struct weft_loan *loan;

		if (count && bulk_in_flight < BULK_IN_FLIGHT && weft_loan_get(client.worker, BULK_BYTES, &loan) == 0) {
			check(weft_send_loan(client.sender, loan, NULL));
			bulk_in_flight++;
			count--;
		}
		weft_worker_poll(client.worker);
		receiver_turns();
	}
}

/* A NIC reads only memory that the node's runner has mapped for it, which it does within 100 ms of its first use. */
static void map_memory(void)
{
	stream(batch);
	for (unsigned int i = 0; i < 300; i++) {
		pass_time(1000000);
		usleep(1000);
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

static void (*send_window)(void);

static void windows(unsigned int count)
{
	for (unsigned int i = 0; i < count / WINDOW; i++) {
		send_window();
		for (pending = WINDOW; pending;)
			poll_both();
	}
}

static void (*workload)(unsigned int count) = round_trips;

/* callgrind counts inside this function, and writes a result each time it returns. */
static __attribute__((noinline, used)) void counted_batch(void)
{
	workload(batch);
	__asm__ volatile(""); /* not a tail call */
}

/* callgrind's pauses look like slow handlers, after which the server queues and copies requests for a while. Waits that out. */
static void await_fast_path(void)
{
	static unsigned int extra_batches;
	struct weft_node_stats before, after;

	do {
		weft_node_describe(server.node, &before);
		workload(batch);
		weft_node_describe(server.node, &after);
	} while (after.copied_messages != before.copied_messages && extra_batches++ < EXTRA_BATCHES);
}

int main(int argc, char **argv)
{
	char names[2][32];
	const char *listen[2] = {"none", "none"};
	bool is_bulk, is_stepped;

	if (argc != 3 && argc != 4) {
		fprintf(stderr, "Usage: %s shm|udp|dpdk message|request|bulk|burst|many|requests [SAMPLE-RATIO]\n",
			argv[0]);
		return 2;
	}
	is_stepped = strcmp(argv[1], "shm") != 0 && stepped_clock_prepare();
	if (!is_stepped && strcmp(argv[2], "requests") == 0) /* or batches of replies end at their time limit */
		stepped_clock_slow_down();
	if (argc == 4)
		check(weft_trace_record(strtod(argv[3], NULL), discard));
	if (strcmp(argv[1], "udp") == 0)
		listen[0] = listen[1] = "udp:127.0.0.1:0";
	if (strcmp(argv[1], "dpdk") == 0)
		listen[0] = "dpdk:10.9.0.1:7000", listen[1] = "dpdk:10.9.0.2:7000";
	is_request = strcmp(argv[2], "request") == 0;
	if (strcmp(argv[2], "burst") == 0)
		send_window = send_more;
	else if (strcmp(argv[2], "many") == 0)
		send_window = send_many;
	else if (strcmp(argv[2], "requests") == 0)
		send_window = request_more;
	if (send_window)
		workload = windows;
	is_bulk = strcmp(argv[2], "bulk") == 0;
	snprintf(names[0], sizeof names[0], "client-%07d", (int)getpid());
	snprintf(names[1], sizeof names[1], "server-%07d", (int)getpid());
	open_end(&client, names[0], listen[0], on_answer);
	open_end(&server, names[1], listen[1],
		 is_bulk                                      ? on_bulk
		 : send_window && send_window != request_more ? count_message
							      : echo);
	connect_to(&client, &server);
	connect_to(&server, &client);
	if (is_stepped) {
		stepped_clock_ns = weft_clock_now(weft_clock_real());
		workload = stepped_round_trips;
	}
	if (is_bulk) {
		workload = stream;
		batch = BULK_BATCH;
		map_memory();
	}
	workload(is_bulk ? batch : WARM_UP);
	for (unsigned int i = 0; i < (is_bulk ? BULK_BATCHES : BATCHES); i++) {
		if (is_request || send_window == request_more)
			await_fast_path();
		counted_batch();
	}
	printf("%u\n", is_bulk ? batch * BULK_BYTES / CHUNK_BYTES : BATCH);
	stepped_clock_ns = 0;
	weft_node_close(&client.node);
	weft_node_close(&server.node);
	return 0;
}
