/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The policy "cascade": the leader follows all hosts' errors and spans (docs/observe/adaptive.md). It only warns.
 */
#include "adaptive.h"

#include "access/access.h"

#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/events.h>
#include <weft/log.h>
#include <weft_internal/adaptive/cascade.h>

#define EVENTS_PER_ROUND 20000 /* of each type; more are not parsed */
#define CHAIN_MAX 16

struct cascade_watch {
	struct adaptive *host;
	struct cascade cascade;
	struct weft_events *events;
	unsigned int errors, spans; /* in this round */
	bool has_logged, is_denied;
};

static const char *text_of(const json_t *object, const char *key)
{
	return json_string_value(json_object_get(object, key)) ?: "";
}

static void add_error(struct cascade *cascade, const json_t *error)
{
	const char *caller = "";

	for (int depth = 0; error && depth < CHAIN_MAX; depth++, error = json_object_get(error, "cause")) {
		const char *service = text_of(error, "service");

		if (strcmp(service, caller) == 0)
			continue;
		weft__cascade_add_failure(cascade, service);
		weft__cascade_add_dependency(cascade, service, caller);
		caller = service;
	}
}

static void add_span(struct cascade *cascade, const json_t *span)
{
	const char *service = text_of(span, "service");

	weft__cascade_add_span(cascade, service, strtoull(text_of(span, "span_id"), NULL, 16),
			       strtoull(text_of(span, "parent_id"), NULL, 16),
			       strcmp(text_of(span, "kind"), "consumer") == 0);
	if (json_integer_value(json_object_get(span, "status")) != 0)
		weft__cascade_add_failure(cascade, service);
}

static void on_event(const struct weft_event *event, void *user)
{
	struct cascade_watch *watch = user;
	bool is_span = strcmp(event->type, WEFT_EVENT_SPAN) == 0;
	json_t *data;

	if ((is_span ? ++watch->spans : ++watch->errors) > EVENTS_PER_ROUND)
		return;
	data = json_loadb(event->data, event->len_bytes, 0, NULL);
	if (is_span)
		add_span(&watch->cascade, data);
	else
		add_error(&watch->cascade, data);
	json_decref(data);
}

static void log_problem(struct cascade_watch *watch)
{
	adaptive_report(watch->host, "errors", weft_last_error());
	if (!watch->has_logged)
		weft_log(WEFT_LOG_WARN, "adaptive", "errors and spans are not followed: %s", weft_last_error());
	watch->has_logged = true;
}

static void subscribe(struct cascade_watch *watch)
{
	const struct weft_event_filter filter = {.size = sizeof filter, .types = WEFT_EVENT_ERROR "," WEFT_EVENT_SPAN};
	const struct weft_event_subscription_opts opts = {
		.size = sizeof opts, .filter = &filter, .on_event = on_event, .user = watch, .is_background = true};
	struct weft_control *control = adaptive_control(watch->host);
	struct weft_event_subscription *subscription;

	if (control && weft_events_open(control, &watch->events) == 0 &&
	    weft_events_subscribe(watch->events, &opts, &subscription) == 0)
		return;
	log_problem(watch);
	if (watch->events)
		weft_events_close(&watch->events);
}

static int open_cascade(struct adaptive_tick *tick, void **state)
{
	struct cascade_watch *opened = calloc(1, sizeof *opened);

	if (!opened)
		return weft_set_error(WEFT_ENOMEM, "no memory to count failures");
	opened->host = tick->host;
	*state = opened;
	return 0;
}

/* A denied subscription would retry, and each attempt would be logged. */
static bool may_read(const struct adaptive_tick *tick, const char *type)
{
	const struct weft_access_request request = {.resource = WEFT_RESOURCE_EVENT, .name = type, .is_filter = true};

	return access_authorize(&request, tick->config->access) == 0;
}

static void tick_cascade(void *state, struct adaptive_tick *tick)
{
	struct cascade_watch *watch = state;
	bool is_allowed = may_read(tick, WEFT_EVENT_ERROR) && may_read(tick, WEFT_EVENT_SPAN);

	if (watch->events) {
		(void)adaptive_control(watch->host);
		weft__cascade_end_round(&watch->cascade, adaptive_emit, watch->host);
	}
	if (!is_allowed && !watch->is_denied) {
		weft_set_error_static(WEFT_EACCES,
				      "the access rules must grant this host read on event:" WEFT_EVENT_ERROR
				      " and event:" WEFT_EVENT_SPAN);
		log_problem(watch);
		weft__cascade_withdraw(&watch->cascade, adaptive_emit, watch->host);
		if (watch->events)
			weft_events_close(&watch->events);
	} else if (is_allowed && !watch->events) {
		adaptive_report(watch->host, "errors", "");
		subscribe(watch);
	}
	watch->is_denied = !is_allowed;
	watch->errors = watch->spans = 0;
}

static void close_cascade(void *state)
{
	struct cascade_watch *watch = state;

	if (watch->events)
		(void)adaptive_control(watch->host);
	weft__cascade_withdraw(&watch->cascade, adaptive_emit, watch->host);
	if (watch->events)
		weft_events_close(&watch->events);
	free(watch);
}

const struct adaptive_policy cascade_policy = {.is_leader_only = true,
					       .open = open_cascade,
					       .tick = tick_cascade,
					       .close = close_cascade};
