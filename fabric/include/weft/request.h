/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests and replies. A request is a message on a channel that its handler may answer, at once or later. Each request
 * ends exactly once: with a reply, at its deadline, when it is cancelled, or when its peer is lost. A late reply is
 * dropped, and is never taken for the reply to another request. Delivery is at most once: weft never repeats a request.
 *
 * The server learns of deadlines and cancellations, unless either side is older than 0.3.0. The clocks need not agree.
 * A request that has expired, or whose cancellation has arrived, is dropped before its handler runs. Once requests have
 * queued for 100 ms without a break, the server also sheds those that would miss their deadlines: they end early with
 * -WEFT_ETIMEDOUT. It never sheds a request without a deadline, or on a channel with WEFT_CHANNEL_NO_SHEDDING.
 * Clients share a busy server equally. On an overloaded link, requests and replies that would be late are not sent.
 */
#ifndef WEFT_REQUEST_H
#define WEFT_REQUEST_H

#include <weft/error_info.h>
#include <weft/receive.h>
#include <weft/trace.h>

WEFT_BEGIN_DECLS

struct weft_call;

/*
 * Reports the end of a request, exactly once. If status is 0, reply holds the answer, which is borrowed for the
 * callback; weft_rx_keep can keep it. Otherwise reply is NULL, and status is either the code given to weft_reply_error,
 * or one of -WEFT_ETIMEDOUT, -WEFT_ECANCELED, -WEFT_ECLOSED, -WEFT_EPEERRESET and -WEFT_EPROTO. After those five it is
 * unknown whether the peer carried out the request. -WEFT_EPEERRESET also occurs when the link fails over to another
 * path.
 */
typedef void weft_reply_fn(struct weft_rx *reply, int status, void *user);
/* Inside on_reply, returns the structured error that the request was answered with, borrowed for the callback, or
 * NULL. Thread: owner. */
WEFT_API const struct weft_error_info *weft_request_error(void);

/*
 * Sends a request. Borrows data, and keeps user. deadline_ns is a time on the worker's clock, or WEFT_NEVER, and
 * expires at most 1 ms late. If op is not NULL, it receives the pending operation, for weft_op_cancel. Errors: those of
 * weft_send, and -WEFT_EAGAIN while request_window requests are in flight. Thread: owner.
 */
WEFT_API int weft_request(struct weft_sender *sender, const void *data, size_t len_bytes, uint64_t deadline_ns,
			  weft_reply_fn *on_reply, void *user, struct weft_op **op);

/* Like weft_request, but more follow at once. The request is committed with the sender's next request or message
 * that is not held back, by weft_sender_flush, or at the end of the turn. Thread: owner. */
WEFT_API int weft_request_more(struct weft_sender *sender, const void *data, size_t len_bytes, uint64_t deadline_ns,
			       weft_reply_fn *on_reply, void *user, struct weft_op **op);

/* Like weft_request, but lends the bytes as weft_send_loan does, so a peer on this host reads them in place. Takes the loan
 * unless the call fails. Thread: owner. */
WEFT_API int weft_request_loan(struct weft_sender *sender, struct weft_loan *loan, uint64_t deadline_ns,
			       weft_reply_fn *on_reply, void *user, struct weft_op **op);

/*
 * Answers the request rx, which can be done once. Copies data, and never waits. While handlers are fast, up to 16 replies
 * go out together; urgent and high-priority replies go out at once. A reply that finds no space or buffer is queued, and
 * the request's lane gets no credit until the reply has left. If it gets no buffer for 10 s, the requester gets
 * -WEFT_ENOMEM.
 *
 * Errors: -WEFT_EINVAL if rx is not a request or has been answered; -WEFT_EPEERRESET if the requester is gone;
 * -WEFT_ENOMEM if the reply, or the worker's queued replies together, exceed the node's memory_max_bytes. The requester
 * then gets that error, unless the handler answers again. Thread: owner, inside the callback.
 */
WEFT_API int weft_reply(struct weft_rx *rx, const void *data, size_t len_bytes);
/* Answers with a loan, and takes the loan unless the call fails. Errors: those of weft_reply. Thread: owner, inside
 * the callback. */
WEFT_API int weft_reply_loan(struct weft_rx *rx, struct weft_loan *loan);
/* Answers with an error code (negative) instead of data. Errors: those of weft_reply. Thread: owner, inside the
 * callback. */
WEFT_API int weft_reply_error(struct weft_rx *rx, int status);
/*
 * Answers with a structured error, whose code is the requester's status. A requester of the first 0.1.0 release gets
 * only the code. Copies its arguments. Errors: those of weft_reply and weft_error_info_copy. Thread: owner, inside the
 * callback.
 */
WEFT_API int weft_reply_error_info(struct weft_rx *rx, const struct weft_error_info *error);

/*
 * Defers the reply to a request. The caller owns the resulting call, and ends it with weft_call_reply.
 * Errors: -WEFT_EINVAL if rx is not a request or has been answered; -WEFT_EPEERRESET if the requester is gone;
 * -WEFT_EAGAIN if too many requests are deferred, which the requester gets unless you answer now. One peer may have as
 * many deferred as the worker has free calls (half of 2048, if no other peer has any), and one call is reserved for
 * each of 256 peers that have none. A call counts against its peer's name until weft_call_reply, even if the peer has
 * gone or restarted. Thread: owner.
 */
WEFT_API int weft_rx_defer(struct weft_rx *rx, struct weft_call **out);
/* Answers a deferred request, and takes the call whatever the result. Pass status 0 with data, or a negative code.
 * The reply is queued if necessary. Errors: those of weft_reply. Thread: owner. */
WEFT_API int weft_call_reply(struct weft_call *call, int status, const void *data, size_t len_bytes);
/* Like weft_call_reply, but answers with a loan. Takes the call and the loan whatever the result. Thread: owner. */
WEFT_API int weft_call_reply_loan(struct weft_call *call, struct weft_loan *loan);
/* Like weft_call_reply, but with a structured error. If the error is invalid or too large, it sends only a code, and
 * fails. Thread: owner. */
WEFT_API int weft_call_reply_error_info(struct weft_call *call, const struct weft_error_info *error);
/* Returns when the requester stops waiting, on this worker's clock, or WEFT_NEVER. Thread: owner, inside the
 * callback. */
WEFT_API uint64_t weft_rx_deadline(const struct weft_rx *rx);
/* Like weft_rx_deadline, but for a deferred request. Thread: owner. */
WEFT_API uint64_t weft_call_deadline(const struct weft_call *call);
/*
 * Returns 0 while the requester may still be waiting. Otherwise it returns -WEFT_ETIMEDOUT, -WEFT_ECANCELED or
 * -WEFT_EPEERRESET (it has exited or closed its sender). The status changes only when the worker is polled, and a
 * cancellation that finds the path full is not sent. The call must be answered in any case. Thread: owner.
 */
WEFT_API int weft_call_status(const struct weft_call *call);
/*
 * For a program that queues deferred requests: call it once when a request leaves the queue. It returns what weft_call_status
 * does, or -WEFT_ETIMEDOUT if the request is shed because that queue is overloaded. After an error, skip the work and answer
 * with the error. Thread: owner.
 */
WEFT_API int weft_call_start(struct weft_call *call);
/*
 * For a program that queues the deferred requests of a channel with WEFT_CHANNEL_FAIR_CALLS: returns the one to start next, so
 * that its client nodes get equal time. Pass the oldest that has not been started. That is also the result while it has waited less
 * than 5 ms, or if the channel lacks the flag. Each node's requests keep their order. Thread: owner.
 */
WEFT_API struct weft_call *weft_call_next(struct weft_call *oldest);
/* Gets the trace context of a deferred request. Make it current while you work on the request outside its handler.
 * Thread: owner. */
WEFT_API void weft_call_trace(const struct weft_call *call, struct weft_trace_context *out);

WEFT_END_DECLS

#endif
