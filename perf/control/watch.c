/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Many watches of all keys, over connections to each member in turn. A change says which one it is and when it was due; each watch
 * must see each once and in order, or the program fails.
 */
#include "bench.h"

#include <stdlib.h>
#include <string.h>
#include <weft/hash.h>

#define PERIOD_NS (BENCH_SECOND_NS / 100)

struct stamp {
	uint64_t number, due_ns, padding[6];
};

struct watcher {
	struct bench *bench;
	uint64_t seen;
};

static void on_change(int status, const struct weft_config_change *change, void *user)
{
	struct watcher *watcher = user;
	struct stamp stamp = {0};

	bench_check(status);
	if (change->entry.value.len_bytes == sizeof stamp)
		memcpy(&stamp, change->entry.value.bytes, sizeof stamp);
	if (stamp.number != ++watcher->seen)
		bench_check(weft_set_error(WEFT_EPROTO, "a watch has skipped or repeated a change"));
	weft_histogram_record(watcher->bench->latency, bench_now() - stamp.due_ns);
}

void bench_watch(struct bench *bench)
{
	uint64_t count = bench->clients * bench->window, deadline_ns;
	struct watcher *watchers = bench_take(count, sizeof *watchers);
	struct weft_control *writer = bench_connect(bench, NULL), *control = NULL;
	struct weft_config_watch *watch;
	char key[BENCH_KEY_BYTES];

	for (uint64_t i = 0; i < count; i++) {
		if (i % bench->window == 0)
			control = bench_connect(bench,
						bench->arguments[i / bench->window % (uint64_t)bench->argument_count]);
		watchers[i].bench = bench;
		bench_check(weft_config_watch(control, BENCH_SPACE, "k/", 0, on_change, &watchers[i], &watch));
	}
	for (struct stamp stamp = {.due_ns = bench_now() + PERIOD_NS}; bench_more(bench, stamp.due_ns);
	     stamp.due_ns += PERIOD_NS) {
		while (bench_now() < stamp.due_ns)
			bench_turn(bench, stamp.due_ns);
		bench_key(weft_hash_u64(++stamp.number) % bench->keys, key);
		bench_check(weft_config_set(writer, BENCH_SPACE, key, weft_value_bytes(&stamp, sizeof stamp),
					    bench_deadline(), NULL));
	}
	deadline_ns = bench_deadline();
	while (weft_histogram_count(bench->latency) < count * bench->begun) {
		if (bench_now() > deadline_ns)
			bench_check(weft_set_error(WEFT_ETIMEDOUT, "a watch has missed the last changes"));
		bench_turn(bench, deadline_ns);
	}
	free(watchers);
}
