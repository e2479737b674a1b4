/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One publisher sends a message of 64 B every 20 ms to a subscriber on each other host, on simulated links of 100 Gb/s with a round
 * trip of 20 us. Each host has a mesh and a bridge, and publishes or subscribes in the bridge, so the hops through shared memory are
 * left out. Prints, as JSON, the longest time that a message took to the last host, and the hops to the most distant one.
 * Usage: sparse_probe HOSTS SEED
 */
#include "topic/bridge.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <weft/simulation.h>

#define HOSTS_MAX 101u
#define MESSAGES 20u
#define US UINT64_C(1000)
#define MS (1000 * US)

static struct host {
	struct weft_node *node;
	struct weft_mesh *mesh;
	struct weft_topic_bridge *bridge;
	struct topic_subscription subscription;
	unsigned int hops; /* of the shortest path from the publisher; 0: not known yet */
} hosts[HOSTS_MAX];
static struct weft_simulation *simulation;
static struct weft_clock *virtual_clock;
static uint64_t received, longest_ns;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's name */
int __wrap_epoll_ctl(int epoll_fd, int operation, int fd, void *event);

/* A simulated worker cannot watch descriptors, and no session connects to the bridges' sockets. */
int __wrap_epoll_ctl(int epoll_fd, int operation, int fd, void *event)
{
	(void)epoll_fd, (void)operation, (void)fd, (void)event;
	return 0;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static void run_for(uint64_t span_ns)
{
	weft_simulation_run(simulation, weft_clock_now(virtual_clock) + span_ns, NULL, NULL);
}

static unsigned int take_messages(struct topic_endpoint *endpoint)
{
	const struct weft_topic_message *message;
	struct weft_list *at;
	uint64_t sent_ns;

	while ((at = weft_list_pop_front(&endpoint->core.ready)))
		while ((message = weft__topic_take(&endpoint->core,
						   WEFT_CONTAINER_OF(at, struct topic_subscription, in_ready)))) {
			WEFT_ASSERT(!message->missed);
			memcpy(&sent_ns, message->data, sizeof sent_ns);
			longest_ns = topic_max(longest_ns, weft_clock_now(virtual_clock) - sent_ns);
			received++;
		}
	return 0;
}

static void open_host(unsigned int index)
{
	const struct weft_sim_line line = {.bits_per_second = UINT64_C(100000000000)};
	struct host *host = &hosts[index];
	struct weft_topics_opts topics_opts;
	struct weft_node_opts opts;
	char name[16], cluster[32];

	snprintf(name, sizeof name, "h%u", index);
	weft_node_opts_init(&opts, sizeof opts);
	opts.name = name;
	WEFT_ASSERT(weft_simulation_node_open(simulation, &opts, &host->node) == 0);
	WEFT_ASSERT(weft_sim_set_uplink(weft_simulation_network(simulation), name, &line) == 0);
	WEFT_ASSERT(weft_sim_set_downlink(weft_simulation_network(simulation), name, &line) == 0);
	WEFT_ASSERT(weft_mesh_open(host->node, weft_node_worker(host->node, 0), NULL, &host->mesh) == 0);
	snprintf(cluster, sizeof cluster, "sparse-%d-%u", (int)getpid(), index); /* names its local sockets */
	weft_topics_opts_init(&topics_opts, sizeof topics_opts);
	topics_opts.cluster = cluster;
	if (weft_topic_bridge_open(host->node, weft_node_worker(host->node, 0), host->mesh, &topics_opts,
				   &host->bridge) < 0)
		exit(weft_fail(NULL));
	host->bridge->endpoint.deliver = take_messages;
	WEFT_ASSERT(!index || weft_mesh_join(host->mesh, "h0") == 0);
	run_for(10 * MS);
}

static void publish(struct topic_stream *stream, uint64_t pause_ns)
{
	struct topic_endpoint *endpoint = &hosts[0].bridge->endpoint;
	const uint64_t message[8] = {weft_clock_now(virtual_clock)};

	stream->publish.batch_until_ns = WEFT_NEVER; /* weftd too sends only at its poll, where it may broadcast */
	WEFT_ASSERT(weft__topic_publish(topic_endpoint_core(endpoint), stream, message, sizeof message, NULL) == 0);
	weft__topic_endpoint_wake(endpoint);
	run_for(pause_ns);
}

static void add_neighbour(const struct weft_overlay_member *member, void *user)
{
	const struct host *from = user;
	struct host *to = &hosts[strtoul(member->name + 1, NULL, 10)];

	if (member->is_neighbour && to != hosts && !to->hops)
		to->hops = from->hops + 1;
}

/* The hops from the publisher to the most distant host. The overlay's links are random, so that depends on the seed. */
static unsigned int eccentricity(unsigned int count)
{
	unsigned int longest = 0;

	weft_mesh_members(hosts[0].mesh, add_neighbour, &hosts[0]);
	for (unsigned int hops = 1; hops == longest + 1; hops++)
		for (struct host *host = hosts + 1; host <= hosts + count; host++)
			if (host->hops == hops) {
				weft_mesh_members(host->mesh, add_neighbour, host);
				longest = hops;
			}
	return longest;
}

static void measure(unsigned int count)
{
	struct topic_stream *stream;

	WEFT_ASSERT(weft__topic_publisher_open(topic_endpoint_core(&hosts[0].bridge->endpoint), "sparse", &stream) ==
		    0);
	run_for(500 * MS);
	publish(stream, 3000 * MS); /* the first message builds the broadcast tree */
	WEFT_ASSERT(received == count);
	received = longest_ns = 0;
	for (unsigned int i = 0; i < MESSAGES; i++)
		publish(stream, 20 * MS);
	WEFT_ASSERT(received == (uint64_t)count * MESSAGES);
}

int main(int argc, char **argv)
{
	struct weft_sim_opts opts;
	unsigned int count;

	WEFT_ASSERT(argc == 3);
	count = (unsigned int)strtoul(argv[1], NULL, 0);
	WEFT_ASSERT(count && count < HOSTS_MAX && weft_clock_virtual_open(0, &virtual_clock) == 0);
	weft_sim_opts_init(&opts, sizeof opts);
	opts.seed = strtoull(argv[2], NULL, 0);
	opts.link.delay_ns = 10 * US;
	opts.clock = virtual_clock;
	WEFT_ASSERT(weft_simulation_open(&opts, &simulation) == 0);
	for (unsigned int index = 0; index <= count; index++)
		open_host(index);
	run_for(4000 * MS);
	for (struct host *host = hosts + 1; host <= hosts + count; host++) {
		snprintf(host->subscription.pattern, sizeof host->subscription.pattern, "sparse");
		WEFT_ASSERT(weft__topic_subscribe(topic_endpoint_core(&host->bridge->endpoint), &host->subscription));
	}
	run_for(6000 * MS); /* until the broadcasts of their interest no longer delay others */
	measure(count);
	printf("{\"last_host_us\": %.1f, \"hops\": %u}\n", (double)longest_ns / US, eccentricity(count));
	for (struct host *host = hosts; host <= hosts + count; host++) {
		if (host > hosts)
			weft__topic_unsubscribe(&host->bridge->endpoint.core, &host->subscription);
		weft_topic_bridge_close(&host->bridge);
		weft_mesh_close(&host->mesh);
		weft_node_close(&host->node);
	}
	weft_simulation_close(&simulation);
	weft_clock_virtual_close(&virtual_clock);
	return 0;
}
