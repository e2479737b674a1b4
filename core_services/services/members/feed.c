/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The member table and its changes. All readers share one ring of changes, and one that falls behind it gets a snapshot.
 */
#include "members/api.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <weft/assert.h>
#include <weft/hash.h>
#include <weft/log.h>
#include <weft_internal/boot_id.h>

#define WAIT_MAX_NS UINT64_C(2000000000) /* so that readers notice a stopped weftd, and dead readers are forgotten */

struct feed_change {
	struct weft_overlay_member member;
	char strings[];
};

static json_t *member_json(const struct weft_overlay_member *member)
{
	return json_pack("{ss ss ss ss ss sI so sb sI ss}", "name", member->name, "state",
			 weft_overlay_state_name(member->state), "reason", weft_overlay_reason_name(member->reason),
			 "addresses", member->addresses, "zone", member->zone, "incarnation",
			 (json_int_t)member->incarnation, "boot_id", json_sprintf("%016" PRIx64, member->boot_id),
			 "neighbour", member->is_neighbour, "rtt_ns", (json_int_t)member->rtt_ns, "version",
			 WEFT__MEMBER_VERSION(member));
}

static void append_member(const struct weft_overlay_member *member, void *list)
{
	json_array_append_new(list, member_json(member));
}

static struct feed_change *copy_member(const struct weft_overlay_member *member)
{
	struct feed_change *change = malloc(sizeof *change + strlen(member->name) + strlen(member->addresses) +
					    strlen(member->zone) + 3);
	char *next;

	if (!change)
		return NULL;
	change->member = *member;
	change->member.name = next = change->strings;
	change->member.addresses = next = stpcpy(next, member->name) + 1;
	change->member.zone = next = stpcpy(next, member->addresses) + 1;
	stpcpy(next, member->zone);
	return change;
}

void feed_on_member(const struct weft_overlay_member *member, void *user)
{
	struct overlay_api *api = user;
	struct feed_change **slot = &api->feed.changes[++api->feed.sequence % FEED_CHANGES_MAX];
	bool is_routine = member->reason == WEFT_OVERLAY_JOINED || member->reason == WEFT_OVERLAY_EXPIRED;

	weft_log(is_routine ? WEFT_LOG_DEBUG : WEFT_LOG_INFO, "overlay", "member %s is %s reason %s", member->name,
		 weft_overlay_state_name(member->state), weft_overlay_reason_name(member->reason));
	free(*slot);
	*slot = copy_member(member);
	if (!weft_list_empty(&api->feed.readers))
		weft_timer_set(api->worker, &api->feed.timer, 0);
}

/* Their replies are empty, and they ask again. */
void feed_wake_readers(struct weft_timer *timer, void *user)
{
	struct overlay_api *api = user;

	weft_timer_cancel(api->worker, timer);
	overlay_api_finish_all(&api->feed.readers, 0);
}

void feed_reset(struct overlay_api *api)
{
	uint64_t seed = weft_node_incarnation(api->node) + (uint64_t)api->feed.epoch;

	feed_wake_readers(&api->feed.timer, api);
	for (unsigned int i = 0; i < FEED_CHANGES_MAX; i++) {
		free(api->feed.changes[i]);
		api->feed.changes[i] = NULL;
	}
	api->feed.epoch = (json_int_t)(weft_hash_u64(seed) >> 1 | 1);
}

/* NULL: some are no longer kept. */
static json_t *changes_after(const struct overlay_api *api, json_int_t after)
{
	json_t *changes;

	if (after < 0 || after > api->feed.sequence || api->feed.sequence - after > FEED_CHANGES_MAX)
		return NULL;
	changes = json_array();
	while (after++ < api->feed.sequence) {
		const struct feed_change *change = api->feed.changes[after % FEED_CHANGES_MAX];

		if (!change || json_array_append_new(changes, member_json(&change->member)) < 0) {
			json_decref(changes);
			return NULL;
		}
	}
	return changes;
}

static json_t *snapshot(const struct overlay_api *api)
{
	json_t *members = json_array();

	WEFT_ASSERT(api->mesh);
	weft_mesh_members(api->mesh, append_member, members);
	return members;
}

int feed_watch(struct overlay_api *api, struct weft_rx *rx, json_t *request, json_t **reply)
{
	json_int_t epoch = 0, after = 0;
	json_t *changes;

	if (json_unpack(request, "{s?I s?I}", "epoch", &epoch, "after", &after) < 0)
		return -WEFT_EINVAL;
	if (epoch == api->feed.epoch && after == api->feed.sequence) {
		if (!weft_timer_is_set(&api->feed.timer))
			weft_timer_set(api->worker, &api->feed.timer, weft_worker_now(api->worker) + WAIT_MAX_NS);
		return overlay_api_defer(rx, &api->feed.readers, 0);
	}
	changes = epoch == api->feed.epoch ? changes_after(api, after) : NULL;
	*reply = json_pack("{sI sI so}", "epoch", api->feed.epoch, "sequence", api->feed.sequence,
			   changes ? "changes" : "members", changes ?: snapshot(api));
	return 0;
}

/* A member of Raft that the overlay does not see running. Whether it runs without an overlay is the more useful fact. */
static void add_raft_member(const struct overlay_api *api, json_t *members, const char *name, json_t *raft)
{
	bool has_none = !json_is_true(json_object_get(raft, "has_overlay")) ||
			weft_mesh_link_error(api->mesh, weft_overlay_id(name)) == -WEFT_ENOENT;
	json_t *member;
	size_t i;

	json_array_foreach(members, i, member) {
		const char *state = json_string_value(json_object_get(member, "state"));

		if (strcmp(json_string_value(json_object_get(member, "name")), name) != 0)
			continue;
		if (has_none && (strcmp(state, "left") == 0 || strcmp(state, "dead") == 0))
			json_object_set_new(member, "state", json_string("no-overlay"));
		return;
	}
	json_array_append_new(members,
			      json_pack("{ss ss sO}", "name", name, "state", has_none ? "no-overlay" : "unknown",
					"addresses", json_object_get(raft, "addresses")));
}

int feed_members(struct overlay_api *api, struct weft_rx *rx, json_t *request, json_t **reply)
{
	json_t *members = snapshot(api), *raft;
	const char *name;

	(void)rx;
	(void)request;
	json_object_foreach(*api->raft_members, name, raft)
		add_raft_member(api, members, name, raft);
	*reply = json_pack("{ss so}", "member", weft_node_name(api->node), "members", members);
	return 0;
}
