/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A program's side of the protocol. A query is a subscription that ends where each store ended when it began.
 */
#ifndef WEFT_EVENTS_CLIENT_H
#define WEFT_EVENTS_CLIENT_H

#include "events/protocol.h"

struct weft_events {
	struct daemon_client daemon;
	uint64_t connect_ns; /* the earliest next attempt */
	int error;           /* why the last sender failed */
	bool is_unconfirmed; /* something was emitted on this sender since the last flush */
	bool has_lost;       /* or on one that was lost */
	uint64_t cookie, next_id, polled_ns;
	struct weft_list subscriptions;
	_Alignas(8) char buffer[EVENTS_MESSAGE_MAX];
};

int weft__events_open(struct weft_node *node, struct weft_worker *worker, struct weft_control *control,
		      struct weft_events **out);
/* -WEFT_EINVAL where a call may not wait. */
int weft__events_check_waiting(const struct weft_events *events, const char *what);
/* Sets the last error for an error of the local weftd, or for -WEFT_ETIMEDOUT. */
int weft__events_explain(const struct weft_events *events, int status);

/* As weft__daemon_call, but a lost connection is -WEFT_EAGAIN. */
int weft__events_call(struct weft_events *events, const void *request, size_t len_bytes, uint64_t deadline_ns,
		      weft_reply_fn *on_reply, void *user, struct daemon_call **slot);

/* The steps that find the position at which a subscription began, on a host whose clock may be slow. */
enum start_search {
	START_PROBING, /* it asks for the present position, from which the subscription's age gives bounds */
	START_BY_TIME, /* it reads from the time by the wall clock, which is exact if the clocks agree */
	START_BY_AGE,  /* that was beyond the upper bound, so it reads from the lower one */
};

/* How far a subscription has read one host. */
struct host_reader {
	struct weft_event_subscription *subscription;
	char name[WEFT_NAME_MAX + 1];
	uint64_t position;
	uint64_t dropped[EVENT_CLASSES]; /* what was dropped before it began is no gap */
	uint64_t end;                    /* of the store at the first page; 0 before that */
	bool is_exact;                   /* position is from the host, and not the subscription's start */
	bool is_listed, is_done;
	bool is_absent;         /* the roster lists it, but the overlay does not */
	uint64_t listed_age_ns; /* of the subscription, when a later list than the first added the host; else 0 */
	struct {
		enum start_search step;
		unsigned int probes;
		uint64_t sent_age_ns; /* of the subscription, when the last probe left */
		uint64_t earliest, latest;
	} start;
	int status;
	uint64_t retry_ns, backoff_ns;
	struct daemon_call *call;
};

struct weft_event_subscription {
	struct weft_list link;
	struct weft_events *events;
	struct weft_event_subscription_opts opts; /* filter and cursor are no longer valid */
	struct events_read read;
	uint64_t start; /* the position in hosts that it has not read */
	uint32_t last;  /* the limit of a query */
	bool is_query, is_resumed;
	struct host_reader **hosts;
	size_t host_count;
	bool has_hosts;
	uint64_t list_ns; /* when to ask for the hosts again */
	uint64_t list_backoff_ns;
	struct daemon_call *list_call;
	struct weft_timer timer;
	int status; /* of the local weftd */
	bool is_in_callback, is_closed;
	_Alignas(8) char page[EVENTS_PAGE_MAX];
};

/* Finds or adds a host. NULL: no memory. */
struct host_reader *weft__subscription_host(struct weft_event_subscription *subscription, const char *name);
int weft__subscription_parse_cursor(struct weft_event_subscription *subscription, const char *cursor);

#endif
