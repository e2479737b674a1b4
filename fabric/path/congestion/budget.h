/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The grant budget: how many bytes of large messages may be in flight towards a port.
 */
#ifndef PATH_BUDGET_H
#define PATH_BUDGET_H

#include "path/shares.h"

struct weft__incoming;

struct weft__path_budget {
	uint64_t sampled_ns;          /* the last RTT sample that was counted */
	uint64_t received_bytes;      /* of all large messages so far */
	uint64_t rate_from_ns;        /* the start of the current rate sample, */
	uint32_t rate_from_bytes;     /* and the low bits of received_bytes then */
	uint32_t granted_bytes;       /* and not received, of messages with a grant */
	unsigned int slow_count : 31; /* messages that do not use their grants */
	bool is_exempt : 1;           /* its expected bytes count in exempt_bytes */
	uint32_t proven_bytes;        /* the most that the sender has shown it can use at a time */
	uint32_t ungranted_bytes;     /* announced but not received, of messages without a grant */
	uint32_t begun_round;         /* 1 + the round in which the last message began */
	uint32_t round_from_bytes;    /* the low bits of received_bytes at that round's first message */
	uint32_t last_round_bytes;    /* received in the round before */
};

/* The budget adapts once per round, which ends when a budget's worth of bytes has arrived. */
struct weft__port_budget {
	uint64_t bytes;
	uint64_t expected_bytes;                  /* granted or announced, but not received */
	const struct weft__path_source *heaviest; /* the host with the largest part of that */
	uint64_t exempt_bytes;                    /* the part on long paths, which takes none of the capacity */
	uint64_t slow_bytes;                      /* of slow messages on short paths; expected_bytes has none */
	struct weft__senders senders;             /* hosts */
	uint32_t round;
	uint64_t round_at_ns, round_bytes;
	uint64_t span_ns, span_bytes; /* of the previous round */
	/* ECN marks in this round. One counts only if the last packet of another host was marked too. */
	uint32_t round_packets, round_marked;
	double marked_share;
	const struct weft__path_source *last_source;
	bool last_marked, other_marked, has_other;
	/* Long RTT samples, counted in the same way, for networks without ECN. */
	bool timed_long, other_long;
	uint32_t round_timed, round_long;
	const struct weft__path_source *timed_source;
	/* Packets that are missing in this round, counted only if the previous gap was another host's. */
	uint32_t round_lost;
	bool was_lossy; /* the previous round; one alone may include a pause, which hides the rate */
	const struct weft__path_source *gap_source;
	uint64_t queue_bytes; /* by the last sample */
	uint64_t asked_bytes; /* round_bytes when a sample was last requested */
	/* The unscheduled bytes of the messages that have begun since the port was last empty, at backlog_from_ns. */
	uint64_t backlog_from_ns, backlog_bytes;
	uint64_t crowded_until_ns; /* such a backlog has come near the port's capacity */
};

void weft__budget_init(struct weft__path_port *port);
/* Counts a received packet; marked: with ECN-CE. */
void weft__budget_on_packet(struct weft__path *path, uint32_t len_bytes, bool marked);
/* The same for count unmarked ones of one length. */
void weft__budget_on_packets(struct weft__path *path, uint32_t len_bytes, unsigned int count);
/* The sender of a message knows that it may send up to told_bytes: without a grant, or by one. */
void weft__budget_expect(struct weft__incoming *incoming, uint64_t told_bytes);
void weft__budget_grant(struct weft__incoming *incoming, uint64_t told_bytes);
/* Counts bytes of it that arrived for the first time. */
void weft__budget_on_data(struct weft__incoming *incoming, uint64_t bytes);
/* Its unused grant stops counting against the budget, until it has been used. */
void weft__budget_mark_slow(struct weft__incoming *incoming);
/* Nothing more is expected of it. */
void weft__budget_forget(struct weft__incoming *incoming);
/* Before a grant: adapts what the path may hold to what it uses. */
void weft__budget_sample_rate(struct weft__path *path);
/* Whether no host could be granted so much more. */
bool weft__budget_is_short(const struct weft__path_port *port, uint64_t bytes);
/* Whether the path's socket or queue pair holds less than the budget. */
bool weft__budget_is_capped(const struct weft__path *path);
/* Whether the message's port could hold so much more, beside what it expects. */
bool weft__budget_can_hold(const struct weft__incoming *incoming, uint64_t bytes);
/* How much more the port can expect while it is still lightly loaded. */
uint64_t weft__budget_spare(const struct weft__path *path);
/* How much more it may be granted. */
uint64_t weft__budget_left(const struct weft__incoming *incoming);
/* The smallest grant that is worth a packet. */
uint64_t weft__budget_step(const struct weft__incoming *incoming);
/* Counts the path as a sender of this round, and returns its share of the budget. */
uint64_t weft__budget_share(struct weft__path *path);
/* Counts a message that begins, and returns the path's part of what the port can hold, given its share of the budget. */
uint64_t weft__budget_capacity_share(struct weft__path *path, uint64_t share_bytes, uint64_t message_bytes);

#endif
