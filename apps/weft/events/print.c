/* SPDX-License-Identifier: Apache-2.0 */
#include "events/events.h"

#include <inttypes.h>
#include <string.h>
#include <sys/param.h>

#define INDENT_MAX 32

static void print_json(const struct weft_event *event)
{
	json_t *json = json_pack("{so ss ss sI ss so}", "id", json_sprintf("%016" PRIx64, event->id), "type",
				 event->type, "time", TIME_TEXT(event->time_ns, 6), "time_ns",
				 (json_int_t)event->time_ns, "host", event->host, "parent",
				 event->parent ? json_sprintf("%016" PRIx64, event->parent) : json_null());

	set_bytes(json, "source", "source_hex", event->source, strlen(event->source));
	set_bytes(json, "correlation", "correlation_hex", event->correlation, strlen(event->correlation));
	set_bytes(json, "data", "data_hex", event->data, event->len_bytes);
	print_json_line(json);
}

void event_print(const struct weft_event *event, bool as_json, size_t depth)
{
	if (as_json) {
		print_json(event);
		return;
	}
	printf("%s  %016" PRIx64 "  %s  %*s%s", TIME_TEXT(event->time_ns, 6), event->id, event->host,
	       2 * (int)MIN(depth, INDENT_MAX), "", event->type);
	if (*event->correlation) {
		fputs("  [", stdout);
		print_escaped(stdout, event->correlation, strlen(event->correlation), ESCAPE_C);
		putchar(']');
	}
	fputs(event->len_bytes ? "  " : "", stdout);
	print_escaped(stdout, event->data, event->len_bytes, ESCAPE_C);
	putchar('\n');
}
