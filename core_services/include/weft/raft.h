/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The group of members that agree, for those who run it: how it is, who leads, who belongs to it. In libweft-control.so.
 * The protocol is Raft (Ongaro 2014); docs/operate/cluster.md says what happens by itself.
 *
 * Each call turns the connection's worker until it is done or deadline_ns, on the real clock, has passed: so not inside a
 * callback. After -WEFT_ETIMEDOUT a change may still come about; asking again does no harm.
 */
#ifndef WEFT_RAFT_H
#define WEFT_RAFT_H

#include <weft/control.h>
#include <weft/member.h>
#include <weft/storage.h>

WEFT_BEGIN_DECLS

enum weft_raft_health {
	WEFT_RAFT_WELL,
	WEFT_RAFT_DISK_SLOW,
	WEFT_RAFT_DISK_FULL,
	WEFT_RAFT_DISK_FAILING,
	WEFT_RAFT_DRAINING,
	WEFT_RAFT_LAGGING,
	WEFT_RAFT_RESTORING, /* it is being sent a snapshot */
	WEFT_RAFT_SILENT,
	WEFT_RAFT_UNKNOWN,  /* only a leader knows, and none has answered */
	WEFT_RAFT_STARTING, /* it takes part in Raft, but another of its services is still catching up */
};

struct weft_raft_member {
	uint64_t id;
	char name[WEFT_NAME_MAX + 1];
	char address[256];
	enum weft_member_role role; /* what it is now: never WEFT_MEMBER_AUTO */
	unsigned int priority;
	bool durable; /* it has a disk */
	enum weft_raft_health health;
	uint64_t match_index; /* the last entry that it is known to have stored */
	uint64_t silent_ns;
	uint64_t snapshot_sent_bytes;
};

/* As the member sees it that the connection is to; `members` as its leader does. */
struct weft_raft_status {
	char cluster[WEFT_NAME_MAX + 1];
	uint64_t group; /* tells the cluster from another of its name; 0 while joining */
	char name[WEFT_NAME_MAX + 1];
	enum weft_member_phase phase;
	char hindrance[256];            /* why it does not serve, as far as it knows, or "" */
	char leader[WEFT_NAME_MAX + 1]; /* "": it hears none */
	uint64_t term, last_index, durable_index, commit_index, applied_index, snapshot_index;
	uint64_t revision;    /* of configuration and registry */
	uint64_t log_bytes;   /* written since the snapshot */
	uint64_t sync_ns;     /* what a durable write has taken of late */
	unsigned int pending; /* requests that wait for the group */
	uint64_t shed;        /* requests refused because too many did */
	uint64_t refused;     /* messages that were malformed, or of another cluster or version */
	bool quiet;           /* nothing is to be done, and heartbeats are rare */
	unsigned int member_count;
	struct weft_raft_member *members;
};

/* Needs no leader. Gives. -WEFT_ETIMEDOUT, -WEFT_ENOMEM, -WEFT_EPROTO. Thread: owner. */
WEFT_API int weft_raft_status(struct weft_control *control, uint64_t deadline_ns, struct weft_raft_status **out);
/* Takes it, and sets *status to NULL. Thread: any. */
WEFT_API void weft_raft_status_free(struct weft_raft_status **status);

/* Whether the connection's member serves, and all its services have caught up. Borrows a status that weft_raft_status gave.
 * Thread: any. */
WEFT_API bool weft_raft_status_is_ready(const struct weft_raft_status *status);

/* How the store and the disk of the connection's member are. Only the library makes one: fields may be added at its end. */
struct weft_raft_storage {
	size_t size;
	uint64_t used_bytes, quota_bytes; /* both 0: the member is too old to tell */
	bool quota_full;                  /* it is used up, or has refused a change that would still not fit */
	char disk_error[384];             /* why the member acknowledges no writes and what to do, or "" */
};

/* Of a status that weft_raft_status gave. Borrowed until that is freed. Thread: any. */
WEFT_API const struct weft_raft_storage *weft_raft_status_storage(const struct weft_raft_status *status);

/* The cluster's mirrors, which are not among a status's `members`. Only the library makes one: fields may be added at its end. */
struct weft_raft_mirrors {
	size_t size;
	bool is_mirror;                 /* the connection's member is one */
	char parent[WEFT_NAME_MAX + 1]; /* which feeds it, or "" */
	unsigned int total;             /* that the leader has heard in the last minute; 0 if no leader answered */
	unsigned int unwell;            /* of those */
	unsigned int count;             /* listed here: at most 512, and those that are not well are preferred */
	const struct weft_raft_member *members; /* sorted by name; match_index is the last entry applied */
	const char *const *parents;             /* of each */
};

/* Of a status that weft_raft_status gave. Borrowed until that is freed. Thread: any. */
WEFT_API const struct weft_raft_mirrors *weft_raft_status_mirrors(const struct weft_raft_status *status);
/* "well", "disk slow" and so on. Gives a static string. Thread: any. */
WEFT_API const char *weft_raft_health_name(enum weft_raft_health health);

/*
 * Makes the voter `name` lead, or with NULL the best other one. One of higher priority takes the lead back. Borrows.
 * -WEFT_ENOENT, -WEFT_EINVAL (it has no vote), -WEFT_ETIMEDOUT. Thread: owner.
 */
WEFT_API int weft_raft_transfer(struct weft_control *control, const char *name, uint64_t deadline_ns);
/*
 * Gives a member a role, whatever it asks for itself (WEFT_MEMBER_AUTO takes that back), and lets one in again that was
 * removed and still runs; a mirror moves into Raft. Others join by themselves. Not WEFT_MEMBER_MIRROR. Borrows.
 * -WEFT_EINVAL, -WEFT_ETIMEDOUT. Thread: owner.
 */
WEFT_API int weft_raft_add(struct weft_control *control, const char *name, enum weft_member_role role,
			   uint64_t deadline_ns);
/*
 * Removes a member; it stays out until weft_raft_add, or until it comes with an empty directory. Borrows. -WEFT_ENOENT,
 * -WEFT_ETIMEDOUT (also while the rest would have no majority). Thread: owner.
 */
WEFT_API int weft_raft_remove(struct weft_control *control, const char *name, uint64_t deadline_ns);
/*
 * Has the connection's member take a snapshot of all that it has applied, and drop the log before it. -WEFT_ETIMEDOUT, or what
 * its disk says. Thread: owner.
 */
WEFT_API int weft_raft_snapshot(struct weft_control *control, uint64_t deadline_ns);
/*
 * Writes a backup of the member's state at one revision to fd, for weft_storage_restore; changes go on meanwhile. Call
 * weft_control_sync first to include all that was acknowledged, and fsync(2) afterwards. timeout_ns limits each wait for the
 * member, not the whole. out may be NULL. Borrows fd, which must be blocking and may be a pipe. After an error, discard what was
 * written. -WEFT_ECANCELED (the member has restarted or cancelled it), -WEFT_EACCES, -WEFT_ESTALE (it has not joined),
 * -WEFT_EVERSION (it is too old), -WEFT_ETIMEDOUT, errors of write(2). Thread: owner.
 */
WEFT_API int weft_raft_backup(struct weft_control *control, int fd, uint64_t timeout_ns, struct weft_backup_info *out);

WEFT_END_DECLS

#endif
