/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Primary-backup replication of a named recording, as a state machine without I/O or a clock. The store holds the view, which
 * changes only by compare-and-swap. docs/internals/replay.md describes the protocol. Two invariants make it safe:
 *
 *   - The logs of all replicas that have entered an epoch are prefixes of one log, apart from their holes.
 *   - At least `quorum` members of the in-sync set have reached each committed offset.
 *
 * Several blocks can be uncommitted. If one were lost and the next intact, a new primary would take the lost messages for
 * duplicates. So a replica syncs an uncommitted block before it writes the next, and an election truncates the blocks after
 * damage unless they can have been committed.
 */
#ifndef WEFT_REPLAY_REPLICA_H
#define WEFT_REPLAY_REPLICA_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define REPLICAS_MAX 8
#define REPLICA_PIPELINE_MAX 4u /* uncommitted blocks of a primary, and unacknowledged ranges for each backup */
#ifndef REPLICA_HISTORY_MAX     /* the simulation lowers these two */
#define REPLICA_HISTORY_MAX 12
#define REPLICA_JUMP (UINT64_C(1) << 46) /* offsets that an unclean election skips, so that none is used twice */
#endif
#define REPLICA_HEARTBEAT_NS UINT64_C(150000000)
#define REPLICA_LAG_NS UINT64_C(700000000)      /* after which a backup leaves the in-sync set */
#define REPLICA_TIMEOUT_NS UINT64_C(1500000000) /* after which a silent replica counts as failed */

struct replica_identity {
	uint64_t id;                 /* of the log, in cursors; 0: it has none yet */
	uint64_t origin, changeover; /* the log begins with that recorder's legacy log, up to that offset; or zeros */
};

struct replica_view {
	struct replica_identity identity;
	uint64_t cluster; /* whose store has written it; a restore or recovery gives the store another id */
	uint64_t epoch;
	uint64_t primary, incarnation; /* during an election: the last primary, and 0 */
	uint64_t quorum, in_sync[REPLICAS_MAX];
	uint64_t base;         /* where the log continues after the last unclean election */
	uint64_t oldest_epoch; /* the history has all elections after it */
	struct replica_election {
		uint64_t epoch, start; /* the winner's log ended at start */
	} history[REPLICA_HISTORY_MAX];
};

/* What the store says. Lists of ids end with zeros. */
struct replica_config {
	uint64_t version; /* rises with any change in one cluster; 0: there is no recording */
	uint64_t cluster;
	uint64_t copies, recorders[REPLICAS_MAX];
	struct replica_view view;
};

/* What a replica keeps on disk. */
struct replica_log {
	struct replica_config config; /* the newest that it has acted on */
	uint64_t commit;              /* may be lower after a restart */
	uint64_t start, end;          /* the owner keeps these current; the log is durable up to end */
};

enum replica_fetch_kind { REPLICA_FETCH_TAIL, REPLICA_FETCH_HOLE, REPLICA_FETCH_KINDS };

struct replica_fetch {
	uint64_t source, serial; /* the source answers each serial number once; source 0: none is asked */
	uint64_t from, limit;
};

#define REPLICA_HAS_PRIMARY 1u /* in the flags of a status */
#define REPLICA_DISK_FAILING 2u
#define REPLICA_TAKES_REDIRECTS 4u /* the owner adds it */
#define REPLICA_RECOVERING 8u      /* a new primary, which will record a message again if all lack its block */
#define REPLICA_PIPELINING 16u     /* it can recover a log with several uncommitted blocks */
#define REPLICA_DAMAGED_TAIL 32u   /* a backup, whose end is no acknowledgement until it has asked for a torn block */
#define REPLICA_LARGE_BLOCKS 64u   /* a primary, which may be silent for longer while it copies and writes one */

/* Goes to all other replicas, and serves as heartbeat, acknowledgement, request and vote. */
struct replica_status {
	uint64_t recorder, incarnation, flags;
	uint64_t epoch; /* of the view that it follows, or 0 */
	uint64_t start, commit, end;
	uint64_t saved_epoch, saved_version;  /* of the config on its disk */
	uint64_t awaits_view;                 /* the cluster whose store has no valid view, or 0 */
	uint64_t repairs;                     /* how often it has got blocks that it may have said it lacks */
	uint64_t probe, probes[REPLICAS_MAX]; /* its own read probe, and those that a primary has seen */
	struct replica_fetch fetches[REPLICA_FETCH_KINDS];
};

/* Answers a fetch: the source lacks the offsets from `from` to `first`, and the blocks from there to `to` follow. */
struct replica_range {
	uint64_t source, epoch, kind;
	uint64_t from, first, to;
};

/* Those that return bool say whether they succeeded. Changes to the log are durable when they return. */
struct replica_ops {
	void (*broadcast)(void *user, const struct replica_status *status);
	/*
	 * Reads consecutive intact blocks below limit, and sets first and to. Both are limit if there are none. A range of the tail
	 * ends with its first uncommitted block, because its receiver syncs it once.
	 */
	bool (*read)(void *user, uint64_t recorder, struct replica_range *range, uint64_t limit);
	/* Sends the blocks that were just read. */
	void (*send)(void *user, uint64_t recorder, const struct replica_range *range);
	bool (*write)(void *user, const struct replica_range *range, const void *blocks);
	/* Truncates the log, or extends it with a hole. An empty log begins at start. */
	bool (*set_end)(void *user, uint64_t start, uint64_t end);
	bool (*save)(void *user, const struct replica_log *log);
	/* Replaces the view if the store still has the replica's config.version. It needs no answer. */
	void (*propose)(void *user, const struct replica_view *view);
};

enum replica_role {
	REPLICA_DETACHED, /* it has no view, or has yet to enter its epoch */
	REPLICA_BACKUP,
	REPLICA_PRIMARY,
	REPLICA_DIVERGED, /* final: it has committed records that the recording lacks, and must not delete them */
};

struct replica_peer {
	struct replica_status status; /* recorder 0: the slot is free */
	uint64_t heard_ns;            /* 0: it is not running */
	uint64_t goal, caught_up_ns;  /* where the primary's log ended when the peer last reached its goal */
	uint64_t answered[REPLICA_FETCH_KINDS];
	struct replica_span {
		uint64_t start, end;
	} sent[REPLICA_FETCH_KINDS]; /* covers the blocks that answers in this epoch have sent to it */
	struct replica_pipeline {
		uint64_t asked, next;                /* where its last fetch of the tail began, and what to send next */
		uint64_t ends[REPLICA_PIPELINE_MAX]; /* of the ranges that were sent last */
	} pipeline;
};

struct replica_hole {
	uint64_t start, end;
	unsigned int lacking; /* a bit for each peer that cannot fill it */
};

struct log_replica {
	/* The owner sets these. */
	const struct replica_ops *ops;
	void *user;
	uint64_t recorder, incarnation; /* the second is random for each start, and not 0 */
	struct replica_log log;
	uint64_t checkpoint; /* the offset of the last block that lists the publishers' progress */
	bool is_disk_failing;

	enum replica_role role;
	struct replica_config config;
	struct replica_view proposal; /* epoch 0: none. It may take effect until config.version changes */
	struct replica_peer peers[REPLICAS_MAX];
	struct replica_status status, sent;
	struct replica_hole *holes;
	size_t hole_count;
	bool is_recovering;     /* a primary, until weft__replication_end_recovery succeeds */
	uint64_t tracked_epoch; /* in which the peers' spans cover all that was sent: no restart, and no peer removed */
	uint64_t inherited_end; /* of a primary's log when it took over */
	uint64_t forwarded_end; /* of the last block that a primary sent before it was durable here */
	uint64_t lacked_end;    /* of the holes that it could not fill because its log ended before them */
	uint64_t read_end;      /* the primary's commit offset after the last probe; UINT64_MAX: not known yet */
	uint64_t now_ns, epoch_ns, primary_heard_ns, heartbeat_ns, propose_ns, disk_retry_ns;
	uint64_t large_until_ns; /* when REPLICA_LARGE_BLOCKS ends */
	uint64_t fetched_ns[REPLICA_FETCH_KINDS];
	uint64_t backoff, backoff_ns; /* doublings of the primary's timeout, and when the last was needed */
};

#define REPLICA_FOR_EACH_PEER(peer, of) \
	for (__typeof__ (&(of)->peers[0])(peer) = (of)->peers; (peer) < (of)->peers + REPLICAS_MAX; (peer)++)

/* Each step of the owner begins with set_time, continues with its inputs, and ends with poll. */
void weft__replication_set_time(struct log_replica *replica, uint64_t now_ns);
void weft__replication_configure(struct log_replica *replica, const struct replica_config *config);
void weft__replication_receive_status(struct log_replica *replica, const struct replica_status *status);
void weft__replication_receive_range(struct log_replica *replica, const struct replica_range *range,
				     const void *blocks);
/*
 * A primary calls it before it syncs a block that ends at `end`, so that the backups sync at the same time. send returns whether
 * it has sent that block. If the sync fails, the primary appends nothing more in this epoch.
 */
void weft__replication_forward(struct log_replica *replica, uint64_t end,
			       bool (*send)(void *user, uint64_t recorder, const struct replica_range *range,
					    const void *block),
			       const void *block);
/* A primary calls it before it writes a block of that size, during which it sends no heartbeats. */
void weft__replication_announce_write(struct log_replica *replica, uint64_t len_bytes);
/* Whether a primary may append a block although earlier ones are uncommitted. */
bool weft__replication_may_pipeline(const struct log_replica *replica);
/* That process has ended, so nobody needs to wait for its timeout. */
void weft__replication_peer_exited(struct log_replica *replica, uint64_t incarnation);
void weft__replication_poll(struct log_replica *replica);
void weft__replication_fini(struct log_replica *replica);

/* That part of the log cannot be read. Returns whether a running replica may still supply some of it. */
bool weft__replication_add_hole(struct log_replica *replica, uint64_t start, uint64_t end);
bool weft__replication_is_repairing(const struct log_replica *replica);
/*
 * A new primary takes messages once this has returned true. Until then a hole after the checkpoint may still be filled, from
 * another replica or by a block in flight, so it could record messages twice.
 */
bool weft__replication_end_recovery(struct log_replica *replica);
/* Call it after a linearizable read of the config. Once is_current, all earlier commits lie below log.commit. */
void weft__replication_probe(struct log_replica *replica);
bool weft__replication_is_current(const struct log_replica *replica);
bool weft__replication_has_primary(const struct log_replica *replica);
/* How many replicas are running, with this one. */
unsigned int weft__replication_running(const struct log_replica *replica);

/* Between the files of the state machine. */
struct replica_peer *weft__replication_peer(struct log_replica *replica, uint64_t recorder);
void weft__replication_create_view(struct log_replica *replica);
void weft__replication_begin_election(struct log_replica *replica);
void weft__replication_elect(struct log_replica *replica);
void weft__replication_lead(struct log_replica *replica);
void weft__replication_transfer(struct log_replica *replica);
/* Whether blocks of that part may still be in flight from here, or have reached a peer after it said that it lacks them. */
bool weft__replication_may_have_sent(const struct log_replica *replica, uint64_t start, uint64_t end);
/* Whether a primary must not send the block at that offset, which follows a hole, since an election may still truncate it. */
bool weft__replication_may_truncate(struct log_replica *replica, uint64_t offset);
bool weft__replication_has_damaged_tail(struct log_replica *replica);
bool weft__replication_note_write(struct log_replica *replica, bool has_succeeded);

/* The view of a store that was restored may be out of date, so it counts as none. */
static inline bool replica_has_view(const struct replica_config *config)
{
	return config->view.identity.id && config->view.cluster == config->cluster;
}

static inline bool replica_is_newer(const struct replica_config *config, const struct replica_config *saved)
{
	return config->version && (config->cluster != saved->cluster || config->version > saved->version);
}

static inline bool replica_leads(const struct log_replica *replica)
{
	return replica->role == REPLICA_PRIMARY;
}

/* Whether the owner may acknowledge all that it has appended, and append more. */
static inline bool replica_may_append(const struct log_replica *replica)
{
	return replica->role == REPLICA_PRIMARY && replica->log.commit == replica->log.end &&
	       replica->forwarded_end <= replica->log.end;
}

static inline bool replica_is_listed(const uint64_t ids[REPLICAS_MAX], uint64_t recorder)
{
	for (size_t i = 0; i < REPLICAS_MAX && ids[i]; i++)
		if (ids[i] == recorder)
			return true;
	return false;
}

static inline bool replica_is_running(const struct log_replica *replica, const struct replica_peer *peer)
{
	return peer->heard_ns && replica->now_ns < peer->heard_ns + REPLICA_TIMEOUT_NS;
}

static inline bool replica_shares_epoch(const struct log_replica *replica, const struct replica_peer *peer)
{
	return peer->status.epoch == replica->config.view.epoch;
}

#endif
