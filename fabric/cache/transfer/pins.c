/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Works towards the cluster-wide pins. For a number of copies, rendezvous hashing ranks the members, and those near the top ask
 * each other who keeps the blob. A member takes a copy if too few above it do, and gives one up only when enough above it have
 * confirmed theirs. So a member that is full, has no cache or predates pins is passed over, and no move loses a copy.
 */
#include "transfer/retrieval.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <weft/hash.h>
#include <weft/log.h>
#include <weft/problem.h>

#define SPARES 4 /* candidates beyond the number of copies */
#define CANDIDATES_MAX (WEFT_CACHE_COPIES_MAX + SPARES)
#define ANSWER_NS (1000 * TRANSFER_MS)
#define INTERVAL_NS (4000 * TRANSFER_MS)
#define PROBLEM "cache pin"

enum copy_state { COPY_UNKNOWN, COPY_NONE, COPY_COMING, COPY_KEPT };

struct candidate {
	uint64_t member, score;
	enum copy_state state;
};

struct cluster_pin {
	struct weft_list link;
	struct weft_cache_cluster *cluster;
	char label[WEFT_CACHE_NAME_MAX + 1], subject[WEFT_CACHE_NAME_MAX + 1];
	struct weft_blob_id id;
	uint32_t uid, copies;
	struct weft_timer timer;

	/* It stays until its successor is complete, so this may be an older version. */
	struct {
		struct weft_blob_id id;
		uint32_t uid;
		bool exists;
	} kept;
	struct cache_retrieval retrieval;
	bool is_retrieving, has_failed;

	uint64_t tag; /* of the round whose answers it awaits, or 0 */
	struct candidate candidates[CANDIDATES_MAX];
	size_t candidate_count, rank; /* rank is candidate_count if this member is not one */
	unsigned int vacant_rounds, short_rounds;
};

#define PIN_OF(at) WEFT_CONTAINER_OF(at, struct cluster_pin, link)

/* ---- this member's copy ---- */

static bool is_kept(const struct cluster_pin *pin)
{
	return pin->kept.exists && pin->kept.uid == pin->uid && cache_id_equal(&pin->kept.id, &pin->id);
}

static enum copy_state own_state(const struct cluster_pin *pin)
{
	if (pin->cluster->is_draining)
		return COPY_NONE;
	return is_kept(pin) ? COPY_KEPT : pin->is_retrieving && !pin->has_failed ? COPY_COMING : COPY_NONE;
}

static void stop_retrieving(struct cluster_pin *pin)
{
	if (pin->is_retrieving)
		weft__retrieval_close(&pin->retrieval);
	pin->is_retrieving = false;
}

static void release(struct cluster_pin *pin)
{
	if (pin->kept.exists)
		weft__holder_unkeep(pin->cluster->holder, &pin->kept.id, pin->kept.uid);
	pin->kept.exists = false;
}

static void on_retrieval(struct cache_retrieval *retrieval, int status)
{
	struct cluster_pin *pin = WEFT_CONTAINER_OF(retrieval, struct cluster_pin, retrieval);

	if (status == -WEFT_EAGAIN)
		return;
	if (status == 0 || status == -WEFT_ENOSPC || status == -WEFT_EQUOTA) /* both versions may not fit */
		release(pin);
	if (status == 0)
		status = weft__holder_keep(pin->cluster->holder, &pin->id, pin->uid);
	if (status == 0) {
		pin->kept.id = pin->id;
		pin->kept.uid = pin->uid;
		pin->kept.exists = true;
	} else if (!pin->has_failed) {
		weft_log(WEFT_LOG_INFO, "cache", "cannot keep a copy of %s: %s", pin->label, weft_last_error());
	}
	pin->has_failed = status < 0;
	if (pin->copies == WEFT_CACHE_ALL_HOSTS && status < 0)
		weft_problem_raise(WEFT_PROBLEM_WARNING, PROBLEM, pin->subject, WEFT_NEVER,
				   "has no copy on this host: %s",
				   status == -WEFT_ENOENT ? "no host has the blob" : weft_error_text(status));
	else if (pin->copies == WEFT_CACHE_ALL_HOSTS)
		weft_problem_clear(PROBLEM, pin->subject);
	stop_retrieving(pin);
}

static void take_copy(struct cluster_pin *pin)
{
	if (is_kept(pin) || pin->is_retrieving || pin->cluster->is_draining)
		return;
	pin->retrieval =
		(struct cache_retrieval){.id = pin->id, .uid = pin->uid, .with_parts = true, .update = on_retrieval};
	pin->is_retrieving = true;
	weft__retrieval_open(pin->cluster, &pin->retrieval);
}

/* ---- rounds ---- */

static void add_candidate(struct cluster_pin *pin, uint64_t member)
{
	struct candidate candidate = {member, weft_hash_u64(member ^ weft_overlay_id(pin->label)), COPY_UNKNOWN};
	size_t at = pin->candidate_count, limit = pin->copies + SPARES;

	pin->candidate_count = MIN(pin->candidate_count + 1, limit);
	for (; at > 0 && pin->candidates[at - 1].score < candidate.score; at--)
		if (at < limit)
			pin->candidates[at] = pin->candidates[at - 1];
	if (at < limit)
		pin->candidates[at] = candidate;
}

static bool has_blob(const struct cluster_pin *pin)
{
	return weft__holder_has_whole(pin->cluster->holder, &pin->id, pin->uid);
}

/* Sets the tag if this member takes part. */
static void start_round(struct cluster_pin *pin)
{
	struct weft_cache_cluster *cluster = pin->cluster;
	struct weft__transfer_message query = {.type = TRANSFER_QUERY,
					       .flags = TRANSFER_KEPT,
					       .uid = pin->uid,
					       .id = pin->id};
	struct weft__member_list members;

	if (!weft__transfer_members(cluster, MEMBERS_NOT_GONE, 0, &members))
		return;
	pin->candidate_count = 0;
	add_candidate(pin, cluster->self);
	for (size_t i = 0; i < members.count; i++)
		add_candidate(pin, members.ids[i]);
	free(members.ids);
	for (pin->rank = 0; pin->rank < pin->candidate_count && pin->candidates[pin->rank].member != cluster->self;)
		pin->rank++;
	if (pin->rank == pin->candidate_count && !pin->kept.exists && !pin->is_retrieving && !has_blob(pin)) {
		weft_problem_clear(PROBLEM, pin->subject);
		return;
	}
	pin->tag = query.tag = weft__transfer_unique(cluster);
	for (size_t i = 0; i < pin->candidate_count; i++)
		if (i != pin->rank)
			weft__transfer_send(cluster, pin->candidates[i].member, &query);
}

/* Counts the first candidates that are at least in that state. An absent one is expected to return with its copy. */
static uint32_t count_copies(const struct cluster_pin *pin, size_t end, enum copy_state least)
{
	uint32_t count = 0;

	for (size_t i = 0; i < end; i++) {
		enum copy_state state = i == pin->rank ? own_state(pin) : pin->candidates[i].state;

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
				   "has fewer than %u copies: add hosts, make room or put it again", pin->copies);
	else
		weft_problem_clear(PROBLEM, pin->subject);
}

static void end_round(struct cluster_pin *pin)
{
	bool is_vacant = count_copies(pin, pin->rank, COPY_COMING) < pin->copies;

	pin->tag = 0;
	pin->vacant_rounds = is_vacant ? pin->vacant_rounds + 1 : 0;
	if (count_copies(pin, pin->rank, COPY_KEPT) >= pin->copies) {
		stop_retrieving(pin);
		release(pin);
	} else if (pin->vacant_rounds > 1 || has_blob(pin)) { /* a spare waits a round: the others may be late */
		take_copy(pin);
	}
	report_shortage(pin);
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
	if (pin->copies != WEFT_CACHE_ALL_HOSTS || !is_kept(pin))
		weft_timer_set(worker, timer, weft_worker_now(worker) + (pin->tag ? ANSWER_NS : INTERVAL_NS));
}

void weft__pins_on_query(struct weft_cache_cluster *cluster, uint64_t from, const struct weft__transfer_message *query)
{
	struct weft__transfer_message answer = {.type = TRANSFER_SEARCHED,
						.flags = TRANSFER_KEPT,
						.tag = query->tag,
						.number = COPY_NONE};

	WEFT_LIST_FOR_EACH(at, &cluster->pins)
		if (PIN_OF(at)->uid == query->uid && cache_id_equal(&PIN_OF(at)->id, &query->id))
			answer.number = MAX(answer.number, own_state(PIN_OF(at)));
	if (cluster->holder)
		weft__transfer_send(cluster, from, &answer);
}

void weft__pins_on_answer(struct weft_cache_cluster *cluster, uint64_t from,
			  const struct weft__transfer_message *answer)
{
	WEFT_LIST_FOR_EACH(at, &cluster->pins) {
		struct cluster_pin *pin = PIN_OF(at);

		for (size_t i = 0; pin->tag == answer->tag && i < pin->candidate_count; i++)
			if (pin->candidates[i].member == from && answer->number <= COPY_KEPT)
				pin->candidates[i].state = (enum copy_state)answer->number;
	}
}

/* ---- the desired state ---- */

static void drop_all(struct weft_list *pins)
{
	WEFT_LIST_FOR_EACH(at, pins) {
		struct cluster_pin *pin = PIN_OF(at);

		stop_retrieving(pin);
		release(pin);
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
		weft_timer_init(&pin->timer, on_timer, pin);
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
	pin->has_failed = false;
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
	if (cluster->holder)
		weft__holder_pins_known(cluster->holder, true);
	return rc;
}

/* The copies stay pinned, so that they also stay on disk. */
void weft__pins_close(struct weft_cache_cluster *cluster)
{
	if (cluster->holder)
		weft__holder_pins_known(cluster->holder, false);
	WEFT_LIST_FOR_EACH(at, &cluster->pins) {
		struct cluster_pin *pin = PIN_OF(at);

		if (pin->kept.exists)
			weft__holder_retain(cluster->holder, &pin->kept.id, pin->kept.uid);
		pin->kept.exists = false;
	}
	drop_all(&cluster->pins);
}
