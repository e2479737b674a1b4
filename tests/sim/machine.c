/* SPDX-License-Identifier: Apache-2.0 */
/* A runner that takes every liberty that raft/raft.h gives it, and may lose its power at any point. */
#include "world.h"

#include <weft/errors.h>

#define FOUNDER 1

static uint64_t clock_of(const struct machine *machine)
{
	return machine->clock_offset_ns + world.now_ns * machine->clock_rate / 1024;
}

struct raft_status machine_status(const struct machine *machine)
{
	struct raft_status status = {0};

	if (machine->raft)
		weft__raft_status(machine->raft, &status);
	return status;
}

struct machine *any_machine(void)
{
	return &world.machines[below(world.count)];
}

struct machine *latest_leader(void)
{
	struct machine *leader = NULL;

	FOR_EACH_MACHINE(machine) {
		struct raft_status status = machine_status(machine);

		if (status.state == RAFT_LEADER && (!leader || status.term > machine_status(leader).term))
			leader = machine;
	}
	return leader;
}

void machine_after(struct machine *machine, uint64_t delay_ns, event_fn *happen, uint64_t number, void *data)
{
	after(delay_ns, (struct event){happen, machine, machine->life, number, data});
}

static void pulse(struct machine *machine)
{
	struct raft_action action;

	for (unsigned int cursor = 0; weft__raft_next_pulse(machine->raft, &cursor, &action);)
		network_send(machine, &action);
}

static void apply(struct machine *machine, const struct raft_entries *entries)
{
	const struct raft_entry *entry = entries->data;
	uint32_t left = entries->count > 1 && chance(300) ? (uint32_t)below(entries->count) : 0;

	TRACE(machine, "applies %u from %lu", entries->count - left, entries->first_index);
	REQUIRE(entries->first_index == machine->applied_index + 1, "state machine safety: m%lu applies %lu after %lu",
		machine->id, entries->first_index, machine->applied_index);
	for (uint32_t i = 0; i < entries->count - left; i++, entry = weft__raft_entry_next(entry)) {
		struct state_result result = {"", 0};

		machine->applied_index++;
		if (entry->type == RAFT_ENTRY_COMMAND) {
			REQUIRE(!weft__state_apply(machine->state, machine->applied_index, entry + 1, entry->len_bytes,
						   clock_of(machine), &result),
				"interface: %s", weft_last_error());
			clients_applied(machine, entry, &result);
		}
		check_applied(machine, entry, &result);
	}
	if (world.pulses && chance(100))
		pulse(machine);
	if (left)
		weft__raft_put_back(machine->raft, left);
}

static void carry_out(struct machine *machine, const struct raft_action *action)
{
	switch (action->type) {
	case RAFT_SEND:
	case RAFT_SEND_CHUNK:
		network_send(machine, action);
		break;
	case RAFT_WRITE:
		disk_write(machine, &action->write);
		break;
	case RAFT_APPLY:
		check_log(machine);
		apply(machine, &action->entries);
		break;
	case RAFT_READABLE:
		clients_readable(machine, action->number);
		break;
	case RAFT_TAKE_SNAPSHOT:
		snapshot_take(machine);
		break;
	case RAFT_STORE_CHUNK:
		snapshot_store(machine, action);
		break;
	case RAFT_INSTALL:
		COUNT(INSTALLED);
		check_snapshot(machine, action->snapshot);
		snapshot_load(machine, machine->disk.issued.snapshot);
		break;
	case RAFT_DISCARD:
		COUNT(DISCARDED);
		snapshot_abandon(machine);
		break;
	case RAFT_CHANGED:
		trace_status(machine);
		nemesis_ambush(machine);
		break;
	}
}

static void tick(const struct event *event)
{
	if (event->number != event->machine->tick_ns)
		return;
	event->machine->tick_ns = UINT64_MAX;
	machine_step(event->machine, (struct raft_event){.type = RAFT_TICK});
}

static void set_timer(struct machine *machine)
{
	uint64_t now_ns = clock_of(machine), deadline_ns = MAX(weft__raft_deadline(machine->raft), now_ns);
	uint64_t delay_ns = (deadline_ns - now_ns) * 1024 / machine->clock_rate + US;

	if (world.now_ns + delay_ns + US >= machine->tick_ns)
		return;
	machine->tick_ns = world.now_ns + delay_ns;
	machine_after(machine, delay_ns, tick, machine->tick_ns, NULL);
}

static void turn_soon(struct machine *machine);

/* Actions other than these are rare, and would otherwise hardly ever be hit. */
static bool crashes_at(const struct raft_action *action)
{
	bool common = action->type == RAFT_SEND || action->type == RAFT_APPLY || action->write.entries.count;

	return chance(world.weather.crashes) && (!common || chance(100));
}

static void turn(const struct event *event)
{
	struct machine *machine = event->machine;
	struct raft_action action;

	machine->turn_due = false;
	while (weft__raft_next(machine->raft, &action)) {
		if (crashes_at(&action)) {
			COUNT(CRASHES_AMID);
			machine_crash(machine);
			return;
		}
		carry_out(machine, &action);
		if (chance(world.weather.laziness)) {
			turn_soon(machine);
			return;
		}
	}
	check_log(machine);
	set_timer(machine);
}

static void turn_soon(struct machine *machine)
{
	if (!machine->turn_due)
		machine_after(machine, chance(world.weather.laziness) ? below(MS) : 0, turn, 0, NULL);
	machine->turn_due = true;
}

int machine_step(struct machine *machine, struct raft_event event)
{
	struct raft_status status;
	int rc;

	if (!machine->raft || machine->stopped_until_ns > world.now_ns)
		return -WEFT_EUNREACHABLE;
	COUNT(STEPS);
	rc = weft__raft_step(machine->raft, &event, clock_of(machine));
	check_step(machine);
	REQUIRE(rc != -WEFT_EPROTO && rc != -WEFT_ECONFLICT, "interface: m%lu refuses an honest message", machine->id);
	status = machine_status(machine);
	if (status.state == RAFT_LEADER && status.quiet && !machine->was_quiet && !world.healed)
		COUNT(QUIET);
	machine->was_quiet = status.quiet;
	turn_soon(machine);
	return rc;
}

static void restore(struct machine *machine)
{
	const struct blob *blob = machine->disk.durable.snapshot;
	struct raft_opts opts = world.opts;
	struct raft_snapshot snapshot;
	struct raft_action action;

	opts.id = machine->id;
	opts.seed = weft_random_next(&world.random);
	if (blob)
		snapshot_describe(blob, &snapshot);
	snapshot_load(machine, blob);
	REQUIRE(!weft__raft_open(&opts, blob ? &snapshot : NULL, &machine->raft), "interface: %s", weft_last_error());
	for (const struct record *record = disk_replay_from(&machine->disk); record; record = record->next) {
		REQUIRE(!weft__raft_restore(machine->raft, &record->write), "recovery: %s", weft_last_error());
		while (chance(300) && weft__raft_next(machine->raft, &action))
			apply(machine, &action.entries);
	}
}

void machine_boot(struct machine *machine)
{
	bool founds = machine->id == FOUNDER && !machine->disk.durable.last_index;
	struct raft_membership founders;

	if (machine->raft)
		return;
	TRACE(machine, "boots");
	machine->life = ++world.lives;
	machine->tick_ns = UINT64_MAX;
	machine->reads = machine->stopped_until_ns = 0;
	machine->turn_due = false;
	machine->clock_offset_ns = below(1000 * MS);
	restore(machine);
	for (founders.count = 0; founders.count < world.count; founders.count++)
		founders.members[founders.count] = (struct raft_member){.id = FOUNDER + founders.count, .voter = true};
	REQUIRE(!weft__raft_start(machine->raft, founds ? &founders : NULL, clock_of(machine)), "interface: %s",
		weft_last_error());
	turn_soon(machine);
	FOR_EACH_MACHINE(other)
		network_tell(other, machine, true);
}

void machine_halt(struct machine *machine)
{
	snapshot_abandon(machine);
	weft__raft_close(&machine->raft);
	weft__state_close(&machine->state);
	machine->life = ++world.lives;
}

static void reboot(const struct event *event)
{
	machine_boot(event->machine);
}

void machine_crash(struct machine *machine)
{
	bool noticed = chance(500);

	if (!machine->raft)
		return;
	TRACE(machine, "CRASHES");
	COUNT(CRASHES);
	machine_halt(machine);
	disk_lose_power(machine);
	machine_after(machine, below(world.weather.downtime_ns), reboot, 0, NULL);
	FOR_EACH_MACHINE(other)
		if (noticed)
			network_tell(other, machine, false);
}

void machine_install(struct machine *machine)
{
	machine_halt(machine);
	machine->id = ++world.last_id;
	machine->clock_rate = chance(300) ? 768 + below(512) : 1024;
	world.home[machine->id] = machine;
	disk_format(&machine->disk);
}
