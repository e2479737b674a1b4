/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft work`: the options of its verbs, and `requeue` and `rm`.
 */
#include "work/work.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>

enum {
	OPTION_CAPABILITIES = 0x100,
	OPTION_INPUT,
	OPTION_FAST,
	OPTION_LINES,
	OPTION_CAPACITY,
	OPTION_ATTEMPTS,
	OPTION_RETRY_DELAY,
	OPTION_LOCALITY_WAIT,
	OPTION_TASK_TIMEOUT,
	OPTION_SLOTS,
	OPTION_LEASE,
};

static unsigned int parse_count(const char *what, const char *text)
{
	uint64_t count = parse_unsigned(what, text);

	return count < UINT_MAX ? (unsigned int)count : UINT_MAX; /* the library checks the range */
}

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct work_command *command = state->input;

	if (key == OPTION_CAPABILITIES) {
		command->task.capabilities = command->serve.capabilities = arg;
	} else if (key == OPTION_INPUT) {
		command->task.input = arg;
	} else if (key == OPTION_FAST) {
		command->task.fast = true;
	} else if (key == OPTION_LINES) {
		command->reads_lines = true;
	} else if (key == OPTION_CAPACITY) {
		command->opts.capacity = parse_count("--capacity", arg);
	} else if (key == OPTION_ATTEMPTS) {
		command->opts.attempts_max = parse_count("--attempts", arg);
	} else if (key == OPTION_RETRY_DELAY) {
		command->opts.retry_delay_ns = parse_duration_in("--retry-delay", arg, 0, INT64_MAX);
	} else if (key == OPTION_LOCALITY_WAIT) {
		command->opts.locality_wait_ns = parse_duration_in("--locality-wait", arg, 0, INT64_MAX);
	} else if (key == OPTION_TASK_TIMEOUT) {
		command->opts.timeout_ns = parse_duration("--task-timeout", arg);
	} else if (key == OPTION_SLOTS) {
		command->serve.slots = parse_count("--slots", arg);
	} else if (key == OPTION_LEASE) {
		command->serve.lease_ns = parse_duration("--lease", arg);
	} else if (key == ARGP_KEY_ARGS) {
		command->name = state->argv[state->next];
		command->arguments = state->argv + state->next + 1;
		command->argument_count = state->argc - state->next - 1;
		state->next = state->argc;
	} else {
		return cluster_option(&command->cluster, key, arg);
	}
	return 0;
}

/* The verb takes least to most arguments after the queue's name. */
static int run(const struct argp *argp, int argc, char **argv, int least, int most, int (*verb)(struct work_command *))
{
	struct work_command command = {.task.size = sizeof command.task};
	int rc, status;

	weft_task_queue_opts_init(&command.opts, sizeof command.opts);
	weft_task_serve_opts_init(&command.serve, sizeof command.serve);
	command.opts.on_done = work_submitted;
	command.opts.user = &command;
	parse_arguments(argp, argc, argv, &command);
	if (!command.name || command.argument_count < least || command.argument_count > most)
		usage_error("the arguments are %s", argp->args_doc);
	if (command.reads_lines && command.argument_count)
		usage_error("give either DATA or --lines");
	/* Otherwise piped data would be dropped, and an empty task submitted in its place. */
	if (verb == work_submit && !command.reads_lines && !command.argument_count)
		usage_error("give DATA, - to read it from standard input, or --lines; '' is an empty task");
	status = cluster_connect(&command.cluster);
	if (status)
		return status;
	rc = weft_task_queue_open(command.cluster.control, command.name, &command.opts, &command.queue);
	rc = rc ?: verb(&command);
	status = cluster_status(rc) ?: command.failures > 0;
	weft_task_queue_close(&command.queue);
	cluster_disconnect(&command.cluster);
	return rc == -WEFT_EINVAL ? STATUS_USAGE : status;
}

static int for_each_id(struct work_command *command, int (*change)(struct weft_task_queue *, uint64_t, uint64_t))
{
	int rc = 0;

	for (char **id = command->arguments; *id; id++)
		if (strlen(*id) != 16 || strspn(*id, "0123456789abcdefABCDEF") != 16)
			return weft_set_error(WEFT_EINVAL, "'%s' is not a task's id of 16 hexadecimal digits", *id);
	for (char **id = command->arguments; rc == 0 && *id; id++)
		rc = change(command->queue, strtoull(*id, NULL, 16), cluster_deadline(&command->cluster));
	return rc;
}

static int requeue_tasks(struct work_command *command)
{
	return for_each_id(command, weft_task_requeue);
}

static int remove_tasks(struct work_command *command)
{
	return for_each_id(command, weft_task_remove);
}

static int command_submit(int argc, char **argv)
{
	static const struct argp_option options[] = {
		{"lines", OPTION_LINES, NULL, 0, "submit a task for each line of standard input", 0},
		{"fast", OPTION_FAST, NULL, 0, "bypass the store, and wait until workers have done the tasks", 0},
		{"capabilities", OPTION_CAPABILITIES, "A,B", 0, "what its worker must have", 0},
		{"input", OPTION_INPUT, "BLOB", 0, "prefer hosts whose cache has this id or name", 0},
		{"locality-wait", OPTION_LOCALITY_WAIT, "TIME", 0, "how long to wait for such a host (default: 1s)", 0},
		{"attempts", OPTION_ATTEMPTS, "N", 0, "before a task becomes a dead letter (default: 3)", 0},
		{"retry-delay", OPTION_RETRY_DELAY, "TIME", 0, "before the second attempt; doubles (default: 1s)", 0},
		{"task-timeout", OPTION_TASK_TIMEOUT, "TIME", 0, "of each attempt at a fast task (default: 60s)", 0},
		{"capacity", OPTION_CAPACITY, "N", 0, "wait while the queue has N tasks (default: 1024)", 0},
		CLUSTER_OPTIONS,
		{0},
	};
	static const struct argp argp = {
		options, parse, "QUEUE {DATA | - | --lines}",
		.doc = "Submits a task, and prints its id once it is stored. If DATA is -, it is read from standard "
		       "input.\vExit status: 0 success; 1 a task failed; 2 usage error; 5 no answer, or no room, in time."};

	return run(&argp, argc, argv, 0, 1, work_submit);
}

static int command_serve(int argc, char **argv)
{
	static const struct argp_option options[] = {
		{"slots", OPTION_SLOTS, "N", 0, "run up to N tasks at once (default: 1)", 0},
		{"capabilities", OPTION_CAPABILITIES, "A,B", 0, "what this worker has", 0},
		{"lease", OPTION_LEASE, "TIME", 0, "others take over its tasks after this much silence (default: 5s)",
		 0},
		CLUSTER_OPTIONS,
		{0},
	};
	static const struct argp argp = {
		options, parse, "QUEUE -- COMMAND [ARGUMENT...]",
		.doc = "Runs COMMAND for each task, with the task's data as its standard input. Exit status 0 "
		       "acknowledges the task. SIGINT or SIGTERM lets running tasks finish; a second one kills them."};

	return run(&argp, argc, argv, 1, INT_MAX, work_serve);
}

static const struct argp_option plain_options[] = {
	CLUSTER_OPTIONS,
	{0},
};

static int command_show(int argc, char **argv)
{
	static const struct argp argp = {plain_options, parse, "QUEUE",
					 .doc = "Shows a queue's workers, durable tasks and dead letters."};

	return run(&argp, argc, argv, 0, 0, work_status);
}

static int command_requeue(int argc, char **argv)
{
	static const struct argp argp = {plain_options, parse, "QUEUE ID...",
					 .doc = "Puts dead letters back in the queue, as durable tasks."};

	return run(&argp, argc, argv, 1, INT_MAX, requeue_tasks);
}

static int command_remove(int argc, char **argv)
{
	static const struct argp argp = {plain_options, parse, "QUEUE ID...",
					 .doc = "Deletes durable tasks or dead letters."};

	return run(&argp, argc, argv, 1, INT_MAX, remove_tasks);
}

int command_work(int argc, char **argv)
{
	static const struct command verbs[] = {
		{"submit", "add tasks to a queue", command_submit},
		{"serve", "run a command for each task", command_serve},
		{"status", "show a queue's workers, tasks and dead letters", command_show},
		{"requeue", "put dead letters back in the queue", command_requeue},
		{"rm", "delete tasks or dead letters", command_remove},
	};

	return run_subcommand(verbs, sizeof verbs / sizeof *verbs, argc, argv);
}
