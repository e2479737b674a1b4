/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The simulated network and the replicas of these tests.
 */
#ifndef TESTS_CRDT_NETWORK_H
#define TESTS_CRDT_NETWORK_H

#include "crdt/replica.h"

#include <stdlib.h>
#include <weft/random.h>

#define HOSTS 5
#define IN_FLIGHT_MAX 4096
#define STEP_NS (10 * CRDT_MS)
#define DAY_NS (CRDT_RETENTION_NS / 7)

struct packet {
	unsigned int from, to;
	size_t len_bytes;
	char data[];
};

static struct crdt_replica replicas[HOSTS];
static struct {
	struct weft_random random;
	struct packet *packets[IN_FLIGHT_MAX];
	size_t count, sent_bytes;
	unsigned int side[HOSTS], fault_percent, conflicts_reported;
	uint64_t now_ns;
	int64_t skew_ns[HOSTS];
} net;

static unsigned int draw(size_t bound)
{
	return (unsigned int)weft_random_below(&net.random, bound);
}

/* Peer ids are indexes plus one, and the neighbours form a ring. */
static void send_packet(uint64_t to, const void *data, size_t len_bytes, void *user)
{
	unsigned int from = (unsigned int)((struct crdt_replica *)user - replicas);

	for (unsigned int i = 0; i < HOSTS && net.count < IN_FLIGHT_MAX; i++) {
		bool is_neighbour = (from + 1) % HOSTS == i || (i + 1) % HOSTS == from;
		struct packet *packet;

		if (i == from || !(to == CRDT_EVERYONE || to == i + 1 || (to == CRDT_NEIGHBOURS && is_neighbour)))
			continue;
		packet = malloc(sizeof *packet + len_bytes);
		if (!packet)
			abort();
		*packet = (struct packet){from, i, len_bytes};
		memcpy(packet->data, data, len_bytes);
		net.packets[net.count++] = packet;
		net.sent_bytes += len_bytes;
	}
}

static void count_conflict(const struct weft_state_item *item, void *user)
{
	(void)item;
	(void)user;
	net.conflicts_reported++;
}

static struct crdt_replica *at(unsigned int host)
{
	replicas[host].time = (struct crdt_time){net.now_ns, net.now_ns + 20000 * DAY_NS + (uint64_t)net.skew_ns[host]};
	return &replicas[host];
}

static void restart(unsigned int host)
{
	static const char *const names[HOSTS] = {"h0", "h1", "h2", "h3", "h4"};

	weft__crdt_store_fini(&replicas[host].store);
	memset(&replicas[host], 0, sizeof *replicas);
	replicas[host].id = weft_random_next(&net.random);
	replicas[host].host = names[host];
	replicas[host].send = send_packet;
	replicas[host].on_conflict = count_conflict;
	replicas[host].user = &replicas[host];
}

static void reset(uint64_t seed)
{
	while (net.count)
		free(net.packets[--net.count]);
	memset(&net, 0, sizeof net);
	weft_random_seed(&net.random, seed);
	for (unsigned int i = 0; i < HOSTS; i++)
		restart(i);
}

static void run(unsigned int steps)
{
	for (; steps; steps--, net.now_ns += STEP_NS) {
		for (unsigned int i = 0; i < HOSTS; i++)
			weft__crdt_tick(at(i));
		for (size_t turns = net.fault_percent ? draw(net.count + 1) : net.count; turns && net.count; turns--) {
			size_t i = draw(net.count);
			struct packet *packet = net.packets[i];

			if (net.side[packet->from] == net.side[packet->to] && draw(100) >= net.fault_percent)
				weft__crdt_receive(at(packet->to), packet->from + 1, packet->data, packet->len_bytes);
			if (draw(100) >= net.fault_percent) {
				net.packets[i] = net.packets[--net.count];
				free(packet);
			}
		}
	}
}

#endif
