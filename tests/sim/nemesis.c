/* SPDX-License-Identifier: Apache-2.0 */
/* What happens to a group: faults, and an operator without any caution. */
#include "world.h"

#include <string.h>

static uint64_t a_while(void)
{
	return below(chance(700) ? 150 * MS : 600 * MS);
}

static void mend(const struct event *event)
{
	if (event->number != world.tallies[TALLY_PARTITIONS])
		return;
	TRACE(NULL, "the network is whole");
	memset(world.cut, 0, sizeof(world.cut));
}

/* In place of the last partition. Of the links between the sides so many per mille are cut, each direction by itself. */
static void partition(unsigned int side, unsigned int per_mille)
{
	bool noticed = chance(400);

	COUNT(PARTITIONS);
	for (unsigned int from = 0; from < world.count; from++) {
		for (unsigned int to = 0; to < world.count; to++) {
			world.cut[from][to] = ((side >> from ^ side >> to) & 1) && chance(per_mille);
			if (!world.cut[from][to])
				continue;
			TRACE(&world.machines[from], "is CUT OFF from m%lu", world.machines[to].id);
			if (noticed)
				network_tell(&world.machines[to], &world.machines[from], false);
		}
	}
	after(2 * a_while(), (struct event){mend, .number = world.tallies[TALLY_PARTITIONS]});
}

static void isolate(struct machine *machine)
{
	partition(1u << (machine - world.machines), 1000);
}

static void split(struct machine *machine)
{
	partition(1u << (machine - world.machines) | 1u << below(world.count), 1000);
}

static void fray(struct machine *machine)
{
	partition(1u << (machine - world.machines) | below(1u << world.count), 500);
}

static void black_out(struct machine *machine)
{
	FOR_EACH_MACHINE(other)
		if (other == machine || chance(700))
			machine_crash(other);
}

static void stop(struct machine *machine)
{
	if (machine->stopped_until_ns > world.now_ns)
		return;
	machine->stopped_until_ns = world.now_ns + a_while();
	TRACE(machine, "is STOPPED until %lu", machine->stopped_until_ns / MS);
}

static void jump_clock(struct machine *machine)
{
	TRACE(machine, "sees its clock JUMP");
	machine->clock_offset_ns += 10 * a_while();
	machine_step(machine, (struct raft_event){.type = RAFT_TICK});
}

static void set_trouble(const struct event *event)
{
	TRACE(event->machine, "has trouble %lu", event->number);
	machine_step(event->machine, (struct raft_event){.type = RAFT_TROUBLE, .number = event->number});
}

static void stall_disk(struct machine *machine)
{
	uint64_t span_ns = a_while();

	machine->disk.stalled_until_ns = world.now_ns + span_ns;
	TRACE(machine, "has its disk STALL until %lu", machine->disk.stalled_until_ns / MS);
	if (chance(500)) {
		machine_after(machine, span_ns / 4, set_trouble, 1, NULL);
		machine_after(machine, span_ns, set_trouble, 0, NULL);
	}
}

static void cry_wolf(struct machine *machine)
{
	FOR_EACH_MACHINE(other)
		if (chance(700))
			network_tell(other, machine, false);
}

static void lull(struct machine *machine)
{
	(void)machine;
	if (chance(300))
		world.lull_until_ns = world.now_ns + below(500 * MS);
}

static void transfer(struct machine *machine)
{
	uint64_t id = chance(300) ? 0 : any_machine()->id;

	if (!machine_step(machine, (struct raft_event){.type = RAFT_TRANSFER, .peer = id}))
		TRACE(machine, "is told to hand over to %lu", id);
}

/* A member whose disk is lost, or 0. */
static uint64_t ghost_in(const struct raft_membership *membership)
{
	for (unsigned int i = 0; i < membership->count; i++)
		if (world.home[membership->members[i].id]->id != membership->members[i].id)
			return membership->members[i].id;
	return 0;
}

static void change_members(struct machine *machine)
{
	struct raft_member member = {.id = any_machine()->id};
	struct raft_event event = {.type = RAFT_SET_MEMBER, .member = &member, .peer = member.id};
	const struct raft_membership *membership;
	uint64_t ghost, voters;

	if (!machine->raft)
		return;
	membership = weft__raft_membership(machine->raft);
	ghost = ghost_in(membership);
	voters = voters_of(membership);
	if (__builtin_popcountll(voters) > world.weather.voters)
		member.voter = chance(voters >> member.id & 1 ? 150 : 500);
	else
		member.voter = chance(800);
	member.priority = chance(200) ? below(3) : 0;
	if (ghost || (!member.voter && chance(500)))
		event = (struct raft_event){.type = RAFT_REMOVE_MEMBER, .peer = ghost ?: member.id};
	if (!machine_step(machine, event))
		TRACE(machine, "is told to %s m%lu", event.member ? "set" : "remove", event.peer);
}

/* Only where a majority is left for certain: nothing is promised otherwise. */
static void lose_disk(struct machine *machine)
{
	const struct machine *leader = latest_leader();
	const struct raft_membership *membership;

	if (!leader || machine_status(leader).commit_index < machine_status(leader).last_index ||
	    world.last_id + 1 == IDS_MAX)
		return;
	membership = weft__raft_membership(leader->raft);
	if (ghost_in(membership) || __builtin_popcountll(voters_of(membership)) < 3)
		return;
	FOR_EACH_MACHINE(other)
		if (other->disk.issued.term > machine_status(leader).term)
			return;
	TRACE(machine, "LOSES ITS DISK");
	COUNT(WIPED);
	machine_install(machine);
	machine_boot(machine);
}

static void (*const faults[])(struct machine *machine) = {
	isolate,        split,          fray,           machine_crash, black_out,     stop,
	jump_clock,     stall_disk,     stall_disk,     cry_wolf,      lull,          transfer,
	change_members, change_members, change_members, lose_disk,     snapshot_take, snapshot_take,
};

static void strike(const struct event *event)
{
	unsigned int kind = below(sizeof(faults) / sizeof(*faults));
	struct machine *leader = latest_leader();

	if (world.healed)
		return;
	if (world.weather.faults >> kind & 1)
		faults[kind](leader && (faults[kind] == change_members || chance(400)) ? leader : any_machine());
	after(below(world.weather.fault_ns), *event);
}

void nemesis_start(void)
{
	after(0, (struct event){.happen = strike});
}

static void spring(const struct event *event)
{
	static void (*const blows[])(struct machine * machine) = {isolate, split, split, machine_crash, stall_disk};

	if (world.healed)
		return;
	if (chance(MAX(300, world.weather.haste)))
		change_members(event->machine);
	blows[below(sizeof(blows) / sizeof(*blows))](event->machine);
}

static void hasten(const struct event *event)
{
	change_members(event->machine);
}

/* Raft's hard cases need several leaders in a row to fail in their first moments, which chance alone seldom brings about. */
void nemesis_ambush(struct machine *machine)
{
	bool leads = machine_status(machine).state == RAFT_LEADER;

	if (leads && chance(world.weather.haste))
		machine_after(machine, 0, hasten, 0, NULL);
	if (chance(world.weather.ambushes / (leads ? 1 : 30)))
		machine_after(machine, below(3 * (world.weather.latency_ns + world.weather.sync_ns)), spring, 0, NULL);
}

void nemesis_heal(void)
{
	TRACE(NULL, "ALL FAULTS END");
	world.healed = true;
	world.weather = (struct weather){.latency_ns = MS, .sync_ns = MS, .think_ns = 20 * MS};
	memset(world.cut, 0, sizeof(world.cut));
	FOR_EACH_MACHINE(machine)
		machine_boot(machine);
}
