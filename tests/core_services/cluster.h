/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Members as real processes on this machine, over shared memory. They are the program test_member, so a test may have threads,
 * and they end with the thread that started them. $WEFT_LOG=info shows what they say.
 */
#ifndef CLUSTER_H
#define CLUSTER_H

#include <stdbool.h>
#include <sys/types.h>

#define CLUSTER_MEMBERS_MAX 9

struct cluster {
	/* Set before cluster_open, or before a cluster_start; 0 is the default of each. */
	unsigned int count; /* founders */
	bool durable;       /* else a member that starts again is a new one */
	bool metal;
	bool runner_reads_nothing; /* or its process is killed */
	unsigned int voters, grace_ms, replace_ms, snapshot_bytes, role, priority, allowed_uid;
	char zone[8];

	char name[32];
	char dir[64]; /* holds a directory for each member, by its name */
	struct cluster_member {
		char name[40];
		pid_t pid; /* 0: it does not run */
		int ready_fd;
	} members[CLUSTER_MEMBERS_MAX];
};

/* Starts `count` members under a name that no other test has, and waits until they serve. Aborts if they do not. */
void cluster_open(struct cluster *cluster);
/* Kills them and removes their files. Aborts if one has ended by itself, as after a sanitizer's report. */
void cluster_close(struct cluster *cluster);

/* One again, or one more. */
void cluster_start(struct cluster *cluster, unsigned int index);
/* Waits until it has served for the first time since its start. */
void cluster_await(struct cluster *cluster, unsigned int index);
/* SIGKILL and SIGTERM (it drains, and must end well) wait for its end, SIGSTOP until it stands. */
void cluster_signal(struct cluster *cluster, unsigned int index, int number);
/* Removes the directory of one that does not run. */
void cluster_wipe(struct cluster *cluster, unsigned int index);
/* A connection to that member, or with -1 to any, as soon as there can be one. Gives. */
struct weft_control *cluster_connect(const struct cluster *cluster, int index);
/* Waits until the member `asked` names a leader that has not been killed, and returns that one's index. */
unsigned int cluster_leader(struct cluster *cluster, unsigned int asked);

/* These write to stderr, for a test that has timed out. */
/* The kernel's state of each thread of this process and of the members. */
void cluster_print_threads(const struct cluster *cluster);
/* The Raft status of the connection's member, or why there is none. */
void cluster_print_status(struct weft_control *control);
/* The same for each member over a new connection, which tells a stuck member from a stuck connection. */
void cluster_print_members(const struct cluster *cluster);

#endif
