/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Answers other members' requests for pieces, oldest first, from complete blobs and from those that are still arriving. The
 * limits on pieces in flight bound the memory that serving takes, however many members ask.
 */
#include "transfer/fetch.h"
#include "transfer/stream.h"

#include <stdlib.h>
#include <sys/param.h>

#define QUEUED_MAX 4096
#define KEEPALIVE_NS (1000 * TRANSFER_MS) /* tells a requester that waits that this member has not stalled */
#define EXPECTED_NS (3000 * TRANSFER_MS)

struct piece_request {
	struct piece_send send; /* first: freeing it frees all */
	struct weft_list link;
	struct weft_cache_cluster *cluster;
	uint64_t member, tag;
	struct weft_blob_id id;
	uint32_t uid, piece;
	unsigned int peer_workers, stripe;
	uint64_t keepalive_ns, expected_until_ns;
	uint64_t stall_ns; /* when its stream counts as stalled, unless that completes a piece */
	unsigned int flags;
	uint64_t ancestors[SCHEDULER_ANCESTORS_MAX]; /* to redirect it to */
	unsigned int ancestor_count;
	int refusal;
	bool is_relayed; /* it stays queued until the overlay has taken all fragments */
	size_t relayed_bytes;
	/* What is sent from: one of them, or neither yet */
	struct cache_ref *blob;
	struct cache_fetch *fetch;
	struct cache_region *region;
	struct chunk_read *read;        /* of a blob on disk */
	const struct cache_ref *buffer; /* its result */
	size_t chunk_bytes;
	uint8_t header[MANIFEST_HEADER_BYTES];
};

#define REQUEST_OF(at) WEFT_CONTAINER_OF(at, struct piece_request, link)

static bool reply(const struct piece_request *request, int status)
{
	const struct weft__transfer_message message = {.type = TRANSFER_REPLY, .tag = request->tag, .status = status};

	return (request->is_relayed ? weft__transfer_send : weft__peers_send)(request->cluster, request->member,
									      &message);
}

void weft__serve_on_request(struct weft_cache_cluster *cluster, const struct weft__transfer_message *message,
			    bool is_trusted, bool is_relayed)
{
	struct piece_request *request = cluster->holder && cluster->queued_count < QUEUED_MAX ? malloc(sizeof *request)
											      : NULL;
	uint64_t now_ns = weft_worker_now(cluster->worker);

	if (!request) {
		reply(&(struct piece_request){.cluster = cluster,
					      .member = message->members[0],
					      .tag = message->tag,
					      .is_relayed = is_relayed},
		      cluster->holder ? -WEFT_EBUSY : -WEFT_ENOTSUP);
		return;
	}
	*request = (struct piece_request){.cluster = cluster,
					  .member = message->members[0],
					  .tag = message->tag,
					  .id = message->id,
					  .uid = message->uid,
					  .piece = message->number,
					  .peer_workers = MIN(message->flags >> TRANSFER_WORKERS_SHIFT,
							      WEFT_CACHE_DATA_WORKERS_MAX),
					  .flags = message->flags,
					  .is_relayed = is_relayed,
					  .keepalive_ns = now_ns + KEEPALIVE_NS,
					  .expected_until_ns = message->flags & TRANSFER_EXPECTED ? now_ns + EXPECTED_NS
												  : 0};
	if (!is_trusted)
		request->refusal = -WEFT_EACCES;
	else if (weft__holder_acquire(cluster->holder, &request->id, request->uid, &request->blob) < 0)
		request->blob = NULL;
	weft_list_push_back(&cluster->queued, &request->link);
	cluster->queued_count++;
	if (!request->blob)
		return;
	weft__hand_over_on_request(cluster, message);
	weft__sharing_keep(cluster, &request->id,
			   request->piece + SCHEDULER_SOURCE_WINDOW > cache_chunk_count(request->blob->size_bytes));
	if (request->flags & TRANSFER_SHARING && !is_relayed && request->blob->size_bytes >= WEFT_BLOB_CHUNK_BYTES)
		request->ancestor_count = weft__sharing_join(cluster, message, request->ancestors);
}

static void release(struct piece_request *request)
{
	weft__region_release(&request->region);
	if (request->read)
		weft__chunk_read_close(request->read);
	if (request->blob)
		weft__holder_release(request->blob);
	if (request->fetch)
		request->fetch->users--;
	weft_list_remove(&request->link);
}

static void dequeue(struct piece_request *request)
{
	request->cluster->queued_count--;
	release(request);
	free(request);
}

static unsigned int worker_of(const struct piece_request *request)
{
	return request->stripe % request->cluster->data_worker_count;
}

static void note_progress(const struct piece_request *sent)
{
	uint64_t now_ns = weft_worker_now(sent->cluster->worker);

	WEFT_LIST_FOR_EACH(at, &sent->cluster->sending)
		if (REQUEST_OF(at)->member == sent->member && REQUEST_OF(at)->stripe == sent->stripe)
			REQUEST_OF(at)->stall_ns = now_ns + SCHEDULER_STALL_NS;
}

static void on_sent(struct piece_send *send, int status)
{
	struct piece_request *request = WEFT_CONTAINER_OF(send, struct piece_request, send);
	struct weft_cache_cluster *cluster = request->cluster;

	weft__holder_stats(cluster->holder)->transfer_copied_bytes += send->is_copied ? request->chunk_bytes : 0;
	if (status == 0) {
		note_progress(request);
		weft__holder_stats(cluster->holder)->served_bytes += request->chunk_bytes;
		weft__holder_transfer_stats(cluster->holder)->data_workers[worker_of(request)].sent_bytes +=
			request->chunk_bytes;
	} else if (status != -WEFT_ECLOSED) {
		reply(request, status == -WEFT_EAGAIN ? -WEFT_EBUSY : status);
	}
	cluster->sending_count--;
	release(request);
	free(request);
	weft__transfer_wake(cluster);
}

static bool is_at_limit(const struct weft_cache_cluster *cluster)
{
	return cluster->sending_count >= STREAM_SENDS_PER_WORKER * cluster->data_worker_count;
}

/* A stripe gets a piece whenever it has finished one, so a faster one carries more. */
static uint64_t full_stripes(const struct weft_cache_cluster *cluster, uint64_t member)
{
	unsigned int counts[WEFT_CACHE_DATA_WORKERS_MAX] = {0};
	uint64_t full = 0;

	if (is_at_limit(cluster))
		return UINT64_MAX;
	WEFT_LIST_FOR_EACH(at, &cluster->sending)
		if (REQUEST_OF(at)->member == member && ++counts[REQUEST_OF(at)->stripe] == SCHEDULER_SOURCE_WINDOW)
			full |= UINT64_C(1) << REQUEST_OF(at)->stripe;
	return full;
}

static void describe_piece(struct piece_request *request, const struct cache_ref *blob)
{
	size_t digests_bytes = cache_chunk_count(blob->size_bytes) * sizeof *blob->digests;
	struct piece_send *send = &request->send;

	*send = (struct piece_send){.tag = request->tag, .iov_count = 1, .done = on_sent};
	if (request->piece == 0) {
		weft__manifest_encode(blob, request->header);
		send->iov[0] = (struct iovec){request->header, sizeof request->header};
		send->iov[1] = (struct iovec){(void *)(uintptr_t)blob->digests, digests_bytes};
		send->iov_count += digests_bytes > 0;
	} else {
		uint64_t offset = (request->piece - 1) * WEFT_BLOB_CHUNK_BYTES;
		const uint8_t *data = request->buffer ? request->buffer->data : blob->data + offset;

		request->chunk_bytes = cache_chunk_bytes(blob->size_bytes, request->piece - 1);
		send->iov[0] = (struct iovec){(void *)(uintptr_t)data, request->chunk_bytes};
	}
}

static bool has_read_for(const struct weft_cache_cluster *cluster, uint64_t member)
{
	const struct weft_list *lists[] = {&cluster->sending, &cluster->queued};

	for (size_t i = 0; i < 2; i++)
		WEFT_LIST_FOR_EACH(at, lists[i])
			if (REQUEST_OF(at)->read && REQUEST_OF(at)->member == member)
				return true;
	return false;
}

/* Each member has a window of its own, and gets one buffer even at the limit, so that a slow one holds up no other. */
static int read_chunk(struct piece_request *request, const struct cache_ref *blob)
{
	unsigned int window = MIN(weft__holder_disk_window(request->cluster->holder), SCHEDULER_SOURCE_WINDOW);

	if (request->read)
		return weft__chunk_read_result(request->read, &request->buffer);
	if (is_at_limit(request->cluster) && !request->is_relayed)
		return -WEFT_EAGAIN;
	if (!weft__holder_has_read_buffer(request->cluster->holder) && has_read_for(request->cluster, request->member))
		return -WEFT_EAGAIN;
	WEFT_LIST_FOR_EACH(at, &request->cluster->queued)
		if (REQUEST_OF(at)->read && REQUEST_OF(at)->member == request->member && !--window)
			return -WEFT_EAGAIN;
	return weft__chunk_read_start(blob, request->piece - 1, &request->read) ?: -WEFT_EAGAIN;
}

static int send_piece(struct piece_request *request, const struct cache_ref *blob)
{
	struct weft_cache_cluster *cluster = request->cluster;
	struct transfer_stream *stream;
	uint64_t full;

	if (request->piece > cache_chunk_count(blob->size_bytes))
		return -WEFT_ERANGE;
	request->is_relayed |= weft__peers_is_relayed(cluster, request->member);
	if (blob->is_on_disk && request->piece) {
		int rc = read_chunk(request, blob);

		if (rc < 0)
			return rc;
	}
	if (request->is_relayed) {
		describe_piece(request, blob);
		return weft__relay_send(cluster, request->member, request->tag, request->send.iov,
					request->send.iov_count, &request->relayed_bytes);
	}
	full = full_stripes(cluster, request->member);
	if (full == UINT64_MAX ||
	    (request->piece && !request->buffer &&
	     weft__region_acquire(cluster->send_node, blob, request->piece - 1, false, &request->region) < 0))
		return -WEFT_EAGAIN;
	stream = weft__peers_stream(cluster, request->member, request->peer_workers, full, &request->stripe);
	if (!stream) {
		weft__region_release(&request->region);
		return -WEFT_EAGAIN;
	}
	describe_piece(request, blob);
	request->send.may_lend = request->chunk_bytes > CACHE_SMALL_BYTES; /* a shorter one may lie in a slab */
	request->send.region = weft__region_handle(request->region);
	request->send.immediate = transfer_stripe_count(cluster, request->peer_workers);
	weft__stream_send(stream, &request->send);
	return 0;
}

/* -WEFT_EAGAIN: it has to wait. */
static int serve(struct weft_cache_cluster *cluster, struct piece_request *request, uint64_t now_ns)
{
	/* Other requests get only complete blobs, or two fetches could wait for each other. */
	struct cache_fetch *fetch = !request->blob && request->flags & (TRANSFER_EXPECTED | TRANSFER_PARTIAL)
					    ? weft__fetch_find(cluster, &request->id, request->uid)
					    : NULL;
	int rc;

	if (fetch) {
		request->expected_until_ns = 0;
		if (!weft__scheduler_has(&fetch->scheduler, request->piece))
			return request->flags & TRANSFER_PARTIAL && now_ns > fetch->progress_ns + SCHEDULER_STALL_NS
				       ? -WEFT_ETIMEDOUT /* the requester has other sources */
				       : -WEFT_EAGAIN;
		rc = send_piece(request, weft__partial_ref(fetch->partial));
		if (rc == 0) {
			request->fetch = fetch;
			fetch->users++;
		}
		return rc;
	}
	if (!request->blob &&
	    (rc = weft__holder_acquire(cluster->holder, &request->id, request->uid, &request->blob)) < 0) {
		request->blob = NULL;
		if (rc == -WEFT_EAGAIN)
			weft__hand_over_extend(cluster);
		if (weft__holder_is_loading(cluster->holder, &request->id, request->uid))
			return -WEFT_EAGAIN;
		return now_ns < request->expected_until_ns ? -WEFT_EAGAIN : rc;
	}
	return weft__holder_check_not_removed(cluster->holder, &request->id) ?: send_piece(request, request->blob);
}

/* Whether its stream has stalled or, while it is queued, all streams that it could be waiting for. */
static bool is_stalled(const struct piece_request *request, uint64_t now_ns)
{
	uint64_t stall_ns = request->stall_ns;

	if (!stall_ns && !request->is_relayed)
		WEFT_LIST_FOR_EACH(at, &request->cluster->sending)
			if (REQUEST_OF(at)->member == request->member || is_at_limit(request->cluster))
				stall_ns = MAX(stall_ns, REQUEST_OF(at)->stall_ns);
	return stall_ns && now_ns >= stall_ns;
}

/* Silence makes the requester turn to another source. */
static void keep_alive(struct piece_request *request, uint64_t now_ns)
{
	if (now_ns >= request->keepalive_ns && (is_stalled(request, now_ns) || reply(request, -WEFT_EAGAIN)))
		request->keepalive_ns = now_ns + KEEPALIVE_NS;
}

static void redirect(struct piece_request *request)
{
	struct weft__transfer_message message = {.type = TRANSFER_REPLY,
						 .flags = TRANSFER_SHARING,
						 .status = -WEFT_EBUSY,
						 .tag = request->tag,
						 .member_count = request->ancestor_count};

	memcpy(message.members, request->ancestors, sizeof request->ancestors);
	if (weft__peers_send(request->cluster, request->member, &message))
		dequeue(request);
}

static void send_due_replies(struct weft_cache_cluster *cluster, uint64_t now_ns)
{
	WEFT_LIST_FOR_EACH(at, &cluster->sending) /* the data worker may still be connecting */
		keep_alive(REQUEST_OF(at), now_ns);
	WEFT_LIST_FOR_EACH(at, &cluster->queued) {
		struct piece_request *request = REQUEST_OF(at);

		if (!request->refusal)
			keep_alive(request, now_ns);
		else if (reply(request, request->refusal))
			dequeue(request);
	}
}

void weft__serve_step(struct weft_cache_cluster *cluster)
{
	uint64_t now_ns = weft_worker_now(cluster->worker);

	send_due_replies(cluster, now_ns); /* first: relayed fragments fill the overlay's window */
	WEFT_LIST_FOR_EACH(at, &cluster->queued) {
		struct piece_request *request = REQUEST_OF(at);
		int rc;

		if (request->ancestor_count) {
			redirect(request);
			continue;
		}
		rc = request->refusal ?: serve(cluster, request, now_ns);
		if (rc == 0 && request->is_relayed) {
			weft__holder_stats(cluster->holder)->served_bytes += request->chunk_bytes;
			weft__holder_stats(cluster->holder)->transfer_copied_bytes += request->chunk_bytes;
			weft__holder_transfer_stats(cluster->holder)->relayed_bytes += request->chunk_bytes;
			dequeue(request);
		} else if (rc == 0) {
			request->stall_ns = now_ns + SCHEDULER_STALL_NS;
			weft_list_remove(at);
			weft_list_push_back(&cluster->sending, at);
			cluster->queued_count--;
			cluster->sending_count++;
		} else if (rc != -WEFT_EAGAIN) {
			request->refusal = rc;
			if (reply(request, rc))
				dequeue(request);
		}
	}
}

bool weft__serve_has_request(const struct weft_cache_cluster *cluster, const struct weft_blob_id *id)
{
	const struct weft_list *lists[] = {&cluster->sending, &cluster->queued};

	for (size_t i = 0; i < 2; i++)
		WEFT_LIST_FOR_EACH(at, lists[i])
			if (cache_id_equal(&REQUEST_OF(at)->id, id))
				return true;
	return false;
}

void weft__serve_requester_lost(struct weft_cache_cluster *cluster, uint64_t member)
{
	enum weft_overlay_state state = weft__transfer_state(cluster, member);
	bool is_running = state == WEFT_OVERLAY_ALIVE || state == WEFT_OVERLAY_SUSPECT;

	WEFT_LIST_FOR_EACH(at, &cluster->queued)
		if (REQUEST_OF(at)->member == member && !(REQUEST_OF(at)->is_relayed && is_running))
			dequeue(REQUEST_OF(at));
}

void weft__serve_close(struct weft_cache_cluster *cluster)
{
	WEFT_LIST_FOR_EACH(at, &cluster->queued)
		dequeue(REQUEST_OF(at));
	WEFT_LIST_FOR_EACH(at, &cluster->sending) {
		struct piece_request *request = REQUEST_OF(at);

		if (request->send.may_lend) /* a retransmit may still read it */
			request->send.mapping = weft__mapping_retain(
				request->buffer ?: request->blob ?: weft__partial_ref(request->fetch->partial));
		release(request);
		weft__transfer_call(cluster, cluster->data_workers[worker_of(request)], weft__stream_abandon,
				    &request->send);
	}
}
