/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Calls through a guard: `guarded NAME RATE [COUNT]` calls the instances of `service NAME` as fast as it may. All copies of it
 * together make RATE calls a second. Stop or kill an instance: its calls are retried elsewhere, and it is ejected.
 */
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <weft/guard_cluster.h>
#include <weft/route.h>
#include <weft/weft.h>

#define MS UINT64_C(1000000)

static struct weft_control *control;
static struct weft_guard *guard;
static struct weft_shared_limit *limit;
static struct weft_guard_reporter *reporter;
static struct weft_route *route;
static unsigned long started, ended;

static int open_route(const char *name, double rate)
{
	struct weft_guard_opts opts;
	struct weft_shared_limit_opts limit_opts;
	struct weft_route_opts route_opts;
	struct weft_channel *channel;
	char limit_name[256];

	weft_guard_opts_init(&opts, sizeof opts);
	opts.breaker_failures = 20;
	opts.eject_failures = 3;
	opts.pool_size = 8;
	opts.retries_max = 2;
	opts.attempt_timeout_ns = 200 * MS;
	if (weft_guard_open(name, &opts, &guard) < 0 || weft_guard_reporter_open(control, guard, &reporter) < 0)
		return weft_fail("guarded");

	snprintf(limit_name, sizeof limit_name, "%s.limit", name);
	weft_shared_limit_opts_init(&limit_opts, sizeof limit_opts);
	limit_opts.rate = rate;
	limit_opts.burst = 4;
	if (weft_shared_limit_open(control, guard, limit_name, &limit_opts, WEFT_NEVER, &limit) < 0)
		return weft_fail("guarded");

	weft_route_opts_init(&route_opts, sizeof route_opts);
	route_opts.policy = WEFT_PICK_ROUND_ROBIN;
	route_opts.guard = guard;
	if (weft_channel_open(weft_control_node(control), "who", NULL, &channel) < 0 ||
	    weft_route_open(control, channel, name, &route_opts, &route) < 0)
		return weft_fail("guarded");
	return 0;
}

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	(void)user;
	if (status == 0)
		printf("%.*s answered\n", (int)reply->len_bytes, (const char *)reply->data);
	else
		printf("failed: %s\n", weft_error_text(status));
	fflush(stdout);
	ended++;
}

static int call(unsigned long count)
{
	struct weft_worker *worker = weft_control_worker(control);

	if (weft_route_wait(route, weft_worker_now(worker) + 30000 * MS) < 0)
		return weft_fail("guarded");
	while (ended < count) {
		uint64_t now_ns = weft_worker_renew_now(worker);

		/* A refused call is simply made later. The route's on_ready would say when. */
		while (started < count &&
		       weft_route_request_retry(route, "who?", 4, now_ns + 10000 * MS, on_reply, NULL) == 0)
			started++;
		weft_worker_turn(worker, now_ns + 5 * MS);
	}
	return 0;
}

int main(int argc, char **argv)
{
	struct weft_control_opts opts;
	struct weft_node_opts node_opts;
	int status;

	if (argc != 3 && argc != 4) {
		fprintf(stderr, "usage: guarded NAME RATE [COUNT]\n");
		return 2;
	}
	weft_node_opts_init(&node_opts, sizeof node_opts);
	node_opts.worker_count = 0;
	weft_control_opts_init(&opts, sizeof opts);
	if (weft_node_open(&node_opts, &opts.node) < 0 || weft_control_open(&opts, WEFT_NEVER, &control) < 0)
		status = weft_fail("guarded");
	else
		status = open_route(argv[1], strtod(argv[2], NULL));
	if (status == 0)
		status = call(argc == 4 ? strtoul(argv[3], NULL, 10) : ULONG_MAX);
	weft_route_close(&route);
	weft_shared_limit_close(&limit);
	weft_guard_reporter_close(&reporter);
	weft_guard_close(&guard);
	weft_control_close(&control);
	weft_node_close(&opts.node);
	return status;
}
