/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Blocking send, receive, request and reply, from any thread (docs/bindings/simple.md). In libweft-control.so.
 *
 * A handle is a node with one ordinary reliable channel, and a background thread that runs it. Nothing is added to messages, so
 * it talks to any program that opens a channel of the same name. A call that waits does not block other threads' calls.
 *
 * A peer is "NODE", "NODE/WORKER", or "@NAME" for an instance of a registered name (weft/registry.h); only the last needs weftd.
 * Calls wait for a peer that is not running, so a restarted server is reached again. Nothing is sent twice.
 *
 * Deadlines are times of weft_clock_real, or WEFT_NEVER. Signals do not interrupt a call. Each call with a deadline can fail with
 * -WEFT_ETIMEDOUT (the last error says what it waited for), -WEFT_ECLOSED, -WEFT_EINVAL, -WEFT_ENOMEM and -WEFT_EFORK.
 */
#ifndef WEFT_SIMPLE_H
#define WEFT_SIMPLE_H

#include <weft/channel.h>

WEFT_BEGIN_DECLS

struct weft_simple;

/* A received message, request or reply. Read-only. Only the library creates this struct, so fields may be added at
 * its end. */
struct weft_simple_message {
	const char *data; /* aligned for any type, and followed by a zero byte that len_bytes does not count */
	size_t len_bytes;
	const char *peer; /* the sender's node */
	uint64_t tag;     /* 0 without header */
	bool is_request;
};

/* Returns the deadline that is this many milliseconds from now. Thread: any. */
WEFT_API uint64_t weft_deadline_ms(uint64_t timeout_ms);

/* Opens the node `name` (NULL: a unique name) with one channel. The caller owns the result. Errors: those of
 * weft_node_open and weft_channel_open. Thread: any. */
WEFT_API int weft_simple_open(const char *name, const char *channel, struct weft_simple **out);
/*
 * Like weft_simple_open, but with options, each of which may be NULL. worker_count is ignored, WEFT_IDLE_ADAPTIVE
 * stands for WEFT_IDLE_LINGER, and window_messages is at most 32. Copies its arguments. The caller owns the result.
 * Thread: any.
 */
WEFT_API int weft_simple_open_with(const struct weft_node_opts *node_opts, const char *channel,
				   const struct weft_channel_opts *channel_opts, struct weft_simple **out);
/*
 * Unregisters, and makes current and later sends, requests and receives fail with -WEFT_ECLOSED. Requests that were received can
 * still be answered. Use it to stop the threads that share a handle before closing it. Thread: any.
 */
WEFT_API void weft_simple_shutdown(struct weft_simple *simple);
/*
 * Flushes for at most the node's linger time and returns the result; then closes and sets *simple to NULL. exit() and a return
 * from main flush open handles in the same way. Thread: any, when no other call is running.
 */
WEFT_API int weft_simple_close(struct weft_simple **simple);
/* Returns the handle's node, for weft_node_name, weft_node_address and weft_node_set_peer. The result is borrowed
 * until close. Thread: any. */
WEFT_API struct weft_node *weft_simple_node(const struct weft_simple *simple);

/* Registers the node as an instance of a shared name, until shutdown or close. Errors: those of
 * weft_registry_register. Thread: any. */
WEFT_API int weft_simple_register(struct weft_simple *simple, const char *name, uint64_t deadline_ns);

/* Waits until the peer is connected and can accept a message, and sends a copy. After an error nothing was sent.
 * Borrows data. Errors: -WEFT_EMSGSIZE. Thread: any. */
WEFT_API int weft_simple_send(struct weft_simple *simple, const char *peer, const void *data, size_t len_bytes,
			      uint64_t deadline_ns);
/* Waits until all messages and replies have reached their peers. Errors: those of weft_flush. Thread: any. */
WEFT_API int weft_simple_flush(struct weft_simple *simple, uint64_t deadline_ns);
/*
 * Sends a request and waits for its reply. Borrows data. Gives *out, unless out is NULL. Errors: -WEFT_EMSGSIZE, the
 * server's error, or -WEFT_EPEERRESET if the server died: then, as after a timeout, it may have been carried out.
 * Thread: any.
 */
WEFT_API int weft_simple_request(struct weft_simple *simple, const char *peer, const void *data, size_t len_bytes,
				 uint64_t deadline_ns, struct weft_simple_message **out);

/* Waits for the next message or request; with a deadline of 0 it only checks. It skips requests that have expired or
 * were canceled. The caller owns the result. Thread: any. */
WEFT_API int weft_simple_receive(struct weft_simple *simple, uint64_t deadline_ns, struct weft_simple_message **out);
/*
 * Answers a request, once; it waits only for memory. Borrows both, so the request must still be freed.
 * Errors: -WEFT_EINVAL (not a request, or answered), -WEFT_EMSGSIZE, -WEFT_EPEERRESET (the requester is gone).
 * Thread: any, one at a time for a request.
 */
WEFT_API int weft_simple_reply(struct weft_simple_message *request, const void *data, size_t len_bytes,
			       uint64_t deadline_ns);
/* Returns when the requester stops waiting, or WEFT_NEVER. Borrows the request. Thread: any. */
WEFT_API uint64_t weft_simple_deadline(struct weft_simple_message *request);
/* Returns whether the requester still waits: the result of weft_call_status, or -WEFT_EINVAL as above. Thread: as
 * above. */
WEFT_API int weft_simple_status(struct weft_simple_message *request);
/* Answers with a negative error code, which the requester's call returns. Errors: as above. Thread: as above. */
WEFT_API int weft_simple_reply_error(struct weft_simple_message *request, int status);
/* Frees a message, which may be NULL, also after its handle was closed. An unanswered request is answered with
 * -WEFT_ECANCELED. Takes ownership. Thread: any. */
WEFT_API void weft_simple_free(struct weft_simple_message *message);

WEFT_END_DECLS

#endif
