/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Works towards the cluster-wide pins. For a number of copies, placement.c ranks the members, and those near the top ask
 * each other who keeps the blob. A member takes a copy if too few above it do, and gives one up only when enough above it have
 * confirmed theirs. So a member that is full, has no cache or predates pins is passed over, and no move loses a copy.
 */
#include "transfer/pins.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <weft/log.h>
#include <weft/problem.h>

#define PROBLEM "cache pin"

/* ---- this member's copy ---- */

static struct cache_keep *own_copy(const struct cluster_pin *pin)
{
	struct cache_keep wanted = pin_keep(pin);

	return weft__holder_find_keep(pin->cluster->holder, &wanted);
}

enum copy_state weft__pins_own_state(const struct cluster_pin *pin)
{
	enum cache_durability durability;

	if (pin->cluster->is_draining)
		return COPY_NONE;
	if (!own_copy(pin))
		return pin->is_retrieving && !pin->failure ? COPY_COMING : COPY_NONE;
	durability = weft__holder_durability(pin->cluster->holder, &pin->id);
	return durability == DURABLE_FAILED ? COPY_NONE : durability == DURABLE_SOON ? COPY_COMING : COPY_KEPT;
}

static void stop_retrieving(struct cluster_pin *pin)
{
	if (pin->is_retrieving)
		weft__retrieval_close(&pin->retrieval);
	pin->is_retrieving = false;
}

static void on_retrieval(struct cache_retrieval *retrieval, int status)
{
	struct cluster_pin *pin = WEFT_CONTAINER_OF(retrieval, struct cluster_pin, retrieval);
	struct cache_keep wanted = pin_keep(pin);

	if (status == -WEFT_EAGAIN)
		return;
	if (status == 0)
		status = weft__holder_keep(pin->cluster->holder, &wanted);
	if (status == 0)
		weft__release_restart(pin);
	else if (!pin->failure)
		weft_log(WEFT_LOG_INFO, "cache", "cannot keep a copy of %s: %s", pin->label, weft_last_error());
	pin->failure = status;
	if (pin->copies == WEFT_CACHE_ALL_HOSTS && status < 0)
		weft_problem_raise(WEFT_PROBLEM_WARNING, PROBLEM, pin->subject, WEFT_NEVER,
				   "has no copy on this host: %s; see weft cache copies",
				   status == -WEFT_ENOENT ? "no host has the blob" : weft_error_text(status));
	else if (pin->copies == WEFT_CACHE_ALL_HOSTS)
		weft_problem_clear(PROBLEM, pin->subject);
	stop_retrieving(pin);
}

static void take_copy(struct cluster_pin *pin)
{
	if (weft__holder_is_loading(pin->cluster->holder, NULL, 0)) /* saved pins get their space first */
		return;
	if (own_copy(pin) || pin->is_retrieving || pin->cluster->is_draining)
		return;
	pin->retrieval =
		(struct cache_retrieval){.id = pin->id, .uid = pin->uid, .with_parts = true, .update = on_retrieval};
	pin->is_retrieving = true;
	weft__retrieval_open(pin->cluster, &pin->retrieval);
}

/* ---- rounds ---- */

static bool has_blob(const struct cluster_pin *pin)
{
	return weft__holder_has_whole(pin->cluster->holder, &pin->id, pin->uid);
}

/* Sets the tag if this member takes part. */
static void start_round(struct cluster_pin *pin)
{
	struct weft_cache_cluster *cluster = pin->cluster;
	struct weft__transfer_message query = weft__pins_query(pin);
	bool had_zones = pin->has_zones;

	if (!weft__placement_rank(pin))
		return;
	pin->round_ns = weft_worker_now(cluster->worker);
	if (pin->has_zones && !had_zones) /* this host may have given a lease before it restarted */
		pin->lease_end_ns = pin->round_ns + PIN_LEASE_NS;
	if (pin->rank == pin->candidate_count && !own_copy(pin) && !pin->is_retrieving && !has_blob(pin)) {
		weft_problem_clear(PROBLEM, pin->subject);
		return;
	}
	pin->tag = query.tag;
	for (size_t i = 0; i < pin->candidate_count; i++)
		if (i != pin->rank)
			weft__transfer_send(cluster, pin->candidates[i].member, &query);
}

/* Counts the first candidates that are at least in that state. An absent one is expected to return with its copy. */
static uint32_t count_copies(const struct cluster_pin *pin, size_t end, enum copy_state least)
{
	uint32_t count = 0;

	for (size_t i = 0; i < end; i++) {
		enum copy_state state = i == pin->rank ? weft__pins_own_state(pin) : pin->candidates[i].state;

		if (state == COPY_UNKNOWN && weft__absence_of(pin->cluster, pin->candidates[i].member))
			state = COPY_COMING;
		count += state >= least;
	}
	return count;
}

/* Only the first candidate that knows pins reports, so that the problem shows once. */
static void report_shortage(struct cluster_pin *pin)
{
	bool is_short = count_copies(pin, pin->candidate_count, COPY_COMING) < pin->copies;

	pin->short_rounds = is_short ? pin->short_rounds + 1 : 0;
	if (pin->short_rounds > 1 && !count_copies(pin, pin->rank, COPY_NONE))
		weft_problem_raise(WEFT_PROBLEM_WARNING, PROBLEM, pin->subject, WEFT_NEVER,
				   "has fewer than %u copies: see weft cache copies", pin->copies);
	else
		weft_problem_clear(PROBLEM, pin->subject);
}

static bool is_full(int status)
{
	return status == -WEFT_ENOSPC || status == -WEFT_EQUOTA || status == -WEFT_EIO;
}

/* Each full candidate makes way for another, which learns that from the next query. */
static void add_spares(struct cluster_pin *pin)
{
	uint32_t count = PIN_SPARES;

	for (size_t i = 0; pin->short_rounds && i < pin->candidate_count; i++)
		count += pin->candidates[i].is_full;
	pin->spare_count = MAX(pin->spare_count, count);
}

static void end_round(struct cluster_pin *pin)
{
	bool is_covered = count_copies(pin, pin->rank, COPY_KEPT) >= pin->copies;
	bool is_vacant = count_copies(pin, pin->rank, COPY_COMING) < pin->copies;

	pin->tag = 0;
	pin->vacant_rounds = is_vacant ? pin->vacant_rounds + 1 : 0;
	if (weft__placement_is_surplus(pin)) {
		stop_retrieving(pin);
		if (own_copy(pin))
			weft__holder_unkeep(pin->cluster->holder, own_copy(pin));
	} else if (pin->vacant_rounds > 1 || (!is_covered && has_blob(pin))) {
		/* A spare waits a round, because the others may be late. */
		take_copy(pin);
	}
	report_shortage(pin);
	add_spares(pin);
}

static void on_timer(struct weft_timer *timer, void *user)
{
	struct cluster_pin *pin = user;
	struct weft_worker *worker = pin->cluster->worker;

	if (pin->tag)
		end_round(pin);
	else if (pin->copies != WEFT_CACHE_ALL_HOSTS)
		start_round(pin);
	if (pin->copies == WEFT_CACHE_ALL_HOSTS || (pin->tag && pin->rank < MIN(pin->copies, pin->candidate_count)))
		take_copy(pin);
	if (pin->copies != WEFT_CACHE_ALL_HOSTS || !own_copy(pin))
		weft_timer_set(worker, timer, weft_worker_now(worker) + (pin->tag ? PIN_ANSWER_NS : PIN_INTERVAL_NS));
}

void weft__pins_wake(struct weft_cache_cluster *cluster)
{
	WEFT_LIST_FOR_EACH(at, &cluster->pins) {
		PIN_OF(at)->tag = 0;
		weft_timer_set(cluster->worker, &PIN_OF(at)->timer, 0);
	}
}

/* ---- queries ---- */

struct weft__transfer_message weft__pins_query(const struct cluster_pin *pin)
{
	return (struct weft__transfer_message){.type = TRANSFER_COPY_QUERY,
					       .uid = pin->uid,
					       .tag = weft__transfer_unique(pin->cluster),
					       .id = pin->id,
					       .member_count = 2,
					       .members = {pin->key, pin->spare_count}};
}

static void describe_other_versions(const struct weft_cache_cluster *cluster,
				    const struct weft__transfer_message *query, struct weft__transfer_message *answer)
{
	WEFT_LIST_FOR_EACH(at, weft__holder_keeps(cluster->holder)) {
		const struct cache_keep *keep = KEEP_OF(at);

		if (keep->kind != KEEP_FOR_PIN || cache_id_equal(&keep->id, &query->id))
			continue;
		if (keep->key == query->members[0] || (!keep->key && keep->uid == query->uid))
			answer->flags |= TRANSFER_STALE;
		if (keep->key == query->members[0] && keep->is_superseded) {
			answer->flags |= TRANSFER_PREVIOUS;
			answer->id = keep->id;
		}
	}
}

struct weft__transfer_message weft__pins_answer(struct weft_cache_cluster *cluster,
						const struct weft__transfer_message *query)
{
	struct weft__transfer_message answer = {.type = TRANSFER_COPY_STATE, .tag = query->tag, .number = COPY_UNKNOWN};

	if (!cluster->holder)
		return answer;
	answer.number = weft__holder_is_loading(cluster->holder, NULL, 0) ? COPY_COMING : COPY_NONE;
	WEFT_LIST_FOR_EACH(at, &cluster->pins) {
		struct cluster_pin *pin = PIN_OF(at);
		enum copy_state state;
		bool is_on_disk;

		if (pin->uid != query->uid || !cache_id_equal(&pin->id, &query->id))
			continue;
		/* The check comes first, because a missing file changes the state. */
		is_on_disk = own_copy(pin) &&
			     weft__holder_check_durability(cluster->holder, &pin->id) == DURABLE_ON_DISK;
		state = weft__pins_own_state(pin);
		answer.number = MAX(answer.number, state);
		if (state == COPY_NONE && !cluster->is_draining)
			answer.status = own_copy(pin) ? -WEFT_EIO : pin->failure;
		if (state == COPY_KEPT && is_on_disk)
			answer.flags |= TRANSFER_ON_DISK;
		if (query->member_count < 2 || query->members[0] != pin->key)
			continue;
		if (query->members[1] > pin->spare_count)
			pin->spare_count = (uint32_t)MIN(query->members[1], PIN_CANDIDATES_MAX);
		if (state == COPY_KEPT && pin->has_zones && pin->rank < pin->copies) {
			answer.flags |= TRANSFER_PREFERRED;
			pin->lease_end_ns = weft_worker_renew_now(cluster->worker) + PIN_LEASE_NS;
		}
	}
	if (query->member_count)
		describe_other_versions(cluster, query, &answer);
	return answer;
}

void weft__pins_on_query(struct weft_cache_cluster *cluster, uint64_t from, const struct weft__transfer_message *query)
{
	struct weft__transfer_message answer = weft__pins_answer(cluster, query);

	weft__transfer_send(cluster, from, &answer);
}

void weft__pins_on_answer(struct weft_cache_cluster *cluster, uint64_t from,
			  const struct weft__transfer_message *answer)
{
	WEFT_LIST_FOR_EACH(at, &cluster->pins) {
		struct cluster_pin *pin = PIN_OF(at);

		for (size_t i = 0; pin->tag == answer->tag && i < pin->candidate_count; i++)
			if (pin->candidates[i].member == from && answer->number <= COPY_KEPT) {
				pin->candidates[i].state = (enum copy_state)answer->number;
				pin->candidates[i].is_preferred = answer->flags & TRANSFER_PREFERRED;
				pin->candidates[i].is_full = is_full(answer->status);
			}
	}
}

/* ---- the desired state ---- */

static void drop_all(struct weft_list *pins)
{
	WEFT_LIST_FOR_EACH(at, pins) {
		struct cluster_pin *pin = PIN_OF(at);

		stop_retrieving(pin);
		weft__release_stop(pin);
		weft_problem_clear(PROBLEM, pin->subject);
		weft_timer_cancel(pin->cluster->worker, &pin->timer);
		weft_list_remove(at);
		free(pin);
	}
}

/* Takes the pin with that label out of the old ones, or makes one. Both lists have the same order, as a rule. */
static struct cluster_pin *take_pin(struct weft_cache_cluster *cluster, struct weft_list *old, const char *label)
{
	struct cluster_pin *pin;

	WEFT_LIST_FOR_EACH(at, old)
		if (strncmp(PIN_OF(at)->label, label, WEFT_CACHE_NAME_MAX) == 0) {
			weft_list_remove(at);
			return PIN_OF(at);
		}
	pin = calloc(1, sizeof *pin);
	if (pin) {
		pin->cluster = cluster;
		snprintf(pin->label, sizeof pin->label, "%s", label);
		pin->key = weft_overlay_id(pin->label);
		weft_timer_init(&pin->timer, on_timer, pin);
		weft_timer_init(&pin->release_timer, weft__release_on_timer, pin);
	}
	return pin;
}

void weft__pins_subject(const struct weft_cache_cluster_pin *pin, char subject[WEFT_CACHE_NAME_MAX + 1])
{
	if (pin->alias)
		snprintf(subject, WEFT_CACHE_NAME_MAX + 1, "#%" PRIu64, pin->alias);
	else
		snprintf(subject, WEFT_CACHE_NAME_MAX + 1, "%s", pin->label);
}

static void retarget(struct cluster_pin *pin, const struct weft_cache_cluster_pin *wanted)
{
	char subject[sizeof pin->subject];

	weft__pins_subject(wanted, subject);
	if (strcmp(pin->subject, subject) == 0 && pin->copies == wanted->copies && pin->uid == wanted->uid &&
	    cache_id_equal(&pin->id, &wanted->id))
		return;
	stop_retrieving(pin);
	weft_problem_clear(PROBLEM, pin->subject);
	stpcpy(pin->subject, subject);
	pin->id = wanted->id;
	pin->uid = wanted->uid;
	pin->copies = wanted->copies;
	pin->spare_count = PIN_SPARES;
	pin->failure = 0;
	if (!pin->cluster->is_draining && has_blob(pin)) { /* it may be the only copy, so it cannot wait for a round */
		struct cache_keep keep = pin_keep(pin);

		pin->failure = weft__holder_keep(pin->cluster->holder, &keep);
	}
	weft__release_restart(pin);
	pin->tag = pin->vacant_rounds = pin->short_rounds = 0;
	weft_timer_set(pin->cluster->worker, &pin->timer, 0);
}

int weft_cache_cluster_set_pins(struct weft_cache_cluster *cluster, const struct weft_cache_cluster_pin *pins,
				size_t count)
{
	struct weft_list old, *at;
	int rc;

	for (size_t i = 0; i < count; i++)
		if (pins[i].copies > WEFT_CACHE_COPIES_MAX && pins[i].copies != WEFT_CACHE_ALL_HOSTS)
			return weft_set_error(WEFT_EINVAL, "a pin is for all hosts, or for at most %d copies",
					      WEFT_CACHE_COPIES_MAX);
	rc = weft__audit_set(cluster, pins, count);
	weft_list_init(&old);
	while ((at = weft_list_pop_front(&cluster->pins)))
		weft_list_push_back(&old, at);
	for (size_t i = 0; cluster->holder && i < count; i++) {
		struct cluster_pin *pin = pins[i].copies ? take_pin(cluster, &old, pins[i].label) : NULL;

		if (pin) {
			weft_list_push_back(&cluster->pins, &pin->link);
			retarget(pin, &pins[i]);
		} else if (pins[i].copies) {
			rc = weft_set_error(WEFT_ENOMEM, "no memory for a cluster-wide pin");
		}
	}
	drop_all(&old);
	cluster->knows_pins = rc == 0; /* a missing pin must not release its copies */
	weft__release_review(cluster);
	return rc;
}

/* The holder keeps the copies, so that they also stay on disk. */
void weft__pins_close(struct weft_cache_cluster *cluster)
{
	drop_all(&cluster->pins);
}
