/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A model that the cache spreads in shards.
 *
 *   model save SHARDS             puts each with two copies, and ends; it needs `weft` on PATH
 *   model load SHARDS PAUSE_MS    reads them in turn, for ever
 *   model scratch PAUSE_MS        another user of the cache, who keeps it full
 */
#include "application.h"

#include <weft/cache.h>

#define SHARD_BYTES (1u << 20)
#define SCRATCH_BYTES (8u << 20)
#define PATIENCE_MS 30000
#define RETRY_US 200000

static char data[SCRATCH_BYTES];

static bool put_shard(unsigned int shard)
{
	char command[96];
	FILE *input;
	size_t written;

	snprintf(command, sizeof command, "weft cache put - --name model/%u --copies 2 >/dev/null", shard);
	input = popen(command, "w");
	if (!input)
		err(1, "popen");
	fill(data, SHARD_BYTES, shard);
	written = fwrite(data, SHARD_BYTES, 1, input);
	return pclose(input) == 0 && written == 1;
}

/* A full cache may refuse a put. One that has succeeded is never repeated. */
static void save(unsigned int shard_count)
{
	signal(SIGPIPE, SIG_IGN);
	for (unsigned int shard = 0; shard < shard_count; shard++) {
		uint64_t deadline_ns = weft_deadline_ms(PATIENCE_MS);
		int64_t began_us = now_us();

		for (; is_stopping || !put_shard(shard); usleep(RETRY_US))
			if (is_stopping || weft_deadline_ms(0) > deadline_ns)
				errx(1, "shard %u is not saved", shard);
		report_ok(began_us);
	}
}

static int get_shard(struct weft_cache *cache, unsigned int shard, uint64_t deadline_ns, const struct weft_blob **out)
{
	struct weft_cache_name found;
	char name[32];
	int rc;

	snprintf(name, sizeof name, "model/%u", shard);
	rc = weft_cache_name_get(cache, name, deadline_ns, &found);
	return rc < 0 ? rc : weft_cache_get(cache, &found.id, NULL, deadline_ns, out);
}

static void load(struct weft_cache *cache, unsigned int shard_count, unsigned int pause_ms)
{
	for (unsigned int turn = 0; shard_count && !is_stopping; turn++, usleep(pause_ms * 1000)) {
		uint64_t deadline_ns = weft_deadline_ms(PATIENCE_MS);
		unsigned int shard = turn % shard_count;
		const struct weft_blob *blob = NULL;
		int64_t began_us = now_us();
		int rc;

		/* Both hosts that have a copy may be away for a while. */
		while ((rc = get_shard(cache, shard, deadline_ns, &blob)) < 0 && weft_deadline_ms(1000) < deadline_ns)
			usleep(RETRY_US);
		must(rc);
		if (blob->size_bytes == SHARD_BYTES && is_intact(blob->data, SHARD_BYTES, shard))
			report_ok(began_us);
		else
			report_failure("a shard is damaged");
		weft_blob_release(blob);
	}
}

static void put_scratch(struct weft_cache *cache, unsigned int pause_ms)
{
	for (; !is_stopping; usleep(pause_ms * 1000)) {
		int64_t began_us = now_us();
		struct weft_blob_id id;
		int rc;

		fill(data, sizeof data, (uint64_t)began_us);
		rc = weft_cache_put(cache, data, sizeof data, NULL, weft_deadline_ms(PATIENCE_MS), &id);
		if (rc == 0)
			report_ok(began_us);
		else if (rc != -WEFT_ENOSPC && rc != -WEFT_EQUOTA) /* pins come first */
			report_failure(weft_last_error());
	}
}

int main(int argc, char **argv)
{
	struct weft_cache *cache = NULL;

	application_start();
	if (is_command(argc, argv, "save", 1)) {
		save(parse_number(argv[2]));
	} else if (is_command(argc, argv, "load", 2)) {
		must(weft_cache_open(NULL, weft_deadline_ms(PATIENCE_MS), &cache));
		load(cache, parse_number(argv[2]), parse_number(argv[3]));
	} else if (is_command(argc, argv, "scratch", 1)) {
		must(weft_cache_open(NULL, weft_deadline_ms(PATIENCE_MS), &cache));
		put_scratch(cache, parse_number(argv[2]));
	} else {
		errx(2, "usage: model save SHARDS | load SHARDS PAUSE_MS | scratch PAUSE_MS");
	}
	weft_cache_close(&cache);
	return exit_status;
}
