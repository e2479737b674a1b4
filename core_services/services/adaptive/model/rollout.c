/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Canaries are judged by difference in differences: they are expected at their own baseline, plus what the other hosts have
 * changed since theirs. A one-sided t-test of the samples then asks whether they are worse than that by more than the tolerance.
 */
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft_internal/adaptive/rollout.h>

#define WARM_UP_ROUNDS 2 /* are ignored, while programs pick up a value */
#define SAMPLES_MIN 3
#define SAMPLES_MAX (3 * ROLLOUT_SAMPLES)
#define GAPS_MAX 8

enum verdict { HEALTHY, UNDECIDED, HARMFUL };

struct estimate {
	double expected, harm, margin; /* harm is negative for an improvement, and uncertain by margin */
};

unsigned int weft__rollout_find_host(const struct rollout_host *hosts, unsigned int count, const char *name)
{
	unsigned int i = 0;

	while (i < count && strcmp(hosts[i].name, name) != 0)
		i++;
	return i;
}

/* The first metric that host, which may be NULL, lacks; NULL if it has all. */
static const char *find_missing(const struct rollout *rollout, const struct rollout_host *host)
{
	for (unsigned int m = 0; m < rollout->metric_count; m++)
		if (!host || !isfinite(host->values[m]))
			return rollout->metrics[m].name;
	return NULL;
}

/* ---- the baseline ---- */

static void add_to_baseline(const struct rollout *rollout, struct rollout_stage *stage, const struct rollout_host *host)
{
	unsigned int at = weft__rollout_find_host(stage->sums, stage->host_count, host->name);

	if (find_missing(rollout, host) || at == ROLLOUT_HOSTS_MAX)
		return;
	stage->host_count = MAX(stage->host_count, at + 1);
	memcpy(stage->sums[at].name, host->name, sizeof host->name);
	stage->counts[at]++;
	for (unsigned int m = 0; m < rollout->metric_count; m++)
		stage->sums[at].values[m] += host->values[m];
}

/* A Fisher-Yates shuffle, so that the same hosts do not take every risk. */
static void order_hosts(struct rollout *rollout, const char *leader)
{
	unsigned int last = weft__rollout_find_host(rollout->hosts, rollout->host_count, leader);
	uint64_t random = (uint64_t)rollout->id;

	for (unsigned int left = rollout->host_count; left > 1; left--, last = left) {
		struct rollout_host host = rollout->hosts[left - 1];
		unsigned int pick;

		random = random * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
		pick = last < left ? last : (unsigned int)(random >> 33) % left;
		rollout->hosts[left - 1] = rollout->hosts[pick];
		rollout->hosts[pick] = host;
	}
}

static bool measure_baseline(struct rollout *rollout, struct rollout_stage *stage, const struct rollout_sample *sample)
{
	for (unsigned int i = 0; i < sample->host_count; i++)
		add_to_baseline(rollout, stage, &sample->hosts[i]);
	if (++stage->samples < ROLLOUT_SAMPLES)
		return false;
	rollout->host_count = 0;
	for (unsigned int i = 0; i < stage->host_count; i++) {
		if (stage->counts[i] < ROLLOUT_SAMPLES / 2)
			continue;
		for (unsigned int m = 0; m < rollout->metric_count; m++)
			stage->sums[i].values[m] /= stage->counts[i];
		rollout->hosts[rollout->host_count++] = stage->sums[i];
	}
	order_hosts(rollout, sample->leader);
	rollout->phase = rollout->search.trials_max ? ROLLOUT_TUNING : ROLLOUT_CANARY;
	if (rollout->host_count < 2)
		weft__rollout_revert(rollout,
				     "a comparison needs 2 hosts that report every metric, but there are %u: "
				     "check the names with weft stats --all-hosts",
				     rollout->host_count);
	return true;
}

/* ---- the comparison ---- */

/* A sample needs every canary and half of the other hosts. False: it is a gap, and `why` says what is missing. */
static bool add_sample(const struct rollout *rollout, struct rollout_stage *stage, const struct rollout_sample *sample,
		       char *why, size_t why_bytes)
{
	unsigned int canaries = weft__rollout_canaries(rollout), controls = 0;
	double observed[ROLLOUT_METRICS_MAX] = {0}, baseline[ROLLOUT_METRICS_MAX] = {0};
	double drift[ROLLOUT_METRICS_MAX] = {0};

	for (unsigned int i = 0; i < rollout->host_count; i++) {
		const struct rollout_host *before = &rollout->hosts[i];
		unsigned int at = weft__rollout_find_host(sample->hosts, sample->host_count, before->name);
		const char *missing = find_missing(rollout, at < sample->host_count ? &sample->hosts[at] : NULL);

		if (missing)
			snprintf(why, why_bytes, "%.64s does not report %.100s", before->name, missing);
		if (missing && i < canaries)
			return false;
		controls += !missing && i >= canaries;
		for (unsigned int m = 0; !missing && m < rollout->metric_count; m++) {
			if (i < canaries) {
				observed[m] += sample->hosts[at].values[m] / canaries;
				baseline[m] += before->values[m] / canaries;
			} else {
				drift[m] += sample->hosts[at].values[m] - before->values[m];
			}
		}
	}
	if (!controls || 2 * controls < rollout->host_count - canaries)
		return false;
	for (unsigned int m = 0; m < rollout->metric_count; m++) {
		double expected = baseline[m] + drift[m] / controls;

		stage->of[m].observed += observed[m];
		stage->of[m].expected += expected;
		stage->of[m].squares += (observed[m] - expected) * (observed[m] - expected);
	}
	stage->samples++;
	return true;
}

static struct estimate estimate(const struct rollout *rollout, const struct rollout_stage *stage, unsigned int m)
{
	/* Student's t at 99 %, one-sided, from 2 degrees of freedom. Larger samples keep the last, which errs on the wide side. */
	static const double critical[] = {6.965, 4.541, 3.747, 3.365, 3.143, 2.998, 2.896, 2.821};
	double n = stage->samples, mean = (stage->of[m].observed - stage->of[m].expected) / n;
	double variance = fmax(0, stage->of[m].squares - n * mean * mean) / (n - 1);

	/* The baseline is a mean of noisy samples too. */
	return (struct estimate){fabs(stage->of[m].expected / n), rollout->metrics[m].is_higher_better ? -mean : mean,
				 critical[MIN(stage->samples, ROLLOUT_SAMPLES) - SAMPLES_MIN] *
					 sqrt(variance / n + variance / ROLLOUT_SAMPLES)};
}

static enum verdict judge(const struct rollout *rollout, const struct rollout_stage *stage, unsigned int m)
{
	struct estimate found = estimate(rollout, stage, m);
	double excess = found.harm - rollout->tolerance * found.expected;

	if (excess > found.margin)
		return HARMFUL;
	if (stage->samples >= ROLLOUT_SAMPLES && excess <= -found.margin)
		return HEALTHY;
	if (stage->samples < SAMPLES_MAX)
		return UNDECIDED;
	return excess <= 0 ? HEALTHY : HARMFUL;
}

static void end_trial(struct rollout *rollout, const struct rollout_stage *stage, bool harms_others)
{
	struct estimate found = estimate(rollout, stage, 0);
	struct tune *search = &rollout->search;
	struct tune_trial trial = {.cost = harms_others ? INFINITY : found.harm / (found.expected ?: 1),
				   .is_better = !harms_others && found.harm + found.margin < 0};

	if (weft__tune_next(search, &trial.value))
		search->trials[search->trial_count++] = trial;
	if (weft__tune_next(search, &trial.value))
		return;
	rollout->phase = ROLLOUT_CANARY;
	if (!weft__tune_best(search))
		weft__rollout_revert(rollout, "no value that was tried improves %.100s", rollout->metrics[0].name);
}

static void widen(struct rollout *rollout)
{
	unsigned int canaries = weft__rollout_canaries(rollout);

	while (rollout->step + 1 < rollout->step_count && weft__rollout_canaries(rollout) == canaries)
		rollout->step++;
	if (weft__rollout_canaries(rollout) == canaries)
		rollout->phase = ROLLOUT_PROMOTING;
}

static bool compare(struct rollout *rollout, struct rollout_stage *stage, const struct rollout_sample *sample)
{
	enum verdict worst = HEALTHY;
	unsigned int culprit = 0;
	char why[sizeof rollout->reason] = "";

	if (!add_sample(rollout, stage, sample, why, sizeof why)) {
		if (++stage->gaps == GAPS_MAX)
			weft__rollout_revert(rollout, "%s", why);
		return stage->gaps == GAPS_MAX;
	}
	if (stage->samples < SAMPLES_MIN)
		return false;
	for (unsigned int m = 0; m < rollout->metric_count; m++) {
		enum verdict verdict = judge(rollout, stage, m);

		worst = MAX(worst, verdict);
		culprit = verdict == HARMFUL ? m : culprit;
	}
	if (worst == UNDECIDED)
		return false;
	if (rollout->phase == ROLLOUT_TUNING)
		end_trial(rollout, stage, culprit > 0);
	else if (worst == HARMFUL)
		weft__rollout_revert(rollout, "%.100s was %.4g on %u of %u hosts, where %.4g was expected",
				     rollout->metrics[culprit].name, stage->of[culprit].observed / stage->samples,
				     weft__rollout_canaries(rollout), rollout->host_count,
				     stage->of[culprit].expected / stage->samples);
	else
		widen(rollout);
	return true;
}

bool weft__rollout_observe(struct rollout *rollout, struct rollout_stage *stage, const struct rollout_sample *sample,
			   struct policy_decision *decision)
{
	bool is_baseline = rollout->phase == ROLLOUT_BASELINE;

	if (rollout->phase > ROLLOUT_CANARY || stage->rounds++ < (is_baseline ? 1 : WARM_UP_ROUNDS))
		return false;
	if (!(is_baseline ? measure_baseline : compare)(rollout, stage, sample))
		return false;
	for (unsigned int m = 0; !is_baseline && stage->samples && m < rollout->metric_count; m++)
		weft__policy_add_evidence(decision, rollout->metrics[m].name, "",
					  stage->of[m].observed / stage->samples,
					  stage->of[m].expected / stage->samples);
	memset(stage, 0, sizeof *stage);
	return true;
}
