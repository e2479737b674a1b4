/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs a command while a lock is held, for `weft lock` and `weft elect`.
 */
#ifndef HOLD_H
#define HOLD_H

#include "common/cluster.h"

#include <weft/lock.h>

/* For the end of a command's options: unlike in CLUSTER_OPTIONS, the timeout covers the whole wait. */
/* clang-format off */
#define WAITING_OPTIONS \
	{"cluster", OPTION_CLUSTER, "NAME", 0, "the cluster (default: $WEFT_CLUSTER, else weft)", 1}, \
	{"member", OPTION_MEMBER, "NAME", 0, "use this member on the local host (default: any)", 1}, \
	{"timeout", OPTION_TIMEOUT, "TIME", 0, "give up waiting after this long, as in 500ms or 2m (default: never)", 1}, \
	{"json", OPTION_JSON, NULL, 0, "print JSON", 1}
/* clang-format on */

struct hold_args {
	struct cluster cluster;
	struct weft_lock_opts opts;
	bool is_election;
	const char *name;
	char **command;
};

/* For the default of a command's parser: NAME, -n, -d, -e and the cluster's options. */
error_t hold_option(struct hold_args *args, int key, char *arg);
/* Takes the command after --, if there is one, and parses the rest. */
void hold_parse(struct hold_args *args, const struct argp *argp, int argc, char **argv);
/* Connects by itself. Returns the exit status. */
int hold_and_run(struct hold_args *args);

#endif
