/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Searches for the blob of one name after the other, and raises a problem for each that no host has.
 */
#include "transfer/transfer.h"

#include <stdlib.h>
#include <weft/problem.h>

#define STEP_NS (20 * TRANSFER_MS)
#define PAUSE_NS (10000 * TRANSFER_MS) /* between passes */
#define PROBLEM "cache name"

struct audited_name {
	char subject[WEFT_CACHE_NAME_MAX + 1];
	struct weft_blob_id id;
	uint32_t uid;
};

struct cache_audit {
	struct weft_timer timer;
	struct audited_name *names, current;
	size_t count, next;
	uint64_t tag; /* of the search for current, or 0 */
};

static void schedule(struct weft_cache_cluster *cluster)
{
	struct cache_audit *audit = cluster->audit;
	bool has_ended = audit->next >= audit->count;

	audit->tag = 0;
	audit->next = has_ended ? 0 : audit->next;
	weft_timer_set(cluster->worker, &audit->timer,
		       weft_worker_now(cluster->worker) + (has_ended ? PAUSE_NS : STEP_NS));
}

static void on_timer(struct weft_timer *timer, void *user)
{
	struct weft_cache_cluster *cluster = user;
	struct cache_audit *audit = cluster->audit;
	struct weft__transfer_message query = {.flags = TRANSFER_DIRECTORY};

	(void)timer;
	if (audit->next < audit->count) {
		audit->current = audit->names[audit->next++];
		query.id = audit->current.id;
		query.uid = audit->current.uid;
		if (cluster->holder && (weft__holder_has_whole(cluster->holder, &query.id, query.uid) ||
					weft__holder_is_loading(cluster->holder, &query.id, query.uid)))
			weft_problem_clear(PROBLEM, audit->current.subject);
		else
			audit->tag = weft__search_start(cluster, &query);
	}
	if (!audit->tag)
		schedule(cluster);
}

void weft__audit_searched(struct weft_cache_cluster *cluster, uint64_t tag, bool is_found, uint32_t reached)
{
	struct cache_audit *audit = cluster->audit;
	struct weft__member_list members = {0};

	if (!audit || audit->tag != tag)
		return;
	/* The problem lasts for two passes, and so ends by itself once the name is removed. */
	if (is_found)
		weft_problem_clear(PROBLEM, audit->current.subject);
	else if (weft__transfer_members(cluster, MEMBERS_ROSTER, 0, &members) && reached > members.count)
		weft_problem_raise(WEFT_PROBLEM_WARNING, PROBLEM, audit->current.subject,
				   2 * (PAUSE_NS + 2 * audit->count * STEP_NS),
				   "points to a blob that no host has: put it again, or remove the name");
	free(members.ids);
	schedule(cluster);
}

int weft__audit_set(struct weft_cache_cluster *cluster, const struct weft_cache_cluster_pin *pins, size_t count)
{
	struct audited_name *names = calloc(count + 1, sizeof *names);
	size_t name_count = 0;

	for (size_t i = 0; names && i < count; i++) {
		if (pins[i].copies)
			continue;
		names[name_count] = (struct audited_name){.id = pins[i].id, .uid = pins[i].uid};
		weft__pins_subject(&pins[i], names[name_count++].subject);
	}
	if (name_count && !cluster->audit && (cluster->audit = calloc(1, sizeof *cluster->audit))) {
		weft_timer_init(&cluster->audit->timer, on_timer, cluster);
		schedule(cluster);
	}
	if (!name_count || !cluster->audit) {
		int rc = names && !name_count ? 0 : weft_set_error(WEFT_ENOMEM, "no memory to check the cache's names");

		free(names);
		weft__audit_close(cluster);
		return rc;
	}
	free(cluster->audit->names);
	cluster->audit->names = names;
	cluster->audit->count = name_count;
	return 0;
}

void weft__audit_close(struct weft_cache_cluster *cluster)
{
	if (!cluster->audit)
		return;
	weft_problem_clear(PROBLEM, NULL);
	weft_timer_cancel(cluster->worker, &cluster->audit->timer);
	free(cluster->audit->names);
	free(cluster->audit);
	cluster->audit = NULL;
}
