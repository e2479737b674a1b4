/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The commands of `weft raft`.
 */
#ifndef RAFT_H
#define RAFT_H

#include "common/command.h"

/* Of the commands that work on a data directory. */
struct directory_request {
	const char *dir;
	bool json, yes;
};

error_t parse_directory_request(int key, char *arg, struct argp_state *state);

int command_raft_status(int argc, char **argv);
int command_raft_transfer(int argc, char **argv);
int command_raft_add(int argc, char **argv);
int command_raft_remove(int argc, char **argv);
int command_raft_snapshot(int argc, char **argv);
int command_raft_inspect(int argc, char **argv);
int command_raft_recover(int argc, char **argv);

#endif
