/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Members that get a blob at the same time pass its chunks on to each other. The source lists them in the order in which they
 * ask for the manifest, and redirects each to those before it. A member never waits for a later one, so there is no cycle.
 */
#include "transfer/scheduler.h"
#include "transfer/transfer.h"

#include <stdlib.h>
#include <weft/hash.h>

#define GROUPS_MAX 256
#define GROUP_MEMBERS_MAX 4096
#define IDLE_NS (1000 * TRANSFER_MS) /* after its last request; later gets find the members as holders */

struct sharing_group {
	struct weft_list link;
	struct weft_blob_id id;
	uint32_t uid;
	uint64_t zone; /* a hash. Chunks should not take a detour through another zone */
	uint64_t used_ns;
	bool is_ending; /* one of the last chunks has been requested. Before that, silence means that a host has paused */
	uint64_t *members;
	size_t count;
};

#define GROUP_OF(at) WEFT_CONTAINER_OF(at, struct sharing_group, link)

static void hash_zone(const struct weft_overlay_member *member, void *zone)
{
	*(uint64_t *)zone = weft_hash_string(member->zone);
}

static struct sharing_group *find_or_add(struct weft_cache_cluster *cluster,
					 const struct weft__transfer_message *request)
{
	struct sharing_group *group;
	unsigned int count = 0;
	uint64_t zone = 0;

	weft_mesh_find(cluster->mesh, request->members[0], hash_zone, &zone);
	WEFT_LIST_FOR_EACH(at, &cluster->groups) {
		group = GROUP_OF(at);
		if (cache_id_equal(&group->id, &request->id) && group->uid == request->uid && group->zone == zone)
			return group;
		count++;
	}
	group = count < GROUPS_MAX ? malloc(sizeof *group) : NULL;
	if (group) {
		*group = (struct sharing_group){.id = request->id, .uid = request->uid, .zone = zone};
		weft_list_push_back(&cluster->groups, &group->link);
	}
	return group;
}

/* A member that starts again keeps its position. 0, like the first, if there is no room. */
static size_t position_of(struct sharing_group *group, uint64_t member)
{
	uint64_t *members;

	for (size_t i = 0; i < group->count; i++)
		if (group->members[i] == member)
			return i;
	members = group->count < GROUP_MEMBERS_MAX ? realloc(group->members, (group->count + 1) * sizeof *members)
						   : NULL;
	if (!members)
		return 0;
	group->members = members;
	members[group->count] = member;
	return group->count++;
}

unsigned int weft__sharing_join(struct weft_cache_cluster *cluster, const struct weft__transfer_message *request,
				uint64_t *ancestors)
{
	struct sharing_group *group = find_or_add(cluster, request);
	unsigned int count = 0;

	if (!group)
		return 0;
	group->used_ns = weft_worker_now(cluster->worker);
	for (size_t at = position_of(group, request->members[0]); at > 0 && count < SCHEDULER_ANCESTORS_MAX;) {
		at = weft__chain_parent(at);
		if (weft__transfer_state(cluster, group->members[at]) == WEFT_OVERLAY_ALIVE)
			ancestors[count++] = group->members[at];
	}
	return count;
}

void weft__sharing_keep(struct weft_cache_cluster *cluster, const struct weft_blob_id *id, bool is_ending)
{
	WEFT_LIST_FOR_EACH(at, &cluster->groups) {
		if (!cache_id_equal(&GROUP_OF(at)->id, id))
			continue;
		GROUP_OF(at)->used_ns = weft_worker_now(cluster->worker);
		GROUP_OF(at)->is_ending |= is_ending;
	}
}

static void drop(struct sharing_group *group)
{
	weft_list_remove(&group->link);
	free(group->members);
	free(group);
}

void weft__sharing_step(struct weft_cache_cluster *cluster)
{
	WEFT_LIST_FOR_EACH(at, &cluster->groups) {
		if (weft_worker_now(cluster->worker) <=
		    GROUP_OF(at)->used_ns + (GROUP_OF(at)->is_ending ? IDLE_NS : SCHEDULER_STALL_NS))
			continue;
		if (weft__serve_has_request(cluster, &GROUP_OF(at)->id))
			GROUP_OF(at)->used_ns = weft_worker_now(cluster->worker);
		else
			drop(GROUP_OF(at));
	}
}

void weft__sharing_close(struct weft_cache_cluster *cluster)
{
	WEFT_LIST_FOR_EACH(at, &cluster->groups)
		drop(GROUP_OF(at));
}
