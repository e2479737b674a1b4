/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cluster's configuration: typed values under paths, in namespaces. In libweft-control.so.
 *
 * A namespace, `ns`, is 1 to 64 of [A-Za-z0-9._-]. A path is names with '/' between them, at most 1024 bytes of UTF-8. A prefix
 * stands for all paths that begin with its bytes: "db/" for those under db, "" for all. An encoded value has at most 1 MiB. Each
 * transaction that changes something gets the next revision, which is counted for the whole cluster.
 *
 * What a connection reads never goes back: it has the connection's own changes, and all that it has read or been told before.
 *
 * weft_control(3) says how calls wait, and which errors each may end with; -WEFT_EINVAL is one more. Arguments are borrowed until a call
 * returns, and `user` is kept. What a callback is handed is borrowed until it returns.
 */
#ifndef WEFT_CONFIG_H
#define WEFT_CONFIG_H

#include <weft/control.h>
#include <weft/value.h>

WEFT_BEGIN_DECLS

/* ---- reading ---- */

enum weft_config_read {
	WEFT_CONFIG_LOCAL, /* what the member has; -WEFT_ESTALE if it hears no leader, has ended or stands still */
	WEFT_CONFIG_STALE, /* what the member has, or had last */
	WEFT_CONFIG_LINEARIZABLE, /* with all that was committed anywhere before the call; waits for a majority */
};

struct weft_config_entry {
	const char *path;
	struct weft_value value;
	uint64_t revision; /* of its last change */
	uint64_t created;  /* the revision since which it has been there */
	uint64_t lease;    /* with whose end it goes, or 0 */
	uint64_t as_of;    /* the revision at which it was read: watch from the next */
};

/*
 * Reads from the member's memory, with no system call, lock or allocation; `how` is not WEFT_CONFIG_LINEARIZABLE. Copies the
 * value to buffer, which may be NULL for numbers and booleans; *out keeps buffer and path. A string takes its length and 2.
 * -WEFT_ENOENT, -WEFT_ETRUNCATED, -WEFT_ESTALE, -WEFT_EAGAIN (changes overtook it again and again), -WEFT_EPROTO. Thread: any.
 */
WEFT_API int weft_config_get(struct weft_control *control, const char *ns, const char *path, enum weft_config_read how,
			     void *buffer, size_t size_bytes, struct weft_config_entry *out);
/* The same for a value of any length, and any `how`. Gives one allocation, for free(3). Thread: any; owner if linearizable. */
WEFT_API int weft_config_fetch(struct weft_control *control, const char *ns, const char *path,
			       enum weft_config_read how, uint64_t deadline_ns, struct weft_config_entry **out);
/* As weft_config_fetch, for the namespace's schema. Gives. Thread: any; owner if linearizable. */
WEFT_API int weft_config_schema(struct weft_control *control, const char *ns, enum weft_config_read how,
				uint64_t deadline_ns, struct weft_config_entry **out);
/* The revision that a local read would be at. -WEFT_ESTALE. Thread: any. */
WEFT_API int weft_config_revision(struct weft_control *control, enum weft_config_read how, uint64_t *out);

struct weft_config_range {
	const char *ns;
	const char *prefix; /* NULL: no paths, but the namespace's schema */
	uint64_t revision;
	enum weft_config_read how;
};

/* Returns 0 to go on; anything else ends the call with that status. */
typedef int weft_config_entry_fn(const struct weft_config_entry *entry, void *user);
typedef void weft_config_end_fn(int status, uint64_t as_of, void *user);

/*
 * Hands `each` the entries of a range in the order of strcmp, all as they were at range->revision, or for 0 at the latest. as_of may be
 * NULL. -WEFT_ECOMPACTED (also half-way), -WEFT_ERANGE (that revision is yet to come), -WEFT_ESTALE. Thread: owner.
 */
WEFT_API int weft_config_list(struct weft_control *control, const struct weft_config_range *range, uint64_t deadline_ns,
			      weft_config_entry_fn *each, void *user, uint64_t *as_of);
WEFT_API int weft_config_list_async(struct weft_control *control, const struct weft_config_range *range,
				    uint64_t deadline_ns, weft_config_entry_fn *each, weft_config_end_fn *end,
				    void *user);

/* ---- changing ---- */

enum weft_config_test {
	WEFT_CONFIG_IF_REVISION,  /* the path was last changed at `revision`; 0: it is not there */
	WEFT_CONFIG_IF_VALUE,     /* it has `value` */
	WEFT_CONFIG_IF_UNCHANGED, /* nothing with this prefix has changed after `revision`; one in a transaction */
};

struct weft_config_compare {
	enum weft_config_test test;
	const char *path;
	uint64_t revision;
	struct weft_value value;
};

enum weft_config_action {
	WEFT_CONFIG_SET,
	WEFT_CONFIG_DELETE, /* no error if there is nothing */
	WEFT_CONFIG_DELETE_PREFIX,
	WEFT_CONFIG_SET_SCHEMA, /* `value` is the namespace's schema (docs/guide/schema.md); WEFT_VALUE_NONE: it has none */
};

struct weft_config_op {
	enum weft_config_action action;
	const char *path;
	struct weft_value value;
	uint64_t lease; /* with whose end what is set goes, or 0 */
};

enum weft_config_flags {
	WEFT_CONFIG_FORCE = 1 << 0,   /* also paths that the schema does not let change; the history says so */
	WEFT_CONFIG_DRY_RUN = 1 << 1, /* tells what would come of it, and changes nothing */
};

/* If all compares hold, the operations in their order, as one revision; else nothing. Less than 2 MiB, and 16384 of each. */
struct weft_config_txn {
	const char *ns;
	const struct weft_config_compare *compares;
	size_t compare_count;
	const struct weft_config_op *ops;
	size_t op_count;
	unsigned int flags;
};

struct weft_config_result {
	uint64_t revision;    /* of the configuration afterwards */
	unsigned int changes; /* paths that were changed */
	uint64_t lease;       /* that was granted */
};

/* result is NULL unless status is 0. */
typedef void weft_config_done_fn(int status, const struct weft_config_result *result, void *user);

/*
 * Carries out a transaction; out and done may be NULL. Those that are under way together may be carried out in any order.
 * Nothing was changed after -WEFT_ECONFLICT (the last error says which compare), -WEFT_EINVAL (the namespace would not fit its
 * schema), -WEFT_EPERM (the schema does not let that path change), -WEFT_EBUSY (the member is overloaded: try later),
 * -WEFT_ECOMPACTED, -WEFT_EQUOTA and -WEFT_EMSGSIZE. -WEFT_EEXPIRED also says that a lease has ended. Thread: owner.
 */
WEFT_API int weft_config_commit(struct weft_control *control, const struct weft_config_txn *txn, uint64_t deadline_ns,
				struct weft_config_result *out);
WEFT_API int weft_config_commit_async(struct weft_control *control, const struct weft_config_txn *txn,
				      uint64_t deadline_ns, weft_config_done_fn *done, void *user);

/* Transactions of one operation. weft_config_cas sets if the path was last changed at `revision`, or for 0 is not there.
 * Thread: owner. */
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
	uint64_t wall_ns; /* since 1970, by the clock of the member that took it */
	/* Who made it; 0 and "" if the cluster did. pid and uid are the kernel's word, node and program the process's own */
	uint32_t pid, uid;
	const char *node, *program, *member;
};

/* As weft_config_entry_fn. */
typedef int weft_config_change_fn(const struct weft_config_change *change, void *user);

/* The audit trail: as weft_config_list, for the changes from range->revision on, or for 0 all that are kept. Thread: owner. */
WEFT_API int weft_config_history(struct weft_control *control, const struct weft_config_range *range,
				 uint64_t deadline_ns, weft_config_change_fn *each, void *user, uint64_t *as_of);
WEFT_API int weft_config_history_async(struct weft_control *control, const struct weft_config_range *range,
				       uint64_t deadline_ns, weft_config_change_fn *each, weft_config_end_fn *end,
				       void *user);
/* Forgets the changes of all namespaces up to and with a revision. -WEFT_ERANGE. Thread: owner. */
WEFT_API int weft_config_compact(struct weft_control *control, uint64_t revision, uint64_t deadline_ns);
/*
 * How much the cluster stores, and how much history it keeps before it compacts by itself; 0 leaves one as it is. -WEFT_EACCES unless
 * the caller is root or the member's user. Thread: owner.
 */
WEFT_API int weft_config_set_limits(struct weft_control *control, uint64_t quota_bytes, uint64_t history_bytes,
				    uint64_t deadline_ns);

/* Of the store, which holds the registry too. */
struct weft_config_usage {
	uint64_t revision;
	uint64_t compacted; /* the earliest revision that can be listed; the history has all changes after it */
	uint64_t keys;
	uint64_t used_bytes, quota_bytes;
	uint64_t history_used_bytes, history_bytes;
};
/* As the member has it, current or not. Thread: owner. */
WEFT_API int weft_config_describe(struct weft_control *control, uint64_t deadline_ns, struct weft_config_usage *out);

/* Later versions may add to its end. */
struct weft_config_namespace {
	const char *name;
	uint64_t paths;
	uint64_t used_bytes; /* of the quota, by its paths and its schema */
	bool has_schema;
};

/* Returns 0 to go on; anything else ends the call with that status. Borrows ns. */
typedef int weft_config_namespace_fn(const struct weft_config_namespace *ns, void *user);

/*
 * Hands `each` the namespaces that have a path or a schema and may be read, in the order of strcmp and at one revision. Takes time
 * in proportion to the number of paths. Errors of weft_config_list. Thread: owner.
 */
WEFT_API int weft_config_namespaces(struct weft_control *control, enum weft_config_read how, uint64_t deadline_ns,
				    weft_config_namespace_fn *each, void *user);

struct weft_config_watch;

/*
 * status 0: a change. Else change is NULL and no more will come: -WEFT_ECOMPACTED (changes that it has not seen are no longer kept:
 * list, and watch from there), -WEFT_EQUOTA (a connection watches at most 16384 different prefixes), -WEFT_ENOMEM, -WEFT_EPROTO.
 */
typedef void weft_config_watch_fn(int status, const struct weft_config_change *change, void *user);

/*
 * Tells each change with a prefix (NULL: of the schema), once and in order, whatever becomes of members: those of from_revision and
 * later, or for 0 those that a local read would not see yet. Does not wait. Gives. Thread: owner.
 */
WEFT_API int weft_config_watch(struct weft_control *control, const char *ns, const char *prefix, uint64_t from_revision,
			       weft_config_watch_fn *on_change, void *user, struct weft_config_watch **out);
/* Also one that has ended, and inside a callback. None comes after. Sets *watch to NULL. Thread: owner. */
WEFT_API void weft_config_watch_close(struct weft_config_watch **watch);

/* ---- leases ---- */

/*
 * A lease ends, and its paths are deleted, when it has not been renewed for ttl_ns (1 ms to a year): never sooner, and later
 * after an election. It is a number that any process may use, and outlives the one that got it. Thread: owner.
 */
WEFT_API int weft_config_lease_grant(struct weft_control *control, uint64_t ttl_ns, uint64_t deadline_ns,
				     uint64_t *out);
WEFT_API int weft_config_lease_grant_async(struct weft_control *control, uint64_t ttl_ns, uint64_t deadline_ns,
					   weft_config_done_fn *done, void *user);
/* Gives it its whole time anew; ends it now. -WEFT_EEXPIRED. Thread: owner. */
WEFT_API int weft_config_lease_renew(struct weft_control *control, uint64_t lease, uint64_t deadline_ns);
WEFT_API int weft_config_lease_revoke(struct weft_control *control, uint64_t lease, uint64_t deadline_ns);
WEFT_API int weft_config_lease_revoke_async(struct weft_control *control, uint64_t lease, uint64_t deadline_ns,
					    weft_config_done_fn *done, void *user);

/* Only the library makes one: fields may be added at its end. */
struct weft_config_lease {
	uint64_t id, ttl_ns;
	uint64_t left_ns;   /* by this member's clock */
	uint32_t uid;       /* that took it; UINT32_MAX if an older member has not recorded that */
	const char *member; /* where it was taken, or "" */
	const char *key;    /* the first of its keys, as "NAMESPACE/PATH", or "" */
};

/* Borrows lease. Anything but 0 ends the listing, which returns it. */
typedef int weft_config_lease_fn(const struct weft_config_lease *lease, void *user);

/*
 * Hands `each` the leases, oldest first; under access rules only the user's own, unless it may read all namespaces.
 * -WEFT_EVERSION: the member is too old. Thread: owner.
 */
WEFT_API int weft_config_leases(struct weft_control *control, uint64_t deadline_ns, weft_config_lease_fn *each,
				void *user);

struct weft_config_keeper;

/*
 * Renews a lease now, and after each third of its time. on_status, which may be NULL, hears when its standing changes: 0, it is
 * held; -WEFT_ETIMEDOUT, no renewal got through in time, so it may have ended; -WEFT_EEXPIRED, it has; -WEFT_EUNREACHABLE, its
 * cluster has; -WEFT_EACCES, the access rules forbid renewing it. Until the first 0 do not take it for held: if no renewal
 * ever gets through, nothing is said. Gives. Thread: owner.
 */
WEFT_API int weft_config_lease_keep(struct weft_control *control, uint64_t lease, weft_control_done_fn *on_status,
				    void *user, struct weft_config_keeper **out);
/* Renews no more. Also inside a callback. Sets *keeper to NULL. Thread: owner. */
WEFT_API void weft_config_keeper_close(struct weft_config_keeper **keeper);

WEFT_END_DECLS

#endif
