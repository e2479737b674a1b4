/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Channels between the data workers of two hosts. Blocks go to the network where they lie. While a link cannot be had, frames
 * take the router instead, and the protocol repairs what is lost or reordered by the change.
 */
#include "topic/aggregate.h"
#include "topic/bridge.h"

#include <stdio.h>
#include <weft_internal/backoff.h>
#include <weft_internal/sender_capacity.h>

#define MESSAGE_MAX_BYTES ((size_t)4 << 20) /* a larger one goes in fragments, so that it does not hold up its lane */
#define CONNECT_NS UINT64_C(500000000)      /* how long frames wait for a new link */
#define QUIET_NS UINT64_C(150000000)        /* without an answer, before a link is probed */
#define PROBE_TIMEOUT_NS UINT64_C(400000000)
#define BACKOFF_MIN_NS UINT64_C(1000000000)
#define BACKOFF_MAX_NS UINT64_C(30000000000)
#define RELAYED_ACKS_MAX 32u               /* within RELAYED_NS, after which a link is cheaper */
#define LOAD_PERIOD_NS UINT64_C(200000000) /* long, because a preempted worker counts as busy */
#define RELAYED_NS UINT64_C(10000000000)

/* An empty message whose delivery shows that the link works. It may outlive the link. */
struct direct_probe {
	struct direct_link *link;
	uint64_t sent_ns;
};

struct direct_link {
	struct weft_list link;
	struct topic_host *host;
	struct weft_sender *sender;
	uint8_t data_worker;
	bool has_priority;
	uint64_t wait_until_ns, retry_ns;
	uint64_t backoff_ns;         /* 0: the last attempt has not failed */
	uint64_t received, quiet_ns; /* the host's count, and our first send since it changed; 0: none */
	struct direct_probe *probe;
	struct weft_timer probe_timer;
	uint64_t slack_ns; /* added to a probe's timeout, for a link with a long round trip */
};

#define DIRECT_LINK(at) WEFT_CONTAINER_OF(at, struct direct_link, link)

/* ---- sending ---- */

static struct weft_worker *worker_of(const struct direct_link *link)
{
	return link->host->table->endpoint->worker;
}

static void end_probe(struct direct_link *link)
{
	if (link->probe)
		link->probe->link = NULL;
	link->probe = NULL;
	link->quiet_ns = 0;
	weft_timer_cancel(worker_of(link), &link->probe_timer);
}

static void close_sender(struct direct_link *link)
{
	end_probe(link);
	weft_sender_close(&link->sender);
}

static void fail(struct direct_link *link, uint64_t now_ns)
{
	close_sender(link);
	link->retry_ns = now_ns + weft__backoff_next(&link->backoff_ns, BACKOFF_MIN_NS, BACKOFF_MAX_NS, now_ns);
}

static void on_sender_event(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	struct direct_link *link = user;
	struct topic_core *core = topic_endpoint_core(link->host->table->endpoint);

	(void)sender, (void)cause;
	if (event == WEFT_SENDER_READY)
		link->backoff_ns = 0;
	else if (event == WEFT_SENDER_LOST || event == WEFT_SENDER_FAILED)
		fail(link, core->now_ns);
	if (event == WEFT_SENDER_LOST)
		weft__topic_routed_resync(link->host);
	weft__topic_writable(core);
}

static void open_sender(struct direct_link *link, uint64_t now_ns)
{
	const struct topic_host *host = link->host;
	const struct topic_endpoint *endpoint = host->table->endpoint;
	struct weft_sender_opts opts = {.size = sizeof opts, .on_event = on_sender_event, .user = link};
	char name[2 * WEFT_NAME_MAX + 2];

	snprintf(name, sizeof name, "%s/" TOPIC_DATA_WORKER_NAME, host->name, link->data_worker - 1u);
	if (*host->addresses) {
		opts.addresses = host->addresses;
		opts.peer_id = WEFT_ANY_PEER_ID;
		opts.inbound_incarnation = host->incarnation;
	}
	link->wait_until_ns = link->backoff_ns ? 0 : now_ns + CONNECT_NS;
	if (weft_sender_open(endpoint->worker, endpoint->bridge->channels[link->has_priority], name, &opts,
			     &link->sender) < 0)
		fail(link, now_ns);
}

static void on_probe_done(struct weft_op *op, int status, void *user)
{
	struct direct_probe *probe = user;
	struct direct_link *link = probe->link;

	(void)op;
	if (link && status == 0)
		link->slack_ns = topic_max(link->slack_ns - link->slack_ns / 8,
					   4 * (weft_worker_now(worker_of(link)) - probe->sent_ns));
	if (link)
		end_probe(link);
	free(probe);
}

static void on_probe_timeout(struct weft_timer *timer, void *user)
{
	struct direct_link *link = user;

	(void)timer;
	if (link->received != link->host->received) {
		end_probe(link);
		return;
	}
	link->slack_ns = topic_min(2 * link->slack_ns + PROBE_TIMEOUT_NS, BACKOFF_MAX_NS); /* it may only be slow */
	fail(link, weft_worker_now(worker_of(link)));
	weft__topic_routed_resync(link->host);
}

/* On the lane of acknowledgements, where no data is ahead of it. The receiver ignores it, because it lacks a header. */
static void send_probe(struct direct_link *link, uint64_t now_ns)
{
	struct direct_probe *probe = malloc(sizeof *probe);
	const struct weft_send_opts how = {.size = sizeof how,
					   .completion = WEFT_DELIVERED,
					   .done = on_probe_done,
					   .user = probe};

	if (!probe || weft_send_with(link->sender, "", 0, &how) < 0) {
		free(probe);
		return;
	}
	*probe = (struct direct_probe){link, now_ns};
	link->probe = probe;
	weft_timer_set(worker_of(link), &link->probe_timer, now_ns + PROBE_TIMEOUT_NS + link->slack_ns);
}

/* Before each send, heartbeats included. If a third host could relay, a silent link is given up long before the peer timeout. */
static void check_liveness(struct direct_link *link, uint64_t now_ns)
{
	const struct topic_host *host = link->host;

	if (link->probe)
		return;
	if (!link->quiet_ns || link->received != host->received) {
		link->received = host->received;
		link->quiet_ns = now_ns;
	}
	if (now_ns >= link->quiet_ns + QUIET_NS && host->table->endpoint->core.host_count > 1)
		send_probe(link, now_ns);
}

static struct direct_link *find_link(const struct topic_route *route)
{
	WEFT_LIST_FOR_EACH(at, &TOPIC_HOST(route->peer)->links)
		if (DIRECT_LINK(at)->data_worker == route->data_worker &&
		    DIRECT_LINK(at)->has_priority == route->has_priority)
			return DIRECT_LINK(at);
	return NULL;
}

/* NULL without memory. */
static struct direct_link *link_for(const struct topic_route *route)
{
	struct topic_host *host = TOPIC_HOST(route->peer);
	struct direct_link *link = find_link(route);

	if (link)
		return link;
	link = malloc(sizeof *link);
	if (!link)
		return NULL;
	*link = (struct direct_link){.host = host,
				     .data_worker = route->data_worker,
				     .has_priority = route->has_priority};
	weft_timer_init(&link->probe_timer, on_probe_timeout, link);
	weft_list_push_back(&host->links, &link->link);
	return link;
}

/* -WEFT_EAGAIN: it is connecting. -WEFT_ENOTSUP: use the router. */
static int sender_for(const struct topic_route *route, struct weft_sender **out)
{
	const struct topic_host *host = TOPIC_HOST(route->peer);
	uint64_t now_ns = host->table->endpoint->core.now_ns;
	struct direct_link *link = route->data_worker && host->reach == TOPIC_REACH_DIRECT ? link_for(route) : NULL;

	if (link && !link->sender && now_ns >= link->retry_ns)
		open_sender(link, now_ns);
	if (!link || !link->sender)
		return -WEFT_ENOTSUP;
	*out = link->sender;
	if (weft_sender_status(link->sender) < 0)
		return now_ns < link->wait_until_ns ? -WEFT_EAGAIN : -WEFT_ENOTSUP;
	check_liveness(link, now_ns);
	return 0;
}

/* A stream that is broadcast would otherwise cost its host a handshake with every other, for a few offers and acknowledgements. */
static bool needs_link(const struct topic_route *route, enum topic_frame_type type)
{
	struct topic_host *host = TOPIC_HOST(route->peer);
	const struct topic_core *core = &host->table->endpoint->core;

	if (core->host_count < TOPIC_MANY_HOSTS || route->has_priority || host->incarnation ||
	    !weft_list_empty(&host->links))
		return true;
	if (type != TOPIC_ACK)
		return type != TOPIC_OFFER && type != TOPIC_CLOSE;
	if (!host->repairs_acks)
		return true;
	if (core->now_ns >= host->relayed_ns + RELAYED_NS) {
		host->relayed_ns = core->now_ns;
		host->relayed_acks = 0;
	}
	return ++host->relayed_acks > RELAYED_ACKS_MAX;
}

static int send_frame(const struct topic_route *route, const void *frame, size_t len_bytes)
{
	const struct weft_send_opts how = {.size = sizeof how,
					   .flags = WEFT_MORE,
					   .has_header = true,
					   .tag = TOPIC_HOST(route->peer)->table->endpoint->core.boot_id,
					   .immediate = TOPIC_FRAME_WORD,
					   .partition_key = route->lane};
	struct weft_sender *sender;
	int rc;

	if (!needs_link(route, ((const uint8_t *)frame)[TOPIC_HEADER_BYTES - 1]))
		return weft__topic_routed_relay(route, frame, len_bytes);
	rc = sender_for(route, &sender);
	if (rc == -WEFT_ENOTSUP)
		return weft__topic_routed_send(route, frame, len_bytes);
	return rc ?: weft_send_with(sender, frame, len_bytes, &how);
}

static int send_control(struct topic_peer *peer, const void *frame, size_t len_bytes)
{
	return weft__topic_routed_send(&(struct topic_route){.peer = peer}, frame, len_bytes);
}

static int send_loan(const struct topic_route *route, uint64_t id, uint64_t word, struct weft_loan *loan)
{
	struct weft_sender *sender;
	int rc = weft_loan_len(loan) <= MESSAGE_MAX_BYTES ? sender_for(route, &sender) : -WEFT_ENOTSUP;

	if (rc == 0)
		rc = weft__topic_lend(sender, route->lane, WEFT_MORE, id, word, loan);
	return rc == -WEFT_ENOMEM ? -WEFT_ENOTSUP : rc; /* fragments need no buffer of its size */
}

/* One that has not been tried counts. */
static bool has_direct_link(const struct topic_route *route)
{
	const struct topic_host *host = TOPIC_HOST(route->peer);
	const struct direct_link *link = find_link(route);

	return route->data_worker && host->reach == TOPIC_REACH_DIRECT &&
	       (!link || !link->backoff_ns || (!link->sender && host->table->endpoint->core.now_ns >= link->retry_ns));
}

static uint8_t busy_percent(struct topic_shard *shard)
{
	uint64_t now_ns = shard->endpoint.core.now_ns, period_ns = now_ns - shard->load.sampled_ns;

	if (period_ns >= LOAD_PERIOD_NS) {
		uint64_t busy_ns = weft_worker_busy_ns(shard->endpoint.worker);
		uint64_t percent = (busy_ns - shard->load.busy_ns) / (period_ns / 100);

		shard->load = (struct topic_load){now_ns, busy_ns, (uint8_t)topic_min(percent, 100)};
	}
	return shard->load.percent;
}

static struct topic_link_state link_state(const struct topic_route *route)
{
	const struct direct_link *link = find_link(route);
	struct topic_link_state state = {0};
	int rc = link && link->sender ? weft__sender_room(link->sender, route->lane, &state.room_bytes) : -WEFT_EAGAIN;

	if (rc < 0)
		return (struct topic_link_state){.backlog = rc == -WEFT_ENOTSUP ? TOPIC_BACKLOG_UNKNOWN
										: TOPIC_NO_BACKLOG};
	state.striped_bytes = (uint32_t)weft__sender_stripe_bytes(link->sender);
	state.busy_percent = busy_percent(TOPIC_SHARD(link->host->table->endpoint));
	state.backlog = weft_sender_has_unsent(link->sender) ? TOPIC_BACKLOG : TOPIC_NO_BACKLOG;
	return state;
}

static int send_packet(const struct topic_route *route, uint64_t tag, uint64_t word, struct iovec data,
		       struct weft_loan *loan)
{
	const struct weft_send_opts how = {.size = sizeof how,
					   .flags = WEFT_MORE,
					   .has_header = true,
					   .tag = tag,
					   .immediate = word,
					   .partition_key = route->lane};
	struct weft_sender *sender;
	int rc = sender_for(route, &sender);

	if (rc < 0)
		return rc;
	return loan ? weft__topic_lend(sender, route->lane, WEFT_MORE, tag, word, loan)
		    : weft_send_with(sender, data.iov_base ?: "", data.iov_len, &how);
}

const struct topic_transport weft__topic_direct_transport = {.send = send_frame,
							     .send_control = send_control,
							     .send_loan = send_loan,
							     .has_direct_link = has_direct_link,
							     .send_packet = send_packet,
							     .link_state = link_state,
							     .broadcast = weft__topic_routed_broadcast,
							     .on_gone = weft__topic_host_gone};

void weft__topic_direct_disconnect(struct topic_host *host)
{
	struct weft_list *at;

	while ((at = weft_list_pop_front(&host->links))) {
		close_sender(DIRECT_LINK(at));
		free(DIRECT_LINK(at));
	}
	host->incarnation = 0;
}

/* ---- receiving ---- */

/* As in the mesh, other users of this host may use the node but cannot be members. */
static struct topic_host *sender_of(struct topic_shard *shard, const struct weft_rx *rx)
{
	struct topic_host *host;
	uint32_t uid;

	if (!shard || !shard->is_running || !rx->has_header || weft_rx_uid(rx, &uid) < 0 ||
	    (uid != UINT32_MAX && uid != 0 && uid != shard->bridge->uid))
		return NULL;
	host = weft__topic_host_find(&shard->hosts, weft_overlay_id(rx->peer));
	return topic_host_is_up(host) && host->reach != TOPIC_REACH_EXCLUDED ? host : NULL;
}

/*
 * A block is adopted or copied, because a kept one would let a stalled stream use up its lane's window. It needs no boot id:
 * unlike an acknowledgement, it means the same whichever process of that host has sent it.
 */
static void on_message(struct weft_rx *rx, void *user)
{
	struct topic_shard *shard = topic_shard_on(user, rx->worker);
	struct topic_host *host = sender_of(shard, rx);
	const struct iovec data = {(void *)(uintptr_t)rx->data, rx->len_bytes};
	struct weft_loan *loan = NULL;
	struct topic_relay *relay;

	if (!host)
		return;
	host->received++;
	relay = weft__topic_relay_find(&shard->endpoint.core, &host->peer, rx->tag);
	if (relay) {
		(void)weft_rx_adopt(rx, &loan);
		weft__topic_relay_packet(topic_endpoint_core(&shard->endpoint), relay, rx->tag, rx->immediate, data,
					 loan);
	} else if (rx->immediate == TOPIC_AGGREGATE_WORD) {
		weft__topic_aggregate_receive(topic_endpoint_core(&shard->endpoint), &host->peer, rx->tag, data);
	} else if (rx->immediate < TOPIC_AGGREGATE_WORD) {
		(void)weft_rx_adopt(rx, &loan);
		weft__topic_receive_block(topic_endpoint_core(&shard->endpoint), &host->peer, rx->tag, rx->immediate,
					  data, loan);
	} else if (rx->immediate == TOPIC_FRAME_WORD && rx->tag == host->peer.boot_id) {
		host->incarnation = rx->peer_incarnation;
		weft__topic_bridge_receive(&shard->endpoint, &host->peer, (struct topic_peer_key){host->id, true},
					   rx->data, rx->len_bytes);
	}
}

int weft__topic_direct_open(struct weft_topic_bridge *bridge)
{
	struct weft_channel_opts opts;
	int rc;

	weft_channel_opts_init(&opts, sizeof opts);
	opts.lanes = TOPIC_LANES;
	opts.max_message_bytes = MESSAGE_MAX_BYTES;
	/* Unless the window exceeds the largest message, the receiver has to send credit for every message. */
	opts.flags = WEFT_CHANNEL_AUTO_WINDOW;
	opts.window_bytes = MESSAGE_MAX_BYTES + MESSAGE_MAX_BYTES / 4;
	opts.tolerates_loss = true;
	rc = weft_channel_open(bridge->endpoint.node, "weft.topic.hosts", &opts, &bridge->channels[0]);
	opts.priority = WEFT_PRIORITY_HIGH;
	return rc ?: weft_channel_open(bridge->endpoint.node, "weft.topic.priority", &opts, &bridge->channels[1]);
}

void weft__topic_direct_listen(struct weft_topic_bridge *bridge)
{
	weft_channel_handle(bridge->channels[0], on_message, bridge);
	weft_channel_handle(bridge->channels[1], on_message, bridge);
}
