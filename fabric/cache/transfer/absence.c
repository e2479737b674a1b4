/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Members that are unreachable but not yet gone. The failure detector cannot tell a stalled or restarting host from a lost one,
 * so fetches and broadcasts wait for it during a grace period.
 */
#include "transfer/transfer.h"

#include <stdio.h>
#include <stdlib.h>

#define GRACE_NS (30000 * TRANSFER_MS)
#define RECOVERY_NS (2000 * TRANSFER_MS) /* for the clients of a restarted holder to give their blobs back */

struct absence {
	struct weft_list link;
	uint64_t member, until_ns;
	enum weft__absence kind;
};

#define ABSENCE_OF(at) WEFT_CONTAINER_OF(at, struct absence, link)

static struct absence *find(const struct weft_cache_cluster *cluster, uint64_t member)
{
	WEFT_LIST_FOR_EACH(at, &cluster->absences)
		if (ABSENCE_OF(at)->member == member)
			return ABSENCE_OF(at);
	return NULL;
}

static enum weft__absence kind_of(const struct weft_overlay_member *member)
{
	if (member->reason == WEFT_OVERLAY_EXPIRED)
		return ABSENCE_NONE;
	if (member->state == WEFT_OVERLAY_ALIVE)
		return member->reason == WEFT_OVERLAY_RESTARTED ? ABSENCE_RESTARTED : ABSENCE_NONE;
	return member->state == WEFT_OVERLAY_LEFT ? ABSENCE_STOPPED : ABSENCE_UNREACHABLE;
}

static void drop(struct absence *absence)
{
	weft_list_remove(&absence->link);
	free(absence);
}

void weft__absence_update(struct weft_cache_cluster *cluster, const struct weft_overlay_member *member)
{
	struct absence *absence = find(cluster, member->id);
	enum weft__absence kind = kind_of(member);

	if (kind == ABSENCE_NONE || member->id == cluster->self) {
		if (absence)
			drop(absence);
		return;
	}
	if (!absence) {
		absence = calloc(1, sizeof *absence);
		if (!absence)
			return; /* it counts as gone */
		absence->member = member->id;
		weft_list_push_back(&cluster->absences, &absence->link);
	}
	if (absence->kind != kind || kind == ABSENCE_RESTARTED)
		absence->until_ns = weft_worker_now(cluster->worker) +
				    (kind == ABSENCE_RESTARTED ? RECOVERY_NS : GRACE_NS);
	absence->kind = kind;
}

static enum weft__absence current(const struct weft_cache_cluster *cluster, const struct absence *absence)
{
	return absence && weft_worker_now(cluster->worker) < absence->until_ns ? absence->kind : ABSENCE_NONE;
}

enum weft__absence weft__absence_of(const struct weft_cache_cluster *cluster, uint64_t member)
{
	return current(cluster, find(cluster, member));
}

struct host_filter {
	const struct weft_cache_cluster *cluster;
	enum weft_mesh_host_state state;
	struct weft__name_list *list;
};

static void list_host(const struct weft_mesh_host *host, void *user)
{
	const struct host_filter *filter = user;

	if (host->state == filter->state)
		weft__name_list_add(filter->list, filter->cluster, host->id,
				    host->has_stopped ? "stopped" : "unreachable");
}

void weft__absence_list(const struct weft_cache_cluster *cluster, enum weft_mesh_host_state state,
			struct weft__name_list *list)
{
	weft_mesh_roster(cluster->mesh, list_host, &(struct host_filter){cluster, state, list});
}

void weft__absence_close(struct weft_cache_cluster *cluster)
{
	WEFT_LIST_FOR_EACH(at, &cluster->absences)
		drop(ABSENCE_OF(at));
}

void weft__name_list_add(struct weft__name_list *list, const struct weft_cache_cluster *cluster, uint64_t member,
			 const char *note)
{
	static const char *const notes[] = {[ABSENCE_UNREACHABLE] = "unreachable",
					    [ABSENCE_STOPPED] = "stopped",
					    [ABSENCE_RESTARTED] = "restarted"};
	size_t len = strlen(list->text), room = sizeof list->text - len;
	char name[WEFT_NAME_MAX + 1];

	list->count++;
	if (room == 1)
		return;
	note = note ?: notes[weft__absence_of(cluster, member)];
	if ((size_t)snprintf(list->text + len, room, "%s%s%s%s%s", len ? ", " : "",
			     weft__transfer_name(cluster, member, name), note ? " (" : "", note ?: "",
			     note ? ")" : "") >= room - 1)
		memcpy(list->text + sizeof list->text - sizeof "...", "...", sizeof "...");
}
