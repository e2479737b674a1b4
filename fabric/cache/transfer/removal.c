/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A removal from all hosts. Each host of the roster confirms it, or it is recorded for that host. A get can copy the blob from a
 * host that still has it to one that has confirmed, so the hosts are asked again until none had a copy.
 */
#include "transfer/fetch.h"
#include "transfer/pins.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

#define RETRANSMIT_NS (1000 * TRANSFER_MS)
#define POLL_NS (10 * TRANSFER_MS) /* at first, while a host's disk is busy */
#define RECORD_INTERVAL_NS (3000 * TRANSFER_MS)
#define AWAY_NS (30000 * TRANSFER_MS) /* after which a host without a record fails the removal */
#define UNANSWERED_MAX 10

struct removal_host {
	uint64_t id;
	int status; /* -WEFT_EAGAIN until it is known */
	bool is_recorded;
	unsigned int unanswered;
	uint64_t ask_ns, record_ns, heard_ns;
};

struct cache_removal {
	struct weft_list link;
	struct weft_cache_cluster *cluster;
	struct cache_remote_request *request;
	struct weft_timer timer;
	uint64_t serial, tag, start_ns; /* the last two are of this pass */
	unsigned int pass_count;
	bool has_found_copy;
	size_t count, capacity;
	struct removal_host hosts[];
};

#define REMOVAL_OF(at) WEFT_CONTAINER_OF(at, struct cache_removal, link)

/* ---- each host ---- */

static bool is_arriving(const struct weft_cache_cluster *cluster, const struct weft_blob_id *id)
{
	WEFT_LIST_FOR_EACH(at, &cluster->retrievals) {
		const struct cache_retrieval *retrieval = WEFT_CONTAINER_OF(at, struct cache_retrieval, link);
		const struct cache_fetch *fetch = retrieval->waiters[0].fetch;

		if (cache_id_equal(&retrieval->id, id) && (!fetch || fetch->scheduler.source_count))
			return true;
	}
	return false;
}

/* Results as for weft__holder_remove_own. */
static int remove_copy(struct weft_cache_cluster *cluster, const struct weft_blob_id *id, uint32_t uid)
{
	return is_arriving(cluster, id) ? -WEFT_EAGAIN : weft__holder_remove_own(cluster->holder, id, uid);
}

void weft__removal_receive(struct weft_cache_cluster *cluster, uint64_t origin,
			   const struct weft__transfer_message *message)
{
	char name[WEFT_NAME_MAX + 1];
	int rc;

	cluster->removal_requests[cluster->removal_request_count++ % REMOVAL_REQUESTS_MAX] =
		(struct removal_request){origin, message->tag, weft_worker_renew_now(cluster->worker)};
	if (cluster->has_unreachable_blobs) /* silence makes an origin of any version record the removal */
		return;
	if (!cluster->holder)
		rc = 0;
	else if (message->member_count) /* a record, which this host applies by itself, and only once */
		rc = weft__records_is_applied(cluster, message->members[0]) ? 0 : -WEFT_EAGAIN;
	else if (!weft__holder_member_may_remove(cluster->holder, weft__transfer_name(cluster, origin, name)))
		rc = -WEFT_EACCES;
	else
		rc = remove_copy(cluster, &message->id, message->uid);
	weft__transfer_send(cluster, origin,
			    &(struct weft__transfer_message){.type = TRANSFER_REPORT,
							     .status = MIN(rc, 0),
							     .number = rc > 0,
							     .tag = message->tag});
}

/* ---- the origin ---- */

void weft__removal_cancel(struct cache_remote_request *request)
{
	struct cache_removal *removal = request->user;

	weft__backlog_cancel(removal->cluster, removal->tag);
	weft_timer_cancel(removal->cluster->worker, &removal->timer);
	weft_list_remove(&removal->link);
	free(removal);
}

static void finish(struct cache_removal *removal, int status)
{
	struct cache_remote_request *request = removal->request;

	weft__removal_cancel(request);
	weft__remote_request_done(request, status, 0);
}

static void start_pass(struct cache_removal *removal)
{
	removal->tag = removal->serial + ++removal->pass_count; /* so that hosts can match requests to records */
	removal->start_ns = weft_worker_now(removal->cluster->worker);
	removal->has_found_copy = false;
	for (struct removal_host *host = removal->hosts; host < removal->hosts + removal->count; host++)
		if (!host->is_recorded)
			*host = (struct removal_host){.id = host->id,
						      .status = -WEFT_EAGAIN,
						      .heard_ns = removal->start_ns};
	weft_timer_set(removal->cluster->worker, &removal->timer, 0);
}

static void note_result(struct cache_removal *removal, struct removal_host *host, int status, bool had_copy)
{
	uint64_t now_ns = weft_worker_now(removal->cluster->worker);

	host->status = status;
	host->unanswered = 0;
	host->heard_ns = now_ns;
	host->ask_ns = now_ns + MIN(POLL_NS + (now_ns - removal->start_ns) / 4, RETRANSMIT_NS);
	removal->has_found_copy |= had_copy || status == -WEFT_EAGAIN;
}

void weft__removal_on_report(struct weft_cache_cluster *cluster, uint64_t from,
			     const struct weft__transfer_message *report)
{
	WEFT_LIST_FOR_EACH(at, &cluster->removals) {
		struct cache_removal *removal = REMOVAL_OF(at);

		for (size_t i = 0; removal->tag == report->tag && i < removal->count; i++) {
			if (removal->hosts[i].id != from || removal->hosts[i].status != -WEFT_EAGAIN)
				continue;
			note_result(removal, &removal->hosts[i], report->status, report->number);
			weft_timer_set(cluster->worker, &removal->timer, 0);
		}
	}
}

static bool is_pinned(const struct cache_removal *removal)
{
	WEFT_LIST_FOR_EACH(at, &removal->cluster->pins)
		if (PIN_OF(at)->uid == removal->request->uid && cache_id_equal(&PIN_OF(at)->id, &removal->request->id))
			return true;
	return false;
}

static void record_for(struct cache_removal *removal, struct removal_host *host, uint64_t now_ns)
{
	struct weft_cache_cluster *cluster = removal->cluster;
	const struct weft_cache_removal record = {.id = removal->request->id,
						  .uid = removal->request->uid,
						  .host = host->id,
						  .origin = cluster->self,
						  .serial = removal->serial};

	host->is_recorded = weft__records_has(cluster, &record);
	if (host->is_recorded) {
		host->status = 0;
	} else if (is_pinned(removal)) {
		host->status = -WEFT_EBUSY;
	} else if (cluster->record_count >= WEFT_CACHE_REMOVALS_MAX) {
		host->status = -WEFT_EQUOTA;
	} else if (now_ns >= host->heard_ns + AWAY_NS) {
		host->status = -WEFT_EUNREACHABLE;
	} else if (now_ns >= host->record_ns) {
		host->record_ns = now_ns + RECORD_INTERVAL_NS;
		weft__records_add(cluster, &record);
	}
}

static void advance(struct cache_removal *removal, struct removal_host *host, uint64_t now_ns)
{
	struct weft_cache_cluster *cluster = removal->cluster;
	const struct cache_remote_request *request = removal->request;
	enum weft_overlay_state state = weft__transfer_state(cluster, host->id);
	bool is_running = state == WEFT_OVERLAY_ALIVE || state == WEFT_OVERLAY_SUSPECT;

	if (host->id == cluster->self) {
		int rc = remove_copy(cluster, &request->id, request->uid);

		note_result(removal, host, MIN(rc, 0), rc > 0);
		return;
	}
	if (is_running && now_ns >= host->ask_ns) {
		host->ask_ns = now_ns + RETRANSMIT_NS;
		host->unanswered++;
		weft__transfer_send(cluster, host->id,
				    &(struct weft__transfer_message){.type = TRANSFER_REMOVE,
								     .uid = request->uid,
								     .tag = removal->tag,
								     .id = request->id});
	}
	if (!is_running || host->unanswered > UNANSWERED_MAX)
		record_for(removal, host, now_ns);
}

static const char *reason_of(int status)
{
	switch (status) {
	case -WEFT_EUNREACHABLE:
		return "away, and the removal cannot be recorded";
	case -WEFT_EQUOTA:
		return "away, and too many removals are recorded";
	case -WEFT_EBUSY:
		return "pinned";
	default:
		return weft_error_text(status);
	}
}

static void conclude(struct cache_removal *removal)
{
	struct weft__name_list failed = {0};
	int status = 0;

	for (const struct removal_host *host = removal->hosts; host < removal->hosts + removal->count; host++) {
		status = status ?: host->status;
		if (host->status)
			weft__name_list_add(&failed, removal->cluster, host->id, reason_of(host->status));
	}
	if (status)
		finish(removal, weft_set_error(-status, "cannot remove the blob from %s", failed.text));
	else if (!removal->has_found_copy)
		finish(removal, 0);
	else if (removal->pass_count == REMOVAL_PASSES_MAX)
		finish(removal,
		       weft_set_error(WEFT_EBUSY, "programs keep putting or fetching the blob; stop them first"));
	else
		start_pass(removal);
}

static void on_timer(struct weft_timer *timer, void *user)
{
	struct cache_removal *removal = user;
	uint64_t now_ns = weft_worker_now(removal->cluster->worker);
	struct weft__name_list pending = {0};
	char text[REMOTE_WAIT_BYTES];

	for (struct removal_host *host = removal->hosts; host < removal->hosts + removal->count; host++) {
		if (host->status == -WEFT_EAGAIN)
			advance(removal, host, now_ns);
		if (host->status == -WEFT_EAGAIN)
			weft__name_list_add(&pending, removal->cluster, host->id, NULL);
	}
	weft__transfer_wake(removal->cluster);
	if (!pending.count) {
		conclude(removal);
		return;
	}
	snprintf(text, sizeof text, "waiting for %s", pending.text);
	if (weft__remote_request_wants_progress(removal->request))
		weft__remote_request_progress(removal->request, 0, 0, text);
	weft_timer_set(removal->cluster->worker, timer, now_ns + POLL_NS);
}

static void add_host(const struct weft_mesh_host *host, void *user)
{
	struct cache_removal *removal = user;

	if (removal->count < removal->capacity)
		removal->hosts[removal->count++] = (struct removal_host){.id = host->id};
}

void weft__removal_start(void *user, struct cache_remote_request *request)
{
	struct weft_cache_cluster *cluster = user;
	size_t capacity = weft__transfer_host_count(cluster);
	struct cache_removal *removal = request->user = malloc(sizeof *removal + capacity * sizeof *removal->hosts);

	if (!removal) {
		weft__remote_request_done(request, weft_set_error(WEFT_ENOMEM, "no memory for a removal"), 0);
		return;
	}
	*removal = (struct cache_removal){.cluster = cluster,
					  .request = request,
					  .serial = weft__transfer_unique(cluster),
					  .capacity = capacity};
	weft_timer_init(&removal->timer, on_timer, removal);
	weft_mesh_roster(cluster->mesh, add_host, removal);
	weft_list_push_back(&cluster->removals, &removal->link);
	start_pass(removal);
	removal->has_found_copy = true; /* this host's has gone already, and version 0.2 does not report its own */
}

void weft__removal_close(struct weft_cache_cluster *cluster)
{
	WEFT_LIST_FOR_EACH(at, &cluster->removals)
		finish(REMOVAL_OF(at), weft_set_error(WEFT_ECLOSED, "the cache is shutting down"));
}
