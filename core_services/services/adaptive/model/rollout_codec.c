/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A rollout as a configuration value (docs/observe/rollouts.md). Anyone who may write the namespace can store anything there.
 */
#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <weft/errors.h>
#include <weft_internal/adaptive/rollout.h>

#define FIELD_COUNT(fields) (sizeof(fields) / sizeof *(fields))

static const char *const phases[] = {"baseline", "tuning", "canary", "promoting", "reverting", "completed", "reverted"};

const char *weft__rollout_phase_name(enum rollout_phase phase)
{
	return phases[phase];
}

void weft__rollout_revert(struct rollout *rollout, const char *format, ...)
{
	va_list arguments;

	va_start(arguments, format);
	vsnprintf(rollout->reason, sizeof rollout->reason, format, arguments);
	va_end(arguments);
	rollout->phase = ROLLOUT_REVERTING;
}

unsigned int weft__rollout_canaries(const struct rollout *rollout)
{
	if (rollout->phase < ROLLOUT_TUNING || rollout->phase > ROLLOUT_PROMOTING)
		return 0;
	return MAX(1, rollout->host_count * rollout->percents[rollout->step] / 100);
}

bool weft__rollout_is_metric_name(const char *name)
{
	return *name && strlen(name) < sizeof((struct rollout_metric){0}.name) &&
	       !name[strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789_")];
}

/* ---- encoding ---- */

typedef int item_fn(const struct rollout *rollout, unsigned int index, struct weft_value **out);

static int encode_step(const struct rollout *rollout, unsigned int index, struct weft_value **out)
{
	struct weft_value percent = weft_value_integer(rollout->percents[index]);

	return weft_value_copy(&percent, out);
}

static int encode_metric(const struct rollout *rollout, unsigned int index, struct weft_value **out)
{
	struct weft_field fields[] = {{"name", weft_value_string(rollout->metrics[index].name)},
				      {"maximize", weft_value_boolean(rollout->metrics[index].is_higher_better)}};

	return weft_value_map(fields, FIELD_COUNT(fields), out);
}

static int encode_host(const struct rollout *rollout, unsigned int index, struct weft_value **out)
{
	struct weft_value row[1 + ROLLOUT_METRICS_MAX] = {weft_value_string(rollout->hosts[index].name)};

	for (unsigned int m = 0; m < rollout->metric_count; m++)
		row[1 + m] = weft_value_float(rollout->hosts[index].values[m]);
	return weft_value_list(row, 1 + rollout->metric_count, out);
}

static int encode_trial(const struct rollout *rollout, unsigned int index, struct weft_value **out)
{
	const struct tune_trial *trial = &rollout->search.trials[index];
	struct weft_field fields[] = {{"value", weft_value_float(trial->value)},
				      {"cost", weft_value_float(trial->cost)},
				      {"better", weft_value_boolean(trial->is_better)}};

	return weft_value_map(fields, FIELD_COUNT(fields), out);
}

static int encode_list(const struct rollout *rollout, unsigned int count, item_fn *encode, struct weft_value **out)
{
	struct weft_value *owned[ROLLOUT_HOSTS_MAX], items[ROLLOUT_HOSTS_MAX] = {0};
	unsigned int made = 0;
	int rc = 0;

	for (; made < count && (rc = encode(rollout, made, &owned[made])) == 0; made++)
		items[made] = *owned[made];
	rc = rc ?: weft_value_list(items, count, out);
	while (made--)
		weft_value_free(&owned[made]);
	return rc;
}

int weft__rollout_encode(const struct rollout *rollout, struct weft_value **out)
{
	const struct tune *search = &rollout->search;
	struct weft_value *lists[4] = {0};
	int rc = encode_list(rollout, rollout->step_count, encode_step, &lists[0]);

	rc = rc ?: encode_list(rollout, rollout->metric_count, encode_metric, &lists[1]);
	rc = rc ?: encode_list(rollout, rollout->host_count, encode_host, &lists[2]);
	rc = rc ?: encode_list(rollout, search->trial_count, encode_trial, &lists[3]);
	if (rc == 0) {
		struct weft_field fields[] = {
			{"version", weft_value_integer(ROLLOUT_VERSION)},
			{"id", weft_value_integer(rollout->id)},
			{"phase", weft_value_string(phases[rollout->phase])},
			{"reason", weft_value_string(rollout->reason)},
			{"hold_ms", weft_value_integer(rollout->hold_ms)},
			{"tolerance", weft_value_float(rollout->tolerance)},
			{"step", weft_value_integer(rollout->step)},
			{"steps", *lists[0]},
			{"metrics", *lists[1]},
			{"hosts", *lists[2]},
			{"trials", *lists[3]},
			{"trials_max", weft_value_integer(search->trials_max)},
			{"low", weft_value_float(search->low)},
			{"high", weft_value_float(search->high)},
			{"current", weft_value_float(search->current)},
			{"integer", weft_value_boolean(search->is_integer)},
		};

		rc = weft_value_map(fields, FIELD_COUNT(fields), out);
	}
	for (size_t i = 0; i < FIELD_COUNT(lists); i++)
		weft_value_free(&lists[i]);
	return rc;
}

/* ---- decoding: each reader names its field in *flaw if that is invalid, and returns something harmless ---- */

static double check_number(struct weft_value value, double low, double high, const char *name, const char **flaw)
{
	double number = value.type == WEFT_VALUE_INTEGER ? (double)value.integer : NAN;

	number = value.type == WEFT_VALUE_FLOAT ? value.real : number;
	if (number >= low && number <= high)
		return number;
	*flaw = name;
	return low;
}

static double read_number(const struct weft_value *map, const char *name, double low, double high, const char **flaw)
{
	return check_number(weft_value_find(map, name), low, high, name, flaw);
}

static bool read_flag(const struct weft_value *map, const char *name)
{
	struct weft_value value = weft_value_find(map, name);

	return value.type == WEFT_VALUE_BOOLEAN && value.boolean;
}

static void read_text(struct weft_value value, char *out, size_t size_bytes, const char *name, const char **flaw)
{
	if (value.type == WEFT_VALUE_STRING && value.len_bytes < size_bytes)
		memcpy(out, value.string, value.len_bytes + 1);
	else
		*flaw = name;
}

static struct weft_value read_list(const struct weft_value *map, const char *name, size_t min, size_t max,
				   unsigned int *count, const char **flaw)
{
	struct weft_value list = weft_value_find(map, name);

	if (list.type == WEFT_VALUE_LIST && weft_value_count(&list) >= min && weft_value_count(&list) <= max)
		*count = (unsigned int)weft_value_count(&list);
	else
		*flaw = name;
	return list;
}

static void decode_search(const struct weft_value *value, struct tune *out, const char **flaw)
{
	struct weft_value list;

	out->trials_max = (unsigned int)read_number(value, "trials_max", 0, TUNE_TRIALS_MAX, flaw);
	if (!out->trials_max)
		return;
	out->low = read_number(value, "low", -TUNE_BOUND_MAX, TUNE_BOUND_MAX, flaw);
	out->high = read_number(value, "high", out->low, TUNE_BOUND_MAX, flaw);
	out->current = read_number(value, "current", -INFINITY, INFINITY, flaw);
	out->is_integer = read_flag(value, "integer");
	list = read_list(value, "trials", 0, out->trials_max, &out->trial_count, flaw);
	for (unsigned int i = 0; i < out->trial_count; i++) {
		struct weft_value item = weft_value_at(&list, i);

		out->trials[i].value = read_number(&item, "value", out->low, out->high, flaw);
		out->trials[i].cost = read_number(&item, "cost", -INFINITY, INFINITY, flaw);
		out->trials[i].is_better = read_flag(&item, "better");
	}
}

static void decode_lists(const struct weft_value *value, struct rollout *out, const char **flaw)
{
	struct weft_value list = read_list(value, "steps", 1, ROLLOUT_STEPS_MAX, &out->step_count, flaw);
	bool has_canaries = out->phase >= ROLLOUT_TUNING && out->phase <= ROLLOUT_PROMOTING;

	for (unsigned int i = 0; i < out->step_count; i++)
		out->percents[i] = (unsigned int)check_number(weft_value_at(&list, i), i ? out->percents[i - 1] + 1 : 1,
							      99, "steps", flaw);
	list = read_list(value, "metrics", 1, ROLLOUT_METRICS_MAX, &out->metric_count, flaw);
	for (unsigned int m = 0; m < out->metric_count; m++) {
		struct weft_value item = weft_value_at(&list, m);

		read_text(weft_value_find(&item, "name"), out->metrics[m].name, sizeof out->metrics[m].name, "metrics",
			  flaw);
		out->metrics[m].is_higher_better = read_flag(&item, "maximize");
	}
	list = read_list(value, "hosts", has_canaries ? 2 : 0, ROLLOUT_HOSTS_MAX, &out->host_count, flaw);
	for (unsigned int i = 0; i < out->host_count; i++) {
		struct weft_value row = weft_value_at(&list, i);

		read_text(weft_value_at(&row, 0), out->hosts[i].name, sizeof out->hosts[i].name, "hosts", flaw);
		for (unsigned int m = 0; m < out->metric_count; m++)
			out->hosts[i].values[m] = check_number(weft_value_at(&row, 1 + m), -INFINITY, INFINITY, "hosts",
							       flaw);
	}
}

int weft__rollout_decode(const struct weft_value *value, struct rollout *out)
{
	const char *flaw = NULL;
	char phase[16] = "";

	if (read_number(value, "version", 1, INFINITY, &flaw) > ROLLOUT_VERSION)
		return weft_set_error(WEFT_EVERSION, ROLLOUT_STATE " was written by a later version of weft: upgrade");
	memset(out, 0, sizeof *out);
	read_text(weft_value_find(value, "phase"), phase, sizeof phase, "phase", &flaw);
	while (out->phase < ROLLOUT_REVERTED && strcmp(phases[out->phase], phase) != 0)
		out->phase++;
	if (strcmp(phases[out->phase], phase) != 0)
		flaw = "phase";
	read_text(weft_value_find(value, "reason"), out->reason, sizeof out->reason, "reason", &flaw);
	out->id = (int64_t)read_number(value, "id", 0, TUNE_BOUND_MAX, &flaw);
	out->hold_ms = (int64_t)read_number(value, "hold_ms", ROLLOUT_HOLD_MIN_MS, ROLLOUT_HOLD_MAX_MS, &flaw);
	out->tolerance = read_number(value, "tolerance", 0, 100, &flaw);
	decode_lists(value, out, &flaw);
	out->step = (unsigned int)read_number(value, "step", 0, out->step_count ? out->step_count - 1 : 0, &flaw);
	decode_search(value, &out->search, &flaw);
	if (flaw)
		return weft_set_error(WEFT_EINVAL,
				      ROLLOUT_STATE " has an invalid \"%s\": remove it with "
						    "weft config delete -n weft --recursive rollout",
				      flaw);
	return 0;
}
