/* SPDX-License-Identifier: Apache-2.0 */
#include "crdt/protocol.h"

#include <pthread.h>
#include <stdlib.h>

struct state_channel {
	struct weft_list link;
	struct weft_node *node;
	struct weft_channel *channel;
	unsigned int users;
};

static pthread_mutex_t channels_lock = PTHREAD_MUTEX_INITIALIZER;
static struct weft_list channels = {&channels, &channels};

static int find_or_open(struct weft_node *node, struct state_channel **out)
{
	struct weft_channel_opts opts;
	int rc;

	WEFT_LIST_FOR_EACH(at, &channels)
		if ((*out = WEFT_CONTAINER_OF(at, struct state_channel, link))->node == node)
			return 0;
	weft_channel_opts_init(&opts, sizeof opts);
	opts.max_message_bytes = STATE_REPLY_MAX;
	opts.user = *out = calloc(1, sizeof **out);
	rc = *out ? weft_channel_open(node, "weft.state", &opts, &(*out)->channel)
		  : weft_set_error(WEFT_ENOMEM, "no memory for a channel");
	if (rc != 0 || !*out) {
		free(*out);
		return rc ?: -WEFT_ENOMEM;
	}
	(*out)->node = node;
	weft_list_push_back(&channels, &(*out)->link);
	return 0;
}

int weft__crdt_channel_get(struct weft_node *node, struct weft_channel **out)
{
	struct state_channel *shared;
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

void weft__crdt_channel_put(struct weft_channel *channel)
{
	struct state_channel *shared = weft_channel_user(channel);

	pthread_mutex_lock(&channels_lock);
	if (--shared->users == 0) {
		weft_channel_close(&shared->channel);
		weft_list_remove(&shared->link);
		free(shared);
	}
	pthread_mutex_unlock(&channels_lock);
}
