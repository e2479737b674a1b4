/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Mean broadcast latency over three simulated zones, with random and with near neighbours. All times are virtual.
 * Usage: zones [HOSTS [SEEDS [MILLISECONDS]]], the last one way between zones.
 * It prints the milliseconds with random neighbours, without the search, and with it.
 */
#include "overlay/membership/state.h"
#include "overlay/simulator/simulator.h"

#include <stdio.h>

#define ZONES 3
#define ORIGINS 12
#define MESSAGES 10 /* of each origin; one more, which builds its tree, is not counted */

enum neighbour_choice { RANDOM, NO_SEARCH, SEARCH };

static struct weft_overlay_sim *sim;
static uint64_t zone_latency_ns; /* within a zone it is 50 to 150 us */
static double total_ms, deliveries;

static void check(int rc)
{
	if (rc < 0) {
		fprintf(stderr, "zones: %s\n", weft_last_error());
		exit(1);
	}
}

static void on_message(unsigned int host, const struct weft_overlay_message *message, void *user)
{
	uint64_t sent_ns;

	(void)host;
	(void)user;
	memcpy(&sent_ns, message->data, sizeof sent_ns);
	total_ms += sent_ns ? (double)(weft_overlay_sim_now(sim) - sent_ns) / 1e6 : 0;
	deliveries += sent_ns > 0;
}

static void separate_zones(unsigned int hosts)
{
	for (unsigned int i = 0; i < hosts; i++)
		for (unsigned int j = 0; j < i; j++)
			if (i % ZONES != j % ZONES)
				check(weft_overlay_sim_set_latency(sim, i, j, zone_latency_ns));
}

static void run(unsigned int hosts, uint64_t seed, enum neighbour_choice choice)
{
	struct weft_overlay_sim_opts opts;

	weft_overlay_sim_opts_init(&opts, sizeof opts);
	opts.hosts = hosts;
	opts.seed = seed;
	opts.on_message = on_message;
	check(weft_overlay_sim_open(&opts, &sim));
	/* A joiner gives up on members that answer slowly, so its choice is random only while all are equally near. */
	if (choice != RANDOM)
		separate_zones(hosts);
	for (unsigned int i = 0; i < hosts; i++) {
		check(weft_overlay_sim_start(sim, i, 0));
		sim->hosts[i].overlay.membership->opts.ignores_proximity = choice != SEARCH;
		check(weft_overlay_sim_join(sim, i, 0));
	}
	check(weft_overlay_sim_run(sim, 60 * OVERLAY_SECOND));
	separate_zones(hosts);
	for (unsigned int i = 0; i < ORIGINS * (MESSAGES + 1); i++) {
		uint64_t sent_ns = i < ORIGINS ? 0 : weft_overlay_sim_now(sim);

		check(weft_overlay_sim_broadcast(sim, i % ORIGINS, &sent_ns, sizeof sent_ns));
		check(weft_overlay_sim_run(sim, 50 * OVERLAY_MS));
	}
	check(weft_overlay_sim_run(sim, 2 * OVERLAY_SECOND));
	weft_overlay_sim_close(&sim);
}

static double mean_ms(unsigned int hosts, unsigned int seeds, enum neighbour_choice choice)
{
	total_ms = deliveries = 0;
	for (unsigned int seed = 1; seed <= seeds; seed++)
		run(hosts, seed, choice);
	WEFT_ASSERT((uint64_t)deliveries == (uint64_t)seeds * ORIGINS * MESSAGES * (hosts - 1));
	return total_ms / deliveries;
}

int main(int argc, char **argv)
{
	unsigned int hosts = argc > 1 ? (unsigned int)strtoul(argv[1], NULL, 10) : 96;
	unsigned int seeds = argc > 2 ? (unsigned int)strtoul(argv[2], NULL, 10) : 10;

	zone_latency_ns = (argc > 3 ? strtoul(argv[3], NULL, 10) : 5) * OVERLAY_MS;
	if (hosts < ORIGINS || !seeds || !zone_latency_ns) {
		fprintf(stderr, "usage: zones [HOSTS [SEEDS [MILLISECONDS]]], with at least %d hosts\n", ORIGINS);
		return 2;
	}
	for (enum neighbour_choice choice = RANDOM; choice <= SEARCH; choice++)
		printf("%f\n", mean_ms(hosts, seeds, choice));
	return 0;
}
