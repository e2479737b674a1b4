/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A staged change of one configuration key, as a pure state machine (docs/observe/rollouts.md). It measures a baseline, optionally searches
 * for a value, and then compares a growing set of canary hosts with the others. It has no clock: it counts samples.
 */
#ifndef WEFT_ADAPTIVE_ROLLOUT_H
#define WEFT_ADAPTIVE_ROLLOUT_H

#include <weft/value.h>
#include <weft_internal/adaptive/policy.h>
#include <weft_internal/adaptive/tune.h>

/* In POLICY_NAMESPACE. Readers find a staged value by the last four (client/staged.c). */
#define ROLLOUT_FOLDER "rollout/"
#define ROLLOUT_STATE "rollout/state"
#define ROLLOUT_REWRITTEN "rollout/rewritten" /* the revision at which a leader last rewrote the key */
#define ROLLOUT_KEY "rollout/key"
#define ROLLOUT_FROM "rollout/from"
#define ROLLOUT_TO "rollout/to"
#define ROLLOUT_HOSTS "rollout/hosts/"

#define ROLLOUT_VERSION 1
#define ROLLOUT_VALUE_MAX_BYTES 16384u /* encoded; the same as STAGED_VALUE_MAX_BYTES */
#define ROLLOUT_NAME_MAX 64
#define ROLLOUT_METRICS_MAX 4
#define ROLLOUT_STEPS_MAX 8
#define ROLLOUT_HOSTS_MAX 1024 /* that take part; any others get the value at the end */
#define ROLLOUT_SAMPLES 10     /* that a stage needs at least */
#define ROLLOUT_HOLD_MIN_MS 500
#define ROLLOUT_HOLD_MAX_MS 86400000

enum rollout_phase {
	ROLLOUT_BASELINE,
	ROLLOUT_TUNING,
	ROLLOUT_CANARY,
	ROLLOUT_PROMOTING, /* decided; the key has yet to be set */
	ROLLOUT_REVERTING, /* decided; watchers have yet to be notified */
	ROLLOUT_COMPLETED,
	ROLLOUT_REVERTED,
};

struct rollout_metric {
	char name[128];
	bool is_higher_better;
};

/* One value per metric; NAN: missing. */
struct rollout_host {
	char name[ROLLOUT_NAME_MAX + 1];
	double values[ROLLOUT_METRICS_MAX];
};

/* What is stored. */
struct rollout {
	enum rollout_phase phase;
	char reason[200];   /* why it is reverted */
	int64_t id;         /* also seeds the choice of hosts */
	int64_t hold_ms;    /* the time of ROLLOUT_SAMPLES samples */
	double tolerance;   /* how much worse than expected a metric may get, as a fraction */
	unsigned int step;  /* an index in percents */
	struct tune search; /* of a tune; trials_max is 0 otherwise */
	unsigned int step_count, metric_count, host_count;
	unsigned int percents[ROLLOUT_STEPS_MAX];
	struct rollout_metric metrics[ROLLOUT_METRICS_MAX];
	struct rollout_host hosts[ROLLOUT_HOSTS_MAX]; /* canaries first, with their baselines */
};

/* The measurements of the current stage. All zero at its start; a new leader starts the stage again. */
struct rollout_stage {
	unsigned int rounds, samples, gaps;
	struct {
		double observed, expected, squares; /* sums; the last of the squared differences */
	} of[ROLLOUT_METRICS_MAX];
	unsigned int host_count;
	struct rollout_host sums[ROLLOUT_HOSTS_MAX]; /* for the baseline */
	unsigned int counts[ROLLOUT_HOSTS_MAX];
};

struct rollout_sample {
	const char *leader; /* becomes a canary last */
	unsigned int host_count;
	struct rollout_host hosts[ROLLOUT_HOSTS_MAX];
};

/* True: the stage is over and *rollout has changed. The stage's evidence is then added to decision, and *stage is zeroed. */
bool weft__rollout_observe(struct rollout *rollout, struct rollout_stage *stage, const struct rollout_sample *sample,
			   struct policy_decision *decision);
void weft__rollout_revert(struct rollout *rollout, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* How many of the first hosts have the staged value. */
unsigned int weft__rollout_canaries(const struct rollout *rollout);
/* The index of the host with that name, or count. */
unsigned int weft__rollout_find_host(const struct rollout_host *hosts, unsigned int count, const char *name);

bool weft__rollout_is_metric_name(const char *name);
const char *weft__rollout_phase_name(enum rollout_phase phase);
/* Gives. -WEFT_ENOMEM, -WEFT_EINVAL. */
int weft__rollout_encode(const struct rollout *rollout, struct weft_value **out);
/* Checks any value. -WEFT_EVERSION, -WEFT_EINVAL; *out is then undefined. */
int weft__rollout_decode(const struct weft_value *value, struct rollout *out);

#endif
