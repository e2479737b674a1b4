/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft config rollout` and `tune`. They only store a plan and show its progress; the leader carries it out.
 */
#include "config/config.h"

#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/os.h>
#include <weft/rollout.h>
#include <weft/service.h>
#include <weft_internal/adaptive/rollout.h>

#define POLL_NS 200000000

static struct weft_rollout_opts plan;
static unsigned int metric_count;
static double tune_low, tune_high;
static bool is_detached;

/* ---- options ---- */

static double parse_real(const char *what, const char *text, const char *unit, double low, double high)
{
	char *end;
	double number = strtod(text, &end);

	if (end == text || (*end && strcmp(end, unit) != 0) || !(number >= low && number <= high))
		usage_error("%s: '%.40s' is not a number from %g to %g", what, text, low, high);
	return number;
}

static void add_metric(const char *name, bool is_higher_better)
{
	if (metric_count == ROLLOUT_METRICS_MAX)
		usage_error("it watches at most %d metrics", ROLLOUT_METRICS_MAX);
	if (!weft__rollout_is_metric_name(name))
		usage_error("'%.40s' is not the name of a metric: see weft stats", name);
	plan.metrics[metric_count++] = (struct weft_rollout_metric){name, is_higher_better};
}

static void parse_steps(const char *text)
{
	unsigned long percent, last = 0;
	char *end;
	unsigned int count = 0;

	memset(plan.percents, 0, sizeof plan.percents);
	do {
		percent = strtoul(text, &end, 10);
		end += *end == '%';
		if (percent == 100 && !*end && last) /* promotion is always the last step */
			return;
		if (percent <= last || percent > 99 || (*end && *end != ',') || count == ROLLOUT_STEPS_MAX)
			usage_error("--steps: give up to %d rising percentages below 100, as in 5,20,50",
				    ROLLOUT_STEPS_MAX);
		last = plan.percents[count++] = (unsigned int)percent;
		text = end + 1;
	} while (*end);
}

static bool on_option(int key, const char *arg)
{
	if (key == 'm' || key == 'M')
		add_metric(arg, key == 'M');
	else if (key == 'P')
		parse_steps(arg);
	else if (key == 'l')
		plan.hold_ns = parse_duration("--hold", arg);
	else if (key == 'T')
		plan.tolerance = parse_real("--tolerance", arg, "%", 0, 10000) / 100;
	else if (key == 'N')
		plan.trials = (unsigned int)parse_real("--trials", arg, "", 2, TUNE_TRIALS_MAX);
	else if (key == 'D')
		is_detached = true;
	else
		return false;
	return true;
}

static bool check_plan(const struct config *config)
{
	if (!metric_count)
		usage_error("name a metric to watch with --minimize or --maximize");
	if (plan.hold_ns / 1000000 < ROLLOUT_HOLD_MIN_MS || plan.hold_ns / 1000000 > ROLLOUT_HOLD_MAX_MS)
		usage_error("--hold: must be from 500ms to 24h");
	if (strcmp(config->ns, WEFT_SERVICE_NAMESPACE) == 0 || strcmp(config->ns, POLICY_NAMESPACE) == 0)
		usage_error("the namespace %s is weft's own, and cannot be changed in stages", config->ns);
	return true;
}

/* ---- progress ---- */

static void print_status(const struct config *config, const struct weft_rollout_status *status)
{
	unsigned int canaries = status->canary_count;

	if (config->cluster.json) {
		json_t *json = value_json(status->state), *names = json_array();

		for (unsigned int i = 0; i < canaries; i++)
			json_array_append_new(names, json_string(status->hosts[i]));
		json_object_update_new(json, json_pack("{so so so so}", "key", json_string(status->key), "from",
						       value_json(status->from), "to", value_json(status->to),
						       "canaries", names));
		print_json_line(json);
		fflush(stdout);
		return;
	}
	printf("%-9s  ", status->phase);
	print_diff(status->key, status->from, status->to);
	if (canaries)
		printf(" on %u of %u hosts:", canaries, status->host_count);
	for (unsigned int i = 0; i < canaries && i <= 8; i++)
		printf(" %s", i < 8 ? status->hosts[i] : "...");
	printf("%s%s\n", *status->reason ? ": " : "", status->reason);
	fflush(stdout);
}

/* Prints each stage until the end. It waits out elections, as the rollout does. */
static int follow(struct config *config, uint64_t id, bool is_abort)
{
	cluster_monitor(&config->cluster);
	for (uint64_t shown = 0;;) {
		uint64_t until_ns = weft_clock_now(weft_clock_real()) + POLL_NS;
		struct weft_rollout_status *status = NULL;
		int rc = weft_rollout_get(config->cluster.control, cluster_deadline(&config->cluster), &status);
		bool is_over = rc == 0 && (is_detached || status->is_finished);

		if (rc == 0 && status->id != id) {
			rc = weft_set_error(WEFT_ECONFLICT, "another rollout has started: weft advise has the result");
		} else if (rc == 0 && status->revision != shown) {
			print_status(config, status);
			shown = status->revision;
			if (status->is_reverted && !is_abort && !is_detached)
				rc = weft_set_error(WEFT_ECANCELED, "the change of %s was reverted", status->key);
		}
		weft_rollout_status_free(&status);
		if (is_over || (rc < 0 && rc != -WEFT_ETIMEDOUT))
			return rc;
		while (weft_clock_now(weft_clock_real()) < until_ns)
			weft_worker_turn(weft_control_worker(config->cluster.control), until_ns);
	}
}

/* ---- the commands ---- */

static void on_interrupt(int number)
{
	static const char note[] =
		"\nweft config: the rollout continues; to revert it, run weft config rollout abort\n";

	(void)!write(STDERR_FILENO, note, sizeof note - 1);
	raise(number);
}

/* --timeout limits each request, as in the other commands. */
static const struct weft_rollout_opts *plan_with_timeout(const struct config *config)
{
	uint64_t now_ns = weft_clock_now(weft_clock_real());

	plan.request_timeout_ns = cluster_deadline(&config->cluster) - now_ns;
	return &plan;
}

static int follow_new(struct config *config, uint64_t id)
{
	if (signal(SIGINT, SIG_IGN) != SIG_IGN) /* as it is in a background job */
		sigaction(SIGINT, &(struct sigaction){.sa_handler = on_interrupt, .sa_flags = (int)SA_RESETHAND}, NULL);
	return follow(config, id, false);
}

static bool check_rollout(const struct config *config)
{
	if (config->word_count == 2)
		return check_plan(config);
	if (strcmp(config->words[0], "status") != 0 && strcmp(config->words[0], "abort") != 0)
		usage_error("it takes PATH VALUE, status or abort");
	return true;
}

static int run_rollout(struct config *config)
{
	struct weft_control *control = config->cluster.control;
	uint64_t id = 0;
	struct weft_rollout_status *status = NULL;
	struct weft_value *to = NULL;
	int rc;

	if (config->word_count == 1 && strcmp(config->words[0], "abort") == 0)
		return weft_rollout_abort(control, plan_with_timeout(config), WEFT_NEVER, &id)
			       ?: follow(config, id, true);
	if (config->word_count == 1) {
		rc = weft_rollout_get(control, cluster_deadline(&config->cluster), &status);
		if (rc == 0)
			print_status(config, status);
		weft_rollout_status_free(&status);
		return rc;
	}
	rc = config_read_value(config, config->words[1], &to)
		     ?: weft_rollout_start(control, config->ns, config->words[0], to, plan_with_timeout(config),
					   WEFT_NEVER, &id);
	weft_value_free(&to);
	return rc ?: follow_new(config, id);
}

int config_rollout(int argc, char **argv)
{
	static const struct config_verb verb = {
		.usage = "PATH VALUE\nstatus\nabort",
		.doc = "Gives PATH a new value on a growing share of hosts, and reverts it if their metrics get worse than "
		       "those of the other hosts.\vThe rollout continues if this command exits.",
		.options = "nsmMPlTD",
		.words_min = 1,
		.words_max = 2,
		.check = check_rollout,
		.run = run_rollout,
		.on_option = on_option,
	};

	weft_rollout_opts_init(&plan, sizeof plan);
	return config_run(&verb, argc, argv);
}

static bool check_tune(const struct config *config)
{
	tune_low = parse_real("LOW", config->words[1], "", -TUNE_BOUND_MAX, TUNE_BOUND_MAX);
	tune_high = parse_real("HIGH", config->words[2], "", -TUNE_BOUND_MAX, TUNE_BOUND_MAX);
	if (tune_low >= tune_high)
		usage_error("LOW must be less than HIGH");
	return check_plan(config);
}

static int run_tune(struct config *config)
{
	uint64_t id;
	int rc = weft_rollout_tune(config->cluster.control, config->ns, config->words[0], tune_low, tune_high,
				   plan_with_timeout(config), WEFT_NEVER, &id);

	return rc ?: follow_new(config, id);
}

int config_tune(int argc, char **argv)
{
	static const struct config_verb verb = {
		.usage = "PATH LOW HIGH",
		.doc = "Tries values from LOW to HIGH on a few hosts, and rolls out the one that is best for the first metric."
		       "\vFurther metrics must not get worse. Use weft config rollout for its status, or to abort it.",
		.options = "nmMPlTND",
		.words_min = 3,
		.words_max = 3,
		.check = check_tune,
		.run = run_tune,
		.on_option = on_option,
	};

	weft_rollout_opts_init(&plan, sizeof plan);
	return config_run(&verb, argc, argv);
}
