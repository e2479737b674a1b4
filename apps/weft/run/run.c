/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft run`: starts the ranks of a parallel job on this host.
 */
#include "run/run.h"

#include "common/command.h"

#include <stdlib.h>
#include <string.h>
#include <sys/signalfd.h>

#define RANKS_MAX 4096
#define SECOND_NS UINT64_C(1000000000)

enum { OPTION_NO_LABEL = 256 };

static const struct argp_option options[] = {
	{"ranks", 'n', "N", 0, "start N ranks (default: one per core)", 0},
	{"bind", 'b', "UNIT", 0,
	 "bind each rank to a core, cpu or numa node, or none (default: core, if there are enough)", 0},
	{"grace", 'g', "DURATION", 0, "time between SIGTERM and SIGKILL when the job has to end (default 5s)", 0},
	{"no-label", OPTION_NO_LABEL, NULL, 0, "let the ranks write directly, without [RANK] before each line", 0},
	{"verbose", 'v', NULL, 0, "print each rank's process ID and CPUs", 0},
	{0},
};

static error_t parse_option(int key, char *text, struct argp_state *state)
{
	struct launch *run = state->input;

	switch (key) {
	case 'n':
		run->size = (unsigned int)parse_number("--ranks", text, 1, RANKS_MAX);
		return 0;
	case 'b':
		if (strcmp(text, "core") != 0 && strcmp(text, "cpu") != 0 && strcmp(text, "numa") != 0 &&
		    strcmp(text, "none") != 0)
			usage_error("--bind: \"%.40s\" is not one of core, cpu, numa, none", text);
		run->bind = text;
		return 0;
	case 'g':
		run->grace_ns = parse_duration_in("--grace", text, 0, 86400 * SECOND_NS);
		return 0;
	case OPTION_NO_LABEL:
		run->label = false;
		return 0;
	case 'v':
		run->verbose = true;
		return 0;
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

static const struct argp argp = {
	.options = options,
	.parser = parse_option,
	.args_doc = "COMMAND [ARGUMENT...]",
	.doc = "Starts a parallel job on this host. When a rank fails, the others are ended and its exit status is returned."
	       "\vExample: weft run -n 4 ./solver --steps 100",
};

/* Whether the word after this option is its value. */
static bool takes_next(const char *word)
{
	bool is_long = word[1] == '-';
	const char *name = is_long ? word + 2 : word + 1 + strspn(word + 1, "v");

	for (const struct argp_option *option = options; option->name; option++)
		if (option->arg &&
		    (is_long ? strncmp(option->name, name, strlen(name)) == 0 : name[0] == option->key && !name[1]))
			return true;
	return false;
}

/* Options end where the command begins: the rest are its own. */
static void read_arguments(struct launch *run, int argc, char **argv)
{
	int end = 1;

	while (end < argc && argv[end][0] == '-' && strcmp(argv[end], "--") != 0)
		end += end + 1 < argc && takes_next(argv[end]) ? 2 : 1;
	parse_arguments(&argp, end, argv, run);
	run->command = argv + end + (end < argc && strcmp(argv[end], "--") == 0);
	if (!run->command[0])
		usage_error("which command? For example: weft run -n 4 ./solver");
}

static int open_signals(struct launch *run)
{
	static const int handled[] = {SIGCHLD, SIGINT,  SIGTERM, SIGHUP,  SIGQUIT,
				      SIGUSR1, SIGUSR2, SIGTSTP, SIGCONT, SIGPIPE};
	struct sigaction hangup;
	sigset_t set;

	signal(SIGCHLD, SIG_DFL); /* if it were ignored, exit statuses would be lost */
	sigemptyset(&set);
	for (size_t i = 0; i < sizeof handled / sizeof *handled; i++)
		sigaddset(&set, handled[i]);
	if (sigaction(SIGHUP, NULL, &hangup) == 0 && hangup.sa_handler == SIG_IGN) /* under nohup */
		sigdelset(&set, SIGHUP);
	sigprocmask(SIG_BLOCK, &set, &run->inherited_mask);
	return signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK);
}

static int start_ranks(struct launch *run)
{
	int status = 0;
	char cpus[256];

	/* The launcher needs five descriptors for each rank. */
	getrlimit(RLIMIT_NOFILE, &run->inherited_files);
	setrlimit(RLIMIT_NOFILE, &(struct rlimit){run->inherited_files.rlim_max, run->inherited_files.rlim_max});
	for (unsigned int i = 0; !status && i < run->size; i++) {
		const struct rank *rank = &run->ranks[i];

		status = start_rank(run, i);
		if (!status && run->verbose)
			fprintf(stderr, "weft run: rank %u pid %d cpus %s\n", i, (int)rank->process.pid,
				weft_cpuset_is_empty(&rank->cpus) ? "any"
								  : weft_cpuset_format(&rank->cpus, cpus, sizeof cpus));
	}
	return status;
}

int command_run(int argc, char **argv)
{
	struct launch run = {.label = true, .grace_ns = 5 * SECOND_NS};
	int signal_fd, status;

	read_arguments(&run, argc, argv);
	signal_fd = open_signals(&run);
	if (signal_fd < 0)
		weft_set_error(WEFT_EIO, "signalfd: %m");
	if (signal_fd < 0 || plan_ranks(&run) < 0)
		return command_fail();
	status = start_ranks(&run);
	if (status)
		kill_descendants(&run);
	else
		status = supervise(&run, signal_fd);
	free(run.ranks);
	return status;
}
