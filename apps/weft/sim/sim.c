/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft sim SCENARIO`: its options and its report.
 */
#include "sim/sim.h"

#include "common/command.h"
#include "common/output.h"
#include "common/progress.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#define MESH_HOSTS_MAX 1024 /* a full mesh has hosts^2 links */

enum { KEY_TO = 256, KEY_PERCENT, KEY_PARTITIONS, KEY_RATE, KEY_LATENCY, KEY_PROBE, KEY_JSON };

static const struct argp_option options[] = {
	{"hosts", 'n', "N", 0, "number of hosts, 5 to 16384 (default: 100)", 0},
	{"seed", 's', "N", 0, "the same seed and options replay the same run (default: 1)", 0},
	{"topology", 't', "TOPOLOGY", 0,
	 "mesh, hyparview, client-server:h0,h1 or static:h0+h1,... (default: hyparview)", 0},
	{"to", KEY_TO, "TOPOLOGY", 0, "switch: the other topology (default: mesh, or hyparview from a mesh)", 0},
	{"percent", KEY_PERCENT, "N", 0,
	 "share of hosts that fail (default: 80), are cut off (30) or restart each second (2)", 0},
	{"partitions", KEY_PARTITIONS, "N", 0, "number of partitions (default: 10)", 0},
	{"duration", 'd', "TIME", 0,
	 "simulated time: idle after join (default: 10s), with partitions (10m), with churn (30s)", 0},
	{"rate", KEY_RATE, "N", 0, "broadcasts per second (default: 10; switch: 1000)", 0},
	{"latency", KEY_LATENCY, "TIME", 0, "mean one-way latency (default: 100us)", 0},
	{"probe-interval", KEY_PROBE, "TIME", 0, "of the failure detector, as in weftd", 0},
	{"output", 'o', "FILE", OPTION_EXACT, "draw the overlay and its convergence", 0},
	{"svg", 0, "FILE", OPTION_ALIAS, NULL, 0},
	{"json", KEY_JSON, NULL, 0, "print JSON", 0},
	{0},
};

struct sim_command {
	struct sim_run run;
	const struct sim_scenario *scenario;
	const char *svg;
	bool json;
};

static const char *topology(const char *option, const char *text)
{
	if (weft_overlay_topology_check(text) < 0)
		usage_error("--%s: %s", option, weft_last_error());
	return text;
}

static void apply_defaults(struct sim_settings *settings, const struct sim_scenario *scenario)
{
	bool is_mesh = strcmp(settings->opts.topology, "mesh") == 0;

	if (!scenario)
		usage_error("which scenario? join, failure, partition, churn or switch");
	settings->percent = settings->percent ? settings->percent : scenario->percent;
	settings->rate = settings->rate ? settings->rate : scenario->rate;
	settings->duration_ns = settings->duration_ns ? settings->duration_ns : scenario->duration_ns;
	if (!settings->switch_to)
		settings->switch_to = is_mesh ? "hyparview" : "mesh";
	is_mesh |= strcmp(scenario->name, "switch") == 0 && strcmp(settings->switch_to, "mesh") == 0;
	if (is_mesh && settings->opts.hosts > MESH_HOSTS_MAX)
		usage_error("a full mesh is simulated with at most %d hosts: choose another topology", MESH_HOSTS_MAX);
	if (strcmp(scenario->name, "partition") == 0 && settings->percent >= 50)
		usage_error("--percent: the minority of a partition has less than 50 %% of the hosts");
}

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct sim_command *command = state->input;
	struct sim_settings *settings = &command->run.settings;

	/* clang-format off */
	switch (key) {
	case 'n':            settings->opts.hosts = (unsigned int)parse_number("--hosts", arg, SIM_ORIGINS + 1, WEFT_OVERLAY_MEMBERS_MAX); break;
	case 's':            settings->opts.seed = parse_number("--seed", arg, 0, INT64_MAX); break;
	case 't':            settings->opts.topology = topology("topology", arg); break;
	case 'd':            settings->duration_ns = parse_duration_in("--duration", arg, SIM_SECOND_NS, 86400 * SIM_SECOND_NS); break;
	case KEY_TO:         settings->switch_to = topology("to", arg); break;
	case KEY_PERCENT:    settings->percent = (unsigned int)parse_number("--percent", arg, 1, 99); break;
	case KEY_PARTITIONS: settings->partitions = (unsigned int)parse_number("--partitions", arg, 1, 1000); break;
	case KEY_RATE:       settings->rate = (unsigned int)parse_number("--rate", arg, 1, 10000); break;
	case KEY_LATENCY:    settings->opts.latency_ns = parse_duration_in("--latency", arg, 1000, SIM_SECOND_NS); break;
	case KEY_PROBE:      settings->opts.probe_interval_ns = parse_duration_in("--probe-interval", arg, SIM_STEP_NS, 60 * SIM_SECOND_NS); break;
	case 'o':            command->svg = arg; break;
	case KEY_JSON:       command->json = true; break;
	case ARGP_KEY_END:   apply_defaults(settings, command->scenario); break;
	/* clang-format on */
	case ARGP_KEY_ARG:
		if (command->scenario || !(command->scenario = sim_scenario(arg)))
			usage_error("unexpected '%.40s': give one of join, failure, partition, churn and switch", arg);
		break;
	default:
		return ARGP_ERR_UNKNOWN;
	}
	return 0;
}

/* "slowest_heal_seconds" becomes "slowest heal   1.2 s". */
static void add_line(json_t *lines, const char *key, json_t *value)
{
	static const char *const units[][2] = {{"_seconds", " s"}, {"_percent", " %"}, {"_per_second", " per second"}};
	const char *unit = "";
	char label[64];

	snprintf(label, sizeof label, "%s", key);
	for (size_t i = 0; i < sizeof units / sizeof *units; i++)
		if (strstr(label, units[i][0])) {
			*strstr(label, units[i][0]) = '\0';
			unit = units[i][1];
		}
	for (char *at = label; (at = strchr(at, '_'));)
		*at = ' ';
	if (json_is_real(value))
		json_object_set_new(lines, label, json_sprintf("%.6g%s", json_real_value(value), unit));
	else
		json_object_set_new(lines, label,
				    json_is_null(value) ? json_string("not measured") : json_incref(value));
}

static void report(const struct sim_command *command)
{
	const struct sim_run *run = &command->run;
	const struct weft_overlay_sim_opts *opts = &run->settings.opts;
	json_t *all = json_pack("{s:s, s:I, s:s, s:I}", "scenario", command->scenario->name, "hosts",
				(json_int_t)opts->hosts, "topology", opts->topology, "seed", (json_int_t)opts->seed);
	const char *key;
	json_t *value;

	json_object_update(all, run->results);
	json_object_set_new(all, "trace", json_sprintf("%016" PRIx64, weft_overlay_sim_trace(run->sim)));
	if (command->json) {
		dump_json(json_incref(all), JSON_REAL_PRECISION(8));
	} else {
		json_t *lines = json_object();

		json_object_foreach(all, key, value)
			add_line(lines, key, value);
		print_object(lines);
	}
	json_decref(all);
}

int command_sim(int argc, char **argv)
{
	static const struct argp argp = {
		.options = options,
		.parser = parse,
		.args_doc = "join|failure|partition|churn|switch",
		.doc = "Runs the overlay's protocols on simulated hosts, under a virtual clock. All hosts join at once; then they idle "
		       "(join), most are killed (failure), a minority is cut off again and again (partition), some restart each second "
		       "(churn), or they change topology and back (switch).\v"
		       "Exit status 1: the hosts did not converge, or a message was repeated or reordered."};
	struct sim_command command = {.run.settings.partitions = 10};
	struct weft_overlay_sim_opts *opts = &command.run.settings.opts;
	FILE *svg = NULL;
	int rc = 0;

	weft_overlay_sim_opts_init(opts, sizeof *opts);
	opts->hosts = 100;
	opts->seed = 1;
	parse_arguments(&argp, argc, argv, &command);
	if (command.svg && !(svg = fopen(command.svg, "w")))
		return command_error("%s cannot be written: %m", command.svg);
	sim_open(&command.run);
	sim_perform(&command.run, command.scenario);
	progress_clear();
	report(&command);
	if (svg) {
		sim_draw(&command.run, command.scenario->name, svg);
		rc = ferror(svg);
		if (fclose(svg) != 0 || rc)
			rc = weft_set_error(WEFT_EIO, "%s cannot be written: %m", command.svg);
	}
	if (command.run.failure)
		rc = weft_set_error(WEFT_EIO, "%s", command.run.failure);
	sim_close(&command.run);
	return rc < 0 ? command_fail() : 0;
}
