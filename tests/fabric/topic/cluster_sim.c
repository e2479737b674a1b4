/* SPDX-License-Identifier: Apache-2.0 */
#include "overlay/simulator/simulator.h" /* first, because its parameters would shadow sim */

#include "cluster_sim.h"

#include <stdio.h>

#define LINK_FRAMES 32u

struct cluster_sim sim;

static const struct topic_limits limits = {.streams = 16,
					   .idle_streams = 2,
					   .tombstones = 4,
					   .tombstone_ns = 12000 * SIM_MS,
					   .heap_bytes = (size_t)4 * TOPIC_BLOCK_BYTES};

const struct topic_limits *sim_limits = &limits;

/* A frame on a local link, or a callback of the overlay. */
struct sim_event {
	struct weft_list link;
	enum { EVENT_FRAME, EVENT_MEMBER, EVENT_UNDELIVERED } kind;
	struct weft_overlay_member member;
	struct weft_overlay_message message;
	uint8_t bytes[];
};

static struct sim_event *enqueue(struct weft_list *list, const void *bytes, size_t len_bytes)
{
	struct sim_event *event = calloc(1, sizeof *event + len_bytes);

	WEFT_ASSERT(event);
	event->message.data = memcpy(event->bytes, bytes, len_bytes);
	event->message.len_bytes = len_bytes;
	weft_list_push_back(list, &event->link);
	return event;
}

static struct sim_event *dequeue(struct weft_list *list)
{
	struct weft_list *at = weft_list_pop_front(list);

	return at ? WEFT_CONTAINER_OF(at, struct sim_event, link) : NULL;
}

static void discard(struct weft_list *list)
{
	for (struct sim_event *event; (event = dequeue(list));)
		free(event);
}

static void observe(const void *frame)
{
	const struct topic_header header = topic_decode_header(
		&(struct weft__decoder){frame, TOPIC_HEADER_BYTES, false});

	if (header.type == TOPIC_REFUSED)
		sim.on_refusal(header.id);
}

static bool is_interest(const void *frame)
{
	unsigned int type = topic_decode_header(&(struct weft__decoder){frame, TOPIC_HEADER_BYTES, false}).type;

	return type == TOPIC_INTEREST || type == TOPIC_CHANGES || type == TOPIC_STATUS;
}

static bool is_delayed(enum sim_hop hop, const void *frame)
{
	return sim.delays_interest == hop && is_interest(frame);
}

/* ---- between a session and its bridge ---- */

static int local_control(struct topic_peer *peer, const void *frame, size_t len_bytes)
{
	struct sim_link *link = WEFT_CONTAINER_OF(peer, struct sim_link, peer);

	if (is_delayed(topic_is_bridge(peer) ? SIM_TO_BRIDGE : SIM_TO_SESSION, frame) &&
	    (topic_is_bridge(peer) ||
	     !WEFT_CONTAINER_OF(link, struct sim_host, to_session)->bridge->core.syncs.urgent_type))
		return -WEFT_EAGAIN;
	observe(frame);
	enqueue(&link->frames, frame, len_bytes);
	link->queued++;
	return 0;
}

static int local_send(const struct topic_route *route, const void *frame, size_t len_bytes)
{
	return WEFT_CONTAINER_OF(route->peer, struct sim_link, peer)->queued < LINK_FRAMES
		       ? local_control(route->peer, frame, len_bytes)
		       : -WEFT_EAGAIN;
}

static const struct topic_transport local = {.send = local_send, .send_control = local_control};

static void deliver(struct sim_link *link, struct topic_core *core, struct topic_peer *peer)
{
	WEFT_LIST_FOR_EACH(at, &link->frames) {
		struct sim_event *event = WEFT_CONTAINER_OF(at, struct sim_event, link);

		if (sim.delays_closes && event->bytes[TOPIC_HEADER_BYTES - 1] == TOPIC_CLOSE)
			continue;
		if (sim.delays_local_acks && topic_is_bridge(peer) &&
		    event->bytes[TOPIC_HEADER_BYTES - 1] == TOPIC_ACK) {
			if (!sim.local_acks)
				continue;
			sim.local_acks--;
		}
		weft_list_remove(at);
		weft__topic_receive(core, peer, event->bytes, event->message.len_bytes);
		free(event);
	}
	link->queued = 0;
}

/* ---- between bridges ---- */

static unsigned int index_of(const struct topic_peer *peer)
{
	return (unsigned int)(WEFT_CONTAINER_OF(TOPIC_HOST(peer)->table, struct sim_host, hosts) - sim.hosts);
}

static int host_control(struct topic_peer *peer, const void *frame, size_t len_bytes)
{
	if (sim.drops_notices && ((const uint8_t *)frame)[TOPIC_HEADER_BYTES - 1] == TOPIC_LOSS) {
		sim.dropped_notices++;
		return 0;
	}
	if (sim.drops_barriers && ((const uint8_t *)frame)[TOPIC_HEADER_BYTES - 1] == TOPIC_BARRIER)
		return 0;
	if (is_delayed(SIM_TO_HOST, frame))
		return -WEFT_EAGAIN;
	observe(frame);
	sim.interest_frames += is_interest(frame);
	return weft_overlay_sim_send(sim.overlay, index_of(peer),
				     (unsigned int)weft_overlay_sim_host(sim.overlay, TOPIC_HOST(peer)->id), frame,
				     len_bytes);
}

static int host_send(const struct topic_route *route, const void *frame, size_t len_bytes)
{
	if (!weft_random_below(&sim.random, 20)) /* as when other streams have filled the link */
		return -WEFT_EAGAIN;
	if (sim.delays_acks && ((const uint8_t *)frame)[TOPIC_HEADER_BYTES - 1] == TOPIC_ACK)
		return -WEFT_EAGAIN;
	return host_control(route->peer, frame, len_bytes);
}

static int host_broadcast(const struct topic_route *route, const void *frame, size_t len_bytes)
{
	if (is_delayed(SIM_TO_HOST, frame))
		return -WEFT_EAGAIN;
	sim.interest_frames += is_interest(frame);
	sim.broadcasts += !is_interest(frame);
	return weft_overlay_sim_broadcast(sim.overlay, index_of(route->peer), frame, len_bytes);
}

static bool takes_broadcast_interest(struct topic_peer *peer)
{
	(void)peer;
	return true;
}

static const struct topic_transport remote = {.send = host_send,
					      .send_control = host_control,
					      .broadcast = host_broadcast,
					      .takes_broadcast_interest = takes_broadcast_interest,
					      .on_gone = weft__topic_host_gone};

static void on_member(unsigned int host, const struct weft_overlay_member *member, void *user)
{
	struct sim_event *event;

	(void)user;
	if (member->id == weft_overlay_sim_id(sim.overlay, host))
		return;
	event = enqueue(&sim.hosts[host].events, member->name, strlen(member->name) + 1);
	event->kind = EVENT_MEMBER;
	event->member = *member;
	event->member.name = (const char *)event->bytes;
	event->member.addresses = event->member.zone = "";
	sim.damped += member->reason == WEFT_OVERLAY_DAMPED;
	if (sim.takes_damped_for_dead && member->reason == WEFT_OVERLAY_DAMPED)
		event->member.state = WEFT_OVERLAY_DEAD;
}

static void on_message(unsigned int host, const struct weft_overlay_message *message, void *user)
{
	struct sim_event *event = enqueue(&sim.hosts[host].events, message->data, message->len_bytes);

	(void)user;
	event->message = *message;
}

static void on_undelivered(unsigned int host, uint64_t member, uint64_t count, void *user)
{
	struct sim_event *event = enqueue(&sim.hosts[host].events, "", 0);

	(void)count, (void)user;
	event->kind = EVENT_UNDELIVERED;
	event->member.id = member;
}

static void handle(struct sim_host *host, const struct sim_event *event)
{
	struct topic_core *core = &host->bridge->core;
	struct topic_host *peer;

	if (event->kind == EVENT_MEMBER) {
		weft__topic_hosts_update(&host->hosts, &event->member);
		return;
	}
	peer = event->kind == EVENT_FRAME ? weft__topic_host_of(&host->hosts, &event->message)
					  : weft__topic_host_find(&host->hosts, event->member.id);
	if (!topic_host_is_up(peer))
		return;
	if (event->kind == EVENT_UNDELIVERED || event->message.missed ||
	    (sim.drops_barriers && event->bytes[TOPIC_HEADER_BYTES - 1] == TOPIC_BATCH))
		weft__topic_peer_resync(core, &peer->peer);
	if (event->kind == EVENT_FRAME)
		weft__topic_receive(core, &peer->peer, event->bytes, event->message.len_bytes);
}

static void ignore_host(struct topic_host *host)
{
	(void)host;
}

/* ---- hosts ---- */

static void init_core(struct topic_core *core)
{
	weft__topic_core_init(core, weft_node_worker(sim.node, 0), weft_random_next(&sim.random));
	core->limits = *sim_limits;
	core->grace_ns = sim.grace_ns;
	core->now_ns = sim.now_ns;
}

void sim_start(unsigned int index)
{
	struct sim_host *host = &sim.hosts[index];

	host->bridge = calloc(1, sizeof *host->bridge);
	WEFT_ASSERT(host->bridge);
	host->bridge->worker = weft_node_worker(sim.node, 0);
	init_core(&host->bridge->core);
	host->bridge->core.is_bridge = host->bridge->core.is_incomplete = true;
	host->bridge->core.limits.streams *= 2;
	host->hosts = (struct topic_hosts){.endpoint = host->bridge, .transport = &remote, .on_down = ignore_host};
	host->to_session.peer = (struct topic_peer){.transport = &local, .origin = TOPIC_WAS_FIRST};
	WEFT_ASSERT(weft__topic_peer_add(&host->bridge->core, &host->to_session.peer));
	if (topic_is_away(&host->to_bridge.peer))
		weft__topic_peer_resume(&host->session, &host->to_bridge.peer, true);
	else
		WEFT_ASSERT(weft__topic_peer_add(&host->session, &host->to_bridge.peer));
	WEFT_ASSERT(weft_overlay_sim_start(sim.overlay, index, 1) == 0);
	host->bridge->core.boot_id = sim.overlay->hosts[index].overlay.context.boot_id;
	for (unsigned int seed = 0; seed < 3; seed++)
		WEFT_ASSERT(seed == index || weft_overlay_sim_join(sim.overlay, index, seed) == 0);
}

void sim_kill(unsigned int index)
{
	struct sim_host *host = &sim.hosts[index];

	if (!host->bridge)
		return;
	weft_overlay_sim_kill(sim.overlay, index);
	deliver(&host->to_session, &host->session, &host->to_bridge.peer);
	weft__topic_peer_suspend(&host->session, &host->to_bridge.peer);
	WEFT_ASSERT(!host->bridge->core.malformed);
	weft__topic_hosts_clear(&host->hosts);
	weft__topic_peer_remove(&host->bridge->core, &host->to_session.peer);
	weft__topic_core_fini(&host->bridge->core);
	free(host->bridge);
	host->bridge = NULL;
	discard(&host->events);
	discard(&host->to_bridge.frames);
	host->to_bridge.queued = 0;
}

void sim_pause(unsigned int host, uint64_t duration_ns)
{
	sim.hosts[host].paused_until_ns = sim.now_ns + duration_ns;
	weft_overlay_sim_pause(sim.overlay, host, duration_ns);
}

static void step_bridge(struct sim_host *host)
{
	struct topic_core *core = topic_endpoint_core(host->bridge);

	for (struct sim_event *event; !host->delays_events && (event = dequeue(&host->events)); free(event))
		handle(host, event);
	deliver(&host->to_bridge, core, &host->to_session.peer);
	if (core->is_incomplete && host->to_session.peer.interest.version && !host->stays_incomplete) {
		core->is_incomplete = false;
		core->is_interest_due = true;
	}
	weft__topic_writable(core);
	weft__topic_poll(core);
}

void sim_step(void)
{
	weft_simulation_run(sim.simulation, sim.now_ns + SIM_STEP_NS, NULL, NULL);
	sim.now_ns = weft_worker_renew_now(weft_node_worker(sim.node, 0));
	WEFT_ASSERT(weft_overlay_sim_run(sim.overlay, SIM_STEP_NS) == 0);
	for (struct sim_host *host = sim.hosts; host < sim.hosts + sim.host_count; host++) {
		if (host->bridge && sim.now_ns > host->paused_until_ns)
			step_bridge(host);
		host->session.now_ns = sim.now_ns;
		deliver(&host->to_session, &host->session, &host->to_bridge.peer);
		weft__topic_writable(&host->session);
		weft__topic_poll(&host->session);
	}
}

void sim_open(unsigned int hosts, const char *topology, uint64_t grace_ns, uint64_t seed)
{
	struct weft_overlay_sim_opts overlay;
	struct weft_node_opts node;
	struct weft_sim_opts opts;

	memset(&sim, 0, sizeof sim);
	sim.host_count = hosts;
	sim.grace_ns = grace_ns;
	weft_random_seed(&sim.random, seed);
	WEFT_ASSERT(weft_clock_virtual_open(1000 * SIM_MS, &sim.clock) == 0);
	sim.now_ns = weft_clock_now(sim.clock);
	weft_sim_opts_init(&opts, sizeof opts);
	opts.clock = sim.clock;
	weft_node_opts_init(&node, sizeof node);
	node.name = "time";
	WEFT_ASSERT(weft_simulation_open(&opts, &sim.simulation) == 0);
	WEFT_ASSERT(weft_simulation_node_open(sim.simulation, &node, &sim.node) == 0);
	weft_overlay_sim_opts_init(&overlay, sizeof overlay);
	overlay.hosts = hosts;
	overlay.seed = seed;
	overlay.topology = topology;
	overlay.on_member = on_member;
	overlay.on_message = on_message;
	overlay.on_undelivered = on_undelivered;
	WEFT_ASSERT(weft_overlay_sim_open(&overlay, &sim.overlay) == 0);
	for (unsigned int i = 0; i < hosts; i++) {
		struct sim_host *host = &sim.hosts[i];

		init_core(&host->session);
		host->to_bridge.peer = (struct topic_peer){.transport = &local, .kind = TOPIC_PEER_BRIDGE};
		weft_list_init(&host->to_bridge.frames);
		weft_list_init(&host->to_session.frames);
		weft_list_init(&host->events);
		sim_start(i);
	}
}

void sim_close(void)
{
	for (unsigned int i = 0; i < sim.host_count; i++) {
		struct sim_host *host = &sim.hosts[i];

		sim_kill(i);
		WEFT_ASSERT(!host->session.malformed);
		weft__topic_peer_remove(&host->session, &host->to_bridge.peer);
		weft__topic_core_fini(&host->session);
	}
	weft_overlay_sim_close(&sim.overlay);
	weft_node_close(&sim.node);
	weft_simulation_close(&sim.simulation);
	weft_clock_virtual_close(&sim.clock);
}
