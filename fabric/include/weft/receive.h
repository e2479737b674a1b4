/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Receiving messages. A message goes to its channel's handler, to a posted buffer that matches its tag, or to the
 * buffer that a place hook chooses after it has seen the message's size.
 *
 * Small messages are copied out of the ring before the callback. Lent messages are read in place, in the sender's
 * memory. weft checks their bounds, but a misbehaving sender could change the bytes while they are being read. If you
 * do not trust the sender, copy the message first and validate the copy.
 */
#ifndef WEFT_RECEIVE_H
#define WEFT_RECEIVE_H

#include <weft/driver.h>
#include <weft/send.h>

WEFT_BEGIN_DECLS

/* A received message. It is read-only, and valid until its callback returns or polls the worker. */
struct weft_rx {
	const void *data;
	size_t len_bytes;
	uint64_t tag; /* 0 if the message has no header */
	uint64_t immediate;
	bool has_header;
	bool is_request;  /* weft_reply answers it */
	const char *peer; /* the sender's node name; borrowed for the callback */
	uint64_t peer_incarnation;
	struct weft_channel *channel;
	struct weft_worker *worker;
	uint64_t reserved[6]; /* private to weft */
};

/*
 * Keeps the message beyond the callback, as a loan that the caller owns and must release. A lent message is kept
 * without a copy, and any other is copied. A lent message of up to 64 KiB is also copied, into a pool buffer, if its
 * sender is running out of memory. A kept message continues to occupy the sender's window. Errors: -WEFT_EAGAIN if too
 * many messages are kept already, or the remaining loans are reserved for senders. Thread: owner, inside the callback.
 */
WEFT_API int weft_rx_keep(struct weft_rx *rx, struct weft_loan **out);
/*
 * Turns a message that was reassembled from datagrams into a read-only loan of the worker, without a copy. Unlike a
 * kept message, the loan can be lent to peers on this host, and counts against no window or quota of its sender, so the
 * caller has to limit how many it holds. The caller owns the result. Errors: -WEFT_ENOTSUP for any other message, and
 * for one that arrived while the pool was empty or the request queue long; -WEFT_EAGAIN while all loans are in use.
 * Thread: owner, inside the callback.
 */
WEFT_API int weft_rx_adopt(struct weft_rx *rx, struct weft_loan **out);

/* Gets the user id of the sending process, as the kernel reports it, or UINT32_MAX for a message from a network.
 * Errors: -WEFT_EPEERRESET if the message was queued and its link has closed since. Thread: owner, inside the
 * callback. */
WEFT_API int weft_rx_uid(const struct weft_rx *rx, uint32_t *out);

/* Gets the sender's authenticated identity (struct weft_auth is in weft/driver.h). Writes size_bytes, which is
 * sizeof *out. Errors: those of weft_rx_uid. Thread: owner, inside the callback. */
WEFT_API int weft_rx_auth(const struct weft_rx *rx, struct weft_auth *out, size_t size_bytes);

/*
 * Resolves a conflict between two nodes that claim the same name. If shunned is true, senders to that name no longer
 * choose the link on which rx arrived; false undoes this. The link's messages still arrive and can be answered. Returns
 * whether senders are using the link now; they go on using it until they are closed. This is not access control: it
 * applies only to this worker while the link lasts, and a new link connects to whichever node answers to the name.
 * Thread: owner, inside the callback.
 */
WEFT_API bool weft_rx_shun(struct weft_rx *rx, bool shunned);

/* ---- posted receives ---- */

struct weft_received {
	void *data;       /* the posted buffer */
	size_t len_bytes; /* the message's length, even if it was longer than the buffer */
	uint64_t tag, immediate;
	const char *peer; /* borrowed for the callback */
	uint64_t peer_incarnation;
};
/*
 * Reports the end of a receive. status is 0, -WEFT_ETRUNCATED (the buffer holds the start of the message),
 * -WEFT_ECANCELED or -WEFT_ECLOSED. For a message that a place hook accepted, it can also be -WEFT_EPEERRESET or
 * -WEFT_EPROTO, if the sender was lost before the whole message arrived.
 */
typedef void weft_recv_fn(struct weft_op *op, int status, const struct weft_received *received, void *user);

/*
 * Posts a buffer for the channel's first message at this worker for which (tag & mask) equals (wanted_tag & mask).
 * Messages and buffers are both matched oldest first, including messages that arrived before the call. Keeps buffer
 * until done is called, because a large message is copied in pieces between other work. If op is not NULL, it receives
 * the pending operation. Once that copy has begun, it is too late to cancel, and done reports the message.
 *
 * Over a datagram network, a message of more than 64 KiB is written to the buffer as it arrives. The same holds over
 * verbs if the buffer lies in a region (weft/region.h). The message counts as received only when it is complete. If
 * another message completes first, or the receive is cancelled, it goes to the next receiver instead. So any byte of
 * buffer may have changed, whatever done reports. Errors: -WEFT_ENOMEM, -WEFT_EINVAL. Thread: owner of worker.
 */
WEFT_API int weft_recv_post(struct weft_worker *worker, struct weft_channel *channel, void *buffer, size_t len_bytes,
			    uint64_t wanted_tag, uint64_t mask, weft_recv_fn *done, void *user, struct weft_op **op);

/* ---- placing ---- */

/* Receives one piece of a streamed message: len_bytes that start at offset_bytes in the message. data is borrowed
 * for the callback. Pieces arrive in order and are never empty, and the worker does other work between them.
 * Thread: owner. */
typedef void weft_stream_fn(const void *data, size_t len_bytes, size_t offset_bytes, void *user);

/* A place hook's choice for a message: either a buffer or a stream callback. */
struct weft_placement {
	void *buffer;       /* receives the whole message, and must be large enough for it; kept until done */
	weft_recv_fn *done; /* called after the last piece, or with the error that ended the message; may be NULL */
	void *user;
	weft_stream_fn *stream; /* if not NULL, gets each piece in place, and buffer is not used */
};
/*
 * Chooses where a message goes, given its size, tag and immediate value. rx->data is the first piece, of rx->len_bytes:
 * the whole message if it has up to 64 KiB, and otherwise at least 1 KiB. Return 0 to use *out, or -WEFT_EAGAIN to
 * deliver the message as usual. Any other code refuses the message, which is dropped and counted. The hook is called in
 * message order. A large message is copied or streamed in pieces of at most 64 KiB between other work, so its done
 * callback may run after later messages.
 *
 * Over a datagram network, the hook is called once, when a large message begins, and the data then goes straight from
 * the packets to the buffer. weft keeps the buffer for as long as the sender takes, until the sender is lost, or until
 * the channel is closed. The same holds over verbs while the node has a region for receiving (weft/region.h), and a
 * buffer in such a region is filled without a copy. Over any driver, a hostile sender can change bytes after the hook
 * has seen them, so validate the message in done. Until then, parts of a striped message (stripe_workers in weft/node.h)
 * that have not arrived may read as zeros. Thread: owner.
 */
typedef int weft_place_fn(const struct weft_rx *rx, size_t total_len_bytes, struct weft_placement *out, void *user);
/* Sets the hook that sees each message before posted receives and the handler do. NULL removes it. Keeps user.
 * Thread: any. */
WEFT_API void weft_channel_place(struct weft_channel *channel, weft_place_fn *hook, void *user);

/* ---- who sends to a channel ---- */

enum weft_peer_event {
	WEFT_PEER_CAME, /* the peer has opened a sender to this channel */
	WEFT_PEER_LEFT, /* the peer closed its last sender (cause 0), or its node (-WEFT_ECLOSED) */
	WEFT_PEER_LOST, /* the peer died (-WEFT_EPEERRESET) or violated the protocol (-WEFT_EPROTO) */
};

/* Describes a peer during a peer callback. Read-only. */
struct weft_peer {
	const char *name; /* the peer's node name; borrowed for the callback */
	uint64_t incarnation;
	int64_t pid; /* in our PID namespace; 0 if not visible from here */
	uint32_t uid;
	unsigned int role; /* the weft_node_role bits with which the peer opened its node */
	int cause;
	struct weft_channel *channel;
	struct weft_worker *worker; /* the local worker that receives the peer's messages */
};
typedef void weft_peer_fn(enum weft_peer_event event, const struct weft_peer *peer, void *user);
/* Like weft_rx_auth, but for the peer that the callback was given. Thread: inside the callback. */
WEFT_API void weft_peer_auth(const struct weft_peer *peer, struct weft_auth *out, size_t size_bytes);

/*
 * Sets a callback that reports each peer that starts or stops sending to the channel. A peer's end is reported after
 * all its messages have gone to the handler. Peers that are connected already are reported as WEFT_PEER_CAME. NULL
 * removes the callback. Keeps user. A link to a watched peer is never closed for being idle. The callback runs on the
 * worker that receives the peer's messages. Thread: any.
 */
WEFT_API void weft_channel_on_peer(struct weft_channel *channel, weft_peer_fn *on_peer, void *user);

WEFT_END_DECLS

#endif
