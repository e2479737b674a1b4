/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs one case on the simulated rack, and prints its result as JSON. rack.h explains the arguments.
 * Usage: rack_probe WORKLOAD in|out|all|spine PEERS GBITS RTT_US MTU SIZE BUFFER_KIB ECN_KIB LOSS_PPM SEED
 *                   [DRIVER SPRAY_US STALL_US SPAN_US [SIZES_FILE]]
 */
#include "rack.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/assert.h>

static const struct rack_workload *const workloads[] = {&rack_channel, &rack_placed,    &rack_replies, &rack_topic,
							&rack_cache,   &rack_mpi,       &rack_urgent,  &rack_requests,
							&rack_gather,  &rack_heavy_tail};
static const char *const patterns[] = {
	[RACK_FAN_IN] = "in", [RACK_FAN_OUT] = "out", [RACK_ALL_TO_ALL] = "all", [RACK_ACROSS_SPINE] = "spine"};

/* The nodes close with messages in flight, and warn of that. */
static void log_until_over(enum weft_log_level level, const char *component, const char *line, void *user)
{
	(void)level, (void)user;
	if (!rack.is_over)
		(void)fprintf(stderr, "%s: %s\n", component, line);
}

int main(int argc, char **argv)
{
	struct rack_case c = {.driver = argc > 12 ? argv[12] : "dpdk", .sizes_file = argc > 16 ? argv[16] : NULL};
	unsigned int *numbers[] = {&c.peers, &c.gbits,      &c.rtt_us,  &c.mtu,
				   &c.size,  &c.buffer_kib, &c.ecn_kib, &c.loss_ppm};
	unsigned int *optional[] = {&c.spray_us, &c.stall_us, &c.span_us};
	struct rack_result result;

	WEFT_ASSERT(argc == 12 || argc == 16 || argc == 17);
	for (size_t i = 0; i < sizeof workloads / sizeof(void *); i++)
		if (strcmp(argv[1], workloads[i]->name) == 0)
			c.workload = workloads[i];
	WEFT_ASSERT(c.workload);
	for (; strcmp(argv[2], patterns[c.pattern]) != 0; c.pattern++)
		WEFT_ASSERT(c.pattern < RACK_ACROSS_SPINE);
	for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++)
		*numbers[i] = (unsigned int)strtoul(argv[3 + i], NULL, 0);
	for (size_t i = 0; argc > 12 && i < sizeof optional / sizeof *optional; i++)
		*optional[i] = (unsigned int)strtoul(argv[13 + i], NULL, 0);
	weft_log_set_sink(log_until_over, WEFT_LOG_WARN, NULL);
	result = rack_run(&c, strtoull(argv[11], NULL, 0));
	printf("{\"gbits\": %.2f, \"slowest\": %.2f, \"wrong\": %" PRIu64 ", \"refused\": %" PRIu64
	       ", \"dropped\": %" PRIu64 ", \"retransmitted\": %" PRIu64 ", \"queue_bytes\": %" PRIu64
	       ", \"mean\": %.1f, \"p99\": %.1f}\n",
	       result.gbits, result.slowest, result.wrong, result.refused, result.dropped, result.retransmitted,
	       result.queue_bytes, result.mean, result.p99);
	return 0;
}
