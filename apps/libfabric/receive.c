/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Matching receives with messages, oldest first on both sides. An unexpected eager message is copied; of a large one only the
 * request to send is kept.
 */
#include "provider.h"

#include <errno.h>

#define COPY_STEP (4u << 20) /* bytes between two polls, so that a huge message does not silence the endpoint */

/* ---- completion ---- */

static void describe(struct fi_cq_tagged_entry *entry, const struct wfi_op *op, const struct wfi_header *header,
		     size_t len_bytes)
{
	*entry = (struct fi_cq_tagged_entry){
		.op_context = op->context,
		.flags = op->kind | (header->flags & WFI_HAS_DATA ? FI_REMOTE_CQ_DATA : 0),
		.len = len_bytes,
		.buf = op->iov_count ? op->iov->iov_base : NULL,
		.data = header->data,
		.tag = header->tag,
	};
}

/* len_bytes is what the application gets of the message that `header` describes. */
static void report(struct wfi_ep *ep, const struct wfi_op *op, const struct wfi_header *header, size_t len_bytes,
		   uint64_t released, int error)
{
	struct wfi_completion *completion;

	if (!error && len_bytes < header->len)
		error = FI_ETRUNC;
	if (!(op->flags & FI_PEEK))
		wfi_cntr_count(ep->counters[WFI_RECEIVED], error);
	if (!ep->rx.cq || !(error || released || (op->flags | ep->rx.always) & (FI_COMPLETION | FI_PEEK)) ||
	    !(completion = wfi_cq_add(ep->rx.cq)))
		return;
	describe(&completion->entry, op, header, len_bytes);
	completion->entry.flags |= released;
	completion->source = op->peer ? wfi_peer_source(op->peer) : FI_ADDR_NOTAVAIL;
	completion->overflow_bytes = error == FI_ETRUNC ? header->len - len_bytes : 0;
	completion->error = error;
}

/* A multi-receive buffer is released by the last receive in it to end. */
static void finish(struct wfi_ep *ep, struct wfi_op *op, const struct wfi_header *header, int error)
{
	struct wfi_op *parent = op->parent;
	bool releases = parent && !--parent->children && !parent->posted;

	report(ep, op, header, error ? op->done_bytes : op->len_bytes, releases ? FI_MULTI_RECV : 0, error);
	wfi_op_put(ep, op);
	if (releases)
		wfi_op_put(ep, parent);
}

void wfi_receive_finish(struct wfi_ep *ep, struct wfi_op *op, int error)
{
	finish(ep, op, &op->header, error);
}

/* Ends a receive that has no message. */
static WFI_RARE void abandon(struct wfi_ep *ep, struct wfi_op *op, int error)
{
	report(ep, op, &(struct wfi_header){.tag = op->tag}, 0, op->children ? 0 : op->flags & FI_MULTI_RECV, error);
	op->posted = false;
	weft_list_remove(&op->link);
	if (!op->children)
		wfi_op_put(ep, op);
}

/* ---- moving the data ---- */

static void finish_copy(struct wfi_ep *ep, struct wfi_op *op)
{
	struct wfi_peer *peer = op->peer;

	if (op->kind & FI_READ) {
		wfi_op_finish(ep, op, 0);
		return;
	}
	weft_list_remove(&op->link);
	wfi_acknowledge(peer, op->header.id, 0, NULL, 0);
	finish(ep, op, &op->header, 0);
}

static struct iovec remote_iov(uint64_t address, size_t len_bytes)
{
	return (struct iovec){(void *)(uintptr_t)address, len_bytes}; /* NOLINT(performance-no-int-to-ptr): not ours */
}

/*
 * Reads the next bytes, and then the send's id or the region's serial number. If that has changed, the peer has given up or
 * closed it, and its buffer may hold anything.
 */
static bool read_peer(const struct wfi_op *op, size_t len_bytes)
{
	const struct fi_rma_iov *ranges = op->kind & FI_READ ? &op->location : op->header.ranges;
	struct iovec source[WFI_IOV_MAX], from[WFI_IOV_MAX + 1], to[WFI_IOV_MAX + 1];
	unsigned int from_count, to_count = wfi_slice(op->iov, op->iov_count, op->done_bytes, len_bytes, to);
	uint64_t id = 0;
	ssize_t copied;

	for (unsigned int i = 0; i < op->header.range_count; i++)
		source[i] = remote_iov(ranges[i].addr, ranges[i].len);
	from_count = wfi_slice(source, op->header.range_count, op->done_bytes, len_bytes, from);
	from[from_count++] = remote_iov(ranges->key, sizeof id);
	to[to_count++] = (struct iovec){&id, sizeof id};
	copied = process_vm_readv(op->peer->pid, to, to_count, from, from_count, 0);
	if (copied < 0 && errno != ESRCH)
		FI_WARN(&wfi_provider, FI_LOG_EP_DATA,
			"cannot read the memory of process %d: %s. Its large messages take two copies\n", op->peer->pid,
			fi_strerror(errno));
	return (size_t)copied == len_bytes + sizeof id && id == (op->kind & FI_READ ? op->tag : op->header.id);
}

void wfi_copy_step(struct wfi_ep *ep)
{
	struct wfi_op *op = wfi_op_of(ep->copies.next);
	size_t len_bytes = MIN(op->len_bytes - op->done_bytes, COPY_STEP);

	if (!op->peer->pid || !read_peer(op, len_bytes)) {
		op->peer->pid = 0;
		op->done_bytes = 0;
		wfi_transmit(op->peer, op, WFI_RESPONSES);
		return;
	}
	ep->single_copy_bytes += len_bytes;
	op->done_bytes += len_bytes;
	if (op->done_bytes == op->len_bytes)
		finish_copy(ep, op);
}

static __attribute__((noinline)) void begin_rendezvous(struct wfi_ep *ep, struct wfi_op *op,
						       const struct wfi_header *header)
{
	memcpy(&op->header, header, wfi_header_bytes(header));
	weft_list_remove(&op->link);
	if (!op->len_bytes) {
		finish_copy(ep, op);
	} else if (op->peer->pid && header->range_count) {
		weft_list_push_back(&ep->copies, &op->link);
	} else {
		wfi_region_begin_receive(op->peer, op);
		wfi_transmit(op->peer, op, WFI_RESPONSES);
	}
}

/* A receive for the next len_bytes of a multi-receive buffer. NULL: out of memory. */
static __attribute__((noinline)) struct wfi_op *carve(struct wfi_ep *ep, struct wfi_op *buffer, size_t len_bytes)
{
	struct iovec part = {(char *)buffer->iov->iov_base + buffer->done_bytes,
			     MIN(len_bytes, buffer->len_bytes - buffer->done_bytes)};
	struct wfi_op *op = wfi_op_get(ep, &part, 1);

	if (!op)
		return NULL;
	op->context = buffer->context;
	op->kind = buffer->kind;
	op->flags = buffer->flags & ~FI_MULTI_RECV;
	op->parent = buffer;
	buffer->children++;
	buffer->done_bytes += part.iov_len;
	if (buffer->len_bytes - buffer->done_bytes < MAX(ep->min_multi_recv, 1)) {
		buffer->posted = false;
		weft_list_remove(&buffer->link);
	}
	return op;
}

/* Gives a message to a receive that carve has seen to. `error` says why its data can no longer be fetched. */
static void deliver(struct wfi_ep *ep, struct wfi_op *op, struct wfi_peer *peer, const struct wfi_header *header,
		    const void *payload, int error)
{
	op->peer = peer;
	op->len_bytes = MIN(op->len_bytes, header->len);
	if (header->type == WFI_RTS && !error) {
		begin_rendezvous(ep, op, header);
		return;
	}
	if (WEFT_LIKELY(!error && op->iov_count == 1 && op->len_bytes))
		memcpy(op->iov->iov_base, payload, op->len_bytes);
	else if (!error)
		wfi_scatter(op->iov, op->iov_count, 0, payload, op->len_bytes);
	finish(ep, op, header, error);
}

/* ---- matching ---- */

static bool matches(const struct wfi_op *receive, const struct wfi_peer *peer, uint64_t tag)
{
	return !((receive->tag ^ tag) & ~receive->ignore) && (!receive->peer || receive->peer == peer);
}

static bool keep_unexpected(struct wfi_peer *peer, const struct wfi_message *message)
{
	struct wfi_op *op = wfi_op_get(peer->ep, NULL, 0);

	if (!op)
		return false;
	if (!wfi_op_allocate(op, message->payload_bytes)) {
		wfi_op_put(peer->ep, op);
		return false;
	}
	op->peer = peer;
	memcpy(&op->header, &message->header, WFI_HEADER_MIN);
	for (unsigned int i = 0; i < message->header.range_count; i++)
		op->header.ranges[i] = message->header.ranges[i];
	if (message->payload_bytes)
		memcpy(op->copy, message->payload, message->payload_bytes);
	weft_list_push_back(&peer->ep->unexpected[message->header.flags & WFI_TAGGED], &op->link);
	weft_list_push_back(&peer->unexpected[message->header.flags & WFI_TAGGED], &op->in_peer);
	wfi_flow_store(peer, &message->header);
	return true;
}

static void free_unexpected(struct wfi_ep *ep, struct wfi_op *message)
{
	wfi_flow_release(message->peer, &message->header);
	weft_list_remove(&message->in_peer);
	wfi_op_put(ep, message);
}

static bool take_message(struct wfi_peer *peer, const struct wfi_message *message)
{
	const struct wfi_header *header = &message->header;
	struct wfi_ep *ep = peer->ep;

	WEFT_LIST_FOR_EACH(link, &ep->posted[header->flags & WFI_TAGGED]) {
		struct wfi_op *op = wfi_op_of(link);

		if (!matches(op, peer, header->tag))
			continue;
		if (WEFT_UNLIKELY(op->flags & FI_MULTI_RECV) && !(op = carve(ep, op, header->len)))
			return false;
		deliver(ep, op, peer, header, message->payload, 0);
		return true;
	}
	return keep_unexpected(peer, message);
}

void wfi_on_send(struct wfi_peer *peer, const struct wfi_message *message)
{
	if (WEFT_UNLIKELY(!take_message(peer, message))) {
		if (peer->ep->rx.cq)
			peer->ep->rx.cq->overrun = true;
		wfi_peer_fail(peer, -WEFT_ENOMEM);
	} else if (message->header.type == WFI_SEND && message->header.flags & WFI_WANTS_ACK) {
		wfi_acknowledge(peer, message->header.id, 0, NULL, 0);
	}
}

bool wfi_on_short_send(struct wfi_ep *ep, struct wfi_peer *peer, const struct wfi_header *header, const void *payload)
{
	struct weft_list *posted = &ep->posted[header->flags & WFI_TAGGED];
	struct wfi_op *op = wfi_op_of(posted->next);
	struct wfi_cntr *cntr = ep->counters[WFI_RECEIVED];
	struct wfi_completion *completion;

	if (weft_list_empty(posted) || !matches(op, peer, header->tag) || op->iov_count != 1 ||
	    op->len_bytes < header->len ||
	    ((op->flags | ep->rx.always) & (FI_COMPLETION | FI_MULTI_RECV)) != FI_COMPLETION)
		return false;
	/* These would need a call, for which every message would pay in saved registers. */
	if ((cntr && cntr->wait.armed) || wfi_peer_source_is_stale(ep, peer) || !ep->rx.cq ||
	    !(completion = wfi_cq_try_add(ep->rx.cq)))
		return false;
	if (cntr)
		cntr->value++;
	if (header->data == WFI_TAKES_BARE && !(header->flags & WFI_HAS_DATA))
		peer->takes_bare = true;
	describe(&completion->entry, op, header, header->len);
	completion->source = peer->addr;
	completion->overflow_bytes = 0;
	completion->error = 0;
	wfi_op_recycle(ep, op);
	/* Last, as a tail call. The application cannot see the completion before the poll has ended. */
	if (header->len)
		memcpy(op->iov->iov_base, payload, header->len);
	return true;
}

/* The oldest unexpected message for a receive, or the one that was claimed with its context. */
static struct wfi_op *find_unexpected(struct wfi_ep *ep, const struct wfi_op *receive)
{
	bool wants_claimed = (receive->flags & (FI_CLAIM | FI_PEEK)) == FI_CLAIM;
	struct weft_list *lists = receive->peer ? receive->peer->unexpected : ep->unexpected;

	WEFT_LIST_FOR_EACH(link, &lists[!!(receive->kind & FI_TAGGED)]) {
		struct wfi_op *message = receive->peer ? WEFT_CONTAINER_OF(link, struct wfi_op, in_peer)
						       : wfi_op_of(link);

		if (message->claimed == wants_claimed &&
		    (wants_claimed ? message->context == receive->context
				   : matches(receive, message->peer, message->header.tag)))
			return message;
	}
	return NULL;
}

/* FI_PEEK and FI_DISCARD describe a message without copying it. */
static void inspect(struct wfi_ep *ep, struct wfi_op *op, struct wfi_op *message)
{
	op->iov_count = 0;
	op->peer = message->peer;
	report(ep, op, &message->header, message->header.len, 0, 0);
	if (op->flags & FI_DISCARD) {
		if (message->header.type == WFI_RTS && !message->error)
			wfi_acknowledge(message->peer, message->header.id, 0, NULL, 0);
		free_unexpected(ep, message);
	} else if (op->flags & FI_CLAIM) {
		message->claimed = true;
		message->context = op->context;
	}
	wfi_op_put(ep, op);
}

static WFI_RARE void match_or_post(struct wfi_ep *ep, struct wfi_op *op)
{
	struct wfi_op *message;

	op->posted = true;
	while ((message = find_unexpected(ep, op))) {
		struct wfi_op *taker = op;
		bool is_last;

		if (op->flags & (FI_PEEK | FI_DISCARD)) {
			inspect(ep, op, message);
			return;
		}
		if (op->flags & FI_MULTI_RECV && !(taker = carve(ep, op, message->header.len))) {
			abandon(ep, op, FI_ENOMEM);
			return;
		}
		is_last = taker == op || !op->posted;
		deliver(ep, taker, message->peer, &message->header, message->copy, message->error);
		free_unexpected(ep, message);
		if (is_last)
			return;
	}
	if (op->flags & (FI_PEEK | FI_CLAIM))
		abandon(ep, op, FI_ENOMSG);
	else if (op->peer && op->peer->died)
		abandon(ep, op, op->peer->error);
	else
		weft_list_push_back(&ep->posted[!!(op->kind & FI_TAGGED)], &op->link);
}

static int post_receive(struct wfi_ep *ep, const struct fi_msg_tagged *msg, uint64_t kind, uint64_t flags)
{
	size_t count = flags & (FI_PEEK | FI_DISCARD) ? 0 : msg->iov_count;
	struct wfi_peer *peer = NULL;
	struct wfi_op *op;

	ep->domain->has_just_delivered = false;
	if (!ep->enabled)
		return -FI_EOPBADSTATE;
	if (WEFT_UNLIKELY(flags & (FI_PEEK | FI_CLAIM | FI_DISCARD)) &&
	    (kind & FI_MSG || !(flags & (FI_PEEK | FI_CLAIM))))
		return -FI_EBADFLAGS;
	if (count > WFI_IOV_MAX || (flags & FI_MULTI_RECV && count != 1))
		return -FI_EINVAL;
	if (ep->caps & FI_DIRECTED_RECV && msg->addr != FI_ADDR_UNSPEC && (flags & (FI_CLAIM | FI_PEEK)) != FI_CLAIM &&
	    !(peer = wfi_peer_at(ep, msg->addr)))
		return -FI_EINVAL;
	op = wfi_op_get(ep, msg->msg_iov, count);
	if (!op)
		return -FI_ENOMEM;
	op->peer = peer;
	op->context = msg->context;
	op->kind = kind;
	op->flags = flags;
	op->tag = msg->tag;
	op->ignore = msg->ignore;
	if (WEFT_UNLIKELY(flags & (FI_PEEK | FI_CLAIM) || (peer && peer->died) ||
			  !weft_list_empty(&(peer ? peer->unexpected : ep->unexpected)[!!(kind & FI_TAGGED)]))) {
		match_or_post(ep, op);
		return 0;
	}
	op->posted = true;
	if (kind & FI_MSG && ep->is_ompi_btl) /* its buffers are all alike, and the last one is in the cache */
		weft_list_push_front(&ep->posted[0], &op->link);
	else
		weft_list_push_back(&ep->posted[!!(kind & FI_TAGGED)], &op->link);
	return 0;
}

ssize_t wfi_receive(struct wfi_ep *ep, const struct fi_msg_tagged *msg, uint64_t kind, uint64_t flags)
{
	int rc;

	wfi_enter(ep->domain);
	if (flags & FI_PEEK) /* reading the answer makes no progress, since the queue is not empty then */
		wfi_progress(ep->domain);
	rc = post_receive(ep, msg, kind | FI_RECV, kind & FI_TAGGED ? flags & ~FI_MULTI_RECV : flags);
	wfi_leave(ep->domain);
	return rc;
}

int wfi_receive_cancel(struct wfi_ep *ep, void *context)
{
	for (unsigned int tagged = 0; tagged < 2; tagged++)
		WEFT_LIST_FOR_EACH(link, &ep->posted[tagged])
			if (wfi_op_of(link)->context == context) {
				abandon(ep, wfi_op_of(link), FI_ECANCELED);
				return 0;
			}
	return -FI_ENOENT;
}

/* Eager messages that have arrived stay valid. A receive directed at a peer that left in good order stays posted. */
void wfi_receives_fail(struct wfi_peer *peer)
{
	struct wfi_ep *ep = peer->ep;

	WEFT_LIST_FOR_EACH(link, &ep->copies)
		if (wfi_op_of(link)->peer == peer)
			wfi_op_finish(ep, wfi_op_of(link), peer->error);
	for (unsigned int tagged = 0; tagged < 2; tagged++) {
		WEFT_LIST_FOR_EACH(link, &ep->unexpected[tagged])
			if (wfi_op_of(link)->peer == peer && wfi_op_of(link)->header.type == WFI_RTS)
				wfi_op_of(link)->error = peer->error;
		WEFT_LIST_FOR_EACH(link, &ep->posted[tagged])
			if (peer->died && (wfi_op_of(link)->peer == peer || (ep->is_ompi_btl && !peer->removed)))
				abandon(ep, wfi_op_of(link), peer->error);
	}
}
