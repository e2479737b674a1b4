/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The inside of a member. A step changes state and notes what is owed; messages and writes are made from the state when they
 * are asked for (the functions named ..._next_...), so what has become needless meanwhile is never made. Numbers of sections
 * are the dissertation's.
 */
#ifndef WEFT_RAFT_CORE_H
#define WEFT_RAFT_CORE_H

#include "raft/log.h"
#include "raft/message.h"
#include "raft/raft.h"

#include <sys/param.h>
#include <weft/assert.h>
#include <weft/errors.h>
#include <weft/random.h>

#define RAFT_NEVER UINT64_MAX
#define RAFT_MS UINT64_C(1000000)
#define RAFT_MARKS 256
#define RAFT_OUTBOX 32
#define RAFT_BULK_TIMEOUTS 4 /* that both sides wait longer for each other under RAFT_FLAG_BULK */
#define RAFT_SNAPSHOT_FLIGHT_BYTES (4u << 20)

enum raft_mode {
	RAFT_MODE_PROBE,    /* where its log agrees with ours is being found out, by appends without entries */
	RAFT_MODE_PIPELINE, /* entries are sent as they come */
	RAFT_MODE_SNAPSHOT, /* it needs entries that are gone */
};

/* A snapshot on its way to a peer. */
struct raft_sending {
	uint64_t index, sent_bytes, stored_bytes;
	uint64_t resume_ns;    /* after a failure */
	uint64_t waited_beats; /* since it last stored some of what it has been sent */
	uint64_t goal_bytes;   /* more than any earlier try has stored; 0 in the first */
	uint64_t backoff_ns;
	bool ask, rewound; /* since the last heartbeat */
};

/* A member as this one sees it, in this state and term. */
struct raft_peer {
	uint64_t id;
	bool voter;
	uint8_t priority;
	bool ask; /* it is owed a heartbeat by a leader, a request by a candidate, a wake-up by a follower */
	bool granted;
	bool owes_pulse; /* its heartbeat may be queued behind entries */

	enum raft_mode mode;
	uint64_t next_index;
	uint64_t held_index;    /* in its memory: what is behind it is in flight */
	uint64_t match_index;   /* on its disk */
	uint64_t told_index;    /* it has been told that this is committed */
	uint64_t awaited_index; /* up to here it is told so at once */
	size_t unasked_bytes;   /* sent since it was last asked to answer */
	uint64_t rewound_index; /* where the last rejection has set next_index */
	uint64_t rewound_beat;  /* and when, in heartbeats */
	bool full;
	bool recovering; /* from needing a snapshot until it has caught up: the log is kept for it */
	struct raft_sending sending;

	bool heard;
	uint8_t trouble;
	bool is_starting;
	uint64_t heard_ns;
	uint64_t missed_beats, fit_beats; /* in a row */

	uint64_t round;               /* the last that it has echoed */
	uint64_t read_id, read_round; /* of its read that waits; read_round 0: none does */
	uint64_t read_ns;             /* when the last one was confirmed */
	uint32_t election_ms;         /* its timeout, from its reads; 0: unknown */
};

/* When that write is durable, the log is up to there. */
struct raft_mark {
	uint64_t number, index;
};

struct raft_disk {
	uint64_t issued, written; /* numbers of writes */
	uint64_t vote_write;      /* the first with the term and vote as they are */
	uint64_t snapshot_write;  /* the one that names the snapshot */
	uint64_t issued_index, durable_index;
	bool owes_snapshot, drops_log;
	unsigned int first_mark, mark_count;
	struct raft_mark marks[RAFT_MARKS];
};

/* The timers of one that does not lead, in the order in which they expire when a leader falls silent. */
struct raft_election {
	uint64_t alarm_ns;  /* it wakes the voters; a candidate asks them again */
	uint64_t forget_ns; /* it has no leader any more, and grants pre-votes */
	uint64_t campaign_ns;
	uint64_t leaderless_terms;
	bool yields, has_yielded;
};

/* Of one term. */
struct raft_following {
	uint64_t agreed_index; /* up to here the log is known to be the leader's */
	uint64_t acked_index, round;
	uint64_t rejected_index, rejected_term; /* index not 0: a rejection is owed */
	bool owes_reply, owes_vote;
	bool bulk; /* the last append had RAFT_FLAG_BULK */
};

/* Of one term. Its timeouts are counted in heartbeats, so that time in which the leader did not run does not count. */
struct raft_leading {
	uint64_t first_index; /* of its own term */
	uint64_t beats, idle_beats;
	uint64_t beat_ns, quiet_beat_ns;
	uint64_t notice_ns;                   /* when those hear of a commit whom no append has told */
	uint64_t round;                       /* rises with each read */
	uint64_t widen_ns;                    /* when all voters are asked to echo it */
	uint64_t goal_index, next_goal_index; /* who has the first has caught up */
	uint64_t transferee, transfer_end_beat, next_handover_beat;
	bool owes_timeout_now;
	bool bulk; /* its appends have RAFT_FLAG_BULK */
	uint64_t next_snapshot_beat;
	uint64_t longest_used_ns; /* when a lease may last have been based on reads.longest_ms */
	uint64_t forgotten_ns;    /* see weft__raft_forgotten_renewal_ns */
};

/* One batch of this member's reads is under way at a time; those that come meanwhile are the next. */
struct raft_reads {
	enum { RAFT_READS_IDLE, RAFT_READS_DUE, RAFT_READS_ASKED, RAFT_READS_CONFIRMED } phase;
	uint64_t wanted, number; /* the last that came, and the last of the batch */
	uint64_t id, round, index;
	uint64_t retry_ns;
	bool is_quiet;        /* only a renewal waits */
	uint32_t election_ms; /* the voters' shortest timeout, as of the last confirmed read; 0: unknown */
	uint32_t longest_ms;  /* the longest that a running lease may be based on, as the leader tells */
};

/* A snapshot that comes; snapshot.index 0: none does. */
struct raft_receiving {
	uint64_t received_bytes, issued_bytes, stored_bytes;
	struct raft_log chunks;
	uint64_t taken_index;
	bool owes_discard;
	struct raft_snapshot snapshot;
};

struct raft {
	struct raft_opts opts;
	struct weft_random random;
	uint64_t now_ns;
	uint64_t timeout_beats; /* election_ns, in heartbeats */
	bool started, changed, quiet;
	uint8_t trouble;
	bool is_starting;

	enum raft_state state;
	uint64_t term, voted_for, leader;
	uint64_t commit_index, applied_index, applied_term, leader_commit_index;
	struct raft_log log;
	struct raft_log proposals; /* to be forwarded */
	uint64_t forwarded_index;
	struct raft_election election;
	struct raft_following following;
	struct raft_leading leading;
	struct raft_reads reads;
	struct raft_disk disk;

	uint64_t membership_index;
	bool was_voter; /* in the membership before the latest */
	unsigned int peer_count, voter_count;
	unsigned int cursor;                      /* the peers before it are owed nothing */
	struct raft_peer *self;                   /* NULL: it is no member */
	struct raft_peer peers[RAFT_MEMBERS_MAX]; /* voters first */

	unsigned int first_posted, posted_count;
	struct raft_head outbox[RAFT_OUTBOX];
	struct {
		struct raft_head head;
		char membership[RAFT_MEMBERSHIP_MAX_BYTES];
	} out; /* what the last action points to */

	struct raft_receiving receiving;
	struct raft_snapshot snapshot;
	struct raft_membership membership, applied_membership;
};

static inline unsigned int weft__raft_quorum(const struct raft *raft)
{
	return raft->voter_count / 2 + 1;
}

static inline bool weft__raft_is_voter(const struct raft *raft)
{
	return raft->self && raft->self->voter;
}

static inline bool weft__raft_vote_is_durable(const struct raft *raft)
{
	return raft->disk.written >= raft->disk.vote_write;
}

/* Until then a leader does not know how much is committed. */
static inline bool weft__raft_is_established(const struct raft *raft)
{
	return raft->commit_index >= raft->leading.first_index;
}

static inline uint64_t weft__raft_bulk_beats(const struct raft *raft)
{
	return raft->leading.bulk ? RAFT_BULK_TIMEOUTS * raft->timeout_beats : 0;
}

static inline bool weft__raft_answers(const struct raft *raft, const struct raft_peer *peer)
{
	return peer == raft->self ||
	       (peer->heard && peer->missed_beats <= raft->timeout_beats + weft__raft_bulk_beats(raft));
}

/* next.c. Both return a head to be filled in: of the action, and of a message that waits its turn and may be lost. */
struct raft_head *weft__raft_send(struct raft *raft, struct raft_action *action, uint8_t type, uint64_t to);
struct raft_head *weft__raft_post(struct raft *raft, uint8_t type, uint64_t to);

/* invariants.c */
void weft__raft_check_invariants(const struct raft *raft);

/* disk.c: all that changes what must be remembered */
void weft__raft_set_vote(struct raft *raft, uint64_t term, uint64_t voted_for);
int weft__raft_append(struct raft *raft, const struct raft_entry *head, const void *payload);
void weft__raft_truncate(struct raft *raft, uint64_t last_index);
void weft__raft_set_snapshot(struct raft *raft, const struct raft_snapshot *snapshot);
void weft__raft_drop_log(struct raft *raft);
bool weft__raft_disk_is_behind(const struct raft *raft);
bool weft__raft_next_write(struct raft *raft, struct raft_action *action);
int weft__raft_on_written(struct raft *raft, uint64_t number);

/* members.c. A new membership moves the peers. */
struct raft_peer *weft__raft_peer(const struct raft *raft, uint64_t id);
void weft__raft_reset_peers(struct raft *raft);
void weft__raft_adopt_membership(struct raft *raft, uint64_t index);
void weft__raft_recall_membership(struct raft *raft);
int weft__raft_append_membership(struct raft *raft, const struct raft_membership *membership);
bool weft__raft_may_change(const struct raft *raft);
int weft__raft_change(struct raft *raft, uint64_t id, const struct raft_member *member);
int weft__raft_add_learners(struct raft *raft, const struct raft_member *members, uint64_t count);

/* election.c */
void weft__raft_become_follower(struct raft *raft, uint64_t term);
bool weft__raft_may_campaign(const struct raft *raft);
void weft__raft_pre_campaign(struct raft *raft);
void weft__raft_campaign(struct raft *raft);
void weft__raft_count_votes(struct raft *raft);
void weft__raft_on_pre_vote(struct raft *raft, const struct raft_head *head);
void weft__raft_on_vote(struct raft *raft, const struct raft_head *head);
void weft__raft_on_grant(struct raft *raft, const struct raft_head *head);
bool weft__raft_next_request(struct raft *raft, struct raft_peer *peer, struct raft_action *action);
bool weft__raft_next_vote(struct raft *raft, struct raft_action *action);

/* timeout.c */
void weft__raft_restart_timeout(struct raft *raft);
void weft__raft_ask_voters(struct raft *raft);
void weft__raft_hear_leader(struct raft *raft, const struct raft_head *head);
void weft__raft_leader_is_down(struct raft *raft);
void weft__raft_wake(struct raft *raft);
void weft__raft_on_wake(struct raft *raft, uint64_t from);
uint64_t weft__raft_election_deadline(const struct raft *raft);
void weft__raft_election_tick(struct raft *raft);

/* follower.c */
bool weft__raft_agree(struct raft *raft, uint64_t index, uint64_t term);
void weft__raft_learn_commit(struct raft *raft, uint64_t commit_index);
/* Whether a leader has another entry where one is committed here: only if a disk has lost what it had promised. */
bool weft__raft_contradicts(const struct raft *raft, const struct raft_message *message);
int weft__raft_on_append(struct raft *raft, const struct raft_message *message);
bool weft__raft_next_reply(struct raft *raft, struct raft_action *action);

/* leader.c */
void weft__raft_become_leader(struct raft *raft);
void weft__raft_advance_commit(struct raft *raft);
/* Before entries are sent: if they are many, all are owed a pulse that says so. */
void weft__raft_announce_bulk(struct raft *raft);
void weft__raft_leader_tick(struct raft *raft);

/* replicate.c */
void weft__raft_probe(struct raft_peer *peer);
uint64_t weft__raft_commit_for(const struct raft *raft, const struct raft_peer *peer);
int weft__raft_on_append_reply(struct raft *raft, struct raft_peer *peer, const struct raft_head *head);
bool weft__raft_next_append(struct raft *raft, struct raft_peer *peer, struct raft_action *action);

/* transfer.c */
bool weft__raft_is_fit(const struct raft *raft, const struct raft_peer *peer);
int weft__raft_transfer(struct raft *raft, uint64_t id);
void weft__raft_consider_handover(struct raft *raft);
bool weft__raft_next_timeout_now(struct raft *raft, struct raft_peer *peer, struct raft_action *action);

/* propose.c */
int weft__raft_propose(struct raft *raft, const void *data, size_t len_bytes);
int weft__raft_on_propose(struct raft *raft, struct raft_peer *peer, const struct raft_entries *entries);
bool weft__raft_next_forward(struct raft *raft, struct raft_action *action);

/* read.c */
void weft__raft_retry_reads(struct raft *raft);
void weft__raft_widen_round(struct raft *raft);
void weft__raft_want_read(struct raft *raft, uint64_t number, bool is_renewal);
void weft__raft_on_read(struct raft *raft, struct raft_peer *peer, const struct raft_head *head);
void weft__raft_on_read_reply(struct raft *raft, const struct raft_head *head);
bool weft__raft_next_read(struct raft *raft, struct raft_action *action);
bool weft__raft_next_read_reply(struct raft *raft, struct raft_peer *peer, struct raft_action *action);
bool weft__raft_next_readable(struct raft *raft, struct raft_action *action);

/* snapshot_send.c */
int weft__raft_on_snapshot_taken(struct raft *raft, const struct raft_snapshot *snapshot);
bool weft__raft_is_recovering(const struct raft *raft, const struct raft_peer *peer);
bool weft__raft_snapshot_reaches_log(const struct raft *raft);
int weft__raft_on_chunk_reply(struct raft *raft, struct raft_peer *peer, const struct raft_head *head);
bool weft__raft_next_chunk(struct raft *raft, struct raft_peer *peer, struct raft_action *action);

/* snapshot_receive.c */
void weft__raft_discard_snapshot(struct raft *raft);
int weft__raft_on_chunk(struct raft *raft, const struct raft_message *message);
void weft__raft_on_snapshot_stored(struct raft *raft, uint64_t stored_bytes);
void weft__raft_on_snapshot_failed(struct raft *raft);
bool weft__raft_next_store(struct raft *raft, struct raft_action *action);

/* apply.c */
bool weft__raft_next_install(struct raft *raft, struct raft_action *action);
bool weft__raft_next_apply(struct raft *raft, struct raft_action *action);

#endif
