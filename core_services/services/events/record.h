/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An event as it is sent and stored: a little-endian header, then type, correlation, source and data, each followed by a zero
 * byte. Records follow each other without padding.
 */
#ifndef WEFT_EVENTS_RECORD_H
#define WEFT_EVENTS_RECORD_H

#include <string.h>
#include <weft/events.h>

_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "headers are copied as they are");

#define EVENT_SOURCE_MAX 96
#define EVENT_PARENTS_MAX 512
#define EVENT_RULE_SOURCE "rule:" /* no node's name has a colon */

struct __attribute__((packed, may_alias)) event_record {
	/* Orders a host's events, also across restarts: weft__event_service_now, or the previous position plus 1 */
	uint64_t position;
	uint64_t id, parent, time_ns;
	uint16_t data_bytes;
	uint8_t type_bytes, correlation_bytes, source_bytes;
	char text[];
};

/* Each has its own share of the store, so that a flood of one kind cannot displace the others. */
enum event_class { EVENT_CLASS_WEFT, EVENT_CLASS_ERRORS, EVENT_CLASS_SPANS, EVENT_CLASS_APPLICATION, EVENT_CLASSES };

static inline size_t event_record_size(const struct event_record *record)
{
	return sizeof *record + record->type_bytes + record->correlation_bytes + record->source_bytes +
	       record->data_bytes + 4;
}

/* Keeps record. host stays NULL. */
static inline struct weft_event event_record_view(const struct event_record *record)
{
	const char *correlation = record->text + record->type_bytes + 1;
	const char *source = correlation + record->correlation_bytes + 1;

	return (struct weft_event){.type = record->text,
				   .correlation = correlation,
				   .source = source,
				   .data = source + record->source_bytes + 1,
				   .len_bytes = record->data_bytes,
				   .id = record->id,
				   .parent = record->parent,
				   .time_ns = record->time_ns};
}

bool weft__event_type_is_valid(const char *type);
enum event_class weft__event_class(const char *type);
uint64_t weft__event_wall_ns(void);
uint64_t weft__event_uptime_ns(void);

/* -WEFT_EINVAL, -WEFT_EMSGSIZE. */
int weft__event_check(const struct weft_event *event);
/* Of an event that has passed the check. correlation and source may be NULL. */
size_t weft__event_size(const struct weft_event *event);
size_t weft__event_encode(const struct weft_event *event, uint64_t position, void *out);
/* The record at the start of untrusted bytes, which must not change. NULL: there is no valid one. */
const struct event_record *weft__event_decode(const void *data, size_t len_bytes);

/* A filter as it is sent. 0 and "" pass everything. An event passes id and parents if it passes either. */
struct event_filter {
	uint64_t since_ns, until_ns, id;
	uint32_t parent_count;
	char correlation[WEFT_EVENT_CORRELATION_MAX + 4];
	char types[WEFT_EVENT_TYPES_MAX + 8];
	uint64_t parents[EVENT_PARENTS_MAX]; /* ascending */
};

/* Checks a list of patterns. -WEFT_EINVAL. */
int weft__event_types_check(const char *types);
bool weft__event_types_match(const char *types, const char *type);
bool weft__event_filter_match(const struct event_filter *filter, const struct event_record *record);
/* A bit for each class in which events may pass. */
unsigned int weft__event_filter_classes(const struct event_filter *filter);

#endif
