/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Operations and their buffers. The table grows without a limit: refusing a send because earlier ones have not been matched
 * would deadlock an application that matches them in another order.
 */
#include "provider.h"

#define BLOCK 128 /* operations in one allocation */
#define GENERATION ((uint64_t)1 << 32)

/* ---- vectors ---- */

unsigned int wfi_slice(const struct iovec *iov, size_t count, size_t offset_bytes, size_t len_bytes, struct iovec *out)
{
	unsigned int used = 0;

	for (size_t i = 0; i < count && len_bytes; i++) {
		if (offset_bytes >= iov[i].iov_len) {
			offset_bytes -= iov[i].iov_len;
			continue;
		}
		out[used].iov_base = (char *)iov[i].iov_base + offset_bytes;
		out[used].iov_len = MIN(iov[i].iov_len - offset_bytes, len_bytes);
		len_bytes -= out[used++].iov_len;
		offset_bytes = 0;
	}
	return used;
}

void wfi_scatter(const struct iovec *iov, size_t count, size_t offset_bytes, const void *from, size_t len_bytes)
{
	struct iovec parts[WFI_IOV_MAX];
	unsigned int used = wfi_slice(iov, count, offset_bytes, len_bytes, parts);

	for (unsigned int i = 0; i < used; i++) {
		memcpy(parts[i].iov_base, from, parts[i].iov_len);
		from = (const char *)from + parts[i].iov_len;
	}
}

void wfi_gather(const struct iovec *iov, size_t count, size_t offset_bytes, void *to, size_t len_bytes)
{
	struct iovec parts[WFI_IOV_MAX];
	unsigned int used = wfi_slice(iov, count, offset_bytes, len_bytes, parts);

	for (unsigned int i = 0; i < used; i++)
		to = mempcpy(to, parts[i].iov_base, parts[i].iov_len);
}

ssize_t wfi_iov_bytes(const struct iovec *iov, size_t count)
{
	size_t sum = 0;

	if (count > WFI_IOV_MAX)
		return -FI_EINVAL;
	for (size_t i = 0; i < count; i++) {
		if (iov[i].iov_len > WFI_MESSAGE_MAX - sum)
			return -FI_EMSGSIZE;
		sum += iov[i].iov_len;
	}
	return (ssize_t)sum;
}

/* ---- the table ---- */

static __attribute__((noinline)) bool grow(struct wfi_ep *ep)
{
	struct wfi_op **blocks = reallocarray(ep->ops, ep->op_count / BLOCK + 1, sizeof(struct wfi_op *)), *block;

	if (!blocks)
		return false;
	ep->ops = blocks;
	block = calloc(BLOCK, sizeof *block);
	if (!block)
		return false;
	blocks[ep->op_count / BLOCK] = block;
	for (unsigned int i = 0; i < BLOCK; i++) {
		block[i].id = GENERATION + ep->op_count++;
		block[i].parent = i + 1 < BLOCK ? &block[i + 1] : NULL;
		weft_list_init(&block[i].link);
	}
	ep->free_ops = block;
	return true;
}

struct wfi_op *wfi_op_get(struct wfi_ep *ep, const struct iovec *iov, size_t count)
{
	struct wfi_op *op;

	if (WEFT_UNLIKELY(!ep->free_ops) && !grow(ep))
		return NULL;
	op = ep->free_ops;
	ep->free_ops = op->parent;
	op->parent = NULL;
	op->context = NULL;
	op->flags = op->kind = 0;
	op->claimed = op->posted = false;
	op->error = 0;
	op->children = 0;
	op->len_bytes = op->done_bytes = 0;
	op->iov_count = (unsigned int)count;
	for (size_t i = 0; i < count; i++) {
		op->iov[i].iov_base = iov[i].iov_base;
		op->iov[i].iov_len = iov[i].iov_len;
		op->len_bytes += iov[i].iov_len;
	}
	return op;
}

bool wfi_op_allocate(struct wfi_op *op, size_t len_bytes)
{
	op->copy = len_bytes <= sizeof op->small ? op->small : malloc(len_bytes);
	return op->copy;
}

void wfi_op_recycle(struct wfi_ep *ep, struct wfi_op *op)
{
	op->peer = NULL;
	op->id += GENERATION;
	weft_list_remove(&op->link);
	op->parent = ep->free_ops;
	ep->free_ops = op;
}

void wfi_op_put(struct wfi_ep *ep, struct wfi_op *op)
{
	if (op->copy && op->copy != op->small)
		free(op->copy);
	if (op->outstanding)
		op->peer->outstanding--;
	op->copy = NULL;
	op->waiting = op->outstanding = false;
	wfi_op_recycle(ep, op);
}

struct wfi_op *wfi_op_at(const struct wfi_ep *ep, size_t index)
{
	return &ep->ops[index / BLOCK][index % BLOCK];
}

struct wfi_op *wfi_op_find(struct wfi_peer *peer, uint64_t id)
{
	size_t index = (uint32_t)id;
	struct wfi_op *op = index < peer->ep->op_count ? &peer->ep->ops[index / BLOCK][index % BLOCK] : NULL;

	return op && op->id == id && op->waiting && op->peer == peer ? op : NULL;
}

bool wfi_ops_refer_to(const struct wfi_peer *peer)
{
	for (size_t i = 0; i < peer->ep->op_count; i++)
		if (peer->ep->ops[i / BLOCK][i % BLOCK].peer == peer)
			return true;
	return false;
}

void wfi_ops_free(struct wfi_ep *ep)
{
	for (size_t i = 0; i < ep->op_count; i++) {
		struct wfi_op *op = &ep->ops[i / BLOCK][i % BLOCK];

		explicit_bzero(&op->id, sizeof op->id); /* stops a receiver that reads its buffer */
		if (op->copy != op->small)
			free(op->copy);
	}
	for (size_t i = 0; i < ep->op_count / BLOCK; i++)
		free(ep->ops[i]);
	free(ep->ops);
}

/* ---- completion ---- */

void wfi_report_transmit(struct wfi_ep *ep, void *context, uint64_t kind, uint64_t flags, int error)
{
	bool is_wanted = !(flags & WFI_SILENT) && (flags | ep->tx.always) & FI_COMPLETION;
	struct wfi_completion *completion;

	if (WEFT_UNLIKELY(error) && flags & WFI_SILENT) /* an injected write or atomic has no context of its own */
		context = ep->fid.fid.context;
	if ((error || is_wanted) && ep->tx.cq && (completion = wfi_cq_add(ep->tx.cq)))
		*completion = (struct wfi_completion){{context, kind, 0, NULL, 0, 0}, FI_ADDR_NOTAVAIL, 0, error};
	wfi_cntr_count(ep->counters[kind & FI_SEND ? WFI_SENT : kind & FI_READ ? WFI_READS : WFI_WRITES], error);
}

WFI_RARE void wfi_op_finish(struct wfi_ep *ep, struct wfi_op *op, int error)
{
	if (op->placing) {
		op->error = error ?: FI_EIO;
		op->waiting = false;
		weft_list_remove(&op->link);
		return;
	}
	if (WEFT_UNLIKELY(op->direct.is_used) && !wfi_region_end(op, error))
		return;
	if (op->kind & FI_RECV && !ep->closing) {
		wfi_receive_finish(ep, op, error);
		return;
	}
	if (op->kind && !ep->closing)
		wfi_report_transmit(ep, op->context, op->kind, op->flags, error);
	wfi_op_put(ep, op);
}
