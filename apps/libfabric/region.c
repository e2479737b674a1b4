/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Large messages and RMA reads between hosts, whose buffers are lent to weft instead of copied. Over verbs the receiver's NIC reads
 * from the send buffer straight into the receive buffer. A buffer that cannot be registered, such as a read-only one,
 * is copied.
 */
#include "provider.h"

/* A tail that fits one packet would overtake the chunks, and fewer of those would be placed. */
#define TAIL_BYTES 2048u

static bool begin(struct wfi_peer *peer, struct wfi_op *op, unsigned int flags)
{
	if (!peer->remote || op->len_bytes < WMPI_DIRECT_BYTES || op->iov->iov_len < op->len_bytes)
		return false;
	if (!peer->ep->has_verbs)
		return flags == WEFT_REGION_SEND && !peer->ep->has_ud;
	op->direct.registration = wmpi_register(&peer->ep->registrations, op->iov->iov_base, op->len_bytes, flags);
	if (!op->direct.registration)
		FI_INFO(&wfi_provider, FI_LOG_EP_DATA, "a message is copied: %s\n", weft_last_error());
	return op->direct.registration;
}

void wfi_region_begin_receive(struct wfi_peer *peer, struct wfi_op *op)
{
	op->direct.is_used = begin(peer, op, WEFT_REGION_RECEIVE);
}

void wfi_region_begin_send(struct wfi_peer *peer, struct wfi_op *op, struct wfi_mr *mr)
{
	/* A counter of remote reads says that the memory may be changed, as soon as the last chunk has been sent. */
	op->direct.is_used = !(mr && peer->ep->counters[WFI_REMOTE_READS]) && begin(peer, op, WEFT_REGION_SEND);
	if (!op->direct.is_used || !mr)
		return;
	op->direct.mr = mr;
	mr->was_lent = true;
}

/* Revokes the responses that read the memory region; true if there are none. */
static bool revoke_all(void *argument)
{
	const struct wfi_mr *mr = argument;
	bool is_unused = true;

	WEFT_LIST_FOR_EACH(link, &mr->domain->endpoints) {
		struct wfi_ep *ep = WEFT_CONTAINER_OF(link, struct wfi_ep, in_domain);

		for (size_t i = 0; i < ep->op_count; i++) {
			struct wfi_direct *direct = &wfi_op_at(ep, i)->direct;

			direct->is_revoked |= direct->mr == mr;
			is_unused &= direct->mr != mr;
		}
	}
	return is_unused;
}

void wfi_region_revoke(struct wfi_mr *mr)
{
	if (mr->was_lent)
		(void)wfi_block(mr->domain, revoke_all, mr, -1);
}

static void on_chunk_done(void *user)
{
	struct wfi_op *op = user;

	if (--op->direct.loan_count)
		return;
	if (op->direct.has_ended)
		wfi_op_finish(op->peer->ep, op, op->error);
	else if (op->direct.holds_tail && !op->peer->ep->node_closing && wfi_region_end(op, 0))
		wfi_transmit(op->peer, op, WFI_RESPONSES);
}

/*
 * Once a read has completed, its target may unmap the memory, which a retransmit would still read. So a response keeps its last
 * bytes until the others have been acknowledged.
 */
static size_t lent_bytes(const struct wfi_op *op)
{
	return op->len_bytes - (op->direct.mr && !op->direct.registration ? TAIL_BYTES : 0);
}

static size_t next_chunk_bytes(const struct wfi_op *op)
{
	size_t most_bytes = op->direct.registration || op->peer->refuses_lent_chunks ? WFI_PLACED_CHUNK
										     : WFI_LENT_CHUNK;
	size_t left_bytes = lent_bytes(op) - op->done_bytes;

	if (left_bytes <= most_bytes)
		return left_bytes;
	/* The receiver would copy a last chunk of up to WFI_CHUNK. */
	return left_bytes <= most_bytes + WFI_CHUNK ? left_bytes / 2 : most_bytes;
}

int wfi_region_send(struct wfi_op *op)
{
	struct weft_send_opts how = {.size = sizeof how,
				     .has_header = true,
				     .tag = op->header.tag,
				     .immediate = wfi_immediate(WFI_DATA, 0, op->done_bytes)};
	size_t len_bytes = next_chunk_bytes(op);
	bool is_last = op->done_bytes + len_bytes == lent_bytes(op);
	int rc;

	if (is_last && !op->direct.registration)
		how.completion = WEFT_DELIVERED; /* for a prompt acknowledgement */
	if (!op->direct.unsent) {
		rc = weft_loan_wrap(op->peer->ep->worker,
				    op->direct.registration ? op->direct.registration->region : NULL,
				    (char *)op->iov->iov_base + op->done_bytes, len_bytes, on_chunk_done, op,
				    &op->direct.unsent);
		if (rc < 0)
			return rc;
		op->direct.loan_count++;
	}
	rc = weft_send_loan(op->peer->sender, op->direct.unsent, &how);
	if (rc != -WEFT_EAGAIN)
		op->direct.unsent = NULL;
	if (rc == -WEFT_EMSGSIZE && len_bytes > WFI_PLACED_CHUNK) {
		op->peer->refuses_lent_chunks = true;
		return 0;
	}
	if (rc < 0)
		return rc;
	op->done_bytes += len_bytes;
	op->direct.holds_tail = is_last && op->done_bytes < op->len_bytes;
	return 0;
}

bool wfi_region_end(struct wfi_op *op, int error)
{
	if (op->direct.unsent)
		weft_loan_release(op->direct.unsent);
	op->direct.unsent = NULL;
	if (!op->direct.loan_count) {
		wmpi_unregister(&op->peer->ep->registrations, &op->direct.registration);
		if (op->direct.is_revoked)
			wfi_wake(op->peer->ep->domain);
		op->direct = (struct wfi_direct){0};
		return true;
	}
	op->direct.has_ended = true;
	op->error = error;
	op->waiting = false;
	weft_list_remove(&op->link);
	return false;
}
