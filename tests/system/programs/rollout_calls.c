/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rollout_calls: checks weft/rollout.h against a cluster that has had no rollout, and where demo/batch is 10.
 */
#include <dlfcn.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/rollout.h>
#include <weft/weft.h>

#define SECOND_NS UINT64_C(1000000000)
#define REQUIRE(condition) require(condition, __LINE__)

static struct weft_control *control;
static struct weft_rollout_opts valid;
static uint64_t deadline_ns, last_deadline_ns;
static unsigned int renewed_deadlines;

static void require(bool holds, int line)
{
	if (holds)
		return;
	fprintf(stderr, "rollout_calls: line %d failed; the last error is: %s\n", line, weft_last_error());
	exit(1);
}

static int start(const char *ns, const char *path, struct weft_value value, const struct weft_rollout_opts *opts)
{
	return weft_rollout_start(control, ns, path, &value, opts, deadline_ns, NULL);
}

static int tune(double low, double high, const struct weft_rollout_opts *opts)
{
	return weft_rollout_tune(control, "demo", "batch", low, high, opts, deadline_ns, NULL);
}

static bool is_invalid(int rc, const char *text)
{
	return rc == -WEFT_EINVAL && strstr(weft_last_error(), text);
}

static void check_bad_arguments(void)
{
	struct weft_value value = weft_value_integer(11);

	REQUIRE(is_invalid(start(NULL, "batch", value, &valid), "a namespace and a path"));
	REQUIRE(is_invalid(start("demo", NULL, value, &valid), "a namespace and a path"));
	REQUIRE(is_invalid(start("weft", "batch", value, &valid), "weft's own"));
	REQUIRE(is_invalid(start("demo", "batch", weft_value_string("11"), &valid), "has the type"));
	REQUIRE(is_invalid(start("demo", "batch", value, NULL), "needs a metric"));
	REQUIRE(start("demo", "absent", value, &valid) == -WEFT_ENOENT);
	REQUIRE(is_invalid(tune(5, 5, &valid), "less than"));
	REQUIRE(is_invalid(tune(NAN, 5, &valid), "less than"));
	REQUIRE(is_invalid(tune(1.5, 5, &valid), "must be integers"));
}

#define REQUIRE_REFUSED(field, value, text)                    \
	do {                                                   \
		struct weft_rollout_opts opts = valid;         \
                                                               \
		opts.field = (value);                          \
		REQUIRE(is_invalid(tune(1, 64, &opts), text)); \
	} while (0)

static void check_bad_options(void)
{
	REQUIRE_REFUSED(size, 1, "not initialised");
	REQUIRE_REFUSED(size, sizeof(size_t), "needs a metric");
	REQUIRE_REFUSED(metrics[1].name, "No Metric", "not the name of a metric");
	REQUIRE_REFUSED(percents[0], 0, "and a step");
	REQUIRE_REFUSED(percents[1], 5, "rising percentages");
	REQUIRE_REFUSED(percents[3], 100, "rising percentages");
	REQUIRE_REFUSED(trials, 1, "trials");
	REQUIRE_REFUSED(trials, 33, "trials");
	REQUIRE_REFUSED(hold_ns, SECOND_NS / 2 - 1, "hold time");
	REQUIRE_REFUSED(hold_ns, WEFT_NEVER, "hold time");
	REQUIRE_REFUSED(tolerance, -1, "tolerance");
	REQUIRE_REFUSED(tolerance, NAN, "tolerance");
}

static void abort_and_wait(uint64_t id)
{
	struct weft_rollout_status *status = NULL;
	uint64_t aborted = 0;

	REQUIRE(weft_rollout_abort(control, NULL, deadline_ns, &aborted) == 0 && aborted == id);
	do {
		weft_rollout_status_free(&status);
		usleep(10000);
		REQUIRE(weft_rollout_get(control, deadline_ns, &status) == 0);
	} while (!status->is_finished);
	REQUIRE(status->id == id && status->is_reverted && strcmp(status->reason, "it was aborted") == 0);
	weft_rollout_status_free(&status);
	REQUIRE(weft_rollout_abort(control, NULL, deadline_ns, NULL) == -WEFT_ECONFLICT);
}

static void check_start_and_abort(void)
{
	struct weft_value value = weft_value_integer(11);
	struct weft_rollout_status *status;
	uint64_t first = 0, second = 0;

	REQUIRE(weft_rollout_start(control, "demo", "batch", &value, &valid, deadline_ns, &first) == 0);
	REQUIRE(weft_rollout_get(control, deadline_ns, &status) == 0);
	REQUIRE(status->id == first && !status->is_finished && strcmp(status->phase, "baseline") == 0);
	REQUIRE(strcmp(status->key, "demo/batch") == 0 && status->from->integer == 10 && status->to->integer == 11);
	weft_rollout_status_free(&status);
	REQUIRE(!status);
	REQUIRE(tune(1, 64, &valid) == -WEFT_ECONFLICT);
	abort_and_wait(first);
	REQUIRE(weft_rollout_tune(control, "demo", "batch", 1, 64, &valid, deadline_ns, &second) == 0);
	REQUIRE(second > first);
	abort_and_wait(second);
}

/* Intercepts the library's requests, to see their deadlines. */
int weft_config_commit(struct weft_control *to, const struct weft_config_txn *txn, uint64_t until_ns,
		       struct weft_config_result *result)
{
	__typeof__(weft_config_commit) *commit = dlsym(RTLD_NEXT, "weft_config_commit");

	renewed_deadlines += until_ns > last_deadline_ns;
	last_deadline_ns = until_ns;
	return commit(to, txn, until_ns, result);
}

static void check_request_timeout(void)
{
	struct weft_rollout_opts opts = valid;
	uint64_t id = 0;

	opts.request_timeout_ns = 120 * SECOND_NS;
	renewed_deadlines = 0;
	REQUIRE(weft_rollout_tune(control, "demo", "batch", 1, 64, &opts, WEFT_NEVER, &id) == 0);
	REQUIRE(renewed_deadlines == 4); /* three values are checked, and the plan is stored */
	abort_and_wait(id);
	REQUIRE(weft_rollout_tune(control, "demo", "batch", 1, 64, &opts, deadline_ns, &id) == 0);
	REQUIRE(last_deadline_ns == deadline_ns);
	abort_and_wait(id);
}

int main(void)
{
	struct weft_rollout_status *status;

	deadline_ns = weft_clock_now(weft_clock_real()) + 60 * SECOND_NS;
	weft_rollout_opts_init(&valid, sizeof valid);
	valid.metrics[0].name = "cost";
	valid.hold_ns = 3600 * SECOND_NS;
	REQUIRE(weft_control_open(NULL, deadline_ns, &control) == 0);
	check_bad_arguments();
	check_bad_options();
	REQUIRE(weft_rollout_get(control, deadline_ns, &status) == -WEFT_ENOENT);
	REQUIRE(weft_rollout_abort(control, NULL, deadline_ns, NULL) == -WEFT_ENOENT);
	check_start_and_abort();
	check_request_timeout();
	weft_control_close(&control);
	return 0;
}
