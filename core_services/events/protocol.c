/* SPDX-License-Identifier: Apache-2.0 */
#include "events/protocol.h"

#include <pthread.h>
#include <stdlib.h>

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

struct events_channel {
	struct weft_list link;
	struct weft_node *node;
	struct weft_channel *channel;
	unsigned int users;
};

static pthread_mutex_t channels_lock = PTHREAD_MUTEX_INITIALIZER;
static struct weft_list channels = {&channels, &channels};

static int find_or_open(struct weft_node *node, struct events_channel **out)
{
	struct weft_channel_opts opts;
	int rc;

	WEFT_LIST_FOR_EACH(at, &channels) {
		*out = WEFT_CONTAINER_OF(at, struct events_channel, link);
		if ((*out)->node == node)
			return 0;
	}
	*out = calloc(1, sizeof **out);
	if (!*out)
		return weft_set_error(WEFT_ENOMEM, "no memory for the channel of events");
	weft_channel_opts_init(&opts, sizeof opts);
	opts.max_message_bytes = (size_t)WEFT_OVERLAY_MEMBERS_MAX * (WEFT_NAME_MAX + 1);
	opts.window_messages = 16384;
	opts.user = *out;
	rc = weft_channel_open(node, "weft.events", &opts, &(*out)->channel);
	if (rc < 0) {
		free(*out);
		return rc;
	}
	(*out)->node = node;
	weft_list_push_back(&channels, &(*out)->link);
	return 0;
}

int weft__events_channel_get(struct weft_node *node, struct weft_channel **out)
{
	struct events_channel *shared;
	int rc;

	pthread_mutex_lock(&channels_lock);
	rc = find_or_open(node, &shared);
	if (rc == 0) {
		shared->users++;
		*out = shared->channel;
	}
	pthread_mutex_unlock(&channels_lock);
	return rc;
}

void weft__events_channel_put(struct weft_channel *channel)
{
	struct events_channel *shared = weft_channel_user(channel);

	pthread_mutex_lock(&channels_lock);
	if (--shared->users == 0) {
		weft_channel_close(&shared->channel);
		weft_list_remove(&shared->link);
		free(shared);
	}
	pthread_mutex_unlock(&channels_lock);
}
