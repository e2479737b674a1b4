/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Topics, whose subscribers block unless a flow's user points to a depth. Each host runs one shard of a bridge, and publishes and subscribes in it, so the hops through
 * shared memory are left out. There is no overlay, so all frames take direct links.
 */
#include "rack.h"
#include "topic/bridge.h"

#define BOOT_ID 1u

static struct topic_rack_host {
	struct weft_topic_bridge bridge;
	struct topic_shard shard;
	struct topic_subscription subscriptions[RACK_HOSTS_MAX];
	struct topic_stream *stream;
	struct rack_flow published;
} * hosts[RACK_HOSTS_MAX];

static bool publish(struct topic_core *core, struct topic_rack_host *host)
{
	struct weft_loan *loan = NULL;
	size_t len_bytes;
	const void *data = rack_message(&host->published, &len_bytes);

	if (!weft__topic_stream_make_room(core, host->stream))
		return false;
	if (len_bytes > TOPIC_SMALL_MAX_BYTES) {
		if (weft__topic_loan_get(core, len_bytes, &loan) < 0) {
			topic_wake_at(core, host->stream, core->now_ns + 1000);
			return false;
		}
		memcpy(weft_loan_data(loan), data, len_bytes);
	}
	WEFT_ASSERT(weft__topic_publish(core, host->stream, data, len_bytes, loan) == 0);
	host->published.sent++;
	return true;
}

static void count_missed(const struct topic_rack_host *host, const struct topic_subscription *subscription,
			 uint64_t missed)
{
	WEFT_ASSERT(subscription->depth);
	rack.flows[subscription - host->subscriptions][host->published.from].received += missed;
}

static unsigned int run_application(struct topic_endpoint *endpoint)
{
	struct topic_rack_host *host = WEFT_CONTAINER_OF(endpoint, struct topic_rack_host, shard.endpoint);
	struct topic_core *core = &endpoint->core;
	const struct weft_topic_message *message;
	unsigned int count = 0;
	struct weft_list *at;

	while ((at = weft_list_pop_front(&core->ready)))
		while ((message = weft__topic_take(core, WEFT_CONTAINER_OF(at, struct topic_subscription, in_ready)))) {
			if (message->data)
				rack_receive(host->published.from, message->data, message->len_bytes);
			else
				count_missed(host, WEFT_CONTAINER_OF(at, struct topic_subscription, in_ready),
					     message->missed);
			count++;
		}
	while (host->stream && publish(core, host))
		count++;
	return count;
}

static void run_tasks(struct topic_endpoint *endpoint)
{
	weft__topic_tasks_run(TOPIC_SHARD(endpoint));
}

static void skip_review(struct weft_work_item *item, unsigned int events)
{
	(void)item, (void)events;
}

static void open_shard(unsigned int index)
{
	static struct topic_transport transport;
	struct topic_rack_host *host = hosts[index] = calloc(1, sizeof *host);
	struct topic_endpoint *endpoint;

	WEFT_ASSERT(host);
	transport = weft__topic_direct_transport;
	transport.broadcast = NULL;
	endpoint = &host->shard.endpoint;
	host->published.from = index;
	host->bridge.endpoint.node = endpoint->node = rack.nodes[index];
	host->bridge.endpoint.worker = endpoint->worker = rack_attach(index, "data0");
	host->bridge.shards = &host->shard;
	host->bridge.shard_count = 1;
	host->bridge.review_item.run = skip_review;
	pthread_mutex_init(&host->bridge.lock, NULL);
	host->shard.bridge = endpoint->bridge = &host->bridge;
	host->shard.hosts = (struct topic_hosts){.endpoint = endpoint,
						 .transport = &transport,
						 .on_down = weft__topic_direct_disconnect};
	host->shard.is_running = true;
	WEFT_ASSERT(weft__topic_endpoint_start(endpoint) == 0 && weft__topic_direct_open(&host->bridge) == 0);
	weft__topic_direct_listen(&host->bridge);
	weft_random_seed(&endpoint->core.random, rack.seed * RACK_HOSTS_MAX + index);
	endpoint->prepare = run_tasks;
	endpoint->deliver = run_application;
	endpoint->core.is_bridge = true;
	endpoint->core.boot_id = BOOT_ID;
	endpoint->core.data_worker = 1;
}

static struct topic_peer *add_peer(unsigned int index, unsigned int other)
{
	const struct weft_overlay_member member = {.id = weft_overlay_id(rack.names[other]),
						   .boot_id = BOOT_ID,
						   .state = WEFT_OVERLAY_ALIVE,
						   .name = rack.names[other],
						   .addresses = ""};
	struct topic_host *peer;

	weft__topic_hosts_update(&hosts[index]->shard.hosts, &member);
	peer = weft__topic_host_find(&hosts[index]->shard.hosts, member.id);
	peer->reach = TOPIC_REACH_DIRECT;
	peer->incarnation = 1; /* as if it had sent something directly, so that no frame is relayed */
	return &peer->peer;
}

/* The topic is the publisher's name. What the overlay would carry, the interest and the peer's data worker, is set here. */
static void subscribe(struct rack_flow *flow)
{
	struct topic_rack_host *from = hosts[flow->from], *to = hosts[flow->to];
	struct topic_subscription *subscription = &to->subscriptions[flow->from];
	struct topic_core *core = topic_endpoint_core(&from->shard.endpoint);
	struct topic_peer *peer = add_peer(flow->from, flow->to);
	struct weft__encoder interest = topic_frame(core, TOPIC_INTEREST, 0, 1);

	for (unsigned int other = 0; other <= rack.c->peers; other++)
		if (other != flow->to)
			add_peer(flow->to, other);
	subscription->depth = flow->user ? *(const unsigned int *)flow->user : 0;
	memcpy(subscription->pattern, rack.names[flow->from], sizeof rack.names[0]);
	subscription->is_in_place = true;
	WEFT_ASSERT(weft__topic_subscribe(topic_endpoint_core(&to->shard.endpoint), subscription));
	weft__encode_uint(&interest, false, 1); /* no query */
	weft__encode_uint(&interest, subscription->depth ? 0 : TOPIC_DEMAND_BLOCKING - TOPIC_DEMAND_DROPPING, 1);
	weft__encode_bytes(&interest, subscription->pattern, strlen(subscription->pattern) + 1);
	weft__topic_receive(core, peer, interest.buffer, interest.len_bytes);
	WEFT_ASSERT(from->stream || weft__topic_publisher_open(core, subscription->pattern, &from->stream) == 0);
	from->stream->lane = 1;
	weft__topic_reader_find(from->stream, peer)->data_worker = 1;
}

static void close_shards(void)
{
	for (unsigned int index = 0; index <= rack.c->peers; index++) {
		struct topic_rack_host *host = hosts[index];

		WEFT_ASSERT(!host->shard.endpoint.core.malformed);
		for (unsigned int from = 0; from <= rack.c->peers; from++)
			if (*host->subscriptions[from].pattern)
				weft__topic_unsubscribe(&host->shard.endpoint.core, &host->subscriptions[from]);
		weft__topic_hosts_clear(&host->shard.hosts);
		weft__topic_endpoint_stop(&host->shard.endpoint);
		host->shard.is_running = false;
	}
}

const struct rack_workload rack_topic = {.name = "topic",
					 .open_host = open_shard,
					 .open_flow = subscribe,
					 .close = close_shards};
