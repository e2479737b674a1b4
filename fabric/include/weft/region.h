/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sending from, and receiving into, the application's own memory without a copy.
 *
 * A NIC reaches only memory that is registered with it. A region is such memory. It is optional: udp needs none, and the other
 * networks copy once without it. docs/internals/memory-model.md lists the copies of each network.
 */
#ifndef WEFT_REGION_H
#define WEFT_REGION_H

#include <weft/send.h>

WEFT_BEGIN_DECLS

struct weft_region;

/* What a region is for: at most one of the first two, and the third. No peer can write to a region. */
enum weft_region_flags {
	/* For sending loans. The memory must be mapped writable, though it is not written. A peer can read only the
	 * loans that it was sent, while they are in flight; with weft_node_opts.trust "job", the whole region */
	WEFT_REGION_SEND = 1 << 0,
	/* The same for memory that may be read-only or sealed. RDMA NICs cannot grant access to a part of such memory, so a peer
	 * that was sent one loan of it can read the whole region until that is closed. For RDMA, a read-only MAP_SHARED mapping needs
	 * Linux 6.2, and the kernel copies the pages of a MAP_PRIVATE one. A writable mapping that was made before
	 * F_SEAL_FUTURE_WRITE has neither drawback, and is the only kind that DPDK can map for an mlx5 NIC */
	WEFT_REGION_SEND_READ_ONLY = 1 << 1,
	/* Over verbs, a message of more than 64 KiB is read straight into it, if a place hook or a posted receive names a buffer
	 * that lies in it. Such regions must not overlap */
	WEFT_REGION_RECEIVE = 1 << 2,
};

#define WEFT_REGIONS_MAX 1024 /* of one node */

/*
 * Registers len_bytes at data with the node's NICs, for all of its workers. Keeps the memory, which must stay mapped
 * until weft_region_close. It may pin the pages, and a memfd with pinned pages refuses F_SEAL_WRITE: close the region
 * before sealing. Slow if the node has such NICs, so keep it off the data path. The caller owns the result;
 * weft_node_close ends the regions that are left. Errors: -WEFT_EINVAL, -WEFT_ENOSPC (WEFT_REGIONS_MAX), -WEFT_EEXIST
 * (it overlaps a region for receiving), or why an RDMA NIC refused it, such as -WEFT_ENOMEM beyond RLIMIT_MEMLOCK.
 * Thread: any.
 */
WEFT_API int weft_region_open(struct weft_node *node, const void *data, size_t len_bytes, unsigned int flags,
			      struct weft_region **out);
/*
 * Unregisters the region, and sets *region, which may be NULL, to NULL. Every receive into it must have ended. Slow, as
 * weft_region_open is. Errors: -WEFT_EBUSY, and it stays open, while the completion of one of its loans has not begun.
 * Thread: any.
 */
WEFT_API int weft_region_close(struct weft_region **region);

/* Reports that the application may reuse a loan's memory. Thread: owner. */
typedef void weft_loan_done_fn(void *user);

/*
 * Makes a loan of len_bytes of the application's own memory, which may be read-only. region is the sending region that
 * contains the memory, or NULL. The caller owns the result; the loan is shared, sliced, sent and released like any
 * other. Keeps the memory, which must stay mapped and unchanged until done is called: when the last reference is
 * dropped, and no NIC, retransmit or failover can read it any more. That says nothing about delivery. If a DPDK NIC has
 * stopped transmitting, a worker that closes waits about 1 s for it, and then resets it. A virtio device keeps its
 * queue through that, and can read the memory until its region is closed.
 *
 * done may be NULL. It is called once, from the worker's turn, or at the latest while the worker is detached or its
 * node closes; never if this call fails. A peer on this host gets one counted copy. Errors: -WEFT_EINVAL,
 * -WEFT_EMSGSIZE beyond 1 GiB, -WEFT_EAGAIN while all loans or operations of the worker are in use (try again after a
 * turn). Thread: owner.
 */
WEFT_API int weft_loan_wrap(struct weft_worker *worker, struct weft_region *region, const void *data, size_t len_bytes,
			    weft_loan_done_fn *done, void *user, struct weft_loan **out);

WEFT_END_DECLS

#endif
