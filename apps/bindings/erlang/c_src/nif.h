/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The NIF has no thread of its own. The process weft_node (the server) or a port polls the worker, and any process may send. A mutex
 * makes the calling scheduler the worker's owner for one call. Normal schedulers only try that mutex, and answer `again` if it is taken.
 */
#ifndef WEFT_ERLANG_NIF_H
#define WEFT_ERLANG_NIF_H

#include <erl_driver.h>
#include <erl_nif.h>
#include <pthread.h>
#include <stdatomic.h>
#include <weft/replay.h>
#include <weft/request.h>
#include <weft/topic.h>

/* Longer messages are copied on a dirty scheduler. */
#define NIF_LARGE_BYTES ((size_t)1 << 20)
#define NIF_SLICE_BYTES ((size_t)32 << 10)

/* The bulk message that is being copied into a binary. */
struct nif_incoming {
	struct nif_handle *channel; /* NULL: there is none */
	struct weft_loan *loan;
	ErlNifBinary binary;
	size_t copied_bytes;
	uint64_t tag;
	char peer[2 * WEFT_NAME_MAX + 2];
};

enum nif_poll_state {
	NIF_SERVER_POLLS,  /* the server is awake, or has been sent a message */
	NIF_SERVER_SLEEPS, /* in enif_select */
	NIF_PORTS_POLL,    /* the server sleeps until a port has events or too much work */
};

/* The port that waits on the worker's descriptor. It opens before any connection's port, and only it changes these fields. */
struct nif_poll_port {
	ErlDrvPort port;
	int fd; /* a duplicate of the worker's, because driver_select decides when it is closed */
	bool is_watching;
	ErlDrvTermData events_atom, wake_atom;
};

struct nif_node {
	pthread_mutex_t lock; /* guards the rest, and the node's handles */
	struct weft_node *node;
	struct weft_worker *worker; /* NULL once closed */
	struct weft_topics *topics; /* opened on first use */
	struct weft_poller topic_poller;
	struct weft_list handles, subscribers,
		streams; /* each open handle is on one of them, which holds a reference */
	ErlNifPid server;
	/* Set without the lock, before the server gives up its registered name. Pairs with the load in nif_close_stopped. */
	atomic_bool is_stopping;
	struct weft_list in_nodes; /* of shutdown.c, under its lock */
	int fd;                    /* a duplicate of the worker's, because enif_select decides when it is closed */
	int listener_fd;           /* a duplicate of weft_dist_exit's, or -1 */
	enum nif_poll_state state;
	bool has_failed_requests;       /* that the next poll reports */
	bool is_filling;                /* a bulk send has more slices to copy */
	unsigned int polls_until_abort; /* of the links to peers that have exited; 0: there are none */
	struct nif_incoming incoming;
	atomic_uint large_handles;  /* a hint that is read without the lock */
	ErlNifEnv *env;             /* set while the worker is polled */
	ERL_NIF_TERM events;        /* of this poll, newest first */
	ErlNifEnv *port_env;        /* for the events of a port's poll */
	bool has_port_events;       /* `events` is in port_env, and waits for the server */
	struct weft_fd_watch timer; /* a timerfd, which wakes the poll port for the worker's timers; or fd is -1 */
	uint64_t timer_deadline_ns; /* WEFT_NEVER: it is not set */
	struct nif_poll_port poll_port;
};

enum nif_kind { NIF_CLOSED, NIF_CHANNEL, NIF_SENDER, NIF_PUBLISHER, NIF_SUBSCRIBER, NIF_REQUEST, NIF_CALL };

/* The result of sending what ports have queued. Several streams report their greatest. */
enum nif_progress { NIF_DRAINED, NIF_BLOCKED, NIF_MORE };

struct nif_handle {
	struct weft_list link;
	struct nif_node *node; /* holds a reference */
	enum nif_kind kind;
	struct weft_channel *channel; /* of a sender too */
	struct weft_sender *sender;
	struct nif_stream *stream; /* of a distribution connection's sender */
	struct weft_publisher *publisher;
	struct weft_subscriber *subscriber;
	struct weft_replay *replay;               /* in place of a subscriber */
	const struct weft_topic_message *pending; /* too long for a normal scheduler: the next poll copies it */
	struct weft_loan *outgoing;               /* the bulk message that the server is sending */
	size_t filled_bytes;
	struct weft_op *op; /* of a request, until it has ended */
	int status;         /* of a request that has failed outside a poll */
	struct weft_call *call;

	bool bulk, takes_requests;
	long credit;  /* messages left to deliver; negative: no limit */
	bool blocked; /* a send met back-pressure, and no event has come since */
	bool large;   /* its next message may exceed NIF_LARGE_BYTES */
	bool peer_exited;
	bool is_dist;     /* the channel of distribution, or a sender on it */
	bool has_writer;  /* which gets a `writable` event when the sender is no longer blocked */
	ErlNifPid writer; /* of a distribution connection's handshake or close */
};

#define NIF_ATOMS(X) \
	X(ok)        \
	X(error)     \
	X(again)     \
	X(request)   \
	X(reply)     \
	X(delegate)  \
	X(blocked)   \
	X(writable)  \
	X(more) X(undefined) X(poll) X(message) X(topic) X(missed) X(passive) X(closed) X(resume) X(yield) X(sleep)
#define NIF_ATOM_FIELD(name) ERL_NIF_TERM is_##name;
extern struct nif_atoms {
	NIF_ATOMS(NIF_ATOM_FIELD)
} nif_atoms;
#define ATOM(name) nif_atoms.is_##name

extern ErlNifResourceType *nif_node_type, *nif_handle_type, *nif_cache_type, *nif_blob_type;

/* ---- terms.c ---- */

ERL_NIF_TERM nif_binary(ErlNifEnv *env, const void *data, size_t len_bytes);
ERL_NIF_TERM nif_string(ErlNifEnv *env, const char *text);
/* {Code, Text}, such as {enoent, <<"...">>}. */
ERL_NIF_TERM nif_reason(ErlNifEnv *env, int code, const char *text);
/* ok, or {error, {Code, Text}} with this thread's last error. */
ERL_NIF_TERM nif_status(ErlNifEnv *env, int rc);
/* {ok, Value}, or the error. */
ERL_NIF_TERM nif_result(ErlNifEnv *env, int rc, ERL_NIF_TERM value);
/* A binary as a C string that lives as long as env; `undefined` gives NULL. False for anything else, or a zero byte. */
bool nif_get_text(ErlNifEnv *env, ERL_NIF_TERM term, const char **out);

/* ---- node.c ---- */

bool nif_is_dirty(void);
/* Tries the node's lock for a few microseconds. */
bool nif_try_lock(struct nif_node *node);
/* For a caller that holds the lock. False if the node is closed. */
bool nif_take_worker(struct nif_node *node);
/* Makes the caller the worker's owner. -WEFT_EAGAIN (never on a dirty scheduler), -WEFT_ECLOSED. */
int nif_enter(struct nif_node *node);
/* Ends that, and wakes the server if it sleeps: the worker may have work now. */
void nif_leave(ErlNifEnv *env, struct nif_node *node);
/* The same after a call on a handle. For one of distribution, the server polls without spinning afterwards. */
void nif_leave_handle(ErlNifEnv *env, struct nif_handle *handle);
void nif_add_event(struct nif_node *node, ERL_NIF_TERM event);
/* Counts a delivered message. Returns false, after adding a `passive` event, if it was the last. */
bool nif_use_credit(struct nif_handle *handle);
struct nif_handle *nif_handle_new(struct nif_node *node, enum nif_kind kind);
/* Takes a new handle: lists it and returns {ok, Handle} if rc is 0, else the error. */
ERL_NIF_TERM nif_handle_result(ErlNifEnv *env, struct nif_handle *handle, int rc);
/* Marks a listed handle as closed, and drops the list's reference. */
void nif_forget(struct nif_handle *handle);
void nif_forget_handles(struct nif_node *node);
/* Sends a few batches of each stream. */
enum nif_progress nif_send_streams(struct nif_node *node);

/* ---- port_poll.c ---- */

/* The worker's owner calls these two, and may repeat them. */
int nif_timer_open(struct nif_node *node);
void nif_timer_close(struct nif_node *node);
/* Polls in a callback of `port`, and sets the timer. False if it has woken the server to do that instead. */
bool nif_port_poll(struct nif_node *node, ErlDrvPort port, bool is_readable);
/* These four run in callbacks of the poll port. */
void nif_poll_port_start(struct nif_node *node, ErlDrvPort port);
void nif_poll_port_watch(struct nif_node *node, bool on);
void nif_poll_port_stop(struct nif_node *node);
void nif_poll_port_close_fd(ErlDrvEvent event, void *reserved);
/* These enclose the server's polls, under the lock. The list begins with the events of a port's poll, to keep their order. */
void nif_begin_events(struct nif_node *node, ErlNifEnv *env);
ERL_NIF_TERM nif_end_events(struct nif_node *node);

/* ---- topic.c, replay.c ---- */

int nif_open_session(struct nif_node *node);

extern struct nif_replay_calls {
	typeof(weft_replay_open) *open;
	typeof(weft_replay_close) *close;
	typeof(weft_replay_next) *next;
	typeof(weft_replay_cursor) *cursor;
} nif_replay_calls;

/* ---- request.c ---- */

/* Turns a request into an event. False if it has been refused. Only while polling. */
bool nif_accept_request(struct nif_handle *channel, struct weft_rx *rx);
/* Only while polling. */
void nif_report_failed_requests(struct nif_node *node);

/* ---- bulk.c ---- */

bool nif_is_sliced(const struct nif_handle *handle, size_t len_bytes);
/* Takes over a message that is to be copied in slices. Otherwise the caller delivers it: all before it has been. */
bool nif_bulk_keep(struct nif_handle *channel, struct weft_rx *rx);
/* False if there is nothing to copy. Only while polling. */
bool nif_bulk_receive(struct nif_node *node, size_t max_bytes);
/* After NIF_MORE or -WEFT_EAGAIN, the server passes the same message again or cancels it. Others always get -WEFT_EAGAIN. */
int nif_bulk_send(ErlNifEnv *env, struct nif_handle *sender, ERL_NIF_TERM pieces, size_t len_bytes,
		  const struct weft_send_opts *how);
void nif_bulk_discard(struct nif_handle *handle);

/* ---- channel.c, stream.c, shutdown.c, cache.c ---- */

void nif_add_message(struct nif_handle *channel, const char *peer, uint64_t tag, ERL_NIF_TERM data);
void nif_report_closed(struct nif_handle *handle, int cause);
/* Sends one batch. */
enum nif_progress nif_stream_send(struct nif_handle *handle);
void nif_stream_free(struct nif_stream *stream);
/* Frees the names of earlier nodes that are still closing, or whose servers were killed. */
void nif_close_stopped(ErlNifEnv *env);
void nif_close_at_exit(struct nif_node *node);

void nif_channel_resume(struct nif_handle *handle);
void nif_blob_free(ErlNifEnv *env, void *object);

/* The functions of weft_nif: X(name, arity, scheduler). */
#define NIF_DIRTY ERL_NIF_DIRTY_JOB_IO_BOUND
#define NIF_FUNCTIONS(X)                   \
	X(open_node, 6, NIF_DIRTY)         \
	X(deliver, 1, NIF_DIRTY)           \
	X(mark_stopping, 1, 0)             \
	X(close_node, 1, NIF_DIRTY)        \
	X(set_peer, 3, NIF_DIRTY)          \
	X(set_peer_timeout, 2, NIF_DIRTY)  \
	X(abort_peer, 1, NIF_DIRTY)        \
	X(hold_listener, 2, NIF_DIRTY)     \
	X(poll, 2, 0)                      \
	X(port_events, 1, 0)               \
	X(prepare_poll_port, 1, NIF_DIRTY) \
	X(set_active, 2, NIF_DIRTY)        \
	X(close, 1, NIF_DIRTY)             \
	X(open_channel, 6, NIF_DIRTY)      \
	X(open_sender, 3, NIF_DIRTY)       \
	X(send, 3, 0)                      \
	X(request, 3, 0)                   \
	X(reply, 2, 0)                     \
	X(time_left, 1, NIF_DIRTY)         \
	X(start_call, 1, NIF_DIRTY)        \
	X(cancel_send, 1, NIF_DIRTY)       \
	X(open_stream, 2, NIF_DIRTY)       \
	X(open_publisher, 5, NIF_DIRTY)    \
	X(subscribe, 7, NIF_DIRTY)         \
	X(ack, 1, NIF_DIRTY)               \
	X(sync, 2, NIF_DIRTY)              \
	X(flush, 2, NIF_DIRTY)             \
	X(replay, 8, NIF_DIRTY)            \
	X(cursor, 1, NIF_DIRTY)            \
	X(awaits_recorders, 1, NIF_DIRTY)  \
	X(subscribers, 1, NIF_DIRTY)       \
	X(cache_open, 3, NIF_DIRTY)        \
	X(cache_put, 5, NIF_DIRTY)         \
	X(cache_get, 3, NIF_DIRTY)
#define NIF(name) ERL_NIF_TERM nif_##name(ErlNifEnv *env, int argc __attribute__((unused)), const ERL_NIF_TERM argv[])
#define NIF_DECLARE(name, arity, scheduler) NIF(name);
NIF_FUNCTIONS(NIF_DECLARE)

#endif
