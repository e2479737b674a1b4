/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The calls of fi_msg(3) and fi_tagged(3), reduced to wfi_send and wfi_receive. Local buffers need no registration, so
 * descriptors are ignored.
 */
#include "provider.h"

#pragma GCC diagnostic ignored "-Wunused-parameter"

#define ONE(buf, len) (&(struct iovec){(void *)(buf), len})
#define MSG(iov, count, addr, tag, ignore, context, data) \
	(&(struct fi_msg_tagged){iov, NULL, count, addr, tag, ignore, context, data})
#define INJECT (FI_INJECT | WFI_SILENT)

/* The masks change nothing, but let the compiler drop the tests for other flags. */
static uint64_t rx_flags(struct fid_ep *fid)
{
	return wfi_ep_of(fid)->rx.op_flags & WFI_RX_FLAGS;
}

static uint64_t tx_flags(struct fid_ep *fid)
{
	return wfi_ep_of(fid)->tx.op_flags & WFI_TX_FLAGS;
}

static WFI_HOT ssize_t msg_recv(struct fid_ep *fid, void *buf, size_t len, void *desc, fi_addr_t addr, void *context)
{
	return wfi_receive(wfi_ep_of(fid), MSG(ONE(buf, len), 1, addr, 0, 0, context, 0), FI_MSG, rx_flags(fid));
}

static ssize_t msg_recvv(struct fid_ep *fid, const struct iovec *iov, void **desc, size_t count, fi_addr_t addr,
			 void *context)
{
	return wfi_receive(wfi_ep_of(fid), MSG(iov, count, addr, 0, 0, context, 0), FI_MSG, rx_flags(fid));
}

static ssize_t msg_recvmsg(struct fid_ep *fid, const struct fi_msg *msg, uint64_t flags)
{
	return wfi_receive(wfi_ep_of(fid), MSG(msg->msg_iov, msg->iov_count, msg->addr, 0, 0, msg->context, msg->data),
			   FI_MSG, flags);
}

static WFI_HOT ssize_t msg_send(struct fid_ep *fid, const void *buf, size_t len, void *desc, fi_addr_t addr,
				void *context)
{
	return wfi_send(wfi_ep_of(fid), MSG(ONE(buf, len), 1, addr, 0, 0, context, 0), FI_MSG, tx_flags(fid));
}

static ssize_t msg_sendv(struct fid_ep *fid, const struct iovec *iov, void **desc, size_t count, fi_addr_t addr,
			 void *context)
{
	return wfi_send(wfi_ep_of(fid), MSG(iov, count, addr, 0, 0, context, 0), FI_MSG, tx_flags(fid));
}

static ssize_t msg_sendmsg(struct fid_ep *fid, const struct fi_msg *msg, uint64_t flags)
{
	return wfi_send(wfi_ep_of(fid), MSG(msg->msg_iov, msg->iov_count, msg->addr, 0, 0, msg->context, msg->data),
			FI_MSG, flags);
}

static WFI_HOT ssize_t msg_inject(struct fid_ep *fid, const void *buf, size_t len, fi_addr_t addr)
{
	return wfi_send(wfi_ep_of(fid), MSG(ONE(buf, len), 1, addr, 0, 0, NULL, 0), FI_MSG, INJECT);
}

static ssize_t msg_senddata(struct fid_ep *fid, const void *buf, size_t len, void *desc, uint64_t data, fi_addr_t addr,
			    void *context)
{
	return wfi_send(wfi_ep_of(fid), MSG(ONE(buf, len), 1, addr, 0, 0, context, data), FI_MSG,
			tx_flags(fid) | FI_REMOTE_CQ_DATA);
}

static ssize_t msg_injectdata(struct fid_ep *fid, const void *buf, size_t len, uint64_t data, fi_addr_t addr)
{
	return wfi_send(wfi_ep_of(fid), MSG(ONE(buf, len), 1, addr, 0, 0, NULL, data), FI_MSG,
			INJECT | FI_REMOTE_CQ_DATA);
}

struct fi_ops_msg wfi_msg_ops = {sizeof wfi_msg_ops, msg_recv,    msg_recvv,  msg_recvmsg,  msg_send,
				 msg_sendv,          msg_sendmsg, msg_inject, msg_senddata, msg_injectdata};

static WFI_HOT ssize_t tagged_recv(struct fid_ep *fid, void *buf, size_t len, void *desc, fi_addr_t addr, uint64_t tag,
				   uint64_t ignore, void *context)
{
	return wfi_receive(wfi_ep_of(fid), MSG(ONE(buf, len), 1, addr, tag, ignore, context, 0), FI_TAGGED,
			   rx_flags(fid));
}

static ssize_t tagged_recvv(struct fid_ep *fid, const struct iovec *iov, void **desc, size_t count, fi_addr_t addr,
			    uint64_t tag, uint64_t ignore, void *context)
{
	return wfi_receive(wfi_ep_of(fid), MSG(iov, count, addr, tag, ignore, context, 0), FI_TAGGED, rx_flags(fid));
}

static ssize_t tagged_recvmsg(struct fid_ep *fid, const struct fi_msg_tagged *msg, uint64_t flags)
{
	return wfi_receive(wfi_ep_of(fid), msg, FI_TAGGED, flags);
}

static WFI_HOT ssize_t tagged_send(struct fid_ep *fid, const void *buf, size_t len, void *desc, fi_addr_t addr,
				   uint64_t tag, void *context)
{
	return wfi_send(wfi_ep_of(fid), MSG(ONE(buf, len), 1, addr, tag, 0, context, 0), FI_TAGGED, tx_flags(fid));
}

static ssize_t tagged_sendv(struct fid_ep *fid, const struct iovec *iov, void **desc, size_t count, fi_addr_t addr,
			    uint64_t tag, void *context)
{
	return wfi_send(wfi_ep_of(fid), MSG(iov, count, addr, tag, 0, context, 0), FI_TAGGED, tx_flags(fid));
}

static ssize_t tagged_sendmsg(struct fid_ep *fid, const struct fi_msg_tagged *msg, uint64_t flags)
{
	return wfi_send(wfi_ep_of(fid), msg, FI_TAGGED, flags);
}

static WFI_HOT ssize_t tagged_inject(struct fid_ep *fid, const void *buf, size_t len, fi_addr_t addr, uint64_t tag)
{
	return wfi_send(wfi_ep_of(fid), MSG(ONE(buf, len), 1, addr, tag, 0, NULL, 0), FI_TAGGED, INJECT);
}

static WFI_HOT ssize_t tagged_senddata(struct fid_ep *fid, const void *buf, size_t len, void *desc, uint64_t data,
				       fi_addr_t addr, uint64_t tag, void *context)
{
	return wfi_send(wfi_ep_of(fid), MSG(ONE(buf, len), 1, addr, tag, 0, context, data), FI_TAGGED,
			tx_flags(fid) | FI_REMOTE_CQ_DATA);
}

static WFI_HOT ssize_t tagged_injectdata(struct fid_ep *fid, const void *buf, size_t len, uint64_t data, fi_addr_t addr,
					 uint64_t tag)
{
	return wfi_send(wfi_ep_of(fid), MSG(ONE(buf, len), 1, addr, tag, 0, NULL, data), FI_TAGGED,
			INJECT | FI_REMOTE_CQ_DATA);
}

struct fi_ops_tagged wfi_tagged_ops = {sizeof wfi_tagged_ops, tagged_recv,      tagged_recvv,   tagged_recvmsg,
				       tagged_send,           tagged_sendv,     tagged_sendmsg, tagged_inject,
				       tagged_senddata,       tagged_injectdata};
