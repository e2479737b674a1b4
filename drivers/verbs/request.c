/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Work requests, and what comes of them. Several go out with one ring of the doorbell, and one in sixteen tells when it is
 * complete, which says the same of all before it on its queue pair; those with memory that waits for it tell always.
 */
#include "verbs/receives.h"
#include "verbs/verbs.h"

#include <string.h>
#include <weft/errors.h>

#define SIGNAL_EACH 16u
/* Of a packet that closed a window. The software device of Linux says it by the kernel's bit, which is another one here. */
#define CLOSED_WINDOW (IBV_WC_WITH_INV | IBV_WC_IP_CSUM_OK)

/* ---- ids: what 4, serial 12, index 16, posted 32 bits ---- */

static uint64_t id_of(const struct verbs_path *path, enum verbs_request what, unsigned int index)
{
	return (uint64_t)what << 60 | (uint64_t)(path->serial & 0xfff) << 48 | (uint64_t)index << 32 | path->posted;
}

struct ibv_send_wr *weft__verbs_request(struct verbs_path *path, enum verbs_request what, unsigned int index,
					bool signalled)
{
	struct verbs_batch *batch = &path->port->batch;
	struct ibv_send_wr *request;

	if (batch->count == VERBS_BATCH || (batch->count && batch->path != path))
		weft__verbs_ring(path->port);
	batch->path = path;
	request = &batch->requests[batch->count];
	memset(request, 0, sizeof *request);
	batch->copied[batch->count] = NULL;
	batch->opened[batch->count] = NULL;
	path->posted++;
	path->port->completions--;
	request->wr_id = id_of(path, what, index);
	request->sg_list = &batch->pieces[batch->count++];
	if (signalled || ++path->unsignalled >= SIGNAL_EACH) {
		request->send_flags = IBV_SEND_SIGNALED;
		path->unsignalled = 0;
	}
	return request;
}

/* bnxt_re has no send with invalidate before rdma-core 47, and no flag says so. */
static __attribute__((cold, noinline)) void end_refused(struct verbs_port *port)
{
	struct verbs_path *path = port->batch.path;
	bool may_lack_invalidate = path->mine.no_windows && !path->theirs.no_windows;

	weft__verbs_path_end(path, WEFT_DOWN_BROKEN,
			     may_lack_invalidate
				     ? "the device accepts no requests; if it cannot close the peer's memory "
				       "windows, set WEFT_TRUST=job on the peer too, or use ud"
				     : "the device accepts no requests");
}

void weft__verbs_ring(struct verbs_port *port)
{
	struct verbs_batch *batch = &port->batch;
	struct ibv_send_wr *bad;
	unsigned int count = batch->count;

	if (!count)
		return;
	batch->count = 0;
	for (unsigned int i = 0; i + 1 < count; i++)
		batch->requests[i].next = &batch->requests[i + 1];
	/* The runner may be taking its queue pair down: nothing is posted any more, and no key is made good. Nor where completions
	 * could be lost, with which all paths of the port would end. */
	if (batch->path->destroy_requested || port->completions < 0)
		memset(batch->opened, 0, sizeof batch->opened);
	if (!batch->path->destroy_requested &&
	    (port->completions < 0 || ibv_post_send(batch->path->qp, batch->requests, &bad)))
		end_refused(port);
	for (unsigned int i = 0; i < count; i++) {
		if (batch->copied[i])
			weft__verbs_packet_give(batch->path, batch->copied[i]);
		if (batch->opened[i])
			batch->opened[i]->window->rkey = batch->opened[i]->key;
	}
}

/* ---- packets ---- */

struct verbs_slot *weft__verbs_packet_take(struct verbs_path *path)
{
	struct verbs_slots *slots = &path->port->tx;

	/* No more than are free: so there are always some for who comes later, however many peers take nothing (Choudhury and
	 * Hahne 1998). */
	if (path->packets >= slots->free_count)
		return NULL;
	slots->free_count--;
	path->packets++;
	return WEFT_CONTAINER_OF(weft_list_pop_front(&slots->free), struct verbs_slot, link);
}

void weft__verbs_packet_give(struct verbs_path *path, struct verbs_slot *slot)
{
	struct verbs_slots *slots = &path->port->tx;

	weft_list_remove(&slot->link);
	weft_list_push_front(&slots->free, &slot->link);
	slots->free_count++;
	path->packets--;
}

void weft__verbs_send_slot(struct verbs_path *path, struct verbs_slot *slot)
{
	struct verbs_port *port = path->port;
	struct verbs_frame *first = (struct verbs_frame *)(void *)slot->data;
	bool copied = slot->len_bytes <= path->copied_max_bytes;
	struct ibv_send_wr *request = weft__verbs_request(path, VERBS_REQUEST_SEND,
							  copied ? VERBS_NO_SLOT : slot->index, !copied);

	first->credits = (uint16_t)path->owed;
	path->owed = 0;
	request->opcode = IBV_WR_SEND;
	request->num_sge = 1;
	*request->sg_list = (struct ibv_sge){(uintptr_t)slot->data, slot->len_bytes, port->tx.region->lkey};
	if (copied) {
		request->send_flags |= IBV_SEND_INLINE;
		port->batch.copied[port->batch.count - 1] = slot;
	} else {
		weft_list_push_back(&path->sending, &slot->link);
	}
}

void weft__verbs_say(struct verbs_path *path, enum verbs_kind kind, uint64_t meta, uint32_t key)
{
	/* Whether the peer is there still is known from what becomes of it. */
	struct ibv_send_wr *request = weft__verbs_request(path, VERBS_REQUEST_SEND, VERBS_NO_SLOT, kind != VERBS_DONE);
	struct verbs_frame *frame = &path->port->batch.frames[path->port->batch.count - 1];

	*frame = (struct verbs_frame){.kind = (uint8_t)kind, .credits = (uint16_t)path->owed, .meta = meta};
	path->owed = 0;
	request->opcode = IBV_WR_SEND;
	if (kind == VERBS_DONE && !path->theirs.no_windows && !(meta & VERBS_LOAN_NO_WINDOW)) {
		request->opcode = IBV_WR_SEND_WITH_INV;
		request->invalidate_rkey = key;
	}
	request->num_sge = 1;
	*request->sg_list = (struct ibv_sge){(uintptr_t)frame, sizeof *frame, 0};
	request->send_flags |= IBV_SEND_INLINE;
}

/* ---- what is complete ---- */

struct verbs_path *weft__verbs_path_find(struct verbs_port *port, uint32_t queue_pair)
{
	struct weft_hash_node *node;

	if (port->last && port->last->qp_number == queue_pair)
		return port->last;
	node = weft_hash_table_first(&port->by_queue_pair, queue_pair);
	if (!node)
		return NULL;
	return port->last = WEFT_CONTAINER_OF(node, struct verbs_path, by_queue_pair);
}

static void count_acked(struct verbs_path *path)
{
	int32_t packets = (int32_t)(path->unacked_until - path->retired);
	uint64_t max_bytes = packets > 0 ? (uint64_t)packets * VERBS_PACKET_BYTES : 0;

	if (path->unacked_bytes > max_bytes)
		path->unacked_bytes = max_bytes;
}

void weft__verbs_await_room(struct weft_port *port, bool (*on_room)(struct weft_path *path))
{
	weft__verbs_port_of(port)->on_room = on_room;
}

static void report_room(struct verbs_path *path)
{
	struct verbs_port *port = path->port;

	if (WEFT_UNLIKELY(port->on_room) && path->state == VERBS_UP && path->window && !port->on_room(&path->base))
		port->on_room = NULL;
}

static void on_requested(struct verbs_port *port, const struct ibv_wc *done)
{
	struct verbs_path *path = weft__verbs_path_find(port, done->qp_num);
	unsigned int index = (uint16_t)(done->wr_id >> 32);

	if (!path || (path->serial & 0xfff) != (done->wr_id >> 48 & 0xfff))
		return; /* it was destroyed */
	port->completions += (int)((uint32_t)done->wr_id - path->retired);
	path->retired = (uint32_t)done->wr_id;
	if (done->status == IBV_WC_SUCCESS)
		count_acked(path);
	if (done->status != IBV_WC_SUCCESS) {
		weft__verbs_path_end(path, WEFT_DOWN_BROKEN, ibv_wc_status_str(done->status));
	} else if (done->wr_id >> 60 == VERBS_REQUEST_READ) {
		weft__verbs_fetched(&port->incoming[index]);
	}
	if (done->wr_id >> 60 == VERBS_REQUEST_SEND && index != VERBS_NO_SLOT)
		weft__verbs_packet_give(path, &port->tx.slots[index]);
	report_room(path);
}

/* NULL, or how the peer broke the protocol. Takes the slot if it is left with refs. */
static const char *take_packet(struct verbs_path *path, struct verbs_slot *slot, const struct ibv_wc *done)
{
	struct verbs_read first;
	uint32_t at = 0;

	if (!weft__verbs_frame_read(slot->data, slot->len_bytes, &at, &first))
		return "the peer sent a malformed packet";
	path->window += first.frame.credits;
	if (path->window > VERBS_WINDOW)
		return "the peer gives more credit than there is";
	if (!path->established) {
		path->established = true;
		weft__verbs_note(&path->port->changed, &path->in_changed);
	}
	switch (first.frame.kind) {
	case VERBS_DONE:
		return weft__verbs_lent_done(path, first.frame.meta,
					     done->wc_flags & CLOSED_WINDOW ? done->invalidated_rkey : 0)
			       ? NULL
			       : "the peer released a loan that it did not hold";
	case VERBS_BYE:
		path->bye_received = true;
		weft__verbs_path_end(path, WEFT_DOWN_CLOSED, NULL);
		return NULL;
	case VERBS_NOTHING:
		return NULL;
	default:
		if (path->bye_received || ++path->unread > VERBS_WINDOW)
			return "the peer exceeded its credit";
		slot->refs = 1;
		weft_list_push_back(&path->arrived, &slot->link);
		weft__verbs_note(&path->port->active, &path->in_active);
		return NULL;
	}
}

static void on_received(struct verbs_port *port, const struct ibv_wc *done)
{
	struct verbs_slot *slot = weft__verbs_receive_slot(port, (uint16_t)done->wr_id);
	struct verbs_path *path = weft__verbs_path_find(port, done->qp_num);
	const char *wrong = NULL;

	/* Only a peer that sends before the handshake has ended can complete a request that was taken for lost. */
	if (WEFT_UNLIKELY(!slot->sequence))
		return;
	if (path)
		path->last_receive = slot->sequence;
	slot->sequence = 0;
	slot->refs = 0;
	slot->queue_pair = done->qp_num;
	slot->len_bytes = done->byte_len;
	if (path && done->status != IBV_WC_SUCCESS)
		weft__verbs_path_end(path, WEFT_DOWN_BROKEN, ibv_wc_status_str(done->status));
	else if (path && !path->broken)
		wrong = take_packet(path, slot, done);
	if (wrong) {
		port->stats.violations++;
		weft__verbs_path_end(path, WEFT_DOWN_VIOLATION, wrong);
	} else if (path) {
		report_room(path);
	}
	if (!slot->refs)
		weft__verbs_slot_empty(port, slot);
}

/* Up to a burst; true: there may be more. */
static bool harvest(struct verbs_port *port)
{
	struct ibv_wc done[VERBS_BURST];
	int count = WEFT_UNLIKELY(port->is_detached) ? 0 : ibv_poll_cq(port->cq, VERBS_BURST, done);

	for (int i = 0; i < count; i++)
		if (done[i].wr_id & VERBS_RECEIVED)
			on_received(port, &done[i]);
		else
			on_requested(port, &done[i]);
	weft__verbs_refill(port);
	weft__verbs_ring(port);
	return count == VERBS_BURST;
}

void weft__verbs_harvest(struct verbs_port *port)
{
	(void)harvest(port);
}

void weft__verbs_harvest_all(struct verbs_port *port)
{
	/* No more than there can have been: peers may send as fast as this reads. */
	for (int left = port->is_detached ? 0 : port->cq->cqe; left > 0 && harvest(port); left -= (int)VERBS_BURST)
		;
}
