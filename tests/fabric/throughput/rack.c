/* SPDX-License-Identifier: Apache-2.0 */
#include "rack.h"

#include "context/context.h"
#include "node/node_private.h"
#include "path/device.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/assert.h>
#include <weft/hash.h>
#include <weft_internal/sim_model.h>

#define IP_UDP_BYTES 28u
#define MIB (UINT64_C(1) << 20)
#define DRAIN_NS UINT64_C(1000000000)

struct rack rack;
static struct weft_timer stall_timers[RACK_HOSTS_MAX];

/* At both ends of a message. */
struct stamp {
	uint64_t from, number;
};

static size_t size_of(const struct rack_flow *flow, uint64_t number)
{
	uint64_t drawn = weft_hash_u64(rack.seed + number * RACK_HOSTS_MAX + flow->from), least = 64u << drawn % 14;

	return rack.c->size == RACK_MIXED ? least + (drawn >> 16) % least : rack.c->size;
}

const void *rack_message(const struct rack_flow *flow, size_t *len_bytes)
{
	static char data[8 * MIB + 1];
	struct stamp stamp = {flow->from, flow->sent};

	*len_bytes = size_of(flow, flow->sent);
	WEFT_ASSERT(*len_bytes >= 2 * sizeof stamp && *len_bytes <= sizeof data);
	memcpy(data, &stamp, sizeof stamp);
	memcpy(data + *len_bytes - sizeof stamp, &stamp, sizeof stamp);
	return data;
}

struct rack_flow *rack_receive(unsigned int host, const void *data, size_t len_bytes)
{
	struct rack_flow *flow;
	struct stamp stamp;

	memcpy(&stamp, data, sizeof stamp);
	WEFT_ASSERT(stamp.from <= rack.c->peers);
	flow = &rack.flows[stamp.from][host];
	rack.wrong += stamp.number != flow->received || len_bytes != size_of(flow, flow->received) ||
		      memcmp(data, (const char *)data + len_bytes - sizeof stamp, sizeof stamp) != 0;
	flow->received++;
	flow->bytes += len_bytes;
	return flow;
}

struct weft_worker *rack_attach(unsigned int host, const char *name)
{
	WEFT_ASSERT(rack.worker_count < (host + 1) * (1 + RACK_ATTACHED_MAX));
	WEFT_ASSERT(weft_attach(rack.nodes[host], name, &rack.workers[rack.worker_count]) == 0);
	return rack.workers[rack.worker_count++];
}

/*
 * The simulator's own settings are dpdk's. A socket holds 1,472 bytes for each 2,304 of its buffer, ud posts 1,024 receives, and a
 * shared NIC lends a worker 2 MiB.
 */
static void set_driver(const char *name)
{
	static const struct {
		const char *name, *driver;
		uint32_t rx_capacity_bytes, rx_buffer_bytes;
	} drivers[] = {{"member", "member", 2 * MIB / 16 * 15, 2 * MIB},
		       {"ud", "ud", 768 * 1024, 1024 * 1024},
		       {"udp", "udp", 8 * MIB / 8 * 5, 8 * MIB / 2304 * 1472},
		       {"udp-stock", "udp", 2 * 212992 / 8 * 5, 2 * 212992 / 2304 * 1472}};

	for (size_t i = 0; i < sizeof drivers / sizeof *drivers; i++) {
		const struct weft_net_driver *real;

		if (strcmp(name, drivers[i].name) != 0)
			continue;
		real = weft_net_driver_find(drivers[i].driver);
		WEFT_ASSERT(real);
		weft__sim_set_driver(weft_simulation_network(rack.simulation),
				     &(struct weft__sim_driver_model){real->timing, real->caps & WEFT_NET_UDP_SOCKET,
								      drivers[i].rx_capacity_bytes,
								      drivers[i].rx_buffer_bytes});
		return;
	}
	WEFT_ASSERT(strcmp(name, "dpdk") == 0);
}

static void stall(struct weft_timer *timer, void *user)
{
	struct weft_node **node = user;
	uint64_t now_ns = weft_clock_now(rack.clock), most_ns = rack.c->stall_us * UINT64_C(1000);
	uint64_t drawn = weft_hash_u64(rack.seed + now_ns * RACK_HOSTS_MAX + (uint64_t)(node - rack.nodes));

	(*node)->simulated.resumes_ns = rack.is_over ? 0 : now_ns + drawn % most_ns;
	weft_timer_set(weft_node_worker(*node, 0), timer, now_ns + most_ns + (drawn >> 32) % (8 * most_ns));
}

static void open_host(unsigned int host)
{
	struct weft_sim_line nic = {.bits_per_second = rack.c->gbits * UINT64_C(1000000000)};
	struct weft_node_opts opts;

	/* A name this short is no IP address, so a model of udp sends no real port probes. */
	snprintf(rack.names[host], sizeof rack.names[host], "h%u", host % RACK_HOSTS_MAX);
	weft_node_opts_init(&opts, sizeof opts);
	opts.name = rack.names[host];
	WEFT_ASSERT(weft_simulation_node_open(rack.simulation, &opts, &rack.nodes[host]) == 0);
	WEFT_ASSERT(weft_sim_set_uplink(weft_simulation_network(rack.simulation), opts.name, &nic) == 0);
	rack.workers[rack.worker_count++] = weft_node_worker(rack.nodes[host], 0);
	rack.c->workload->open_host(host);
	weft_timer_init(&stall_timers[host], stall, &rack.nodes[host]);
	if (rack.c->stall_us)
		weft_timer_set(weft_node_worker(rack.nodes[host], 0), &stall_timers[host], 0);
}

/* This also resets the statistics of its queue. */
static void set_switch_port(unsigned int host)
{
	struct weft_sim_line port = {rack.c->gbits * UINT64_C(1000000000), rack.c->buffer_kib * UINT64_C(1024),
				     rack.c->ecn_kib * UINT64_C(1024)};

	WEFT_ASSERT(weft_sim_set_downlink(weft_simulation_network(rack.simulation), rack.names[host], &port) == 0);
	if (rack.c->pattern == RACK_ACROSS_SPINE)
		WEFT_ASSERT(weft__sim_set_leaf(weft_simulation_network(rack.simulation), rack.names[host], host % 2,
					       &port) == 0);
}

static unsigned int open_flows(struct rack_flow **flows)
{
	unsigned int count = 0;

	for (unsigned int from = 0; from <= rack.c->peers; from++)
		for (unsigned int to = 0; to <= rack.c->peers; to++) {
			if (from == to || (rack.c->pattern == RACK_FAN_IN && to) ||
			    (rack.c->pattern == RACK_FAN_OUT && from) ||
			    (rack.c->pattern == RACK_ACROSS_SPINE && (to % 2 || from != to + 1)))
				continue;
			rack.flows[from][to] = (struct rack_flow){.from = from, .to = to};
			flows[count] = &rack.flows[from][to];
			rack.c->workload->open_flow(flows[count++]);
		}
	return count;
}

/* Fairness counts whole messages, so up to 16 flows each get time for several. */
static uint64_t span_ns(const struct rack_case *c)
{
	uint64_t size = c->size == RACK_MIXED ? MIB / 2 : c->size;
	uint64_t bytes = MAX(MIN(8 * size * c->peers, 128 * MIB), (c->peers > 1 || c->loss_ppm ? 32 : 8) * MIB);

	if (c->span_us)
		return c->span_us * UINT64_C(1000);
	if (c->size != RACK_MIXED && c->size < 1024)
		bytes /= 4;
	return MAX(bytes * 8 / c->gbits, c->rtt_us * UINT64_C(12000));
}

/* It covers the handshake and slow start. The sender's own queue stretches the round trips of a fan-out to 0.6 ms. */
static uint64_t warm_up_ns(const struct rack_case *c)
{
	if (c->span_us)
		return span_ns(c) / 2;
	return (c->pattern == RACK_FAN_OUT && c->peers > 16 ? 3 : 1) * span_ns(c) + c->rtt_us * UINT64_C(15000);
}

static struct weft_port *port_of(unsigned int worker)
{
	return weft__context_of(rack.workers[worker])->ports[0];
}

/* What has arrived of incomplete messages. With many senders, that is as much as a short run delivers. */
static uint64_t partial_bytes(void)
{
	uint64_t bytes = 0;

	for (unsigned int worker = 0; worker < rack.worker_count; worker++)
		WEFT_LIST_FOR_EACH(at, &weft__port_of(port_of(worker))->incoming.receiving)
			bytes += WEFT_CONTAINER_OF(at, struct weft__incoming, in_receiving)->received_bytes;
	return bytes;
}

static void count_packets(struct rack_result *result)
{
	struct weft_sim *network = weft_simulation_network(rack.simulation);
	struct weft_sim_stats all;

	for (unsigned int worker = 0; worker < rack.worker_count; worker++) {
		struct weft__path_stats stats;

		weft__path_describe(port_of(worker), &stats);
		result->refused += stats.refused;
		result->retransmitted += stats.resent;
	}
	weft_sim_describe(network, &all);
	result->dropped = all.lost + all.queue_full;
	result->queue_bytes = weft_sim_downlink_waiting(network, rack.names[0], 99);
}

static struct rack_result measure(const struct rack_case *c, struct weft_clock *clock)
{
	static struct rack_flow *flows[RACK_HOSTS_MAX * RACK_HOSTS_MAX];
	unsigned int count = open_flows(flows), links = c->pattern == RACK_ALL_TO_ALL ? c->peers + 1 : 1;
	uint64_t start_ns = weft_clock_now(clock) + warm_up_ns(c);
	uint64_t all_bytes = 0, least_bytes = UINT64_MAX, early_bytes;
	struct rack_result result = {0};

	rack.start_ns = start_ns;
	rack.end_ns = start_ns + span_ns(c);
	if (c->workload->start)
		c->workload->start();
	weft_simulation_run(rack.simulation, start_ns, NULL, NULL);
	for (unsigned int i = 0; i < count; i++)
		flows[i]->bytes = 0;
	early_bytes = partial_bytes();
	set_switch_port(0);
	weft_simulation_run(rack.simulation, rack.end_ns, NULL, NULL);
	for (unsigned int i = 0; i < count; i++) {
		all_bytes += flows[i]->bytes;
		least_bytes = MIN(least_bytes, flows[i]->bytes);
	}
	result.gbits = (double)(all_bytes + partial_bytes() - early_bytes) * 8 / (double)span_ns(c) / links;
	result.slowest = (double)least_bytes * count / (double)MAX(all_bytes, 1);
	if (c->workload->is_done)
		rack.wrong += !weft_simulation_run(rack.simulation, rack.end_ns + DRAIN_NS, c->workload->is_done, NULL);
	if (weft_histogram_count(rack.samples)) {
		result.mean = weft_histogram_mean(rack.samples) / 1000;
		result.p99 = (double)weft_histogram_percentile(rack.samples, 99) / 1000;
	}
	result.wrong = rack.wrong;
	count_packets(&result);
	return result;
}

/* As if each node had met thousands of hosts, so that two with the same hash have one share. */
static void fill_source_tables(void)
{
	for (unsigned int worker = 0; worker < rack.worker_count; worker++)
		for (unsigned int i = 0; i < WEFT__SOURCES; i++)
			weft__port_of(port_of(worker))->device->source_tags[i] = 2;
}

struct rack_result rack_run(const struct rack_case *c, uint64_t seed)
{
	struct rack_result result;
	struct weft_sim_opts opts;

	WEFT_ASSERT(c->peers && c->peers < RACK_HOSTS_MAX && c->gbits);
	memset(&rack, 0, sizeof rack);
	rack.c = c;
	weft_sim_opts_init(&opts, sizeof opts);
	opts.seed = rack.seed = seed;
	opts.link.delay_ns = c->rtt_us * UINT64_C(500);
	opts.link.payload_max = c->mtu - IP_UDP_BYTES;
	opts.link.loss = c->loss_ppm / 1e6;
	opts.link.reorder = c->spray_us > 0;
	opts.link.reorder_ns = c->spray_us * UINT64_C(1000);
	WEFT_ASSERT(weft_clock_virtual_open(0, &opts.clock) == 0 && weft_histogram_open(&rack.samples) == 0);
	WEFT_ASSERT(weft_simulation_open(&opts, &rack.simulation) == 0);
	rack.clock = opts.clock;
	set_driver(c->driver);
	for (unsigned int host = 0; host <= c->peers; host++) {
		open_host(host);
		set_switch_port(host);
	}
	if (getenv("RACK_SHARED_SOURCES"))
		fill_source_tables();
	result = measure(c, opts.clock);
	rack.is_over = true;
	if (c->workload->close)
		c->workload->close();
	for (unsigned int host = 0; host <= c->peers; host++) {
		weft_timer_cancel(weft_node_worker(rack.nodes[host], 0), &stall_timers[host]);
		weft_node_close(&rack.nodes[host]);
	}
	weft_histogram_close(&rack.samples);
	weft_simulation_close(&rack.simulation);
	weft_clock_virtual_close(&opts.clock);
	return result;
}
