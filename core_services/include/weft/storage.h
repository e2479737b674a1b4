/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Offline access to a member's data directory. These functions inspect it, recover a cluster from it when the majority
 * is lost permanently, and create it from a backup. In libweft-control.so.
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

/* Fields may be added at the end. Names are printable ASCII: other bytes have become '?'. */
struct weft_storage_report {
	/* "" if a member could start from the directory. Otherwise the reason and the remedy, and the other fields
	 * hold what was read up to the damage */
	char damage[512];
	bool in_use;    /* by a running member */
	bool torn;      /* a crash interrupted a write, which the next start truncates */
	bool recovered; /* weft_storage_recover founded the group in this directory */
	uint64_t id, group;
	char name[65], cluster[65];
	uint64_t term, voted_for;
	uint64_t commit_index; /* as far as this member has recorded it; more may be committed */
	/* the log with the higher term, or with the same term and the higher index, is ahead */
	uint64_t last_term, last_index;
	char snapshot_name[40]; /* "": there is none */
	uint64_t snapshot_index, snapshot_term, snapshot_bytes;
	size_t member_count, segment_count;
	struct weft_storage_member *members; /* by the latest membership, committed or not */
	struct weft_storage_segment *segments;
};

/*
 * Reads and checks everything that a start would, and changes nothing; the member may be running. Damage is not an
 * error, but is described in the report. Borrows dir; gives the report. Errors: -WEFT_ENOENT (not a member's
 * directory), -WEFT_EACCES, -WEFT_EVERSION, -WEFT_ENOMEM. Thread: any.
 */
WEFT_API int weft_storage_inspect(const char *dir, struct weft_storage_report **out);
/* Frees the report, and sets *report to NULL. Thread: any. */
WEFT_API void weft_storage_report_free(struct weft_storage_report **report);

/*
 * Makes the member of a directory the only member of a new group, and gives that group's id. This breaks Raft's
 * guarantees. Acknowledged changes that have not reached this member are lost, and its whole log is committed, whether
 * acknowledged or not. The old members are refused until they return with empty directories. The change is atomic, even
 * after a crash or an error. Borrows dir. Errors: those of weft_storage_inspect; -WEFT_EBUSY (the member runs),
 * -WEFT_EIO (damaged), -WEFT_EINVAL (its log is empty), -WEFT_EPERM (it is another user's), -WEFT_ENOSPC. Thread: any.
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
 * Reads a backup from fd to its end, and checks its checksums. out may be NULL. Borrows fd, which may be a pipe.
 * Errors: -WEFT_EPROTO (damaged, truncated or not a backup), -WEFT_EVERSION, -WEFT_ENOMEM, errors of read(2).
 * Thread: any.
 */
WEFT_API int weft_storage_verify_backup(int fd, struct weft_backup_info *out);
/*
 * Founds a new cluster from the backup in fd: makes dir the data directory of its only member, `name`. cluster NULL
 * keeps the backup's cluster name. dir is created, but not its parents; after an error it is as before. out may be
 * NULL. Borrows its arguments. Errors: those of weft_storage_verify_backup; -WEFT_EINVAL (a name), -WEFT_EEXIST (dir
 * has a member's files), -WEFT_EPERM (it is another user's), -WEFT_EIO, -WEFT_ENOSPC. Thread: any.
 */
WEFT_API int weft_storage_restore(int fd, const char *dir, const char *name, const char *cluster,
				  struct weft_backup_info *out);
/* Like weft_storage_restore, but new revisions, and so fencing tokens, exceed min_revision whatever the clock says.
 * Errors: -WEFT_EINVAL from 2^53 on. */
WEFT_API int weft_storage_restore_above(int fd, const char *dir, const char *name, const char *cluster,
					uint64_t min_revision, struct weft_backup_info *out);

WEFT_END_DECLS

#endif
