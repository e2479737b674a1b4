/* SPDX-License-Identifier: Apache-2.0 */
#include "request_sim.h"

#include "suite.h"

#include <CUnit/CUnit.h>

struct topic_subscription requests[SIM_HOSTS_MAX], inbox;
struct topic_stream *publishers[SIM_HOSTS_MAX];
unsigned int served, replies, reports;

void publish(unsigned int host)
{
	CU_ASSERT(weft__topic_publish(SESSION(host), publishers[host], "x", 1, NULL) == 0);
}

void run_for(uint64_t duration_ns)
{
	const struct weft_topic_message *message;

	for (uint64_t end_ns = sim.now_ns + duration_ns; sim.now_ns < end_ns; sim_step()) {
		for (unsigned int host = 1; host < sim.host_count; host++)
			while ((message = weft__topic_take(SESSION(host), &requests[host]))) {
				served += !message->missed;
				publish(host);
			}
		while (*inbox.pattern && (message = weft__topic_take(CLIENT, &inbox))) {
			replies += !message->missed;
			reports += message->missed != 0;
		}
	}
}

void open_with_options(unsigned int hosts, unsigned int depth, uint8_t flags, uint64_t block_limit_ns)
{
	served = replies = reports = 0;
	sim_open(hosts, "hyparview", TOPIC_GRACE_NS, suite_seed());
	for (unsigned int host = 0; host < hosts; host++) {
		requests[host] = (struct topic_subscription){.pattern = "request", .depth = depth};
		CU_ASSERT_FATAL(!host || weft__topic_subscribe(SESSION(host), &requests[host]));
		CU_ASSERT_FATAL(
			!weft__topic_publisher_open(SESSION(host), host ? "reply" : "request", &publishers[host]));
	}
	publishers[0]->flags |= flags;
	publishers[0]->block_limit_ns = block_limit_ns;
	run_for(5000 * SIM_MS);
}

void open_cluster(unsigned int hosts, unsigned int depth)
{
	open_with_options(hosts, depth, 0, 0);
}

void subscribe(void)
{
	inbox = (struct topic_subscription){.pattern = "reply"};
	CU_ASSERT_FATAL(weft__topic_subscribe(CLIENT, &inbox));
	weft__topic_poll(CLIENT);
}

void unsubscribe(void)
{
	weft__topic_unsubscribe(CLIENT, &inbox);
	*inbox.pattern = '\0';
	weft__topic_poll(CLIENT);
}

void close_cluster(void)
{
	unsubscribe();
	for (unsigned int host = 1; host < sim.host_count; host++)
		weft__topic_unsubscribe(SESSION(host), &requests[host]);
	sim_close();
}

void request_with_delay(enum sim_hop hop)
{
	sim.delays_interest = hop;
	subscribe();
	publish(0);
	run_for(SHORT_NS);
}
