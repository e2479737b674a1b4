/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sending: eager messages directly, and everything else through a peer's queues, as far as its credit reaches.
 */
#include "provider.h"

#define POLL_BYTES (1u << 20) /* of the receiver's memory, after which a sender looks for WFI_PAUSE */
#define RMA_PER_POLL 64
#define RING_BYTES 240 /* what fits into a shared-memory ring */

/* ---- one weft message; errors are weft's ---- */

/* What flow control holds back needs the progress thread, if the application computes now. Returns rc. */
static int watch_unsent(struct wfi_peer *peer, int rc)
{
	if (rc == 0 && peer->remote && weft_sender_has_unsent(peer->sender))
		weft__progress_watch(&peer->ep->domain->progress);
	return rc;
}

/* A small message to another host waits for the next ones if it is part of a burst, to share their packet. */
static WFI_RARE int send_remote(struct wfi_peer *peer, const void *data, size_t len_bytes, struct weft_send_opts how)
{
	struct wfi_ep *ep = peer->ep;
	struct weft_list *endpoints = &ep->domain->endpoints;
	uint64_t now_ns;
	int rc;

	if (len_bytes > WMPI_HELD_BYTES) {
		how.flags = 0;
	} else if (weft_worker_in_callback(ep->worker)) { /* an answer waits only for the end of the poll */
		how.flags = WEFT_MORE;
		return weft_send_with(peer->sender, data, len_bytes, &how);
	}
	if (len_bytes > WMPI_HELD_BYTES || !(how.flags || ep->is_mpi))
		return watch_unsent(peer, weft_send_with(peer->sender, data, len_bytes, &how));
	now_ns = weft_worker_renew_now(ep->worker);
	if (wmpi_burst_continues(&peer->burst, weft__progress_polls(&ep->domain->progress), now_ns))
		how.flags = WEFT_MORE;
	rc = weft_send_with(peer->sender, data, len_bytes, &how);
	/* The flush below covers only this endpoint. */
	if (how.flags && !weft__progress_flush_soon(&ep->domain->progress, now_ns, endpoints->next == endpoints->prev))
		return rc;
	if (how.flags)
		weft_sender_flush(peer->sender);
	peer->burst.last_ns = weft_worker_renew_now(ep->worker); /* a slow system call does not end the burst */
	return watch_unsent(peer, rc);
}

static int send_short(struct wfi_peer *peer, uint64_t immediate, uint64_t tag, const void *data, size_t len_bytes,
		      unsigned int flags)
{
	struct weft_send_opts how = {.size = sizeof how, .has_header = true, .tag = tag, .immediate = immediate};

	if (!peer->remote)
		return weft_send_with(peer->sender, data, len_bytes, &how);
	how.flags = flags;
	return send_remote(peer, data, len_bytes, how);
}

static WFI_RARE int send_long(struct wfi_peer *peer, const struct wfi_header *header, const struct iovec *iov,
			      size_t count, size_t offset_bytes, size_t len_bytes)
{
	size_t total_bytes = wfi_header_bytes(header) + len_bytes;
	unsigned char stack[WMPI_HELD_BYTES];
	struct weft_loan *loan = NULL;
	int rc = total_bytes > (peer->remote ? sizeof stack : RING_BYTES)
			 ? weft_loan_get(peer->ep->worker, total_bytes, &loan)
			 : 0;

	if (rc < 0)
		return rc;
	wfi_gather(iov, count, offset_bytes,
		   mempcpy(loan ? weft_loan_data(loan) : stack, header, wfi_header_bytes(header)), len_bytes);
	if (!loan && peer->remote)
		return send_remote(peer, stack, total_bytes, (struct weft_send_opts)WEFT_SEND_OPTS_INIT);
	if (!loan)
		return weft_send(peer->sender, stack, total_bytes);
	rc = watch_unsent(peer, weft_send_loan(peer->sender, loan, NULL));
	if (rc == -WEFT_EAGAIN)
		weft_loan_release(loan);
	return rc;
}

/* The next chunk of a rendezvous, or of the answer to a read, whose region may have been closed since the last. */
static int send_data(struct wfi_peer *peer, struct wfi_op *op)
{
	struct wfi_header *header = &op->header;
	struct wfi_mr *regions[WFI_IOV_MAX];
	struct iovec parts[WFI_IOV_MAX];
	size_t chunk_bytes = peer->remote ? WFI_PLACED_CHUNK : WFI_CHUNK;
	bool answers_read = !op->kind;
	int rc;

	if (answers_read && wfi_mr_resolve(peer->ep->domain, header, FI_REMOTE_READ, op->iov, regions)) {
		*header = (struct wfi_header){.type = WFI_ACK, .id = header->tag, .data = FI_EACCES};
		op->len_bytes = op->done_bytes = 0;
		return send_long(peer, header, NULL, 0, 0, 0);
	}
	if (!wfi_slice(op->iov, op->iov_count, op->done_bytes, MIN(op->len_bytes - op->done_bytes, chunk_bytes), parts))
		return -WEFT_EINVAL;
	rc = send_short(peer, wfi_immediate(WFI_DATA, 0, op->done_bytes), header->tag, parts->iov_base, parts->iov_len,
			0);
	if (rc < 0)
		return rc;
	op->done_bytes += parts->iov_len;
	if (answers_read && op->done_bytes == op->len_bytes)
		wfi_report_access(peer, header, FI_RMA | FI_REMOTE_READ, regions);
	return 0;
}

/* Sends an operation's next message. Returns 1 if it has more. */
static int send_next(struct wfi_peer *peer, struct wfi_op *op)
{
	struct wfi_header *header = &op->header;
	size_t len_bytes = MIN(op->len_bytes - op->done_bytes, WFI_CHUNK - sizeof *header);
	int rc;

	switch (header->type) {
	case WFI_DATA:
		rc = op->direct.is_used && !op->direct.is_revoked ? wfi_region_send(op) : send_data(peer, op);
		return rc < 0 ? rc : op->done_bytes < op->len_bytes && !op->direct.holds_tail;
	case WFI_WRITE:
		header->tag = op->done_bytes;
		rc = send_long(peer, header, op->iov, op->iov_count, op->done_bytes, len_bytes);
		if (rc == 0)
			op->done_bytes += len_bytes;
		return rc < 0 ? rc : op->done_bytes < op->len_bytes;
	case WFI_SEND:
	case WFI_ACK:
		return send_long(peer, header, op->iov, op->iov_count, 0, op->len_bytes);
	case WFI_ATOMIC:
		len_bytes = header->len * wfi_atomic_operands(header->operation);
		return send_long(peer, header, &(struct iovec){op->copy, len_bytes}, 1, 0, len_bytes);
	case WFI_RTS:
		if (op->kind & FI_RECV) /* a receive keeps the request that it answers */
			return send_long(peer,
					 &(struct wfi_header){.type = WFI_CTS,
							      .id = header->id,
							      .tag = op->id,
							      .len = op->len_bytes},
					 NULL, 0, 0, 0);
		return send_long(peer, header, NULL, 0, 0, 0);
	default:
		return send_long(peer, header, NULL, 0, 0, 0);
	}
}

/* ---- queues ---- */

static void after_sending(struct wfi_peer *peer, struct wfi_op *op)
{
	uint8_t type = op->header.type;

	peer->queued--;
	if (op->direct.holds_tail) {
		weft_list_remove(&op->link);
		weft_list_push_back(&peer->waiting, &op->link);
		return;
	}
	if (!op->kind || ((type == WFI_SEND || type == WFI_DATA) && !(op->header.flags & WFI_WANTS_ACK))) {
		wfi_op_finish(peer->ep, op, 0);
		return;
	}
	if (!op->outstanding && !(op->kind & FI_RECV)) {
		op->outstanding = true;
		peer->outstanding++;
	}
	op->waiting = true;
	weft_list_remove(&op->link);
	weft_list_push_back(&peer->waiting, &op->link);
}

static bool is_held_back(const struct wfi_peer *peer, const struct wfi_op *request)
{
	return (request->flags & FI_FENCE && peer->outstanding) ||
	       (peer->paused_us && request->header.type == WFI_SEND && !peer->ep->closing);
}

static struct wfi_op *next_in_line(struct wfi_peer *peer)
{
	for (unsigned int i = 0; i < WFI_QUEUE_COUNT; i++) {
		struct wfi_op *op = wfi_op_of(peer->queues[i].next);

		if (!weft_list_empty(&peer->queues[i]) && !(i == WFI_REQUESTS && is_held_back(peer, op)))
			return op;
	}
	return NULL;
}

static bool drain(struct wfi_peer *peer)
{
	bool sent = false;
	struct wfi_op *op;

	if (wfi_peer_connect(peer) < 0 || !peer->connected)
		return false;
	while ((op = next_in_line(peer))) {
		int rc = send_next(peer, op);

		if (rc < 0) {
			/* If the link is lost, its event follows, after the answers that have already arrived. */
			if (rc != -WEFT_EAGAIN && rc != weft_sender_status(peer->sender))
				wfi_peer_fail(peer, rc);
			return sent;
		}
		sent = true;
		if (rc == 0)
			after_sending(peer, op);
	}
	if (!peer->queued)
		weft_list_remove(&peer->in_backlog);
	return sent;
}

bool wfi_transmit_backlog(struct wfi_ep *ep)
{
	bool sent = false;

	WEFT_LIST_FOR_EACH(link, &ep->backlog)
		sent |= drain(WEFT_CONTAINER_OF(link, struct wfi_peer, in_backlog));
	return sent;
}

void wfi_transmit(struct wfi_peer *peer, struct wfi_op *op, enum wfi_queue queue)
{
	op->peer = peer;
	op->waiting = false;
	if (peer->error) {
		wfi_op_finish(peer->ep, op, peer->error);
		return;
	}
	weft_list_remove(&op->link);
	weft_list_push_back(&peer->queues[queue], &op->link);
	if (!peer->queued++)
		weft_list_push_back(&peer->ep->backlog, &peer->in_backlog);
	drain(peer);
}

void wfi_acknowledge(struct wfi_peer *peer, uint64_t id, int error, const void *result, size_t len_bytes)
{
	struct wfi_op *op = wfi_op_get(peer->ep, &(struct iovec){NULL, len_bytes}, 1);

	if (!op || !wfi_op_allocate(op, len_bytes)) {
		if (op)
			wfi_op_put(peer->ep, op);
		wfi_peer_fail(peer, -WEFT_ENOMEM);
		return;
	}
	op->iov->iov_base = len_bytes ? memcpy(op->copy, result, len_bytes) : NULL;
	op->header = (struct wfi_header){.type = WFI_ACK, .id = id, .data = (uint64_t)error};
	wfi_transmit(peer, op, WFI_RESPONSES);
}

void wfi_notify(struct wfi_peer *peer, const struct wfi_header *header)
{
	struct wfi_op *op = wfi_op_get(peer->ep, NULL, 0);

	if (!op) {
		wfi_peer_fail(peer, -WEFT_ENOMEM);
		return;
	}
	op->header = *header;
	wfi_transmit(peer, op, WFI_RESPONSES);
}

/* ---- the application's requests ---- */

int wfi_transmit_begin(struct wfi_ep *ep, fi_addr_t addr, uint64_t flags, size_t len_bytes, struct wfi_peer **out)
{
	struct wfi_peer *peer;
	int rc;

	ep->domain->has_just_delivered = false;
	if (!ep->enabled)
		return -FI_EOPBADSTATE;
	if (flags & (FI_COMMIT_COMPLETE | FI_TRIGGER | FI_MULTICAST))
		return -FI_EBADFLAGS;
	if (flags & FI_INJECT && len_bytes > WFI_INJECT_MAX)
		return -FI_EMSGSIZE;
	peer = wfi_peer_at(ep, addr);
	if (!peer)
		return -FI_EINVAL;
	*out = peer;
	if (WEFT_LIKELY(peer->connected && peer->queued < WFI_QUEUE_SIZE))
		return 0;
	rc = wfi_peer_connect(peer);
	if (ep->is_ompi_btl)
		return flags & WFI_SILENT ? -FI_EAGAIN : 0;
	/* An inject has no context to report a failed connection with, so it waits for the outcome. */
	if (rc == 0 && (peer->queued >= WFI_QUEUE_SIZE || flags & WFI_SILENT))
		rc = -FI_EAGAIN;
	if (rc == -FI_EAGAIN)
		wfi_progress(ep->domain);
	return rc;
}

int wfi_request(struct wfi_peer *peer, struct wfi_op *op, uint64_t kind, uint64_t flags, void *context)
{
	struct wfi_header *header = &op->header;

	if (flags & FI_INJECT && !(kind & (FI_READ | FI_ATOMIC))) {
		if (!wfi_op_allocate(op, op->len_bytes)) {
			wfi_op_put(peer->ep, op);
			return -FI_ENOMEM;
		}
		wfi_gather(op->iov, op->iov_count, 0, op->copy, op->len_bytes);
		op->iov[0] = (struct iovec){op->copy, op->len_bytes};
		op->iov_count = 1;
	}
	if (header->type == WFI_RTS && !peer->remote) /* other hosts have no use for our addresses */
		for (; header->range_count < op->iov_count; header->range_count++)
			header->ranges[header->range_count] =
				(struct fi_rma_iov){(uintptr_t)op->iov[header->range_count].iov_base,
						    op->iov[header->range_count].iov_len, (uintptr_t)&op->id};
	/* btl/ofi reads the queue after each RMA, and that poll would send each element of a strided access on its own. */
	if (kind & FI_RMA && peer->ep->is_ompi_btl && peer->remote && op->len_bytes <= WMPI_HELD_BYTES)
		peer->ep->domain->skips_read = ++peer->ep->domain->rma_count % RMA_PER_POLL;
	header->id = op->id;
	op->kind = kind;
	op->flags = flags;
	op->context = context;
	wfi_transmit(peer, op, WFI_REQUESTS);
	return 0;
}

/* msg is passed by value so that the caller need not build it in memory. */
static WFI_RARE int queue_send(struct wfi_peer *peer, struct fi_msg_tagged msg, uint64_t kind, uint64_t flags,
			       bool is_eager, unsigned int wire_flags)
{
	struct wfi_op *op = wfi_op_get(peer->ep, msg.msg_iov, msg.iov_count);

	if (!op)
		return -FI_ENOMEM;
	op->header = (struct wfi_header){
		.type = is_eager && !(flags & FI_MATCH_COMPLETE) ? WFI_SEND : WFI_RTS,
		.flags = (uint8_t)(wire_flags | (flags & WFI_ACKED_LEVELS ? WFI_WANTS_ACK : 0)),
		.tag = msg.tag,
		.data = wire_flags & WFI_HAS_DATA ? msg.data : 0,
		.len = op->len_bytes,
	};
	return wfi_request(peer, op, kind, flags, msg.context);
}

/* Sends an eager message of one buffer if nothing has to go before it. Errors are weft's. */
static int send_now(struct wfi_peer *peer, const struct fi_msg_tagged *msg, unsigned int wire_flags, bool has_more)
{
	bool may_be_bare = wire_flags == WFI_EXTENDED && peer->ep->is_ompi_btl;
	uint64_t data = wire_flags & WFI_HAS_DATA ? msg->data : may_be_bare ? WFI_TAKES_BARE : 0;
	const struct iovec *iov = msg->msg_iov;

	if (WEFT_UNLIKELY(!peer->connected || peer->paused_us || !weft_list_empty(&peer->queues[WFI_REQUESTS])))
		return -WEFT_EAGAIN;
	if (may_be_bare && peer->takes_bare && iov->iov_len < WFI_HEADER_MIN && !peer->remote)
		return weft_send(peer->sender, iov->iov_base, iov->iov_len);
	if (WEFT_LIKELY(wfi_data_is_short(data))) {
		uint64_t immediate = wfi_immediate(WFI_SEND, wire_flags, data);

		return send_short(peer, immediate, msg->tag, iov->iov_base, iov->iov_len, has_more ? WEFT_MORE : 0);
	}
	return send_long(peer,
			 &(struct wfi_header){.type = WFI_SEND,
					      .flags = (uint8_t)wire_flags,
					      .tag = msg->tag,
					      .data = data,
					      .len = iov->iov_len},
			 iov, 1, 0, iov->iov_len);
}

static int post_send(struct wfi_ep *ep, const struct fi_msg_tagged *msg, uint64_t kind, uint64_t flags)
{
	ssize_t len_bytes = wfi_iov_bytes(msg->msg_iov, msg->iov_count);
	unsigned int wire_flags = WFI_EXTENDED | (kind & FI_TAGGED ? WFI_TAGGED : 0) |
				  (flags & FI_REMOTE_CQ_DATA ? WFI_HAS_DATA : 0);
	struct wfi_peer *peer;
	bool is_eager;
	int rc;

	if (len_bytes < 0)
		return (int)len_bytes;
	rc = wfi_transmit_begin(ep, msg->addr, flags, (size_t)len_bytes, &peer);
	if (rc < 0)
		return rc;
	is_eager = len_bytes <= (peer->remote ? WFI_CHUNK : WFI_EAGER_LOCAL);
	ep->unpolled_bytes += sizeof(struct wfi_op) + (is_eager ? (size_t)len_bytes : 0);
	if (WEFT_LIKELY(is_eager && msg->iov_count == 1 && !(flags & (WFI_ACKED_LEVELS | FI_FENCE)))) {
		rc = send_now(peer, msg, wire_flags, flags & FI_MORE);
		if (WEFT_LIKELY(rc == 0)) {
			wfi_report_transmit(ep, msg->context, kind, flags, 0);
			return 0;
		}
		if (flags & WFI_SILENT) { /* never queued: it has no context to report a later failure with */
			wfi_progress(ep->domain);
			return -wfi_error_of(rc);
		}
	}
	return queue_send(peer, *msg, kind, flags, is_eager, wire_flags);
}

ssize_t wfi_send(struct wfi_ep *ep, const struct fi_msg_tagged *msg, uint64_t kind, uint64_t flags)
{
	int rc;

	wfi_enter(ep->domain);
	rc = post_send(ep, msg, kind | FI_SEND, flags);
	if (WEFT_UNLIKELY(ep->unpolled_bytes > POLL_BYTES))
		wfi_progress(ep->domain);
	wfi_leave(ep->domain);
	return rc;
}

/* ---- answers ---- */

bool wfi_on_cts(struct wfi_peer *peer, const struct wfi_message *message)
{
	struct wfi_op *op = wfi_op_find(peer, message->header.id);

	if (!op || !(op->kind & FI_SEND) || op->header.type != WFI_RTS || message->header.len > op->len_bytes)
		return false;
	op->header.type = WFI_DATA;
	op->header.tag = message->header.tag;
	op->len_bytes = message->header.len;
	wfi_region_begin_send(peer, op, NULL);
	wfi_transmit(peer, op, WFI_BULK);
	return true;
}

bool wfi_on_ack(struct wfi_peer *peer, const struct wfi_message *message)
{
	struct wfi_op *op = wfi_op_find(peer, message->header.id);
	int error = (int)message->header.data;

	if (!op || op->kind & FI_RECV || message->payload_bytes != (op->kind & FI_READ && !error ? op->len_bytes : 0))
		return false;
	wfi_scatter(op->iov, op->iov_count, 0, message->payload, message->payload_bytes);
	wfi_op_finish(peer->ep, op, error);
	return true;
}

static struct wfi_op *taker_of(struct wfi_peer *peer, const struct wfi_header *header, size_t len_bytes)
{
	struct wfi_op *op = wfi_op_find(peer, header->tag);

	if (!op || !(op->kind & FI_RECV || op->header.type == WFI_READ))
		return NULL;
	return header->data <= op->len_bytes && len_bytes <= op->len_bytes - header->data ? op : NULL;
}

/* Returns whether that ends the operation. */
static bool count_data(struct wfi_op *op, size_t len_bytes)
{
	bool acknowledges = op->kind & FI_RECV && op->header.flags & WFI_WANTS_ACK;
	struct wfi_peer *peer = op->peer;
	uint64_t id = op->header.id;

	op->done_bytes = MIN(op->done_bytes + len_bytes, op->len_bytes);
	if (op->done_bytes < op->len_bytes)
		return false;
	wfi_op_finish(peer->ep, op, 0);
	if (acknowledges && !peer->ep->closing)
		wfi_acknowledge(peer, id, 0, NULL, 0);
	return true;
}

bool wfi_on_data(struct wfi_peer *peer, const struct wfi_message *message)
{
	struct wfi_op *op = taker_of(peer, &message->header, message->payload_bytes);

	if (!op)
		return false;
	wfi_scatter(op->iov, op->iov_count, message->header.data, message->payload, message->payload_bytes);
	count_data(op, message->payload_bytes);
	return true;
}

static void on_placed(struct weft_op *handle, int status, const struct weft_received *received, void *user)
{
	struct wfi_op *op = user;

	(void)handle;
	op->placing--;
	/* The peer may have closed meanwhile, which does no harm if all its chunks have arrived. */
	if (status < 0 || (!count_data(op, received->len_bytes) && op->error))
		wfi_op_finish(op->peer->ep, op, op->error ?: wfi_error_of(status));
}

bool wfi_place_data(struct wfi_peer *peer, const struct wfi_header *header, size_t len_bytes,
		    struct weft_placement *out)
{
	struct wfi_op *op = taker_of(peer, header, len_bytes);
	struct iovec parts[WFI_IOV_MAX];

	if (op && peer->ep->has_verbs && !op->direct.registration) /* see common/registrations.h */
		return false;
	if (!op || wfi_slice(op->iov, op->iov_count, header->data, len_bytes, parts) != 1)
		return false;
	op->placing++;
	*out = (struct weft_placement){.buffer = parts->iov_base, .done = on_placed, .user = op};
	return true;
}
