/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The foreground command of `weft lock`, `weft elect` and `weft registry register`: it gets the terminal and our signals.
 */
#ifndef JOB_H
#define JOB_H

#include <weft_internal/child.h>

/* All zero to begin with. */
struct foreground_job {
	struct child child;
	uint64_t deadline_ns; /* 0: none */
	int signal_fd;        /* when it can be read, call job_attend */
	int held_fd;          /* from weft_control_hold_session, or 0 */
	bool is_open, has_terminal;
	int status; /* of the command, as a shell gives it */
};

/* From now on signals are the command's. */
int job_start(struct foreground_job *job, char **argv);
/* As weft__child_set_deadline, but also before the start. */
void job_set_deadline(struct foreground_job *job, uint64_t deadline_ns);
/* Passes signals on, and notices the command's end. */
void job_attend(struct foreground_job *job);
/* Kills what is left, and waits for it. */
void job_close(struct foreground_job *job);

#endif
