/* SPDX-License-Identifier: Apache-2.0 */
/* `weft elect NAME [-- COMMAND]`. */
#include "lock/hold.h"
#include "registry/registry.h"

static const struct argp_option options[] = {
	{"prefer-zone", 'z', "ZONE", 0, "let candidates in this zone go first", 0},
	{"endpoint", 'e', "TEXT", 0, "publish this, such as a URL, for others to read", 0},
	{"doubt", 'd', "TIME", 0, "kill the command if leadership is unconfirmed for this long (default: 2s)", 0},
	WAITING_OPTIONS,
	{0},
};

static error_t on_option(int key, char *arg, struct argp_state *state)
{
	struct hold_args *args = state->input;

	if (key != 'z')
		return hold_option(args, key, arg);
	args->opts.preferred_zone = arg;
	return 0;
}

static int print_leader(struct cluster *cluster, const char *name)
{
	struct weft_instance leader;
	int rc = weft_control_sync(cluster->control, cluster_deadline(cluster));

	if (rc == 0)
		rc = weft_election_leader(cluster->control, name, &leader);
	if (rc == 0)
		print_instance(&leader, cluster->json);
	return rc;
}

int command_elect(int argc, char **argv)
{
	static const struct argp argp = {
		.options = options,
		.parser = on_option,
		.args_doc = "NAME [-- COMMAND [ARGUMENT...]]",
		.doc = "Waits to become the leader of NAME, and leads while COMMAND runs. Without a command, prints the leader.",
	};
	struct hold_args args = {.is_election = true};
	int status;

	hold_parse(&args, &argp, argc, argv);
	if (args.command)
		return hold_and_run(&args);
	if (args.opts.preferred_zone || args.opts.endpoint)
		usage_error("a candidate needs a command: NAME -- COMMAND");
	status = cluster_connect(&args.cluster) ?: cluster_status(print_leader(&args.cluster, args.name));
	cluster_disconnect(&args.cluster);
	return status;
}
