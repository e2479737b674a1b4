/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The data path on one core, which leaves the other to the control plane: a message goes over shared memory to a second node of the
 * same thread, and back.
 */
#include "bench.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <weft/weft.h>

struct side {
	char name[32];
	struct weft_worker *worker;
	struct weft_channel *channel;
	struct weft_sender *sender;
	bool has_message;
};

static void on_message(struct weft_rx *rx, void *side)
{
	(void)rx;
	((struct side *)side)->has_message = true;
}

static void pass(struct side *from, struct side *to, const void *data, size_t len_bytes)
{
	int rc;

	while ((rc = weft_send(from->sender, data, len_bytes)) == -WEFT_EAGAIN) {
		weft_worker_poll(to->worker);
		weft_worker_poll(from->worker);
	}
	bench_check(rc);
	for (to->has_message = false; !to->has_message;)
		weft_worker_poll(to->worker);
}

void bench_ping(struct bench *bench)
{
	static struct side sides[2];
	char *data = bench_take(1, bench->size_bytes);
	struct weft_node_opts opts;
	uint64_t began_ns;

	weft_node_opts_init(&opts, sizeof opts);
	opts.worker_count = 0;
	for (int i = 0; i < 2; i++) {
		snprintf(sides[i].name, sizeof sides[i].name, "ping-%d-%d", (int)getpid(), i);
		opts.name = sides[i].name;
		bench_check(weft_node_open(&opts, &bench->nodes[i]));
		bench_check(weft_channel_open(bench->nodes[i], "ping", NULL, &sides[i].channel));
		weft_channel_handle(sides[i].channel, on_message, &sides[i]);
		sides[i].worker = weft_node_worker(bench->nodes[i], 0);
	}
	for (int i = 0; i < 2; i++) {
		bench_check(
			weft_sender_open(sides[i].worker, sides[i].channel, sides[!i].name, NULL, &sides[i].sender));
		pass(&sides[i], &sides[!i], data, bench->size_bytes);
	}
	while (bench_more(bench, began_ns = bench_now())) {
		pass(&sides[0], &sides[1], data, bench->size_bytes);
		pass(&sides[1], &sides[0], data, bench->size_bytes);
		weft_histogram_record(bench->latency, bench_now() - began_ns);
	}
	free(data);
}
