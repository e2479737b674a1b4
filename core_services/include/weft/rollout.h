/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rollouts: a configuration key gets a new value on a growing share of hosts, and is reverted if their metrics get worse
 * (docs/observe/rollouts.md). In libweft-coordination.so.
 *
 * The calls only store a plan or read its state. The leader carries it out, so it outlives the caller. A cluster runs one rollout
 * at a time. The rules and errors of weft/control.h hold for each call with a deadline.
 */
#ifndef WEFT_ROLLOUT_H
#define WEFT_ROLLOUT_H

#include <weft/config.h>

WEFT_BEGIN_DECLS

#define WEFT_ROLLOUT_METRICS_MAX 4
#define WEFT_ROLLOUT_STEPS_MAX 8

struct weft_rollout_metric {
	const char *name;
	bool maximize; /* false: lower is better */
};

struct weft_rollout_opts {
	size_t size;
	/* At least one; a NULL name ends the list. Tuning optimizes the first */
	struct weft_rollout_metric metrics[WEFT_ROLLOUT_METRICS_MAX];
	/* The share of hosts at each stage, rising and below 100; 0 ends the list. Default 5, 20, 50 */
	unsigned int percents[WEFT_ROLLOUT_STEPS_MAX];
	unsigned int trials; /* values that tuning tries, 2 to 32; default 8 */
	uint64_t hold_ns;    /* how long a stage is measured, 500 ms to 24 h; default 1 minute */
	double tolerance;    /* how much worse a metric may get, as a fraction up to 100; default 0.1 */
	/* A call makes several requests to the store. This limits each, within the call's deadline; default 0: no limit */
	uint64_t request_timeout_ns;
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_rollout_opts_init(struct weft_rollout_opts *opts, size_t size);

/*
 * Starts to roll out a value of the key's present type; id may be NULL. Copies its arguments. Errors: -WEFT_ECONFLICT
 * (another is in progress), -WEFT_ENOENT, -WEFT_EINVAL (also for a key with a lease, or of weft's own), -WEFT_EMSGSIZE
 * (beyond 16 KiB), and the errors of weft_config_commit. Thread: owner.
 */
WEFT_API int weft_rollout_start(struct weft_control *control, const char *ns, const char *path,
				const struct weft_value *value, const struct weft_rollout_opts *opts,
				uint64_t deadline_ns, uint64_t *id);
/* Starts a search for a number's best value from low to high, which is then rolled out. Otherwise as above. Thread: owner. */
WEFT_API int weft_rollout_tune(struct weft_control *control, const char *ns, const char *path, double low, double high,
			       const struct weft_rollout_opts *opts, uint64_t deadline_ns, uint64_t *id);
/* Has the current rollout reverted. Of opts, it uses only request_timeout_ns; opts and id may be NULL.
 * Errors: -WEFT_ENOENT, -WEFT_ECONFLICT (its result is decided). Thread: owner. */
WEFT_API int weft_rollout_abort(struct weft_control *control, const struct weft_rollout_opts *opts,
				uint64_t deadline_ns, uint64_t *id);

/* Read-only. Fields may be added at the end. */
struct weft_rollout_status {
	uint64_t id;
	uint64_t revision;  /* of its latest change */
	const char *key;    /* NAMESPACE/PATH */
	const char *phase;  /* baseline, tuning, canary, promoting, reverting, completed or reverted */
	const char *reason; /* why it is reverted, or "" */
	bool is_finished, is_reverted;
	const struct weft_value *from, *to;
	const struct weft_value *state; /* the map rollout/state, which docs/observe/rollouts.md describes */
	const char *const *hosts;       /* that take part, canaries first */
	unsigned int host_count, canary_count;
};

/* Gets the latest rollout, by a linearizable read. The caller owns the result. Errors: -WEFT_ENOENT, -WEFT_EVERSION,
 * -WEFT_EINVAL, -WEFT_ENOMEM. Thread: owner. */
WEFT_API int weft_rollout_get(struct weft_control *control, uint64_t deadline_ns, struct weft_rollout_status **out);
/* Frees *status, which may be NULL, and sets it to NULL. Thread: any. */
WEFT_API void weft_rollout_status_free(struct weft_rollout_status **status);

WEFT_END_DECLS

#endif
