/* SPDX-License-Identifier: Apache-2.0 */
/* `weft barrier NAME --count N`. */
#include "lock/hold.h"

#include <weft/barrier.h>

struct barrier_args {
	struct cluster cluster;
	const char *name;
	uint64_t count;
};

static const struct argp_option options[] = {
	{"count", 'n', "N", 0, "the number of processes that pass together", 0},
	WAITING_OPTIONS,
	{0},
};

static error_t on_option(int key, char *arg, struct argp_state *state)
{
	struct barrier_args *args = state->input;

	if (key == 'n')
		args->count = parse_unsigned("--count", arg);
	else if (key == ARGP_KEY_ARG && !args->name)
		args->name = arg;
	else if (key == ARGP_KEY_ARG || key == ARGP_KEY_NO_ARGS)
		usage_error("it takes one NAME");
	else
		return cluster_option(&args->cluster, key, arg);
	return 0;
}

static int wait_at_barrier(struct barrier_args *args)
{
	struct cluster *cluster = &args->cluster;
	uint64_t round;
	int rc = weft_barrier_wait(cluster->control, args->name, (unsigned int)args->count,
				   cluster->timeout_ns ? cluster_deadline(cluster) : WEFT_NEVER, &round);

	if (rc == 0 && cluster->json)
		print_json_line(json_pack("{ss sI}", "name", args->name, "round", (json_int_t)round));
	return rc;
}

int command_barrier(int argc, char **argv)
{
	static const struct argp argp = {
		.options = options,
		.parser = on_option,
		.args_doc = "NAME --count N",
		.doc = "Waits until N processes, anywhere in the cluster, are waiting at NAME.",
	};
	struct barrier_args args = {0};
	int status;

	parse_arguments(&argp, argc, argv, &args);
	if (!args.count || args.count > WEFT_INSTANCES_MAX)
		usage_error("it needs a --count from 1 to %u", WEFT_INSTANCES_MAX);
	status = cluster_connect(&args.cluster);
	if (status == 0) {
		cluster_monitor(&args.cluster);
		status = cluster_status(wait_at_barrier(&args));
	}
	cluster_disconnect(&args.cluster);
	return status;
}
