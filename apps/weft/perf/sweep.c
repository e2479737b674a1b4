/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the measurements of a command. In a sweep each gets a process of its own, so that none inherits another's memory.
 */
#include "perf/sweep.h"
#include "common/output.h"

#include "common/command.h"
#include "floor.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

static volatile sig_atomic_t measuring_child, caught_signal, reporting_pid;
static json_t *noisy_hosts; /* of the measurements so far */

bool perf_sweep_is_wanted(const struct perf_sweep *sweep)
{
	return sweep->sizes.count > 1 || sweep->rates.count > 1 || sweep->repeat > 1 || sweep->csv || sweep->report;
}

static bool prints_text(const struct perf *perf, const struct perf_sweep *sweep)
{
	return !perf->opts.json && !sweep->csv;
}

static bool prints_table(const struct perf *perf, const struct perf_sweep *sweep)
{
	return prints_text(perf, sweep) && perf->test->sweeps && (perf->opts.traffic || perf_sweep_is_wanted(sweep));
}

/* Adds to noisy_hosts, and warns of those that are new, unless file is NULL. */
static void note_noise(const json_t *result, FILE *file)
{
	json_t *added = json_object(), *host;
	size_t i;

	json_array_foreach(json_object_get(result, "hosts"), i, host)
		if (!json_object_get(noisy_hosts, text_field(host, "host")))
			perf_noise_note(added, text_field(host, "host"), real_field(host, "noise_percent"));
	if (file)
		perf_noise_warn(file, added);
	json_object_update_new(noisy_hosts, added);
}

/* Gives the result; after a failure, which it has reported, a partial one or NULL. */
static json_t *measure_here(struct perf *perf, const struct perf_sweep *sweep)
{
	json_t *result = NULL;
	int rc = perf_measure(perf);

	if (perf->opts.by_name && !perf->result.is_partial && (rc == -WEFT_ENOENT || rc == -WEFT_ECONNREFUSED))
		usage_error("%s", weft_last_error()); /* --to is neither a member nor an address */
	if (rc < 0)
		command_fail();
	if (rc == 0 || (perf->result.is_partial && perf->opts.is_single))
		result = perf_to_json(perf);
	note_noise(result, perf->opts.json ? NULL : sweep->csv ? stderr : stdout);
	if (result && prints_text(perf, sweep) && !prints_table(perf, sweep))
		perf_print_text(perf);
	perf_measure_end(perf);
	return result;
}

static void stop_child(int number)
{
	caught_signal = number;
	if (measuring_child)
		kill(measuring_child, SIGKILL);
}

/* During a sweep SIGINT and SIGTERM end only the child, so that the results so far are still printed. */
static void handle_interrupts(sighandler_t handler)
{
	static const int signals[2] = {SIGINT, SIGTERM};

	for (unsigned int i = 0; i < 2; i++)
		if (signal(signals[i], handler) == SIG_IGN) /* as in a script's background job */
			signal(signals[i], SIG_IGN);
}

static void report_and_die(int number)
{
	static const char text[] = "\nweft perf: " PERF_NO_RESULT "\n"; /* a progress line may be open */

	if (getpid() == reporting_pid) /* children inherit the handler */
		(void)!write(STDERR_FILENO, text, sizeof text - 1);
	signal(number, SIG_DFL);
	raise(number);
}

void perf_report_early_interrupts(void)
{
	reporting_pid = getpid();
	handle_interrupts(report_and_die);
}

/* Gives. */
static json_t *read_result(pid_t child, int fd)
{
	json_t *result = NULL;

	measuring_child = child;
	if (caught_signal) /* between two measurements */
		kill(child, SIGKILL);
	else
		result = json_loadfd(fd, JSON_DISABLE_EOF_CHECK, NULL);
	measuring_child = 0;
	return result;
}

/* Returns an exit status, and with 0 gives *out. */
static int measure_in_child(struct perf *perf, const struct perf_sweep *sweep, json_t **out)
{
	int fds[2], status = 0;
	pid_t child;

	fflush(NULL);
	if (pipe2(fds, O_CLOEXEC) < 0 || (child = floor_fork()) < 0)
		return command_error("cannot start a measurement: %s", strerror(errno));
	if (child == 0) {
		json_t *result;

		handle_interrupts(SIG_DFL);
		result = measure_here(perf, sweep);
		status = !result || json_dumpfd(result, fds[1], JSON_COMPACT) < 0;
		json_decref(result);
		_exit(flush_output(status));
	}
	close(fds[1]);
	*out = read_result(child, fds[0]);
	close(fds[0]);
	waitpid(child, &status, 0);
	if (caught_signal) {
		json_decref(*out);
		return 128 + caught_signal;
	}
	if (*out)
		return 0;
	if (WIFEXITED(status) && WEXITSTATUS(status))
		return WEXITSTATUS(status);
	return command_error("a measurement ended without a result: %s", strsignal(WTERMSIG(status)));
}

static void copy_baseline(json_t *from, json_t *to)
{
	const char *name;
	json_t *value;

	json_object_foreach(from, name, value)
		if (strncmp(name, "floor_", 6) == 0)
			json_object_set(to, name, value);
}

/* Repeats are the outer loop, so that a slow minute of the host shows as spread, and not as one slow point. */
static int measure_all(struct perf *perf, const struct perf_sweep *sweep, json_t *document)
{
	unsigned int points = sweep->sizes.count * sweep->rates.count;
	json_t *results = json_object_get(document, "results"), *result = NULL;

	for (unsigned int i = 0; i < points * sweep->repeat; i++) {
		int status;

		perf->opts.len_bytes = sweep->sizes.values[i % points / sweep->rates.count];
		perf->opts.rate = sweep->rates.values[i % sweep->rates.count];
		perf->opts.describe_hosts = i == 0 || i + 1 == points * sweep->repeat;
		perf->skips_baseline = i % sweep->rates.count != 0;
		if (perf_sweep_is_wanted(sweep))
			status = measure_in_child(perf, sweep, &result);
		else
			status = !(result = measure_here(perf, sweep));
		if (status)
			return status;
		note_noise(result, NULL); /* a child has changed only its own copy */
		if (i == 0)
			json_object_set(document, "hosts", json_object_get(result, "hosts"));
		json_object_del(result, "hosts");
		if (perf->skips_baseline)
			copy_baseline(json_array_get(results, i - 1), result);
		json_array_append_new(results, result);
		if (prints_table(perf, sweep))
			perf_table_row(results, &perf->opts);
		if (json_is_false(json_object_get(result, "complete")))
			return stream_interrupted ? 128 + stream_interrupted : 1;
	}
	return 0;
}

static void print_flows(const json_t *results)
{
	const json_t *last = json_array_get(results, json_array_size(results) - 1),
		     *flows = json_object_get(last, "flows");

	if (!json_array_size(flows))
		return;
	puts(!flag_field(last, "complete")  ? "\nThe test ended early. Until then:"
	     : json_array_size(results) > 1 ? "\nThe last run:"
					    : "");
	table_print(perf_flows_table(flows), 1);
	if (json_array_size(flows) > 1)
		printf("The total is %s.\n", PERF_FIELD(last, "bits_per_second"));
	putchar('\n');
	table_print(perf_paths_table(flows), 1);
}

static void print(const struct perf *perf, const struct perf_sweep *sweep, json_t *document)
{
	const json_t *results = json_object_get(document, "results"), *knees = json_object_get(document, "knees");
	json_t *json = json_pack("{sO}", "noisy_hosts", noisy_hosts);

	json_object_update(json, perf_sweep_is_wanted(sweep) ? document : json_array_get(results, 0));
	if (sweep->csv)
		perf_csv_print(results);
	else if (perf->opts.json)
		dump_json(json_incref(json), JSON_INDENT(2));
	else
		print_flows(results);
	for (size_t i = 0; i < json_array_size(knees) && prints_text(perf, sweep); i++)
		perf_knee_print(stdout, json_array_get(knees, i));
	json_decref(json);
}

static int report_failed(const char *path)
{
	return command_error("cannot write the report %s: %s", path, strerror(errno));
}

int perf_report_save(const char *path, void (*write_page)(FILE *file, const json_t *document), const json_t *document)
{
	FILE *file = fopen(path, "we");
	bool failed;

	if (!file)
		return report_failed(path);
	write_page(file, document);
	failed = ferror(file);
	return fclose(file) != 0 || failed ? report_failed(path) : 0;
}

int perf_report_check(const char *path)
{
	bool exists = access(path, F_OK) == 0;
	int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0666);

	if (fd >= 0 && close(fd) == 0 && !exists)
		unlink(path);
	return fd >= 0 ? 0 : report_failed(path);
}

static void warn_of_shared_cpus(struct perf_opts *opts)
{
	unsigned int workers = opts->workers * (opts->is_local ? opts->processes : 1);

	if (!opts->traffic || workers <= perf_cpus_count())
		return;
	fprintf(stderr, "weft perf: %u workers share %u CPUs, so they are not pinned and will delay each other\n",
		workers, perf_cpus_count());
	opts->core_client = opts->core_server = -1;
}

int perf_sweep_run(struct perf *perf, const struct perf_sweep *sweep)
{
	json_t *document, *points;
	int status;

	if (sweep->report && perf_report_check(sweep->report))
		return 1;
	perf->opts.is_single = !perf_sweep_is_wanted(sweep);
	if (!perf->opts.is_single && !perf->opts.json)
		perf->opts.interval_ns = 0; /* the table has a line for each run */
	warn_of_shared_cpus(&perf->opts);
	noisy_hosts = json_object();
	document = json_pack("{s:o, s:i, s:s, s:s, s:[]}", "noisy_hosts", noisy_hosts, "version", PERF_SWEEP_VERSION,
			     "test", perf->test->name, "started", TIME_TEXT(wall_now_ns(), 0), "results");
	if (perf_sweep_is_wanted(sweep))
		handle_interrupts(stop_child);
	status = measure_all(perf, sweep, document);
	handle_interrupts(SIG_DFL);
	points = perf_points(json_object_get(document, "results"));
	json_object_set_new(document, "complete", json_boolean(status == 0));
	json_object_set_new(document, "knees", perf_knees(points));
	/* What was measured before a failure is kept. */
	if (json_array_size(points))
		print(perf, sweep, document);
	else if (caught_signal)
		command_error(PERF_NO_RESULT);
	if (json_array_size(points) && sweep->report)
		status = perf_report_save(sweep->report, perf_report_write, document) ?: status;
	json_decref(points);
	json_decref(document);
	return status;
}
