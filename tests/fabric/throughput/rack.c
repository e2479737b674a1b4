/* SPDX-License-Identifier: Apache-2.0 */
#include "rack.h"

#include "context/context.h"
#include "path/path_private.h"

#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <weft/assert.h>
#include <weft/hash.h>

#define IP_UDP_BYTES 28u
#define MIB (UINT64_C(1) << 20)

struct rack rack;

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

static void open_host(unsigned int host)
{
	struct weft_sim_line nic = {.bits_per_second = rack.c->gbits * UINT64_C(1000000000)};
	struct weft_node_opts opts;

	snprintf(rack.names[host], sizeof rack.names[host], "h%u", host % RACK_HOSTS_MAX);
	weft_node_opts_init(&opts, sizeof opts);
	opts.name = rack.names[host];
	WEFT_ASSERT(weft_simulation_node_open(rack.simulation, &opts, &rack.nodes[host]) == 0);
	WEFT_ASSERT(weft_sim_set_uplink(weft_simulation_network(rack.simulation), opts.name, &nic) == 0);
	rack.workers[rack.worker_count++] = weft_node_worker(rack.nodes[host], 0);
	rack.c->workload->open_host(host);
}

/* This also resets the statistics of its queue. */
static void set_switch_port(unsigned int host)
{
	struct weft_sim_line port = {rack.c->gbits * UINT64_C(1000000000), rack.c->buffer_kib * UINT64_C(1024),
				     rack.c->ecn_kib * UINT64_C(1024)};

	WEFT_ASSERT(weft_sim_set_downlink(weft_simulation_network(rack.simulation), rack.names[host], &port) == 0);
}

static unsigned int open_flows(struct rack_flow **flows)
{
	unsigned int count = 0;

	for (unsigned int from = 0; from <= rack.c->peers; from++)
		for (unsigned int to = 0; to <= rack.c->peers; to++) {
			if (from == to || (rack.c->pattern == RACK_FAN_IN && to) ||
			    (rack.c->pattern == RACK_FAN_OUT && from))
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

	if (c->size != RACK_MIXED && c->size < 1024)
		bytes /= 4;
	return MAX(bytes * 8 / c->gbits, c->rtt_us * UINT64_C(12000));
}

/* It covers the handshake and slow start. The sender's own queue stretches the round trips of a fan-out to 0.6 ms. */
static uint64_t warm_up_ns(const struct rack_case *c)
{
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

	weft_simulation_run(rack.simulation, start_ns, NULL, NULL);
	for (unsigned int i = 0; i < count; i++)
		flows[i]->bytes = 0;
	early_bytes = partial_bytes();
	set_switch_port(0);
	weft_simulation_run(rack.simulation, start_ns + span_ns(c), NULL, NULL);
	for (unsigned int i = 0; i < count; i++) {
		all_bytes += flows[i]->bytes;
		least_bytes = MIN(least_bytes, flows[i]->bytes);
	}
	result.gbits = (double)(all_bytes + partial_bytes() - early_bytes) * 8 / (double)span_ns(c) / links;
	result.slowest = (double)least_bytes * count / (double)MAX(all_bytes, 1);
	result.wrong = rack.wrong;
	count_packets(&result);
	return result;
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
	WEFT_ASSERT(weft_clock_virtual_open(0, &opts.clock) == 0);
	WEFT_ASSERT(weft_simulation_open(&opts, &rack.simulation) == 0);
	for (unsigned int host = 0; host <= c->peers; host++) {
		open_host(host);
		set_switch_port(host);
	}
	result = measure(c, opts.clock);
	rack.is_over = true;
	if (c->workload->close)
		c->workload->close();
	for (unsigned int host = 0; host <= c->peers; host++)
		weft_node_close(&rack.nodes[host]);
	weft_simulation_close(&rack.simulation);
	weft_clock_virtual_close(&opts.clock);
	return result;
}
