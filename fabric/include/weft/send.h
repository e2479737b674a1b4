/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sending messages. A sender connects one worker to one peer on one channel. It resolves everything when it opens, so a
 * send goes straight to the ring. Make all calls on the worker's thread; a debug build of the library asserts this.
 * Callbacks run only in the worker's turn, never inside a send.
 *
 * -WEFT_EAGAIN signals back-pressure: the message was not accepted, and a WEFT_SENDER_WRITABLE event says when to try
 * again. If the sender was not ready yet, that event follows WEFT_SENDER_READY.
 *
 * A struct weft_op identifies a pending operation. weft owns it, and it is valid until its callback returns. weft may
 * then reuse it at once, so do not use it again, not even to cancel it.
 */
#ifndef WEFT_SEND_H
#define WEFT_SEND_H

#include <sys/uio.h>
#include <weft/channel.h>

WEFT_BEGIN_DECLS

struct weft_sender;
struct weft_loan;
struct weft_op;

/* ---- senders ---- */

enum weft_sender_event {
	WEFT_SENDER_READY,    /* the peer's channel accepts messages */
	WEFT_SENDER_WRITABLE, /* after -WEFT_EAGAIN: the sender can send again */
	WEFT_SENDER_WAITING,  /* the peer is running, but has not opened the channel yet */
	/* the peer closed, died or violated the protocol (see cause); pending operations have ended */
	WEFT_SENDER_LOST,
	WEFT_SENDER_FAILED, /* no connection could be made (see cause) */
};

/* Reports a change of a sender's state. cause is 0 or a negative code, such as -WEFT_ECLOSED (the peer closed),
 * -WEFT_EPEERRESET (the peer died), -WEFT_EPROTO or -WEFT_ECONNREFUSED. */
typedef void weft_sender_event_fn(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user);

/* A peer_id that accepts any node with the name. weft looks on this host first, and then at the sender's addresses. */
#define WEFT_ANY_PEER_ID UINT64_MAX

struct weft_sender_opts {
	size_t size;
	weft_sender_event_fn *on_event; /* may be NULL */
	/* Keep trying until the peer is running. If the peer is lost, reconnect, and report LOST and then READY */
	bool wait_for_peer;
	void *user;
	/* Names need not be unique across hosts or restarts. If this is not 0, only the node with this weft_node_id
	 * is accepted. The link is not shared with senders that give only the name */
	uint64_t peer_id;
	/* The peer's addresses, for this sender only, with the syntax and errors of weft_node_set_peer. Without
	 * peer_id, weft then does not look for the peer on this host, and the peer is never the sender's own node.
	 * Default: the addresses that the node has for the name. Borrowed until weft_sender_open returns */
	const char *addresses;
	/* With addresses: if the node with this weft_rx.peer_incarnation has opened a link to this worker, and
	 * nothing is sent on it yet, use that link instead of opening a second one. Default 0: never */
	uint64_t inbound_incarnation;
	/* With peer_id and without addresses: on this host, only a node of the user peer_uid is accepted. In a
	 * shared runtime directory, several users can have a node with one name. Default false */
	bool has_peer_uid;
	uint32_t peer_uid;
};
/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_sender_opts_init(struct weft_sender_opts *opts, size_t size);

/*
 * Opens a sender to peer, which is "NODE" or "NODE/WORKER". The link connects in the background, and sends return
 * -WEFT_EAGAIN until WEFT_SENDER_READY. opts may be NULL. Copies its arguments. The caller owns the result.
 * Errors: -WEFT_EINVAL, -WEFT_ENOMEM, -WEFT_ENOSPC (the link has 64 lanes, or the node's links_max is reached),
 * -WEFT_EAGAIN (an idle link is being closed to free its slot, or the peer has not yet learned that other lanes were
 * closed). Thread: owner; on any other thread it fails with -WEFT_EINVAL.
 *
 * Both sides close a link that has been unused for the node's link_idle_ns, without an event. The next send returns
 * -WEFT_EAGAIN and reopens the link, and WEFT_SENDER_WRITABLE follows. Only then does weft find out whether the peer is
 * still running.
 */
WEFT_API int weft_sender_open(struct weft_worker *worker, struct weft_channel *channel, const char *peer,
			      const struct weft_sender_opts *opts, struct weft_sender **out);
/*
 * Closes a sender without waiting. Accepted messages are still sent in later turns, or when the node closes.
 * WEFT_LATEST messages that are waiting for space, and messages of weft_sendv that have not been copied yet, are
 * cancelled and reported as lost; call weft_flush first to avoid that. Pending operations end in later turns with
 * -WEFT_ECLOSED (see weft_done_fn). Sets *sender to NULL. The sender's own callbacks may call it. Thread: owner.
 */
WEFT_API void weft_sender_close(struct weft_sender **sender);
/*
 * Ends the worker's links to the peer, as the peer timeout would. Call it when you know that the peer's process has
 * exited. Their senders get WEFT_SENDER_LOST with -WEFT_EPEERRESET, possibly before this returns. Does nothing if the
 * sender has no connection. Thread: owner, not inside a callback.
 */
WEFT_API void weft_sender_abort_peer(struct weft_sender *sender);
/* Polls the worker until the sender is ready. deadline_ns is a time on the worker's clock. Errors: -WEFT_ETIMEDOUT,
 * -WEFT_EINVAL inside a callback, or the reason why the sender failed. Thread: owner. */
WEFT_API int weft_sender_wait(struct weft_sender *sender, uint64_t deadline_ns);
/*
 * Returns 0 if the sender is ready, which includes a link that is closed because it is idle, or that is failing over.
 * Returns -WEFT_EAGAIN while the sender is connecting or waiting, or else the reason why its peer was lost.
 * Thread: owner.
 */
WEFT_API int weft_sender_status(const struct weft_sender *sender);
/* Returns the name of a different node that has answered at the peer's network address since the peer was last
 * there, or NULL if none has. The result is borrowed until the sender's next event. Thread: owner. */
WEFT_API const char *weft_sender_stranger(const struct weft_sender *sender);
/* Returns the name of the cipher that encrypts the sender's messages, such as "AES-256-GCM", or NULL if they are not
 * encrypted or the link is not open. The string is static. Thread: owner. */
WEFT_API const char *weft_sender_cipher(const struct weft_sender *sender);
/* Return the peer's name and the user pointer of the options. The result is borrowed. Thread: owner. */
WEFT_API const char *weft_sender_peer(const struct weft_sender *sender);
WEFT_API void *weft_sender_user(const struct weft_sender *sender);

/* ---- how to send ---- */

enum weft_completion {
	WEFT_ACCEPTED,  /* no callback: an accepted message will be sent */
	WEFT_SENT,      /* complete when the memory may be reused */
	WEFT_DELIVERED, /* complete when the receiver's handler has returned, or the receiver has released the loan */
};

/*
 * Reports the end of an operation, exactly once. Status 0 means that the requested completion was reached.
 *
 * The message was not sent if status is -WEFT_ECANCELED (it was cancelled, dropped, or replaced by a later one),
 * -WEFT_ENOMEM, or -WEFT_EMSGSIZE (the peer's channel turned out to accept only shorter messages).
 *
 * The operation was interrupted if status is -WEFT_ECLOSED (the sender or the peer was closed), -WEFT_EPEERRESET (the
 * peer died, or closed the channel) or -WEFT_EPROTO. With WEFT_DELIVERED the outcome is then unknown: the peer may have
 * consumed the message, and only the acknowledgement may be lost. A message that weft_sendv had not copied yet, or a
 * WEFT_LATEST message that was still waiting, was not sent.
 */
typedef void weft_done_fn(struct weft_op *op, int status, void *user);

enum weft_send_flags {
	/* More messages follow at once: commit this one with the next send without this flag, or at the end of the
	 * turn */
	WEFT_MORE = 1 << 0,
	WEFT_INJECT = 1 << 1, /* the message is in the ring on return; -WEFT_EMSGSIZE above weft_inject_max */
	/* fail with -WEFT_EDEGRADED rather than copy; only weft_send_loan can avoid the copy */
	WEFT_ZERO_COPY = 1 << 2,
	/* weft_send_with on an urgent or high channel: overtake bulk traffic, but do not slow it down. For heartbeats */
	WEFT_NO_THROTTLE = 1 << 3,
};

struct weft_send_opts {
	size_t size;
	unsigned int flags;
	bool has_header; /* tag and immediate travel with the message (16 bytes) */
	uint64_t tag;
	uint64_t immediate;
	uint64_t partition_key; /* selects the lane */
	enum weft_completion completion;
	weft_done_fn *done;
	void *user;
	struct weft_op **op; /* receives the pending operation, for weft_op_cancel; may be NULL */
};
#define WEFT_SEND_OPTS_INIT                                                                       \
	{                                                                                         \
		sizeof(struct weft_send_opts), 0, false, 0, 0, 0, WEFT_ACCEPTED, NULL, NULL, NULL \
	}

/*
 * Sends a copy of len_bytes at data, on lane 0 and without a header. This is the fastest form of send. len_bytes may be
 * 0. Borrows data. Errors: -WEFT_EAGAIN, -WEFT_EMSGSIZE (the message is longer than max_message_bytes here or at the
 * peer), -WEFT_ENOMEM (the message and the memory already mapped would exceed the node's memory_max_bytes), or the
 * reason why the peer was lost. Thread: owner.
 */
WEFT_API int weft_send(struct weft_sender *sender, const void *data, size_t len_bytes);
/* Like weft_send, but with WEFT_MORE: more messages follow at once, and the burst is committed together.
 * Thread: owner. */
WEFT_API int weft_send_more(struct weft_sender *sender, const void *data, size_t len_bytes);
/*
 * Sends a copy of each of count messages in order, as weft_send does, and commits them together. Sets *sent to the
 * number accepted. That is less than count if the next message would fail; a call that starts with that message then
 * returns the error, with *sent 0. Borrows messages. Errors: those of weft_send. Thread: owner.
 *
 * This is the fastest way to send many messages over a network. If the channel is reliable and the peer has one
 * address, messages of equal length, up to 336 bytes, share a header. The peer receives them separately, but up to 320
 * in a turn instead of 32. Avoid it if handlers take milliseconds, because the receiving worker's timers and other
 * messages wait for such a long turn.
 */
WEFT_API int weft_send_many(struct weft_sender *sender, const struct iovec *messages, unsigned int count,
			    unsigned int *sent);
/* Commits the messages that weft_send_more has held back, without waiting for the end of the turn. It does not wait
 * for the peer: see weft_flush. Thread: owner. */
WEFT_API void weft_sender_flush(struct weft_sender *sender);
/* Returns whether accepted messages on the sender's link still wait for the network's flow control or congestion control. They
 * leave only while the worker is polled. It is always false over shared memory and verbs. Thread: owner. */
WEFT_API bool weft_sender_has_unsent(const struct weft_sender *sender);
/* Sends a copy of a message with the options in how. Borrows data and how. Errors: those of weft_send.
 * Thread: owner. */
WEFT_API int weft_send_with(struct weft_sender *sender, const void *data, size_t len_bytes,
			    const struct weft_send_opts *how);
#define WEFT_IOV_MAX 1024 /* the most pieces that one message can have */
/*
 * Sends the application's memory as one message of at most WEFT_IOV_MAX pieces; more give -WEFT_EINVAL. Keeps the
 * memory, but not the iovec array, until how->done is called. how->done is required. weft copies the message into one
 * buffer, at most 64 KiB at a time between other work. If no buffer of that size can exist, done reports -WEFT_ENOMEM.
 * Over a network, the copying of messages longer than 64 KiB runs at most about 2 MiB, or one message, ahead of the
 * oldest message that has not arrived, and the lane waits meanwhile. Errors: those of weft_send. Thread: owner.
 */
WEFT_API int weft_sendv(struct weft_sender *sender, const struct iovec *iov, unsigned int iov_count,
			const struct weft_send_opts *how);
/* Returns the largest message that WEFT_INJECT accepts on this sender, excluding the header. It is 0 until the
 * sender has been ready once. Thread: owner. */
WEFT_API size_t weft_inject_max(const struct weft_sender *sender);

/* Cancels a pending operation if that is still possible. Its callback still runs exactly once, but not inside this
 * call. Thread: owner. */
WEFT_API void weft_op_cancel(struct weft_op *op);

/* ---- has it arrived? ---- */

/* The outcome of weft_flush. The counts are upper bounds, and may include headers. Fields may be added at the end. */
struct weft_flush_result {
	uint64_t pending_bytes; /* still in flight */
	uint64_t lost_bytes;    /* given up since the worker's last weft_flush; they may or may not have arrived */
};

/*
 * Waits until every message and reply that the worker has accepted has reached its peer, or until deadline_ns on the
 * worker's clock. A message has reached its peer when the peer has acknowledged it, or when it is in memory shared with
 * the peer. To know that it was consumed, send it with WEFT_DELIVERED. The call polls the worker, so callbacks run. It
 * always writes size bytes of result; pass sizeof *result, or NULL and 0. On a datagram network, if the calling thread
 * also polls the peer's worker, the call only waits for the peer timeout.
 *
 * Errors: -WEFT_ETIMEDOUT if messages are still pending, and -WEFT_EINVAL inside a callback. A loss is reported once,
 * as -WEFT_EPEERRESET (the peer died or is unreachable), -WEFT_ECLOSED (the peer, a channel or a sender was closed), or
 * the reason why no link could be made. Thread: owner; for one of the node's own workers, any thread that runs no
 * worker.
 */
WEFT_API int weft_flush(struct weft_worker *worker, uint64_t deadline_ns, struct weft_flush_result *result,
			size_t size);

/* ---- loans: filled in place, handed over without a copy ---- */

/*
 * Gets a buffer of len_bytes to fill in place. The caller owns the loan until weft_send_loan or weft_loan_release. Any
 * sender of the worker may send it. Errors: -WEFT_EAGAIN while memory of that size is being mapped or is all in use, or
 * while all loans are in use or reserved (try again after a turn); -WEFT_ENOMEM if the buffer and the memory already
 * mapped would exceed the node's memory_max_bytes; -WEFT_EMSGSIZE above 1 GiB. Thread: owner.
 */
WEFT_API int weft_loan_get(struct weft_worker *worker, size_t len_bytes, struct weft_loan **out);
/* Return the loan's data and its length. The data is writable if the loan came from weft_loan_get and has not been
 * sent. The result is borrowed. Thread: owner. */
WEFT_API void *weft_loan_data(struct weft_loan *loan);
WEFT_API size_t weft_loan_len(const struct weft_loan *loan);
/* Shortens the loan to len_bytes before it is sent. Thread: owner. */
WEFT_API void weft_loan_trim(struct weft_loan *loan, size_t len_bytes);
/* Adds a reference to the loan. weft_send_loan and weft_loan_release each drop one, so a message for several peers
 * is stored only once. The loan must not be written afterwards. Thread: owner. */
WEFT_API void weft_loan_share(struct weft_loan *loan);
/* Drops a reference to the loan. Dropping the last one frees the loan. Thread: owner. */
WEFT_API void weft_loan_release(struct weft_loan *loan);
/*
 * Makes a read-only loan of len_bytes of any loan, starting at offset_bytes. The caller owns the result. The slice
 * holds its own reference to the original until the slice is released or nothing can read it any more.
 * Errors: -WEFT_EINVAL, or -WEFT_EAGAIN while all loans or operations of the worker are in use (try again after a
 * turn). Thread: owner.
 */
WEFT_API int weft_loan_slice(struct weft_loan *loan, size_t offset_bytes, size_t len_bytes, struct weft_loan **out);
/*
 * Sends a loan; how may be NULL. Takes one reference to the loan, unless it returns -WEFT_EAGAIN. A received loan that
 * was kept can be forwarded. It goes to a network without a copy, and occupies its original sender's window until it
 * has arrived. It is copied for a peer on this host, and over verbs if it came from this host. To lend the
 * application's own memory, see weft/region.h. Errors: those of weft_send; with WEFT_ZERO_COPY also -WEFT_EDEGRADED.
 * Thread: owner.
 */
WEFT_API int weft_send_loan(struct weft_sender *sender, struct weft_loan *loan, const struct weft_send_opts *how);

WEFT_END_DECLS

#endif
