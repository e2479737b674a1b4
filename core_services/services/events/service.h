/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state of a weft_event_service. All of it belongs to its worker.
 */
#ifndef WEFT_EVENTS_SERVICE_H
#define WEFT_EVENTS_SERVICE_H

#include "events/clock.h"
#include "events/disk.h"
#include "events/rules.h"

#include <weft/event_service.h>
#include <weft/request.h>

#define REFUSALS_MAX 256
#define OLDER_REFUSAL_BITS (1u << 23)

/* The first refused batch with a cookie. A flush may time out, so it stays: a program that has seen it changes its cookie. */
struct emit_refusal {
	uint64_t cookie;
	int status; /* 0: unused */
	char text[256];
};

struct weft_event_service {
	struct weft_node *node;
	struct weft_worker *worker;
	struct weft_channel *channel;
	struct weft_mesh *mesh; /* may be NULL */
	struct weft_event_service_opts opts;
	uint64_t host; /* its overlay id */
	uint64_t next_id;
	struct event_store store;
	uint64_t position_offset; /* from the uptime to a position */
	struct event_clock clock;
	struct event_disk *disk; /* may be NULL */
	struct weft_timer write_timer;
	struct weft_list flushes;
	struct emit_refusal refusals[REFUSALS_MAX];
	unsigned int next_refusal;
	unsigned char older_refusals[OLDER_REFUSAL_BITS / 8]; /* a Bloom filter, so that none is forgotten */
	uint64_t problem_due_ns;

	struct weft_list waiting, forwarded; /* reads of this store, and of others */
	unsigned int read_count;
	unsigned int expected_reads; /* of subscribers that were sent a page, and will ask for the next */
	uint64_t expected_until_ns;
	uint64_t next_cookie;
	struct weft_timer read_timer;

	struct member_state *members; /* as last seen */
	size_t member_count;

	struct event_rules *rules;
	struct weft_events *rule_reader;
	struct weft_event_subscription *rule_subscription;
	uint64_t replayed_ns; /* how long before the rules that subscription starts */

	_Alignas(8) char buffer[EVENTS_MESSAGE_MAX]; /* a message is copied before it is checked */
};

/* Someone whose requests are subject to the access rules. It remembers the last answer. */
struct event_subject {
	const struct weft_event_service *service;
	enum events_kind kind;
	struct weft_access_request request;
	char type[WEFT_EVENT_TYPE_MAX + 1];
	bool is_allowed;
};

int weft__event_service_authorize(const struct weft_event_service *service, enum events_kind kind,
				  struct weft_access_request request);
/* Its user is a struct event_subject. Sets the last error, unless request.is_filter. */
event_visible_fn weft__event_service_allows;
/* The present as a position. It starts from the wall clock, but does not follow its steps: it corrects the store after one. */
uint64_t weft__event_service_now(struct weft_event_service *service);
void weft__event_service_wake(struct weft_event_service *service, struct weft_timer *timer, uint64_t delay_ns);

/* service_read.c. The first takes a local program's request, and returns an error to reply with. */
int weft__event_service_read(struct weft_event_service *service, struct weft_rx *rx, uint32_t uid);
weft_overlay_message_fn weft__event_service_on_message;
weft_timer_fn weft__event_service_answer_reads;
/* Ends the reads that were forwarded to that host; 0: to any. */
void weft__event_service_fail_reads(struct weft_event_service *service, uint64_t host, int status);
void weft__event_service_close_reads(struct weft_event_service *service);

/* service_cluster.c */
int weft__event_service_list_hosts(const struct weft_event_service *service, struct weft_rx *rx);

#endif
