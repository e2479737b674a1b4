/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The five properties of figure 3.2 of the dissertation, and two that show a mistake without waiting for the crash that would
 * make it matter: what a message promises is on the disk, and what is committed would outlast a loss of power everywhere.
 */
#include "world.h"

#include <string.h>
#include <weft/crc32c.h>
#include <weft/hash.h>

/* The entries that any log has ever had at one index. */
struct sighting {
	struct sighting *next;
	struct print print;
};

static uint64_t leaders[TERM_MAX];
static struct sighting *sightings[INDEX_MAX];
static struct print committed[INDEX_MAX];
static struct {
	uint64_t term; /* by which it was committed */
	uint64_t result, state;
} outcomes[INDEX_MAX];
static uint64_t commit_index, applied_index;

void check_begin(void)
{
	memset(leaders, 0, sizeof(leaders));
	memset(sightings, 0, sizeof(sightings));
	commit_index = applied_index = 0;
}

const struct print *committed_log(void)
{
	return committed;
}

uint64_t voters_of(const struct raft_membership *membership)
{
	uint64_t voters = 0;

	for (unsigned int i = 0; i < membership->count; i++)
		voters |= (uint64_t)membership->members[i].voter << membership->members[i].id;
	return voters;
}

struct print print_of(const struct print *previous, const struct raft_entry *entry)
{
	uint64_t chain = weft_hash_u64(previous->chain) +
			 weft_crc32c(0, entry, weft__raft_entry_size(entry->len_bytes));
	static struct raft_membership membership;

	if (entry->type != RAFT_ENTRY_MEMBERSHIP)
		return (struct print){entry->term, chain, previous->voters};
	weft__raft_membership_decode(entry + 1, entry->len_bytes, &membership);
	return (struct print){entry->term, chain, voters_of(&membership)};
}

static bool has(const struct image *image, const struct print *log, uint64_t index)
{
	return index <= image->last_index && image->log[index].chain == log[index].chain;
}

void check_step(const struct machine *machine)
{
	struct raft_status status = machine_status(machine);

	REQUIRE(status.term < TERM_MAX && status.last_index < INDEX_MAX, "limits: too many terms or entries");
	if (status.state != RAFT_LEADER || leaders[status.term] == machine->life)
		return;
	REQUIRE(!leaders[status.term], "election safety: m%lu is the second leader of term %lu", machine->id,
		status.term);
	leaders[status.term] = machine->life;
	COUNT(LEADERS);
}

static void check_match(const struct machine *machine, uint64_t index, struct print print)
{
	const struct sighting *seen = sightings[index];

	while (seen && seen->print.term != print.term)
		seen = seen->next;
	if (!seen)
		seen = sightings[index] = duplicate(&(struct sighting){sightings[index], print}, sizeof(*seen));
	REQUIRE(seen->print.chain == print.chain, "log matching: m%lu has %lu@%lu in another log than others",
		machine->id, index, print.term);
}

void check_write(const struct machine *machine, const struct raft_write *write)
{
	const struct image *image = &machine->disk.issued;
	const struct raft_entry *entry = write->entries.data;
	uint64_t first = write->entries.count ? write->entries.first_index : image->last_index + 1;
	struct print print;

	REQUIRE(first <= image->last_index + 1, "log matching: m%lu leaves a gap before %lu", machine->id, first);
	REQUIRE(leaders[write->term] != machine->life || (first > image->last_index && !write->drops_log),
		"leader append-only: m%lu replaces its entries from %lu on", machine->id, first);
	REQUIRE(write->term > image->term ||
			(write->term == image->term && (!image->voted_for || image->voted_for == write->voted_for)),
		"promises: m%lu takes back its vote of term %lu", machine->id, image->term);
	print = image->log[first - 1];
	for (uint32_t i = 0; i < write->entries.count; i++, entry = weft__raft_entry_next(entry)) {
		print = print_of(&print, entry);
		check_match(machine, first + i, print);
	}
}

void check_send(const struct machine *machine, const struct raft_head *head)
{
	const struct image *disk = &machine->disk.durable;

	if (head->type == RAFT_MSG_VOTE || head->type == RAFT_MSG_VOTE_GRANT)
		REQUIRE(disk->term == head->term &&
				disk->voted_for == (head->type == RAFT_MSG_VOTE ? head->from : head->to),
			"promises: the vote of m%lu in term %lu is not on its disk", machine->id, head->term);
	if (head->type == RAFT_MSG_APPEND_REPLY && !(head->flags & RAFT_FLAG_REJECT) && head->index)
		REQUIRE(disk->term == head->term && has(disk, machine->disk.issued.log, head->index),
			"promises: m%lu acknowledges %lu in term %lu, which is not on its disk", machine->id,
			head->index, head->term);
}

static bool could_be_elected(const struct image *candidate)
{
	const struct print *last = &candidate->log[candidate->last_index];
	int votes = 0;

	FOR_EACH_MACHINE(voter) {
		const struct image *disk = &voter->disk.durable;
		uint64_t term = disk->log[disk->last_index].term;

		if (last->voters >> voter->id & 1)
			votes += term == last->term ? disk->last_index <= candidate->last_index : term < last->term;
	}
	return votes > __builtin_popcountll(last->voters) / 2;
}

static void note_commit(const struct machine *machine, const struct raft_status *status)
{
	while (commit_index < status->commit_index) {
		commit_index++;
		committed[commit_index] = machine->disk.issued.log[commit_index];
		outcomes[commit_index].term = status->term;
		if (commit_index > 1 && committed[commit_index].voters != committed[commit_index - 1].voters)
			COUNT(CHANGES);
	}
	if (status->state == RAFT_LEADER && status->durable_index < commit_index)
		COUNT(COMMITS_AHEAD);
	FOR_EACH_MACHINE(other)
		REQUIRE(has(&other->disk.durable, committed, commit_index) || !could_be_elected(&other->disk.durable),
			"durability: m%lu commits %lu, and m%lu could be elected without it", machine->id, commit_index,
			other->id);
}

/* Whenever its writes have been taken, so that they show its log. */
void check_log(const struct machine *machine)
{
	const struct image *image = &machine->disk.issued;
	struct raft_status status = machine_status(machine);
	uint64_t index = commit_index;

	REQUIRE(status.last_index == image->last_index && status.term == image->term,
		"recovery: m%lu has another log or term than it has written", machine->id);
	REQUIRE(voters_of(weft__raft_membership(machine->raft)) == image->log[image->last_index].voters,
		"membership: m%lu counts other voters than its log has", machine->id);
	REQUIRE(status.commit_index <= image->last_index &&
			has(image, committed, MIN(status.commit_index, commit_index)),
		"state machine safety: m%lu commits another log up to %lu than others", machine->id,
		status.commit_index);
	if (status.commit_index > commit_index)
		note_commit(machine, &status);
	if (status.state != RAFT_LEADER)
		return;
	while (index && outcomes[index].term > status.term)
		index--;
	REQUIRE(has(image, committed, index), "leader completeness: m%lu leads term %lu without entry %lu", machine->id,
		status.term, index);
}

void check_applied(const struct machine *machine, const struct raft_entry *entry, const struct state_result *result)
{
	uint64_t index = machine->applied_index, hash = weft_hash_bytes(result->data, result->len_bytes);

	/* Its earlier life may have ended between writing that this is committed and showing it. */
	if (index > commit_index)
		note_commit(machine, &(struct raft_status){.term = machine->disk.issued.term, .commit_index = index});
	REQUIRE(print_of(&committed[index - 1], entry).chain == committed[index].chain,
		"state machine safety: m%lu applies another entry %lu than others", machine->id, index);
	if (index > applied_index) {
		applied_index = index;
		outcomes[index].result = hash;
		outcomes[index].state = clients_digest(machine->state);
	}
	REQUIRE(outcomes[index].result == hash, "state machine safety: entry %lu has another result on m%lu", index,
		machine->id);
}

void check_snapshot(const struct machine *machine, const struct raft_snapshot *snapshot)
{
	REQUIRE(snapshot->index <= applied_index && snapshot->term == committed[snapshot->index].term &&
			voters_of(&snapshot->membership) == committed[snapshot->index].voters,
		"state machine safety: snapshot %lu of m%lu is not of the committed log", snapshot->index, machine->id);
}

void check_state(const struct machine *machine)
{
	REQUIRE(!machine->applied_index || clients_digest(machine->state) == outcomes[machine->applied_index].state,
		"state machine safety: m%lu has another state at %lu than others", machine->id, machine->applied_index);
}
