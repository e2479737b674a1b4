/* SPDX-License-Identifier: Apache-2.0 */
/*
 * fi_rma(3) as active messages: the target's worker checks the key and copies. Every write is acknowledged, so a completion
 * means that the data is in place.
 */
#include "provider.h"

#pragma GCC diagnostic ignored "-Wunused-parameter"

/* ---- the target ---- */

void wfi_report_access(struct wfi_peer *peer, const struct wfi_header *header, uint64_t kind, struct wfi_mr **regions)
{
	struct wfi_ep *ep = peer->ep;
	struct wfi_completion *completion;

	wfi_cntr_count(ep->counters[kind & FI_REMOTE_WRITE ? WFI_REMOTE_WRITES : WFI_REMOTE_READS], 0);
	for (unsigned int i = 0; kind & FI_REMOTE_WRITE && i < header->range_count; i++) {
		unsigned int first = 0;

		while (regions[first] != regions[i])
			first++;
		if (first == i)
			wfi_cntr_count(regions[i]->cntr, 0);
	}
	if (header->flags & WFI_HAS_DATA && ep->rx.cq && (completion = wfi_cq_add(ep->rx.cq)))
		*completion = (struct wfi_completion){
			.entry = {.flags = kind | FI_REMOTE_CQ_DATA, .len = header->len, .data = header->data},
			.source = wfi_peer_source(peer),
		};
}

int wfi_check_access(struct wfi_ep *ep, const struct wfi_header *header, uint64_t access, struct iovec *iov,
		     struct wfi_mr **regions)
{
	return access & ~ep->caps ? FI_EACCES : wfi_mr_resolve(ep->domain, header, access, iov, regions);
}

void wfi_on_write(struct wfi_peer *peer, const struct wfi_message *message)
{
	const struct wfi_header *header = &message->header;
	struct wfi_mr *regions[WFI_IOV_MAX];
	struct iovec iov[WFI_IOV_MAX];
	int error = peer->write_error ?: wfi_check_access(peer->ep, header, FI_REMOTE_WRITE, iov, regions);

	if (!error)
		wfi_scatter(iov, header->range_count, header->tag, message->payload, message->payload_bytes);
	peer->write_error = error;
	if (header->tag + message->payload_bytes < header->len)
		return;
	peer->write_error = 0;
	if (!error)
		wfi_report_access(peer, header, FI_RMA | FI_REMOTE_WRITE, regions);
	wfi_acknowledge(peer, header->id, error, NULL, 0);
}

/* Lets a peer on this host copy the data itself, unless a counter has to know when it is done. */
static bool offer_location(struct wfi_peer *peer, const struct wfi_header *read, const struct iovec *iov,
			   struct wfi_mr **regions)
{
	struct wfi_header answer = {.type = WFI_LOCATION, .range_count = 1, .id = read->id, .len = read->len};

	if (!(read->flags & WFI_EXTENDED) || read->range_count != 1 || !peer->pid ||
	    peer->ep->counters[WFI_REMOTE_READS])
		return false;
	answer.data = regions[0]->serial;
	answer.ranges[0] = (struct fi_rma_iov){(uintptr_t)iov->iov_base, iov->iov_len, (uintptr_t)&regions[0]->serial};
	wfi_notify(peer, &answer);
	return true;
}

void wfi_on_read(struct wfi_peer *peer, const struct wfi_message *message)
{
	const struct wfi_header *header = &message->header;
	struct wfi_mr *regions[WFI_IOV_MAX];
	struct iovec iov[WFI_IOV_MAX];
	int error = wfi_check_access(peer->ep, header, FI_REMOTE_READ, iov, regions);
	struct wfi_op *op;

	if (!error && offer_location(peer, header, iov, regions))
		return;
	op = error || !header->len ? NULL : wfi_op_get(peer->ep, iov, header->range_count);
	if (!op) {
		if (!error && !header->len)
			wfi_report_access(peer, header, FI_RMA | FI_REMOTE_READ, regions);
		wfi_acknowledge(peer, header->id, error ?: header->len ? FI_ENOMEM : 0, NULL, 0);
		return;
	}
	memcpy(&op->header, header, wfi_header_bytes(header));
	op->header.type = WFI_DATA;
	op->header.flags = 0;
	op->header.tag = header->id;
	wfi_region_begin_send(peer, op, regions[0]);
	wfi_transmit(peer, op, WFI_BULK);
}

/* ---- the initiator ---- */

bool wfi_on_location(struct wfi_peer *peer, const struct wfi_message *message)
{
	struct wfi_op *op = wfi_op_find(peer, message->header.id);

	if (!op || op->header.type != WFI_READ || !(op->header.flags & WFI_EXTENDED) ||
	    message->header.len != op->len_bytes)
		return false;
	op->header.flags = 0; /* if the copy fails, the read is sent again */
	op->location = message->header.ranges[0];
	op->tag = message->header.data;
	op->waiting = false;
	weft_list_remove(&op->link);
	weft_list_push_back(&peer->ep->copies, &op->link);
	return true;
}

static int post(struct wfi_ep *ep, const struct fi_msg_rma *msg, uint64_t direction, uint64_t flags)
{
	ssize_t len_bytes = wfi_iov_bytes(msg->msg_iov, msg->iov_count);
	struct wfi_header header = {.type = direction == FI_READ ? WFI_READ : WFI_WRITE};
	struct wfi_peer *peer;
	struct wfi_op *op;
	int rc;

	if (len_bytes < 0 || msg->rma_iov_count > WFI_IOV_MAX)
		return len_bytes < 0 ? (int)len_bytes : -FI_EINVAL;
	for (; header.range_count < msg->rma_iov_count; header.range_count++) {
		struct fi_rma_iov *range = &header.ranges[header.range_count];

		*range = msg->rma_iov[header.range_count];
		range->len = MIN(range->len, (size_t)len_bytes - header.len);
		header.len += range->len;
	}
	if (header.len < (size_t)len_bytes)
		return -FI_EINVAL;
	if (direction == FI_WRITE && flags & FI_REMOTE_CQ_DATA) {
		header.flags = WFI_HAS_DATA;
		header.data = msg->data;
	}
	rc = wfi_transmit_begin(ep, msg->addr, flags, direction == FI_WRITE ? header.len : 0, &peer);
	if (rc < 0)
		return rc;
	op = wfi_op_get(ep, msg->msg_iov, msg->iov_count);
	if (!op)
		return -FI_ENOMEM;
	if (direction == FI_READ && peer->pid && header.range_count == 1 && header.len > WFI_EAGER_LOCAL)
		header.flags = WFI_EXTENDED;
	op->header = header;
	if (direction == FI_READ)
		wfi_region_begin_receive(peer, op);
	return wfi_request(peer, op, FI_RMA | direction, flags, msg->context);
}

static ssize_t transfer(struct fid_ep *fid, const struct fi_msg_rma *msg, uint64_t direction, uint64_t flags)
{
	struct wfi_ep *ep = wfi_ep_of(fid);
	int rc;

	wfi_enter(ep->domain);
	rc = post(ep, msg, direction, flags);
	wfi_leave(ep->domain);
	return rc;
}

#define ONE(buf, len) (&(struct iovec){(void *)(buf), len})
/* One remote range, as long as the local buffers. */
#define MSG(iov, count, context, data) \
	(&(struct fi_msg_rma){iov, NULL, count, peer, &(struct fi_rma_iov){addr, SIZE_MAX, key}, 1, context, data})

static ssize_t rma_read(struct fid_ep *fid, void *buf, size_t len, void *desc, fi_addr_t peer, uint64_t addr,
			uint64_t key, void *context)
{
	return transfer(fid, MSG(ONE(buf, len), 1, context, 0), FI_READ, wfi_ep_of(fid)->tx.op_flags);
}

static ssize_t rma_readv(struct fid_ep *fid, const struct iovec *iov, void **desc, size_t count, fi_addr_t peer,
			 uint64_t addr, uint64_t key, void *context)
{
	return transfer(fid, MSG(iov, count, context, 0), FI_READ, wfi_ep_of(fid)->tx.op_flags);
}

static ssize_t rma_readmsg(struct fid_ep *fid, const struct fi_msg_rma *msg, uint64_t flags)
{
	return transfer(fid, msg, FI_READ, flags);
}

static ssize_t rma_write(struct fid_ep *fid, const void *buf, size_t len, void *desc, fi_addr_t peer, uint64_t addr,
			 uint64_t key, void *context)
{
	return transfer(fid, MSG(ONE(buf, len), 1, context, 0), FI_WRITE, wfi_ep_of(fid)->tx.op_flags);
}

static ssize_t rma_writev(struct fid_ep *fid, const struct iovec *iov, void **desc, size_t count, fi_addr_t peer,
			  uint64_t addr, uint64_t key, void *context)
{
	return transfer(fid, MSG(iov, count, context, 0), FI_WRITE, wfi_ep_of(fid)->tx.op_flags);
}

static ssize_t rma_writemsg(struct fid_ep *fid, const struct fi_msg_rma *msg, uint64_t flags)
{
	return transfer(fid, msg, FI_WRITE, flags);
}

static ssize_t rma_inject(struct fid_ep *fid, const void *buf, size_t len, fi_addr_t peer, uint64_t addr, uint64_t key)
{
	return transfer(fid, MSG(ONE(buf, len), 1, NULL, 0), FI_WRITE, FI_INJECT | WFI_SILENT);
}

static ssize_t rma_writedata(struct fid_ep *fid, const void *buf, size_t len, void *desc, uint64_t data, fi_addr_t peer,
			     uint64_t addr, uint64_t key, void *context)
{
	return transfer(fid, MSG(ONE(buf, len), 1, context, data), FI_WRITE,
			wfi_ep_of(fid)->tx.op_flags | FI_REMOTE_CQ_DATA);
}

static ssize_t rma_injectdata(struct fid_ep *fid, const void *buf, size_t len, uint64_t data, fi_addr_t peer,
			      uint64_t addr, uint64_t key)
{
	return transfer(fid, MSG(ONE(buf, len), 1, NULL, data), FI_WRITE, FI_INJECT | WFI_SILENT | FI_REMOTE_CQ_DATA);
}

struct fi_ops_rma wfi_rma_ops = {sizeof wfi_rma_ops, rma_read,     rma_readv,  rma_readmsg,   rma_write,
				 rma_writev,         rma_writemsg, rma_inject, rma_writedata, rma_injectdata};
