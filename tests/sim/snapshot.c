/* SPDX-License-Identifier: Apache-2.0 */
/* Snapshots of the real state: saved in pieces while commands go on, stored as they come, and loaded. */
#include "world.h"

#include <string.h>
#include <weft/errors.h>

#define PIECE_MAX_BYTES 2048

static struct blob *blob_for(const struct raft_snapshot *snapshot)
{
	char membership[RAFT_MEMBERSHIP_MAX_BYTES];
	struct blob blob = {.index = snapshot->index, .term = snapshot->term};

	blob.membership_bytes = weft__raft_membership_encode(&snapshot->membership, membership);
	blob.membership = duplicate(membership, blob.membership_bytes);
	return duplicate(&blob, sizeof(blob));
}

static void extend(struct blob *blob, const void *data, size_t len_bytes)
{
	if (blob->len_bytes + len_bytes > blob->size_bytes) {
		blob->size_bytes = 2 * (blob->len_bytes + len_bytes);
		blob->data = memcpy(allocate(blob->size_bytes), blob->data ?: "", blob->len_bytes);
	}
	memcpy(blob->data + blob->len_bytes, data, len_bytes);
	blob->len_bytes += len_bytes;
}

void snapshot_describe(const struct blob *blob, struct raft_snapshot *out)
{
	out->index = blob->index;
	out->term = blob->term;
	out->len_bytes = blob->len_bytes;
	weft__raft_membership_decode(blob->membership, blob->membership_bytes, &out->membership);
}

static void stop_saving(struct machine *machine)
{
	if (machine->saving)
		weft__state_save_end(machine->state);
	machine->saving = false;
}

void snapshot_abandon(struct machine *machine)
{
	stop_saving(machine);
	machine->aside = NULL;
}

static void save_piece(const struct event *event)
{
	struct machine *machine = event->machine;
	struct raft_snapshot snapshot;
	char piece[PIECE_MAX_BYTES];
	size_t len_bytes;

	if (machine->aside != event->data)
		return;
	len_bytes = weft__state_save_next(machine->state, piece, 1 + below(sizeof(piece)));
	if (len_bytes) {
		extend(machine->aside, piece, len_bytes);
		machine_after(machine, disk_delay(&machine->disk), save_piece, 0, machine->aside);
		return;
	}
	stop_saving(machine);
	snapshot_describe(machine->aside, &snapshot);
	TRACE(machine, "has taken snapshot %lu@%lu of %lu bytes", snapshot.index, snapshot.term, snapshot.len_bytes);
	if (machine_step(machine, (struct raft_event){.type = RAFT_SNAPSHOT_TAKEN, .snapshot = &snapshot}))
		snapshot_abandon(machine);
	else
		COUNT(TAKEN);
}

void snapshot_take(struct machine *machine)
{
	struct raft_snapshot snapshot;

	if (!machine->raft || machine->aside || !machine->applied_index)
		return;
	weft__raft_applied(machine->raft, &snapshot);
	check_snapshot(machine, &snapshot);
	REQUIRE(!weft__state_save_begin(machine->state), "interface: %s", weft_last_error());
	machine->aside = blob_for(&snapshot);
	machine->saving = true;
	machine_after(machine, 0, save_piece, 0, machine->aside);
}

static void stored(const struct event *event)
{
	if (event->machine->aside != event->data)
		return;
	TRACE(event->machine, "has stored %lu bytes of a snapshot", event->number);
	machine_step(event->machine, (struct raft_event){.type = RAFT_SNAPSHOT_STORED, .number = event->number});
}

void snapshot_store(struct machine *machine, const struct raft_action *action)
{
	if (!action->offset_bytes) {
		snapshot_abandon(machine);
		machine->aside = blob_for(action->snapshot);
	}
	REQUIRE(machine->aside && !machine->saving && machine->aside->len_bytes == action->offset_bytes,
		"interface: m%lu stores a chunk out of order", machine->id);
	if (chance(world.weather.snapshot_failures)) {
		TRACE(machine, "cannot store the snapshot");
		COUNT(FAILED);
		snapshot_abandon(machine);
		machine_step(machine, (struct raft_event){.type = RAFT_SNAPSHOT_FAILED});
		return;
	}
	extend(machine->aside, action->data, action->len_bytes);
	machine_after(machine, disk_delay(&machine->disk), stored, machine->aside->len_bytes, machine->aside);
}

/* Without one, the state is empty. */
void snapshot_load(struct machine *machine, const struct blob *blob)
{
	snapshot_abandon(machine);
	weft__state_close(&machine->state);
	REQUIRE(!weft__state_open(&(struct state_opts){0}, &machine->state), "interface: %s", weft_last_error());
	machine->applied_index = blob ? blob->index : 0;
	if (!blob)
		return;
	TRACE(machine, "loads snapshot %lu@%lu", blob->index, blob->term);
	REQUIRE(!weft__state_load(machine->state, blob->data, blob->len_bytes) &&
			!weft__state_load_end(machine->state, 0),
		"state machine safety: m%lu cannot load a snapshot: %s", machine->id, weft_last_error());
	check_state(machine);
}
