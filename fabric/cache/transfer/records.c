/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Removals that are recorded for hosts that were away. The host applies its record and erases it. The origin also asks it, and
 * erases the record too, because the host may predate records or may not write them. Until then nobody fetches from that host.
 */
#include "transfer/transfer.h"

#include <stdlib.h>
#include <sys/param.h>

#define INTERVAL_NS (1000 * TRANSFER_MS)
#define POLL_NS (20 * TRANSFER_MS) /* while the disk is busy */
#define ERASE_INTERVAL_NS (30000 * TRANSFER_MS)

struct removal_record {
	struct weft_cache_removal removal;
	bool predates_start; /* it was there when this member first saw the records */
	bool is_applied;
	uint64_t due_ns; /* of the next question or erasure */
};

static struct removal_record *find(const struct weft_cache_cluster *cluster, uint64_t host, uint64_t serial)
{
	for (size_t i = 0; i < cluster->record_count; i++)
		if (cluster->records[i].removal.serial == serial && cluster->records[i].removal.host == host)
			return &cluster->records[i];
	return NULL;
}

bool weft__records_has(const struct weft_cache_cluster *cluster, const struct weft_cache_removal *removal)
{
	return find(cluster, removal->host, removal->serial);
}

bool weft__records_is_applied(const struct weft_cache_cluster *cluster, uint64_t serial)
{
	const struct removal_record *record = find(cluster, cluster->self, serial);

	return record && record->is_applied;
}

void weft__records_add(const struct weft_cache_cluster *cluster, const struct weft_cache_removal *removal)
{
	if (cluster->write_removal && cluster->record_count < WEFT_CACHE_REMOVALS_MAX)
		cluster->write_removal(removal, true, cluster->write_removal_user);
}

bool weft__records_ban(const struct weft_cache_cluster *cluster, uint64_t host, const struct weft_blob_id *id)
{
	for (size_t i = 0; i < cluster->record_count; i++)
		if (cluster->records[i].removal.host == host && cache_id_equal(&cluster->records[i].removal.id, id))
			return true;
	return false;
}

void weft__records_exclude(const struct weft_cache_cluster *cluster, struct weft__transfer_message *query)
{
	for (size_t i = 0; i < cluster->record_count && query->member_count < TRANSFER_MEMBERS_MAX; i++)
		if (cache_id_equal(&cluster->records[i].removal.id, &query->id))
			query->members[query->member_count++] = cluster->records[i].removal.host;
}

static void mark_applied(struct removal_record *record)
{
	record->is_applied = true;
	record->due_ns = 0;
}

/* Returns when it needs attention again. */
static uint64_t advance(struct weft_cache_cluster *cluster, struct removal_record *record, uint64_t now_ns)
{
	const struct weft_cache_removal *removal = &record->removal;

	if (!record->is_applied && removal->host == cluster->self) {
		int rc = cluster->holder ? weft__holder_apply_removal(cluster->holder, &removal->id, removal->uid,
								      record->predates_start)
					 : 0;

		if (rc < 0)
			return now_ns + (rc == -WEFT_EAGAIN ? POLL_NS : INTERVAL_NS);
		mark_applied(record);
	}
	if (!record->is_applied &&
	    (removal->origin != cluster->self || weft__transfer_state(cluster, removal->host) != WEFT_OVERLAY_ALIVE))
		return WEFT_NEVER;
	if (now_ns < record->due_ns)
		return record->due_ns;
	if (!record->is_applied)
		weft__transfer_send(cluster, removal->host,
				    &(struct weft__transfer_message){.type = TRANSFER_REMOVE,
								     .uid = removal->uid,
								     .tag = removal->serial,
								     .id = removal->id,
								     .member_count = 1,
								     .members = {removal->serial}});
	else if (cluster->write_removal)
		cluster->write_removal(removal, false, cluster->write_removal_user);
	record->due_ns = now_ns + (record->is_applied ? ERASE_INTERVAL_NS : INTERVAL_NS);
	return record->due_ns;
}

void weft__records_on_timer(struct weft_timer *timer, void *user)
{
	struct weft_cache_cluster *cluster = user;
	uint64_t now_ns = weft_worker_now(cluster->worker), next_ns = WEFT_NEVER;

	for (size_t i = 0; i < cluster->record_count; i++) {
		uint64_t due_ns = advance(cluster, &cluster->records[i], now_ns);

		next_ns = MIN(next_ns, due_ns);
	}
	if (next_ns != WEFT_NEVER)
		weft_timer_set(cluster->worker, timer, next_ns);
}

void weft__records_wake(struct weft_cache_cluster *cluster)
{
	if (cluster->record_count)
		weft_timer_set(cluster->worker, &cluster->records_timer, 0);
}

void weft__records_on_report(struct weft_cache_cluster *cluster, uint64_t from,
			     const struct weft__transfer_message *report)
{
	struct removal_record *record = find(cluster, from, report->tag);

	if (record && !record->is_applied && report->status == 0) {
		mark_applied(record);
		weft__records_wake(cluster);
	}
}

int weft_cache_cluster_set_removals(struct weft_cache_cluster *cluster, const struct weft_cache_removal *removals,
				    size_t count)
{
	struct removal_record *records = calloc(count + 1, sizeof *records);

	if (!records)
		return weft_set_error(WEFT_ENOMEM, "no memory for the recorded removals");
	for (size_t i = 0; i < count; i++) {
		const struct removal_record *known = find(cluster, removals[i].host, removals[i].serial);

		records[i] = known ? *known
				   : (struct removal_record){.removal = removals[i],
							     .predates_start = !cluster->records};
	}
	free(cluster->records);
	cluster->records = records;
	cluster->record_count = count;
	weft__records_on_timer(&cluster->records_timer, cluster);
	if (cluster->holder)
		weft__holder_removals_known(cluster->holder);
	return 0;
}
