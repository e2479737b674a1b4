/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Events: records of things that happened. Each host's weftd stores those of its own programs, and any host can read
 * them all. It needs no Raft leader. In libweft-telemetry.so. See docs/observe/events.md.
 *
 * A handle lives on the worker of its connection (weft/control.h), whose thread is its owner. A call with a deadline
 * polls that worker while it waits, and fails with -WEFT_EINVAL inside a callback. Deadlines are on weft_clock_real.
 * Such a call may end with -WEFT_ETIMEDOUT, -WEFT_ECONNREFUSED (that weftd stores no events) or -WEFT_ENOMEM.
 */
#ifndef WEFT_EVENTS_H
#define WEFT_EVENTS_H

#include <weft/control.h>

WEFT_BEGIN_DECLS

#define WEFT_EVENT_TYPE_MAX 64
#define WEFT_EVENT_CORRELATION_MAX 128
#define WEFT_EVENT_DATA_MAX 32768
#define WEFT_EVENT_BATCH_MAX 262144 /* bytes of a batch: each event counts 48, plus its strings and data */
#define WEFT_EVENT_TYPES_MAX 1024   /* bytes of a filter's types */

/* The only types that begin with "weft." and that programs may emit. Each has its own share of the store. */
#define WEFT_EVENT_SPAN "weft.span"
#define WEFT_EVENT_ERROR "weft.error"

struct weft_events;
struct weft_event_subscription;

/* To emit one, zero it and set at least the type. In an event that was read, no pointer is NULL and a zero byte follows data. */
struct weft_event {
	const char *type;        /* [A-Za-z0-9._-], such as "order.paid" */
	const char *correlation; /* shared by events that belong together; may be NULL */
	const void *data;        /* any bytes */
	size_t len_bytes;
	uint64_t id;        /* 0: a new one */
	uint64_t parent;    /* the id of the event that caused it, or 0 */
	uint64_t time_ns;   /* since 1970; 0: now */
	const char *host;   /* set by weft: the member that stores it */
	const char *source; /* set by weft: the node that emitted it, "weftd:" or "rule:NAME" */
};

/* Opens a handle for events. Keeps control, and must be closed before it. Does not wait. The caller owns the result.
 * Errors: -WEFT_ENOMEM, -WEFT_ENOSPC. Thread: owner. */
WEFT_API int weft_events_open(struct weft_control *control, struct weft_events **out);
/* Closes the handle and its subscriptions. Sets *events to NULL. Not inside its own callbacks. Thread: owner. */
WEFT_API void weft_events_close(struct weft_events **events);

/* ---- emitting ---- */

/*
 * Emits count events, all or none. Copies its arguments. Writes their ids to ids, unless that is NULL. On success they
 * are in memory that weftd shares, so the program may exit at once. With deadline_ns 0 it neither waits nor polls the
 * worker, may be called inside a callback, and returns -WEFT_EAGAIN while it is connecting or weftd is behind.
 * Errors: -WEFT_EINVAL, -WEFT_EMSGSIZE. Thread: owner.
 */
WEFT_API int weft_events_emit(struct weft_events *events, const struct weft_event *batch, size_t count,
			      uint64_t deadline_ns, uint64_t *ids);
/*
 * Waits until weftd has stored all that was emitted, and has synced it to its files if it keeps any. Reports what went wrong
 * since the last flush: -WEFT_EACCES (the access rules refused a batch), -WEFT_EPEERRESET (weftd exited, and events may be lost),
 * -WEFT_EIO (a write fails, or a sync has failed since weftd started). Thread: owner.
 */
WEFT_API int weft_events_flush(struct weft_events *events, uint64_t deadline_ns);
/*
 * As weft_events_flush, but neither starts nor waits for a disk sync. The events survive a crash of weftd, but a power failure
 * can lose them. -WEFT_EIO means that a write fails. Thread: owner.
 */
WEFT_API int weft_events_flush_nosync(struct weft_events *events, uint64_t deadline_ns);

/* ---- reading ---- */

/* An event must pass each field that is set. Events that the access rules hide are left out. */
struct weft_event_filter {
	size_t size;
	/* Separated by commas. A final * matches any ending, and a leading ! excludes: "order.*,!order.viewed", or "!weft.span" */
	const char *types;
	const char *correlation;     /* exactly this */
	const char *host;            /* only this member's store is read */
	uint64_t since_ns, until_ns; /* the event's time, inclusive */
	uint64_t id;
	size_t limit; /* of a query: only the latest so many */
};

/* Only the library creates this struct, so fields may be added at its end. */
struct weft_event_list {
	const struct weft_event *events; /* in the order of their times */
	size_t count;
	const char *const *missing; /* hosts that are down or did not answer in time */
	size_t missing_count;
	bool is_incomplete; /* a store dropped events while it was being read, or a chain is longer than its limit */
};

/*
 * Finds the stored events that pass filter, which may be NULL, on all hosts. Borrows filter. The caller owns the
 * result. It succeeds even if hosts are missing. Errors: -WEFT_EINVAL, -WEFT_EACCES (the access rules hide one of the
 * types). Thread: owner.
 */
WEFT_API int weft_events_query(struct weft_events *events, const struct weft_event_filter *filter, uint64_t deadline_ns,
			       struct weft_event_list **out);
/* Finds an event, its ancestors and its descendants, on all hosts; it stops looking after 10,000. Each parent comes
 * before its children, whatever their times. The caller owns the result. Errors: -WEFT_ENOENT. Thread: owner. */
WEFT_API int weft_events_chain(struct weft_events *events, uint64_t id, uint64_t deadline_ns,
			       struct weft_event_list **out);
/* Frees a list, and sets *list to NULL. Thread: any. */
WEFT_API void weft_event_list_free(struct weft_event_list **list);

/* Callbacks come from the worker's turn, and borrow their arguments. They may emit, and close the subscription. */
struct weft_event_subscription_opts {
	size_t size;
	const struct weft_event_filter *filter; /* default: all events */
	const char
		*cursor; /* from weft_event_subscription_cursor; "0": the oldest stored event. Default: from now on */
	void (*on_event)(const struct weft_event *event, void *user);
	/* Events that this host stored between these times may have been lost: its store overflowed, or its weftd restarted */
	void (*on_gap)(const char *host, uint64_t from_ns, uint64_t to_ns, void *user);
	/* A host cannot be read, and the last error says why; status 0: it can again. host is NULL for the local weftd. The
	 * subscription keeps trying, and continues where it was */
	void (*on_status)(const char *host, int status, void *user);
	void *user;
	/* Among more than 16 hosts, it polls quiet ones less often, down to every 32 s. Events arrive as promptly, unless a reply is lost
	 * or a weftd hangs; that is noticed so much later. The local weftd must be of version 0.3.0 or later. Default false */
	bool is_background;
};

/*
 * Delivers each host's events once, in the order in which it stored them. A slow subscriber holds up nobody. Copies
 * opts and keeps user; callbacks other than on_event may be NULL. The caller owns the result. Errors: -WEFT_EINVAL,
 * -WEFT_ENOMEM. Thread: owner.
 */
WEFT_API int weft_events_subscribe(struct weft_events *events, const struct weft_event_subscription_opts *opts,
				   struct weft_event_subscription **out);
/*
 * Gets the position after the last event that was delivered, the one in a running callback included, as one line of
 * text. It is valid on any host. The caller owns the string, and frees it with free(3). Errors: -WEFT_ENOMEM.
 * Thread: owner.
 */
WEFT_API int weft_event_subscription_cursor(const struct weft_event_subscription *subscription, char **out);
/* Closes the subscription. No callback runs afterwards. Sets *subscription to NULL. Thread: owner. */
WEFT_API void weft_event_subscription_close(struct weft_event_subscription **subscription);

WEFT_END_DECLS

#endif
