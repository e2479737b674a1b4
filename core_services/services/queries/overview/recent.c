/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The overview's latest events, errors, decisions and lost services.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/config.h>
#include <weft_internal/overview.h>

/* Each query asks every member, so they are rare; but not so rare that the idle links to those close in between. */
#define INTERVAL_NS UINT64_C(3000000000)
#define EVENTS_MAX 50
#define ERRORS_MAX 200
#define SERVICE_EVENTS_MAX 200
#define DECISION_EVENTS_MAX 500
#define DECISIONS_MAX 100
#define VALUE_MAX_BYTES (1u << 20)
#define LOST_AGE_MS 600000

/* Turns the log's "WHAT cause WHY action RESULT" into "WHAT: WHY; RESULT". */
static void punctuate(char *line)
{
	static const char *const marks[][2] = {{" cause ", ": "}, {" why ", ": "}, {" action ", "; "}};

	for (size_t i = 0; i < sizeof marks / sizeof *marks; i++) {
		char *at = strstr(line, marks[i][0]);
		size_t len = strlen(marks[i][0]);

		if (at)
			memmove(mempcpy(at, marks[i][1], 2), at + len, strlen(at + len) + 1);
	}
}

/* Gives a JSON object as its summary or log message, else as "key: value, ...". Other data stays as it is. */
static json_t *describe(const struct weft_event *event)
{
	json_t *data = json_loadb(event->data, event->len_bytes, 0, NULL), *value;
	bool is_log = strcmp(event->type, "weft.warning") == 0 || strcmp(event->type, "weft.link.failover") == 0;
	const char *key, *summary = row_text(data, is_log ? "message" : "summary");
	char text[512];
	size_t len = (size_t)snprintf(text, sizeof text, "%s", summary);

	if (is_log)
		punctuate(text);
	json_object_foreach(*summary ? NULL : data, key, value) {
		char *json = json_dumps(value, JSON_ENCODE_ANY | JSON_REAL_PRECISION(15));
		const char *shown = json_string_value(value) ?: json;

		if (shown && *shown && len < sizeof text)
			len += (size_t)snprintf(text + len, sizeof text - len, "%s%s: %s", len ? ", " : "", key, shown);
		free(json);
	}
	json_decref(data);
	return len ? text_json(text, strlen(text)) : text_json(event->data, event->len_bytes);
}

static json_t *event_row(const struct weft_event *event)
{
	return json_pack("{sI ss ss ss so so}", "time_ms", (json_int_t)(event->time_ns / 1000000), "host", event->host,
			 "type", event->type, "source", event->source, "data", text_json(event->data, event->len_bytes),
			 "details", describe(event));
}

static double by_time(const json_t *row)
{
	return row_number(row, "time_ms");
}

static json_t *list_events(const struct weft_event_list *list)
{
	json_t *rows = json_array();

	for (size_t i = list->count; i-- > 0;)
		json_array_append_new(rows, event_row(&list->events[i]));
	return rows;
}

/* A row for each fingerprint, with its latest occurrence. */
static json_t *list_errors(const struct weft_event_list *list)
{
	static const char *const fields[] = {"service", "severity", "code_name", "message", "origin"};
	json_t *groups = json_object();

	for (const struct weft_event *event = list->events; event < list->events + list->count; event++) {
		json_t *error = json_loadb(event->data, event->len_bytes, 0, NULL);
		json_t *group = error ? row_find(groups, row_text(error, "fingerprint")) : NULL;

		for (size_t i = 0; i < sizeof fields / sizeof *fields; i++) {
			const char *text = row_text(error, fields[i]);

			json_object_set_new(group, fields[i], text_json(text, strlen(text)));
		}
		json_object_update_new(group, json_pack("{sI ss}", "time_ms", (json_int_t)(event->time_ns / 1000000),
							"host", event->host));
		row_add(group, "count", 1);
		json_decref(error);
	}
	return rows_sorted(groups, by_time, EVENTS_MAX);
}

/* The services whose latest event is the loss of an instance. */
static json_t *list_lost(const struct weft_event_list *list)
{
	json_t *rows = json_object();

	for (const struct weft_event *event = list->events; event < list->events + list->count; event++) {
		json_t *data = json_loadb(event->data, event->len_bytes, 0, NULL);

		json_object_del(rows, event->correlation);
		if (strcmp(event->type, "weft.service.lost") == 0)
			json_object_set_new(rows, event->correlation,
					    json_pack("{ss ss sI si si}", "name", event->correlation, "lost_on",
						      row_text(data, "member"), "time_ms",
						      (json_int_t)(event->time_ns / 1000000), "instances", 0,
						      "available", 0));
		json_decref(data);
	}
	return rows;
}

/* The latest decision for each policy, action and subject. */
static json_t *list_decisions(const struct weft_event_list *list)
{
	static const char *const fields[] = {"policy", "outcome", "action", "subject", "summary", "reason"};
	json_t *rows = json_object();
	char key[512];

	for (const struct weft_event *event = list->events; event < list->events + list->count; event++) {
		json_t *data = json_loadb(event->data, event->len_bytes, 0, NULL);
		json_t *evidence = json_object_get(data, "evidence");
		json_t *row = json_pack("{sI ss so}", "time_ms", (json_int_t)(event->time_ns / 1000000), "host",
					event->host, "evidence",
					json_is_array(evidence) ? json_incref(evidence) : json_array());

		for (size_t i = 0; i < sizeof fields / sizeof *fields; i++)
			json_object_set_new(row, fields[i], json_string(row_text(data, fields[i])));
		snprintf(key, sizeof key, "%s %s %s", row_text(data, "policy"), row_text(data, "action"),
			 row_text(data, "subject"));
		json_object_set_new(rows, key, row);
		json_decref(data);
	}
	return rows_sorted(rows, by_time, DECISIONS_MAX);
}

static int read_latest(struct overview *overview, const char *table, const char *types, size_t limit,
		       json_t *(*to_rows)(const struct weft_event_list *list))
{
	const struct weft_event_filter filter = {.size = sizeof filter, .types = types, .limit = limit};
	uint64_t deadline_ns = weft_clock_now(weft_clock_real()) + overview->timeout_ns;
	struct weft_event_list *list;
	int rc = weft_events_query(overview->events, &filter, deadline_ns, &list);

	if (rc < 0)
		return rc;
	json_object_set_new(overview->recent, table, to_rows(list));
	weft_event_list_free(&list);
	return 0;
}

/* The value is WEFT_VALUE_NONE if it cannot be read, and keeps buffer. */
static struct weft_value read_key(struct weft_control *control, const char *path, char *buffer)
{
	struct weft_config_entry entry;
	int rc = weft_config_get(control, "weft", path, WEFT_CONFIG_STALE, buffer, VALUE_MAX_BYTES, &entry);

	return rc == 0 ? entry.value : (struct weft_value){0};
}

static json_t *string_json(struct weft_value value)
{
	return value.type == WEFT_VALUE_STRING ? text_json(value.string, value.len_bytes) : json_string("");
}

/* The progress of the latest roll-out. NULL: there has been none. */
static json_t *read_rollout(struct weft_control *control)
{
	char *buffer = malloc(VALUE_MAX_BYTES);
	struct weft_value state = buffer ? read_key(control, "rollout/state", buffer) : (struct weft_value){0};
	json_t *rollout = NULL;

	if (state.type == WEFT_VALUE_MAP) {
		struct weft_value steps = weft_value_find(&state, "steps"), step = weft_value_find(&state, "step");
		struct weft_value percent = {0};

		if (step.type == WEFT_VALUE_INTEGER && (size_t)step.integer < weft_value_count(&steps))
			percent = weft_value_at(&steps, (size_t)step.integer);
		rollout = json_pack("{so so sI}", "phase", string_json(weft_value_find(&state, "phase")), "reason",
				    string_json(weft_value_find(&state, "reason")), "percent",
				    (json_int_t)(percent.type == WEFT_VALUE_INTEGER ? percent.integer : 0));
		json_object_set_new(rollout, "key", string_json(read_key(control, "rollout/key", buffer)));
	}
	free(buffer);
	return rollout;
}

/* The names behind the aliases in problems. NULL: there are none, or this user may not read them. */
static json_t *read_aliases(struct weft_control *control)
{
	char *buffer = malloc(VALUE_MAX_BYTES);
	struct weft_value text = buffer ? read_key(control, "access/aliases", buffer) : (struct weft_value){0};
	json_t *aliases = text.type == WEFT_VALUE_STRING ? json_loads(text.string, 0, NULL) : NULL;

	free(buffer);
	return aliases;
}

static void refresh(struct overview *overview)
{
	int rc = overview->events ? 0 : weft_events_open(overview->control, &overview->events);

	json_decref(overview->recent);
	overview->recent = json_object();
	if (rc == 0)
		rc = read_latest(overview, "errors", WEFT_EVENT_ERROR, ERRORS_MAX, list_errors);
	if (rc == 0)
		rc = read_latest(overview, "events", "*,!" WEFT_EVENT_SPAN ",!" WEFT_EVENT_ERROR, EVENTS_MAX,
				 list_events);
	if (rc == 0)
		rc = read_latest(overview, "lost", "weft.service.*", SERVICE_EVENTS_MAX, list_lost);
	if (rc == 0)
		rc = read_latest(overview, "decisions", "weft.adaptive.*", DECISION_EVENTS_MAX, list_decisions);
	if (rc < 0)
		json_object_set_new(overview->recent, "events_failure",
				    text_json(weft_last_error(), strlen(weft_last_error())));
	json_object_set_new(overview->recent, "rollout", read_rollout(overview->control));
	overview->events_due_ns = weft_clock_now(weft_clock_real()) + INTERVAL_NS;
}

void overview_add_events(struct overview *overview, json_t *view)
{
	if (weft_clock_now(weft_clock_real()) >= overview->events_due_ns)
		refresh(overview);
	json_object_update_new(view, json_deep_copy(overview->recent));
	json_object_del(view, "lost");
	json_object_set_new(view, "aliases", read_aliases(overview->control));
}

void overview_add_lost_services(const struct overview *overview, const json_t *view, json_t *services)
{
	const char *name;
	json_t *row;

	json_object_foreach(json_object_get(overview->recent, "lost"), name, row)
		if (!json_object_get(services, name) &&
		    row_number(view, "time_ms") - row_number(row, "time_ms") < LOST_AGE_MS)
			json_object_set_new(services, name, json_deep_copy(row));
}
