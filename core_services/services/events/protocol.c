/* SPDX-License-Identifier: Apache-2.0 */
#include "events/protocol.h"

const struct daemon_channel_spec weft__events_channel = {
	.name = "weft.events",
	.max_message_bytes = (size_t)WEFT_OVERLAY_MEMBERS_MAX * (WEFT_NAME_MAX + 1),
	.window_messages = 16384,
};

bool weft__events_read_decode(const void *data, size_t len_bytes, struct events_read *out)
{
	const struct event_filter *filter = &out->filter;

	if (len_bytes < offsetof(struct events_read, filter.parents) || len_bytes > sizeof *out)
		return false;
	memcpy(out, data, len_bytes);
	return filter->parent_count <= EVENT_PARENTS_MAX && events_read_size(out) == len_bytes &&
	       !filter->correlation[WEFT_EVENT_CORRELATION_MAX] && !filter->types[WEFT_EVENT_TYPES_MAX] &&
	       (!*filter->types || weft__event_types_check(filter->types) == 0);
}

bool weft__events_page_is_valid(const struct events_page *page, size_t len_bytes)
{
	uint64_t position;

	if (len_bytes < sizeof *page || page->header.status > 0 || page->header.status == INT32_MIN)
		return false;
	position = page->after;
	for (size_t at = sizeof *page; at < len_bytes;) {
		const struct event_record *record = weft__event_decode((const char *)page + at, len_bytes - at);

		if (!record || record->position <= position)
			return false;
		position = record->position;
		at += event_record_size(record);
	}
	return position <= page->next && page->next <= page->end && page->end <= INT64_MAX;
}
