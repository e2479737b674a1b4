/* SPDX-License-Identifier: Apache-2.0 */
#include "events/events.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>

#define INDENT_MAX 32

char *event_time_text(uint64_t time_ns, char text[EVENT_TIME_BYTES])
{
	time_t seconds = (time_t)(time_ns / 1000000000);
	struct tm utc;
	size_t len = strftime(text, EVENT_TIME_BYTES, "%FT%T", gmtime_r(&seconds, &utc));

	snprintf(text + len, EVENT_TIME_BYTES - len, ".%06uZ", (unsigned int)(time_ns % 1000000000 / 1000));
	return text;
}

/* Other scripts stay readable, but not the controls among them: C1, and those that break lines or change the direction. */
static bool is_unicode_control(const unsigned char *at)
{
	return (at[0] == 0xc2 && at[1] < 0xa0) || (at[0] == 0xe2 && at[1] == 0x80 && at[2] >= 0xa8 && at[2] <= 0xae) ||
	       (at[0] == 0xe2 && at[1] == 0x81 && at[2] >= 0xa6 && at[2] <= 0xa9);
}

static void print_escaped(const char *label, const void *data, size_t len_bytes)
{
	json_t *utf8 = json_stringn(data, len_bytes);
	const unsigned char *at = data;
	bool is_escaping = false;

	fputs(label, stdout);
	for (size_t i = 0; i < len_bytes; i++) {
		if (!utf8 || (at[i] & 0xc0) != 0x80) /* the rest of a character goes as its first byte */
			is_escaping = at[i] < ' ' || at[i] == 0x7f ||
				      (at[i] >= 0x80 && (!utf8 || is_unicode_control(at + i)));
		if (at[i] == '\n' || at[i] == '\\')
			fputs(at[i] == '\n' ? "\\n" : "\\\\", stdout);
		else if (is_escaping)
			printf("\\x%02x", at[i]);
		else
			putchar(at[i]);
	}
	json_decref(utf8);
}

/* Bytes that are not UTF-8 go under hex_key instead. */
static void set_bytes(json_t *object, const char *key, const char *hex_key, const void *data, size_t len_bytes)
{
	static char hex[2 * WEFT_EVENT_DATA_MAX + 1];

	if (json_object_set_new(object, key, json_stringn(data, len_bytes)) == 0)
		return;
	for (size_t i = 0; i < len_bytes; i++)
		snprintf(hex + 2 * i, 3, "%02x", ((const unsigned char *)data)[i]);
	json_object_set_new(object, hex_key, json_stringn(hex, 2 * len_bytes));
}

static void print_json(const struct weft_event *event)
{
	char time[EVENT_TIME_BYTES], *text;
	json_t *json = json_pack("{so ss ss sI ss so}", "id", json_sprintf("%016" PRIx64, event->id), "type",
				 event->type, "time", event_time_text(event->time_ns, time), "time_ns",
				 (json_int_t)event->time_ns, "host", event->host, "parent",
				 event->parent ? json_sprintf("%016" PRIx64, event->parent) : json_null());

	set_bytes(json, "source", "source_hex", event->source, strlen(event->source));
	set_bytes(json, "correlation", "correlation_hex", event->correlation, strlen(event->correlation));
	set_bytes(json, "data", "data_hex", event->data, event->len_bytes);
	text = json_dumps(json, JSON_COMPACT | JSON_ENSURE_ASCII);
	json_decref(json);
	if (!text) {
		weft_set_error(WEFT_ENOMEM, "no memory to print an event");
		exit(command_fail());
	}
	puts(text);
	free(text);
}

void event_print(const struct weft_event *event, bool as_json, size_t depth)
{
	char time[EVENT_TIME_BYTES];

	if (as_json) {
		print_json(event);
		return;
	}
	printf("%s  %016" PRIx64 "  %s  %*s%s", event_time_text(event->time_ns, time), event->id, event->host,
	       2 * (int)MIN(depth, INDENT_MAX), "", event->type);
	if (*event->correlation) {
		print_escaped("  [", event->correlation, strlen(event->correlation));
		putchar(']');
	}
	if (event->len_bytes)
		print_escaped("  ", event->data, event->len_bytes);
	putchar('\n');
}
