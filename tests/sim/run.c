/* SPDX-License-Identifier: Apache-2.0 */
/* A run: faults for a while, and then none, when the group has to come right by itself. */
#include "world.h"

#define FAULTS_NS (2500 * MS)
#define RECOVERY_NS (5000 * MS)
#define ONE_OF(...) ((const uint64_t[]){__VA_ARGS__}[below(sizeof((const uint64_t[]){__VA_ARGS__}) / sizeof(uint64_t))])

static void draw_weather(struct weather *weather)
{
	weather->loss = ONE_OF(0, 0, 10, 50, 200);
	weather->repeats = ONE_OF(0, 20, 200);
	weather->stragglers = ONE_OF(0, 10, 100);
	weather->crashes = ONE_OF(0, 3, 20);
	weather->ambushes = ONE_OF(0, 200, 700);
	weather->haste = ONE_OF(0, 0, 900);
	weather->laziness = ONE_OF(0, 50, 400);
	weather->snapshot_failures = ONE_OF(0, 50);
	weather->latency_ns = ONE_OF(100 * US, MS, 5 * MS);
	weather->sync_ns = ONE_OF(10 * US, MS, 4 * MS, 15 * MS);
	weather->fault_ns = ONE_OF(30 * MS, 80 * MS, 200 * MS);
	weather->think_ns = ONE_OF(10 * MS, 30 * MS, 100 * MS);
	weather->downtime_ns = ONE_OF(2 * MS, 50 * MS, 300 * MS);
	weather->voters = ONE_OF(1, 3, 4);
	weather->faults = weft_random_next(&world.random);
	weather->faults |= weft_random_next(&world.random);
}

/* Sizes are tiny, so that a few hundred commands meet every limit. */
static void draw_opts(struct raft_opts *opts)
{
	*opts = (struct raft_opts){.group = 1, .heartbeat_ns = 10 * MS, .election_ns = 50 * MS};
	opts->quiet_ns = ONE_OF(0, 100 * MS, 300 * MS);
	opts->batch_bytes = opts->bulk_bytes = ONE_OF(1, 200, 1000);
	opts->chunk_bytes = ONE_OF(200, 1000);
	opts->flight_bytes = opts->chunk_bytes * ONE_OF(1, 4, 32);
	opts->backlog_bytes = ONE_OF(1000, 100000);
	opts->retain_bytes = ONE_OF(0, 1000, 4000, 1000000);
	opts->recovery_bytes = ONE_OF(4000, 1000000);
}

static bool all_are_served(void)
{
	for (const struct client *client = world.clients; client < world.clients + CLIENTS; client++)
		if (MIN(client->wrote_ns, client->read_ns) <= FAULTS_NS)
			return false;
	return true;
}

static bool all_is_at_rest(void)
{
	const struct machine *leader = latest_leader();
	const struct raft_member *self;

	if (!leader || !(self = weft__raft_membership_find(weft__raft_membership(leader->raft), leader->id)))
		return false;
	FOR_EACH_MACHINE(machine) {
		const struct raft_member *member = weft__raft_membership_find(weft__raft_membership(leader->raft),
									      machine->id);
		struct raft_status status = machine_status(machine);

		if (!member)
			continue;
		if (status.leader != leader->id || machine->applied_index != machine_status(leader).last_index ||
		    status.quiet != (world.opts.quiet_ns > 0) || (member->voter && member->priority > self->priority))
			return false;
	}
	return true;
}

static void await(bool (*condition)(void), const char *failure)
{
	for (uint64_t end_ns = world.now_ns + RECOVERY_NS; !condition(); world_run(10 * MS))
		REQUIRE(world.now_ns < end_ns, "liveness: long after the last fault %s", failure);
}

static void run(void)
{
	if (!world.count)
		world.count = 1 + below(MACHINES_MAX);
	draw_weather(&world.weather);
	draw_opts(&world.opts);
	check_begin();
	FOR_EACH_MACHINE(machine)
		machine_install(machine);
	FOR_EACH_MACHINE(machine)
		machine_boot(machine);
	clients_start();
	nemesis_start();
	world_run(FAULTS_NS);

	nemesis_heal();
	await(all_are_served, "a client is still not served");
	world.lull_until_ns = world.now_ns + 2 * RECOVERY_NS;
	await(all_is_at_rest, "a member lags, the wrong one leads, or the group is not quiet");
	FOR_EACH_MACHINE(machine)
		check_state(machine);
	clients_check_history();
}

bool run_seed(uint64_t seed, unsigned int members, bool tracing)
{
	world = (struct world){.count = members, .tracing = tracing, .pulses = seed % 4 == 2};
	weft_random_seed(&world.random, seed);
	if (!setjmp(world.end))
		run();
	world_end();
	return !world.violation[0];
}
