/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The protocol's place on a worker.
 */
#include "topic/endpoint.h"

#include "topic/connection.h"
#include "topic/recordings_file.h"

#include <stdio.h>
#include <weft/os.h>
#include <weft_internal/idle.h>

#define CHANNEL "weft.topic"

static unsigned int poll_endpoint(void *user)
{
	struct topic_endpoint *endpoint = user;
	struct topic_core *core = &endpoint->core;
	unsigned int count;

	if (atomic_load_explicit(&endpoint->is_due, memory_order_relaxed)) /* pairs with weft__topic_endpoint_wake */
		atomic_exchange_explicit(&endpoint->is_due, false, memory_order_acq_rel);
	else if (!topic_has_work(core) && weft_list_empty(&core->ready))
		return 0;
	if (endpoint->prepare)
		endpoint->prepare(endpoint);
	if (core->is_interest_stale && !core->is_bridge)
		weft__topic_snapshot_write(endpoint);
	count = weft__topic_poll(topic_endpoint_core(endpoint));
	if (endpoint->deliver)
		count += endpoint->deliver(endpoint);
	if (endpoint->will.is_in_outage)
		weft__topic_saved_will_poll(endpoint);
	if (endpoint->has_wills)
		weft__topic_wills_poll(endpoint);
	if (core->deadline_ns == WEFT_NEVER)
		weft_timer_cancel(endpoint->worker, &endpoint->timer);
	else if (!weft_timer_is_set(&endpoint->timer) || endpoint->timer.deadline_ns != core->deadline_ns)
		weft_timer_set(endpoint->worker, &endpoint->timer, core->deadline_ns);
	return count + topic_has_work(core);
}

static void on_timer(struct weft_timer *timer, void *user)
{
	(void)timer;
	atomic_exchange_explicit(&((struct topic_endpoint *)user)->is_due, true, memory_order_relaxed);
}

static void on_wake(struct weft_worker *worker, const struct weft_message *message)
{
	(void)worker, (void)message;
}

/* The message names no endpoint, so it may outlive this one. A worker whose mailbox is full is awake. */
void weft__topic_endpoint_wake(struct topic_endpoint *endpoint)
{
	static const struct weft_message message = {.run = on_wake};

	/* pairs with the exchange in poll_endpoint */
	if (!atomic_exchange_explicit(&endpoint->is_due, true, memory_order_acq_rel))
		(void)weft_worker_post(endpoint->worker, &message);
}

/* All work comes from this worker's own callbacks and mailbox, so there is no producer to arm. */
static void do_nothing(void *user)
{
	(void)user;
}

int weft__topic_endpoint_open(struct topic_endpoint *endpoint, struct weft_node *node, struct weft_worker *worker)
{
	bool is_first = worker == weft_node_worker(node, 0);
	struct weft_channel_opts opts;
	int rc = weft_worker_check_owner(worker, "weft_topics_open");

	for (unsigned int i = 0; rc == 0 && weft_node_worker(node, 1) && weft_node_worker(node, i); i++)
		if (worker == weft_node_worker(node, i))
			rc = weft_set_error(WEFT_EINVAL,
					    "topics: peers cannot address one of several own workers; use weft_attach");
	/* The protocol has its own windows, one for each stream. The lane's must not let one stream hold up the others. */
	weft_channel_opts_init(&opts, sizeof opts);
	opts.max_message_bytes = TOPIC_MESSAGE_MAX_BYTES;
	opts.window_messages = 8192;
	opts.window_bytes = (size_t)64 << 30;
	opts.tolerates_loss = true;
	if (rc == 0)
		rc = weft_channel_open(node, CHANNEL, &opts, &endpoint->channel);
	if (rc < 0)
		return rc;
	endpoint->node = node;
	endpoint->worker = worker;
	snprintf(endpoint->name, sizeof endpoint->name, "%s%s%s", weft_node_name(node), is_first ? "" : "/",
		 is_first ? "" : weft_worker_name(worker));
	rc = weft__topic_endpoint_start(endpoint);
	if (rc < 0)
		weft_channel_close(&endpoint->channel);
	return rc;
}

int weft__topic_endpoint_start(struct topic_endpoint *endpoint)
{
	struct weft_worker *worker = endpoint->worker;
	uint64_t seed;
	int rc = weft_random_system(&seed);

	if (rc < 0)
		return rc;
	for (unsigned int zone = 0; zone < TOPIC_ZONE_HOSTS; zone++)
		endpoint->listeners[zone] = (struct topic_listener){.endpoint = endpoint,
								    .domain.fd = -1,
								    .zone = (enum topic_zone)zone};
	weft__topic_core_init(&endpoint->core, worker, seed);
	endpoint->core.on_finished = weft__topic_discovery_on_finished;
	endpoint->core.is_awaited = weft__topic_discovery_holds;
	endpoint->core.list.mark = weft__topic_recordings_mark;
	endpoint->snapshot_fd = -1;
	weft_list_init(&endpoint->connections);
	weft_list_init(&endpoint->wills);
	weft_timer_init(&endpoint->probe_timer, weft__topic_discovery_probe, endpoint);
	weft_timer_init(&endpoint->timer, on_timer, endpoint);
	weft_timer_init(&endpoint->discovery_timer, weft__topic_discovery_timed_out, endpoint);
	weft_timer_init(&endpoint->startup_timer, weft__topic_startup_timed_out, endpoint);
	weft_timer_init(&endpoint->listen_timer, weft__topic_maintain_listeners, endpoint);
	endpoint->poller = (struct weft_poller){poll_endpoint, do_nothing, do_nothing, endpoint, {NULL, NULL}};
	weft__worker_add_own_poller(worker, &endpoint->poller);
	return 0;
}

void weft__topic_endpoint_stop(struct topic_endpoint *endpoint)
{
	struct weft_list *link;

	endpoint->is_closing = true;
	weft__topic_wills_poll(endpoint);
	while ((link = weft_list_pop_front(&endpoint->connections)))
		weft__topic_connection_close(CONNECTION(link));
	weft__topic_saved_will_close(endpoint);
	if (topic_is_away(&endpoint->absent_bridge))
		weft__topic_peer_remove(&endpoint->core, &endpoint->absent_bridge);
	for (unsigned int zone = 0; zone < TOPIC_ZONE_HOSTS; zone++) {
		if (endpoint->listeners[zone].domain.fd >= 0)
			weft_worker_remove_fd(endpoint->worker, &endpoint->listeners[zone].watch);
		weft__topic_domain_fini(&endpoint->listeners[zone].domain);
	}
	weft__topic_core_fini(&endpoint->core);
	weft_hash_table_fini(&endpoint->peers, NULL);
	weft_timer_cancel(endpoint->worker, &endpoint->timer);
	weft_timer_cancel(endpoint->worker, &endpoint->discovery_timer);
	weft_timer_cancel(endpoint->worker, &endpoint->probe_timer);
	weft_timer_cancel(endpoint->worker, &endpoint->listen_timer);
	weft_timer_cancel(endpoint->worker, &endpoint->startup_timer);
	weft__topic_snapshot_close(endpoint);
	weft_worker_remove_poller(endpoint->worker, &endpoint->poller);
}

void weft__topic_endpoint_close(struct topic_endpoint *endpoint)
{
	weft__topic_endpoint_stop(endpoint);
	weft_channel_close(&endpoint->channel);
}
