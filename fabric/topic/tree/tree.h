/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A heavy stream goes down two complementary trees of its subscribing hosts (Sanders, Speck and Träff, 2009). Each tree carries
 * half of the data, and a host relays in at most one, so every host sends about as much as it receives.
 *
 * The trees only carry data and speed up acknowledgements. The origin, which is the publisher's weftd, keeps its reader for each
 * member, and with it offers, subscriber counts, receipts and reports of loss. Nothing is retransmitted within a pair of trees:
 * after any fault the origin builds a new pair, which starts at the first message that a member lacks, and so repeats up to one window.
 * A relay that was a full hop would have to hand its state over whenever the trees change, and its own slow subscribers would hold up
 * its children.
 */
#ifndef WEFT_TOPIC_TREE_H
#define WEFT_TOPIC_TREE_H

#include "topic/step.h"

#define TOPIC_TREES 2u
#define TOPIC_TREE_MEMBERS_MIN 3u
#define TOPIC_TREE_MEMBERS_MAX 1024u
#define TOPIC_TREE_CHILDREN_MAX 4u
#define TOPIC_TREE_PACKETS 512u /* more than the origin ever has in flight */
#define TOPIC_TREE_ORIGIN UINT16_MAX
#define TOPIC_TREE_BURST_BYTES (256u << 10) /* in flight, from which the trees count as loaded */

/* A packet's tag is the id of the trees, a bit for the one that it takes, and the low bits of its number. */
#define TOPIC_TREE_NUMBER_BITS 23
#define TOPIC_TREE_ID_SHIFT (TOPIC_TREE_NUMBER_BITS + 1)
#define TOPIC_TREE_NUMBER_MASK ((UINT64_C(1) << TOPIC_TREE_NUMBER_BITS) - 1)

/* The first byte in the body of a TOPIC_TREE frame. */
enum topic_tree_message {
	TOPIC_TREE_JOIN = 1,
	TOPIC_TREE_LEAVE,
	TOPIC_TREE_JOINED,
	TOPIC_TREE_PROBE_REPLY,
	TOPIC_TREE_PROGRESS,
};

/* A block, an aggregate, a slice, a frame or a probe. The origin numbers them across both trees. */
struct topic_packet {
	uint64_t tag, word;
	struct topic_storage storage; /* empty for a probe */
	uint32_t len_bytes;
};

/* What all members of a subtree have reached. */
struct topic_progress {
	uint64_t packets; /* that have arrived in order */
	uint64_t acked;
};

struct topic_child {
	struct topic_peer *peer;
	uint8_t data_worker;
	uint64_t sent;                  /* packets of its forwarder */
	struct topic_progress progress; /* only in the first tree */
};

/* One host's children in one tree, and the packets that some of them have not been sent. */
struct topic_forwarder {
	struct topic_child children[TOPIC_TREE_CHILDREN_MAX];
	unsigned int child_count;
	uint64_t first, next;
	struct topic_packet packets[TOPIC_TREE_PACKETS];
};

/* A member's position in the trees. */
struct topic_place {
	uint64_t zone;                 /* 0: the origin's */
	bool is_leaf;                  /* in both trees */
	uint16_t parents[TOPIC_TREES]; /* indexes, or TOPIC_TREE_ORIGIN */
};

/* What all members had received at some time. */
struct topic_sample {
	uint64_t ns, bytes;
};

struct topic_member {
	struct topic_reader *reader;
	enum { TOPIC_JOIN_DUE, TOPIC_JOIN_SENT, TOPIC_JOINED } state;
	uint64_t replied_ns[TOPIC_TREES]; /* in this round; 0: not yet */
	uint64_t rtt_ns;                  /* the shortest time that it has taken to reply */
	unsigned int blame;               /* for the edges that have failed in this round */
	bool has_backlog;                 /* in this round, its distance does not explain the delay of an edge to it */
	unsigned int slow_rounds;         /* in a row */
	struct topic_sample slow_since;   /* the first of those */
};

/* The origin asks all members, by a join or by a probe down each tree, and waits for their replies. */
struct topic_round {
	uint64_t start_ns;
	unsigned int awaited;   /* replies; 0: no round is running */
	unsigned int count;     /* of those that have ended */
	uint64_t quartile_ns;   /* the delay of the first quarter of the replies; 0: not known yet */
	uint64_t heard_ns;      /* of the last reply or progress */
	uint64_t verdict_ns;    /* when the members that are overdue are excluded; 0: none is */
	uint64_t packets;       /* that had been sent, its probes included */
	bool is_loaded;         /* it started behind enough data to show a slow link */
	bool is_window_limited; /* it started with half of a window in use */
};

enum topic_trees_state {
	TOPIC_TREES_JOINING,
	TOPIC_TREES_RUNNING,
	TOPIC_TREES_DRAINING, /* they are dissolved once all members have what was sent */
	TOPIC_TREES_BROKEN,   /* they are dissolved at the next poll */
};

/* source.c: the trial of short packets. */
struct topic_packet_sizing {
	enum { TOPIC_PACKETS_LONG, TOPIC_PACKETS_SHORT } state;
	unsigned int poor_samples;      /* in a row, that were slower than the other size */
	unsigned int trials;            /* since the last wait for retry_ns */
	struct topic_sample start;      /* of the current sample */
	uint64_t long_rate, short_rate; /* the last with each size, in bytes per millisecond */
	uint64_t retry_ns;
};

/* The origin's state. */
struct topic_trees {
	uint64_t id;
	enum topic_trees_state state;
	struct topic_reader
		source; /* the position in the queue; it is on no list, and has no peer. It blocks if all members do */
	struct topic_forwarder forwarders[TOPIC_TREES];
	uint64_t tree_bytes[TOPIC_TREES];
	uint64_t sent, arrived;                     /* packets */
	uint64_t bytes_before[TOPIC_TREE_PACKETS];  /* by packet number */
	uint64_t cursor_before[TOPIC_TREE_PACKETS]; /* likewise, of the source */
	uint32_t lent_blocks;                       /* its share of the core's */
	unsigned int throttled_hosts;
	struct topic_packet_sizing sizing;
	struct topic_sample loaded_since;
	struct topic_round round;
	unsigned int count;
	struct topic_place *places;
	struct topic_member members[];
};

/* A member's state. */
struct topic_relay {
	struct weft_hash_node by_id;
	uint64_t id;
	struct topic_stream *stream;
	struct topic_peer *origin, *parents[TOPIC_TREES]; /* a parent is NULL if it is unknown here */
	uint8_t parent_worker;                            /* in the first tree */
	uint8_t tree;                                     /* in which it has its children */
	uint8_t unreachable;                              /* a bit for each child */
	bool is_join_reply_due, is_probe_reply_due[TOPIC_TREES];
	uint64_t next;               /* the first packet that has not arrived */
	uint64_t after[TOPIC_TREES]; /* the last packet of each tree */
	struct topic_progress reported;
	size_t unreported_bytes;
	struct topic_forwarder forwarder;
	struct topic_packet early[TOPIC_TREE_PACKETS]; /* by number; word 0: it has not arrived */
};

/* ---- layout.c ---- */

/* Sets the parents. The places are sorted by zone, and at most a quarter of them are leaves. */
void weft__topic_tree_layout(struct topic_place *places, unsigned int count);

/* ---- forward.c ---- */

/* Copies data into the packet's storage. False without memory. */
bool weft__topic_packet_fill(struct topic_core *core, struct topic_packet *packet, struct iovec data);
/* Takes the packet's storage. The forwarder has room. */
void weft__topic_forwarder_push(struct topic_forwarder *forwarder, const struct topic_packet *packet);
void weft__topic_forwarder_send(struct topic_core *core, struct topic_stream *stream,
				struct topic_forwarder *forwarder);
void weft__topic_forwarder_clear(struct topic_forwarder *forwarder);
/* Notes a child's report. False: it is malformed. */
bool weft__topic_progress_receive(struct topic_forwarder *forwarder, const struct topic_peer *peer,
				  struct weft__decoder *in);
/* The minimum of own and the children's. */
struct topic_progress weft__topic_progress_combine(const struct topic_forwarder *forwarder, struct topic_progress own);

/* ---- rate.c ---- */

/* Before each poll sends anything. Extends the time for which the stream is heavy. */
void weft__topic_rate_measure(struct topic_core *core, struct topic_stream *stream);

/* ---- origin.c ---- */

/* Whether the reader's host is still the one that has joined, and its acknowledgements count. */
bool weft__topic_member_is_sound(const struct topic_reader *reader);
/* Keeps it out of the trees for at least min_ns, and for longer each time. */
void weft__topic_member_exclude(struct topic_core *core, struct topic_reader *reader, uint64_t min_ns);

/* ---- source.c ---- */

void weft__topic_source_send(struct topic_core *core, struct topic_trees *trees);
void weft__topic_source_probe(struct topic_core *core, struct topic_trees *trees);
/* All members have so many packets. */
void weft__topic_source_arrived(struct topic_core *core, struct topic_trees *trees, uint64_t packets);
bool weft__topic_source_progress(struct topic_core *core, struct topic_trees *trees, const struct topic_peer *peer,
				 struct weft__decoder *in);

/* ---- leaves.c ---- */

/* In each round that finds a blocking member slow. */
void weft__topic_leaves_add(struct topic_core *core, struct topic_trees *trees, const struct topic_member *member);
/* At the end of each round of probes. */
void weft__topic_leaves_review(struct topic_core *core, struct topic_trees *trees);
/* After a time without data, which must not count in a rate. */
void weft__topic_leaves_restart_samples(const struct topic_core *core, struct topic_trees *trees);

/* ---- rounds.c ---- */

void weft__topic_round_start(struct topic_core *core, struct topic_trees *trees);
void weft__topic_round_poll(struct topic_core *core, struct topic_trees *trees);
/* False: it is malformed. */
bool weft__topic_round_reply(struct topic_core *core, struct topic_trees *trees, struct topic_reader *reader,
			     enum topic_tree_message type, struct weft__decoder *in);

static inline bool topic_is_host(const struct topic_reader *reader)
{
	return reader->peer && reader->peer->zone == TOPIC_ZONE_HOSTS;
}

static inline uint64_t topic_trees_sent_bytes(const struct topic_trees *trees)
{
	return trees->tree_bytes[0] + trees->tree_bytes[1];
}

static inline uint64_t topic_trees_in_flight_bytes(const struct topic_trees *trees)
{
	return trees->arrived == trees->sent
		       ? 0
		       : topic_trees_sent_bytes(trees) - trees->bytes_before[trees->arrived % TOPIC_TREE_PACKETS];
}

static inline struct topic_sample topic_trees_sample(const struct topic_core *core, const struct topic_trees *trees)
{
	return (struct topic_sample){core->now_ns, topic_trees_sent_bytes(trees) - topic_trees_in_flight_bytes(trees)};
}

/* The first message that some member may lack. */
static inline uint64_t topic_trees_received(const struct topic_trees *trees)
{
	return trees->arrived == trees->sent ? trees->source.cursor
					     : trees->cursor_before[trees->arrived % TOPIC_TREE_PACKETS];
}

/* Whether it drops, and is outside the trees because they have measured it as slow. */
static inline bool topic_is_throttled(const struct topic_trees *trees, const struct topic_reader *reader)
{
	return !reader->is_blocking && reader->tree.is_supported && trees->round.start_ns < reader->tree.leaf_until_ns;
}

static inline struct weft__encoder topic_tree_frame(struct topic_core *core, const struct topic_stream *stream,
						    uint64_t trees_id, enum topic_tree_message type)
{
	struct weft__encoder out = topic_frame(core, TOPIC_TREE, stream->id, trees_id);

	weft__encode_uint(&out, type, 1);
	return out;
}

/* On the lane of acknowledgements, where no data is ahead of it. False: the stream is polled again when there is room. */
static inline bool topic_tree_send(struct topic_core *core, struct topic_stream *stream, struct topic_peer *peer,
				   uint8_t data_worker, const struct weft__encoder *frame)
{
	const struct topic_route route = {.peer = peer, .data_worker = data_worker};

	if (peer->transport->send(&route, frame->buffer, frame->len_bytes) == 0)
		return true;
	topic_wake_at(core, stream, core->now_ns + TOPIC_ACK_DELAY_NS);
	return false;
}

static inline bool topic_has_direct_link(struct topic_peer *peer, uint8_t data_worker)
{
	return peer && !topic_is_away(peer) && peer->transport->has_direct_link &&
	       peer->transport->has_direct_link(&(struct topic_route){.peer = peer, .data_worker = data_worker});
}

#endif
