/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Clients that each keep a window of changes under way.
 */
#include "bench.h"

#include <stdlib.h>
#include <string.h>

struct put {
	struct bench *bench;
	struct weft_control *control;
	uint64_t sent_ns;
};

static char *value;
static uint64_t under_way;

static void send_next(struct put *put, uint64_t now_ns);

static void on_done(int status, const struct weft_config_result *result, void *user)
{
	uint64_t now_ns = bench_now();
	struct put *put = user;

	bench_check(status);
	if (result->changes != 1)
		bench_check(weft_set_error(WEFT_EPROTO, "a put has changed nothing"));
	weft_histogram_record(put->bench->latency, now_ns - put->sent_ns);
	under_way--;
	send_next(put, now_ns);
}

static void send_next(struct put *put, uint64_t now_ns)
{
	struct bench *bench = put->bench;
	char key[BENCH_KEY_BYTES];

	if (!bench_more(bench, now_ns))
		return;
	bench_key(bench->begun % bench->keys, key);
	memcpy(value, &now_ns, sizeof now_ns);
	put->sent_ns = now_ns;
	under_way++;
	bench_check(weft_config_set_async(put->control, BENCH_SPACE, key, weft_value_bytes(value, bench->size_bytes),
					  now_ns + 60 * BENCH_SECOND_NS, on_done, put));
}

void bench_put(struct bench *bench)
{
	struct put *puts = bench_take(bench->clients * bench->window, sizeof *puts);

	value = bench_take(1, bench->size_bytes + sizeof(uint64_t));
	for (uint64_t i = 0; i < bench->clients * bench->window; i++)
		puts[i] = (struct put){bench,
				       i % bench->window ? puts[i - 1].control
							 : bench_connect(bench, bench->arguments[0]),
				       0};
	for (uint64_t i = 0; i < bench->clients * bench->window; i++)
		send_next(&puts[i], bench_now());
	while (under_way)
		bench_turn(bench, WEFT_NEVER);
	free(value);
	free(puts);
}
