/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Instances as JSON, and as text that is made from it.
 */
#include "registry/registry.h"

#include <ctype.h>
#include <string.h>
#include <time.h>

#define CELL_BYTES 256

const char *instance_state(const struct weft_instance *instance)
{
	static const char *const states[WEFT_ANY_CONDITION + 1] = {
		"available", "unhealthy",          "overloaded",          "unhealthy,overloaded",
		"draining",  "unhealthy,draining", "overloaded,draining", "unhealthy,overloaded,draining",
	};

	return states[instance->conditions & WEFT_ANY_CONDITION];
}

static json_t *labels_json(const char *labels)
{
	json_t *array = json_array();

	while (*labels) {
		size_t len_bytes = strcspn(labels, ",");

		json_array_append_new(array, json_stringn(labels, len_bytes));
		labels += len_bytes + (labels[len_bytes] == ',');
	}
	return array;
}

json_t *instance_json(const struct weft_instance *instance)
{
	time_t seconds = (time_t)(instance->since_ns / 1000000000);
	char since[32];
	struct tm tm;

	strftime(since, sizeof since, "%FT%TZ", gmtime_r(&seconds, &tm));
	/* clang-format off */
	return json_pack("{ss sI sb ss  ss ss ss  so so  sI sI  sI ss  ss sI ss  ss ss}",
		"name", instance->name, "token", (json_int_t)instance->token, "unique", instance->unique,
		"state", instance_state(instance),
		"peer", instance->peer, "addresses", instance->addresses, "endpoint", instance->endpoint,
		"capabilities", labels_json(instance->capabilities), "tags", labels_json(instance->tags),
		"weight", (json_int_t)instance->weight, "load", (json_int_t)instance->load,
		"load_max", (json_int_t)instance->load_max, "probe", instance->probe,
		"program", instance->program, "pid", (json_int_t)instance->pid, "member", instance->member,
		"zone", instance->zone, "since", since);
	/* clang-format on */
}

/* May use room. */
static const char *cell(const json_t *value, char room[CELL_BYTES])
{
	room[0] = 0;
	if (json_is_boolean(value))
		return json_is_true(value) ? "yes" : "no";
	if (json_string_length(value))
		return json_string_value(value);
	if (json_is_integer(value))
		snprintf(room, CELL_BYTES, "%" JSON_INTEGER_FORMAT, json_integer_value(value));
	for (size_t i = 0; i < json_array_size(value); i++)
		snprintf(room + strlen(room), CELL_BYTES - strlen(room), "%s%s", i ? "," : "",
			 json_string_value(json_array_get(value, i)));
	return room[0] ? room : "-";
}

void print_instance(const struct weft_instance *instance, bool json)
{
	json_t *object = instance_json(instance);
	char room[CELL_BYTES];

	if (json || !object) {
		print_json_line(object);
		return;
	}
	for (void *at = json_object_iter(object); at; at = json_object_iter_next(object, at))
		printf("%-13s %s\n", json_object_iter_key(at), cell(json_object_iter_value(at), room));
	json_decref(object);
}

/* Row 0 is the heading. */
static const char *table_cell(const json_t *instances, size_t row, const char *column, char room[CELL_BYTES])
{
	if (row)
		return cell(json_object_get(json_array_get(instances, row - 1), column), room);
	for (size_t i = 0; i <= strlen(column); i++)
		room[i] = (char)toupper(column[i]);
	return room;
}

void print_instance_table(const json_t *instances)
{
	static const char *const columns[] = {"name",   "token", "unique", "state",    "weight", "load",
					      "member", "pid",   "peer",   "endpoint", "tags"};
	enum { LAST = sizeof columns / sizeof *columns - 1 };
	int widths[LAST + 1] = {0};
	char room[CELL_BYTES];

	for (size_t row = 0; row <= json_array_size(instances); row++) {
		for (size_t i = 0; i < LAST; i++) {
			int width = (int)strlen(table_cell(instances, row, columns[i], room));

			widths[i] = width > widths[i] ? width : widths[i];
		}
	}
	for (size_t row = 0; row <= json_array_size(instances); row++)
		for (size_t i = 0; i <= LAST; i++)
			printf("%-*s%s", widths[i], table_cell(instances, row, columns[i], room),
			       i == LAST ? "\n" : "  ");
}
