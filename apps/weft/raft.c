/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft raft`: the members of a cluster, and what they remember.
 */
#include "raft.h"

static const struct command commands[] = {
	{"inspect", "show and check what is in a member's data directory", command_raft_inspect},
	{"recover", "go on from one member's directory when the majority is lost for good", command_raft_recover},
};

int command_raft(int argc, char **argv)
{
	return run_subcommand(commands, sizeof commands / sizeof *commands, argc, argv);
}
