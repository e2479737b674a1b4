/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Channels of a node: opened once for all its workers, each of which learns of it on its own thread.
 */
#include "channel/channels.h"
#include "channel/peers.h"
#include "link/promise.h"
#include "link/rx.h"
#include "link/upcalls.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <weft/opts.h>

#define MAX_MESSAGE_LIMIT ((size_t)1 << 30)
#define WINDOW_MESSAGES_LIMIT (1u << 20)

void weft_channel_opts_init(struct weft_channel_opts *opts, size_t size)
{
	const struct weft_channel_opts defaults = {
		.delivery = WEFT_RELIABLE,
		.priority = WEFT_PRIORITY_NORMAL,
		.lanes = 1,
		.max_message_bytes = (size_t)1 << 20,
		.window_messages = WEFT__WINDOW_MESSAGES_DEFAULT,
		.window_bytes = WEFT__WINDOW_BYTES_DEFAULT,
		.request_window = 1024,
	};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

static int check_opts(const struct weft_channel_opts *opts, const char *name)
{
	if (!name || !weft__name_valid(name))
		return weft_set_error(WEFT_EINVAL, "\"%s\" is not a valid channel name: 1 to %d of [A-Za-z0-9._-]",
				      name ? name : "", WEFT_NAME_MAX);
	if ((unsigned int)opts->delivery > WEFT_LATEST || (unsigned int)opts->priority >= WEFT_PRIORITY_COUNT)
		return weft_set_error(WEFT_EINVAL, "channel \"%s\": unknown delivery or priority", name);
	if (opts->flags & ~(uint64_t)(WEFT_CHANNEL_NO_SHEDDING | WEFT_CHANNEL_AUTO_WINDOW | WEFT_CHANNEL_FAIR_CALLS))
		return weft_set_error(WEFT_EINVAL, "channel \"%s\": unknown flags", name);
	if (opts->lanes < 1 || opts->lanes > WEFT_CHANNEL_LANES_MAX)
		return weft_set_error(WEFT_EINVAL, "channel \"%s\": lanes is %u, allowed is 1 to %d", name, opts->lanes,
				      WEFT_CHANNEL_LANES_MAX);
	if (opts->max_message_bytes < 1 || opts->max_message_bytes > MAX_MESSAGE_LIMIT)
		return weft_set_error(WEFT_EINVAL, "channel \"%s\": max_message_bytes is %zu, allowed is 1 to %zu",
				      name, opts->max_message_bytes, MAX_MESSAGE_LIMIT);
	if (opts->window_messages < 1 || opts->window_messages > WINDOW_MESSAGES_LIMIT)
		return weft_set_error(WEFT_EINVAL, "channel \"%s\": window_messages is %u, allowed is 1 to %u", name,
				      opts->window_messages, WINDOW_MESSAGES_LIMIT);
	if (opts->window_bytes < 1 || opts->window_bytes > WEFT_PATH_MEMORY_MAX_BYTES)
		return weft_set_error(
			WEFT_EINVAL,
			"channel \"%s\": window_bytes is %zu, allowed is 1 to %zu, which is all that a peer "
			"may lend",
			name, opts->window_bytes, (size_t)WEFT_PATH_MEMORY_MAX_BYTES);
	if (!opts->request_window || opts->request_window > 1u << 16 ||
	    (opts->request_window & (opts->request_window - 1)))
		return weft_set_error(WEFT_EINVAL,
				      "channel \"%s\": request_window is %u, must be a power of two up to %u", name,
				      opts->request_window, 1u << 16);
	return 0;
}

static struct weft_channel *find(struct weft__node_core *node, const char *name)
{
	WEFT_LIST_FOR_EACH(at, &node->channels) {
		struct weft_channel *channel = WEFT_CONTAINER_OF(at, struct weft_channel, in_node);

		if (strcmp(channel->name, name) == 0)
			return channel;
	}
	return NULL;
}

/* An endpoint for each worker, which learns of it. All or none. */
static int add_endpoints(struct weft__node_core *node, struct weft_channel *channel)
{
	int rc = 0;

	for (unsigned int i = 0; rc == 0 && i < WEFT__WORKERS_MAX; i++)
		if (node->contexts[i] && !node->contexts[i]->is_stripe_worker)
			rc = weft__endpoint_new(node->contexts[i], channel);
	for (unsigned int i = 0; i < WEFT__WORKERS_MAX; i++) {
		struct weft__endpoint *endpoint = channel->endpoints[i];

		if (endpoint && rc < 0)
			weft__endpoint_drop(endpoint);
		else if (endpoint)
			weft__context_run(endpoint->context, &endpoint->arrival, weft__endpoint_arrive);
	}
	return rc;
}

/* Makes it one of the node's, under the node's lock. */
static int enrol(struct weft__node_core *node, struct weft_channel *channel)
{
	int rc;

	if (find(node, channel->name))
		return weft_set_error(WEFT_EEXIST, "channel \"%s\" is open already on node \"%s\"", channel->name,
				      node->name);
	if (node->channel_count >= node->opts.channels_max)
		return weft_set_error(WEFT_ENOSPC,
				      "channel \"%s\": all channels_max %u of node \"%s\" are open; close some, "
				      "or raise it",
				      channel->name, node->opts.channels_max, node->name);
	rc = add_endpoints(node, channel);
	if (rc < 0)
		return rc;
	node->channel_count++;
	weft_list_push_back(&node->channels, &channel->in_node);
	return 0;
}

int weft_channel_open(struct weft_node *owner, const char *name, const struct weft_channel_opts *opts,
		      struct weft_channel **out)
{
	struct weft__node_core *node = weft__core_of(owner);
	struct weft_channel_opts full;
	struct weft_channel *channel;
	int rc = weft__node_fork_check(node);

	if (rc == 0)
		rc = WEFT_OPTS_TAKE(weft_channel_opts, &full, opts);
	if (rc == 0)
		rc = check_opts(&full, name);
	if (rc < 0)
		return rc;
	channel = calloc(1, sizeof *channel);
	if (!channel)
		return weft_set_error(WEFT_ENOMEM, "no memory for channel \"%s\"", name);
	channel->node = node;
	channel->opts = full;
	strcpy(channel->name, name);
	channel->is_internal = strncmp(name, "weft.", 5) == 0;
	atomic_init(&channel->refs, 1);
	pthread_mutex_lock(&node->lock);
	rc = enrol(node, channel);
	pthread_mutex_unlock(&node->lock);
	if (rc < 0)
		weft__channel_unref(channel);
	else
		*out = channel;
	return rc;
}

void weft__channel_unref(struct weft_channel *channel)
{
	/* acq_rel: the last one must see what the others did; pairs with the same line on other threads. */
	if (atomic_fetch_sub_explicit(&channel->refs, 1, memory_order_acq_rel) == 1)
		free(channel);
}

void weft_channel_close(struct weft_channel **channel_ptr)
{
	struct weft_channel *channel = *channel_ptr;
	struct weft__endpoint *own[WEFT__WORKERS_MAX];
	unsigned int own_count = 0;
	struct weft__node_core *node;

	if (!channel)
		return;
	*channel_ptr = NULL;
	node = channel->node;
	if (weft__node_forked(node))
		return;
	pthread_mutex_lock(&node->lock);
	weft_list_remove(&channel->in_node);
	node->channel_count--;
	for (unsigned int i = 0; i < WEFT__WORKERS_MAX; i++) {
		struct weft__endpoint *endpoint = node->contexts[i] ? channel->endpoints[i] : NULL;

		if (endpoint && weft_worker_is_owner(endpoint->context->worker))
			own[own_count++] = endpoint;
		else if (endpoint)
			weft__context_run(endpoint->context, &endpoint->leaving, weft__endpoint_leave);
	}
	pthread_mutex_unlock(&node->lock);
	/* Here callbacks come, which may use the node: without its lock. */
	for (unsigned int i = 0; i < own_count; i++)
		weft__endpoint_drop(own[i]);
	weft__channel_unref(channel);
}

/* ---- where messages go ---- */

struct callback_change {
	enum weft__setting what;
	uint64_t number; /* of the channel's settings */
	weft_rx_fn *handler;
	weft_place_fn *place;
	weft_peer_fn *on_peer;
	void *user;
};

/* On its way to the workers: a work item for each. */
struct set_handler {
	struct weft_channel *channel;
	struct callback_change setting;
	_Atomic unsigned int refs;
	struct set_item {
		struct weft_work_item item;
		struct set_handler *set;
		struct weft__context *context;
	} items[WEFT__WORKERS_MAX];
};

static void tell_lanes(struct weft__endpoint *endpoint)
{
	WEFT_LIST_FOR_EACH(at, &endpoint->lanes)
		weft__rx_lane_credit(WEFT_CONTAINER_OF(at, struct weft__rx_lane, in_endpoint), true);
}

static void set_unref(struct set_handler *set)
{
	/* acq_rel: the last one frees; pairs with the same line on other threads. */
	if (atomic_fetch_sub_explicit(&set->refs, 1, memory_order_acq_rel) == 1) {
		weft__channel_unref(set->channel);
		free(set);
	}
}

static void put(struct weft__calls *calls, const struct callback_change *set)
{
	switch (set->what) {
	case WEFT__SET_HANDLER:
		calls->handler = set->handler;
		calls->handler_user = set->user;
		break;
	case WEFT__SET_PLACE:
		calls->place = set->place;
		calls->place_user = set->user;
		break;
	case WEFT__SET_ON_PEER:
		calls->on_peer = set->on_peer;
		calls->on_peer_user = set->user;
		break;
	}
}

/* For workers that are attached later. Numbers it. */
static void remember(struct weft_channel *channel, struct callback_change *set)
{
	set->number = ++channel->settings;
	put(&channel->calls, set);
}

static void apply(struct weft__endpoint *endpoint, const struct callback_change *set)
{
	endpoint->settings[set->what] = set->number;
	put(&endpoint->calls, set);
	endpoint->handler_only = false;
	if (set->what == WEFT__SET_ON_PEER)
		weft__peers_watch(endpoint);
	if (set->what == WEFT__SET_HANDLER)
		WEFT_LIST_FOR_EACH(at, &endpoint->lanes)
			weft__promise_review(WEFT_CONTAINER_OF(at, struct weft__rx_lane, in_endpoint));
}

static void apply_handler(struct weft_work_item *item, unsigned int events)
{
	const struct set_item *own = WEFT_CONTAINER_OF(item, struct set_item, item);
	struct weft__context *context = own->context;
	struct set_handler *set = own->set;
	struct weft__endpoint *endpoint = set->channel->endpoints[context->index];

	(void)events;
	/* The worker's own settings come at once: before it has heard of the channel, and before those of other threads
	 * that are older. */
	if (endpoint && endpoint->settings[set->setting.what] < set->setting.number) {
		apply(endpoint, &set->setting);
		weft__channels(context)->endpoints.is_due |= endpoint->calls.handler &&
							     !weft_list_empty(&endpoint->unexpected);
		if (set->setting.what != WEFT__SET_ON_PEER && weft__endpoint_receives(endpoint))
			tell_lanes(endpoint);
	}
	set_unref(set);
}

static void set_on_all(struct weft_channel *channel, const struct callback_change *setting)
{
	struct weft__node_core *node = channel->node;
	struct set_handler *set;

	if (weft__node_forked(node))
		return;
	set = malloc(sizeof *set);
	if (!set) {
		weft__node_degrade(node, 0, "no memory to set the handler of channel %s", channel->name);
		return;
	}
	set->setting = *setting;
	set->channel = channel;
	atomic_init(&set->refs, 1);
	atomic_fetch_add_explicit(&channel->refs, 1, memory_order_relaxed);
	pthread_mutex_lock(&node->lock);
	remember(channel, &set->setting);
	for (unsigned int i = 0; i < WEFT__WORKERS_MAX; i++)
		if (node->contexts[i] && !node->contexts[i]->is_stripe_worker) {
			atomic_fetch_add_explicit(&set->refs, 1, memory_order_relaxed);
			set->items[i] = (struct set_item){.set = set, .context = node->contexts[i]};
			weft__context_run(node->contexts[i], &set->items[i].item, apply_handler);
		}
	pthread_mutex_unlock(&node->lock);
	set_unref(set);
}

void weft_channel_handle(struct weft_channel *channel, weft_rx_fn *handler, void *user)
{
	set_on_all(channel, &(struct callback_change){.what = WEFT__SET_HANDLER, .handler = handler, .user = user});
}

void weft_channel_place(struct weft_channel *channel, weft_place_fn *hook, void *user)
{
	set_on_all(channel, &(struct callback_change){.what = WEFT__SET_PLACE, .place = hook, .user = user});
}

void weft_channel_on_peer(struct weft_channel *channel, weft_peer_fn *on_peer, void *user)
{
	set_on_all(channel, &(struct callback_change){.what = WEFT__SET_ON_PEER, .on_peer = on_peer, .user = user});
}

const char *weft_channel_name(const struct weft_channel *channel)
{
	return channel->name;
}

void *weft_channel_user(const struct weft_channel *channel)
{
	return channel->opts.user;
}
