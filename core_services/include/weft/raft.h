/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Administration of the Raft group: its status, its leader and its members. In libweft-control.so. The protocol is Raft
 * (Ongaro 2014); docs/operate/cluster.md says what happens by itself.
 *
 * Each call polls the connection's worker until it is done or deadline_ns, on the real clock, has passed, so do not
 * make one inside a callback. After -WEFT_ETIMEDOUT a change may still take effect, and repeating the call does no
 * harm.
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
	WEFT_RAFT_STARTING, /* the member takes part in Raft, but another of its services is still catching up */
};

struct weft_raft_member {
	uint64_t id;
	char name[WEFT_NAME_MAX + 1];
	char address[256];
	enum weft_member_role role; /* the current role; never WEFT_MEMBER_AUTO */
	unsigned int priority;
	bool durable; /* it has a disk */
	enum weft_raft_health health;
	uint64_t match_index; /* the last entry that it is known to have stored */
	uint64_t silent_ns;
	uint64_t snapshot_sent_bytes;
};

/* The status as the connection's member sees it. `members` is its leader's view. */
struct weft_raft_status {
	char cluster[WEFT_NAME_MAX + 1];
	uint64_t group; /* distinguishes the cluster from others of its name; 0 while joining */
	char name[WEFT_NAME_MAX + 1];
	enum weft_member_phase phase;
	char hindrance[256];            /* why the member is not serving, as far as it knows, or "" */
	char leader[WEFT_NAME_MAX + 1]; /* "" if the member has no leader */
	uint64_t term, last_index, durable_index, commit_index, applied_index, snapshot_index;
	uint64_t revision;    /* of configuration and registry */
	uint64_t log_bytes;   /* written since the snapshot */
	uint64_t sync_ns;     /* the recent duration of a durable write */
	unsigned int pending; /* requests that wait for the group */
	uint64_t shed;        /* requests refused because too many were waiting */
	uint64_t refused;     /* messages that were malformed, or of another cluster or version */
	bool quiet;           /* the group is idle, and heartbeats are rare */
	unsigned int member_count;
	struct weft_raft_member *members;
};

/* Gets the cluster's status. Needs no leader. The caller owns the result. Errors: -WEFT_ETIMEDOUT, -WEFT_ENOMEM,
 * -WEFT_EPROTO. Thread: owner. */
WEFT_API int weft_raft_status(struct weft_control *control, uint64_t deadline_ns, struct weft_raft_status **out);
/* Frees a status, and sets *status to NULL. Thread: any. */
WEFT_API void weft_raft_status_free(struct weft_raft_status **status);

/* Returns whether the connection's member serves, and all its services have caught up. Borrows a status that
 * weft_raft_status gave. Thread: any. */
WEFT_API bool weft_raft_status_is_ready(const struct weft_raft_status *status);

/* The state of the store and the disk of the connection's member. Only the library creates this struct, so fields
 * may be added at its end. */
struct weft_raft_storage {
	size_t size;
	uint64_t used_bytes, quota_bytes; /* both 0 if the member is too old to report them */
	bool quota_full;                  /* the quota is used up, or a change was refused that would still not fit */
	char disk_error[384];             /* why the member acknowledges no writes and what to do, or "" */
};

/* Returns the storage part of a status that weft_raft_status gave. The result is borrowed until that is freed.
 * Thread: any. */
WEFT_API const struct weft_raft_storage *weft_raft_status_storage(const struct weft_raft_status *status);

/* The cluster's mirrors, which are not among a status's `members`. Only the library creates this struct, so fields
 * may be added at its end. */
struct weft_raft_mirrors {
	size_t size;
	bool is_mirror;                 /* the connection's member is one */
	char parent[WEFT_NAME_MAX + 1]; /* the member that feeds it, or "" */
	/* mirrors that the leader has heard in the last minute; 0 if no leader answered */
	unsigned int total;
	unsigned int unwell;                    /* how many of those are unhealthy */
	unsigned int count;                     /* how many are listed here: at most 512, preferring unhealthy ones */
	const struct weft_raft_member *members; /* sorted by name; match_index is the last entry applied */
	const char *const *parents;             /* the parent of each */
};

/* Returns the mirrors of a status that weft_raft_status gave. The result is borrowed until that is freed.
 * Thread: any. */
WEFT_API const struct weft_raft_mirrors *weft_raft_status_mirrors(const struct weft_raft_status *status);
/* Returns "well", "disk slow" and so on. The string is static. Thread: any. */
WEFT_API const char *weft_raft_health_name(enum weft_raft_health health);

/* Transfers leadership to the voter `name`, or with NULL to the best other voter. A voter of higher priority takes
 * it back. Borrows its arguments. Errors: -WEFT_ENOENT, -WEFT_EINVAL (it has no vote), -WEFT_ETIMEDOUT.
 * Thread: owner. */
WEFT_API int weft_raft_transfer(struct weft_control *control, const char *name, uint64_t deadline_ns);
/*
 * Assigns a role to a member, overriding the role that it asks for; WEFT_MEMBER_AUTO ends the override. It also
 * readmits a removed member that is still running, and moves a mirror into Raft. Other members join by themselves. role
 * must not be WEFT_MEMBER_MIRROR. Borrows its arguments. Errors: -WEFT_EINVAL, -WEFT_ETIMEDOUT. Thread: owner.
 */
WEFT_API int weft_raft_add(struct weft_control *control, const char *name, enum weft_member_role role,
			   uint64_t deadline_ns);
/* Removes a member; it stays out until weft_raft_add, or until it returns with an empty directory. Borrows its
 * arguments. Errors: -WEFT_ENOENT, -WEFT_ETIMEDOUT (also while the rest would have no majority). Thread: owner. */
WEFT_API int weft_raft_remove(struct weft_control *control, const char *name, uint64_t deadline_ns);
/* Has the connection's member take a snapshot of all that it has applied, and drop the log before it.
 * Errors: -WEFT_ETIMEDOUT, or the error of its disk. Thread: owner. */
WEFT_API int weft_raft_snapshot(struct weft_control *control, uint64_t deadline_ns);
/*
 * Writes a backup of the member's state at one revision to fd, for weft_storage_restore; changes go on meanwhile. Call
 * weft_control_sync first to include all that was acknowledged, and fsync(2) afterwards. timeout_ns limits each wait
 * for the member, not the whole. out may be NULL. Borrows fd, which must be blocking and may be a pipe. After an error,
 * discard what was written. Errors: -WEFT_ECANCELED (the member has restarted or cancelled it), -WEFT_EACCES,
 * -WEFT_ESTALE (it has not joined), -WEFT_EVERSION (it is too old), -WEFT_ETIMEDOUT, errors of write(2). Thread: owner.
 */
WEFT_API int weft_raft_backup(struct weft_control *control, int fd, uint64_t timeout_ns, struct weft_backup_info *out);

WEFT_END_DECLS

#endif
