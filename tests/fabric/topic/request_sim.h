/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests and replies on a simulated cluster (cluster_sim.h). Host 0 is the client, and all other hosts are servers. Their
 * publishers are older than the client's subscription, so nothing else repairs a loss.
 */
#ifndef REQUEST_SIM_H
#define REQUEST_SIM_H

#include "cluster_sim.h"
#include "topic/barrier.h"

#define CLIENT (&sim.hosts[0].session)
#define SESSION(host) (&sim.hosts[host].session)
#define SHORT_NS (TOPIC_BARRIER_NS / 3)

extern struct topic_subscription requests[SIM_HOSTS_MAX], inbox;
extern struct topic_stream *publishers[SIM_HOSTS_MAX];
extern unsigned int served, replies, reports;

void publish(unsigned int host);
void run_for(uint64_t duration_ns);
void open_with_options(unsigned int hosts, unsigned int depth, uint8_t flags, uint64_t block_limit_ns);
void open_cluster(unsigned int hosts, unsigned int depth);
void subscribe(void);
void unsubscribe(void);
void close_cluster(void);
void request_with_delay(enum sim_hop hop);

#endif
