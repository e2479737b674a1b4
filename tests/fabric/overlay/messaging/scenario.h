/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A simulated cluster whose hosts send numbered messages. Each delivery is checked for its content, its order and the count
 * of messages missed before it.
 */
#ifndef SCENARIO_H
#define SCENARIO_H

#include <CUnit/Basic.h>
#include <weft/overlay_sim.h>

#define MS UINT64_C(1000000)
#define SENDERS_MAX 64 /* only the hosts below this send */
#define ALL (~0u)      /* as the target of a message: a broadcast */

/* What one host has received from the latest process of another. */
struct flow {
	uint64_t boot_id, first, next, delivered, missed;
};

struct host {
	struct flow broadcasts[SENDERS_MAX], messages[SENDERS_MAX];
	uint64_t sent_to[SENDERS_MAX], broadcast_count, undelivered;
};

extern struct scenario {
	struct weft_overlay_sim *sim;
	struct host *hosts;
	unsigned int host_count;
	uint64_t errors;
	unsigned int route_count, hops[WEFT_OVERLAY_HOPS_MAX];
	struct weft_overlay_route route; /* of the last ping; its hops are the hosts above */
} scenario;
extern uint64_t scenario_probe_interval_ns; /* for scenario_open; 0: the default */

/* Starts the first `running` of host_count hosts, and waits until they know each other. */
void scenario_open(unsigned int host_count, unsigned int running, const char *topology);
/* Fails the test if any delivery was wrong or any frame malformed. */
void scenario_close(void);
void scenario_start(unsigned int host, unsigned int seed);
void scenario_run(uint64_t duration_ns);
void scenario_cut(unsigned int a, unsigned int b);
/* "static:h0+h1,h1+h2,...", in a static buffer. */
const char *scenario_line(unsigned int host_count, bool is_ring);

/* Sends the next numbered message, of at least 8 bytes. */
int scenario_send(unsigned int from, unsigned int to, size_t len_bytes);
/* Sends until that fails or count are accepted, and returns how many were. */
unsigned int scenario_burst(unsigned int from, unsigned int to, size_t len_bytes, unsigned int count);
/* Sends count messages as fast as the window allows, and returns the time that took. */
uint64_t scenario_stream(unsigned int from, unsigned int to, size_t len_bytes, unsigned int count);
/* Returns the ping's status. */
int scenario_ping(unsigned int from, unsigned int to);

/* How many running hosts have received all broadcasts of origin, and missed none. */
unsigned int scenario_complete(unsigned int origin);
/* A counter of weft_overlay_stats, summed over the running hosts. */
#define SCENARIO_TOTAL(field) scenario_total(offsetof(struct weft_overlay_stats, field))
uint64_t scenario_total(size_t offset);

#endif
