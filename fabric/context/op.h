/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Something pending: a send that reports back, a posted receive, a request. Operations come from a fixed table of
 * their context, so that nothing is allocated while data flows.
 */
#ifndef CONTEXT_OP_H
#define CONTEXT_OP_H

#include "context/context.h"

#include <weft/receive.h>
#include <weft/region.h>
#include <weft/request.h>
#include <weft_internal/external_buf.h>

struct weft__rx_lane;
struct weft__tx_lane;

#define WEFT__STAGED_IOVECS 4
#define WEFT__MORE_IOVECS 8

enum weft__op_kind {
	WEFT__OP_FREE,
	WEFT__OP_LENT,     /* a buffer is lent; done when it is released (WEFT_SENT) */
	WEFT__OP_UNACKED,  /* waits in its lane's list for delivery (WEFT_DELIVERED) */
	WEFT__OP_LATEST,   /* of its lane's latest message, which waits for room */
	WEFT__OP_STAGED,   /* foreign memory being copied, in its link's list */
	WEFT__OP_IOVECS,   /* no operation: room for more iovecs of such a one, in its list */
	WEFT__OP_FINISHED, /* waits for its callback in the next turn */
	WEFT__OP_POSTED,   /* a posted receive, in its endpoint's list */
	WEFT__OP_ANSWER,   /* of a place hook, for a message that is not whole yet; in that list too */
	WEFT__OP_PLACING,  /* a large message on its way to where it belongs, in the context's list */
	WEFT__OP_REQUEST,  /* in its sender's table */
	WEFT__OP_REPLY,    /* found the ring full, in its link's list */
	WEFT__OP_EXTERNAL, /* holds the descriptor of a buffer that is no pool's, until its last reference ends */
};

struct weft_op {
	struct weft_list link; /* the list that its kind says, or the context's free list */
	struct weft__context *context;
	struct weft__tx_lane *lane;
	enum weft__op_kind kind;
	int status;
	void (*end)(struct weft_op *op); /* runs the callback of its kind */
	weft_done_fn *done;
	void *user;
	union {
		struct {
			/* the driver, for each time that it was sent, and the lane until it is confirmed where it may
			 * have to be sent anew */
			uint32_t holders;
			uint64_t end_bytes; /* of a staged copy: what its lane had sent with it */
		} lent;
		struct {
			uint32_t sequence; /* delivered when the lane's delivered sequence passes it */
		} unacked;
		struct {
			struct weft_buf *buf;
			/* A copy of the caller's: the first, then those of operations in more. */
			const struct iovec *iov; /* where iov_at is */
			unsigned int iov_count, iov_at;
			struct iovec first[WEFT__STAGED_IOVECS];
			struct weft_list more;
			size_t iov_offset, len_bytes, copied_bytes;
			uint64_t tag, immediate;
			bool has_header;
			enum weft_completion completion;
		} staged;
		struct {
			struct iovec iov[WEFT__MORE_IOVECS];
			unsigned int count;
		} iovecs;
		struct {
			struct weft__endpoint *endpoint;
			void *buffer; /* NULL with stream */
			size_t len_bytes;
			uint64_t tag, mask;
			uint64_t immediate;           /* of an answer's message */
			struct weft__rx_lane *filler; /* whose next message arrives in buffer; or NULL */
			weft_recv_fn *done;
			weft_stream_fn *stream; /* takes the pieces instead of buffer; or NULL */
			struct weft_loan *loan; /* the message that was there already, or is being copied or streamed */
			size_t taken_bytes;
			bool by_hook; /* placed, not posted */
		} posted;
		struct {
			struct weft_sender *sender;
			weft_reply_fn *on_reply;
			uint64_t deadline_ns;
			uint32_t slot, generation;
			uint32_t sequence; /* in its lane, where that is kept */
			bool is_admitted;  /* with a deadline: it was handed to the path */
		} request;
		struct {
			struct weft_buf *buf; /* holds the answer; NULL: it follows the operation, on the heap */
			size_t heap_bytes;    /* of that allocation; 0: the operation is one of the table */
			uint64_t give_up_ns;  /* if it still has no buffer then; 0: it has not asked for one */
			size_t len_bytes;
			uint64_t request_id, deadline_ns;
			uint16_t lane;
			uint8_t class_;
			bool is_error;
			bool awaits_reader; /* as weft__reply_awaits_reader, when it was queued */
		} reply;
		struct {
			struct weft__external_buf buf;
			struct weft_loan *parent; /* of which it is a part, with a hold; NULL: application memory */
			struct weft_region *region;
			weft_loan_done_fn *done;
		} external;
	} as;
};

/* False without memory. */
bool weft__ops_init(struct weft__context *context);
void weft__ops_fini(struct weft__context *context);

/* A free operation, or NULL when all are in use. */
struct weft_op *weft__op_get(struct weft__context *context, enum weft__op_kind kind);
void weft__op_put(struct weft_op *op);
/* Ends an operation in the context's next turn: callbacks never come from inside a send. Not for staged ones. */
void weft__op_finish(struct weft_op *op, int status);
/* One holder of a loan has let go of it; ends the operation with the last. */
void weft__op_home(struct weft_op *op);
/* Runs the callbacks of what has finished; at most max. */
unsigned int weft__ops_run_finished(struct weft__context *context, unsigned int max);

#endif
