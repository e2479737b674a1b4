/* SPDX-License-Identifier: Apache-2.0 */
/*
 * fi_atomic(3) as active messages: the target's worker applies the operation and acknowledges it, with the old values if they
 * are wanted.
 */
#include "provider.h"

#pragma GCC diagnostic ignored "-Wunused-parameter"

/* The buffers of a call beyond those in its fi_msg_atomic. */
struct wfi_atomic_call {
	uint64_t family; /* 0, FI_FETCH_ATOMIC or FI_COMPARE_ATOMIC */
	const struct fi_ioc *compare, *result;
	size_t compare_count, result_count;
};

void wfi_on_atomic(struct wfi_peer *peer, const struct wfi_message *message)
{
	const struct wfi_header *header = &message->header;
	bool fetches = header->flags & WFI_FETCH, writes = header->operation != FI_ATOMIC_READ;
	uint64_t access = (fetches ? FI_REMOTE_READ : 0) | (writes ? FI_REMOTE_WRITE : 0);
	struct wfi_mr *regions[WFI_IOV_MAX];
	struct iovec iov[WFI_IOV_MAX];
	unsigned char before[WFI_ATOMIC_MAX];
	size_t at = 0, compare_at = wfi_atomic_operands(header->operation) == 2 ? header->len : 0;
	int error = wfi_check_access(peer->ep, header, access, iov, regions);

	if (!error && fetches)
		wfi_gather(iov, header->range_count, 0, before, header->len);
	for (unsigned int i = 0; !error && writes && i < header->range_count; at += iov[i++].iov_len)
		wfi_atomic_apply(header->datatype, header->operation, iov[i].iov_base, message->payload + at,
				 message->payload + compare_at + at, iov[i].iov_len);
	if (!error && peer->ep->has_recursive_locks && header->range_count)
		wfi_ompi_track_lock(peer, message, iov->iov_base, before);
	if (!error)
		wfi_report_access(peer, header, FI_ATOMIC | (writes ? FI_REMOTE_WRITE : FI_REMOTE_READ), regions);
	wfi_acknowledge(peer, header->id, error, before, !error && fetches ? header->len : 0);
}

/* The size of an element, or 0 if this family of calls has no such operation. */
static size_t element_size(enum fi_datatype datatype, enum fi_op operation, uint64_t family)
{
	unsigned int operands = wfi_atomic_operands(operation);

	if ((operands == 2) != (family == FI_COMPARE_ATOMIC) || (!operands && !family))
		return 0;
	return wfi_atomic_size(datatype, operation);
}

int wfi_query_atomic(struct fid_domain *domain, enum fi_datatype datatype, enum fi_op operation,
		     struct fi_atomic_attr *attr, uint64_t flags)
{
	size_t size = element_size(datatype, operation, flags);

	if (flags && flags != FI_FETCH_ATOMIC && flags != FI_COMPARE_ATOMIC)
		return flags & FI_TAGGED ? -FI_EOPNOTSUPP : -FI_EBADFLAGS;
	if (!size)
		return -FI_EOPNOTSUPP;
	if (attr)
		*attr = (struct fi_atomic_attr){WFI_ATOMIC_MAX / size, size};
	return 0;
}

/* Converts elements to bytes. Returns their sum, which is SIZE_MAX if a limit is exceeded. */
static size_t to_iov(const struct fi_ioc *ioc, size_t count, size_t size, struct iovec *out)
{
	size_t sum = 0;

	for (size_t i = 0; i < count; i++) {
		if (i == WFI_IOV_MAX || ioc[i].count > (WFI_ATOMIC_MAX - sum) / size)
			return SIZE_MAX;
		out[i] = (struct iovec){ioc[i].addr, ioc[i].count * size};
		sum += out[i].iov_len;
	}
	return sum;
}

static int make_header(const struct fi_msg_atomic *msg, size_t size, size_t len_bytes, struct wfi_header *header)
{
	if (len_bytes == SIZE_MAX)
		return -FI_EMSGSIZE;
	if (msg->rma_iov_count > WFI_IOV_MAX)
		return -FI_EINVAL;
	for (; header->range_count < msg->rma_iov_count; header->range_count++) {
		const struct fi_rma_ioc *ioc = &msg->rma_iov[header->range_count];
		size_t len = MIN(ioc->count, (len_bytes - header->len) / size) * size;

		header->ranges[header->range_count] = (struct fi_rma_iov){ioc->addr, len, ioc->key};
		header->len += len;
	}
	return header->len == len_bytes ? 0 : -FI_EINVAL;
}

static int post(struct wfi_ep *ep, const struct fi_msg_atomic *msg, const struct wfi_atomic_call *call, uint64_t flags)
{
	struct wfi_header header = {
		.type = WFI_ATOMIC,
		.flags = (call->family ? WFI_FETCH : 0) | (flags & FI_REMOTE_CQ_DATA ? WFI_HAS_DATA : 0),
		.datatype = (uint8_t)msg->datatype,
		.operation = (uint8_t)msg->op,
		.data = flags & FI_REMOTE_CQ_DATA ? msg->data : 0,
	};
	struct iovec operand[WFI_IOV_MAX], compare[WFI_IOV_MAX], result[WFI_IOV_MAX];
	size_t size = element_size(msg->datatype, msg->op, call->family), len_bytes, result_bytes;
	unsigned int operands = wfi_atomic_operands(msg->op);
	struct wfi_peer *peer;
	struct wfi_op *op;
	int rc;

	if (!size)
		return -FI_EOPNOTSUPP;
	result_bytes = to_iov(call->result, call->result_count, size, result);
	len_bytes = operands ? to_iov(msg->msg_iov, msg->iov_count, size, operand) : result_bytes;
	rc = make_header(msg, size, len_bytes, &header);
	if (rc == 0 && ((call->family && result_bytes != len_bytes) ||
			(operands == 2 && to_iov(call->compare, call->compare_count, size, compare) != len_bytes)))
		rc = -FI_EINVAL;
	if (rc == 0)
		rc = wfi_transmit_begin(ep, msg->addr, flags, len_bytes, &peer);
	if (rc != 0)
		return rc;
	op = wfi_op_get(ep, result, call->result_count);
	if (!op || !wfi_op_allocate(op, operands * len_bytes)) {
		if (op)
			wfi_op_put(ep, op);
		return -FI_ENOMEM;
	}
	if (operands)
		wfi_gather(operand, msg->iov_count, 0, op->copy, len_bytes);
	if (operands == 2)
		wfi_gather(compare, call->compare_count, 0, op->copy + len_bytes, len_bytes);
	op->header = header;
	return wfi_request(peer, op, FI_ATOMIC | (call->family ? FI_READ : FI_WRITE), flags, msg->context);
}

static ssize_t submit(struct fid_ep *fid, const struct fi_msg_atomic *msg, struct wfi_atomic_call call, uint64_t flags)
{
	struct wfi_ep *ep = wfi_ep_of(fid);
	int rc;

	wfi_enter(ep->domain);
	rc = post(ep, msg, &call, flags);
	/* osc/rdma does not wait for the release of a lock. Its next request would travel with that, and leave writers no gap. */
	if (rc == 0 && ep->is_ompi_btl && !call.family)
		wfi_progress(ep->domain);
	wfi_leave(ep->domain);
	return rc;
}

#define ONE(buf) (&(struct fi_ioc){(void *)(buf), count})
/* One remote range, as long as the local buffers. */
#define MSG(iov, iov_count, context)                                                                                 \
	(&(struct fi_msg_atomic){iov, NULL, iov_count, peer, &(struct fi_rma_ioc){addr, SIZE_MAX, key}, 1, datatype, \
				 op, context, 0})
#define TARGET fi_addr_t peer, uint64_t addr, uint64_t key, enum fi_datatype datatype, enum fi_op op
#define PLAIN ((struct wfi_atomic_call){0})
#define FETCH(result, count) ((struct wfi_atomic_call){FI_FETCH_ATOMIC, NULL, result, 0, count})
#define COMPARE(compare, compare_count, result, result_count) \
	((struct wfi_atomic_call){FI_COMPARE_ATOMIC, compare, result, compare_count, result_count})

static ssize_t plain(struct fid_ep *fid, const void *buf, size_t count, void *desc, TARGET, void *context)
{
	return submit(fid, MSG(ONE(buf), 1, context), PLAIN, wfi_ep_of(fid)->tx.op_flags);
}

static ssize_t plainv(struct fid_ep *fid, const struct fi_ioc *iov, void **desc, size_t count, TARGET, void *context)
{
	return submit(fid, MSG(iov, count, context), PLAIN, wfi_ep_of(fid)->tx.op_flags);
}

static ssize_t plainmsg(struct fid_ep *fid, const struct fi_msg_atomic *msg, uint64_t flags)
{
	return submit(fid, msg, PLAIN, flags);
}

static ssize_t inject(struct fid_ep *fid, const void *buf, size_t count, TARGET)
{
	return submit(fid, MSG(ONE(buf), 1, NULL), PLAIN, FI_INJECT | WFI_SILENT);
}

static ssize_t fetch(struct fid_ep *fid, const void *buf, size_t count, void *desc, void *result, void *result_desc,
		     TARGET, void *context)
{
	return submit(fid, MSG(ONE(buf), 1, context), FETCH(ONE(result), 1), wfi_ep_of(fid)->tx.op_flags);
}

static ssize_t fetchv(struct fid_ep *fid, const struct fi_ioc *iov, void **desc, size_t count, struct fi_ioc *result,
		      void **result_desc, size_t result_count, TARGET, void *context)
{
	return submit(fid, MSG(iov, count, context), FETCH(result, result_count), wfi_ep_of(fid)->tx.op_flags);
}

static ssize_t fetchmsg(struct fid_ep *fid, const struct fi_msg_atomic *msg, struct fi_ioc *result, void **result_desc,
			size_t result_count, uint64_t flags)
{
	return submit(fid, msg, FETCH(result, result_count), flags);
}

static ssize_t swap(struct fid_ep *fid, const void *buf, size_t count, void *desc, const void *compare,
		    void *compare_desc, void *result, void *result_desc, TARGET, void *context)
{
	return submit(fid, MSG(ONE(buf), 1, context), COMPARE(ONE(compare), 1, ONE(result), 1),
		      wfi_ep_of(fid)->tx.op_flags);
}

static ssize_t swapv(struct fid_ep *fid, const struct fi_ioc *iov, void **desc, size_t count,
		     const struct fi_ioc *compare, void **compare_desc, size_t compare_count, struct fi_ioc *result,
		     void **result_desc, size_t result_count, TARGET, void *context)
{
	return submit(fid, MSG(iov, count, context), COMPARE(compare, compare_count, result, result_count),
		      wfi_ep_of(fid)->tx.op_flags);
}

static ssize_t swapmsg(struct fid_ep *fid, const struct fi_msg_atomic *msg, const struct fi_ioc *compare,
		       void **compare_desc, size_t compare_count, struct fi_ioc *result, void **result_desc,
		       size_t result_count, uint64_t flags)
{
	return submit(fid, msg, COMPARE(compare, compare_count, result, result_count), flags);
}

static int count_of_family(enum fi_datatype datatype, enum fi_op op, uint64_t family, size_t *count)
{
	struct fi_atomic_attr attr;
	int rc = wfi_query_atomic(NULL, datatype, op, &attr, family);

	if (rc == 0 && count)
		*count = attr.count;
	return rc;
}

static int plain_valid(struct fid_ep *fid, enum fi_datatype datatype, enum fi_op op, size_t *count)
{
	return count_of_family(datatype, op, 0, count);
}

static int fetch_valid(struct fid_ep *fid, enum fi_datatype datatype, enum fi_op op, size_t *count)
{
	return count_of_family(datatype, op, FI_FETCH_ATOMIC, count);
}

static int swap_valid(struct fid_ep *fid, enum fi_datatype datatype, enum fi_op op, size_t *count)
{
	return count_of_family(datatype, op, FI_COMPARE_ATOMIC, count);
}

struct fi_ops_atomic wfi_atomic_ops = {
	sizeof wfi_atomic_ops, plain,       plainv,    plainmsg, inject, fetch, fetchv, fetchmsg, swap, swapv, swapmsg,
	plain_valid,           fetch_valid, swap_valid};
