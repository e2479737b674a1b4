/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Turns weft's callbacks into a queue of events, so that no Python code runs inside the library: it would need the GIL, and an
 * exception such as KeyboardInterrupt could not pass through. A callback's `user` is the id of the Python handler.
 *
 * cffi reads this file too, without its preprocessor lines. Calls need the loop's Python lock unless they say otherwise.
 */
#ifndef WEFT_PYTHON_EVENTS_H
#define WEFT_PYTHON_EVENTS_H

#include <weft/config.h>
#include <weft/lock.h>
#include <weft/route.h>
#include <weft/topic.h>

struct py_event {
	struct py_event *next;
	uintptr_t handler; /* 0: an event was lost for lack of memory */
	int status;        /* negative: text says why. 1: the end of a listing. Or a weft_registry_event */
	uint64_t number;   /* a revision, a token or a lease */
	char *text;        /* a peer, a path or an error */
	char *data;
	size_t len_bytes;
	struct weft_loan *loan; /* holds data, and with it the sender's window */
	struct weft_call *call; /* of a request that is not answered yet */
	bool is_copy;           /* of a message, which has returned its sender's credit */
	bool is_abandoned;      /* a request whose call has been given back before the program saw it */
	struct py_event *next_unclaimed, **unclaimed_link; /* the list of requests that the program has yet to see */
};

/* A subscriber, whose queue gets an event when a read that found nothing is worth repeating. */
struct py_reader {
	struct weft_subscriber *subscriber;
	const struct weft_topic_message *message; /* taken from weft, but not yet by the program */
	int status;                               /* an error, likewise */
	uintptr_t handler;
	bool is_waiting;
};

struct py_loop;

/* NULL without memory. The loop outlives its worker: detach it before the node is closed.
 * overload_status answers a request beyond the limit of unanswered ones. */
struct py_loop *py_loop_new(struct weft_worker *worker, int overload_status);
void py_loop_detach(struct py_loop *loop);
void py_loop_free(struct py_loop *loop);
/* Makes the calling thread the worker's owner. */
void py_enter(struct py_loop *loop);
/* Ends the current or the next py_turn. Needs no lock. */
void py_interrupt(struct py_loop *loop);
/* Runs the worker until the timeout, an interrupt or, if asked, any work. With a timeout, an event ends it too. Returns
 * whether there was work. */
bool py_turn(struct py_loop *loop, uint64_t timeout_ns, bool until_work);
/* Runs the worker once. */
void py_poll(struct py_loop *loop);
/* The oldest event, or NULL. Freeing it releases its loan and cancels its call. */
struct py_event *py_next(struct py_loop *loop);
struct py_event *py_peek(struct py_loop *loop);
void py_event_free(struct py_event *event);
/* Call it before handing a message to the program. False for a request that has expired or was canceled. */
bool py_event_claim(struct py_event *event);
/* Fills the reader's message or status, unless it has one. Returns 0, that status or -WEFT_ETIMEDOUT. */
int py_reader_peek(struct py_reader *reader);

int py_request(struct weft_sender *sender, const void *data, size_t len_bytes, uint64_t deadline_ns, uintptr_t handler,
	       struct weft_op **op);
/* key may be NULL. */
int py_route_request(struct weft_route *route, const uint64_t *key, const void *data, size_t len_bytes,
		     uint64_t deadline_ns, uintptr_t handler, struct weft_op **op);
/* Takes the event's call, whatever the result. */
int py_reply(struct py_event *event, int status, const void *data, size_t len_bytes);
/* The time of weft_clock_real. Needs no lock. */
uint64_t py_now(void);
/* Gives the child of this thread's next fork a copy of this memory, at the same address. Needs no lock. */
bool py_inherit(char *data, size_t len_bytes);

/* Maps shared memory at a second address. NULL on failure, as for hugetlb pages. These six need no lock. */
char *py_map_alias(char *data, size_t len_bytes);
/* Maps the start of a file. NULL on failure. */
char *py_map_copy_on_write(int fd, size_t len_bytes);
/* Replaces an alias with a private copy, which other threads may read meanwhile. False without memory. */
bool py_detach(char *alias, size_t len_bytes);
/* Maps a loan's data copy-on-write. NULL on failure. */
char *py_map_private(char *data, size_t len_bytes);
/* Copies each page of such a mapping, which other threads may write meanwhile. False without memory. */
bool py_detach_private(char *data, size_t len_bytes);
void py_unmap(char *data, size_t len_bytes);

void py_on_message(struct weft_rx *rx, void *user);
/* Queues nothing: `user` is a bool, which says whether the peer runs without the channel. */
void py_on_sender(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user);
void py_on_readable(struct weft_subscriber *subscriber, void *user);
void py_on_done(int status, void *user);
void py_on_lock(struct weft_lock *lock, int status, void *user);
void py_on_registered(int status, const struct weft_instance *instance, void *user);
void py_on_commit(int status, const struct weft_config_result *result, void *user);
void py_on_granted(int status, const struct weft_config_result *result, void *user);
int py_on_entry(const struct weft_config_entry *entry, void *user);
void py_on_list_end(int status, uint64_t as_of, void *user);
void py_on_change(int status, const struct weft_config_change *change, void *user);
void py_on_registry(enum weft_registry_event kind, const struct weft_instance *instance, uint64_t revision, void *user);
/* Queues nothing: `user` is a bool, which is set when another cluster has replaced the connection's. */
void py_on_control(struct weft_control *control, enum weft_control_event event, void *user);

#endif
