/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft raft`: the members of a cluster, and what they remember.
 */
#include "raft/raft.h"
#include "common/cluster.h"

static const struct command commands[] = {
	{"status", "show the members, with term, log, disk and load", command_raft_status},
	{"transfer", "make another voter lead", command_raft_transfer},
	{"add", "give a member a role, or let one in again that was removed", command_raft_add},
	{"remove", "remove a member", command_raft_remove},
	{"snapshot", "have a member take a snapshot now", command_raft_snapshot},
	{"inspect", "show and check what is in a member's data directory", command_raft_inspect},
	{"recover", "go on from one member's directory when the majority is lost for good", command_raft_recover},
};

error_t parse_directory_request(int key, char *arg, struct argp_state *state)
{
	struct directory_request *request = state->input;

	if (key == OPTION_JSON)
		request->json = true;
	else if (key == 'y')
		request->yes = true;
	else if (key == ARGP_KEY_ARG && !request->dir)
		request->dir = arg;
	else if (key == ARGP_KEY_ARG || key == ARGP_KEY_NO_ARGS)
		usage_error("name one data directory");
	else
		return ARGP_ERR_UNKNOWN;
	return 0;
}

int command_raft(int argc, char **argv)
{
	return run_subcommand(commands, sizeof commands / sizeof *commands, argc, argv);
}
