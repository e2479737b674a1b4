/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One publisher and its subscribers on the modelled network. Every message that any of them takes is checked for order and
 * content.
 */
#ifndef PROTOCOL_WORLD_H
#define PROTOCOL_WORLD_H

#include "protocol_net.h"

#define SEEDS 8
#define STEPS_MAX 60000
#define GRACE_STEPS ((unsigned int)(TOPIC_GRACE_NS / 1000000))

struct sink {
	struct topic_subscription subscription;
	unsigned int node;
	unsigned int pace; /* messages for each step */
	uint64_t first, next, received, missed, losses;
	bool expects_notice; /* until a loss notice comes */
};

extern struct sink sinks[2 * NET_HOSTS_MAX];
extern unsigned int sink_count, large_every;
extern unsigned int fixed_bytes; /* not 0: all messages have this length, and no trace context */
extern struct topic_stream *stream;
extern uint64_t seed, published, published_bytes;

/* With a blocking subscriber on each host. */
void open_world(unsigned int hosts, uint64_t run);
/* Every subscriber must account for every message, and nothing may be left on the way. */
void close_world(void);
struct sink *add_sink(unsigned int host, unsigned int depth, unsigned int history);
void step(unsigned int steps);
bool try_publish(void);
/* False: it is still blocked after that many steps. */
bool publish_within(uint64_t count, unsigned int steps);
void publish(uint64_t count);
bool all_got_everything(void);
/* Between that host and the publisher's. */
void set_partition(unsigned int host, bool is_cut, bool is_mutual);

#endif
