/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft service`: processes that the cluster keeps running.
 */
#include "common/cluster.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/signalfd.h>
#include <unistd.h>
#include <weft/events.h>
#include <weft/log.h>
#include <weft/service.h>

struct service_args {
	struct cluster cluster;
	const char *words[3];
	unsigned int count, min, max;
	bool check, follow, has_rows;
	json_t *table;
	int stop_fd;
};

static struct weft_yaml file; /* kept until the process ends */

static const struct argp_option options[] = {CLUSTER_OPTIONS, {0}};
static const struct argp_option options_apply[] = {
	{"check", 'c', NULL, 0, "only check the file; needs no cluster", 0},
	CLUSTER_OPTIONS,
	{0},
};
static const struct argp_option options_logs[] = {
	{"follow", 'f', NULL, 0, "keep printing new output", 0},
	CLUSTER_OPTIONS,
	{0},
};

static error_t on_option(int key, char *arg, struct argp_state *state)
{
	struct service_args *args = state->input;

	if (key == 'c')
		args->check = true;
	else if (key == ARGP_KEY_ARG && args->count < args->max)
		args->words[args->count++] = arg;
	else if (key == ARGP_KEY_END && args->count < args->min)
		usage_error("an argument is missing; see --help");
	else
		return cluster_option(&args->cluster, key, arg);
	return 0;
}

static void parse(struct service_args *args, const struct argp_option *known, const char *words, const char *doc,
		  int argc, char **argv)
{
	struct argp argp = {.options = known, .parser = on_option, .args_doc = words, .doc = doc};

	parse_arguments(&argp, argc, argv, args);
}

/* Connects, makes a call, and returns the exit status. */
static int call(struct service_args *args, int (*action)(struct service_args *args, uint64_t deadline_ns))
{
	int status = cluster_connect(&args->cluster) ?: cluster_status(action(args, cluster_deadline(&args->cluster)));

	cluster_disconnect(&args->cluster);
	return status;
}

static int apply(struct service_args *args, uint64_t deadline_ns)
{
	return weft_service_apply(args->cluster.control, &file, deadline_ns);
}

static int run_apply(int argc, char **argv)
{
	struct service_args args = {.min = 1, .max = 1};

	parse(&args, options_apply, "FILE", "Creates or updates the service that FILE describes (- is standard input).",
	      argc, argv);
	if (read_whole_file(args.words[0], WEFT_SERVICE_FILE_MAX, &file) < 0 || weft_service_validate(&file) < 0)
		return command_fail();
	return args.check ? 0 : call(&args, apply);
}

static void print_row(const struct weft_service_instance *row, void *user)
{
	struct service_args *args = user;
	char pid[16] = "-";

	if (args->cluster.json) {
		print_json_line(json_pack("{ss ss ss ss ss sI sI}", "service", row->service, "process", row->process,
					  "instance", row->instance, "host", row->host, "state", row->state, "pid",
					  (json_int_t)row->pid, "restarts", (json_int_t)row->restarts));
		return;
	}
	if (row->pid)
		snprintf(pid, sizeof pid, "%u", row->pid);
	table_row(args->table, "%s\t%s%s%s\t%s\t%s\t%s\t%" PRIu64, row->service, row->process,
		  *row->instance ? "." : "", row->instance, row->host, row->state, pid, row->restarts);
}

static int list(struct service_args *args, uint64_t deadline_ns)
{
	int rc;

	args->table = table_new("SERVICE\tINSTANCE\tHOST\tSTATE\t>PID\t>RESTARTS");
	rc = weft_service_list(args->cluster.control, args->words[0], deadline_ns, print_row, args);
	table_print(args->table, 1);
	return rc;
}

static int run_ls(int argc, char **argv)
{
	struct service_args args = {.max = 1};

	parse(&args, options, "[SERVICE]", "Lists the instances of one service or of all.", argc, argv);
	return call(&args, list);
}

static int scale(struct service_args *args, uint64_t deadline_ns)
{
	return weft_service_scale(args->cluster.control, args->words[0], args->words[1], args->count, deadline_ns);
}

static int run_scale(int argc, char **argv)
{
	struct service_args args = {.min = 3, .max = 3};
	uint64_t count;

	parse(&args, options, "SERVICE PROCESS COUNT", "Sets the number of instances of a process.", argc, argv);
	count = parse_unsigned("COUNT", args.words[2]);
	args.count = (unsigned int)MIN(count, UINT32_MAX);
	return call(&args, scale);
}

static int restart(struct service_args *args, uint64_t deadline_ns)
{
	return weft_service_restart(args->cluster.control, args->words[0], args->words[1], deadline_ns);
}

static int run_restart(int argc, char **argv)
{
	struct service_args args = {.min = 1, .max = 2};

	parse(&args, options, "SERVICE [CHILD]", "Restarts a service, or one of its processes or groups.", argc, argv);
	return call(&args, restart);
}

static int remove_service(struct service_args *args, uint64_t deadline_ns)
{
	return weft_service_remove(args->cluster.control, args->words[0], deadline_ns);
}

static int run_rm(int argc, char **argv)
{
	struct service_args args = {.min = 1, .max = 1};

	parse(&args, options, "SERVICE", "Deletes a service, which stops its processes.", argc, argv);
	return call(&args, remove_service);
}

static void print_output(const struct weft_event *event, void *user)
{
	struct service_args *args = user;
	const char *label = event->data, *end = label + event->len_bytes, *process = args->words[1];
	int label_len = (int)strcspn(label, "\n");
	size_t process_len = strcspn(label, ".");

	if (process && (strlen(process) != process_len || strncmp(label, process, process_len) != 0))
		return;
	args->has_rows = true;
	for (const char *line = label + label_len + 1, *stop; line < end; line = stop + 1) {
		stop = memchr(line, '\n', (size_t)(end - line)) ?: end;
		if (args->cluster.json) {
			json_t *text = json_stringn(line, (size_t)(stop - line)) ?: json_null();

			print_json_line(json_pack("{sI ss ss# so}", "time_ns", (json_int_t)event->time_ns, "host",
						  event->host, "instance", label, label_len, "line", text));
		} else {
			printf("%.*s %s: %.*s\n", label_len, label, event->host, (int)(stop - line), line);
		}
	}
	fflush(stdout);
}

static void match_process(const struct weft_service_instance *row, void *user)
{
	struct service_args *args = user;

	args->has_rows |= !args->words[1] || strcmp(row->process, args->words[1]) == 0;
}

/* Tells a misspelled name from a silent process. Output outlives its service, so this is only for when there is none. */
static int check_names(struct service_args *args)
{
	int rc = weft_service_list(args->cluster.control, args->words[0], cluster_deadline(&args->cluster),
				   match_process, args);

	if (rc == 0 && !args->has_rows)
		return weft_set_error(WEFT_ENOENT, "service %s has no process %s", args->words[0],
				      args->words[1] ?: "");
	return rc;
}

static int logs(struct service_args *args, uint64_t deadline_ns)
{
	struct weft_event_filter filter = {sizeof filter, WEFT_SERVICE_OUTPUT_EVENT, .correlation = args->words[0],
					   .host = cluster_scope(&args->cluster), .since_ns = common_options.since_ns};
	uint64_t end_ns = duration_deadline();
	struct weft_event_subscription_opts opts = {sizeof opts, &filter, "0", print_output, .user = args};
	struct weft_event_subscription *subscription;
	struct weft_event_list *found = NULL;
	struct weft_events *events;
	int rc = weft_events_open(args->cluster.control, &events);

	if (rc < 0)
		return rc;
	rc = args->follow ? weft_events_subscribe(events, &opts, &subscription)
			  : weft_events_query(events, &filter, deadline_ns, &found);
	if (args->follow)
		cluster_monitor(&args->cluster);
	while (rc == 0 && args->follow && !ferror(stdout) && weft_clock_now(weft_clock_real()) < end_ns)
		weft_worker_turn(weft_control_worker(args->cluster.control), end_ns);
	if (rc == 0 && args->follow)
		weft_event_subscription_close(&subscription);
	for (size_t i = 0; found && i < found->count; i++)
		print_output(&found->events[i], args);
	for (size_t i = 0; found && i < found->missing_count; i++)
		fprintf(stderr, "weft service logs: %s did not answer, so its output is missing\n", found->missing[i]);
	if (found)
		weft_event_list_free(&found);
	weft_events_close(&events);
	return rc == 0 && !args->follow && !args->has_rows ? check_names(args) : rc;
}

static int run_logs(int argc, char **argv)
{
	struct service_args args = {.min = 1, .max = 2};

	parse(&args, options_logs, "SERVICE [PROCESS]", "Prints the recent output of a service from all hosts.", argc,
	      argv);
	args.follow = common_options.is_following || common_options.duration_ns > 0;
	return call(&args, logs);
}

static int supervise(struct service_args *args, uint64_t deadline_ns)
{
	(void)deadline_ns;
	args->cluster.stops_itself = true;
	cluster_monitor(&args->cluster);
	return weft_supervisor_run(args->cluster.control, &file, args->stop_fd);
}

static int run_supervise(int argc, char **argv)
{
	struct service_args args = {.min = 1, .max = 1};
	sigset_t stop;
	int status;

	parse(&args, options, "SETTINGS", "Runs this host's share of the services, until SIGTERM or SIGINT.", argc,
	      argv);
	if (read_whole_file(args.words[0], WEFT_SERVICE_FILE_MAX, &file) < 0)
		return command_fail();
	if (!getenv("WEFT_LOG"))
		weft_log_set_sink(weft_log_to_stderr, WEFT_LOG_INFO, NULL);
	if (args.cluster.name) /* for the processes */
		setenv("WEFT_CLUSTER", args.cluster.name, 1);
	signal(SIGCHLD, SIG_DFL);
	sigemptyset(&stop);
	sigaddset(&stop, SIGINT);
	sigaddset(&stop, SIGTERM);
	sigprocmask(SIG_BLOCK, &stop, NULL);
	args.stop_fd = signalfd(-1, &stop, SFD_CLOEXEC);
	status = call(&args, supervise);
	close(args.stop_fd);
	return status;
}

int command_service(int argc, char **argv)
{
	static const struct command verbs[] = {
		{"apply", "create or update a service from a YAML file", run_apply},
		{"ls", "list instances, with their hosts and states", run_ls},
		{"scale", "set the number of instances of a process", run_scale},
		{"restart", "restart a service or one of its children", run_restart},
		{"logs", "print a service's output", run_logs},
		{"rm", "stop and delete a service", run_rm},
		{"supervise", "run this host's supervisor", run_supervise},
	};

	return run_subcommand(verbs, sizeof verbs / sizeof *verbs, argc, argv);
}
