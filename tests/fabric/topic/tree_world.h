/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The world of protocol_world.h, with hosts that can form trees.
 */
#ifndef TREE_WORLD_H
#define TREE_WORLD_H

#include "topic/aggregate.h"
#include "topic/tree/tree.h"

/* After those, whose parameters would shadow its globals. */
#include "protocol_world.h"

#include <CUnit/CUnit.h>

#define HOSTS 10u
#define ALL_HOSTS UINT32_MAX
#define STRIPED_BYTES (256u << 10)

/* upgraded has a bit for each host that knows trees. The origin's worker is saturated, and in odd runs the links stripe. */
static inline void begin(unsigned int hosts, uint32_t upgraded, uint64_t run)
{
	open_world(hosts, run);
	for (unsigned int host = 0; host < hosts; host++)
		if (upgraded >> host & 1)
			net_enable_trees(host);
	net.link_state = (struct topic_link_state){.busy_percent = 100, .striped_bytes = run % 2 ? STRIPED_BYTES : 0};
	large_every = 20;
	step(20);
}

static inline struct topic_stream *stream_at(unsigned int host)
{
	return weft__topic_stream_find(net.cores[NET_BRIDGE(host)], stream->id);
}

static inline struct topic_trees *trees(void)
{
	return stream_at(0)->fan_out.trees;
}

/* Publishes until trees with so many members have carried data for a while. */
static inline void await_members(unsigned int count)
{
	for (unsigned int i = 0; !trees() || trees()->count != count || trees()->round.count < 4; i++) {
		CU_ASSERT_FATAL(i < 2000);
		publish(100);
	}
}

static inline unsigned int root_host(void)
{
	return (unsigned int)trees()->forwarders[0].children[0].peer->id - 1;
}

static inline void remove_sink(unsigned int index)
{
	weft__topic_unsubscribe(net.cores[sinks[index].node], &sinks[index].subscription);
	CU_ASSERT_FATAL(index == --sink_count);
}

static inline void set_distance(unsigned int host, unsigned int delay_steps)
{
	for (unsigned int other = 0; other < net.hosts; other++)
		net.links[host][other].delay_steps = net.links[other][host].delay_steps = delay_steps;
}

/* Returns the most bytes that the trees had in flight. */
static inline uint64_t publish_steadily(unsigned int messages_per_step, unsigned int steps)
{
	uint64_t most_bytes = 0;

	while (steps--) {
		for (unsigned int i = 0; i < messages_per_step; i++)
			try_publish();
		step(1);
		most_bytes = topic_max(most_bytes, trees() ? topic_trees_in_flight_bytes(trees()) : 0);
	}
	return most_bytes;
}

#endif
