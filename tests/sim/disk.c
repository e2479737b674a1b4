/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A disk under a write-ahead log. Until a sync its writes reach the platter in any order, in part or not at all; recovery keeps
 * those before the first that is not whole, as storage/storage.h promises.
 */
#include "world.h"

#include <string.h>

void disk_format(struct disk *disk)
{
	*disk = (struct disk){.unsynced = &disk->first, .end = &disk->first};
	disk->issued.log = allocate(INDEX_MAX * sizeof(struct print));
	disk->durable.log = allocate(INDEX_MAX * sizeof(struct print));
	disk->issued.log[0] = disk->durable.log[0] = (struct print){0};
}

static void imprint(struct image *image, const struct record *record)
{
	const struct raft_write *write = &record->write;
	const struct raft_entry *entry = write->entries.data;

	image->term = write->term;
	image->voted_for = write->voted_for;
	if (write->snapshot_index)
		image->snapshot = record->snapshot;
	if (write->drops_log) {
		image->last_index = write->snapshot_index;
		memcpy(image->log, committed_log(), (image->last_index + 1) * sizeof(*image->log));
	}
	for (uint32_t i = 0; i < write->entries.count; i++, entry = weft__raft_entry_next(entry)) {
		image->last_index = write->entries.first_index + i;
		image->log[image->last_index] = print_of(&image->log[image->last_index - 1], entry);
	}
}

static void settle_one(struct disk *disk)
{
	imprint(&disk->durable, *disk->unsynced);
	disk->unsynced = &(*disk->unsynced)->next;
}

uint64_t disk_delay(const struct disk *disk)
{
	return MAX(disk->stalled_until_ns, world.now_ns) - world.now_ns + below(world.weather.sync_ns);
}

static void synced(const struct event *event);

/* Of the writes that there are now, or of the first few. */
static void begin_sync(struct machine *machine)
{
	const struct record *last = *machine->disk.unsynced;

	machine->disk.syncing = last;
	if (!last)
		return;
	while (last->next && chance(950))
		last = last->next;
	machine_after(machine, disk_delay(&machine->disk), synced, last->write.number, NULL);
}

static void synced(const struct event *event)
{
	struct machine *machine = event->machine;

	while (*machine->disk.unsynced && (*machine->disk.unsynced)->write.number <= event->number)
		settle_one(&machine->disk);
	TRACE(machine, "has synced #%lu", event->number);
	begin_sync(machine);
	machine_step(machine, (struct raft_event){.type = RAFT_WRITTEN, .number = event->number});
}

static void count_truncation(const struct disk *disk, const struct raft_entries *entries)
{
	if (!entries->count || entries->first_index > disk->issued.last_index)
		return;
	COUNT(TRUNCATIONS);
	if (disk->durable.last_index < disk->issued.last_index)
		COUNT(TRUNCATIONS_IN_FLIGHT);
	if (disk->issued.log[entries->first_index - 1].voters != disk->issued.log[disk->issued.last_index].voters)
		COUNT(CHANGES_UNDONE);
}

void disk_write(struct machine *machine, const struct raft_write *write)
{
	struct record *record = allocate(sizeof(*record));
	struct disk *disk = &machine->disk;

	trace_write(machine, write);
	check_write(machine, write);
	count_truncation(disk, &write->entries);
	*record = (struct record){.write = *write};
	record->write.entries.data = duplicate(write->entries.data, write->entries.len_bytes);
	if (write->snapshot_index) {
		REQUIRE(machine->aside && machine->aside->index == write->snapshot_index && !machine->saving,
			"interface: m%lu names a snapshot that is not there", machine->id);
		record->snapshot = machine->aside;
		machine->aside = NULL;
	}
	*disk->end = record;
	disk->end = &record->next;
	imprint(&disk->issued, record);
	if (!disk->syncing)
		begin_sync(machine);
}

void disk_lose_power(struct machine *machine)
{
	struct disk *disk = &machine->disk;
	struct print *log = disk->issued.log;
	unsigned int luck = below(1000);

	for (const struct record *record = *disk->unsynced; record; record = record->next) {
		if (!chance(luck)) {
			bool torn = chance(500);

			TRACE(machine, "#%lu is %s", record->write.number, torn ? "torn" : "lost");
			world.tallies[torn ? TALLY_TORN : TALLY_LOST]++;
		} else if (record == *disk->unsynced) {
			settle_one(disk);
		} else {
			COUNT(REORDERED);
		}
	}
	disk->end = disk->unsynced;
	*disk->end = NULL;
	disk->syncing = false;
	disk->issued = disk->durable;
	disk->issued.log = memcpy(log, disk->durable.log, (disk->durable.last_index + 1) * sizeof(*log));
}

/* Segments that the snapshot covers may be gone, or not yet. */
const struct record *disk_replay_from(const struct disk *disk)
{
	const struct record *from = disk->first;

	for (const struct record *record = from; record; record = record->next)
		if (record->write.drops_log)
			from = record;
	while (disk->durable.snapshot && from->next && chance(990) &&
	       from->write.entries.first_index + from->write.entries.count <= disk->durable.snapshot->index + 1)
		from = from->next;
	return from;
}
