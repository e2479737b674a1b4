/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Raft (Ongaro, "Consensus: Bridging Theory and Practice", 2014) as a pure state machine: no clock, socket, thread or disk.
 * Events go in by weft__raft_step; what is to be done comes out of weft__raft_next. Whatever was stepped since the last
 * actions were taken shares their messages and writes: that is all the batching there is, and nothing waits for company.
 *
 * Actions may be carried out at once and in any overlap: what must wait for the disk is held back in here. Messages may be
 * lost, repeated and reordered.
 */
#ifndef WEFT_RAFT_RAFT_H
#define WEFT_RAFT_RAFT_H

#include "raft/entry.h"

#define RAFT_MESSAGE_MAX_BYTES (RAFT_ENTRY_MAX_BYTES + (128u << 10))

struct raft;
struct raft_log;

/* A value of RAFT_TROUBLE that is only reported to the leader. Unlike the others, it has no effect on who leads. */
#define RAFT_STARTING 0x80

#define RAFT_DEFAULT_ELECTION_MS 300u
#define RAFT_ELECTION_MAX_MS 60000u

struct raft_opts {
	uint64_t id;
	uint64_t group; /* in each message; those of other groups are refused */
	uint64_t seed;  /* another one at each start */
	uint64_t heartbeat_ns;
	uint64_t election_ns;      /* timeouts are drawn from one to two of these */
	uint64_t past_election_ns; /* weft__raft_longest_election_ns before the restart, or 0 */
	uint64_t quiet_ns;         /* between heartbeats of a group that has nothing to do; 0: it is never quiet */
	size_t batch_bytes;        /* of entries in a message, unless it has only one */
	size_t flight_bytes;       /* of entries, or of a snapshot, sent to one member and not acknowledged */
	size_t bulk_bytes;         /* of both, for all members together, beyond which timeouts are longer */
	size_t chunk_bytes;        /* of a snapshot in a message */
	size_t backlog_bytes;      /* of entries not committed, or not durable here, beyond which no more are taken */
	size_t retain_bytes;   /* of applied entries kept in memory for those that lag; who lags more gets a snapshot */
	size_t recovery_bytes; /* the same, while somebody gets a snapshot or catches up from one */
	/* Asked by a leader for each command that is forwarded to it: one with an error stays out of the log. May be NULL. */
	int (*check)(const void *command, size_t len_bytes, void *user);
	/* Lets a leader replace a command before it is appended. Gives the replacement, or NULL for none. May be NULL. */
	void *(*amend)(const void *command, size_t *len_bytes, void *user);
	void *user;
};

enum raft_event_type {
	RAFT_TICK, /* weft__raft_deadline has passed */
	/* data: private memory, aligned to 8. peer: who sent it, or 0. -WEFT_EPROTO, -WEFT_EVERSION; -WEFT_ECONFLICT: the leader
	 * lacks what is committed here, and this member must not go on; what opts.check says */
	RAFT_RECEIVE,
	/* data: a command. Appended, or forwarded to the leader; may be lost. -WEFT_EAGAIN (backlog, handing over),
	 * -WEFT_EUNREACHABLE (no leader is known), -WEFT_EMSGSIZE */
	RAFT_PROPOSE,
	RAFT_READ,    /* number: higher than the last. RAFT_READABLE follows, however many leaders it takes */
	RAFT_RENEW,   /* the same, but a quiet group stays quiet */
	RAFT_WRITTEN, /* number: the writes up to it are durable */
	/* Of the leader (else -WEFT_EPERM); -WEFT_EBUSY while another change or none of its own entries is committed. */
	RAFT_SET_MEMBER,    /* member: added, or changed. number: 0, or whom a new learner replaces. -WEFT_ENOSPC */
	RAFT_REMOVE_MEMBER, /* peer. -WEFT_ENOENT; both: -WEFT_EINVAL if no voter would be left */
	RAFT_ADD_LEARNERS,  /* member: `number` new non-voters, in one change. -WEFT_ENOSPC, -WEFT_EINVAL */
	RAFT_TRANSFER,      /* of the leader. peer, or 0 for the best. -WEFT_ENOENT: no such voter answers */
	RAFT_PEER_DOWN,     /* peer: its link broke. If it leads, nobody waits for a timeout */
	RAFT_PEER_UP,       /* peer: it can be sent to again; what was sent before may be lost */
	/* number: 0, or a byte that says why this member should not lead. The leader hears it, or hands over. */
	RAFT_TROUBLE,
	RAFT_SNAPSHOT_TAKEN, /* snapshot: one of our own state is durable. -WEFT_EEXIST: it is no newer than the last */
	RAFT_SNAPSHOT_STORED, /* number: so many bytes of the one that comes are stored; all: it is durable and sound */
	RAFT_SNAPSHOT_FAILED, /* the one that comes cannot be stored, and is gone */
};

/* What it points to is borrowed for the step. */
struct raft_event {
	enum raft_event_type type;
	uint64_t peer, number;
	const void *data;
	size_t len_bytes;
	const struct raft_member *member;
	const struct raft_snapshot *snapshot;
};

enum raft_action_type {
	RAFT_SEND,       /* to peer: head and data, as one message */
	RAFT_SEND_CHUNK, /* to peer, as bulk: head and len_bytes (maybe 0) of the member's snapshot from offset_bytes on */
	RAFT_WRITE,      /* write; RAFT_WRITTEN is to follow */
	RAFT_APPLY,      /* entries, of all types and of batch_bytes at most: they are committed */
	RAFT_READABLE,      /* reads up to number may be answered from what has been applied */
	RAFT_TAKE_SNAPSHOT, /* somebody needs a newer one than there is; said again now and then */
	RAFT_STORE_CHUNK, /* data of snapshot, in order; offset_bytes 0 begins anew, and ends one that is being taken */
	RAFT_INSTALL,     /* the snapshot that was stored is the state now */
	RAFT_DISCARD,     /* the one that was coming is not wanted any more */
	RAFT_CHANGED,     /* term, state, leader or membership have: before messages to a new member */
};

/* What it points to is borrowed until the next call that is not const. */
struct raft_action {
	enum raft_action_type type;
	bool overtakes; /* RAFT_SEND: it is only a header, and should not queue behind entries */
	uint64_t peer, number, offset_bytes;
	const void *head, *data;
	size_t head_bytes, len_bytes;
	const struct raft_snapshot *snapshot;
	struct raft_entries entries;
	struct raft_write write;
};

/* The numbers of docs/internals/raft.md; id, group and seed are left 0. */
void weft__raft_opts_init(struct raft_opts *opts);
/* With the member's snapshot, or NULL. Gives. -WEFT_ENOMEM, -WEFT_EINVAL. */
int weft__raft_open(const struct raft_opts *opts, const struct raft_snapshot *snapshot, struct raft **out);
void weft__raft_close(struct raft **raft);
/*
 * Before the start: a write of an earlier life, oldest first; entries that the snapshot covers are skipped (and still replace
 * what is behind them), snapshot_index and drops_log ignored. RAFT_APPLY may be taken between them, which bounds memory.
 * -WEFT_EPROTO (they do not fit together), -WEFT_ENOMEM.
 */
int weft__raft_restore(struct raft *raft, const struct raft_write *write);
/*
 * founders: NULL, but for the one member that begins a group: they become its first entry. The others start with nothing,
 * vote for whoever asks, and learn the membership from a leader. -WEFT_ENOMEM, -WEFT_EINVAL.
 */
int weft__raft_start(struct raft *raft, const struct raft_membership *founders, uint64_t now_ns);

/* 0, or what the event's type says, or -WEFT_ENOMEM; sets no sentence. May be called between any two actions. */
int weft__raft_step(struct raft *raft, const struct raft_event *event, uint64_t now_ns);
/* false: nothing more is to be done. Messages and writes come before RAFT_APPLY, so one may stop early and go on later. */
bool weft__raft_next(struct raft *raft, struct raft_action *action);
/* Straight after RAFT_APPLY: its last entries, but not all, have not been applied. They come again. */
void weft__raft_put_back(struct raft *raft, uint32_t count);
/*
 * While a RAFT_APPLY takes long, whose entries stay borrowed: the next RAFT_SEND of a round that tells the others that this member
 * lives. It is only a head, and may overtake other messages. *cursor begins at 0; false: that was all.
 */
bool weft__raft_next_pulse(struct raft *raft, unsigned int *cursor, struct raft_action *action);
/* When it wants RAFT_TICK; cheap. Taking actions can change it too. */
uint64_t weft__raft_deadline(const struct raft *raft);
/* Who a message says it is from; 0: it is too short. */
uint64_t weft__raft_message_sender(const void *data, size_t len_bytes);

enum raft_state { RAFT_FOLLOWER, RAFT_PRE_CANDIDATE, RAFT_CANDIDATE, RAFT_LEADER };

struct raft_status {
	enum raft_state state;
	uint64_t term;
	uint64_t leader;              /* 0: none has been heard for an election timeout, by a learner too */
	uint64_t leader_commit_index; /* as last heard; beyond commit_index in one that lags */
	uint64_t last_index, durable_index, commit_index, applied_index, snapshot_index;
	bool quiet, transferring, sending_snapshot;
	bool snapshot_is_logged; /* before that, a restart goes back to the one before */
	bool may_change;         /* it leads, and a change of membership would be taken */
};

/* What a leader knows of a member, itself included. */
struct raft_progress {
	uint64_t match_index;
	uint64_t heard_ns; /* its last answer; before the first, when this one came to lead or the member was added */
	uint64_t read_ns;  /* when this leader last confirmed a read of it, or 0 */
	uint64_t snapshot_sent_bytes;
	bool answers;   /* it has answered of late */
	bool caught_up; /* it has all that there was an election timeout ago (section 4.2.1) */
	bool stalled;   /* it takes no entries until its disk has, or its snapshot gets no further than it has been */
	bool in_snapshot;
	uint8_t trouble;
	bool is_starting;
};

void weft__raft_status(const struct raft *raft, struct raft_status *out);
/* false: this one does not lead, or that is no member. */
bool weft__raft_progress(const struct raft *raft, uint64_t id, struct raft_progress *out);
/* The latest in the log, committed or not. Borrowed until the next step. */
const struct raft_membership *weft__raft_membership(const struct raft *raft);
/* The entries in memory, including recently applied ones (raft/log.h). Borrowed until close. */
const struct raft_log *weft__raft_entries(const struct raft *raft);
/* The shortest election timeout of this member and the voters, as of its last confirmed read. */
uint64_t weft__raft_shortest_election_ns(const struct raft *raft);
/* The longest that a running lease may be based on; at least this member's, and the default. */
uint64_t weft__raft_longest_election_ns(const struct raft *raft);
/* Of a leader: the latest renewal that neither its members' progress nor the longest timeout accounts for. */
uint64_t weft__raft_forgotten_renewal_ns(const struct raft *raft);
/* Drops the entries up to index from memory, so that members that lack them get a snapshot. False: not yet applied and durable. */
bool weft__raft_drop_entries(struct raft *raft, uint64_t index);
/* Index, term and membership for a snapshot of what has been applied. */
void weft__raft_applied(const struct raft *raft, struct raft_snapshot *out);

#endif
