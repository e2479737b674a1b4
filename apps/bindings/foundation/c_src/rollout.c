/* SPDX-License-Identifier: Apache-2.0 */
/* Operations on rollouts. */
#include "bridge.h"

#include <stdlib.h>
#include <string.h>
#include <weft/rollout.h>

/* Separates words in place. The options borrow from metrics. */
static int read_lists(char *metrics, char *steps, struct weft_rollout_opts *opts)
{
	for (size_t i = 0; metrics && *metrics && i < WEFT_ROLLOUT_METRICS_MAX; i++) {
		const char *word = strsep(&metrics, " ");

		opts->metrics[i] = (struct weft_rollout_metric){word + (*word != 0), *word == '+'};
	}
	if (*steps)
		memset(opts->percents, 0, sizeof opts->percents);
	for (size_t i = 0; steps && *steps && i < WEFT_ROLLOUT_STEPS_MAX; i++)
		opts->percents[i] = (unsigned int)strtoul(strsep(&steps, " "), NULL, 10);
	if ((metrics && *metrics) || (steps && *steps))
		return weft_set_error(WEFT_EINVAL, "a rollout takes at most %d metrics and %d steps",
				      WEFT_ROLLOUT_METRICS_MAX, WEFT_ROLLOUT_STEPS_MAX);
	return 0;
}

static int start_with(const struct port_request *r, const struct weft_rollout_opts *opts)
{
	struct weft_value bytes = weft_value_bytes(r->arg[2], r->len_bytes[2]), *parsed = NULL;
	int rc = 0;

	if (strcmp(r->arg[1], "range") == 0) {
		char *high;
		double low = strtod(r->arg[2], &high);

		return weft_rollout_tune(bridge_control, "foundation", r->arg[0], low, strtod(high, NULL), opts,
					 r->deadline_ns, NULL);
	}
	if (strcmp(r->arg[1], "yaml") == 0)
		rc = weft_value_from_yaml(r->arg[2], r->len_bytes[2], NULL, NULL, &parsed);
	if (rc == 0)
		rc = weft_rollout_start(bridge_control, "foundation", r->arg[0], parsed ?: &bytes, opts, r->deadline_ns,
					NULL);
	weft_value_free(&parsed);
	return rc;
}

/*
 * path, "yaml" | "bytes" | "range", value or "LOW HIGH", metrics as "+NAME -NAME"; then, each "" for the default: steps, hold time
 * in milliseconds, tolerance in percent, trials
 */
static int start(const struct port_request *r)
{
	char *metrics = allocated(strdup(r->arg[3])), *steps = allocated(strdup(r->arg[4]));
	struct weft_rollout_opts opts;
	int rc;

	weft_rollout_opts_init(&opts, sizeof opts);
	if (*r->arg[5])
		opts.hold_ns = strtoull(r->arg[5], NULL, 10) * 1000000;
	if (*r->arg[6])
		opts.tolerance = strtod(r->arg[6], NULL) / 100;
	if (*r->arg[7])
		opts.trials = (unsigned int)strtoul(r->arg[7], NULL, 10);
	rc = read_lists(metrics, steps, &opts) ?: start_with(r, &opts);
	free(metrics);
	free(steps);
	return rc;
}

static int get_status(const struct port_request *r)
{
	struct weft_rollout_status *status;
	int rc = weft_rollout_get(bridge_control, r->deadline_ns, &status);

	if (rc < 0)
		return rc;
	reply(r->id, "row", "sssvv", status->key, status->phase, status->reason, status->from, status->to);
	for (unsigned int i = 0; i < status->canary_count; i++)
		reply(r->id, "row", "s", status->hosts[i]);
	weft_rollout_status_free(&status);
	return 0;
}

static int abort_rollout(const struct port_request *r)
{
	return weft_rollout_abort(bridge_control, NULL, r->deadline_ns, NULL);
}

const struct port_operation rollout_operations[] = {
	{"rollout_start", "ssbsssss", start},
	{"rollout_status", "", get_status},
	{"rollout_abort", "", abort_rollout},
	{0},
};
