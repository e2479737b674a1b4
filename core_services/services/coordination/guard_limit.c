/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A rate limit shared across the cluster. Each process registers under the limit's name, reports its demand as its load, and
 * watches the others'.
 */
#include "coordination/guard_share.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/guard_cluster.h>
#include <weft/opts.h>
#include <weft/random.h>
#include <weft/registry.h>

#define MS UINT64_C(1000000)

struct weft_shared_limit {
	struct weft_control *control;
	struct weft_worker *worker;
	struct weft_guard *guard;
	struct weft_shared_limit_opts opts;
	char name[sizeof((struct weft_instance *)0)->name];
	char id[17];    /* its registration's endpoint, by which it knows itself also after a new session */
	uint64_t token; /* of that registration */

	struct weft_timer report, divide;
	uint64_t reported_ns, admitted, refused; /* at the last report */

	struct weft_registry_watch *watch;
	bool is_synced;
	unsigned int count;
	uint64_t tokens[WEFT_INSTANCES_MAX];
	uint32_t demands[WEFT_INSTANCES_MAX];
};

void weft_shared_limit_opts_init(struct weft_shared_limit_opts *opts, size_t size)
{
	const struct weft_shared_limit_opts defaults = {.burst = 1, .interval_ns = 500 * MS};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

/* count if it is not there. */
static unsigned int find(const struct weft_shared_limit *limit, uint64_t token)
{
	unsigned int index = 0;

	while (index < limit->count && limit->tokens[index] != token)
		index++;
	return index;
}

static void set_share(struct weft_shared_limit *limit, double share)
{
	double fraction = MIN(share / limit->opts.rate, 1);

	weft_guard_set_rate(limit->guard, fraction * limit->opts.rate, (uint32_t)MAX(fraction * limit->opts.burst, 1),
			    weft_worker_now(limit->worker));
}

static void divide(struct weft_timer *timer, void *user)
{
	struct weft_shared_limit *limit = user;
	const struct weft_filter filter = {.allow_stale = limit->opts.allow_stale};
	unsigned int self = find(limit, limit->token), count;
	/* The majority gives away the share of a process that is cut off. */
	bool is_stale = weft_registry_count(limit->control, limit->name, &filter, &count) == -WEFT_ESTALE;

	(void)timer;
	if (is_stale || (limit->is_synced && self == limit->count))
		set_share(limit, 0);
	else if (limit->is_synced)
		set_share(limit, share_of(limit->opts.rate, limit->demands, limit->count, self));
}

static void report(struct weft_timer *timer, void *user)
{
	struct weft_shared_limit *limit = user;
	const struct weft_guard_counters *stats = weft_guard_stats(limit->guard);
	uint64_t now_ns = weft_worker_now(limit->worker);
	/* A caller that waits for its next token is never refused, but may want more too. */
	bool is_limited = stats->refused_by_rate != limit->refused || stats->next_token_ns > now_ns;
	uint32_t demand = share_demand(stats->admitted - limit->admitted, MAX(now_ns - limit->reported_ns, 1));

	weft_registry_report_load(limit->control, limit->name, is_limited ? DEMAND_UNLIMITED : demand);
	limit->reported_ns = now_ns;
	limit->admitted = stats->admitted;
	limit->refused = stats->refused_by_rate;
	weft_timer_set(limit->worker, timer, now_ns + limit->opts.interval_ns);
	weft_timer_set(limit->worker, &limit->divide, 0);
}

static void on_registry(enum weft_registry_event event, const struct weft_instance *instance, uint64_t revision,
			void *user)
{
	struct weft_shared_limit *limit = user;
	unsigned int index = instance ? find(limit, instance->token) : 0;

	(void)revision;
	if (!instance) {
		limit->is_synced = event == WEFT_REGISTRY_SYNCED;
		limit->count = limit->is_synced ? limit->count : 0;
	} else if (event == WEFT_REGISTRY_ADDED || event == WEFT_REGISTRY_CHANGED) {
		if (index == WEFT_INSTANCES_MAX)
			return;
		limit->count += index == limit->count;
		limit->tokens[index] = instance->token;
		limit->demands[index] = instance->load;
		if (strcmp(instance->endpoint, limit->id) == 0)
			limit->token = instance->token;
	} else if (index < limit->count) {
		limit->count--;
		limit->tokens[index] = limit->tokens[limit->count];
		limit->demands[index] = limit->demands[limit->count];
	}
	weft_timer_set(limit->worker, &limit->divide, 0);
}

static int join(struct weft_shared_limit *limit, const char *name, uint64_t deadline_ns)
{
	struct weft_register_opts opts;
	struct weft_instance instance;
	uint64_t id;
	int rc = weft_random_system(&id);

	if (rc < 0)
		return rc;
	snprintf(limit->id, sizeof limit->id, "%" PRIx64, id);
	weft_register_opts_init(&opts, sizeof opts);
	opts.new_instance = true; /* or it would take over another limit's, or a lock's, registration */
	opts.peer = "";
	opts.load_interval_ns = limit->opts.interval_ns;
	opts.endpoint = limit->id;
	rc = weft_registry_register(limit->control, name, &opts, deadline_ns, &instance);
	if (rc < 0)
		return rc;
	snprintf(limit->name, sizeof limit->name, "%s", instance.name);
	return weft_registry_watch(limit->control, name, on_registry, limit, &limit->watch);
}

int weft_shared_limit_open(struct weft_control *control, struct weft_guard *guard, const char *name,
			   const struct weft_shared_limit_opts *given, uint64_t deadline_ns,
			   struct weft_shared_limit **out)
{
	struct weft_shared_limit_opts opts;
	struct weft_shared_limit *limit;
	int rc = WEFT_OPTS_TAKE(weft_shared_limit_opts, &opts, given);

	if (rc < 0)
		return rc;
	if (!(opts.rate > 0 && opts.rate <= 1e9) || !opts.burst || opts.interval_ns < 10 * MS ||
	    opts.interval_ns > 1000 * MS)
		return weft_set_error(
			WEFT_EINVAL,
			"shared limit %s needs a rate above 0 and up to 1e9, a burst of at least 1, and an "
			"interval of 10 ms to 1 s",
			name);
	limit = calloc(1, sizeof *limit);
	if (!limit)
		return weft_set_error(WEFT_ENOMEM, "no memory for shared limit %s", name);
	limit->control = control;
	limit->worker = weft_control_worker(control);
	limit->guard = guard;
	limit->opts = opts;
	weft_timer_init(&limit->report, report, limit);
	weft_timer_init(&limit->divide, divide, limit);
	set_share(limit, 0);
	rc = join(limit, name, deadline_ns);
	if (rc < 0) {
		weft_shared_limit_close(&limit);
		return rc;
	}
	weft_timer_set(limit->worker, &limit->report, 0);
	*out = limit;
	return 0;
}

void weft_shared_limit_close(struct weft_shared_limit **limit_ptr)
{
	struct weft_shared_limit *limit = *limit_ptr;

	*limit_ptr = NULL;
	if (!limit || weft_worker_forked(limit->worker))
		return;
	set_share(limit, 0);
	weft_registry_watch_close(&limit->watch);
	weft_timer_cancel(limit->worker, &limit->report);
	weft_timer_cancel(limit->worker, &limit->divide);
	if (*limit->name)
		weft_registry_unregister_async(limit->control, limit->name, WEFT_NEVER, NULL, NULL);
	free(limit);
}
