/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The origin of a broadcast. It tells each receiver whom to fetch from, and repeats that until the receiver reports a result.
 */
#include "transfer/retrieval.h"
#include "transfer/scheduler.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

#define PUSH_INTERVAL_NS (1000 * TRANSFER_MS)
#define PUSH_INTERVAL_PER_HOST_NS (32 * TRANSFER_MS) /* receivers report their result unasked */
#define UNANSWERED_MAX 20                            /* pushes, after which a receiver is given up */
#define REFETCHES_MAX 3                              /* by a live receiver that was unreachable, or reached no source */
#define CHAIN_BYTES_PER_HOST (4 * WEFT_BLOB_CHUNK_BYTES) /* each hop delays the last host by a chunk */

struct broadcast_receiver {
	int status; /* -WEFT_EAGAIN until it is known */
	uint32_t piece_count;
	unsigned int unanswered, refetches;
	bool has_accepted;
	uint64_t push_ns;
};

struct cache_broadcast {
	struct weft_list link;
	struct weft_cache_cluster *cluster;
	struct cache_remote_request *request;
	struct cache_retrieval retrieval;
	bool is_ready; /* it has the blob */
	uint64_t tag;
	bool includes_self;
	size_t count;
	uint64_t *ids; /* sorted */
	struct broadcast_receiver *receivers;
};

#define BROADCAST_OF(at) WEFT_CONTAINER_OF(at, struct cache_broadcast, link)

static int compare_ids(const void *a, const void *b)
{
	uint64_t left = *(const uint64_t *)a, right = *(const uint64_t *)b;

	return (left > right) - (left < right);
}

static struct broadcast_receiver *find_receiver(const struct cache_broadcast *broadcast, uint64_t member)
{
	const uint64_t *id = bsearch(&member, broadcast->ids, broadcast->count, sizeof member, compare_ids);

	return id ? &broadcast->receivers[id - broadcast->ids] : NULL;
}

void weft__cache_broadcast_cancel(struct cache_remote_request *request)
{
	struct cache_broadcast *broadcast = request->user;

	weft__retrieval_close(&broadcast->retrieval);
	weft__backlog_cancel(broadcast->cluster, broadcast->tag);
	weft_list_remove(&broadcast->link);
	free(broadcast->ids);
	free(broadcast->receivers);
	free(broadcast);
}

static void finish(struct cache_broadcast *broadcast, int status, uint64_t host_count)
{
	struct cache_remote_request *request = broadcast->request;

	weft__cache_broadcast_cancel(request);
	weft__remote_request_done(request, status, host_count);
}

/* ---- starting ---- */

/* Keeps only the receivers that the request names. */
static int select_named(const struct weft_cache_cluster *cluster, struct cache_broadcast *broadcast)
{
	size_t kept = 0;

	for (const char *next = broadcast->request->members; *next; next += *next == ',') {
		size_t len = strcspn(next, ",");
		struct broadcast_receiver *receiver;
		char name[WEFT_NAME_MAX + 2];

		snprintf(name, sizeof name, "%.*s", (int)MIN(len, sizeof name - 1), next);
		next += len;
		receiver = find_receiver(broadcast, weft_overlay_id(name));
		if (receiver)
			receiver->status = -WEFT_EAGAIN;
		else if (weft_overlay_id(name) == cluster->self)
			broadcast->includes_self = true;
		else
			return weft_set_error(WEFT_EUNREACHABLE, "no member \"%s\" is running: see weft members", name);
	}
	for (size_t i = 0; i < broadcast->count; i++)
		if (broadcast->receivers[i].status)
			broadcast->ids[kept++] = broadcast->ids[i];
	broadcast->count = kept;
	return 0;
}

static int choose_receivers(const struct weft_cache_cluster *cluster, struct cache_broadcast *broadcast)
{
	struct weft__member_list members;
	int rc = 0;

	if (weft__transfer_members(cluster, MEMBERS_ROSTER, 0, &members)) {
		broadcast->ids = members.ids;
		broadcast->count = members.count;
		broadcast->receivers = calloc(members.count + 1, sizeof *broadcast->receivers);
	}
	if (!broadcast->receivers)
		return weft_set_error(WEFT_ENOMEM, "no memory for a broadcast");
	qsort(broadcast->ids, broadcast->count, sizeof *broadcast->ids, compare_ids);
	if (*broadcast->request->members)
		rc = select_named(cluster, broadcast);
	else
		broadcast->includes_self = true;
	for (size_t i = 0; i < broadcast->count; i++)
		broadcast->receivers[i].status = -WEFT_EAGAIN;
	return rc;
}

static void on_retrieval(struct cache_retrieval *retrieval, int status)
{
	struct cache_broadcast *broadcast = WEFT_CONTAINER_OF(retrieval, struct cache_broadcast, retrieval);
	struct cache_remote_request *request = broadcast->request;

	if (status == 0 && request->pin && broadcast->includes_self)
		status = weft__holder_pin(retrieval->cluster->holder, &request->id, request->uid, true);
	broadcast->is_ready = status == 0;
	if (status == -WEFT_EAGAIN)
		weft__retrieval_report(retrieval, request);
	else if (status < 0)
		finish(broadcast, status, 0);
}

void weft__cache_broadcast_start(void *user, struct cache_remote_request *request)
{
	struct cache_broadcast *broadcast = calloc(1, sizeof *broadcast);
	struct weft_cache_cluster *cluster = user;
	int rc;

	if (!broadcast) {
		weft__remote_request_done(request, weft_set_error(WEFT_ENOMEM, "no memory for a broadcast"), 0);
		return;
	}
	request->user = broadcast;
	broadcast->cluster = cluster;
	broadcast->request = request;
	broadcast->tag = weft__transfer_unique(cluster);
	weft_list_push_back(&cluster->broadcasts, &broadcast->link);
	broadcast->retrieval = (struct cache_retrieval){.id = request->id,
							.uid = request->uid,
							.with_parts = true,
							.update = on_retrieval};
	weft__retrieval_open(cluster, &broadcast->retrieval);
	rc = choose_receivers(cluster, broadcast);
	if (rc < 0)
		finish(broadcast, rc, 0);
	weft__transfer_wake(cluster);
}

/* ---- collecting results ---- */

void weft__cache_broadcast_on_report(struct weft_cache_cluster *cluster, uint64_t from,
				     const struct weft__transfer_message *report)
{
	WEFT_LIST_FOR_EACH(at, &cluster->broadcasts) {
		struct broadcast_receiver *receiver = find_receiver(BROADCAST_OF(at), from);

		if (BROADCAST_OF(at)->tag != report->tag || !receiver || receiver->status != -WEFT_EAGAIN)
			continue;
		if (report->status == -WEFT_ENOTSUP && receiver->has_accepted)
			continue; /* it is stopping, perhaps to restart */
		receiver->has_accepted |= report->status == -WEFT_EAGAIN;
		receiver->status = transfer_report_status(report, BROADCAST_OF(at)->retrieval.parts);
		receiver->piece_count = report->number;
		receiver->unanswered = 0;
	}
}

void weft__cache_broadcast_member_restarted(struct weft_cache_cluster *cluster, uint64_t member)
{
	WEFT_LIST_FOR_EACH(at, &cluster->broadcasts) {
		struct broadcast_receiver *receiver = find_receiver(BROADCAST_OF(at), member);

		if (receiver) /* its copy is lost */
			*receiver = (struct broadcast_receiver){.status = -WEFT_EAGAIN};
	}
}

/* A chain has one flow on each link where the trees have two that compete, but it is deeper. */
static bool uses_chain(const struct cache_broadcast *broadcast)
{
	return broadcast->count <= SCHEDULER_CHAIN_LENGTH &&
	       broadcast->retrieval.total_bytes >= broadcast->count * CHAIN_BYTES_PER_HOST;
}

static bool push(struct weft_cache_cluster *cluster, const struct cache_broadcast *broadcast, size_t index)
{
	struct weft__transfer_message message = {.type = TRANSFER_PUSH,
						 .flags = broadcast->request->pin ? TRANSFER_PIN : 0,
						 .uid = broadcast->request->uid,
						 .tag = broadcast->tag,
						 .id = broadcast->request->id};

	if (broadcast->retrieval.parts)
		message.flags |= TRANSFER_DIRECTORY;
	if (uses_chain(broadcast)) {
		message.flags |= TRANSFER_CHAIN;
		for (size_t at = index; at > 0 && message.number < SCHEDULER_ANCESTORS_MAX; at--)
			message.members[message.number++] = broadcast->ids[at - 1];
		message.member_count = message.number;
	} else {
		message.number = weft__tree_ancestors(broadcast->ids, broadcast->count, index, 0, message.members);
		message.member_count = message.number + weft__tree_ancestors(broadcast->ids, broadcast->count, index, 1,
									     message.members + message.number);
	}
	return weft__transfer_send(cluster, broadcast->ids[index], &message);
}

_Static_assert(WEFT_OVERLAY_MEMBERS_MAX < 1 << TRANSFER_MEMBERS_MAX / 2, "a push has room for all ancestors");

static void conclude(const struct weft_cache_cluster *cluster, struct cache_broadcast *broadcast)
{
	struct weft__name_list failed = {0};
	size_t done = 0;
	int status = 0;

	for (size_t i = 0; i < broadcast->count; i++) {
		int result = broadcast->receivers[i].status;

		done += result == 0;
		/* A member without a cache counts only if it was named. */
		if (result == 0 || (result == -WEFT_ENOTSUP && !*broadcast->request->members))
			continue;
		status = status ?: result;
		weft__name_list_add(&failed, cluster, broadcast->ids[i], weft_error_text(result));
	}
	if (failed.count)
		weft_set_error(-status, "the blob reached %zu of %zu hosts; it is missing on %s", done,
			       done + failed.count, failed.text);
	finish(broadcast, status, done);
}

struct awaited_host {
	uint64_t id;
	bool is_awaited;
};

static void note_awaited(const struct weft_mesh_host *host, void *user)
{
	struct awaited_host *wanted = user;

	wanted->is_awaited |= host->id == wanted->id && host->state == WEFT_MESH_UNREACHABLE;
}

static bool is_awaited(const struct weft_cache_cluster *cluster, uint64_t member)
{
	struct awaited_host wanted = {.id = member};

	weft_mesh_roster(cluster->mesh, note_awaited, &wanted);
	return wanted.is_awaited;
}

/* Pushes again, or gives the receiver up. False: the overlay has no room for the push. */
static bool retry(struct weft_cache_cluster *cluster, struct cache_broadcast *broadcast, size_t index)
{
	struct broadcast_receiver *receiver = &broadcast->receivers[index];
	enum weft_overlay_state state = weft__transfer_state(cluster, broadcast->ids[index]);

	if (weft__absence_of(cluster, broadcast->ids[index]) && receiver->has_accepted)
		receiver->unanswered = 0;
	else if (state != WEFT_OVERLAY_ALIVE && is_awaited(cluster, broadcast->ids[index]))
		return true;
	else if (state == WEFT_OVERLAY_LEFT || state == WEFT_OVERLAY_DEAD)
		receiver->status = -WEFT_EUNREACHABLE;
	else if (receiver->unanswered >= UNANSWERED_MAX)
		receiver->status = -WEFT_ETIMEDOUT;
	if (receiver->status != -WEFT_EAGAIN || state == WEFT_OVERLAY_LEFT || state == WEFT_OVERLAY_DEAD)
		return true;
	if (weft__backlog_has(cluster, broadcast->ids[index], broadcast->tag) || !push(cluster, broadcast, index))
		return false;
	receiver->unanswered++;
	return true;
}

static void report_progress(const struct weft_cache_cluster *cluster, const struct cache_broadcast *broadcast)
{
	uint64_t size_bytes = broadcast->retrieval.total_bytes, done_bytes = 0;
	struct weft__name_list pending = {0};
	char text[REMOTE_WAIT_BYTES];

	for (size_t i = 0; i < broadcast->count; i++) {
		const struct broadcast_receiver *receiver = &broadcast->receivers[i];

		if (receiver->status == -WEFT_EAGAIN)
			weft__name_list_add(&pending, cluster, broadcast->ids[i], NULL);
		done_bytes += receiver->status == -WEFT_EAGAIN
				      ? MIN(receiver->piece_count * WEFT_BLOB_CHUNK_BYTES, size_bytes)
				      : size_bytes;
	}
	snprintf(text, sizeof text, "waiting for the receivers, which go on fetching: %s", pending.text);
	weft__remote_request_progress(broadcast->request, done_bytes / MAX(broadcast->count, 1), size_bytes, text);
}

static void step(struct weft_cache_cluster *cluster, struct cache_broadcast *broadcast, uint64_t now_ns)
{
	bool is_pending = false;

	for (size_t i = 0; i < broadcast->count; i++) {
		struct broadcast_receiver *receiver = &broadcast->receivers[i];

		/* This host has the blob and the receiver is alive, so somebody was probably only overloaded. */
		if (receiver->status == -WEFT_EUNREACHABLE && receiver->refetches < REFETCHES_MAX &&
		    weft__transfer_state(cluster, broadcast->ids[i]) == WEFT_OVERLAY_ALIVE) {
			receiver->status = -WEFT_EAGAIN;
			receiver->refetches++;
		}
		if (receiver->status == -WEFT_EAGAIN && now_ns >= receiver->push_ns && retry(cluster, broadcast, i))
			receiver->push_ns = now_ns + PUSH_INTERVAL_NS +
					    (receiver->unanswered ? broadcast->count * PUSH_INTERVAL_PER_HOST_NS : 0);
		is_pending |= receiver->status == -WEFT_EAGAIN;
	}
	if (!is_pending)
		conclude(cluster, broadcast);
	else if (weft__remote_request_wants_progress(broadcast->request))
		report_progress(cluster, broadcast);
}

void weft__cache_broadcast_step(struct weft_cache_cluster *cluster)
{
	WEFT_LIST_FOR_EACH(at, &cluster->broadcasts)
		if (BROADCAST_OF(at)->is_ready)
			step(cluster, BROADCAST_OF(at), weft_worker_now(cluster->worker));
}

void weft__cache_broadcast_close(struct weft_cache_cluster *cluster)
{
	WEFT_LIST_FOR_EACH(at, &cluster->broadcasts)
		finish(BROADCAST_OF(at), weft_set_error(WEFT_ECLOSED, "the cache is shutting down"), 0);
}
