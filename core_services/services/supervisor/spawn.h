/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Starts a command as an unprivileged user, in a session of its own.
 */
#ifndef SUPERVISOR_SPAWN_H
#define SUPERVISOR_SPAWN_H

#include "supervisor/tree.h"

#include <sys/types.h>
#include <weft_internal/child.h>

#define ACCOUNT_GROUPS_MAX 256

struct account {
	uid_t uid;
	gid_t gid, groups[ACCOUNT_GROUPS_MAX];
	int group_count;
	char name[256], home[1024];
};

/* Prepared before the fork, after which nothing may allocate. */
struct spawn_spec {
	const struct account *account;
	char **env;
	const char *directory;
	struct weft_cpuset cores; /* empty: inherited */
	int numa_node;            /* -1: any */
	uint64_t stop_timeout_ns;
};

/* Finds a user by name or number. -WEFT_EINVAL (unknown, or root), -WEFT_EPERM (this process cannot become it). */
int weft__account_find(const char *user, struct account *out);
/* False if the host has no such node. */
bool weft__numa_node_cores(int node, struct weft_cpuset *out);

/* Both output streams go to output_fd, as does the reason if the command cannot be run; it then exits with 127. */
int weft__spawn(const struct spawn_spec *launch, const struct weft_value *command, int output_fd, struct child *out);

#endif
