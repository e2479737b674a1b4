/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol_net.h"

#include "topic/aggregate.h"

#define LINK_FRAMES 48
#define STEP_NS 1000000

struct net net;

struct frame {
	struct weft_list link;
	struct weft_loan *loan;
	uint64_t id, word;
	unsigned int due_step;
	bool is_packet; /* of a tree, or an aggregate; id is its tag */
	size_t len_bytes;
	uint8_t bytes[];
};

#define LINK_OF(at) WEFT_CONTAINER_OF(at, struct net_link, peer)

static struct frame *enqueue(struct net_link *link, const void *bytes, size_t len_bytes)
{
	struct frame *frame = calloc(1, sizeof *frame + len_bytes);

	WEFT_ASSERT(frame);
	frame->len_bytes = len_bytes;
	frame->due_step = net.steps + link->delay_steps;
	memcpy(frame->bytes, bytes, len_bytes);
	weft_list_push_back(&link->frames, &frame->link);
	link->queued++;
	return frame;
}

static bool is_faulty(const struct net_link *link)
{
	return link->peer.zone == TOPIC_ZONE_HOSTS && weft_random_unit(&net.random) < net.fault_rate;
}

/*
 * The overlay tells a sender of every loss. Only the repair of a lost close relies on that, so losses between two hosts stay
 * unreported until one is a close.
 */
static void note_loss(struct net_link *link, const uint8_t *frame)
{
	link->has_lost_close |= frame[TOPIC_HEADER_BYTES - 1] == TOPIC_CLOSE;
	link->is_resync_due |= link->has_lost_close || net.links[link->to][link->from].has_lost_close;
}

static void report_losses(unsigned int node)
{
	for (struct net_link *link = net.links[node]; link < net.links[node] + net.hosts; link++) {
		if (link->is_resync_due && link->is_up)
			weft__topic_peer_resync(net.cores[node], &link->peer);
		link->is_resync_due = false;
	}
}

static void transmit(struct net_link *link, const void *bytes, size_t len_bytes)
{
	int copies = 1 + is_faulty(link) - is_faulty(link);

	if (!copies)
		note_loss(link, bytes);
	for (; copies > 0; copies--) {
		struct frame *frame = enqueue(link, bytes, len_bytes);
		/* Broadcasts overtake direct data and the reverse, but control frames always go directly, in order. */
		bool is_data = frame->bytes[TOPIC_HEADER_BYTES - 1] <= TOPIC_GAP;

		if (is_data && is_faulty(link)) {
			weft_list_remove(&frame->link);
			weft_list_push_front(&link->frames, &frame->link);
		}
	}
}

static int send_frame(const struct topic_route *route, const void *bytes, size_t len_bytes)
{
	struct topic_peer *peer = route->peer;

	if (LINK_OF(peer)->queued >= LINK_FRAMES)
		return -WEFT_EAGAIN;
	net.offers += ((const uint8_t *)bytes)[TOPIC_HEADER_BYTES - 1] == TOPIC_OFFER;
	net.host_frames += peer->zone == TOPIC_ZONE_HOSTS;
	net.direct_bytes += peer->zone == TOPIC_ZONE_HOSTS ? len_bytes : 0;
	LINK_OF(peer)->data_bytes += ((const uint8_t *)bytes)[TOPIC_HEADER_BYTES - 1] <= TOPIC_FRAGMENT ? len_bytes : 0;
	transmit(LINK_OF(peer), bytes, len_bytes);
	return 0;
}

static int send_control(struct topic_peer *peer, const void *bytes, size_t len_bytes)
{
	net.control_bytes += len_bytes;
	LINK_OF(peer)->has_tail |= ((const uint8_t *)bytes)[TOPIC_HEADER_BYTES - 1] == TOPIC_OFFER;
	enqueue(LINK_OF(peer), bytes, len_bytes);
	return 0;
}

static int send_loan(const struct topic_route *route, uint64_t id, uint64_t word, struct weft_loan *loan)
{
	struct topic_peer *peer = route->peer;
	struct frame *frame;

	if (LINK_OF(peer)->queued >= LINK_FRAMES)
		return -WEFT_EAGAIN;
	frame = enqueue(LINK_OF(peer), "", 0);
	weft_loan_share(frame->loan = loan);
	frame->id = id;
	frame->word = word;
	return 0;
}

static bool has_direct_link(const struct topic_route *route)
{
	return !LINK_OF(route->peer)->is_indirect;
}

static struct topic_link_state link_state(const struct topic_route *route)
{
	struct topic_link_state state = net.link_state;

	state.room_bytes = LINK_OF(route->peer)->queued < LINK_FRAMES ? UINT64_MAX : 0;
	return has_direct_link(route) ? state : (struct topic_link_state){0};
}

/* A direct link keeps the order, but loses packets when it breaks. */
static int send_packet(const struct topic_route *route, uint64_t tag, uint64_t word, struct iovec data,
		       struct weft_loan *loan)
{
	struct net_link *link = LINK_OF(route->peer);
	struct frame *frame;

	if (link->queued >= LINK_FRAMES || link->is_indirect)
		return -WEFT_EAGAIN;
	link->data_bytes += data.iov_len;
	net.tree_bytes += weft__topic_stream_find(net.cores[link->from], tag) ? 0 : data.iov_len;
	link->striped_bytes += data.iov_len >= net.link_state.striped_bytes ? data.iov_len : 0;
	link->aggregates += word == TOPIC_AGGREGATE_WORD;
	if (is_faulty(link))
		return 0;
	frame = enqueue(link, loan ? weft_loan_data(loan) : data.iov_base ?: "", data.iov_len);
	frame->is_packet = true;
	frame->id = tag;
	frame->word = word;
	return 0;
}

static int broadcast(const struct topic_route *any, const void *bytes, size_t len_bytes)
{
	struct net_link *links = net.links[LINK_OF(any->peer)->from];

	for (unsigned int to = 0; to < net.hosts; to++)
		if (links[to].is_up && links[to].queued >= LINK_FRAMES)
			return -WEFT_EAGAIN;
	for (unsigned int to = 0; to < net.hosts; to++)
		if (links[to].is_up)
			transmit(&links[to], bytes, len_bytes);
	net.broadcast_bytes += len_bytes;
	return 0;
}

static const struct topic_transport local = {.send = send_frame, .send_control = send_control, .send_loan = send_loan};
static const struct topic_transport overlay = {.send = send_frame,
					       .send_control = send_control,
					       .broadcast = broadcast};

static const struct topic_transport with_trees = {.send = send_frame,
						  .send_control = send_control,
						  .has_direct_link = has_direct_link,
						  .send_packet = send_packet,
						  .link_state = link_state,
						  .broadcast = broadcast};

void net_enable_trees(unsigned int host)
{
	net.has_trees[host] = true;
	for (unsigned int other = 0; other < net.hosts; other++)
		net.links[host][other].peer.transport = &with_trees;
}

static void deliver_packet(struct net_link *back, struct frame *frame)
{
	struct topic_core *core = net.cores[back->from];
	struct topic_relay *relay = back->is_up ? weft__topic_relay_find(core, &back->peer, frame->id) : NULL;

	if (relay)
		weft__topic_relay_packet(core, relay, frame->id, frame->word,
					 (struct iovec){frame->bytes, frame->len_bytes}, NULL);
	else if (back->is_up && frame->word == TOPIC_AGGREGATE_WORD)
		weft__topic_aggregate_receive(core, &back->peer, frame->id,
					      (struct iovec){frame->bytes, frame->len_bytes});
}

/* Hands over up to count frames; they are lost if the receiver doesn't know the sender. */
static void deliver(struct net_link *link, uint64_t count)
{
	struct net_link *back = &net.links[link->to][link->from];
	struct weft_list *at;

	for (; count && (at = weft_list_pop_front(&link->frames)); count--) {
		struct frame *frame = WEFT_CONTAINER_OF(at, struct frame, link);

		link->queued--;
		if (!frame->is_packet && frame->len_bytes && frame->bytes[TOPIC_HEADER_BYTES - 1] == net.lost_type) {
			free(frame);
			continue;
		}
		if (frame->is_packet)
			deliver_packet(back, frame);
		else if (back->is_up && frame->loan)
			weft__topic_receive_block(net.cores[link->to], &back->peer, frame->id, frame->word,
						  (struct iovec){weft_loan_data(frame->loan),
								 weft_loan_len(frame->loan)},
						  frame->loan);
		else if (back->is_up)
			weft__topic_receive(net.cores[link->to], &back->peer, frame->bytes, frame->len_bytes);
		else if (frame->loan)
			weft_loan_release(frame->loan);
		else if (topic_is_away(&back->peer)) /* as the bridge does */
			back->peer.announce.due |= TOPIC_DUE_QUERY;
		free(frame);
		if (link->is_up && link->queued == LINK_FRAMES - 1)
			weft__topic_writable(net.cores[link->from]);
	}
}

/* The peer that stays while it is unreachable: a host to a bridge, and a bridge to its sessions. */
static bool has_grace(const struct net_link *link)
{
	return link->to < NET_HOSTS_MAX;
}

void net_set_link(unsigned int from, unsigned int to, bool is_up)
{
	struct net_link *link = &net.links[from][to];
	bool is_overlay = from < NET_HOSTS_MAX && to < NET_HOSTS_MAX;

	if (link->is_up == is_up)
		return;
	link->is_up = is_up;
	net.cores[from]->now_ns = weft_clock_now(net.clock);
	if (!is_up) {
		(has_grace(link) ? weft__topic_peer_suspend : weft__topic_peer_remove)(net.cores[from], &link->peer);
		deliver(&net.links[to][from], UINT64_MAX);
	} else if (topic_is_away(&link->peer)) {
		weft__topic_peer_resume(net.cores[from], &link->peer, link->starts != net.starts[to]);
	} else {
		link->peer = (struct topic_peer){.transport = !is_overlay           ? &local
							      : net.has_trees[from] ? &with_trees
										    : &overlay,
						 .id = to + 1,
						 .zone = is_overlay ? TOPIC_ZONE_HOSTS : TOPIC_ZONE_LOCAL,
						 .member = is_overlay ? &"abcdefghijkl"[to] : NULL,
						 .kind = has_grace(link) && !is_overlay ? TOPIC_PEER_BRIDGE
											: TOPIC_PEER_PLAIN};
		WEFT_ASSERT(weft__topic_peer_add(net.cores[from], &link->peer));
	}
	link->starts = is_up ? net.starts[to] : link->starts;
}

/* As the endpoint does. */
static void update_completeness(unsigned int node)
{
	struct topic_core *core = net.cores[node];
	bool is_incomplete = false;

	for (unsigned int other = NET_HOSTS_MAX; core->is_bridge && other < NET_NODES; other++)
		is_incomplete |= net.links[node][other].is_up && !net.links[node][other].peer.interest.version;
	core->is_interest_due |= is_incomplete != core->is_incomplete;
	core->is_incomplete = is_incomplete;
}

static unsigned int host_of(unsigned int node)
{
	return node % NET_HOSTS_MAX;
}

void net_start(unsigned int node)
{
	net.cores[node] = malloc(sizeof *net.cores[node]);
	WEFT_ASSERT(net.cores[node]);
	weft__topic_core_init(net.cores[node], weft_node_worker(net.node, 0), weft_random_next(&net.random));
	net.starts[node]++;
	net.cores[node]->is_bridge = node < NET_HOSTS_MAX;
	net.cores[node]->now_ns = weft_clock_now(net.clock);
	for (unsigned int other = 0; other < NET_NODES; other++)
		if (other != node && net.cores[other] &&
		    (host_of(other) == host_of(node) || (other < NET_HOSTS_MAX && node < NET_HOSTS_MAX))) {
			net_set_link(node, other, true);
			net_set_link(other, node, true);
		}
}

void net_kill(unsigned int node)
{
	if (!net.cores[node])
		return;
	for (unsigned int other = 0; other < NET_NODES; other++) {
		net_set_link(node, other, false);
		net_set_link(other, node, false);
		if (topic_is_away(&net.links[node][other].peer))
			weft__topic_peer_remove(net.cores[node], &net.links[node][other].peer);
	}
	WEFT_ASSERT(net.cores[node]->malformed == 0);
	weft__topic_core_fini(net.cores[node]);
	free(net.cores[node]);
	net.cores[node] = NULL;
}

static uint64_t count_due(const struct net_link *link)
{
	uint64_t count = 0;

	WEFT_LIST_FOR_EACH(at, &link->frames)
		count += WEFT_CONTAINER_OF(at, struct frame, link)->due_step <= net.steps;
	return count;
}

void net_step(void)
{
	net.steps++;
	weft_simulation_run(net.simulation, weft_clock_now(net.clock) + STEP_NS, NULL, NULL);
	for (unsigned int node = 0; node < NET_NODES; node++) {
		if (!net.cores[node] || net.is_stopped[node])
			continue;
		net.cores[node]->now_ns = weft_clock_now(net.clock);
		for (unsigned int from = 0; from < NET_NODES; from++)
			if (net.steps_per_frame && from == NET_BRIDGE(0) && node < NET_HOSTS_MAX)
				deliver(&net.links[from][node], net.steps % net.steps_per_frame == 0);
			else if (net.links[from][node].delay_steps)
				deliver(&net.links[from][node], count_due(&net.links[from][node]));
			else if (net.links[from][node].queued)
				deliver(&net.links[from][node], weft_random_below(&net.random, LINK_FRAMES));
		report_losses(node);
		update_completeness(node);
		weft__topic_poll(net.cores[node]);
	}
}

void net_open(unsigned int hosts, uint64_t seed)
{
	struct weft_node_opts node_opts;
	struct weft_sim_opts opts;

	memset(&net, 0, sizeof net);
	net.hosts = hosts;
	weft_random_seed(&net.random, seed);
	WEFT_ASSERT(weft_clock_virtual_open(STEP_NS, &net.clock) == 0);
	weft_sim_opts_init(&opts, sizeof opts);
	opts.clock = net.clock;
	weft_node_opts_init(&node_opts, sizeof node_opts);
	node_opts.name = "loans";
	WEFT_ASSERT(weft_simulation_open(&opts, &net.simulation) == 0);
	WEFT_ASSERT(weft_simulation_node_open(net.simulation, &node_opts, &net.node) == 0);
	for (unsigned int from = 0; from < NET_NODES; from++)
		for (unsigned int to = 0; to < NET_NODES; to++) {
			net.links[from][to] = (struct net_link){.from = from, .to = to};
			weft_list_init(&net.links[from][to].frames);
		}
	for (unsigned int host = 0; host < hosts; host++) {
		net_start(NET_BRIDGE(host));
		net_start(NET_APP(host));
	}
	net_start(NET_PUBLISHER);
}

uint64_t net_close(void)
{
	struct weft_node_stats stats;

	for (unsigned int node = 0; node < NET_NODES; node++)
		net_kill(node);
	for (unsigned int from = 0; from < NET_NODES; from++)
		for (unsigned int to = 0; to < NET_NODES; to++)
			deliver(&net.links[from][to], UINT64_MAX);
	net_step();
	weft_node_describe(net.node, &stats);
	weft_node_close(&net.node);
	weft_simulation_close(&net.simulation);
	weft_clock_virtual_close(&net.clock);
	return stats.buffers_out;
}
