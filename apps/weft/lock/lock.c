/* SPDX-License-Identifier: Apache-2.0 */
/* `weft lock NAME -- COMMAND`. */
#include "lock/hold.h"

static const struct argp_option options[] = {
	{"permits", 'p', "N", 0, "allow this many holders at a time (default: 1)", 0},
	{"no-wait", 'n', NULL, 0, "exit with status 4 if the lock is held", 0},
	{"doubt", 'd', "TIME", 0, "kill the command if the lock is unconfirmed for this long (default: 2s)", 0},
	WAITING_OPTIONS,
	{0},
};

static error_t on_option(int key, char *arg, struct argp_state *state)
{
	struct hold_args *args = state->input;
	uint64_t permits;

	if (key != 'p')
		return hold_option(args, key, arg);
	permits = parse_unsigned("--permits", arg);
	if (!permits || permits > WEFT_INSTANCES_MAX)
		usage_error("--permits: must be from 1 to %u", WEFT_INSTANCES_MAX);
	args->opts.permits = (unsigned int)permits;
	return 0;
}

int command_lock(int argc, char **argv)
{
	static const struct argp argp = {
		.options = options,
		.parser = on_option,
		.args_doc = "NAME -- COMMAND [ARGUMENT...]",
		.doc = "Waits for a cluster-wide lock, and holds it while COMMAND runs. WEFT_LOCK_TOKEN has the fencing token.",
	};
	struct hold_args args = {0};

	hold_parse(&args, &argp, argc, argv);
	if (!args.command)
		usage_error("it needs a command: NAME -- COMMAND");
	return hold_and_run(&args);
}
