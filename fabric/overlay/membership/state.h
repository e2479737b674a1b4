/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state that the parts of membership share. Timeouts count rounds, which are probe intervals in which this member ran
 * on time, so a member that gets no CPU times nobody out. docs/internals/membership.md explains the protocol.
 */
#ifndef WEFT_OVERLAY_MEMBERSHIP_STATE_H
#define WEFT_OVERLAY_MEMBERSHIP_STATE_H

#include "overlay/membership/directory.h"
#include "overlay/membership/topology.h"
#include "overlay/throttle.h"

#include <weft/clock.h>
#include <weft/errors.h>

#define OVERLAY_SECOND (1000 * OVERLAY_MS)
#define HEALTH_STEP 4         /* each step adds the normal length to a round */
#define SETTLED_RTT_SAMPLES 4 /* a link that has only just opened may merely seem far */
#define DIGEST_BITS 8         /* the top bits of an id select its range */
#define DIGEST_RANGES (1u << DIGEST_BITS)

enum weft__membership_message {
	MEMBERSHIP_PING = OVERLAY_TYPES_MEMBERSHIP,
	MEMBERSHIP_ACK,
	MEMBERSHIP_INDIRECT,
	MEMBERSHIP_RECORDS,
	MEMBERSHIP_RECORDS_ACK,
	MEMBERSHIP_DIGESTS,
	MEMBERSHIP_TOPOLOGY,
	MEMBERSHIP_QUERY,
	MEMBERSHIP_REFERRAL,
};

struct weft__member_entry {
	uint32_t incarnation;
	uint32_t profile : 16; /* its index in the directory; 0: not in the table */
	uint32_t state : 2;
	uint32_t reason : 3;
	uint32_t
		timer : 6; /* suspect: rounds until a death report is believed; dead or left: sweeps until it expires */
	uint32_t is_reported_dead : 1;
	uint32_t flaps : 2;
	uint32_t has_flapped : 1; /* since the last sweep */
	uint32_t is_damped : 1;
};

/* Why one end wants a link. Two members are neighbours while either has granted the other's request. */
enum weft__link_request {
	LINK_NONE,
	LINK_OPTIONAL, /* a random link, which may be refused */
	LINK_REQUIRED,
	LINK_RETIRING, /* kept until its replacements are up */
};

/* A live member that this one exchanges messages with. */
struct weft__member_peer {
	uint64_t id;
	uint32_t slot;

	enum weft__link_request request; /* of this member */
	enum weft__link_request granted; /* the peer's, if this member has accepted it */
	bool is_accepted;                /* the peer has accepted request */
	bool is_neighbour;
	bool is_confirmed; /* the peer has said that it is a neighbour too */
	bool has_link_state;
	uint64_t requested_ns;
	uint64_t sent_link_change;

	bool is_monitored; /* this member suspects it if it is silent */
	bool is_chosen;    /* by the current run of the topology's policy */
	bool is_awaited;   /* a ping is unanswered */
	bool has_answered;
	bool is_witnessed;          /* a helper has taken an indirect probe, so the fault is not this member's */
	unsigned int silent_rounds; /* without a frame from it */
	unsigned int failed_rounds; /* without an answer to indirect probes either */
	unsigned int suspect_rounds;
	unsigned int backoff; /* suspicions that it has refuted while it was silent */
	uint64_t awaited_ns, ping_ns, exchange_ns, rtt_ns;
	uint64_t min_rtt_ns;      /* free of handshakes and queueing; 0: unknown */
	unsigned int rtt_samples; /* up to SETTLED_RTT_SAMPLES */

	bool is_target; /* of gossip */
	bool is_behind; /* the last batch did not hold all pending records */
	struct weft__member_peer *next_target;
	struct weft__bitmap pending;
	uint64_t next_batch_ns; /* unless the last one is acknowledged earlier */
	uint64_t linger_ns;     /* after comparing digests it gets gossip until then, neighbour or not */
};

/* A seed, or a dead member whose entry has expired. */
struct weft__member_contact {
	uint64_t id;
	char name[WEFT_NAME_MAX + 1], addresses[PROFILE_TEXT_MAX + 1];
	bool is_seed, has_joined;
	unsigned int attempts;
	uint64_t retry_ns, retry_mean_ns;
};

/* The search for a nearer neighbour. */
struct weft__proximity {
	uint64_t candidate; /* the member that is being measured; 0: none */
	bool is_requested;  /* it is nearer, and has been asked for a link */
	unsigned int pings, rounds;
	unsigned int failures; /* candidates in a row that did not become neighbours */
};

struct weft__membership {
	struct weft__overlay_context *context;
	struct weft__membership_opts opts; /* without its strings */
	struct weft__directory *directory;

	struct weft__member_entry *entries; /* by slot */
	uint32_t entry_count, self;
	unsigned int counts[WEFT_OVERLAY_LEFT + 1]; /* by state */
	unsigned int hidden_count;
	struct weft__bitmap suspects;
	uint64_t digest; /* of the live members' records */
	uint32_t range_digests[DIGEST_RANGES];
	uint64_t changed_ns, sweep_ns;
	uint64_t healing_until_ns; /* death reports wait until then */
	unsigned int name_conflicts;
	uint64_t name_conflict_ns, rival_boot_id;
	/* After an absence, a successor may have its name. Until the first, it refutes nothing; until the second, no other process. */
	uint64_t stale_until_ns, yield_until_ns;
	struct weft__membership_stall last_stall;
	uint64_t resumed_ns; /* after its last stall */
	uint64_t joined_ns;  /* when it first learned of another member */
	bool is_established, is_full, is_unconfirmed;

	struct weft__member_peer **peers; /* sorted by id */
	unsigned int peer_count, peer_capacity, neighbour_count;
	struct weft__member_peer *targets;
	uint64_t sync_ns, differs_since_ns;
	struct weft__throttle joins; /* of gossip that has only new members to report */
	uint64_t urgent_until_ns;    /* after any other change */

	uint64_t interval_ns, round_ns; /* of a round; when the next is due */
	unsigned int health;            /* Lifeguard's local health: 0 is good */
	unsigned int late_rounds;
	uint64_t slow_peer;           /* the last one whose acknowledgement was slow */
	uint64_t refuter, refuted_ns; /* the last other member that has refuted a suspicion, and when */
	uint64_t overloaded_until_ns; /* health does not fully recover before */
	uint64_t connect_ns;          /* the longest recent first round trip, which includes the handshake */

	struct weft__topology topology;
	uint64_t hub;
	uint64_t switched_ns;
	uint64_t loading_until_ns;         /* a joiner picks no random neighbours while its table arrives */
	unsigned int attempts, unanswered; /* recent random link requests, and those that timed out */
	struct weft__proximity proximity;
	bool is_stale, is_graph_stale, is_settled;
	uint64_t update_ns, updated_ns; /* of neighbours and gossip: the next, and the last */

	struct weft__member_contact *contacts;
	unsigned int contact_count;
	struct weft__member_contact dialled; /* an address to use instead of the table's; id 0: none */
	unsigned int next_lost, next_named;
	uint64_t reconnect_ns, deaf_until_ns;

	bool is_leaving, has_left, is_superseded;
	unsigned int leave_rounds;
};

static inline uint64_t now_of(const struct weft__membership *m)
{
	return m->context->now_ns;
}

static inline unsigned int random_below(const struct weft__membership *m, unsigned int bound)
{
	return (unsigned int)weft_random_below(&m->context->random, bound);
}

/* NULL: not in the table. Adding a member may move all entries. */
static inline struct weft__member_entry *entry_at(const struct weft__membership *m, uint32_t slot)
{
	return slot < m->entry_count && m->entries[slot].profile ? &m->entries[slot] : NULL;
}

static inline struct weft__member_entry *entry_of(const struct weft__membership *m, uint64_t id)
{
	return entry_at(m, weft__directory_slot(m->directory, id));
}

static inline struct weft__profile *profile_of(const struct weft__membership *m, const struct weft__member_entry *entry)
{
	return m->directory->profiles[entry->profile];
}

static inline bool is_live(const struct weft__member_entry *entry)
{
	return entry && entry->profile && entry->state <= WEFT_OVERLAY_SUSPECT;
}

/* A damped member takes part in everything, but is not chosen for optional links, so that little is routed through it. */
static inline bool is_stable(const struct weft__member_entry *entry)
{
	return is_live(entry) && !entry->is_damped;
}

/* The tombstone of a member that left before this one knew it. It only rejects stale records, and users never see it. */
static inline bool is_hidden(const struct weft__member_entry *entry)
{
	return entry && entry->state == WEFT_OVERLAY_LEFT && entry->reason == WEFT_OVERLAY_JOINED;
}

static inline bool is_shown(const struct weft__member_entry *entry)
{
	return entry && !is_hidden(entry);
}

/* Includes this member, unless it is leaving. */
static inline unsigned int live_count(const struct weft__membership *m)
{
	return m->counts[WEFT_OVERLAY_ALIVE] + m->counts[WEFT_OVERLAY_SUSPECT];
}

static inline int send_message(struct weft__membership *m, uint64_t to, enum weft__membership_message type,
			       const struct weft__encoder *fields)
{
	return weft__overlay_emit(m->context, to, OVERLAY_CONTROL, type, fields, NULL, 0);
}

/* membership.c: asks for an update of the neighbours, if is_stale, and of gossip. */
void weft__membership_schedule(struct weft__membership *m, bool is_stale);

/* table.c */
struct weft__member_record weft__members_record(const struct weft__membership *m, uint32_t slot);
void weft__members_describe(const struct weft__membership *m, uint32_t slot, struct weft_overlay_member *out);
bool weft__members_add_self(struct weft__membership *m, const struct weft__member_record *record);
/* Merges another member's report. from, which may be NULL, sent it. */
void weft__members_merge(struct weft__membership *m, const struct weft__member_record *record,
			 struct weft__member_peer *from);
/* Answers a report about this member. True if it had to raise its incarnation. */
bool weft__members_refute(struct weft__membership *m, const struct weft__member_record *record);
/* Changes a live member's state on this member's own evidence. */
void weft__members_declare(struct weft__membership *m, uint32_t slot, enum weft_overlay_state state);
/* Suspects a live member, and counts it as dead unless it refutes that in time. */
void weft__members_report_dead(struct weft__membership *m, uint32_t slot);
void weft__members_round(struct weft__membership *m);
void weft__members_forget(struct weft__membership *m);

/* peers.c */
struct weft__member_peer *weft__peers_find(const struct weft__membership *m, uint64_t id);
/* Finds or adds the peer for another live member. NULL without memory. */
struct weft__member_peer *weft__peers_get(struct weft__membership *m, uint32_t slot);
void weft__peers_set_neighbour(struct weft__membership *m, struct weft__member_peer *peer, bool is_neighbour);
/* Its process is gone. */
void weft__peers_reset(struct weft__membership *m, struct weft__member_peer *peer);
/* Frees the peers that have no role left. */
void weft__member_peers_prune(struct weft__membership *m);

/* heartbeat.c */
void weft__heartbeat_ping(struct weft__membership *m, struct weft__member_peer *peer);
/* Pings a member that need not be in the table, and compares tables when it answers. */
void weft__heartbeat_join(struct weft__membership *m, uint64_t id);
bool weft__heartbeat_receive(struct weft__membership *m, struct weft__overlay_frame *frame);

/* detector.c */
void weft__detector_round(struct weft__membership *m, bool is_late);
void weft__detector_raise_health(struct weft__membership *m);
/* An acknowledgement has taken delay_ns longer than the peer's fastest. */
void weft__detector_note_delay(struct weft__membership *m, const struct weft__member_peer *peer, uint64_t delay_ns);
void weft__detector_refuted(struct weft__membership *m, uint64_t id);
bool weft__detector_receive(struct weft__membership *m, struct weft__overlay_frame *frame);

/* gossip.c */
void weft__gossip_add_target(struct weft__membership *m, struct weft__member_peer *peer);
void weft__gossip_choose_targets(struct weft__membership *m);
void weft__gossip_spread(struct weft__membership *m, uint32_t slot);
void weft__gossip_flush(struct weft__membership *m, struct weft__member_peer *peer);
/* Starts anti-entropy if it is urgent or due. digest is the peer's. */
void weft__gossip_compare(struct weft__membership *m, struct weft__member_peer *peer, uint64_t digest, bool is_urgent);
bool weft__gossip_receive_records(struct weft__membership *m, struct weft__overlay_frame *frame);
bool weft__gossip_receive_ack(struct weft__membership *m, struct weft__overlay_frame *frame);
bool weft__gossip_receive_digests(struct weft__membership *m, struct weft__overlay_frame *frame);

/* neighbours.c */
void weft__neighbours_update(struct weft__membership *m);
void weft__neighbours_round(struct weft__membership *m);
bool weft__neighbours_may_grant(const struct weft__membership *m, const struct weft__member_peer *peer,
				enum weft__link_request request);

void weft__neighbours_request(struct weft__membership *m, struct weft__member_peer *peer, enum weft__link_request kind);
/* NULL: there is none. */
struct weft__member_peer *weft__neighbours_candidate(struct weft__membership *m);

/* proximity.c */
void weft__proximity_round(struct weft__membership *m);
/* Keeps the request to a nearer member open, and drops the farthest link once that is accepted. */
void weft__proximity_choose(struct weft__membership *m);

/* switch.c */
uint64_t weft__switch_hub(const struct weft__membership *m, const struct weft__topology *topology);
void weft__switch_report_unreachable(struct weft__membership *m);
void weft__switch_send(struct weft__membership *m, uint64_t to);
bool weft__switch_receive(struct weft__membership *m, struct weft__overlay_frame *frame);

/* join.c */
void weft__join_round(struct weft__membership *m);
void weft__join_remember(struct weft__membership *m, const struct weft__profile *profile);
/* Makes links to the record's member use its address, until the next round or change of its entry. */
void weft__join_dial(struct weft__membership *m, const struct weft__member_record *record);
bool weft__join_receive_query(struct weft__membership *m, struct weft__overlay_frame *frame);
bool weft__join_receive_referral(struct weft__membership *m, struct weft__overlay_frame *frame);
void weft__leave_round(struct weft__membership *m);

#endif
