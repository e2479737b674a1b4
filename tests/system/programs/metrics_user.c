/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes metrics for test_metrics.py, prints "ready", and runs until it is killed.
 *
 *   app LABEL FIRST LAST         a counter, a gauge, and a histogram of FIRST to LAST microseconds
 *   receive NAME                 takes messages on the channel "work"
 *   hoard NAME                   the same, but never releases them
 *   send NAME COUNT PEER...      sends each peer COUNT messages of 1000 bytes
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/metrics.h>
#include <weft/weft.h>

static void check(int rc)
{
	if (rc < 0)
		exit(weft_fail(NULL));
}

static struct weft_metric *open_metric(const char *name, enum weft_metric_type type, const char *text)
{
	struct weft_label label = {"kind", text};
	struct weft_metric_opts opts = {sizeof opts, name, text, type, 1, &label};
	struct weft_metric *metric;

	check(weft_metric_open(&opts, &metric));
	return metric;
}

static void run_app(const char *label, long first, long last)
{
	struct weft_metric *jobs = open_metric("app_jobs_total", WEFT_METRIC_COUNTER, label);
	struct weft_metric *times = open_metric("app_job_seconds", WEFT_METRIC_HISTOGRAM, label);

	weft_metric_set(open_metric("app_level", WEFT_METRIC_GAUGE, label), -first);
	for (long i = first; i <= last; i++) {
		weft_metric_add(jobs, 1);
		weft_metric_record(times, (uint64_t)i * 1000);
	}
	puts("ready");
	for (;;)
		pause();
}

static void on_message(struct weft_rx *rx, void *hoards)
{
	struct weft_loan *loan;

	if (hoards)
		check(weft_rx_keep(rx, &loan));
}

static void send_all(struct weft_worker *worker, struct weft_channel *channel, const char *peer, long count)
{
	static const char payload[1000];
	struct weft_sender *sender;

	check(weft_sender_open(worker, channel, peer, NULL, &sender));
	check(weft_sender_wait(sender, WEFT_NEVER));
	while (count > 0) {
		int rc = weft_send(sender, payload, sizeof payload);

		if (rc == -WEFT_EAGAIN)
			weft_worker_turn(worker, WEFT_NEVER);
		else
			check(rc);
		count -= rc == 0;
	}
}

int main(int argc, char **argv)
{
	struct weft_channel *channel;
	struct weft_worker *worker;
	struct weft_node_opts opts;
	struct weft_node *node;

	setlinebuf(stdout);
	if (strcmp(argv[1], "app") == 0)
		run_app(argv[2], strtol(argv[3], NULL, 10), strtol(argv[4], NULL, 10));
	weft_node_opts_init(&opts, sizeof opts);
	opts.name = argv[2];
	opts.worker_count = 0;
	opts.idle = WEFT_IDLE_BLOCK;
	opts.peer_timeout_ns = opts.connect_timeout_ns = WEFT_NEVER;
	check(weft_node_open(&opts, &node));
	worker = weft_node_worker(node, 0);
	check(weft_channel_open(node, "work", NULL, &channel));
	weft_channel_handle(channel, on_message, strcmp(argv[1], "hoard") == 0 ? node : NULL);
	for (int i = 4; i < argc; i++)
		send_all(worker, channel, argv[i], strtol(argv[3], NULL, 10));
	puts("ready");
	return weft_node_run(node);
}
