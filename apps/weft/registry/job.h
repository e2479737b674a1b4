/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A command that does not outlive us, nor do its children. They are in the process group of a guard, which kills the group when
 * this process ends, or when it has been reassured once and then no more: so that also works while this process is stopped.
 * A group that the command makes for itself is killed too; one that a child of it makes is not.
 */
#ifndef JOB_H
#define JOB_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

struct process_group {
	pid_t guard, command; /* 0: there is none, or it has been waited for */
	int guard_fd;
	int signal_fd; /* when it can be read, call job_attend */
	bool has_terminal;
	int status;     /* of the command, as a shell gives it */
	bool timed_out; /* the guard has struck for want of reassurance */
};

/* Before there are threads, or descriptors that the guard must not keep. */
int job_open(struct process_group *job, uint64_t patience_ns);
/* From now on signals are the command's. */
int job_start(struct process_group *job, char **argv);
void job_reassure(struct process_group *job);
/* Passes signals on, and notices the command's end. */
void job_attend(struct process_group *job);
/* Kills what is left, and waits for the command. */
void job_close(struct process_group *job);

#endif
