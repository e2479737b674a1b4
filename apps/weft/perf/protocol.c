/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Encodes and checks the messages of the control protocol.
 */
#include "perf/protocol.h"

#include <string.h>

#define BUFFERS_MAX_BYTES ((uint64_t)256 << 20) /* a quarter of a node's memory */
#define OFFERED_MAX_BYTES 1e12                  /* per second */
#define OFFERED_MIN_MESSAGES 10
#define PROCESS_STREAMS_MAX 4096 /* each takes 64 KiB for its messages in flight */

const char *const perf_pattern_names[PERF_PATTERNS] = {"one-way", "both", "incast", "all-to-all"};

enum perf_pattern perf_pattern_find(const char *name)
{
	enum perf_pattern pattern = 0;

	while (pattern < PERF_PATTERNS && strcmp(perf_pattern_names[pattern], name) != 0)
		pattern++;
	return pattern;
}

bool perf_pattern_sends(enum perf_pattern pattern, unsigned int from_rank, unsigned int to_rank)
{
	if (from_rank == to_rank)
		return false;
	return pattern == PERF_ALL_TO_ALL || (from_rank == 0 && pattern != PERF_INCAST) ||
	       (to_rank == 0 && pattern != PERF_ONE_WAY);
}

uint64_t perf_json_count(const json_t *object, const char *name)
{
	json_int_t value = json_integer_value(json_object_get(object, name));

	return value > 0 ? (uint64_t)value : 0;
}

json_t *perf_plan_encode(const char *test, const struct perf_opts *opts, unsigned int rank)
{
	json_t *plan = json_pack("{s:s, s:i, s:s, s:I, s:i, s:i, s:I, s:b, s:b}", "command", "start", "version",
				 PERF_PROTOCOL_VERSION, "test", test, "size_bytes", (json_int_t)opts->len_bytes,
				 "window", (int)opts->window, "count", (int)opts->count, "duration_ns",
				 (json_int_t)(opts->seconds * 1e9 + 0.5), "touched", (int)opts->touch, "spin",
				 opts->idle == WEFT_IDLE_SPIN);

	if (opts->traffic)
		json_object_update_new(plan, json_pack("{s:s, s:I, s:i, s:i, s:i, s:i, s:I}", "pattern",
						       perf_pattern_names[opts->pattern], "offered_per_second",
						       (json_int_t)opts->rate, "processes", (int)opts->processes,
						       "rank", (int)rank, "workers", (int)opts->workers, "streams",
						       (int)opts->streams, "id", (json_int_t)opts->id));
	if (opts->by_name)
		json_object_set_new(plan, "id", json_integer((json_int_t)opts->id));
	return plan;
}

/* Sets *invalid to the name of a field that is missing or out of range. */
static uint64_t field(const json_t *plan, const char *name, json_int_t min, json_int_t max, const char **invalid)
{
	const json_t *value = json_object_get(plan, name);

	if (json_is_integer(value) && json_integer_value(value) >= min && json_integer_value(value) <= max)
		return (uint64_t)json_integer_value(value);
	*invalid = name;
	return (uint64_t)min;
}

int perf_plan_decode(const json_t *plan, const char **test, struct perf_opts *opts)
{
	const char *invalid = NULL;

	if (perf_json_count(plan, "version") != PERF_PROTOCOL_VERSION)
		return weft_set_error(WEFT_EVERSION,
				      "the server speaks version %d of the protocol: use one release of weft",
				      PERF_PROTOCOL_VERSION);
	*test = text_field(plan, "test");
	opts->len_bytes = field(plan, "size_bytes", 0, 1 << 30, &invalid);
	opts->window = (unsigned int)field(plan, "window", 0, PERF_WINDOW_MAX, &invalid);
	opts->count = (unsigned int)field(plan, "count", 0, 1000000000, &invalid);
	opts->seconds = (double)field(plan, "duration_ns", 10 * PERF_MS, 3600000 * PERF_MS, &invalid) / 1e9;
	opts->touch = flag_field(plan, "touched");
	if (flag_field(plan, "spin"))
		opts->idle = WEFT_IDLE_SPIN;
	opts->traffic = json_object_get(plan, "pattern") != NULL;
	if (opts->traffic) {
		opts->pattern = perf_pattern_find(text_field(plan, "pattern"));
		if (opts->pattern == PERF_PATTERNS)
			invalid = "pattern";
		opts->rate = field(plan, "offered_per_second", 0, PERF_RATE_MAX, &invalid);
		opts->processes = (unsigned int)field(plan, "processes", 2, PERF_PROCESSES_MAX, &invalid);
		opts->rank = (unsigned int)field(plan, "rank", 1, opts->processes - 1, &invalid);
		opts->workers = (unsigned int)field(plan, "workers", 1, PERF_WORKERS_MAX, &invalid);
		opts->streams = (unsigned int)field(plan, "streams", 1, PERF_STREAMS_MAX, &invalid);
		opts->id = field(plan, "id", 0, INT64_MAX, &invalid);
	}
	return invalid ? weft_set_error(WEFT_EPROTO, "the client's plan has no valid \"%s\"", invalid) : 0;
}

static int check_traffic(const struct perf_opts *opts)
{
	unsigned int streams = opts->workers * opts->streams * (opts->processes - 1); /* of the busiest process */
	double rate = (double)opts->rate;

	if (streams > PROCESS_STREAMS_MAX)
		return weft_set_error(
			WEFT_EINVAL,
			"%u streams in one process are too many, the limit is %d: lower --workers or --streams",
			streams, PROCESS_STREAMS_MAX);
	if ((uint64_t)opts->len_bytes * streams > BUFFERS_MAX_BYTES)
		return weft_set_error(WEFT_EINVAL,
				      "--size is %zu, too much for the %u streams of one process: they take at most "
				      "256 MiB together",
				      opts->len_bytes, streams);
	if (rate * (double)opts->len_bytes > OFFERED_MAX_BYTES)
		return weft_set_error(WEFT_EINVAL, "--rate %.0f with --size %zu is %.1f TB/s; the limit is 1 TB/s",
				      rate, opts->len_bytes, rate * (double)opts->len_bytes / 1e12);
	if (opts->rate && rate * opts->seconds < OFFERED_MIN_MESSAGES)
		return weft_set_error(WEFT_EINVAL,
				      "--rate %.0f sends fewer than %d messages in %g s: raise it or --duration", rate,
				      OFFERED_MIN_MESSAGES, opts->seconds);
	return 0;
}

int perf_plan_check(const struct perf_test *test, const struct perf_opts *opts)
{
	if (opts->count > test->max_count)
		return weft_set_error(WEFT_EINVAL, "--count is %u, %s takes at most %u", opts->count, test->name,
				      test->max_count);
	if (opts->len_bytes > test->max_len_bytes)
		return weft_set_error(WEFT_EINVAL, "--size is %zu, %s takes at most %zu", opts->len_bytes, test->name,
				      test->max_len_bytes);
	if (!opts->len_bytes && test->min_len_bytes == 1)
		return weft_set_error(WEFT_EINVAL, "--size is 0, a loan has at least one byte");
	if (opts->len_bytes < test->min_len_bytes)
		return weft_set_error(WEFT_EINVAL, "--size is %zu, %s takes at least %zu", opts->len_bytes, test->name,
				      test->min_len_bytes);
	return opts->traffic ? check_traffic(opts) : 0;
}

static void add_bucket(uint64_t low, uint64_t high, uint64_t count, void *pairs)
{
	uint64_t middle = low + (high - low) / 2;

	json_array_append_new(pairs, json_pack("[I, I]", (json_int_t)middle, (json_int_t)count));
}

json_t *perf_histogram_encode(const struct weft_histogram *histogram)
{
	json_t *pairs = json_array();

	weft_histogram_each(histogram, add_bucket, pairs);
	return pairs;
}

int perf_histogram_decode(const json_t *pairs, struct weft_histogram *into)
{
	for (size_t i = 0; i < json_array_size(pairs); i++) {
		json_int_t value, count;

		if (json_unpack(json_array_get(pairs, i), "[I, I]", &value, &count) < 0 || value < 0 || count <= 0)
			return weft_set_error(WEFT_EPROTO, "a server has sent an invalid histogram");
		weft_histogram_record_many(into, (uint64_t)value, (uint64_t)count);
	}
	return 0;
}
