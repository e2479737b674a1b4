/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs a command and owns all its descendants (docs/operate/supervision.md). The command's parent is a guard process, which kills
 * them when the command exits, the caller dies or a deadline passes. SIGCHLD must not be ignored.
 */
#ifndef WEFT_INTERNAL_CHILD_H
#define WEFT_INTERNAL_CHILD_H

#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

enum child_group {
	CHILD_GROUP_LEADER,
	CHILD_GROUP_MEMBER, /* of a new process group that it does not lead, so that it can call setsid */
	CHILD_SESSION_LEADER,
	CHILD_CALLERS_GROUP, /* as with env(1): what it leaves behind at a normal exit keeps running */
};

struct child_spec {
	char **argv;
	const sigset_t *mask; /* the command's signal mask; NULL: empty */
	enum child_group group;
	/* Both run in the new process, and may be NULL. They fail with errno set: setup by false, and exec by returning. */
	bool (*setup)(void *user);
	void (*exec)(char **argv, void *user); /* default: execvp */
	void *user;
	uint64_t deadline_ns; /* as for weft__child_set_deadline; 0: none */
	uint64_t linger_ns;   /* after a stop signal, how long descendants may outlive the command to clean up */
	int held_fd;          /* above 2: the guard keeps it open until all descendants have ended */
	bool keeps_leftovers; /* what the command leaves behind runs until weft__child_reap; see weft__child_collect */
	/* The caller is a library, and does not wait for the exec. Otherwise, if the guard is killed, weft__child_reap kills
	 * all of the caller's descendants and then the caller. */
	bool is_embedded;
};

struct child {
	pid_t pid;      /* the command's; 0 once it is reaped */
	int fd;         /* readable once the command and all its descendants have ended */
	int exec_error; /* the errno of a failed setup or exec; it then exits with 126 or 127 */
	bool timed_out; /* once it is reaped: it was killed at its deadline */
	/* private */
	pid_t guard;
	int lifeline;
	char *cgroup;
	bool is_embedded;
};

/* False, with errno set, if no process can be created. Otherwise weft__child_reap must follow. */
bool weft__child_start(const struct child_spec *spec, struct child *out);
/* Signals the command and all its descendants, or only the command. Both do nothing once it is reaped. */
void weft__child_signal(const struct child *child, int number);
void weft__child_signal_command(const struct child *child, int number);
/* The clock of deadlines, which also counts while the host is suspended. */
uint64_t weft__child_now_ns(void);
/* All are killed at that time, even if the caller is stopped then. */
void weft__child_set_deadline(const struct child *child, uint64_t deadline_ns);
/* Whether it can be reaped at once. The caller gets SIGCHLD when this has become true. */
bool weft__child_has_ended(const struct child *child);
/* Kills what is left, waits until it is gone, and returns the command's wait status. */
int weft__child_reap(struct child *child);
/* After weft__child_has_ended: gives the command's wait status, and reaps it unless it has leftovers. If it has,
 * weft__child_has_ended becomes true again when those have ended. */
int weft__child_collect(struct child *child);
/* What a shell makes of a wait status. */
int weft__child_exit_status(int wait_status);

static inline bool child_is_stop_signal(int number)
{
	return number == SIGTERM || number == SIGINT || number == SIGQUIT;
}

#endif
