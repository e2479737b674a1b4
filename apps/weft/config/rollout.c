/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft config rollout` and `tune`. They only store a plan and show its progress; the leader carries it out.
 */
#include "adaptive/rollout.h"

#include "config/config.h"

#include <math.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/os.h>
#include <weft/service.h>

#define POLL_NS 200000000

static struct rollout plan = {.hold_ms = 60000, .tolerance = 0.1, .step_count = 3, .percents = {5, 20, 50}};
static bool is_detached;

/* The stored rollout. */
static struct rollout stored;
static struct weft_value *stored_key, *stored_from, *stored_to, *stored_state;
static uint64_t stored_revision;

/* ---- options ---- */

static double parse_number(const char *what, const char *text, const char *unit, double low, double high)
{
	char *end;
	double number = strtod(text, &end);

	if (end == text || (*end && strcmp(end, unit) != 0) || !(number >= low && number <= high))
		usage_error("%s: '%.40s' is not a number from %g to %g", what, text, low, high);
	return number;
}

static void add_metric(const char *name, bool is_higher_better)
{
	struct rollout_metric *metric = &plan.metrics[plan.metric_count];

	if (plan.metric_count++ == ROLLOUT_METRICS_MAX)
		usage_error("it watches at most %d metrics", ROLLOUT_METRICS_MAX);
	if (!*name || strlen(name) >= sizeof metric->name ||
	    name[strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789_")])
		usage_error("'%.40s' is not the name of a metric: see weft stats", name);
	memcpy(metric->name, name, strlen(name) + 1);
	metric->is_higher_better = is_higher_better;
}

static void parse_steps(const char *text)
{
	unsigned long percent, last = 0;
	char *end;

	plan.step_count = 0;
	do {
		percent = strtoul(text, &end, 10);
		end += *end == '%';
		if (percent == 100 && !*end && last) /* promotion is always the last step */
			return;
		if (percent <= last || percent > 99 || (*end && *end != ',') || plan.step_count == ROLLOUT_STEPS_MAX)
			usage_error("--steps: give up to %d rising percentages below 100, as in 5,20,50",
				    ROLLOUT_STEPS_MAX);
		last = plan.percents[plan.step_count++] = (unsigned int)percent;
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
		plan.hold_ms = (int64_t)(parse_duration("--hold", arg) / 1000000);
	else if (key == 'T')
		plan.tolerance = parse_number("--tolerance", arg, "%", 0, 10000) / 100;
	else if (key == 'N')
		plan.search.trials_max = (unsigned int)parse_number("--trials", arg, "", 2, TUNE_TRIALS_MAX);
	else if (key == 'D')
		is_detached = true;
	else
		return false;
	return true;
}

static bool check_plan(const struct config *config)
{
	if (!plan.metric_count)
		usage_error("name a metric to watch with --minimize or --maximize");
	if (plan.hold_ms < ROLLOUT_HOLD_MIN_MS || plan.hold_ms > ROLLOUT_HOLD_MAX_MS)
		usage_error("--hold: must be from 500ms to 24h");
	if (strcmp(config->ns, WEFT_SERVICE_NAMESPACE) == 0 || strcmp(config->ns, POLICY_NAMESPACE) == 0)
		usage_error("the namespace %s is weft's own, and cannot be changed in stages", config->ns);
	return true;
}

/* ---- the stored rollout ---- */

static int on_entry(const struct weft_config_entry *entry, void *user)
{
	static const char *const paths[] = {ROLLOUT_STATE, ROLLOUT_KEY, ROLLOUT_FROM, ROLLOUT_TO};
	struct weft_value **values[] = {&stored_state, &stored_key, &stored_from, &stored_to};

	(void)user;
	if (strcmp(entry->path, ROLLOUT_STATE) == 0)
		stored_revision = entry->revision;
	for (size_t i = 0; i < sizeof paths / sizeof *paths; i++)
		if (strcmp(entry->path, paths[i]) == 0) {
			weft_value_free(values[i]);
			return weft_value_copy(&entry->value, values[i]);
		}
	return 0;
}

static int load(struct config *config)
{
	struct weft_config_range range = {POLICY_NAMESPACE, ROLLOUT_FOLDER, .how = WEFT_CONFIG_LINEARIZABLE};
	int rc;

	stored_revision = 0;
	rc = weft_config_list(config->cluster.control, &range, cluster_deadline(&config->cluster), on_entry, NULL,
			      NULL);
	if (rc < 0)
		return rc;
	if (!stored_revision || !stored_from || !stored_to || !stored_key || stored_key->type != WEFT_VALUE_STRING)
		return weft_set_error(WEFT_ENOENT, "there is no rollout");
	return weft__rollout_decode(stored_state, &stored);
}

/* The first operation is filled in with the state. */
static int save(struct config *config, const struct rollout *rollout, struct weft_config_op *ops, size_t count)
{
	struct weft_config_compare unchanged = {.path = ROLLOUT_STATE, .revision = stored_revision};
	struct weft_config_txn txn = {POLICY_NAMESPACE, &unchanged, 1, ops, .op_count = count};
	struct weft_value *state;
	int rc = weft__rollout_encode(rollout, &state);

	if (rc < 0)
		return rc;
	ops[0] = (struct weft_config_op){WEFT_CONFIG_SET, ROLLOUT_STATE, .value = *state};
	rc = weft_config_commit(config->cluster.control, &txn, cluster_deadline(&config->cluster), NULL);
	weft_value_free(&state);
	return rc;
}

static void print_status(const struct config *config)
{
	unsigned int canaries = weft__rollout_canaries(&stored);

	if (config->cluster.json) {
		json_t *json = value_json(stored_state), *names = json_array();

		for (unsigned int i = 0; i < canaries; i++)
			json_array_append_new(names, json_string(stored.hosts[i].name));
		json_object_update_new(json, json_pack("{so so so so}", "key", value_json(stored_key), "from",
						       value_json(stored_from), "to", value_json(stored_to), "canaries",
						       names));
		print_json_line(json);
		fflush(stdout);
		return;
	}
	printf("%-9s  ", weft__rollout_phase_name(stored.phase));
	print_diff(stored_key->string, stored_from, stored_to);
	if (canaries)
		printf(" on %u of %u hosts:", canaries, stored.host_count);
	for (unsigned int i = 0; i < canaries && i <= 8; i++)
		printf(" %s", i < 8 ? stored.hosts[i].name : "...");
	printf("%s%s\n", *stored.reason ? ": " : "", stored.reason);
	fflush(stdout);
}

/* Prints each stage until the end. It waits out elections, as the rollout does. */
static int follow(struct config *config, int64_t id)
{
	cluster_monitor(&config->cluster);
	for (uint64_t shown = 0;;) {
		uint64_t until_ns = weft_clock_now(weft_clock_real()) + POLL_NS;
		int rc = load(config);

		if (rc < 0 && rc != -WEFT_ETIMEDOUT)
			return rc;
		if (rc == 0 && stored.id != id)
			return weft_set_error(WEFT_ECONFLICT,
					      "another rollout has started: weft advise has the result");
		if (rc == 0 && stored_revision != shown) {
			print_status(config);
			shown = stored_revision;
			if (is_detached || stored.phase >= ROLLOUT_COMPLETED)
				return 0;
		}
		while (weft_clock_now(weft_clock_real()) < until_ns)
			weft_worker_turn(weft_control_worker(config->cluster.control), until_ns);
	}
}

/* ---- the commands ---- */

static int check_value(struct config *config, struct weft_value value)
{
	struct weft_config_op op = {WEFT_CONFIG_SET, config->words[0], .value = value};
	struct weft_config_txn txn = {.ns = config->ns, .ops = &op, .op_count = 1, .flags = WEFT_CONFIG_DRY_RUN};

	if (weft_value_encode(&value, NULL, 0) > ROLLOUT_VALUE_MAX_BYTES)
		return weft_set_error(WEFT_EMSGSIZE, "a rollout takes values of at most %u bytes",
				      ROLLOUT_VALUE_MAX_BYTES);
	return weft_config_commit(config->cluster.control, &txn, cluster_deadline(&config->cluster), NULL);
}

/* Reads the value to revert to, if no rollout is in progress. Gives. */
static int prepare(struct config *config, struct weft_config_entry **from)
{
	int rc = load(config);

	if (rc == 0 && stored.phase < ROLLOUT_COMPLETED)
		return weft_set_error(WEFT_ECONFLICT,
				      "a rollout of %s is in progress: wait, or run weft config rollout abort",
				      stored_key->string);
	if (rc < 0 && rc != -WEFT_ENOENT)
		return rc;
	rc = weft_config_fetch(config->cluster.control, config->ns, config->words[0], WEFT_CONFIG_LINEARIZABLE,
			       cluster_deadline(&config->cluster), from);
	if (rc == 0 && (*from)->lease)
		return weft_set_error(WEFT_EINVAL, "%s has a lease, which a rollout would remove", config->words[0]);
	return rc ?: check_value(config, (*from)->value);
}

static void on_interrupt(int number)
{
	static const char note[] =
		"\nweft config: the rollout continues; to revert it, run weft config rollout abort\n";

	(void)!write(STDERR_FILENO, note, sizeof note - 1);
	raise(number);
}

static int start(struct config *config, const struct weft_config_entry *from, struct weft_value to)
{
	char key[1100];
	struct weft_config_op ops[] = {{0},
				       {WEFT_CONFIG_SET, ROLLOUT_KEY, .value = {0}},
				       {WEFT_CONFIG_SET, ROLLOUT_FROM, .value = from->value},
				       {WEFT_CONFIG_SET, ROLLOUT_TO, .value = to},
				       {.action = WEFT_CONFIG_DELETE_PREFIX, .path = ROLLOUT_HOSTS}};
	int rc;

	snprintf(key, sizeof key, "%s/%s", config->ns, from->path + (*from->path == '/'));
	ops[1].value = weft_value_string(key);
	plan.id = (int64_t)from->as_of;
	rc = save(config, &plan, ops, sizeof ops / sizeof *ops);
	if (rc < 0)
		return rc;
	if (signal(SIGINT, SIG_IGN) != SIG_IGN) /* as it is in a background job */
		sigaction(SIGINT, &(struct sigaction){.sa_handler = on_interrupt, .sa_flags = (int)SA_RESETHAND}, NULL);
	rc = follow(config, plan.id);
	if (rc == 0 && !is_detached && stored.phase == ROLLOUT_REVERTED)
		return weft_set_error(WEFT_ECANCELED, "the change of %s was reverted", key);
	return rc;
}

static int abort_rollout(struct config *config)
{
	struct weft_config_op ops[] = {{0}, {.action = WEFT_CONFIG_DELETE_PREFIX, .path = ROLLOUT_HOSTS}};
	int rc;

	do {
		rc = load(config);
		if (rc < 0)
			return rc;
		if (stored.phase >= ROLLOUT_PROMOTING)
			return weft_set_error(WEFT_ECONFLICT, "there is nothing to abort: the rollout of %s is %s",
					      stored_key->string, weft__rollout_phase_name(stored.phase));
		weft__rollout_revert(&stored, "it was aborted");
		rc = save(config, &stored, ops, sizeof ops / sizeof *ops);
	} while (rc == -WEFT_ECONFLICT);
	return rc ?: follow(config, stored.id);
}

static bool check_rollout(const struct config *config)
{
	if (config->word_count == 2)
		return check_plan(config);
	if (strcmp(config->words[0], "status") != 0 && strcmp(config->words[0], "abort") != 0)
		usage_error("it takes PATH VALUE, status or abort");
	return true;
}

/* Programs commonly ignore a value of the wrong type. Their metrics would stay healthy, and the typo would reach every host. */
static int check_type(const struct config *config, const struct weft_value *from, struct weft_value *to)
{
	if (from->type == WEFT_VALUE_FLOAT && to->type == WEFT_VALUE_INTEGER)
		*to = weft_value_float((double)to->integer);
	if (from->type == to->type)
		return 0;
	return weft_set_error(
		WEFT_EINVAL,
		"%s has the type %s, but the new value has the type %s: correct it, or change the type with "
		"weft config set",
		config->words[0], weft_value_type_name(from->type), weft_value_type_name(to->type));
}

static int run_rollout(struct config *config)
{
	struct weft_config_entry *from = NULL;
	struct weft_value *to = NULL;
	int rc;

	if (config->word_count == 1 && strcmp(config->words[0], "abort") == 0)
		return abort_rollout(config);
	if (config->word_count == 1) {
		rc = load(config);
		if (rc == 0)
			print_status(config);
		return rc;
	}
	rc = prepare(config, &from) ?: config_read_value(config, config->words[1], &to);
	if (rc == 0 && from && to)
		rc = check_type(config, &from->value, to) ?: check_value(config, *to) ?: start(config, from, *to);
	weft_value_free(&to);
	free(from);
	return rc;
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

	return config_run(&verb, argc, argv);
}

static bool check_tune(const struct config *config)
{
	plan.search.low = parse_number("LOW", config->words[1], "", -TUNE_BOUND_MAX, TUNE_BOUND_MAX);
	plan.search.high = parse_number("HIGH", config->words[2], "", -TUNE_BOUND_MAX, TUNE_BOUND_MAX);
	plan.search.trials_max = plan.search.trials_max ?: 8;
	if (plan.search.low >= plan.search.high)
		usage_error("LOW must be less than HIGH");
	return check_plan(config);
}

static int check_range(struct config *config, const struct weft_value *current)
{
	struct tune *search = &plan.search;

	search->is_integer = current->type == WEFT_VALUE_INTEGER;
	if (!search->is_integer && (current->type != WEFT_VALUE_FLOAT || isnan(current->real)))
		return weft_set_error(WEFT_EINVAL, "%s is not a number, so it cannot be tuned", config->words[0]);
	search->current = search->is_integer ? (double)current->integer : current->real;
	if (!search->is_integer)
		return check_value(config, weft_value_float(search->low))
			       ?: check_value(config, weft_value_float(search->high));
	if (search->low != floor(search->low) || search->high != floor(search->high))
		return weft_set_error(WEFT_EINVAL, "%s is an integer, so LOW and HIGH must be integers",
				      config->words[0]);
	return check_value(config, weft_value_integer((int64_t)search->low))
		       ?: check_value(config, weft_value_integer((int64_t)search->high));
}

static int run_tune(struct config *config)
{
	struct weft_config_entry *from = NULL;
	int rc = prepare(config, &from);

	if (rc == 0 && from)
		rc = check_range(config, &from->value) ?: start(config, from, from->value);
	free(from);
	return rc;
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

	return config_run(&verb, argc, argv);
}
