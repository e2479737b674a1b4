/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The problems of this process, each with its series.
 */
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/list.h>
#include <weft/metrics.h>
#include <weft/problem.h>

#define PROBLEM_OF(at) WEFT_CONTAINER_OF(at, struct problem, link)

struct problem {
	struct weft_list link;
	struct weft_metric *series;
	enum weft_problem_level level;
	uint64_t end_ns;
	char kind[WEFT_METRIC_TEXT_MAX + 1], subject[WEFT_METRIC_TEXT_MAX + 1], text[WEFT_METRIC_TEXT_MAX + 1];
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct weft_list problems = {&problems, &problems};

static void forget_in_child(void)
{
	weft_list_init(&problems);
	pthread_mutex_init(&lock, NULL);
}

static void watch_forks(void)
{
	pthread_atfork(NULL, NULL, forget_in_child);
}

static void take_lock(void)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;

	pthread_once(&once, watch_forks);
	pthread_mutex_lock(&lock);
}

static bool matches(const struct problem *problem, const char *kind, const char *subject)
{
	return strncmp(problem->kind, kind, WEFT_METRIC_TEXT_MAX) == 0 &&
	       (!subject || strncmp(problem->subject, subject, WEFT_METRIC_TEXT_MAX) == 0);
}

static struct problem *find_or_add(const char *kind, const char *subject)
{
	struct problem *problem;
	unsigned int count = 0;

	WEFT_LIST_FOR_EACH(at, &problems) {
		if (matches(PROBLEM_OF(at), kind, subject))
			return PROBLEM_OF(at);
		count += matches(PROBLEM_OF(at), kind, NULL);
	}
	problem = count < WEFT_PROBLEMS_MAX ? calloc(1, sizeof *problem) : NULL;
	if (!problem)
		return NULL;
	snprintf(problem->kind, sizeof problem->kind, "%s", kind);
	snprintf(problem->subject, sizeof problem->subject, "%s", subject);
	weft_list_push_back(&problems, &problem->link);
	return problem;
}

/* weft_metrics_overflows_total counts a failure. */
static void publish(struct problem *problem)
{
	const struct weft_label labels[] = {{"kind", problem->kind},
					    {"subject", problem->subject},
					    {"level", problem->level == WEFT_PROBLEM_CRITICAL ? "critical" : "warning"},
					    {"text", problem->text}};
	const struct weft_metric_opts opts = {sizeof opts, "weft_problem", .label_count = 4, .labels = labels};
	struct weft_error_scope scope;

	weft_metric_close(&problem->series);
	weft_error_scope_begin(&scope);
	if (weft_metric_open(&opts, &problem->series) == 0)
		weft_metric_set(problem->series, 1);
	weft_error_scope_end(&scope, 0);
}

bool weft_problem_raise(enum weft_problem_level level, const char *kind, const char *subject, uint64_t duration_ns,
			const char *format, ...)
{
	char text[WEFT_METRIC_TEXT_MAX + 1];
	struct problem *problem;
	va_list arguments;
	bool has_changed;

	va_start(arguments, format);
	vsnprintf(text, sizeof text, format, arguments);
	va_end(arguments);
	take_lock();
	problem = find_or_add(kind, subject);
	has_changed = problem && (!problem->end_ns || problem->level != level || strcmp(problem->text, text) != 0);
	if (problem && __builtin_add_overflow(weft_clock_now(weft_clock_real()), duration_ns, &problem->end_ns))
		problem->end_ns = WEFT_NEVER;
	if (has_changed) {
		problem->level = level;
		stpcpy(problem->text, text);
		publish(problem);
	}
	pthread_mutex_unlock(&lock);
	return has_changed;
}

static void end(struct problem *problem)
{
	weft_metric_close(&problem->series);
	weft_list_remove(&problem->link);
	free(problem);
}

void weft_problem_clear(const char *kind, const char *subject)
{
	take_lock();
	WEFT_LIST_FOR_EACH(at, &problems)
		if (matches(PROBLEM_OF(at), kind, subject))
			end(PROBLEM_OF(at));
	pthread_mutex_unlock(&lock);
}

void weft_problems_expire(void)
{
	uint64_t now_ns = weft_clock_now(weft_clock_real());

	take_lock();
	WEFT_LIST_FOR_EACH(at, &problems)
		if (now_ns >= PROBLEM_OF(at)->end_ns)
			end(PROBLEM_OF(at));
	pthread_mutex_unlock(&lock);
}
