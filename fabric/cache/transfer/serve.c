/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Answers other members' requests for pieces, oldest first, from complete blobs and from those that are still arriving. The
 * limits on pieces in flight bound the memory that serving takes, however many members ask.
 */
#include "transfer/fetch.h"

#include <stdlib.h>

#define QUEUED_MAX 4096
#define SENDING_MAX 16
#define KEEPALIVE_NS (1000 * TRANSFER_MS) /* tells a requester that waits that this member has not stalled */
#define EXPECTED_NS (3000 * TRANSFER_MS)

struct piece_request {
	struct weft_list link;
	struct weft_cache_cluster *cluster; /* NULL after close */
	uint64_t member, tag;
	struct weft_blob_id id;
	uint32_t uid, piece;
	uint64_t keepalive_ns, expected_until_ns;
	bool is_broadcast; /* others get only complete blobs, or two fetches could wait for each other */
	int refusal;
	/* What is sent from: one of them, or neither yet */
	struct cache_ref *blob;
	struct cache_fetch *fetch;
	size_t chunk_bytes;
	uint8_t header[MANIFEST_HEADER_BYTES];
};

#define REQUEST_OF(at) WEFT_CONTAINER_OF(at, struct piece_request, link)

static bool reply(struct weft_cache_cluster *cluster, uint64_t member, uint64_t tag, int status)
{
	return weft__peers_send(cluster, member,
				&(struct weft__transfer_message){.type = TRANSFER_REPLY, .tag = tag, .status = status});
}

void weft__serve_on_request(struct weft_cache_cluster *cluster, const struct weft__transfer_message *message,
			    bool is_trusted)
{
	struct piece_request *request = cluster->holder && cluster->queued_count < QUEUED_MAX ? malloc(sizeof *request)
											      : NULL;
	uint64_t now_ns = weft_worker_now(cluster->worker);

	if (!request) {
		reply(cluster, message->members[0], message->tag, cluster->holder ? -WEFT_EBUSY : -WEFT_ENOTSUP);
		return;
	}
	*request = (struct piece_request){.cluster = cluster,
					  .member = message->members[0],
					  .tag = message->tag,
					  .id = message->id,
					  .uid = message->uid,
					  .piece = message->number,
					  .is_broadcast = message->flags & TRANSFER_EXPECTED,
					  .keepalive_ns = now_ns + KEEPALIVE_NS,
					  .expected_until_ns = message->flags & TRANSFER_EXPECTED ? now_ns + EXPECTED_NS
												  : 0};
	if (!is_trusted)
		request->refusal = -WEFT_EACCES;
	else if (weft__holder_acquire(cluster->holder, &request->id, request->uid, &request->blob) < 0)
		request->blob = NULL;
	weft_list_push_back(&cluster->queued, &request->link);
	cluster->queued_count++;
	if (request->blob)
		weft__hand_over_on_request(cluster, message);
}

static void release(struct piece_request *request)
{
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

static void on_sent(struct weft_op *op, int status, void *user)
{
	struct piece_request *request = user;
	struct weft_cache_cluster *cluster = request->cluster;

	(void)op;
	if (cluster) {
		weft__holder_stats(cluster->holder)->served_bytes += status == 0 ? request->chunk_bytes : 0;
		if (status == -WEFT_ENOMEM || status == -WEFT_EMSGSIZE)
			reply(cluster, request->member, request->tag, status);
		cluster->sending_count--;
		release(request);
		weft__transfer_wake(cluster);
	}
	free(request);
}

static bool has_room(const struct weft_cache_cluster *cluster, uint64_t member)
{
	unsigned int count = 0;

	if (cluster->sending_count == SENDING_MAX)
		return false;
	WEFT_LIST_FOR_EACH(at, &cluster->sending)
		count += REQUEST_OF(at)->member == member;
	return count < SCHEDULER_SOURCE_WINDOW;
}

static int send_piece(struct piece_request *request, const struct cache_ref *blob)
{
	const struct weft_send_opts how = {.size = sizeof how,
					   .has_header = true,
					   .tag = request->tag,
					   .completion = WEFT_DELIVERED,
					   .done = on_sent,
					   .user = request};
	uint64_t chunk_count = cache_chunk_count(blob->size_bytes);
	struct iovec iov[] = {{request->header, sizeof request->header},
			      {(void *)(uintptr_t)blob->digests, chunk_count * sizeof *blob->digests}};
	struct weft_sender *sender = weft__peers_sender(request->cluster, request->member, TRANSFER_DATA);

	if (request->piece > chunk_count)
		return -WEFT_ERANGE;
	if (!sender)
		return -WEFT_EAGAIN;
	if (request->piece == 0) {
		weft__manifest_encode(blob, request->header);
		return weft_sendv(sender, iov, chunk_count ? 2 : 1, &how);
	}
	request->chunk_bytes = cache_chunk_bytes(blob->size_bytes, request->piece - 1);
	iov[0] = (struct iovec){(void *)(uintptr_t)(blob->data + (request->piece - 1) * WEFT_BLOB_CHUNK_BYTES),
				request->chunk_bytes};
	return weft_sendv(sender, iov, 1, &how);
}

/* -WEFT_EAGAIN: it has to wait. */
static int serve(struct weft_cache_cluster *cluster, struct piece_request *request, uint64_t now_ns)
{
	struct cache_fetch *fetch = request->blob || !request->is_broadcast
					    ? NULL
					    : weft__fetch_find(cluster, &request->id, request->uid);
	int rc;

	if (fetch) {
		request->expected_until_ns = 0;
		if (!weft__scheduler_has(&fetch->scheduler, request->piece) || !has_room(cluster, request->member))
			return -WEFT_EAGAIN;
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
		if (weft__holder_is_loading(cluster->holder, &request->id, request->uid))
			return -WEFT_EAGAIN;
		return now_ns < request->expected_until_ns ? -WEFT_EAGAIN : rc;
	}
	return has_room(cluster, request->member) ? send_piece(request, request->blob) : -WEFT_EAGAIN;
}

void weft__serve_step(struct weft_cache_cluster *cluster)
{
	uint64_t now_ns = weft_worker_now(cluster->worker);

	WEFT_LIST_FOR_EACH(at, &cluster->queued) {
		struct piece_request *request = REQUEST_OF(at);
		int rc = request->refusal ?: serve(cluster, request, now_ns);

		if (rc == 0) {
			weft__holder_stats(cluster->holder)->transfer_copied_bytes += request->chunk_bytes;
			weft_list_remove(at);
			weft_list_push_back(&cluster->sending, at);
			cluster->queued_count--;
			cluster->sending_count++;
		} else if (rc != -WEFT_EAGAIN) {
			request->refusal = rc;
			if (reply(cluster, request->member, request->tag, rc))
				dequeue(request);
		} else if (now_ns >= request->keepalive_ns && reply(cluster, request->member, request->tag, rc)) {
			request->keepalive_ns = now_ns + KEEPALIVE_NS;
		}
	}
}

void weft__serve_requester_lost(struct weft_cache_cluster *cluster, uint64_t member)
{
	WEFT_LIST_FOR_EACH(at, &cluster->queued)
		if (REQUEST_OF(at)->member == member)
			dequeue(REQUEST_OF(at));
}

/* After the senders are closed, which ends their reading. What was being sent is freed by its callback, in a later turn. */
void weft__serve_close(struct weft_cache_cluster *cluster)
{
	WEFT_LIST_FOR_EACH(at, &cluster->queued)
		dequeue(REQUEST_OF(at));
	WEFT_LIST_FOR_EACH(at, &cluster->sending) {
		release(REQUEST_OF(at));
		REQUEST_OF(at)->cluster = NULL;
	}
}
