/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Large messages between hosts without a copy.
 */
#ifndef WFI_REGION_H
#define WFI_REGION_H

#include "common/registrations.h"

struct wfi_ep;
struct wfi_mr;
struct wfi_op;
struct wfi_peer;

/* Of a send, a receive, an RMA read or the response to one. */
struct wfi_direct {
	bool is_used;                           /* else its buffer is copied */
	struct wmpi_registration *registration; /* of its buffer, over verbs */
	struct weft_loan *unsent;               /* the next chunk, which waits for credit */
	struct wfi_mr *mr;                      /* that a response reads */
	bool is_revoked;                        /* mr is being closed */
	unsigned int loan_count;                /* chunks that weft may still read */
	bool has_ended;                         /* and waits only for those */
	bool holds_tail;                        /* a response waits for those before it sends its last bytes */
};

/* These lend or register the operation's buffer for a transfer that is about to begin, where that pays. mr: of a response; else NULL. */
void wfi_region_begin_receive(struct wfi_peer *peer, struct wfi_op *op);
void wfi_region_begin_send(struct wfi_peer *peer, struct wfi_op *op, struct wfi_mr *mr);
/* Stops the responses that read a memory region, and waits until no peer reads their chunks any more. */
void wfi_region_revoke(struct wfi_mr *mr);
/* Sends the next chunk of an operation that lends its buffer and is not revoked. Errors are weft's. */
int wfi_region_send(struct wfi_op *op);
/* Unregisters the buffer. False: it is still in use, and wfi_op_finish will be called again with this error. */
bool wfi_region_end(struct wfi_op *op, int error);

#endif
