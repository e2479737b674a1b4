/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The commands of `weft raft`.
 */
#ifndef RAFT_H
#define RAFT_H

#include "command.h"

int command_raft_inspect(int argc, char **argv);
int command_raft_recover(int argc, char **argv);

#endif
