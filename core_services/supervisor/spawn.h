/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Starts a command as an unprivileged user, in a process group that the kernel kills when the supervisor dies.
 */
#ifndef SUPERVISOR_SPAWN_H
#define SUPERVISOR_SPAWN_H

#include "supervisor/tree.h"

#include <sys/types.h>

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
};

struct child {
	pid_t pid; /* 0: none */
	int pidfd;
	int lifeline[2]; /* a pipe; closing either end sends SIGKILL to the process group */
};

/* Finds a user by name or number. -WEFT_EINVAL (unknown, or root), -WEFT_EPERM (this process cannot become it). */
int weft__account_find(const char *user, struct account *out);
/* False if the host has no such node. */
bool weft__numa_node_cores(int node, struct weft_cpuset *out);

/* Both output streams go to output_fd, as does the reason if the command cannot be run; it then exits with 127. */
int weft__child_start(const struct spawn_spec *launch, const struct weft_value *command, int output_fd,
		      struct child *out);
/* To its whole process group. */
void weft__child_signal(const struct child *child, int number);
/* Kills what is left of the group, waits for the child, and returns its wait status. */
int weft__child_reap(struct child *child);

#endif
