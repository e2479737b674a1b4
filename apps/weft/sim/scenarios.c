/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The scenarios of `weft sim`.
 */
#include "sim/sim.h"

#include <string.h>

#define SEEDS 3
#define WARM_UP_NS (2 * SIM_SECOND_NS)
#define DRAIN_NS (5 * SIM_SECOND_NS)
#define CHURN_PERIOD_NS SIM_SECOND_NS

static void put_count(struct sim_run *run, const char *key, uint64_t count)
{
	json_object_set_new(run->results, key, json_integer((json_int_t)count));
}

static void put_ratio(struct sim_run *run, const char *key, double dividend, double divisor)
{
	json_object_set_new(run->results, key, divisor > 0 ? json_real(dividend / divisor) : json_null());
}

/* What was given up on has no time. */
static void put_time(struct sim_run *run, const char *key, uint64_t time_ns)
{
	put_ratio(run, key, (double)time_ns, run->failure ? 0 : (double)SIM_SECOND_NS);
}

static uint64_t await_agreement(struct sim_run *run)
{
	return sim_await(run, sim_agrees, "the hosts do not agree on who is alive after a minute");
}

static bool is_settled(struct sim_run *run)
{
	const char *first = NULL;
	bool settled = true;

	for (unsigned int i = 0; settled && i < run->settings.opts.hosts; i++) {
		const char *topology = weft_overlay_sim_topology(run->sim, i, &settled);

		first = first ? first : topology;
		settled &= strcmp(topology, first) == 0;
	}
	return settled;
}

static uint64_t await_topology(struct sim_run *run)
{
	return sim_await(run, is_settled, "the topology has not settled after a minute");
}

/* The chosen share of the hosts, at least one, as far as the origins leave any. */
static unsigned int victim_count(const struct sim_run *run)
{
	unsigned int hosts = run->settings.opts.hosts, count = hosts * run->settings.percent / 100;

	if (count > hosts - SIM_ORIGINS)
		return hosts - SIM_ORIGINS;
	return count ? count : 1;
}

static uint64_t sent_bytes(const struct sim_run *run, uint64_t *messages)
{
	uint64_t bytes = 0;

	*messages = 0;
	for (unsigned int i = 0; i < run->settings.opts.hosts; i++) {
		struct weft_overlay_stats stats;

		weft_overlay_sim_stats(run->sim, i, &stats, sizeof stats);
		bytes += stats.sent_bytes;
		*messages += stats.sent_messages;
	}
	return bytes;
}

static void measure_idle(struct sim_run *run)
{
	double host_seconds = (double)run->settings.duration_ns / SIM_SECOND_NS * run->settings.opts.hosts;
	uint64_t messages_before, messages, bytes_before = sent_bytes(run, &messages_before), bytes;

	run->has_traffic = false;
	sim_advance(run, run->settings.duration_ns);
	bytes = sent_bytes(run, &messages);
	put_ratio(run, "idle_host_bytes_per_second", (double)(bytes - bytes_before), host_seconds);
	put_ratio(run, "idle_host_messages_per_second", (double)(messages - messages_before), host_seconds);
}

static void mass_failure(struct sim_run *run)
{
	uint64_t broadcast_ns, start_ns;

	sim_advance(run, WARM_UP_NS);
	for (unsigned int i = 0; i < victim_count(run); i++) {
		unsigned int host = sim_pick(run, SIM_ORIGINS);

		weft_overlay_sim_kill(run->sim, host);
		run->hosts[host].is_disturbed = true;
	}
	run->event = "kill";
	run->first_awaited = run->broadcast_count;
	put_count(run, "killed", victim_count(run));
	start_ns = weft_overlay_sim_now(run->sim);
	broadcast_ns = sim_await(run, sim_gets_broadcasts, "the survivors get no broadcasts after a minute");
	put_time(run, "broadcasts_resumed_seconds", broadcast_ns);
	await_agreement(run);
	put_time(run, "deaths_known_seconds", weft_overlay_sim_now(run->sim) - start_ns);
}

static void partitions(struct sim_run *run)
{
	uint64_t period_ns = run->settings.duration_ns / run->settings.partitions, slowest_ns = 0;
	unsigned int hosts = run->settings.opts.hosts;

	for (unsigned int round = 0; round < run->settings.partitions && !run->failure; round++) {
		uint64_t healed_ns;

		sim_advance(run, period_ns / 4);
		for (unsigned int i = 0; i < victim_count(run); i++) {
			unsigned int host = sim_pick(run, SIM_ORIGINS);

			weft_overlay_sim_partition(run->sim, host, 1);
			run->hosts[host].is_minority = run->hosts[host].is_disturbed = true;
		}
		run->event = "partition";
		sim_advance(run, period_ns / 2);
		for (unsigned int i = 0; i < hosts; i++)
			weft_overlay_sim_partition(run->sim, i, 0);
		run->event = "heal";
		healed_ns = await_agreement(run);
		slowest_ns = healed_ns > slowest_ns ? healed_ns : slowest_ns;
		for (unsigned int i = 0; i < hosts; i++)
			run->hosts[i].is_minority = run->hosts[i].is_disturbed = false;
		if (healed_ns < period_ns / 4)
			sim_advance(run, period_ns / 4 - healed_ns);
	}
	put_time(run, "slowest_heal_seconds", slowest_ns);
}

/* Each second the hosts that were down come back, and others go: half gracefully, half killed. */
static void churn(struct sim_run *run)
{
	unsigned int hosts = run->settings.opts.hosts, stopped = 0;

	run->event = "churn";
	for (uint64_t done_ns = 0; done_ns < run->settings.duration_ns; done_ns += CHURN_PERIOD_NS) {
		for (unsigned int i = 0, host; i < victim_count(run) && (host = sim_pick(run, SIM_ORIGINS)) < hosts;
		     i++) {
			/* Messages avoid it from now on: the overlay may rightly refuse them for a while. */
			run->hosts[host].is_minority = run->hosts[host].is_disturbed = true;
			(stopped++ % 2 ? weft_overlay_sim_leave : weft_overlay_sim_kill)(run->sim, host);
		}
		sim_advance(run, CHURN_PERIOD_NS);
		for (unsigned int i = 0; i < hosts; i++) {
			run->hosts[i].is_minority = run->hosts[i].is_minority &&
						    !weft_overlay_sim_is_running(run->sim, i);
			if (!weft_overlay_sim_is_running(run->sim, i)) {
				memset(run->hosts[i].next_broadcast, 0, sizeof run->hosts[i].next_broadcast);
				sim_start_host(run, i, sim_pick(run, 0));
			}
		}
	}
	run->event = "end";
	put_count(run, "restarts", stopped);
	put_time(run, "converged_seconds", await_agreement(run));
}

static void switch_to(struct sim_run *run, const char *topology, const char *key)
{
	sim_advance(run, WARM_UP_NS);
	run->event = "switch";
	if (weft_overlay_sim_switch(run->sim, sim_pick(run, 0), topology) < 0)
		run->failure = "the switch was refused: name only hosts that exist, h0 and up";
	put_time(run, key, await_topology(run));
}

static void switch_and_back(struct sim_run *run)
{
	switch_to(run, run->settings.switch_to, "switch_seconds");
	switch_to(run, run->settings.opts.topology, "switch_back_seconds");
}

const struct sim_scenario *sim_scenario(const char *name)
{
	static const struct sim_scenario scenarios[] = {
		{"join", measure_idle, .duration_ns = 10 * SIM_SECOND_NS},
		{"failure", mass_failure, .percent = 80, .rate = 10},
		{"partition", partitions, .duration_ns = 600 * SIM_SECOND_NS, .percent = 30, .rate = 10},
		{"churn", churn, .duration_ns = 30 * SIM_SECOND_NS, .percent = 2, .rate = 10},
		{"switch", switch_and_back, .rate = 1000},
	};

	for (size_t i = 0; i < sizeof scenarios / sizeof *scenarios; i++)
		if (strcmp(name, scenarios[i].name) == 0)
			return &scenarios[i];
	return NULL;
}

static void put_traffic(struct sim_run *run)
{
	double expected = 0, delivered = 0;

	for (uint32_t i = 0; i < run->broadcast_count; i++) {
		const struct sim_broadcast *broadcast = &run->broadcasts[i];

		expected += broadcast->expected;
		/* A host that started just after it was sent may get it too. */
		delivered += broadcast->delivered < broadcast->expected ? broadcast->delivered : broadcast->expected;
	}
	put_count(run, "messages", run->offered);
	put_ratio(run, "messages_delivered_percent", 100.0 * (double)run->delivered, (double)run->offered);
	put_count(run, "broadcasts", run->broadcast_count);
	put_count(run, "broadcasts_refused", run->refused_broadcasts);
	put_ratio(run, "broadcasts_delivered_percent", 100 * delivered, expected);
	put_count(run, "reported_missed", run->missed);
	put_count(run, "repeated_or_reordered", run->misordered);
	if (run->misordered)
		run->failure = "messages were repeated or reordered";
}

void sim_perform(struct sim_run *run, const struct sim_scenario *scenario)
{
	for (unsigned int i = 0; i < run->settings.opts.hosts; i++)
		sim_start_host(run, i, i < SEEDS ? 0 : i % SEEDS);
	put_time(run, "formed_seconds", await_agreement(run));
	if (!run->failure)
		await_topology(run);
	if (run->failure)
		return;
	sim_advance(run, WARM_UP_NS);
	run->has_traffic = true;
	scenario->run(run);
	if (run->has_traffic) {
		run->has_traffic = false;
		sim_advance(run, DRAIN_NS);
		put_traffic(run);
	}
	put_count(run, "false_deaths", run->false_deaths);
}
