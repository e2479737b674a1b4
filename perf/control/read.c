/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads of keys, in no order. Local ones are too short for the clock, and are timed by the hundred.
 */
#include "bench.h"

#include <stdlib.h>
#include <weft/hash.h>

#define BATCH 100

static int get(struct weft_control *control, const char *key)
{
	struct weft_config_entry entry;
	char value[4096];

	return weft_config_get(control, BENCH_SPACE, key, WEFT_CONFIG_LOCAL, value, sizeof value, &entry);
}

static int fetch(struct weft_control *control, const char *key)
{
	struct weft_config_entry *entry = NULL;
	int rc = weft_config_fetch(control, BENCH_SPACE, key, WEFT_CONFIG_LINEARIZABLE, bench_deadline(), &entry);

	free(entry);
	return rc;
}

static void time_reads(struct bench *bench, struct weft_control *control,
		       int (*read)(struct weft_control *, const char *), unsigned int batch)
{
	char keys[BATCH][BENCH_KEY_BYTES];

	while (bench_more(bench, bench_now())) {
		uint64_t began_ns;

		for (unsigned int i = 0; i < batch; i++)
			bench_key(weft_hash_u64(bench->begun * batch + i) % bench->keys, keys[i]);
		began_ns = bench_now();
		for (unsigned int i = 0; i < batch; i++)
			bench_check(read(control, keys[i]));
		weft_histogram_record_many(bench->latency, (bench_now() - began_ns) / batch, batch);
	}
}

void bench_read(struct bench *bench)
{
	time_reads(bench, bench_connect(bench, bench->arguments[0]), fetch, 1);
}

void bench_get(struct bench *bench)
{
	time_reads(bench, bench_connect(bench, NULL), get, BATCH);
}
