/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The guard is a subreaper, so no descendant can leave its tree, and all have ended when it has no child. It is forked from a
 * process with threads, and must not allocate.
 */
#include "launcher/guard.h"

#include "launcher/descendants.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#define MILLISECOND_NS UINT64_C(1000000)
#define POLL_MAX_MS 250 /* poll's clock stops while the host is suspended */
#define NAME "guard"
#define STAT_ARG_START 48 /* a field of /proc/PID/stat; arg_end follows */
#define STATUS_CANNOT_RUN 126
#define STATUS_NOT_FOUND 127

struct guard {
	const struct child_spec *spec;
	const char *cgroup;
	int socket, lifeline, signals;
	pid_t caller, command, group; /* the last two are 0 once the command is reaped */
	uint64_t deadline_ns, linger_end_ns;
	bool is_stopping;
	struct guard_result result;
};

/* ---- starting the command ---- */

static bool arm_lifeline(const int lifeline[2])
{
	for (int i = 0; i < 2; i++)
		if (fcntl(lifeline[i], F_SETOWN, -getpgrp()) < 0 || fcntl(lifeline[i], F_SETSIG, SIGKILL) < 0 ||
		    fcntl(lifeline[i], F_SETFL, O_ASYNC) < 0)
			return false;
	return true;
}

/* Returns only if it fails. */
static void exec_command(const struct guard *guard, const struct guard_fds *fds, pid_t parent)
{
	const struct child_spec *spec = guard->spec;
	bool has_group = spec->group != CHILD_CALLERS_GROUP;
	sigset_t none;

	close(fds->socket[1]);
	weft__cgroup_enter(guard->cgroup);
	if (has_group && (spec->group == CHILD_SESSION_LEADER ? setsid() : setpgid(0, guard->group)) < 0)
		return;
	/* Setup goes first: a change of user would disable the other two. */
	if ((spec->setup && !spec->setup(spec->user)) || (has_group && !arm_lifeline(fds->lifeline)) ||
	    prctl(PR_SET_PDEATHSIG, SIGKILL) < 0 || getppid() != parent)
		return;
	while (weft__child_now_ns() >= guard->deadline_ns) /* too late to start; the guard kills this process */
		pause();
	sigemptyset(&none);
	sigprocmask(SIG_SETMASK, spec->mask ?: &none, NULL);
	if (spec->exec)
		spec->exec(spec->argv, spec->user);
	else
		execvp(spec->argv[0], spec->argv);
}

/* Returns the pid, or a negative errno. */
static pid_t start_command(struct guard *guard, const struct guard_fds *fds)
{
	pid_t self = getpid(), pid;

	if (guard->signals < 0 || prctl(PR_SET_CHILD_SUBREAPER, 1) < 0)
		return -errno;
	if (guard->spec->group ==
	    CHILD_GROUP_MEMBER) { /* its leader exits at once, and is reaped after the command has joined */
		guard->group = fork();
		if (guard->group == 0)
			_exit(0);
		if (guard->group < 0 || setpgid(guard->group, 0) < 0)
			return -errno;
	}
	pid = fork();
	if (pid == 0) {
		int error;

		exec_command(guard, fds, self);
		error = errno;
		(void)!write(fds->exec_error[1], &error, sizeof error);
		_exit(error == ENOENT ? STATUS_NOT_FOUND : STATUS_CANNOT_RUN);
	}
	if (pid < 0)
		return -errno;
	if (guard->group)
		setpgid(pid, guard->group);
	else if (guard->spec->group != CHILD_CALLERS_GROUP)
		guard->group = pid;
	/* The guard leaves to survive a signal to the caller's group. If it stayed in the session as the parent of a process
	 * of that group, that one's exit could orphan the group, and so cause a SIGHUP. */
	if (guard->spec->group == CHILD_CALLERS_GROUP)
		setsid();
	else
		setpgid(0, 0);
	return pid;
}

/* Open copies would hide the caller's death from its peers, and the end of pipes from their readers. */
static void close_inherited(const struct guard *guard)
{
	int held = MAX(guard->spec->held_fd, STDERR_FILENO);
	int last = MAX(MAX(guard->socket, guard->lifeline), MAX(guard->signals, held));

	if (syscall(SYS_close_range, last + 1, ~0U, 0) < 0)
		last = (int)sysconf(_SC_OPEN_MAX) - 1;
	for (int fd = 0; fd <= last; fd++)
		if (fd != STDERR_FILENO && fd != held && fd != guard->socket && fd != guard->lifeline &&
		    fd != guard->signals)
			close(fd);
}

/* Or `pkill -9 -f` with the caller's command line would kill the guard too, and leave the descendants running. */
static void replace_command_line(void)
{
	char text[1024] = "", *at = NULL;
	int fd = open("/proc/self/stat", O_RDONLY | O_CLOEXEC);
	unsigned long start, end;

	if (fd < 0)
		return;
	if (read(fd, text, sizeof text - 1) > 0)
		at = strrchr(text, ')');
	close(fd);
	for (int field = 2; at && field < STAT_ARG_START; field++)
		at = strchr(at + 1, ' ');
	if (!at)
		return;
	start = strtoul(at, &at, 10);
	end = strtoul(at, NULL, 10);
	if (start && end >= start + sizeof NAME)
		strncpy((char *)start, NAME, end - start); /* NOLINT(performance-no-int-to-ptr) */
}

/* ---- watching it ---- */

/* Returns whether any descendant is left. */
static bool reap(struct guard *guard)
{
	struct signalfd_siginfo info;
	int status;
	pid_t pid;

	while (read(guard->signals, &info, sizeof info) == sizeof info)
		if (info.ssi_code == SI_USER && guard->command && (pid_t)info.ssi_pid == guard->command &&
		    getppid() == guard->caller)
			kill(guard->caller, (int)info.ssi_signo); /* as in `kill $PPID` */
	while ((pid = waitpid(-1, &status, WNOHANG)) > 0)
		if (pid == guard->command) {
			guard->command = guard->group = 0;
			guard->result.status = status;
			guard->linger_end_ns = guard->is_stopping ? weft__child_now_ns() + guard->spec->linger_ns : 0;
		}
	return pid == 0;
}

/* False if the caller is gone, or wants all killed. */
static bool serve_requests(struct guard *guard)
{
	struct guard_request request;
	ssize_t got;

	while ((got = recv(guard->socket, &request, sizeof request, MSG_DONTWAIT)) == sizeof request) {
		guard->is_stopping |= child_is_stop_signal(request.signal);
		if (request.deadline_ns)
			guard->deadline_ns = request.deadline_ns;
		else if (request.signal == SIGKILL)
			return false;
		else if (request.to_all)
			weft__descendants_signal(request.signal, guard->group);
		else if (guard->command)
			kill(guard->command, request.signal);
	}
	return got < 0 && errno == EAGAIN;
}

static void report_leftovers(struct guard *guard)
{
	struct guard_result result = {.status = guard->result.status, .has_leftovers = true};

	guard->linger_end_ns = UINT64_MAX;
	if (guard->spec->group ==
	    CHILD_CALLERS_GROUP) /* the caller may exit, and a reader of its errors must see that */
		close(STDERR_FILENO);
	if (send(guard->socket, &result, sizeof result, MSG_NOSIGNAL) > 0)
		kill(guard->caller, SIGCHLD);
}

/* Returns whether there are processes to kill. */
static bool watch(struct guard *guard)
{
	struct pollfd fds[] = {{.fd = guard->socket, .events = POLLIN}, {.fd = guard->signals, .events = POLLIN}};

	while (reap(guard)) {
		uint64_t now_ns = weft__child_now_ns(), end_ns;

		if (!serve_requests(guard))
			return true;
		if (!guard->linger_end_ns && guard->spec->keeps_leftovers)
			report_leftovers(guard);
		end_ns = MIN(guard->deadline_ns, guard->linger_end_ns);
		if (now_ns >= end_ns) {
			guard->result.timed_out = guard->command != 0;
			return guard->command || guard->is_stopping || guard->spec->group != CHILD_CALLERS_GROUP;
		}
		poll(fds, 2, end_ns == UINT64_MAX ? -1 : (int)MIN((end_ns - now_ns) / MILLISECOND_NS + 1, POLL_MAX_MS));
	}
	return false;
}

static void kill_all(struct guard *guard)
{
	static const char warning[] = "weft: waiting for processes of the command that cannot be killed\n";
	struct pollfd exits = {.fd = guard->signals, .events = POLLIN};
	unsigned int idle_rounds = 0;

	close(guard->lifeline);
	weft__cgroup_kill(guard->cgroup);
	if (guard->command)
		kill(guard->command, SIGKILL);
	while (reap(guard)) {
		weft__descendants_signal(SIGKILL, 0);
		if (poll(&exits, 1, POLL_MAX_MS) == 0 && ++idle_rounds == 20)
			(void)!write(STDERR_FILENO, warning, sizeof warning - 1);
	}
}

void weft__guard_main(const struct child_spec *spec, const struct guard_fds *fds, const char *cgroup)
{
	struct guard guard = {.spec = spec,
			      .cgroup = cgroup,
			      .socket = fds->socket[1],
			      .lifeline = fds->lifeline[1],
			      .caller = getppid(),
			      .deadline_ns = spec->deadline_ns ?: UINT64_MAX,
			      .linger_end_ns = UINT64_MAX};
	sigset_t all;

	prctl(PR_SET_NAME, NAME);
	close(fds->socket[0]);
	sigfillset(&all);
	guard.signals = signalfd(-1, &all, SFD_CLOEXEC | SFD_NONBLOCK);
	guard.command = start_command(&guard, fds);
	close_inherited(&guard);
	replace_command_line();
	send(guard.socket, &guard.command, sizeof guard.command, MSG_NOSIGNAL);
	if (guard.command > 0 && watch(&guard))
		kill_all(&guard);
	weft__cgroup_remove(cgroup);
	send(guard.socket, &guard.result, sizeof guard.result, MSG_NOSIGNAL);
	_exit(0);
}
