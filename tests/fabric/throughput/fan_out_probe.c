/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One publisher and a blocking subscriber on each other host, on simulated links of 100 Gb/s with a round trip of 20 us. Prints, as
 * JSON, the rate of the slowest healthy host and the longest time that one went without a message.
 * Usage: fan_out_probe FAULT HOSTS SIZE MTU WARM_UP_US SPAN_US SEED
 *
 * The fault applies to one more host, whose subscriber drops. none: there is no such host. idle: it has a link of 1 Gb/s, and does
 * not subscribe. slow: it has that link, and subscribes. dead: it is cut off after the warm-up.
 */
#include "rack.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/assert.h>

#define GBIT UINT64_C(1000000000)
#define US UINT64_C(1000)
#define SAMPLE_NS (100 * US)
#define IP_UDP_BYTES 28u

static void open_host(unsigned int host, uint64_t bits_per_second)
{
	struct weft_sim *network = weft_simulation_network(rack.simulation);
	const struct weft_sim_line nic = {.bits_per_second = bits_per_second}, port = {bits_per_second, 4 << 20, 0};
	struct weft_node_opts opts;

	snprintf(rack.names[host], sizeof rack.names[host], "h%u", host % RACK_HOSTS_MAX);
	weft_node_opts_init(&opts, sizeof opts);
	opts.name = rack.names[host];
	WEFT_ASSERT(weft_simulation_node_open(rack.simulation, &opts, &rack.nodes[host]) == 0);
	WEFT_ASSERT(weft_sim_set_uplink(network, opts.name, &nic) == 0);
	WEFT_ASSERT(weft_sim_set_downlink(network, opts.name, &port) == 0);
	rack_topic.open_host(host);
}

static void cut_off(unsigned int host)
{
	for (unsigned int other = 0; other < host; other++) {
		weft_sim_cut(weft_simulation_network(rack.simulation), rack.names[host], rack.names[other], true);
		weft_sim_cut(weft_simulation_network(rack.simulation), rack.names[other], rack.names[host], true);
	}
}

static void measure(unsigned int healthy, uint64_t start_ns, uint64_t span_ns)
{
	uint64_t seen[RACK_HOSTS_MAX] = {0}, idle_ns[RACK_HOSTS_MAX] = {0}, pause_ns = 0, least_bytes = UINT64_MAX;

	for (unsigned int host = 1; host <= rack.c->peers; host++)
		rack.flows[0][host].bytes = 0;
	for (uint64_t elapsed_ns = SAMPLE_NS; elapsed_ns <= span_ns; elapsed_ns += SAMPLE_NS) {
		weft_simulation_run(rack.simulation, start_ns + elapsed_ns, NULL, NULL);
		for (unsigned int host = 1; host <= healthy; host++) {
			idle_ns[host] = rack.flows[0][host].bytes == seen[host] ? idle_ns[host] + SAMPLE_NS : 0;
			seen[host] = rack.flows[0][host].bytes;
			pause_ns = MAX(pause_ns, idle_ns[host]);
		}
	}
	for (unsigned int host = 1; host <= healthy; host++)
		least_bytes = MIN(least_bytes, seen[host]);
	printf("{\"gbits\": %.1f, \"last_host_gbits\": %.2f, \"pause_us\": %" PRIu64 ", \"wrong\": %" PRIu64 "}\n",
	       (double)least_bytes * 8 / (double)span_ns,
	       (double)rack.flows[0][rack.c->peers].bytes * 8 / (double)span_ns, pause_ns / US, rack.wrong);
}

int main(int argc, char **argv)
{
	static struct rack_case c = {.workload = &rack_topic, .pattern = RACK_FAN_OUT};
	unsigned int healthy, depth = 1024;
	struct weft_sim_opts opts;
	uint64_t warm_up_ns;
	bool is_slow;

	WEFT_ASSERT(argc == 8);
	healthy = (unsigned int)strtoul(argv[2], NULL, 0);
	is_slow = strcmp(argv[1], "slow") == 0 || strcmp(argv[1], "idle") == 0;
	c.peers = healthy + (strcmp(argv[1], "none") != 0);
	c.size = (unsigned int)strtoul(argv[3], NULL, 0);
	warm_up_ns = strtoull(argv[5], NULL, 0) * US;
	WEFT_ASSERT(healthy && c.peers < RACK_HOSTS_MAX);
	rack.c = &c;
	weft_sim_opts_init(&opts, sizeof opts);
	opts.seed = rack.seed = strtoull(argv[7], NULL, 0);
	opts.link.delay_ns = 10 * US;
	opts.link.payload_max = (uint32_t)strtoul(argv[4], NULL, 0) - IP_UDP_BYTES;
	WEFT_ASSERT(weft_clock_virtual_open(0, &opts.clock) == 0 && weft_simulation_open(&opts, &rack.simulation) == 0);
	for (unsigned int host = 0; host <= c.peers; host++)
		open_host(host, host > healthy && is_slow ? GBIT : 100 * GBIT);
	for (unsigned int host = 1; host <= (strcmp(argv[1], "idle") == 0 ? healthy : c.peers); host++) {
		rack.flows[0][host] = (struct rack_flow){.to = host, .user = host > healthy ? &depth : NULL};
		rack_topic.open_flow(&rack.flows[0][host]);
	}
	weft_simulation_run(rack.simulation, warm_up_ns, NULL, NULL);
	if (strcmp(argv[1], "dead") == 0)
		cut_off(c.peers);
	measure(healthy, warm_up_ns, strtoull(argv[6], NULL, 0) * US);
	rack_topic.close();
	for (unsigned int host = 0; host <= c.peers; host++)
		weft_node_close(&rack.nodes[host]);
	weft_simulation_close(&rack.simulation);
	weft_clock_virtual_close(&opts.clock);
	return 0;
}
