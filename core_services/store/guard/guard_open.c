/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A guard's options, metrics and lifetime.
 */
#include "guard/guard.h"

#include <stdlib.h>
#include <string.h>
#include <weft/opts.h>

#define MS UINT64_C(1000000)
#define DAY_NS (86400000 * MS)
#define POOL_MAX (1u << 20)

void weft_guard_opts_init(struct weft_guard_opts *opts, size_t size)
{
	const struct weft_guard_opts defaults = {
		.open_ns = 1000 * MS,
		.open_max_ns = 30000 * MS,
		.burst = 1,
		.retry_burst = 10,
		.retry_percent = 20,
		.backoff_ns = 10 * MS,
		.backoff_max_ns = 1000 * MS,
	};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

static int check_rate(const char *name, double rate, uint32_t burst)
{
	if (rate >= 0 && rate <= 1e9 && burst)
		return 0;
	return weft_set_error(WEFT_EINVAL, "guard %s: rate %g, burst %u: rate must be 0 to 1e9, and burst at least 1",
			      name, rate, burst);
}

static int check_range(const char *name, const char *option, uint64_t first_ns, uint64_t max_ns)
{
	if (first_ns && first_ns <= max_ns && max_ns <= DAY_NS)
		return 0;
	return weft_set_error(WEFT_EINVAL, "guard %s: %s_ns must be 1 to %s_max_ns, which is at most a day", name,
			      option, option);
}

static int check_opts(const char *name, const struct weft_guard_opts *opts)
{
	if (!name || !*name || strlen(name) > WEFT_GUARD_NAME_MAX)
		return weft_set_error(WEFT_EINVAL, "a guard needs a name of 1 to %d bytes", WEFT_GUARD_NAME_MAX);
	if (opts->pool_size > POOL_MAX)
		return weft_set_error(WEFT_EINVAL, "guard %s: pool_size must be at most %u", name, POOL_MAX);
	if (opts->attempt_timeout_ns > DAY_NS)
		return weft_set_error(WEFT_EINVAL, "guard %s: attempt_timeout_ns must be at most a day", name);
	if (check_rate(name, opts->rate, opts->burst) < 0 ||
	    check_range(name, "open", opts->open_ns, opts->open_max_ns) < 0)
		return -WEFT_EINVAL;
	return check_range(name, "backoff", opts->backoff_ns, opts->backoff_max_ns);
}

static int open_metrics(struct weft_guard *guard)
{
#define ROW(field, name, reason) {name, reason},
	static const char *const rows[][2] = {GUARD_METRICS(ROW)};
	int rc = 0;

	for (unsigned int i = 0; i < GUARD_METRIC_COUNT && rc == 0; i++) {
		const struct weft_label labels[] = {{"guard", guard->name}, {"reason", rows[i][1]}};
		const struct weft_metric_opts opts = {.size = sizeof opts,
						      .name = rows[i][0],
						      .label_count = 2,
						      .labels = labels};

		rc = weft_metric_open(&opts, &guard->metrics[i]);
	}
	return rc;
}

int weft_guard_open(const char *name, const struct weft_guard_opts *given, struct weft_guard **out)
{
	struct weft_guard_opts opts;
	struct weft_guard *guard;
	int rc = WEFT_OPTS_TAKE(weft_guard_opts, &opts, given) ?: check_opts(name, &opts);

	if (rc == 0 && !opts.seed)
		rc = weft_random_system(&opts.seed);
	if (rc < 0)
		return rc;
	guard = calloc(1, sizeof *guard + opts.pool_size * sizeof *guard->slots);
	if (!guard)
		return weft_set_error(WEFT_ENOMEM, "no memory for guard %s", name);
	guard->opts = opts;
	guard->stats.name = memcpy(guard->name, name, strlen(name) + 1);
	guard->has_rate = opts.rate > 0;
	guard->bucket = (struct token_bucket){.per_ns = opts.rate / 1e9, .capacity = opts.burst, .tokens = opts.burst};
	guard->budget = (uint64_t)opts.retry_burst * GUARD_RETRY_COST;
	weft_random_seed(&guard->random, opts.seed);
	for (uint32_t i = 0; i < opts.pool_size; i++)
		guard->slots[i] = i;
	rc = open_metrics(guard);
	if (rc < 0)
		weft_guard_close(&guard);
	else
		*out = guard;
	return rc;
}

void weft_guard_close(struct weft_guard **guard)
{
	for (unsigned int i = 0; *guard && i < GUARD_METRIC_COUNT; i++)
		weft_metric_close(&(*guard)->metrics[i]);
	free(*guard);
	*guard = NULL;
}

int weft_guard_set_rate(struct weft_guard *guard, double rate, uint32_t burst, uint64_t now_ns)
{
	int rc = check_rate(guard->name, rate, burst);

	if (rc < 0)
		return rc;
	bucket_fill(&guard->bucket, now_ns);
	guard->has_rate = true;
	guard->bucket.per_ns = rate / 1e9;
	guard->bucket.capacity = burst;
	guard->stats.next_token_ns = bucket_ready_ns(&guard->bucket);
	return 0;
}

const struct weft_guard_counters *weft_guard_stats(const struct weft_guard *guard)
{
	return &guard->stats;
}

void weft_guard_on_event(struct weft_guard *guard, weft_guard_event_fn *on_event, void *user)
{
	guard->on_event = on_event;
	guard->user = user;
}
