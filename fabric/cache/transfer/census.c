/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Asks each host of the roster for its copy of a pin, and decides whether the current version is as durable as the pin asks.
 */
#include "transfer/pins.h"

#include <stdio.h>
#include <stdlib.h>

struct census_host {
	uint64_t id;
	enum weft_mesh_host_state reach;
	bool has_answered;
	enum copy_state state;
	unsigned int flags;
	int status;
};

struct cache_census {
	struct weft_list link;
	struct weft_cache_cluster *cluster;
	cache_census_fn *done;
	void *user;
	struct weft__transfer_message query;
	struct weft_cache_copies result;
	uint64_t deadline_ns;
	size_t count, capacity, awaited_count;
	struct census_host hosts[];
};

struct census_tally {
	uint32_t durable, on_disk, coming;
	uint32_t silent;  /* unreachable or slow, and not gone */
	uint32_t stale;   /* with an earlier version instead */
	uint32_t lacking; /* all that could have a copy and do not */
	struct weft__name_list missing;
};

#define CENSUS_OF(at) WEFT_CONTAINER_OF(at, struct cache_census, link)

static void note_answer(struct cache_census *census, struct census_host *host,
			const struct weft__transfer_message *answer)
{
	bool knows_pins = answer->type == TRANSFER_COPY_STATE && answer->number <= COPY_KEPT;

	host->has_answered = true;
	host->state = knows_pins ? (enum copy_state)answer->number : COPY_UNKNOWN;
	host->flags = knows_pins ? answer->flags : 0;
	host->status = answer->status;
	if (host->flags & TRANSFER_PREVIOUS && !census->result.has_previous) {
		census->result.has_previous = true;
		census->result.previous = answer->id;
	}
}

static void add_host(const struct weft_mesh_host *host, void *user)
{
	struct cache_census *census = user;

	if (census->count < census->capacity)
		census->hosts[census->count++] = (struct census_host){.id = host->id, .reach = host->state};
}

static void ask(struct cache_census *census, struct census_host *host)
{
	struct weft_cache_cluster *cluster = census->cluster;

	if (host->id == cluster->self) {
		struct weft__transfer_message answer = weft__pins_answer(cluster, &census->query);

		note_answer(census, host, &answer);
	} else if (host->reach == WEFT_MESH_REACHABLE) {
		if (weft__features_of(cluster, host->id) == FEATURES_UNKNOWN)
			weft__features_ask(cluster, host->id);
		weft__transfer_send(cluster, host->id, &census->query);
		census->awaited_count++;
	}
}

struct cache_census *weft__census_start(const struct cluster_pin *pin, cache_census_fn *done, void *user)
{
	struct weft_cache_cluster *cluster = pin->cluster;
	size_t capacity = weft__transfer_host_count(cluster);
	struct cache_census *census = malloc(sizeof *census + capacity * sizeof *census->hosts);

	if (!census)
		return NULL;
	*census = (struct cache_census){.cluster = cluster,
					.done = done,
					.user = user,
					.query = weft__pins_query(pin),
					.result = {.id = pin->id, .wanted_count = pin->copies},
					.deadline_ns = weft_worker_now(cluster->worker) + PIN_ANSWER_NS,
					.capacity = capacity};
	weft_mesh_roster(cluster->mesh, add_host, census);
	for (size_t i = 0; i < census->count; i++)
		ask(census, &census->hosts[i]);
	weft_list_push_back(&cluster->censuses, &census->link);
	weft__transfer_wake(cluster);
	return census;
}

void weft__census_cancel(struct cache_census *census)
{
	weft_list_remove(&census->link);
	free(census);
}

void weft__census_on_answer(struct weft_cache_cluster *cluster, uint64_t from,
			    const struct weft__transfer_message *answer)
{
	WEFT_LIST_FOR_EACH(at, &cluster->censuses) {
		struct cache_census *census = CENSUS_OF(at);

		for (size_t i = 0; census->query.tag == answer->tag && i < census->count; i++) {
			struct census_host *host = &census->hosts[i];

			if (host->id == from && !host->has_answered && host->reach == WEFT_MESH_REACHABLE) {
				note_answer(census, host, answer);
				census->awaited_count--;
			}
		}
	}
}

/* NULL if it has no reason to give. */
static const char *reason_of(const struct census_host *host)
{
	if (!host->has_answered)
		return host->reach == WEFT_MESH_REACHABLE ? "no answer" : "unreachable";
	if (host->state == COPY_COMING)
		return "in progress";
	if (host->status == -WEFT_ENOSPC || host->status == -WEFT_EQUOTA)
		return host->flags & TRANSFER_STALE ? "no room beside the previous version" : "no room";
	if (host->status == -WEFT_EIO)
		return "cannot save it";
	return host->status == -WEFT_ENOENT ? "no host has the blob"
	       : host->status               ? weft_error_text(host->status)
					    : NULL;
}

static void count_host(const struct cache_census *census, const struct census_host *host, struct census_tally *tally)
{
	const char *reason = reason_of(host);

	/* It has no cache, or predates pins. Version 0.2 does not answer without a cache. */
	if (host->has_answered ? host->state == COPY_UNKNOWN
			       : host->reach == WEFT_MESH_REACHABLE &&
					 weft__features_of(census->cluster, host->id) == FEATURES_NONE)
		return;
	if (host->state == COPY_KEPT) {
		tally->durable++;
		tally->on_disk += !!(host->flags & TRANSFER_ON_DISK);
		return;
	}
	tally->lacking++;
	tally->coming += host->state == COPY_COMING;
	tally->silent += !host->has_answered && host->reach != WEFT_MESH_GONE;
	tally->stale += !!(host->flags & TRANSFER_STALE);
	if (reason || census->result.wanted_count == WEFT_CACHE_ALL_HOSTS)
		weft__name_list_add(&tally->missing, census->cluster, host->id, reason ?: "not started");
}

/*
 * Copies in memory count only when no copy is on its way to a disk. With too few copies, earlier versions may still go once each
 * host that had one has the current version, since that is then as durable as they were.
 */
static void conclude(struct cache_census *census)
{
	struct weft_cache_copies *result = &census->result;
	struct census_tally tally = {0};

	for (size_t i = 0; i < census->count; i++)
		count_host(census, &census->hosts[i], &tally);
	result->durable_count = tally.durable;
	result->pending_count = tally.coming + tally.silent;
	if (result->wanted_count == WEFT_CACHE_ALL_HOSTS)
		result->is_complete = tally.durable && !tally.lacking;
	else
		result->is_complete = tally.on_disk >= result->wanted_count ||
				      (tally.durable >= result->wanted_count && !tally.coming);
	if (!result->is_complete)
		snprintf(result->missing, sizeof result->missing, "%s", tally.missing.text);
	weft_list_remove(&census->link);
	census->done(census->user, result,
		     result->is_complete || (tally.durable && !result->pending_count && !tally.stale));
	free(census);
}

void weft__census_step(struct weft_cache_cluster *cluster)
{
	WEFT_LIST_FOR_EACH(at, &cluster->censuses)
		if (!CENSUS_OF(at)->awaited_count || weft_worker_now(cluster->worker) >= CENSUS_OF(at)->deadline_ns)
			conclude(CENSUS_OF(at));
}

void weft__census_close(struct weft_cache_cluster *cluster)
{
	WEFT_LIST_FOR_EACH(at, &cluster->censuses)
		conclude(CENSUS_OF(at));
}

/* ---- for a client ---- */

static void reply(void *user, const struct weft_cache_copies *result, bool may_release)
{
	struct cache_remote_request *request = user;

	(void)may_release;
	memcpy(request->copies, result, sizeof *result);
	weft__remote_request_done(request, 0, 0);
}

void weft__census_request(void *user, struct cache_remote_request *request)
{
	struct weft_cache_cluster *cluster = user;

	WEFT_LIST_FOR_EACH(at, &cluster->pins) {
		if (strcmp(PIN_OF(at)->label, request->members) != 0)
			continue;
		request->user = weft__census_start(PIN_OF(at), reply, request);
		if (!request->user)
			weft__remote_request_done(request, weft_set_error(WEFT_ENOMEM, "no memory to count copies"), 0);
		return;
	}
	weft__remote_request_done(request,
				  weft_set_error(WEFT_ENOENT, "%.200s is not pinned cluster-wide", request->members),
				  0);
}
