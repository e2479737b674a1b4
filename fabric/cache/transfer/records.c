/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Removals that are recorded for hosts that were away. The host applies its record and erases it. The origin also asks it, and
 * erases the record too, because the host may predate records or may not write them. Until then nobody fetches from that host.
 *
 * A put that came after the removal must stay. A host that was cut off cannot tell which came first, so it asks the others for the
 * record's age. Each age is a lower bound. The origin's is exact if it has not restarted, since the removal ends when it sees the record.
 * Another host can see the record after the removal has ended, so it counts from the origin's request if that came first.
 * The time of a put stays on disk until a later read of the records finds none for this host, so that the order outlasts a restart.
 */
#include "transfer/transfer.h"

#include <stdlib.h>
#include <sys/param.h>
#include <weft/problem.h>

#define INTERVAL_NS (1000 * TRANSFER_MS)
#define POLL_NS (20 * TRANSFER_MS) /* while the disk is busy */
#define ERASE_INTERVAL_NS (30000 * TRANSFER_MS)
#define WITNESS_WAIT_NS (5000 * TRANSFER_MS) /* for better answers, since a witness may have been cut off too */
#define UNDECIDED_NS (30000 * TRANSFER_MS)   /* after which a record of unknown age is a problem */

struct removal_record {
	struct weft_cache_removal removal;
	bool is_witness; /* seen_ns lies within the removal */
	bool is_applied;
	uint64_t due_ns;    /* of the next question or erasure */
	uint64_t seen_ns;   /* when this member first knew of it */
	uint64_t latest_ns; /* it was recorded no later than this */
	uint64_t exact_ns;  /* from when latest_ns counts as exact */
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
	if (cluster->write_removal)
		cluster->write_removal(removal, true, cluster->removals_user);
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

/* ---- the age of a record ---- */

/*
 * The origin waits for every running host in a second pass, so that request arrives before the removal ends. The first pass is too
 * early: it begins before the record is written.
 */
static uint64_t first_known_ns(const struct weft_cache_cluster *cluster, const struct weft_cache_removal *removal,
			       uint64_t now_ns)
{
	uint64_t first_ns = now_ns;

	for (size_t i = 0; removal->host != cluster->self && i < REMOVAL_REQUESTS_MAX; i++) {
		const struct removal_request *request = &cluster->removal_requests[i];
		uint64_t pass = request->tag - removal->serial;

		if (request->origin == removal->origin && pass > 1 && pass <= REMOVAL_PASSES_MAX)
			first_ns = MIN(first_ns, request->received_ns);
	}
	return first_ns;
}

static void ask_for_age(struct weft_cache_cluster *cluster, struct removal_record *record, uint64_t now_ns)
{
	const struct weft__transfer_message query = {.type = TRANSFER_AGE_QUERY,
						     .tag = now_ns,
						     .member_count = 1,
						     .members = {record->removal.serial}};
	char id[WEFT_BLOB_ID_TEXT_BYTES];
	struct weft__member_list members;

	record->due_ns = now_ns + MIN(POLL_NS + (now_ns - record->seen_ns) / 2, INTERVAL_NS);
	if (now_ns > record->seen_ns + UNDECIDED_NS)
		weft_problem_raise(WEFT_PROBLEM_WARNING, "cache removal", "order", WITNESS_WAIT_NS,
				   "is unknown: put or remove %.16s again",
				   weft_blob_id_format(&record->removal.id, id));
	if (!weft__transfer_members(cluster, MEMBERS_RUNNING, 0, &members))
		return;
	for (size_t i = 0; i < members.count; i++) {
		enum weft__features features = weft__features_of(cluster, members.ids[i]);

		if (features == FEATURES_UNKNOWN)
			weft__features_ask(cluster, members.ids[i]);
		else if (features == FEATURES_ALL_TYPES)
			weft__transfer_send(cluster, members.ids[i], &query);
	}
	free(members.ids);
}

void weft__records_on_age_query(struct weft_cache_cluster *cluster, uint64_t from,
				const struct weft__transfer_message *query)
{
	const struct removal_record *record = query->member_count ? find(cluster, from, query->members[0]) : NULL;
	struct weft__transfer_message answer = {.type = TRANSFER_AGE, .tag = query->tag, .member_count = 2};

	if (!record)
		return;
	answer.flags = record->is_witness ? TRANSFER_WITNESS : 0;
	answer.members[0] = record->removal.serial;
	answer.members[1] = weft_worker_renew_now(cluster->worker) - record->seen_ns;
	weft__transfer_send(cluster, from, &answer);
}

/*
 * The age counts from when the query was sent, so that a slow answer errs in favour of the put. An answer that was delayed could
 * therefore keep a removed blob, and is ignored. The limit grows, so that a slow link gets a result too.
 */
void weft__records_on_age(struct weft_cache_cluster *cluster, uint64_t from,
			  const struct weft__transfer_message *answer)
{
	struct removal_record *record = answer->member_count == 2 ? find(cluster, cluster->self, answer->members[0])
								  : NULL;
	uint64_t now_ns = weft_worker_now(cluster->worker), asked_ns = answer->tag;

	if (!record || record->is_applied || asked_ns < record->seen_ns || asked_ns > now_ns)
		return;
	if (now_ns - asked_ns > POLL_NS + (now_ns - record->seen_ns) / 4)
		return;
	record->latest_ns = MIN(record->latest_ns, asked_ns - MIN(answer->members[1], asked_ns));
	if (answer->flags & TRANSFER_WITNESS)
		record->exact_ns = MIN(record->exact_ns, from == record->removal.origin ? 0 : now_ns + WITNESS_WAIT_NS);
	weft__records_wake(cluster);
}

/* ---- confirming that puts precede all records ---- */

static bool needs_check(const struct weft_cache_cluster *cluster)
{
	for (size_t i = 0; i < cluster->record_count; i++)
		if (cluster->records[i].removal.host == cluster->self)
			return false;
	return cluster->records && cluster->check_removals && weft__holder_has_unconfirmed_puts(cluster->holder);
}

/* A check confirms only the puts that are strictly older, hence the nanosecond. */
void weft__records_schedule_check(void *user)
{
	struct weft_cache_cluster *cluster = user;

	if (!weft_timer_is_set(&cluster->check_timer))
		weft_timer_set(cluster->worker, &cluster->check_timer, weft_worker_now(cluster->worker) + 1);
}

void weft__records_on_check_timer(struct weft_timer *timer, void *user)
{
	struct weft_cache_cluster *cluster = user;
	uint64_t now_ns = weft_worker_now(cluster->worker);

	if (!needs_check(cluster))
		return;
	weft_timer_set(cluster->worker, timer, now_ns + INTERVAL_NS);
	cluster->check_removals(cluster->self, now_ns, cluster->removals_user);
}

void weft_cache_cluster_confirm_no_removals(struct weft_cache_cluster *cluster, uint64_t token)
{
	if (!cluster->holder)
		return;
	weft__holder_confirm_puts(cluster->holder, token);
	weft_timer_cancel(cluster->worker, &cluster->check_timer);
	weft__records_schedule_check(cluster);
}

/* ---- applying and erasing ---- */

/* Returns when it needs attention again. */
static uint64_t advance(struct weft_cache_cluster *cluster, struct removal_record *record, uint64_t now_ns)
{
	const struct weft_cache_removal *removal = &record->removal;

	if (removal->host == cluster->self && cluster->has_unreachable_blobs)
		return WEFT_NEVER;
	if (!record->is_applied && removal->host == cluster->self) {
		int rc = cluster->holder ? weft__holder_apply_removal(cluster->holder, &removal->id, removal->uid,
								      record->latest_ns, now_ns >= record->exact_ns)
					 : 0;

		if (rc < 0)
			return now_ns + (rc == -WEFT_EAGAIN ? POLL_NS : INTERVAL_NS);
		if (rc > 0 && now_ns >= record->due_ns)
			ask_for_age(cluster, record, now_ns);
		if (rc > 0)
			return record->due_ns;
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
		cluster->write_removal(removal, false, cluster->removals_user);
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
	uint64_t now_ns = weft_worker_renew_now(cluster->worker);

	if (!records)
		return weft_set_error(WEFT_ENOMEM, "no memory for the recorded removals");
	for (size_t i = 0; i < count; i++) {
		const struct removal_record *known = find(cluster, removals[i].host, removals[i].serial);

		records[i] = known ? *known
				   : (struct removal_record){.removal = removals[i],
							     .is_witness = cluster->records != NULL,
							     .seen_ns = first_known_ns(cluster, &removals[i], now_ns),
							     .latest_ns = now_ns,
							     .exact_ns = WEFT_NEVER};
	}
	free(cluster->records);
	cluster->records = records;
	cluster->record_count = count;
	for (size_t i = 0; i < count; i++) /* a removal has not waited for a host that it is recorded for */
		if (find(cluster, cluster->self, records[i].removal.serial))
			records[i].is_witness = false;
	weft__records_on_timer(&cluster->records_timer, cluster);
	if (!cluster->holder)
		return 0;
	weft__records_schedule_check(cluster);
	weft__holder_removals_known(cluster->holder);
	weft__transfer_wake(cluster); /* lost pins wait for that */
	return 0;
}
