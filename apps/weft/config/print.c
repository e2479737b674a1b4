/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Values, changes and results, for people and as JSON.
 */
#include "config/config.h"

#include <inttypes.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#define HELD_BYTES ((size_t)256 << 20) /* of which only what is used becomes memory */

void hold_output(void)
{
	setvbuf(stdout, malloc(HELD_BYTES), _IOFBF, HELD_BYTES);
}

static char *yaml_of(const struct weft_value *value, enum weft_yaml_style style)
{
	char *text;

	if (weft_value_to_yaml(value, style, &text) < 0)
		exit(flush_output(command_fail()));
	return text;
}

void print_value(const struct weft_value *value, enum weft_yaml_style style)
{
	char *text = yaml_of(value, style);

	fputs(text, stdout);
	free(text);
}

void print_diff(const char *path, const struct weft_value *before, const struct weft_value *after)
{
	printf("%c %s", !after->type ? '-' : before->type ? '~' : '+', path ? path : "(the schema)");
	if (path && after->type) {
		fputs(" = ", stdout);
		print_value(after, WEFT_YAML_LINE);
	}
	if (path && before->type) {
		fputs(" (was ", stdout);
		print_value(before, WEFT_YAML_LINE);
		putchar(')');
	}
}

void print_result(const struct config *config, const struct weft_config_result *result, json_t *diffs)
{
	const char *plural = result->changes == 1 ? "" : "s";
	bool dry_run = config->flags & WEFT_CONFIG_DRY_RUN;

	if (config->cluster.json)
		print_json_line(json_pack("{sI si sb sO*}", "revision", (json_int_t)result->revision, "changes",
					  (int)result->changes, "dry_run", dry_run, "diff", diffs));
	else if (dry_run)
		printf("dry run: %u change%s would be made\n", result->changes, plural);
	else
		printf("revision %" PRIu64 ": %u change%s\n", result->revision, result->changes, plural);
	json_decref(diffs);
}

/* What JSON has no type for is a string, spelled as in YAML behind the tag. */
static json_t *spelled_json(const struct weft_value *value, const char *tag)
{
	char *text = yaml_of(value, WEFT_YAML_LINE);
	json_t *json = json_string(text + strlen(tag));

	free(text);
	return json;
}

static json_t *items_json(const struct weft_value *value)
{
	json_t *json = value->type == WEFT_VALUE_MAP ? json_object() : json_array();

	for (size_t i = 0; i < weft_value_count(value); i++) {
		struct weft_value item = weft_value_at(value, i);
		const char *key = weft_value_key(value, i);

		if (key ? json_object_set_new(json, key, value_json(&item))
			: json_array_append_new(json, value_json(&item))) {
			json_decref(json);
			return NULL;
		}
	}
	return json;
}

json_t *value_json(const struct weft_value *value)
{
	switch (value->type) {
	case WEFT_VALUE_INTEGER:
		return json_integer(value->integer);
	case WEFT_VALUE_FLOAT:
		return isfinite(value->real) ? json_real(value->real) : spelled_json(value, "");
	case WEFT_VALUE_BOOLEAN:
		return json_boolean(value->boolean);
	case WEFT_VALUE_STRING:
		return json_string(value->string);
	case WEFT_VALUE_BYTES:
		return value->len_bytes ? spelled_json(value, "!!binary ") : json_string("");
	case WEFT_VALUE_LIST:
	case WEFT_VALUE_MAP:
		return items_json(value);
	default:
		return json_null();
	}
}

json_t *entry_json(const struct weft_config_entry *entry)
{
	return json_pack("{ss? ss so sI sI sI sI}", "path", entry->path, "type",
			 weft_value_type_name(entry->value.type), "value", value_json(&entry->value), "revision",
			 (json_int_t)entry->revision, "created", (json_int_t)entry->created, "lease",
			 (json_int_t)entry->lease, "as_of", (json_int_t)entry->as_of);
}

json_t *diff_json(const char *path, const struct weft_value *before, const struct weft_value *after)
{
	return json_pack("{ss? ss so so}", "path", path, "type", weft_value_type_name(after->type), "value",
			 value_json(after), "before", value_json(before));
}
