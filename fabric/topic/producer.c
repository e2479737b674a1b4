/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A publisher as named recordings see it: its lasting identity, and whether they have its messages.
 */
#include "topic/connection.h"
#include "topic/recordings_file.h"
#include "topic/session.h"

#include <weft/hash.h>

int weft__topic_producer_check(const struct weft_publisher_opts *opts)
{
	if (opts->producer && !*opts->producer)
		return weft_set_error(WEFT_EINVAL, "a producer's name must not be empty");
	if (opts->first_sequence > (opts->producer ? TOPIC_SEQUENCE_MAX : 0))
		return weft_set_error(WEFT_EINVAL, "a first sequence number needs a producer, and is at most 2^55");
	return 0;
}

/* Logs store the result, so it must never change. */
static uint64_t hash_name(uint64_t key, const char *name)
{
	return weft_siphash((const uint64_t[2]){key, 0}, name, strlen(name)) | 1;
}

void weft__topic_producer_init(struct weft_publisher *publisher, const struct weft_publisher *parent)
{
	struct weft_publisher_opts *opts = &publisher->opts;

	if (parent)
		publisher->producer = parent->producer;
	else if (opts->producer)
		publisher->producer = hash_name(0, opts->producer);
	opts->producer = NULL;
	if (publisher->producer)
		publisher->stream->producer = (struct topic_producer){hash_name(publisher->producer,
										publisher->stream->topic),
								      (opts->first_sequence ?: 1) - 1};
}

static bool awaits_list(const struct topic_endpoint *endpoint)
{
	WEFT_LIST_FOR_EACH(at, &endpoint->connections)
		if (CONNECTION(at)->is_awaited && CONNECTION(at)->slot == TOPIC_BRIDGE_SLOT)
			return true;
	return endpoint->startup == TOPIC_STARTUP_WAITING;
}

static bool awaits_recorders(const struct weft_publisher *publisher)
{
	struct topic_core *core = &publisher->topics->endpoint.core;

	WEFT_LIST_FOR_EACH(at, &publisher->children)
		if (awaits_recorders(WEFT_CONTAINER_OF(at, struct weft_publisher, link)))
			return true;
	weft__topic_confirmation_begin(core, publisher->stream);
	return topic_awaits_recorders(publisher->stream) ||
	       (topic_is_confirming(publisher->stream) && core->list.asked_ns) ||
	       (publisher->stream->next > 1 && awaits_list(&publisher->topics->endpoint));
}

bool weft_publisher_awaits_recorders(struct weft_publisher *publisher)
{
	if (weft__topic_enter_checked(publisher->topics) < 0)
		return false;
	weft__topic_recordings_load(&publisher->topics->endpoint);
	return topic_leave(publisher->topics, awaits_recorders(publisher));
}
