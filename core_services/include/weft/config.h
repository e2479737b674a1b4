/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cluster's configuration: typed values under paths, in namespaces. In libweft-control.so.
 *
 * A namespace, `ns`, is 1 to 64 of [A-Za-z0-9._-]. A path consists of names separated by '/', and has at most 1024
 * bytes of UTF-8. A prefix stands for all paths that begin with its bytes: "db/" for those under db, "" for all. An
 * encoded value has at most 1 MiB. Each transaction that changes something gets the next revision, which is counted for
 * the whole cluster.
 *
 * A connection's reads never go back in time. They include its own changes, and everything that it has read or been
 * notified of.
 *
 * weft_control(3) says how calls wait, and which errors they can return. Each can also return -WEFT_EINVAL. Arguments
 * are borrowed until a call returns, and `user` is kept. A callback's arguments are borrowed until it returns.
 */
#ifndef WEFT_CONFIG_H
#define WEFT_CONFIG_H

#include <weft/control.h>
#include <weft/value.h>

WEFT_BEGIN_DECLS

/* ---- reading ---- */

enum weft_config_read {
	WEFT_CONFIG_LOCAL, /* The member's copy. -WEFT_ESTALE if the member has no leader, has exited or is stalled */
	WEFT_CONFIG_STALE, /* the member's copy, even if it is out of date */
	WEFT_CONFIG_LINEARIZABLE, /* includes everything committed anywhere before the call; waits for a majority */
};

struct weft_config_entry {
	const char *path;
	struct weft_value value;
	uint64_t revision; /* the revision of its last change */
	uint64_t created;  /* the revision that created it */
	uint64_t lease;    /* the lease whose end deletes it, or 0 */
	uint64_t as_of;    /* the revision at which it was read; watch from the next one */
};

/*
 * Reads a value from the member's memory, with no system call, lock or allocation; `how` must not be
 * WEFT_CONFIG_LINEARIZABLE. Copies the value to buffer, which may be NULL for numbers and booleans; *out keeps buffer
 * and path. A string needs its length plus 2 bytes. Errors: -WEFT_ENOENT, -WEFT_ETRUNCATED, -WEFT_ESTALE, -WEFT_EAGAIN
 * (concurrent changes kept invalidating the read), -WEFT_EPROTO. Thread: any.
 */
WEFT_API int weft_config_get(struct weft_control *control, const char *ns, const char *path, enum weft_config_read how,
			     void *buffer, size_t size_bytes, struct weft_config_entry *out);
/* Like weft_config_get, but for a value of any length, and any `how`. The caller owns the result, which is one
 * allocation for free(3). Thread: any; owner if linearizable. */
WEFT_API int weft_config_fetch(struct weft_control *control, const char *ns, const char *path,
			       enum weft_config_read how, uint64_t deadline_ns, struct weft_config_entry **out);
/* Like weft_config_fetch, but for the namespace's schema. The caller owns the result. Thread: any; owner if
 * linearizable. */
WEFT_API int weft_config_schema(struct weft_control *control, const char *ns, enum weft_config_read how,
				uint64_t deadline_ns, struct weft_config_entry **out);
/* Gets the revision that a local read would see. Errors: -WEFT_ESTALE. Thread: any. */
WEFT_API int weft_config_revision(struct weft_control *control, enum weft_config_read how, uint64_t *out);

struct weft_config_range {
	const char *ns;
	const char *prefix; /* NULL selects the namespace's schema instead of paths */
	uint64_t revision;
	enum weft_config_read how;
};

/* Returns 0 to continue; anything else ends the call with that status. */
typedef int weft_config_entry_fn(const struct weft_config_entry *entry, void *user);
typedef void weft_config_end_fn(int status, uint64_t as_of, void *user);

/*
 * Calls `each` for the entries of a range in the order of strcmp, as of range->revision, or of the latest revision if
 * that is 0. as_of may be NULL. Errors: -WEFT_ECOMPACTED (possibly after some entries), -WEFT_ERANGE (that revision
 * does not exist yet), -WEFT_ESTALE. Thread: owner.
 */
WEFT_API int weft_config_list(struct weft_control *control, const struct weft_config_range *range, uint64_t deadline_ns,
			      weft_config_entry_fn *each, void *user, uint64_t *as_of);
WEFT_API int weft_config_list_async(struct weft_control *control, const struct weft_config_range *range,
				    uint64_t deadline_ns, weft_config_entry_fn *each, weft_config_end_fn *end,
				    void *user);

/* ---- changing ---- */

enum weft_config_test {
	WEFT_CONFIG_IF_REVISION, /* the path was last changed at `revision`, or with 0 does not exist */
	WEFT_CONFIG_IF_VALUE,    /* the path has `value` */
	/* no path with this prefix has changed after `revision`; at most one per transaction */
	WEFT_CONFIG_IF_UNCHANGED,
};

struct weft_config_compare {
	enum weft_config_test test;
	const char *path;
	uint64_t revision;
	struct weft_value value;
};

enum weft_config_action {
	WEFT_CONFIG_SET,
	WEFT_CONFIG_DELETE, /* no error if the path does not exist */
	WEFT_CONFIG_DELETE_PREFIX,
	/* `value` becomes the namespace's schema (docs/guide/schema.md); WEFT_VALUE_NONE removes it */
	WEFT_CONFIG_SET_SCHEMA,
};

struct weft_config_op {
	enum weft_config_action action;
	const char *path;
	struct weft_value value;
	uint64_t lease; /* the lease whose end deletes the path, or 0 */
};

enum weft_config_flags {
	WEFT_CONFIG_FORCE = 1 << 0,   /* also change paths that the schema protects; the history records this */
	WEFT_CONFIG_DRY_RUN = 1 << 1, /* report the result, but change nothing */
};

/* A transaction. If all compares hold, the operations are applied in order as one revision; otherwise nothing
 * changes. It must be smaller than 2 MiB, and may have 16384 compares and 16384 operations. */
struct weft_config_txn {
	const char *ns;
	const struct weft_config_compare *compares;
	size_t compare_count;
	const struct weft_config_op *ops;
	size_t op_count;
	unsigned int flags;
};

struct weft_config_result {
	uint64_t revision;    /* the configuration's revision afterwards */
	unsigned int changes; /* paths that were changed */
	uint64_t lease;       /* the lease that was granted */
};

/* result is NULL unless status is 0. */
typedef void weft_config_done_fn(int status, const struct weft_config_result *result, void *user);

/*
 * Commits a transaction; out and done may be NULL. Concurrent transactions may be applied in any order. Errors: nothing
 * was changed after -WEFT_ECONFLICT (the last error says which compare), -WEFT_EINVAL (the namespace would not fit its
 * schema), -WEFT_EPERM (the schema does not let that path change), -WEFT_EBUSY (the member is overloaded: try later),
 * -WEFT_ECOMPACTED, -WEFT_EQUOTA and -WEFT_EMSGSIZE. -WEFT_EEXPIRED can also mean that a lease has ended.
 * Thread: owner.
 */
WEFT_API int weft_config_commit(struct weft_control *control, const struct weft_config_txn *txn, uint64_t deadline_ns,
				struct weft_config_result *out);
WEFT_API int weft_config_commit_async(struct weft_control *control, const struct weft_config_txn *txn,
				      uint64_t deadline_ns, weft_config_done_fn *done, void *user);

/* Commit a transaction of one operation. weft_config_cas sets the path if it was last changed at `revision`, or with
 * revision 0 if it does not exist. Thread: owner. */
WEFT_API int weft_config_set(struct weft_control *control, const char *ns, const char *path, struct weft_value value,
			     uint64_t deadline_ns, struct weft_config_result *out);
WEFT_API int weft_config_set_async(struct weft_control *control, const char *ns, const char *path,
				   struct weft_value value, uint64_t deadline_ns, weft_config_done_fn *done,
				   void *user);
WEFT_API int weft_config_cas(struct weft_control *control, const char *ns, const char *path, uint64_t revision,
			     struct weft_value value, uint64_t deadline_ns, struct weft_config_result *out);
WEFT_API int weft_config_delete(struct weft_control *control, const char *ns, const char *path, uint64_t deadline_ns,
				struct weft_config_result *out);

/* ---- history and watches ---- */

enum weft_config_cause {
	WEFT_CONFIG_ASKED,
	WEFT_CONFIG_FORCED,
	WEFT_CONFIG_LEASE_ENDED,
};

struct weft_config_change {
	struct weft_config_entry entry; /* its value is WEFT_VALUE_NONE if it was deleted */
	struct weft_value before;       /* WEFT_VALUE_NONE if it is new */
	bool more;                      /* in a watch: another change of this revision follows at once */
	enum weft_config_cause cause;
	uint64_t wall_ns; /* since 1970, by the clock of the member that accepted the change */
	/* The author of the change; 0 and "" if the cluster made it. The kernel reports pid and uid, and the process
	 * itself reports node and program */
	uint32_t pid, uid;
	const char *node, *program, *member;
};

/* As weft_config_entry_fn. */
typedef int weft_config_change_fn(const struct weft_config_change *change, void *user);

/* Read the audit trail. They work like weft_config_list, but for the changes from range->revision on, or for all
 * retained changes if that is 0. Thread: owner. */
WEFT_API int weft_config_history(struct weft_control *control, const struct weft_config_range *range,
				 uint64_t deadline_ns, weft_config_change_fn *each, void *user, uint64_t *as_of);
WEFT_API int weft_config_history_async(struct weft_control *control, const struct weft_config_range *range,
				       uint64_t deadline_ns, weft_config_change_fn *each, weft_config_end_fn *end,
				       void *user);
/* Discards the history of all namespaces up to and including a revision. Errors: -WEFT_ERANGE. Thread: owner. */
WEFT_API int weft_config_compact(struct weft_control *control, uint64_t revision, uint64_t deadline_ns);
/* Sets how much the cluster stores, and how much history it keeps before it compacts by itself; 0 leaves a limit
 * unchanged. Errors: -WEFT_EACCES unless the caller is root or the member's user. Thread: owner. */
WEFT_API int weft_config_set_limits(struct weft_control *control, uint64_t quota_bytes, uint64_t history_bytes,
				    uint64_t deadline_ns);

/* The usage of the store, which also holds the registry. */
struct weft_config_usage {
	uint64_t revision;
	uint64_t compacted; /* the earliest revision that can be listed; the history has all changes after it */
	uint64_t keys;
	uint64_t used_bytes, quota_bytes;
	uint64_t history_used_bytes, history_bytes;
};
/* Gets the store's usage from the member's copy, which may be out of date. Thread: owner. */
WEFT_API int weft_config_describe(struct weft_control *control, uint64_t deadline_ns, struct weft_config_usage *out);

/* Fields may be added at the end. */
struct weft_config_namespace {
	const char *name;
	uint64_t paths;
	uint64_t used_bytes; /* how much of the quota its paths and schema use */
	bool has_schema;
};

/* Returns 0 to continue; anything else ends the call with that status. Borrows ns. */
typedef int weft_config_namespace_fn(const struct weft_config_namespace *ns, void *user);

/* Calls `each` for the namespaces that have a path or a schema and may be read, in the order of strcmp and at one
 * revision. Takes time in proportion to the number of paths. Errors: those of weft_config_list. Thread: owner. */
WEFT_API int weft_config_namespaces(struct weft_control *control, enum weft_config_read how, uint64_t deadline_ns,
				    weft_config_namespace_fn *each, void *user);

struct weft_config_watch;

/*
 * Reports a change if status is 0. Otherwise change is NULL and the watch has ended, with -WEFT_ECOMPACTED (unseen
 * changes have been discarded; list again, and watch from there), -WEFT_EQUOTA (a connection can watch at most 16384
 * different prefixes), -WEFT_ENOMEM or -WEFT_EPROTO.
 */
typedef void weft_config_watch_fn(int status, const struct weft_config_change *change, void *user);

/*
 * Watches the paths with a prefix, or the schema if prefix is NULL. Each change is reported once and in order, even if
 * members fail. The watch starts at from_revision, or for 0 with the changes that a local read would not see yet. Does
 * not wait. The caller owns the result. Thread: owner.
 */
WEFT_API int weft_config_watch(struct weft_control *control, const char *ns, const char *prefix, uint64_t from_revision,
			       weft_config_watch_fn *on_change, void *user, struct weft_config_watch **out);
/* Closes a watch, even one that has ended, and sets *watch to NULL. It may be called inside a callback. No callback
 * runs afterwards. Thread: owner. */
WEFT_API void weft_config_watch_close(struct weft_config_watch **watch);

/* ---- leases ---- */

/*
 * Grant a lease. A lease ends, and its paths are deleted, when it has not been renewed for ttl_ns (1 ms to a year). It
 * never ends sooner, and an election delays its end. A lease is a number that any process may use, and outlives the
 * process that obtained it. Thread: owner.
 */
WEFT_API int weft_config_lease_grant(struct weft_control *control, uint64_t ttl_ns, uint64_t deadline_ns,
				     uint64_t *out);
WEFT_API int weft_config_lease_grant_async(struct weft_control *control, uint64_t ttl_ns, uint64_t deadline_ns,
					   weft_config_done_fn *done, void *user);
/* weft_config_lease_renew restarts a lease's time to live, and weft_config_lease_revoke ends the lease now.
 * Errors: -WEFT_EEXPIRED. Thread: owner. */
WEFT_API int weft_config_lease_renew(struct weft_control *control, uint64_t lease, uint64_t deadline_ns);
WEFT_API int weft_config_lease_revoke(struct weft_control *control, uint64_t lease, uint64_t deadline_ns);
WEFT_API int weft_config_lease_revoke_async(struct weft_control *control, uint64_t lease, uint64_t deadline_ns,
					    weft_config_done_fn *done, void *user);

/* Only the library creates this struct, so fields may be added at its end. */
struct weft_config_lease {
	uint64_t id, ttl_ns;
	uint64_t left_ns;   /* by this member's clock */
	uint32_t uid;       /* the user who obtained it; UINT32_MAX if an older member has not recorded that */
	const char *member; /* the member at which it was obtained, or "" */
	const char *key;    /* the first of its keys, as "NAMESPACE/PATH", or "" */
};

/* Borrows lease. Anything but 0 ends the listing, which returns it. */
typedef int weft_config_lease_fn(const struct weft_config_lease *lease, void *user);

/* Calls `each` for the leases, oldest first; under access rules only the user's own, unless it may read all
 * namespaces. Errors: -WEFT_EVERSION: the member is too old. Thread: owner. */
WEFT_API int weft_config_leases(struct weft_control *control, uint64_t deadline_ns, weft_config_lease_fn *each,
				void *user);

struct weft_config_keeper;

/*
 * Renews a lease now, and after each third of its time. on_status, which may be NULL, is called when the lease's state
 * changes. Its status is 0 if the lease is held, -WEFT_ETIMEDOUT if no renewal succeeded in time so that it may have
 * ended, -WEFT_EEXPIRED if it has ended, -WEFT_EUNREACHABLE if its cluster has ended, or -WEFT_EACCES if the access
 * rules forbid renewing it. Do not assume that the lease is held before the first 0: if no renewal ever succeeds,
 * on_status is not called. The caller owns the result. Thread: owner.
 */
WEFT_API int weft_config_lease_keep(struct weft_control *control, uint64_t lease, weft_control_done_fn *on_status,
				    void *user, struct weft_config_keeper **out);
/* Stops renewing the lease. It may be called inside a callback. Sets *keeper to NULL. Thread: owner. */
WEFT_API void weft_config_keeper_close(struct weft_config_keeper **keeper);

WEFT_END_DECLS

#endif
