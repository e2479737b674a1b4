/* SPDX-License-Identifier: Apache-2.0 */
#include "events/record.h"

#include <time.h>

#define RESERVED_PREFIX "weft."

static size_t type_span(const char *text)
{
	const char *at = text;

	while ((*at >= 'a' && *at <= 'z') || (*at >= 'A' && *at <= 'Z') || (*at >= '0' && *at <= '9') || *at == '.' ||
	       *at == '_' || *at == '-')
		at++;
	return (size_t)(at - text);
}

bool weft__event_type_is_valid(const char *type)
{
	size_t len = type_span(type);

	return len && len <= WEFT_EVENT_TYPE_MAX && !type[len];
}

enum event_class weft__event_class(const char *type)
{
	if (type[0] != 'w' || strncmp(type, RESERVED_PREFIX, strlen(RESERVED_PREFIX)) != 0)
		return EVENT_CLASS_APPLICATION;
	if (strcmp(type, WEFT_EVENT_SPAN) == 0)
		return EVENT_CLASS_SPANS;
	return strcmp(type, WEFT_EVENT_ERROR) == 0 ? EVENT_CLASS_ERRORS : EVENT_CLASS_WEFT;
}

static uint64_t read_clock(clockid_t clock)
{
	struct timespec now;

	clock_gettime(clock, &now);
	return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

uint64_t weft__event_wall_ns(void)
{
	return read_clock(CLOCK_REALTIME);
}

uint64_t weft__event_uptime_ns(void)
{
	return read_clock(CLOCK_BOOTTIME);
}

int weft__event_check(const struct weft_event *event)
{
	if (!event->type || !weft__event_type_is_valid(event->type))
		return weft_set_error_static(WEFT_EINVAL,
					     "an event's type must be 1 to 64 letters, digits, '.', '_' or '-'");
	if (event->correlation && strlen(event->correlation) > WEFT_EVENT_CORRELATION_MAX)
		return weft_set_error_static(WEFT_EINVAL, "an event's correlation id must be at most 128 bytes");
	if (event->len_bytes > WEFT_EVENT_DATA_MAX)
		return weft_set_error_static(WEFT_EMSGSIZE, "an event's data must be at most 32 KiB");
	if (event->len_bytes && !event->data)
		return weft_set_error_static(WEFT_EINVAL, "an event has len_bytes but no data");
	if (event->time_ns > INT64_MAX)
		return weft_set_error_static(WEFT_EINVAL, "an event's time must be nanoseconds since 1970, below 2^63");
	return 0;
}

static void set_header(struct event_record *record, const struct weft_event *event, uint64_t position)
{
	*record = (struct event_record){
		.position = position,
		.id = event->id,
		.parent = event->parent,
		.time_ns = event->time_ns,
		.data_bytes = (uint16_t)event->len_bytes,
		.type_bytes = (uint8_t)strlen(event->type),
		.correlation_bytes = (uint8_t)(event->correlation ? strlen(event->correlation) : 0),
		.source_bytes = (uint8_t)(event->source ? strnlen(event->source, EVENT_SOURCE_MAX) : 0)};
}

size_t weft__event_size(const struct weft_event *event)
{
	struct event_record header;

	set_header(&header, event, 0);
	return event_record_size(&header);
}

static char *put_field(char *at, const void *data, size_t len_bytes)
{
	if (len_bytes)
		memcpy(at, data, len_bytes);
	at[len_bytes] = '\0';
	return at + len_bytes + 1;
}

size_t weft__event_encode(const struct weft_event *event, uint64_t position, void *out)
{
	struct event_record *record = out;
	char *at = record->text;

	set_header(record, event, position);
	at = put_field(at, event->type, record->type_bytes);
	at = put_field(at, event->correlation, record->correlation_bytes);
	at = put_field(at, event->source, record->source_bytes);
	put_field(at, event->data, record->data_bytes);
	return event_record_size(record);
}

static bool has_length(const char *text, size_t len)
{
	return strnlen(text, len + 1) == len;
}

const struct event_record *weft__event_decode(const void *data, size_t len_bytes)
{
	const struct event_record *record = data;
	struct weft_event event;

	if (len_bytes < sizeof *record || event_record_size(record) > len_bytes || !record->id ||
	    record->position > INT64_MAX || record->time_ns > INT64_MAX || record->data_bytes > WEFT_EVENT_DATA_MAX ||
	    record->correlation_bytes > WEFT_EVENT_CORRELATION_MAX || record->source_bytes > EVENT_SOURCE_MAX)
		return NULL;
	event = event_record_view(record);
	if (!has_length(event.type, record->type_bytes) || !has_length(event.correlation, record->correlation_bytes) ||
	    !has_length(event.source, record->source_bytes) || ((const char *)event.data)[event.len_bytes])
		return NULL;
	return weft__event_type_is_valid(event.type) ? record : NULL;
}

int weft__event_types_check(const char *types)
{
	if (strlen(types) > WEFT_EVENT_TYPES_MAX)
		return weft_set_error(WEFT_EINVAL, "a list of event types must be at most %d bytes: use a final *",
				      WEFT_EVENT_TYPES_MAX);
	for (const char *at = types;; at++) {
		size_t len, end;

		at += *at == '!';
		len = type_span(at);
		end = len + (at[len] == '*');
		if (!end || len > WEFT_EVENT_TYPE_MAX || (at[end] && at[end] != ','))
			return weft_set_error(WEFT_EINVAL,
					      "invalid event types: write names, or their beginnings with a final *, "
					      "separated by commas, as in order.*,weft.error");
		at += end;
		if (!*at)
			return 0;
	}
}

/* The last pattern that matches decides. With is_prefix: whether they may match a type that begins so. */
static bool match(const char *types, const char *type, bool is_prefix)
{
	bool is_match = *types == '!';

	for (const char *pattern = types;; pattern++) {
		bool excludes = *pattern == '!';
		const char *at = type;

		for (pattern += excludes; *at && *pattern == *at; at++)
			pattern++;
		if (is_prefix ? !excludes && (*pattern == '*' || !*at)
			      : *pattern == '*' || (!*at && (!*pattern || *pattern == ',')))
			is_match = !excludes;
		pattern = strchr(pattern, ',');
		if (!pattern)
			return is_match;
	}
}

bool weft__event_types_match(const char *types, const char *type)
{
	return match(types, type, false);
}

static bool has_parent(const struct event_filter *filter, uint64_t parent)
{
	size_t low = 0, high = filter->parent_count;

	while (low < high) {
		size_t middle = (low + high) / 2;

		if (filter->parents[middle] < parent)
			low = middle + 1;
		else
			high = middle;
	}
	return low < filter->parent_count && filter->parents[low] == parent;
}

bool weft__event_filter_match(const struct event_filter *filter, const struct event_record *record)
{
	if (record->time_ns < filter->since_ns || (filter->until_ns && record->time_ns > filter->until_ns))
		return false;
	if ((filter->id || filter->parent_count) && record->id != filter->id && !has_parent(filter, record->parent))
		return false;
	if (*filter->correlation && strcmp(filter->correlation, event_record_view(record).correlation) != 0)
		return false;
	return !*filter->types || match(filter->types, record->text, false);
}

unsigned int weft__event_filter_classes(const struct event_filter *filter)
{
	unsigned int classes = 0;

	if (!*filter->types)
		return (1u << EVENT_CLASSES) - 1;
	for (const char *at = filter->types; at; at = strchr(at, ',') ? strchr(at, ',') + 1 : NULL)
		if (strncmp(at, RESERVED_PREFIX, strlen(RESERVED_PREFIX)) != 0)
			classes = 1u << EVENT_CLASS_APPLICATION;
	return classes | (unsigned int)match(filter->types, RESERVED_PREFIX, true) << EVENT_CLASS_WEFT |
	       (unsigned int)match(filter->types, WEFT_EVENT_ERROR, false) << EVENT_CLASS_ERRORS |
	       (unsigned int)match(filter->types, WEFT_EVENT_SPAN, false) << EVENT_CLASS_SPANS;
}
