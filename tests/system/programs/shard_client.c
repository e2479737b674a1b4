/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A client of apps/examples/sharded.c, whose workers refuse the keys of others. For each of the first four keys, it prints how many
 * of 20 requests have reached their owner.
 *
 *   shard_client one|all|key     with a default route, with one to all workers, or by key
 *   shard_client forever key     repeats that until it is killed, or a request is refused
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/route.h>
#include <weft/weft.h>

static void check(int rc)
{
	if (rc < 0)
		exit(weft_fail(NULL));
}

static void on_reply(struct weft_rx *reply, int status, void *result)
{
	(void)reply;
	*(int *)result = status;
}

int main(int argc, char **argv)
{
	const char *mode = argv[argc - 1];
	struct weft_control *control;
	struct weft_channel *channel;
	struct weft_route_opts opts;
	struct weft_route *route;

	weft_route_opts_init(&opts, sizeof opts);
	opts.flags = strcmp(mode, "one") == 0 ? 0 : WEFT_ROUTE_ALL_WORKERS;
	check(weft_control_open(NULL, WEFT_NEVER, &control));
	check(weft_channel_open(weft_control_node(control), "increment", NULL, &channel));
	check(weft_route_open(control, channel, "counters", &opts, &route));
	check(weft_route_wait(route, WEFT_NEVER));
	for (uint64_t key = 0; key<4; key = argc> 2 ? (key + 1) % 4 : key + 1) {
		unsigned int owned = 0;

		for (unsigned int i = 0; i < 20; i++) {
			int result = 1;

			if (strcmp(mode, "key") == 0)
				check(weft_route_request_key(route, key, &key, sizeof key, WEFT_NEVER, on_reply,
							     &result, NULL));
			else
				check(weft_route_request(route, &key, sizeof key, WEFT_NEVER, on_reply, &result, NULL));
			while (result == 1)
				weft_worker_turn(weft_control_worker(control), WEFT_NEVER);
			owned += result == 0;
		}
		printf("%u\n", owned);
		fflush(stdout);
	}
	weft_route_close(&route);
	weft_control_close(&control);
	return 0;
}
