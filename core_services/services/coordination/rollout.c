/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks and stores the plan of a rollout, and reads its state.
 */
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/opts.h>
#include <weft/rollout.h>
#include <weft/service.h>
#include <weft_internal/adaptive/rollout.h>

#define NS_PER_MS UINT64_C(1000000)

_Static_assert(WEFT_ROLLOUT_METRICS_MAX == ROLLOUT_METRICS_MAX && WEFT_ROLLOUT_STEPS_MAX == ROLLOUT_STEPS_MAX,
	       "the options fit the stored plan");

struct stored_rollout {
	struct weft_rollout_status status;
	struct weft_value *state, *key, *from, *to;
	struct rollout rollout;
	const char *hosts[ROLLOUT_HOSTS_MAX];
};

struct rollout_request {
	struct weft_control *control;
	const char *ns, *path;
	uint64_t deadline_ns, timeout_ns;
	const struct weft_value *value; /* NULL: search from low to high */
	double low, high;
};

static uint64_t next_deadline(const struct rollout_request *request)
{
	uint64_t now_ns = weft_clock_now(weft_worker_clock(weft_control_worker(request->control)));
	uint64_t left_ns = request->deadline_ns > now_ns ? request->deadline_ns - now_ns : 0;

	return request->timeout_ns && request->timeout_ns < left_ns ? now_ns + request->timeout_ns
								    : request->deadline_ns;
}

/* ---- the stored rollout ---- */

static int on_entry(const struct weft_config_entry *entry, void *user)
{
	static const char *const paths[] = {ROLLOUT_STATE, ROLLOUT_KEY, ROLLOUT_FROM, ROLLOUT_TO};
	struct stored_rollout *stored = user;
	struct weft_value **values[] = {&stored->state, &stored->key, &stored->from, &stored->to};

	if (strcmp(entry->path, ROLLOUT_STATE) == 0)
		stored->status.revision = entry->revision;
	for (size_t i = 0; i < sizeof paths / sizeof *paths; i++)
		if (strcmp(entry->path, paths[i]) == 0) {
			weft_value_free(values[i]);
			return weft_value_copy(&entry->value, values[i]);
		}
	return 0;
}

static void fill_status(struct stored_rollout *stored)
{
	const struct rollout *rollout = &stored->rollout;

	for (unsigned int i = 0; i < rollout->host_count; i++)
		stored->hosts[i] = rollout->hosts[i].name;
	stored->status = (struct weft_rollout_status){
		.id = (uint64_t)rollout->id,
		.revision = stored->status.revision,
		.key = stored->key->string,
		.phase = weft__rollout_phase_name(rollout->phase),
		.reason = rollout->reason,
		.is_finished = rollout->phase >= ROLLOUT_COMPLETED,
		.is_reverted = rollout->phase == ROLLOUT_REVERTED,
		.from = stored->from,
		.to = stored->to,
		.state = stored->state,
		.hosts = stored->hosts,
		.host_count = rollout->host_count,
		.canary_count = weft__rollout_canaries(rollout),
	};
}

/* Sets the revision also with -WEFT_ENOENT, so that a partly deleted rollout can be replaced. */
static int load(struct weft_control *control, uint64_t deadline_ns, struct stored_rollout *stored)
{
	struct weft_config_range range = {POLICY_NAMESPACE, ROLLOUT_FOLDER, .how = WEFT_CONFIG_LINEARIZABLE};
	int rc;

	stored->status.revision = 0;
	rc = weft_config_list(control, &range, deadline_ns, on_entry, stored, NULL);
	if (rc < 0)
		return rc;
	if (!stored->status.revision || !stored->from || !stored->to || !stored->key ||
	    stored->key->type != WEFT_VALUE_STRING)
		return weft_set_error(WEFT_ENOENT, "there is no rollout");
	rc = weft__rollout_decode(stored->state, &stored->rollout);
	if (rc == 0)
		fill_status(stored);
	return rc;
}

/* Fills in the first operation with the state. -WEFT_ECONFLICT if that has changed since it was loaded. */
static int save(struct weft_control *control, const struct stored_rollout *stored, struct weft_config_op *ops,
		size_t count, uint64_t deadline_ns)
{
	struct weft_config_compare unchanged = {.path = ROLLOUT_STATE, .revision = stored->status.revision};
	struct weft_config_txn txn = {POLICY_NAMESPACE, &unchanged, 1, ops, .op_count = count};
	struct weft_value *state;
	int rc = weft__rollout_encode(&stored->rollout, &state);

	if (rc < 0)
		return rc;
	ops[0] = (struct weft_config_op){WEFT_CONFIG_SET, ROLLOUT_STATE, .value = *state};
	rc = weft_config_commit(control, &txn, deadline_ns, NULL);
	weft_value_free(&state);
	return rc;
}

static void free_stored(struct stored_rollout *stored)
{
	weft_value_free(&stored->state);
	weft_value_free(&stored->key);
	weft_value_free(&stored->from);
	weft_value_free(&stored->to);
	free(stored);
}

int weft_rollout_get(struct weft_control *control, uint64_t deadline_ns, struct weft_rollout_status **out)
{
	struct stored_rollout *stored = calloc(1, sizeof *stored);
	int rc;

	if (!stored)
		return weft_set_error(WEFT_ENOMEM, "no memory to read a rollout");
	rc = load(control, deadline_ns, stored);
	if (rc == 0)
		*out = &stored->status;
	else
		free_stored(stored);
	return rc;
}

void weft_rollout_status_free(struct weft_rollout_status **status)
{
	if (*status)
		free_stored(WEFT_CONTAINER_OF(*status, struct stored_rollout, status));
	*status = NULL;
}

int weft_rollout_abort(struct weft_control *control, const struct weft_rollout_opts *opts, uint64_t deadline_ns,
		       uint64_t *id)
{
	struct weft_config_op ops[] = {{0}, {.action = WEFT_CONFIG_DELETE_PREFIX, .path = ROLLOUT_HOSTS}};
	struct rollout_request request = {control, .deadline_ns = deadline_ns};
	struct stored_rollout *stored;
	struct weft_rollout_opts full;
	int rc = WEFT_OPTS_TAKE(weft_rollout_opts, &full, opts);

	if (rc < 0)
		return rc;
	request.timeout_ns = full.request_timeout_ns;
	stored = calloc(1, sizeof *stored);
	if (!stored)
		return weft_set_error(WEFT_ENOMEM, "no memory to abort a rollout");
	do {
		rc = load(control, next_deadline(&request), stored);
		if (rc == 0 && stored->rollout.phase >= ROLLOUT_PROMOTING)
			rc = weft_set_error(WEFT_ECONFLICT, "there is nothing to abort: the rollout of %s is %s",
					    stored->status.key, stored->status.phase);
		if (rc < 0)
			break;
		weft__rollout_revert(&stored->rollout, "it was aborted");
		rc = save(control, stored, ops, sizeof ops / sizeof *ops, next_deadline(&request));
	} while (rc == -WEFT_ECONFLICT);
	if (rc == 0 && id)
		*id = stored->status.id;
	free_stored(stored);
	return rc;
}

/* ---- planning ---- */

void weft_rollout_opts_init(struct weft_rollout_opts *opts, size_t size)
{
	static const struct weft_rollout_opts defaults = {.percents = {5, 20, 50},
							  .trials = 8,
							  .hold_ns = 60000 * NS_PER_MS,
							  .tolerance = 0.1};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

static int read_options(const struct weft_rollout_opts *opts, struct rollout *plan)
{
	memset(plan, 0, sizeof *plan);
	for (unsigned int i = 0; i < ROLLOUT_METRICS_MAX && opts->metrics[i].name; i++, plan->metric_count++) {
		const char *name = opts->metrics[i].name;

		if (!weft__rollout_is_metric_name(name))
			return weft_set_error(WEFT_EINVAL, "'%.40s' is not the name of a metric: see weft stats", name);
		memcpy(plan->metrics[i].name, name, strlen(name) + 1);
		plan->metrics[i].is_higher_better = opts->metrics[i].maximize;
	}
	for (unsigned int i = 0; i < ROLLOUT_STEPS_MAX && opts->percents[i]; i++, plan->step_count++) {
		if (opts->percents[i] > 99 || (i && opts->percents[i] <= opts->percents[i - 1]))
			return weft_set_error(WEFT_EINVAL, "a rollout's steps must be rising percentages below 100");
		plan->percents[i] = opts->percents[i];
	}
	plan->hold_ms = (int64_t)(opts->hold_ns / NS_PER_MS);
	plan->tolerance = opts->tolerance;
	if (!plan->metric_count || !plan->step_count)
		return weft_set_error(WEFT_EINVAL, "a rollout needs a metric to minimize or maximize, and a step");
	if (plan->hold_ms < ROLLOUT_HOLD_MIN_MS || plan->hold_ms > ROLLOUT_HOLD_MAX_MS)
		return weft_set_error(WEFT_EINVAL, "a rollout's hold time must be from 500 ms to 24 h");
	if (!(plan->tolerance >= 0 && plan->tolerance <= 100))
		return weft_set_error(WEFT_EINVAL, "a rollout's tolerance must be from 0 to 10000 %%");
	return 0;
}

static int check_value(const struct rollout_request *request, struct weft_value value)
{
	struct weft_config_op op = {WEFT_CONFIG_SET, request->path, .value = value};
	struct weft_config_txn txn = {.ns = request->ns, .ops = &op, .op_count = 1, .flags = WEFT_CONFIG_DRY_RUN};

	if (weft_value_encode(&value, NULL, 0) > ROLLOUT_VALUE_MAX_BYTES)
		return weft_set_error(WEFT_EMSGSIZE, "a rollout takes values of at most %u bytes",
				      ROLLOUT_VALUE_MAX_BYTES);
	return weft_config_commit(request->control, &txn, next_deadline(request), NULL);
}

/* Programs commonly ignore a value of the wrong type. Their metrics would stay healthy, and the typo would reach every host. */
static int plan_change(const struct rollout_request *request, const struct weft_value *from, struct weft_value *to)
{
	*to = *request->value;
	if (from->type == WEFT_VALUE_FLOAT && to->type == WEFT_VALUE_INTEGER)
		*to = weft_value_float((double)to->integer);
	if (from->type == to->type)
		return check_value(request, *to);
	return weft_set_error(
		WEFT_EINVAL,
		"%s has the type %s, but the new value has the type %s: correct it, or change the type with "
		"weft config set",
		request->path, weft_value_type_name(from->type), weft_value_type_name(to->type));
}

static int plan_search(const struct rollout_request *request, const struct weft_value *from, unsigned int trials,
		       struct tune *search)
{
	double low = request->low, high = request->high;

	*search = (struct tune){low, high, .is_integer = from->type == WEFT_VALUE_INTEGER, .trials_max = trials};
	if (trials < 2 || trials > TUNE_TRIALS_MAX)
		return weft_set_error(WEFT_EINVAL, "tuning takes 2 to %d trials", TUNE_TRIALS_MAX);
	if (!(low >= -TUNE_BOUND_MAX && low < high && high <= TUNE_BOUND_MAX))
		return weft_set_error(WEFT_EINVAL, "LOW must be less than HIGH, and both within %g of 0",
				      TUNE_BOUND_MAX);
	if (!search->is_integer && (from->type != WEFT_VALUE_FLOAT || isnan(from->real)))
		return weft_set_error(WEFT_EINVAL, "%s is not a number, so it cannot be tuned", request->path);
	search->current = search->is_integer ? (double)from->integer : from->real;
	if (!search->is_integer)
		return check_value(request, weft_value_float(low)) ?: check_value(request, weft_value_float(high));
	if (low != (double)(int64_t)low || high != (double)(int64_t)high)
		return weft_set_error(WEFT_EINVAL, "%s is an integer, so LOW and HIGH must be integers", request->path);
	return check_value(request, weft_value_integer((int64_t)low))
		       ?: check_value(request, weft_value_integer((int64_t)high));
}

static int store_plan(const struct rollout_request *request, const struct weft_rollout_opts *opts,
		      const struct weft_config_entry *from, struct stored_rollout *stored)
{
	char key[1100];
	struct weft_config_op ops[] = {{0},
				       {WEFT_CONFIG_SET, ROLLOUT_KEY, .value = {0}},
				       {WEFT_CONFIG_SET, ROLLOUT_FROM, .value = from->value},
				       {WEFT_CONFIG_SET, ROLLOUT_TO, .value = from->value},
				       {.action = WEFT_CONFIG_DELETE_PREFIX, .path = ROLLOUT_HOSTS}};
	int rc;

	if (from->lease)
		return weft_set_error(WEFT_EINVAL, "%s has a lease, which a rollout would remove", request->path);
	rc = read_options(opts, &stored->rollout) ?: check_value(request, from->value);
	if (rc == 0)
		rc = request->value ? plan_change(request, &from->value, &ops[3].value)
				    : plan_search(request, &from->value, opts->trials, &stored->rollout.search);
	snprintf(key, sizeof key, "%s/%s", request->ns, from->path + (*from->path == '/'));
	ops[1].value = weft_value_string(key);
	stored->rollout.id = (int64_t)from->as_of;
	return rc ?: save(request->control, stored, ops, sizeof ops / sizeof *ops, next_deadline(request));
}

static int start(struct rollout_request request, const struct weft_rollout_opts *opts, uint64_t *id)
{
	struct weft_config_entry *from = NULL;
	struct stored_rollout *stored;
	struct weft_rollout_opts full;
	int rc = WEFT_OPTS_TAKE(weft_rollout_opts, &full, opts);

	if (rc < 0)
		return rc;
	request.timeout_ns = full.request_timeout_ns;
	if (!request.ns || !request.path)
		return weft_set_error(WEFT_EINVAL, "a rollout needs a namespace and a path");
	if (strcmp(request.ns, WEFT_SERVICE_NAMESPACE) == 0 || strcmp(request.ns, POLICY_NAMESPACE) == 0)
		return weft_set_error(WEFT_EINVAL, "the namespace %s is weft's own, and cannot be changed in stages",
				      request.ns);
	stored = calloc(1, sizeof *stored);
	if (!stored)
		return weft_set_error(WEFT_ENOMEM, "no memory to plan a rollout");
	rc = load(request.control, next_deadline(&request), stored);
	if (rc == 0 && !stored->status.is_finished)
		rc = weft_set_error(WEFT_ECONFLICT,
				    "a rollout of %s is in progress: wait, or run weft config rollout abort",
				    stored->status.key);
	else if (rc == 0 || rc == -WEFT_ENOENT)
		rc = weft_config_fetch(request.control, request.ns, request.path, WEFT_CONFIG_LINEARIZABLE,
				       next_deadline(&request), &from)
			     ?: store_plan(&request, &full, from, stored);
	if (rc == 0 && id)
		*id = (uint64_t)stored->rollout.id;
	free(from);
	free_stored(stored);
	return rc;
}

int weft_rollout_start(struct weft_control *control, const char *ns, const char *path, const struct weft_value *value,
		       const struct weft_rollout_opts *opts, uint64_t deadline_ns, uint64_t *id)
{
	return start((struct rollout_request){control, ns, path, deadline_ns, .value = value}, opts, id);
}

int weft_rollout_tune(struct weft_control *control, const char *ns, const char *path, double low, double high,
		      const struct weft_rollout_opts *opts, uint64_t deadline_ns, uint64_t *id)
{
	return start((struct rollout_request){control, ns, path, deadline_ns, .low = low, .high = high}, opts, id);
}
