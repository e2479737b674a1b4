/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Usage: echo_load serve|call SERVICE [--failover]
 * The caller sends numbered requests of many sizes, a few at a time and with pauses, and prints "replies COUNT" after each group.
 * It exits with 1 at the first error or wrong reply. With --failover, one group's worth of requests may fail with -WEFT_EPEERRESET.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/log.h>
#include <weft/registry.h>
#include <weft/route.h>
#include <weft/weft.h>

#define GROUP 4
#define PAUSE_NS UINT64_C(10000000)

static const size_t sizes[GROUP] = {64, 1100, 5000, 100000};
static unsigned char payloads[GROUP][100000];
static unsigned long replies;
static unsigned int resets_allowed;

static void check(int rc)
{
	if (rc >= 0)
		return;
	printf("failed: %s\n", weft_error_name(rc));
	exit(1);
}

static void on_request(struct weft_rx *rx, void *user)
{
	(void)user;
	if (weft_reply(rx, rx->data, rx->len_bytes) < 0) /* the pool grows for the next one */
		weft_reply_error(rx, -WEFT_EAGAIN);
}

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	const size_t *size = user;

	replies++;
	if (status == -WEFT_EAGAIN)
		return;
	if (status == -WEFT_EPEERRESET && resets_allowed) {
		resets_allowed--;
		puts("a request was reset");
		return;
	}
	check(status);
	if (reply->len_bytes != *size || memcmp(reply->data, payloads[size - sizes], *size) != 0)
		check(-WEFT_EPROTO);
}

static void call(struct weft_worker *worker, struct weft_route *route)
{
	for (unsigned long sent = 0;;) {
		for (unsigned int i = 0; i < GROUP; i++, sent++) {
			int rc;

			memset(payloads[i], (int)sent, sizes[i]);
			while ((rc = weft_route_request(route, payloads[i], sizes[i], WEFT_NEVER, on_reply,
							(void *)&sizes[i], NULL)) == -WEFT_EAGAIN)
				weft_worker_turn(worker, WEFT_NEVER);
			check(rc);
		}
		while (replies < sent)
			weft_worker_turn(worker, WEFT_NEVER);
		printf("replies %lu\n", replies);
		for (uint64_t end_ns = weft_worker_now(worker) + PAUSE_NS; weft_worker_renew_now(worker) < end_ns;)
			weft_worker_turn(worker, end_ns);
	}
}

int main(int argc, char **argv)
{
	struct weft_control_opts control_opts;
	struct weft_route_opts route_opts;
	struct weft_node_opts opts;
	struct weft_control *control;
	struct weft_channel *channel;
	struct weft_route *route;
	struct weft_node *node;

	if (argc == 4 && strcmp(argv[3], "--failover") == 0)
		resets_allowed = GROUP;
	else if (argc != 3)
		return 2;
	(void)setvbuf(stdout, NULL, _IOLBF, 0);
	weft_log_set_sink(weft_log_to_stderr, WEFT_LOG_WARN, NULL);
	weft_node_opts_init(&opts, sizeof opts);
	opts.worker_count = 0;
	opts.idle = WEFT_IDLE_BLOCK;
	check(weft_node_open(&opts, &node));
	check(weft_channel_open(node, "echo", NULL, &channel));
	weft_control_opts_init(&control_opts, sizeof control_opts);
	control_opts.node = node;
	check(weft_control_open(&control_opts, WEFT_NEVER, &control));
	if (strcmp(argv[1], "serve") == 0) {
		weft_channel_handle(channel, on_request, NULL);
		check(weft_registry_register(control, argv[2], NULL, WEFT_NEVER, NULL));
		puts("ready");
		return weft_node_run(node);
	}
	weft_route_opts_init(&route_opts, sizeof route_opts);
	route_opts.filter.allow_stale = true; /* while weftd restarts */
	check(weft_route_open(control, channel, argv[2], &route_opts, &route));
	check(weft_route_wait(route, WEFT_NEVER));
	call(weft_node_worker(node, 0), route);
}
