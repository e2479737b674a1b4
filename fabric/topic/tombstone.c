/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a session remembers of the streams that it has freed. A publisher offers its messages again whenever an acknowledgement or
 * a weftd is lost, and only the subscriber's session can tell that they are duplicates.
 *
 * Nothing says when a publisher has stopped for good, so tombstones are kept in two generations, and the older one is dropped once
 * it is both outnumbered and old. The session remembers how far back it has forgotten. An unknown stream from before that time is
 * in doubt: its messages so far are not delivered, and both ends are told that they may be missing.
 */
#include "topic/required.h"
#include "topic/uncounted.h"

#include <weft/hash.h>

#define CAPACITY_MIN 64u

/* The id's entry, or the free one where it belongs. */
static struct topic_tombstone *probe(const struct topic_core *core, const struct topic_generation *generation,
				     uint64_t id)
{
	size_t mask = generation->capacity - 1, at = weft_hash_u64(id ^ core->tombstones.key) & mask;

	while (generation->entries[at].next && generation->entries[at].id != id)
		at = (at + 1) & mask;
	return &generation->entries[at];
}

const struct topic_tombstone *weft__topic_tombstone_find(const struct topic_core *core, uint64_t id)
{
	const struct topic_generation *generations[] = {&core->tombstones.young, &core->tombstones.old};

	for (size_t i = 0; i < 2; i++) {
		const struct topic_tombstone *found = generations[i]->count ? probe(core, generations[i], id) : NULL;

		if (found && found->next)
			return found;
	}
	return NULL;
}

static bool reserve(const struct topic_core *core, struct topic_generation *generation)
{
	struct topic_generation larger = *generation;

	if (generation->count < generation->capacity / 4 * 3)
		return true;
	larger.capacity = topic_max(2 * generation->capacity, CAPACITY_MIN);
	larger.entries = calloc(larger.capacity, sizeof *larger.entries);
	if (!larger.entries)
		return false;
	for (size_t i = 0; i < generation->capacity; i++)
		if (generation->entries[i].next)
			*probe(core, &larger, generation->entries[i].id) = generation->entries[i];
	free(generation->entries);
	*generation = larger;
	return true;
}

static void rotate(struct topic_tombstones *all)
{
	all->forgotten.any_ns = topic_max(all->forgotten.any_ns, all->old.newest.any_ns);
	all->forgotten.unended_ns = topic_max(all->forgotten.unended_ns, all->old.newest.unended_ns);
	free(all->old.entries);
	all->old = all->young;
	all->young = (struct topic_generation){0};
}

bool weft__topic_tombstone_add(struct topic_core *core, const struct topic_stream *stream)
{
	struct topic_tombstones *all = &core->tombstones;
	struct topic_tombstone *entry;

	WEFT_ASSERT(stream->next && topic_is_orphan(stream));
	if (all->young.count >= core->limits.tombstones &&
	    (!all->old.count || core->now_ns - all->old.newest.any_ns >= core->limits.tombstone_ns))
		rotate(all);
	if (!reserve(core, &all->young))
		return false;
	entry = probe(core, &all->young, stream->id);
	all->young.count += !entry->next;
	*entry = (struct topic_tombstone){stream->id, stream->next, !!stream->end, stream->owed, {stream->ended_ns}};
	all->young.newest.any_ns = core->now_ns;
	if (stream->end)
		entry->required_count = weft__topic_required_count(stream) - weft__topic_uncounted(stream).count;
	else if (weft_list_empty(&stream->readers))
		entry->lost_ns = 0;
	else
		all->young.newest.unended_ns = core->now_ns;
	return true;
}

uint64_t weft__topic_tombstone_horizon(const struct topic_core *core, const struct topic_offer *offer)
{
	const struct topic_horizon *forgotten = &core->tombstones.forgotten;
	uint64_t horizon_ns = offer->end || offer->flags & TOPIC_OFFER_CLOSED ? forgotten->any_ns
									      : forgotten->unended_ns;

	/* The margin is for the time that the offer has been on its way, which its age lacks. */
	return topic_after(offer->age_ns, core->limits.tombstone_ns / 2) >= core->now_ns - horizon_ns ? horizon_ns : 0;
}

void weft__topic_tombstones_free(struct topic_core *core)
{
	free(core->tombstones.young.entries);
	free(core->tombstones.old.entries);
}
