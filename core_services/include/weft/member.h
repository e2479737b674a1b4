/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A member of a cluster. It replicates state with the other members through Raft, stores it on disk, and serves the
 * configuration and the registry to the processes of its host. weftd is built around a member. In libweft-control.so.
 *
 * A member has a node of its own, with one worker, the runner. The thread that opens the member polls the runner. Bind
 * that thread to the control core first; the threads that do its slow work inherit the binding. No other worker ever
 * waits for any of them.
 */
#ifndef WEFT_MEMBER_H
#define WEFT_MEMBER_H

#include <weft/access.h>
#include <weft/node.h>

WEFT_BEGIN_DECLS

struct weft_config_entry;
struct weft_instance;
struct weft_member;

enum weft_member_role {
	WEFT_MEMBER_AUTO,    /* a voter when one is wanted, else a learner; a mirror in a large cluster */
	WEFT_MEMBER_VOTER,   /* counts for majorities, and may lead */
	WEFT_MEMBER_LEARNER, /* has the same data as a voter, but no vote */
	WEFT_MEMBER_CLIENT,  /* only serves its host; needs no disk, and never becomes a voter */
	/* Like a client, but outside Raft's member list, and fed by another member (docs/operate/cluster.md) */
	WEFT_MEMBER_MIRROR,
};

/* Returns "auto", "voter", "learner", "client", "mirror", or "?". The string is static. Thread: any. */
WEFT_API const char *weft_member_role_name(enum weft_member_role role);

enum weft_member_profile {
	WEFT_PROFILE_DEFAULT, /* heartbeat 50 ms, election after 300 to 600 ms */
	WEFT_PROFILE_METAL,   /* 10 ms, 50 to 100 ms: for control cores that nothing else runs on */
};

/* The settings that can change while a member runs. The first two apply while it is the leader, so give all members
 * the same values. */
struct weft_member_policy {
	unsigned int voters;   /* wanted: 1, 3, 5 or 7; default 3 */
	uint64_t replace_ns;   /* a voter that is silent for this long is replaced by a learner; default 60 s */
	unsigned int priority; /* 0 to 255; a healthy voter with the highest priority leads. Default 0 */
	/* The log size after which a snapshot is taken, unless the last snapshot is larger; default 64 MiB */
	uint64_t snapshot_bytes;
};

struct weft_member_opts {
	size_t size;
	const char *cluster; /* [A-Za-z0-9._-], at most 32; default $WEFT_CLUSTER, else "weft" */
	/* The options of its node: name (required, and unique in the cluster), listen, security, idle, allowed_uids
	 * and so on. worker_count is ignored, and members_only is set if it has credentials or `authorize` */
	const struct weft_node_opts *node;
	const char *advertise; /* "NET:ADDRESS+...": where others reach it; default: where it listens */
	const char *zone;      /* rack or room, for picks by locality; at most 32 bytes; default none */
	const char *data_dir;  /* if NULL, the member stores nothing, and is a new member at each start */
	enum weft_member_role role;
	enum weft_member_profile profile;
	/* When this many new members find each other and no cluster, they found one. It must be more than half of
	 * all members that set it, or two clusters may form. Default 0: the member only joins */
	unsigned int founders;
	/* Seeds are being looked up and may know of a cluster, so a founder waits up to 2 s for the first */
	bool expects_seeds;
	uint64_t grace_ns; /* how long the sessions of a member's processes outlive the member; default 5 s */
	struct weft_member_policy policy;
	/* The name of a network that this host shares. Processes that register or open a route through this member
	 * join it (weft_node_join_network). Default none */
	const char *shared_network;
	/* A follower that hears no leader for one to two election timeouts starts an election. The timeout is three heartbeats
	 * or more, and at most 60 s; a heartbeat is 1 ms to 1 s. Give all members the same. Both 0 (default): as the profile says.
	 * If only one is set, the timeout is six heartbeats */
	uint64_t election_timeout_ns, heartbeat_ns;
	/* The time after which a request that no majority has answered goes back to its client, which repeats it
	 * until its own deadline. Large changes get more. 1 ms to 1 h; default 5 s */
	uint64_t request_timeout_ns;
	uint64_t drain_timeout_ns; /* the longest that weft_member_drain takes; 1 ms to 1 h; default 3 s */
	/* With WEFT_MEMBER_AUTO, a new member becomes a mirror if Raft already has this many. 0 (never) to 128; default 16 */
	unsigned int mirror_threshold;
	/* Asked before a local process reads or changes anything, and on the leader before it accepts another member's change.
	 * Root and the member's own user can always read. Default: all is allowed */
	weft_authorize_fn *authorize;
	void *authorize_user; /* kept */
	/* Asked too, with the same user, about changes and backups while the store holds certificate rules. Default: none */
	weft_authorize_fn *authorize_host;
	/* A member without a log joins only the cluster with this weft_member_group, and founds none. Default 0: any */
	uint64_t group;
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_member_opts_init(struct weft_member_opts *opts, size_t size);
/* Checks the options, as far as that is possible without opening a member. Borrows its arguments.
 * Errors: -WEFT_EINVAL. Thread: any. */
WEFT_API int weft_member_opts_check(const struct weft_member_opts *opts);

/*
 * Opens a member. It reads the data directory, which may take seconds, and opens its node. Keeps what opts points to
 * until close. The caller owns the result. Errors: those of weft_node_open; -WEFT_EBUSY (the directory is in use),
 * -WEFT_EIO (it is damaged), -WEFT_EVERSION, -WEFT_EINVAL (it belongs to another member). Thread: the caller becomes
 * owner.
 */
WEFT_API int weft_member_open(const struct weft_member_opts *opts, struct weft_member **out);
/* Closes the member at once. It stays in the cluster's list. Sets *member to NULL. Do not call it inside a callback.
 * Thread: owner. */
WEFT_API void weft_member_close(struct weft_member **member);

/* Returns the runner. Poll it with weft_worker_turn. You may add your own timers and descriptors. The result is
 * borrowed until close. Thread: any. */
WEFT_API struct weft_worker *weft_member_worker(struct weft_member *member);
/* Returns the address at which others reach the member, or "" if it is reachable only on this host. The result is
 * borrowed until close. Thread: any. */
WEFT_API const char *weft_member_address(const struct weft_member *member);
/* Returns the member's node, to which more workers may be attached; detach them before close. The result is borrowed
 * until close. Thread: any. */
WEFT_API struct weft_node *weft_member_node(struct weft_member *member);
/* Returns the id that distinguishes the cluster from others of the same name, or 0 until the member has joined.
 * Thread: owner. */
WEFT_API uint64_t weft_member_group(const struct weft_member *member);
/* As weft_control_format. Thread: owner. */
WEFT_API unsigned int weft_member_format(const struct weft_member *member);
/* Returns whether the member has learned that it was removed from the cluster, and has not been added again.
 * Thread: owner. */
WEFT_API bool weft_member_is_removed(const struct weft_member *member);

enum weft_member_admission {
	WEFT_ADMISSION_PENDING, /* also for a mirror that has restarted and finds no leader */
	WEFT_ADMITTED_TO_RAFT,
	WEFT_ADMITTED_AS_MIRROR,
	WEFT_ADMISSION_REFUSED, /* it was removed, or another member has its name */
};
/* Returns whether the cluster has accepted the member, as far as the member knows. Thread: owner. */
WEFT_API enum weft_member_admission weft_member_admission(const struct weft_member *member);

/* address is "" for a member that has no network. has_overlay: it has announced a version with the overlay and mirrors. */
typedef void weft_member_peer_fn(const char *name, const char *address, bool has_overlay, void *user);
/* Calls visit for each other member of Raft that this member knows, also on a mirror. The strings are borrowed.
 * Thread: owner. */
WEFT_API void weft_member_peers(const struct weft_member *member, weft_member_peer_fn *visit, void *user);
typedef void weft_member_host_fn(const char *name, bool is_removed, void *user);
/*
 * On the leader, calls visit for each host that was removed in the last few seconds or still tries to return, and then for each
 * member and live mirror. A name can be among both. The strings are borrowed. Thread: owner.
 */
WEFT_API void weft_member_hosts(const struct weft_member *member, weft_member_host_fn *visit, void *user);
/* Borrowed for the callback. Fields may be added at the end. */
struct weft_member_mirror {
	const char *name, *address;
	bool is_running;
	bool is_duplicate; /* it joined while another mirror of that name was running */
};
typedef void weft_member_mirror_fn(const struct weft_member_mirror *mirror, void *user);
/*
 * On the leader, calls visit, unless that is NULL, for each mirror that it has heard in the last minute. The list starts empty after
 * an election, and whenever the leader has been unable to serve. Returns the nanoseconds since then, or 0 on any other member.
 * Borrows user. Thread: owner.
 */
WEFT_API uint64_t weft_member_mirrors(const struct weft_member *member, weft_member_mirror_fn *visit, void *user);
/*
 * Reads the member's own copy of the configuration, like weft_config_get with WEFT_CONFIG_STALE. Copies the value to
 * buffer, which must not be NULL; *out keeps buffer and path. Errors: -WEFT_ENOENT, -WEFT_ETRUNCATED, -WEFT_EINVAL.
 * Thread: owner.
 */
WEFT_API int weft_member_config_get(const struct weft_member *member, const char *ns, const char *path, void *buffer,
				    size_t size_bytes, struct weft_config_entry *out);
/* Finds the first "NAMESPACE/PATH" in that copy which begins with prefix and sorts after `after`. Copies as much of
 * it as fits. Errors: -WEFT_ENOENT. Thread: owner. */
WEFT_API int weft_member_config_next(const struct weft_member *member, const char *prefix, const char *after, char *out,
				     size_t size_bytes);
/* Returns the term in which the member leads, or 0 if it does not lead. Thread: owner. */
WEFT_API uint64_t weft_member_leader_term(const struct weft_member *member);
/* Returns the name of the member's current leader, or NULL. The result is borrowed until the next turn.
 * Thread: owner. */
WEFT_API const char *weft_member_leader_name(const struct weft_member *member);
/* Returns whether the member is a voter now, whatever role it has asked for. Thread: owner. */
WEFT_API bool weft_member_is_voter(const struct weft_member *member);

/* A change of one configuration key or registered instance. Borrowed for the callback. Fields may be added at the end. */
struct weft_member_change {
	uint64_t revision;
	const char *key;                      /* "NAMESPACE/PATH", or NULL */
	const struct weft_instance *instance; /* if key is NULL; one that was deleted is as it was last */
	bool is_new, is_deleted;
	const char *member, *program; /* that asked for it; both NULL if a session or lease ended */
	uint32_t uid;
};
typedef void weft_member_change_fn(const struct weft_member_change *change, void *user);
/*
 * Calls visit, unless that is NULL, for each change after that revision that is still in its history. Returns the revision that it
 * has applied. Borrows user. Thread: owner.
 */
WEFT_API uint64_t weft_member_changes(const struct weft_member *member, uint64_t after, weft_member_change_fn *visit,
				      void *user);

/*
 * Adds an address at which another member may be: "NET:ADDRESS", "NAME=NET:ADDRESS+...", or the NAME of one on this
 * host. The member contacts its seeds for as long as it has no leader. Its own address and duplicates do no harm.
 * Copies its arguments. Errors: -WEFT_EINVAL, -WEFT_EACCES, -WEFT_ENODEV, -WEFT_ENOMEM. Thread: owner.
 */
WEFT_API int weft_member_seed(struct weft_member *member, const char *seed);
/* Changes the policy. Copies its arguments. Errors: -WEFT_EINVAL. Thread: owner. */
WEFT_API int weft_member_set_policy(struct weft_member *member, const struct weft_member_policy *policy);
/* Call it when the answers of `authorize` change. Other users' processes reconnect, and keep their sessions. Thread: owner. */
WEFT_API void weft_member_reauthorize(struct weft_member *member);
/*
 * Replaces the option `authorize`, which may be NULL, and acts like weft_member_reauthorize. If there was no function before, all
 * processes reconnect. It does not change members_only. Do not call it from a callback of the member. Thread: owner.
 */
WEFT_API void weft_member_set_authorize(struct weft_member *member, weft_authorize_fn *authorize);
typedef void weft_member_voucher_fn(const char *ns, const char *path, void *user);
/*
 * Calls visit for each configuration key that should exist to vouch for a local process: one that may submit fast tasks to a queue,
 * but is too old to prove that to the workers. There are none without `authorize`. The strings are borrowed. Thread: owner.
 */
WEFT_API void weft_member_vouchers(const struct weft_member *member, weft_member_voucher_fn *visit, void *user);
/*
 * Says why the program's other services are not ready, or with NULL that they are. Until then the member works as usual, but its
 * health is WEFT_RAFT_STARTING. Keeps reason. Thread: owner.
 */
WEFT_API void weft_member_set_starting(struct weft_member *member, const char *reason);
/* Starts to drain the member. It transfers leadership, finishes the requests that it has accepted, and reaches
 * WEFT_MEMBER_DRAINED, within drain_timeout_ns. Thread: owner. */
WEFT_API void weft_member_drain(struct weft_member *member);

enum weft_member_phase {
	WEFT_MEMBER_JOINING, /* the member belongs to no cluster yet, and needs seeds */
	WEFT_MEMBER_SEEKING, /* the member has no leader (seeds may help), or is catching up */
	WEFT_MEMBER_SERVING, /* the member has a leader, and is up to date */
	WEFT_MEMBER_DRAINING,
	WEFT_MEMBER_DRAINED, /* the member should be closed */
	WEFT_MEMBER_FAILED,  /* the member cannot continue, and should be closed; the log says why */
};
/* Returns the member's phase. The call is cheap. Thread: owner. */
WEFT_API enum weft_member_phase weft_member_phase(const struct weft_member *member);

WEFT_END_DECLS

#endif
