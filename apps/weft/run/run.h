/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft run`: the launcher's state.
 */
#ifndef RUN_H
#define RUN_H

#include "run/pmi_server.h"

#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/resource.h>
#include <weft/cpuset.h>
#include <weft_internal/child.h>

/* A rank's descriptors. The first two are also the indexes of its output streams. */
enum { RANK_STDOUT, RANK_STDERR, RANK_PMI, RANK_FDS };

struct partial_line {
	char *text;
	size_t len;
};

struct rank {
	struct child process;
	bool has_exited; /* processes that it started may still run */
	int wait_status;
	int fds[RANK_FDS]; /* -1 once closed */
	struct partial_line lines[RANK_PMI];
	struct weft_cpuset cpus; /* empty: not bound */
};

/* Labelled lines that are still to be written. While there are any the ranks' pipes are not read, so the ranks wait. */
struct pending_output {
	char *text;
	size_t len, written;
	int stream;
	int error; /* an errno that lost output */
	/* For each stream, the long line whose end has not been written yet, or NULL. */
	const struct partial_line *unfinished[RANK_PMI];
};

struct launch {
	char **command;
	unsigned int size;
	const char *bind; /* NULL: by core if there are enough */
	bool label, verbose;
	uint64_t grace_ns;

	struct rank *ranks;
	unsigned int running;
	struct pmi_server pmi;
	struct pending_output output;
	sigset_t inherited_mask;
	struct rlimit inherited_files;

	int status;                /* the exit status; -1 while nothing has failed */
	int first_failed;          /* the first rank that ended badly, or -1 */
	uint64_t term_ns, kill_ns; /* when the ranks get SIGTERM and SIGKILL */
	bool interrupted;          /* a signal asked the launcher to end */
};

/* binding.c: the CPUs of each rank, and the default size. Gives run->ranks. A weft error. */
int plan_ranks(struct launch *run);

/* spawn.c. The first prints why it failed, and returns an exit status. */
int start_rank(struct launch *run, unsigned int index);
void signal_ranks(const struct launch *run, int signal);
/* Kills and reaps all descendants that are left, also those that have left the process group. */
void kill_descendants(struct launch *run);

/* output.c */
void output_read(struct launch *run, unsigned int index, int stream);
void output_write(struct launch *run);

/* supervise.c: serves the ranks until they have ended and their output is written. Returns the exit status. */
int supervise(struct launch *run, int signal_fd);

#endif
