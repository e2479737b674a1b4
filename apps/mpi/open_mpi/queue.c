/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sending: at once where the peer has credit, and otherwise through its queues.
 */
#include "transport.h"

#define QUEUES_PER_POLL 256

struct wompi_copy {
	struct wompi_transmit transmit;
	struct wompi_queue *queue;
	size_t len_bytes;
	unsigned char bytes[];
};

/* A small message in a burst waits for the next ones, to share their packet. */
static WOMPI_RARE int send_in_burst(struct wompi_peer *peer, const void *bytes, size_t len_bytes)
{
	struct weft_sender *sender = peer->queues[WOMPI_ORDERED].sender;
	uint64_t polls = weft__progress_polls(&wompi.progress), now_ns;
	bool waits;
	int rc;

	if (weft_worker_in_callback(wompi.worker)) /* an answer waits only for the end of the poll */
		return weft_send_more(sender, bytes, len_bytes);
	if (wmpi_burst_begins(&peer->burst, polls)) { /* the send reads the clock itself */
		rc = weft_send(sender, bytes, len_bytes);
		if (weft_sender_has_unsent(sender))
			weft__progress_watch(&wompi.progress);
		wmpi_burst_continues(&peer->burst, polls, weft_worker_now(wompi.worker));
		return rc;
	}
	if (atomic_load_explicit(&wompi.progress.holds_sends, memory_order_relaxed) &&
	    wmpi_burst_skips_clock(&peer->burst, polls))
		return weft_send_more(sender, bytes, len_bytes);
	now_ns = weft_worker_renew_now(wompi.worker);
	waits = wmpi_burst_continues(&peer->burst, polls, now_ns);
	rc = waits ? weft_send_more(sender, bytes, len_bytes) : weft_send(sender, bytes, len_bytes);
	if (waits && !weft__progress_flush_soon(&wompi.progress, now_ns, true))
		return rc;
	if (waits)
		weft_sender_flush(sender);
	wompi_watch_unsent(&peer->queues[WOMPI_ORDERED]);
	peer->burst.last_ns = weft_worker_renew_now(wompi.worker); /* a slow system call does not end the burst */
	return rc;
}

/* After an error the message is queued, and the queue deals with the error. */
bool wompi_try_send(struct wompi_peer *peer, const void *bytes, size_t len_bytes, bool may_hold)
{
	struct wompi_queue *queue = &peer->queues[WOMPI_ORDERED];

	if (WEFT_UNLIKELY(!wompi_is_clear(queue)))
		return false;
	if (peer->is_remote && may_hold && len_bytes <= WMPI_HELD_BYTES && !wompi_is_full())
		return send_in_burst(peer, bytes, len_bytes) == 0;
	if (weft_send(queue->sender, bytes, len_bytes) < 0)
		return false;
	wompi_watch_unsent(queue);
	return true;
}

static int send_copy(struct wompi_transmit *transmit, struct wompi_queue *queue)
{
	struct wompi_copy *copy = WEFT_CONTAINER_OF(transmit, struct wompi_copy, transmit);

	return weft_send_more(queue->sender, copy->bytes, copy->len_bytes);
}

static void end_copy(struct wompi_transmit *transmit)
{
	struct wompi_copy *copy = WEFT_CONTAINER_OF(transmit, struct wompi_copy, transmit);

	copy->queue->copied_bytes -= sizeof *copy + copy->len_bytes;
	free(copy);
}

bool wompi_send_copy(struct wompi_peer *peer, const void *bytes, size_t len_bytes, bool may_hold)
{
	struct wompi_queue *queue = &peer->queues[WOMPI_ORDERED];
	struct wompi_copy *copy;

	if (WEFT_LIKELY(wompi_try_send(peer, bytes, len_bytes, may_hold)))
		return true;
	copy = wompi_allocate(sizeof *copy + len_bytes);
	*copy = (struct wompi_copy){{.send = send_copy, .end = end_copy}, queue, len_bytes};
	memcpy(copy->bytes, bytes, len_bytes);
	queue->copied_bytes += sizeof *copy + len_bytes;
	wompi_enqueue(queue, &copy->transmit);
	return false;
}

static struct wompi_transmit *first_of(struct wompi_queue *queue)
{
	return WEFT_CONTAINER_OF(queue->transmits.next, struct wompi_transmit, link);
}

static void end_first(struct wompi_queue *queue)
{
	struct wompi_transmit *transmit = first_of(queue);

	weft_list_remove(&transmit->link);
	if (weft_list_empty(&queue->transmits))
		weft_list_remove(&queue->in_backlog);
	transmit->end(transmit);
}

/* A lost link is left to its event, which follows the messages that have already arrived. */
static bool drain(struct wompi_queue *queue)
{
	bool sent = false;
	int rc = 0;

	if (!queue->sender)
		wompi_connect(queue);
	while (queue->is_ready && !weft_list_empty(&queue->transmits) &&
	       (rc = first_of(queue)->send(first_of(queue), queue)) >= 0) {
		sent = true;
		if (rc == 0)
			end_first(queue);
	}
	if (rc < 0 && rc != -WEFT_EAGAIN && rc != weft_sender_status(queue->sender))
		wompi_abort("cannot send to %s: %s", queue->peer->name, weft_error_text(rc));
	if (sent)
		weft_sender_flush(queue->sender);
	return sent;
}

void wompi_enqueue(struct wompi_queue *queue, struct wompi_transmit *transmit)
{
	bool is_first = weft_list_empty(&queue->transmits);

	if (queue->peer->state == WOMPI_PEER_GONE) {
		transmit->end(transmit);
		return;
	}
	weft_list_push_back(&queue->transmits, &transmit->link);
	if (!is_first)
		return;
	weft_list_push_back(&wompi.backlog, &queue->in_backlog);
	drain(queue);
	wompi_watch_unsent(queue);
}

bool wompi_send_backlog(void)
{
	struct weft_list *last = wompi.backlog.prev, *link = NULL;
	bool sent = false;

	/* By rotation, because a peer that fails takes both its queues out. */
	for (size_t left = QUEUES_PER_POLL; left && link != last && (link = weft_list_pop_front(&wompi.backlog));
	     left--) {
		weft_list_push_back(&wompi.backlog, link);
		sent |= drain(WEFT_CONTAINER_OF(link, struct wompi_queue, in_backlog));
	}
	return sent;
}

void wompi_queue_close(struct wompi_queue *queue)
{
	queue->is_ready = false;
	weft_sender_close(&queue->sender);
	while (!weft_list_empty(&queue->transmits))
		end_first(queue);
}
