/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft info --live`: who uses the network that a process shares.
 */
#ifndef LEAVES_H
#define LEAVES_H

#include <stdbool.h>

/* Prints it each second until SIGINT; member is by what name it is shared. Gives the exit status. */
int leaves_watch(const char *member, bool json);

#endif
