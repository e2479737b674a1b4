/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The roster: the hosts that belong to the cluster, and since when each has been unreachable. The member table alone cannot say
 * who "all hosts" are, because a member that has just started knows only those that have answered.
 */
#include "mesh/mesh.h"
#include "overlay/own_name.h"

#include <stdio.h>

struct roster_entry {
	struct weft_hash_node by_id;
	struct weft_list link;
	uint64_t id;
	uint64_t absent_ns; /* since when it has not been alive; WEFT_NEVER: it is */
	uint64_t version;   /* of the last list that named it */
	enum { ROSTER_UNSEEN, ROSTER_SEEN, ROSTER_LEFT } sighting;
	char name[WEFT_NAME_MAX + 1];
};

#define ENTRY(at) WEFT_CONTAINER_OF(at, struct roster_entry, link)

static struct roster_entry *find_or_add(struct weft_mesh *mesh, const char *name)
{
	struct mesh_roster *roster = &mesh->roster;
	uint64_t id = weft_overlay_id(name);
	struct weft_hash_node *node = weft_hash_table_first(&roster->by_id, id);
	struct roster_entry *entry;

	if (node)
		return WEFT_CONTAINER_OF(node, struct roster_entry, by_id);
	entry = weft_hash_table_reserve(&roster->by_id, roster->by_id.count + 1) ? malloc(sizeof *entry) : NULL;
	if (!entry)
		return NULL;
	*entry = (struct roster_entry){.id = id, .absent_ns = weft_worker_now(mesh->worker)};
	snprintf(entry->name, sizeof entry->name, "%s", name);
	weft_hash_table_insert(&roster->by_id, &entry->by_id, id);
	weft_list_push_back(&roster->entries, &entry->link);
	return entry;
}

static bool is_listed(const struct mesh_roster *roster, const struct roster_entry *entry)
{
	return roster->version && entry->version == roster->version;
}

static void drop(struct mesh_roster *roster, struct roster_entry *entry)
{
	weft_hash_table_remove(&roster->by_id, &entry->by_id);
	weft_list_remove(&entry->link);
	free(entry);
}

void weft__mesh_roster_update(struct weft_mesh *mesh, const struct weft_overlay_member *member)
{
	struct roster_entry *entry = member->id == mesh->overlay.context.id ? NULL : find_or_add(mesh, member->name);

	if (!entry)
		return;
	if (member->state == WEFT_OVERLAY_ALIVE)
		entry->absent_ns = WEFT_NEVER;
	else if (entry->absent_ns == WEFT_NEVER)
		entry->absent_ns = weft_worker_now(mesh->worker);
	entry->sighting = member->state == WEFT_OVERLAY_LEFT ? ROSTER_LEFT : ROSTER_SEEN;
	if (member->reason != WEFT_OVERLAY_EXPIRED)
		return;
	entry->sighting = ROSTER_UNSEEN;
	if (!is_listed(&mesh->roster, entry))
		drop(&mesh->roster, entry);
}

int weft_mesh_set_roster(struct weft_mesh *mesh, const char *const *names, size_t count, uint64_t grace_ns)
{
	struct mesh_roster *roster = &mesh->roster;
	bool has_self = false;

	for (size_t i = 0; i < count; i++) {
		if (!*names[i] || strlen(names[i]) > WEFT_NAME_MAX)
			return weft_set_error(WEFT_EINVAL, "roster: a name has 1 to %d bytes", WEFT_NAME_MAX);
		if (weft_overlay_id(names[i]) == mesh->overlay.context.id)
			has_self = true;
		else if (!find_or_add(mesh, names[i]))
			return weft_set_error(WEFT_ENOMEM, "no memory for the roster");
	}
	weft__membership_set_unconfirmed(mesh->overlay.membership, !has_self);
	roster->version++;
	roster->grace_ns = grace_ns;
	for (size_t i = 0; i < count; i++)
		if (weft_overlay_id(names[i]) != mesh->overlay.context.id)
			find_or_add(mesh, names[i])->version = roster->version;
	WEFT_LIST_FOR_EACH(at, &roster->entries)
		if (!is_listed(roster, ENTRY(at)) && ENTRY(at)->sighting == ROSTER_UNSEEN)
			drop(roster, ENTRY(at));
	return 0;
}

static enum weft_mesh_host_state state_of(const struct weft_mesh *mesh, const struct roster_entry *entry)
{
	if (entry->absent_ns == WEFT_NEVER)
		return WEFT_MESH_REACHABLE;
	return weft_worker_now(mesh->worker) - entry->absent_ns < mesh->roster.grace_ns ? WEFT_MESH_UNREACHABLE
											: WEFT_MESH_GONE;
}

static bool counts(const struct weft_mesh *mesh, const struct roster_entry *entry, enum weft_mesh_host_state state)
{
	if (state == WEFT_MESH_REACHABLE)
		return true;
	if (weft__mesh_excludes(mesh, entry->id))
		return false;
	/* A node that runs without an overlay has none of its services. */
	if ((state == WEFT_MESH_GONE || entry->sighting == ROSTER_UNSEEN) &&
	    weft_mesh_link_error(mesh, entry->id) == -WEFT_ENOENT)
		return false;
	if (is_listed(&mesh->roster, entry))
		return true;
	return entry->sighting == ROSTER_SEEN && (!mesh->roster.version || state == WEFT_MESH_UNREACHABLE);
}

void weft_mesh_roster(const struct weft_mesh *mesh, weft_mesh_host_fn *visit, void *user)
{
	visit(&(struct weft_mesh_host){.id = mesh->overlay.context.id, .name = weft_node_name(mesh->node)}, user);
	WEFT_LIST_FOR_EACH(at, &mesh->roster.entries) {
		const struct roster_entry *entry = ENTRY(at);
		const struct weft_mesh_host host = {entry->id, entry->name, state_of(mesh, entry),
						    entry->sighting == ROSTER_LEFT};

		if (counts(mesh, entry, host.state))
			visit(&host, user);
	}
}

void weft__mesh_roster_close(struct weft_mesh *mesh)
{
	WEFT_LIST_FOR_EACH(at, &mesh->roster.entries)
		drop(&mesh->roster, ENTRY(at));
	weft_hash_table_fini(&mesh->roster.by_id, NULL);
}
