/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One thing after the other, each with a time limit. The log hears of changes only: a server may be away for a weekend.
 */
#include "discovery/finder.h"

#include <limits.h>
#include <stdlib.h>
#include <sys/param.h>
#include <weft/log.h>
#include <weft/problem.h>

#define LEAVE_NS UINT64_C(500000000)

static uint64_t now_ns(void)
{
	return weft_clock_now(weft_clock_real());
}

static bool announces(const struct weft__seed_source *source)
{
	return source->kind->announce && (!source->kind->announces || source->kind->announces(source));
}

void weft__finder_use(struct weft__finder *finder, struct weft__sources *sources)
{
	struct weft__inquirer leaving = finder->who;

	leaving.stop_fd = -1;
	leaving.timeout_ns = LEAVE_NS;
	for (unsigned int i = 0; finder->sources && i < finder->sources->count; i++) {
		struct weft__seed_source *source = &finder->sources->list[i];

		if (source->state)
			source->kind->leave(source, &leaving);
	}
	free(finder->sources);
	finder->sources = sources;
	for (unsigned int i = 0; sources && i < sources->count; i++)
		finder->standings[i] = (struct weft__standing){
			.announce_ns = announces(&sources->list[i]) && *finder->who.name ? 0 : UINT64_MAX,
			.seed_count = UINT_MAX,
		};
}

static void tell_failure(const struct weft__seed_source *source, const char *what, int error, unsigned int failures)
{
	if (error == -WEFT_ECANCELED)
		return;
	if (failures)
		weft_problem_raise(WEFT_PROBLEM_WARNING, "discovery", source->targets[0], WEFT_PROBLEM_RECENT_NS,
				   "fails (%s): %s", what, weft_error_text(error));
	weft_log(failures ? WEFT_LOG_DEBUG : WEFT_LOG_WARN, "discovery", "%s source %s %s why %s", what,
		 source->kind->name, source->targets[0], weft_last_error());
}

static void announce(struct weft__finder *finder, struct weft__seed_source *source, struct weft__standing *standing)
{
	uint64_t again_ns = 0;
	int rc = source->kind->announce(source, &finder->who, &again_ns);

	if (rc < 0) {
		tell_failure(source, "not announced", rc, standing->announce_failures++);
		again_ns = weft__chain_backoff_ns(&finder->chain, &standing->announce_mean_ns);
	} else if (standing->announce_failures || !standing->announce_ns) {
		weft_log(WEFT_LOG_INFO, "discovery", "announced source %s %s", source->kind->name, source->targets[0]);
		weft_problem_clear("discovery", source->targets[0]);
		standing->announce_failures = 0;
		standing->announce_mean_ns = 0;
	}
	standing->announce_ns = now_ns() + again_ns;
}

static void ask(struct weft__finder *finder, struct weft__seed_source *source, struct weft__standing *standing,
		struct weft__seeds *seeds)
{
	int rc = source->kind->ask(source, &finder->who, seeds);

	if (rc < 0) {
		tell_failure(source, "no answer", rc, standing->ask_failures++);
	} else if (standing->ask_failures || standing->seed_count != seeds->count) {
		weft_log(WEFT_LOG_INFO, "discovery", "answer source %s %s seeds %u", source->kind->name,
			 source->targets[0], seeds->count);
		weft_problem_clear("discovery", source->targets[0]);
		standing->ask_failures = 0;
		standing->seed_count = seeds->count;
	}
	if (seeds->count)
		weft__chain_found(&finder->chain, seeds->ttl_ns, now_ns());
	else
		weft__chain_missed(&finder->chain, now_ns());
}

/* Announcing comes first: then of two members that start together at least one finds the other. */
uint64_t weft__finder_step(struct weft__finder *finder, struct weft__seeds *seeds)
{
	uint64_t due_ns = UINT64_MAX;
	int next;

	for (unsigned int i = 0; i < finder->sources->count; i++) {
		if (finder->standings[i].announce_ns <= now_ns())
			announce(finder, &finder->sources->list[i], &finder->standings[i]);
		due_ns = MIN(due_ns, finder->standings[i].announce_ns);
	}
	seeds->count = 0;
	seeds->ttl_ns = 0;
	next = weft__chain_next(&finder->chain, now_ns());
	if (next >= 0)
		ask(finder, &finder->sources->list[next], &finder->standings[next], seeds);
	return MIN(due_ns, finder->chain.due_ns);
}
