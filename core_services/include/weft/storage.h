/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A member's data directory, seen from outside: what is in it, how a cluster goes on from it when its majority is lost for
 * good, and how one is made from a backup. In libweft-control.so.
 */
#ifndef WEFT_STORAGE_H
#define WEFT_STORAGE_H

#include <weft/api.h>

WEFT_BEGIN_DECLS

struct weft_storage_member {
	uint64_t id;
	bool voter;
	char name[65], address[256];
};

/* A file of the log. */
struct weft_storage_segment {
	char name[40];
	uint64_t size_bytes;
	uint64_t record_count;            /* that replay reads; each is one group commit */
	uint64_t first_index, last_index; /* the lowest and highest of their entries; 0: they have none */
};

/* Later versions may add to its end. Names are printable ASCII: other bytes have become '?'. */
struct weft_storage_report {
	/* "" if a member could start with it. Else why not and what to do; the rest is then what was read up to there */
	char damage[512];
	bool in_use;    /* by a running member */
	bool torn;      /* a write was under way at a crash; the next start cuts it off */
	bool recovered; /* its group was begun by weft_storage_recover, here */
	uint64_t id, group;
	char name[65], cluster[65];
	uint64_t term, voted_for;
	uint64_t commit_index;          /* as far as this member had written it down: more may be committed */
	uint64_t last_term, last_index; /* of two logs the one is ahead in which these are higher, in this order */
	char snapshot_name[40];         /* "": there is none */
	uint64_t snapshot_index, snapshot_term, snapshot_bytes;
	size_t member_count, segment_count;
	struct weft_storage_member *members; /* by the latest membership, committed or not */
	struct weft_storage_segment *segments;
};

/*
 * Reads and checks all that a start would, and changes nothing; the member may be running. Damage is no error: the report tells
 * of it. Borrows dir; gives the report. -WEFT_ENOENT (no member's directory), -WEFT_EACCES, -WEFT_EVERSION, -WEFT_ENOMEM.
 * Thread: any.
 */
WEFT_API int weft_storage_inspect(const char *dir, struct weft_storage_report **out);
/* Takes the report, and sets *report to NULL. Thread: any. */
WEFT_API void weft_storage_report_free(struct weft_storage_report **report);

/*
 * Makes the member of a directory the only member of a new group, and gives that group's id. This breaks Raft's promises:
 * what was acknowledged and has not reached this member is lost, and all that is in its log is committed, acknowledged or
 * not. The old members are refused until they come with empty directories. After a crash or an error either all of it has
 * happened or nothing. Borrows dir. Errors of weft_storage_inspect; -WEFT_EBUSY (the member runs), -WEFT_EIO (damaged),
 * -WEFT_EINVAL (its log is empty), -WEFT_EPERM (it is another user's), -WEFT_ENOSPC. Thread: any.
 */
WEFT_API int weft_storage_recover(const char *dir, uint64_t *group);

/* Describes a backup, which weft_raft_backup writes. */
struct weft_backup_info {
	uint64_t revision;
	uint64_t wall_ns; /* when it was taken, since 1970 */
	uint64_t size_bytes;
	char cluster[72];
	uint64_t reserved[4];
};

/*
 * Reads a backup from fd to its end, and checks its checksums. out may be NULL. Borrows fd, which may be a pipe. -WEFT_EPROTO
 * (damaged, truncated or not a backup), -WEFT_EVERSION, -WEFT_ENOMEM, errors of read(2). Thread: any.
 */
WEFT_API int weft_storage_verify_backup(int fd, struct weft_backup_info *out);
/*
 * Founds a new cluster from the backup in fd: makes dir the data directory of its only member, `name`. cluster NULL keeps the
 * backup's cluster name. dir is created, but not its parents; after an error it is as before. out may be NULL. Borrows. Errors of
 * weft_storage_verify_backup; -WEFT_EINVAL (a name), -WEFT_EEXIST (dir has a member's files), -WEFT_EPERM (it is another
 * user's), -WEFT_EIO, -WEFT_ENOSPC. Thread: any.
 */
WEFT_API int weft_storage_restore(int fd, const char *dir, const char *name, const char *cluster,
				  struct weft_backup_info *out);
/* The same, but new revisions, and so fencing tokens, exceed min_revision whatever the clock says. -WEFT_EINVAL from 2^53 on. */
WEFT_API int weft_storage_restore_above(int fd, const char *dir, const char *name, const char *cluster,
					uint64_t min_revision, struct weft_backup_info *out);

WEFT_END_DECLS

#endif
