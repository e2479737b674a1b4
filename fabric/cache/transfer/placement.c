/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Ranks the members for a pin: by rendezvous hashing within each zone, and the zones take turns.
 */
#include "transfer/pins.h"

#include <stdlib.h>
#include <sys/param.h>
#include <weft/hash.h>

static uint64_t score_of(const struct cluster_pin *pin, uint64_t member)
{
	return weft_hash_u64(member ^ pin->key);
}

static void hash_zone(const struct weft_overlay_member *member, void *zone)
{
	*(uint64_t *)zone = *member->zone ? weft_hash_string(member->zone) : 0;
}

static int compare(uint64_t left, uint64_t right)
{
	return (left > right) - (left < right);
}

static int by_zone(const void *a, const void *b)
{
	const struct candidate *left = a, *right = b;

	return compare(left->zone, right->zone) ?: compare(right->score, left->score);
}

static int by_rank(const void *a, const void *b)
{
	const struct candidate *left = a, *right = b;

	return compare(left->zone_rank, right->zone_rank) ?: compare(right->score, left->score);
}

bool weft__placement_rank(struct cluster_pin *pin)
{
	const struct weft_cache_cluster *cluster = pin->cluster;
	struct weft__member_list members;
	struct candidate *all;
	size_t count;

	if (!weft__transfer_members(cluster, MEMBERS_NOT_GONE, 0, &members))
		return false;
	count = members.count + 1;
	all = calloc(count, sizeof *all);
	for (size_t i = 0; all && i < count; i++) {
		all[i].member = i < members.count ? members.ids[i] : cluster->self;
		all[i].score = score_of(pin, all[i].member);
		weft_mesh_find(cluster->mesh, all[i].member, hash_zone, &all[i].zone);
	}
	free(members.ids);
	if (!all)
		return false;
	qsort(all, count, sizeof *all, by_zone);
	pin->has_zones = all[0].zone != all[count - 1].zone;
	for (size_t i = 1; i < count; i++)
		all[i].zone_rank = all[i].zone == all[i - 1].zone ? all[i - 1].zone_rank + 1 : 0;
	if (pin->has_zones)
		qsort(all, count, sizeof *all, by_rank);
	count = MIN(count, PIN_CANDIDATES_MAX);
	for (pin->rank = 0; pin->rank < count && all[pin->rank].member != cluster->self;)
		pin->rank++;
	pin->candidate_count = MIN(count, pin->copies + pin->spare_count);
	pin->rank = MIN(pin->rank, pin->candidate_count);
	memcpy(pin->candidates, all, pin->candidate_count * sizeof *all);
	free(all);
	return true;
}

/*
 * Members can disagree about ranks, because they see other members or predate zones, but never about scores. So that no two give their
 * copies up in favour of each other, a member with a lower score counts only while it promises to keep its own.
 */
bool weft__placement_is_surplus(const struct cluster_pin *pin)
{
	bool is_leased = weft_worker_renew_now(pin->cluster->worker) < pin->round_ns + PIN_LEASE_NS - PIN_ANSWER_NS;
	uint64_t own_score = score_of(pin, pin->cluster->self);
	uint32_t count = 0;

	for (const struct candidate *other = pin->candidates; other < pin->candidates + pin->rank; other++)
		count += other->state == COPY_KEPT && (other->score > own_score || (other->is_preferred && is_leased));
	return count >= pin->copies && pin->round_ns >= pin->lease_end_ns;
}
