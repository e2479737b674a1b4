/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a policy in weftd is, and what it can use. All policies share one thread on the control cores. They may block it, for a few
 * seconds at most: neither Raft nor the overlay waits for it. Unless it says otherwise, everything here belongs to that thread.
 */
#ifndef WEFTD_ADAPTIVE_H
#define WEFTD_ADAPTIVE_H

#include "runtime/config.h"

#include <weft/config.h>
#include <weft/metrics_reader.h>
#include <weft_internal/adaptive/policy.h>
#include <weft_internal/query.h>

#define ADAPTIVE_TIMEOUT_NS UINT64_C(2000000000) /* for a query, or a call on the control connection */

#define ADAPTIVE_SCRATCH_BYTES (1u << 20)

struct adaptive; /* the service, which hosts the policies */

struct adaptive_tick {
	struct adaptive *host;
	void *lasting; /* the policy's lasting_bytes */
	struct policy_context context;
	const struct service_config *config;
	const char *self;     /* this member's name */
	uint64_t leader_term; /* 0: this member does not lead */
	uint64_t interval_ns; /* the cluster's setting */
	uint64_t next_ns;     /* of the next tick: one interval from now, unless the policy changes it */
};

/* A policy is open while its mode is not off, and if is_leader_only, for one term of this member's leadership. */
struct adaptive_policy {
	bool is_leader_only;
	bool runs_when_off; /* to undo what it has done */
	/* Optional: a path in POLICY_NAMESPACE. The policy ticks at once when that changes, or exists when it is opened. */
	const char *watched_path;
	/* Optional: every member answers it, on the threads that query.h names. Its user is the lasting memory. */
	const struct query_kind *query;
	/* Optional: zeroed memory that lasts as long as the service, for what other threads use while the policy is closed. */
	size_t lasting_bytes;
	void (*init)(void *lasting, const char *self);
	void (*fini)(void *lasting);
	/* Optional. After an error, which is logged, it is tried again an interval later. The first tick is at next_ns. */
	int (*open)(struct adaptive_tick *tick, void **state);
	void (*tick)(void *state, struct adaptive_tick *tick);
	void (*close)(void *state); /* optional */
};

#define ADAPTIVE_DECLARE(name, purpose) extern const struct adaptive_policy name##_policy;
POLICIES(ADAPTIVE_DECLARE)

/* Records a decision of the running policy as an event, and logs it. A policy_decision_fn; user is the host. */
void adaptive_emit(const struct policy_decision *decision, void *user);
/* Shows a failure of the running policy as a problem for a few minutes, so repeat it while it lasts. "" ends it. */
void adaptive_report(struct adaptive *host, const char *target, const char *failure);

/* This member's metrics; match is as in weft_metrics_query. Gives. */
int adaptive_local_metrics(const char *match, struct weft_metrics **out);
/* Runs a cluster-wide query, and gives its result (query.h). Takes request, which may be NULL. Only the leader should ask. */
int adaptive_query(struct adaptive *host, const char *kind, json_t *request, json_t **out);

/* As weft_member_config_get: cheap, and needs no connection. */
int adaptive_config_get(struct adaptive *host, const char *ns, const char *path, void *buffer, size_t size_bytes,
			struct weft_config_entry *out);
/*
 * Enters weftd's connection (runtime/connection.h) until the end of the tick; NULL: see the last error. The first use costs a node,
 * so ask only when there is work. Callbacks may run on other threads in between, so enter it before touching what they use.
 */
struct weft_control *adaptive_control(struct adaptive *host);
/* Lends ADAPTIVE_SCRATCH_BYTES, which any other function may overwrite. */
void *adaptive_scratch(struct adaptive *host);
/* ADAPTIVE_TIMEOUT_NS from now. */
uint64_t adaptive_deadline(void);

/* Run fn, which must be brief, on the member's or the overlay's thread. Return its result and last error, or -WEFT_ECLOSED. */
int adaptive_call_member(struct adaptive *host, int (*fn)(struct weft_member *member, void *user), void *user);
int adaptive_call_mesh(struct adaptive *host, int (*fn)(struct weft_mesh *mesh, void *user), void *user);

/* workloads.c: no policy, but it shares their thread on the leader. Returns when to call it again. */
uint64_t workloads_check(struct adaptive *host);

/* vouchers.c, on every member. The hash changes with the submitters; it is taken on the runner. Returns when to call it again. */
uint64_t vouchers_hash(const struct weft_member *member);
uint64_t vouchers_update(struct adaptive *host, uint64_t hash, uint64_t now_ns);

/* access.c, on the leader. */
void adaptive_publish_access(struct adaptive *host);
/* Whether it should publish its certificate rules even if it does not lead. Thread: the runner. */
bool adaptive_has_unstored_rules(const struct weft_member *member, const struct service_config *config);
/* Sets a key of access_keys.h if it differs; NULL deletes it. A failure is a problem. */
void adaptive_publish(struct adaptive *host, const char *path, const char *text);
#define ADAPTIVE_ALIAS_BYTES 10
/* What a problem shows in place of a name under access rules, since everyone can read problems. */
void adaptive_alias(struct adaptive *host, const char *name, char out[ADAPTIVE_ALIAS_BYTES]);

#endif
