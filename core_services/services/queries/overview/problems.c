/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What counts as a problem. docs/observe/monitoring.md lists the thresholds.
 */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <weft_internal/overview.h>

#define LOST_MIN 5 /* packets: a healthy link can lose a few while it opens */
#define LOSS_WARNING 0.01
#define LOSS_CRITICAL 0.05
#define ERROR_AGE_MS 60000

void overview_report(json_t *view, json_t *row, bool is_critical, const char *kind, const char *subject,
		     const char *format, ...)
{
	const char *level = is_critical ? "critical" : "warning";
	char text[600];
	va_list arguments;

	va_start(arguments, format);
	vsnprintf(text, sizeof text, format, arguments);
	va_end(arguments);
	json_array_append_new(json_object_get(view, "problems"),
			      json_pack("{ss ss so so}", "level", level, "kind", kind, "subject",
					text_json(subject, strlen(subject)), "text", text_json(text, strlen(text))));
	if (is_critical || !json_object_get(row, "level"))
		json_object_set_new(row, "level", json_string(level));
}

static void check_member(json_t *view, json_t *member)
{
	const char *name = row_text(member, "name"), *state = row_text(member, "state");
	const char *health = row_text(member, "health");
	bool is_dead = strcmp(state, "dead") == 0;

	if (is_dead || strcmp(state, "suspect") == 0)
		overview_report(view, member, is_dead, "member", name, "is %s", state);
	else if (*health && strcmp(health, "well") != 0 && strcmp(health, "unknown") != 0)
		overview_report(view, member, strcmp(health, "disk full") == 0 || strcmp(health, "disk failing") == 0,
				"member", name, "has the Raft health \"%s\"", health);
	else if (json_object_get(member, "missing"))
		overview_report(view, member, false, "member", name, "did not report its metrics in time");
}

static void check_link(json_t *view, json_t *link)
{
	double loss = row_number(link, "loss");
	char subject[600];

	snprintf(subject, sizeof subject, "%s -> %s", row_text(link, "host"), row_text(link, "name"));
	if (json_object_get(link, "down"))
		overview_report(view, link, true, "link", subject, "is down%s%s",
				*row_text(link, "service") ? "; the peer is " : "", row_text(link, "service"));
	else if (row_number(link, "recent_lost") >= LOST_MIN && loss >= LOSS_WARNING)
		overview_report(view, link, loss >= LOSS_CRITICAL, "link", subject, "loses %.1f %% of its packets",
				100 * loss);
}

static void check_flow(json_t *view, json_t *flow, const char *kind)
{
	const char *blocker = row_text(flow, "blocked_by");
	char subject[600];

	snprintf(subject, sizeof subject, "%s on %s", row_text(flow, "name"), row_text(flow, "host"));
	if (flow_is_internal(flow))
		json_object_set(flow, "internal", json_true());
	if (flow_is_blocked(flow))
		overview_report(view, flow, false, kind, subject, "is blocked: %s takes nothing from node %s",
				*blocker ? blocker : "the receiver", row_text(flow, "node"));
	else if (row_number(flow, "recent_drops") > 0)
		overview_report(view, flow, false, kind, subject, "has recently dropped %.0f messages at node %s",
				row_number(flow, "recent_drops"), row_text(flow, "node"));
}

static void check_channel(json_t *view, json_t *channel)
{
	check_flow(view, channel, "channel");
}

static void check_topic(json_t *view, json_t *topic)
{
	check_flow(view, topic, "topic");
}

static void check_service(json_t *view, json_t *service)
{
	double available = row_number(service, "available");

	if (available > 0 && !json_object_get(service, "failing_on"))
		return;
	if (json_object_get(service, "lost_on")) {
		overview_report(view, service, true, "service", row_text(service, "name"),
				"has lost its last instance, on %s", row_text(service, "lost_on"));
		return;
	}
	overview_report(view, service, available == 0, "service", row_text(service, "name"),
			"has %.0f of %.0f instances available%s%s", available, row_number(service, "instances"),
			*row_text(service, "failing_on") ? "; one is failing on " : "",
			row_text(service, "failing_on"));
}

/* A program that is registered as "shop/web" usually calls itself "web". */
static void mark_services(json_t *view, const json_t *error)
{
	const char *reporter = row_text(error, "service");
	json_t *service;
	size_t i;

	json_array_foreach(json_object_get(view, "services"), i, service) {
		const char *name = row_text(service, "name");

		if (strcmp(name, reporter) != 0 && strcmp(basename(name), reporter) != 0)
			continue;
		row_add(service, "errors", row_number(error, "count"));
		if (!json_object_get(service, "level"))
			json_object_set_new(service, "level", json_string("warning"));
	}
}

static void check_error(json_t *view, json_t *error)
{
	const char *service = row_text(error, "service"), *origin = row_text(error, "origin");
	bool is_cascade = *origin && strcmp(origin, service) != 0;

	if (row_number(view, "time_ms") - row_number(error, "time_ms") >= ERROR_AGE_MS)
		return;
	mark_services(view, error);
	overview_report(view, error, false, "service", service, "reports an error%s%s: %s",
			is_cascade ? " that began in " : "", is_cascade ? origin : "", row_text(error, "message"));
}

/* One that a process has raised (weft/problem.h). The checks above have the first word on their own subjects. */
static void check_raised(json_t *view, json_t *raised)
{
	const char *kind = row_text(raised, "kind"), *subject = row_text(raised, "name"),
		   *host = row_text(raised, "host");
	json_t *problems = json_object_get(view, "problems"), *known;
	bool is_critical = json_is_true(json_object_get(raised, "critical"));
	size_t i;

	/* check_service and check_error say these by name, to those who may read that. */
	if ((strcmp(kind, "instance") == 0 || strcmp(kind, "program") == 0) &&
	    strcmp(row_text(view, "scope"), "cluster") == 0 && !json_object_get(view, "restricted"))
		return;
	subject = json_string_value(json_object_get(json_object_get(view, "aliases"), subject)) ?: subject;
	json_array_foreach(problems, i, known)
		if (!json_object_get(known, "host") && strcmp(row_text(known, "kind"), kind) == 0 &&
		    strcmp(row_text(known, "subject"), subject) == 0 &&
		    (!is_critical || strcmp(row_text(known, "level"), "critical") == 0))
			return;
	overview_report(view, NULL, is_critical, kind, subject, "%s (from %s)", row_text(raised, "text"), host);
	json_object_set_new(json_array_get(problems, i), "host", json_string(host));
}

/* Keeps the order within a level, where the worst rows come first. */
static void put_critical_first(json_t *view)
{
	json_t *critical = json_array(), *rest = json_array(), *problem;
	size_t i;

	json_array_foreach(json_object_get(view, "problems"), i, problem)
		json_array_append(strcmp(row_text(problem, "level"), "critical") == 0 ? critical : rest, problem);
	json_array_extend(critical, rest);
	json_decref(rest);
	json_object_set_new(view, "problems", critical);
}

void overview_diagnose(json_t *view)
{
	static const struct {
		const char *table;
		void (*check)(json_t *view, json_t *row);
	} checks[] = {{"members", check_member},   {"links", check_link},   {"services", check_service},
		      {"channels", check_channel}, {"topics", check_topic}, {"errors", check_error},
		      {"raised", check_raised}};
	json_t *row;
	size_t i;

	for (size_t check = 0; check < sizeof checks / sizeof *checks; check++)
		json_array_foreach(json_object_get(view, checks[check].table), i, row)
			checks[check].check(view, row);
	if (json_object_get(view, "events_failure"))
		overview_report(view, NULL, false, "monitoring", "events", "cannot be read: %s",
				row_text(view, "events_failure"));
	json_object_del(view, "events_failure");
	json_object_del(view, "raised");
	json_object_del(view, "aliases");
	put_critical_first(view);
}
