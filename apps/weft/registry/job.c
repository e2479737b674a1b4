/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/job.h"

#include "common/command.h"

#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#define STATUS_CANNOT_RUN 126
#define STATUS_NO_COMMAND 127
#define STATUS_SIGNALLED 128

static int system_error(const char *what)
{
	return weft_set_error(weft_error_from_errno(errno), "%s: %s", what, strerror(errno));
}

/* The command may have made a group of its own, as timeout(1) does. */
static void kill_all(pid_t guard, pid_t command)
{
	if (command) {
		kill(command, SIGKILL);
		kill(-command, SIGKILL);
	}
	kill(-guard, SIGKILL);
}

/* The command's pid, or 0 to reassure it. False: it has struck, or is about to. */
static bool tell_guard(const struct process_group *job, pid_t word)
{
	return send(job->guard_fd, &word, sizeof word, MSG_DONTWAIT | MSG_NOSIGNAL) == sizeof word;
}

static __attribute__((noreturn)) void guard(int fd, uint64_t patience_ns)
{
	struct timespec patience = {(time_t)(patience_ns / 1000000000), (long)(patience_ns % 1000000000)};
	struct pollfd parent = {.fd = fd, .events = POLLIN};
	const struct timespec *limit = NULL;
	pid_t word, command = 0;
	sigset_t all;

	sigfillset(&all);
	sigprocmask(SIG_SETMASK, &all, NULL);
	prctl(PR_SET_NAME, "guard");
	while (ppoll(&parent, 1, limit, NULL) > 0 && read(fd, &word, sizeof word) == sizeof word)
		if (word)
			command = word;
		else
			limit = &patience;
	send(fd, "", 1, MSG_NOSIGNAL);
	shutdown(fd, SHUT_RD); /* a command has told of itself by now, or does not start */
	while (!command && read(fd, &command, sizeof command) > 0)
		continue;
	kill_all(getpid(), command);
	_exit(1);
}

int job_open(struct process_group *job, uint64_t patience_ns)
{
	int fds[2], rc = 0;

	if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, fds) < 0)
		return system_error("no socket for the command's guard");
	signal(SIGCHLD, SIG_DFL); /* if our parent ignores it, there would be no status to wait for */
	*job = (struct process_group){.guard = fork(), .guard_fd = fds[0], .signal_fd = -1};
	if (job->guard == 0) {
		close(fds[0]);
		guard(fds[1], patience_ns);
	}
	if (job->guard < 0 || setpgid(job->guard, job->guard) < 0) {
		rc = system_error("the command's guard cannot be started");
		close(fds[0]);
	}
	close(fds[1]);
	return rc;
}

static __attribute__((noreturn)) void become(const struct process_group *job, char **argv, pid_t parent,
					     const sigset_t *mask)
{
	int status;

	if (setpgid(0, job->guard) < 0 || prctl(PR_SET_PDEATHSIG, SIGKILL) < 0 || getppid() != parent ||
	    !tell_guard(job, getpid()))
		_exit(STATUS_CANNOT_RUN);
	if (job->has_terminal) /* the shell, which knows only us, would not take the terminal back */
		signal(SIGTSTP, SIG_IGN);
	sigprocmask(SIG_SETMASK, mask, NULL);
	execvp(argv[0], argv);
	status = errno == ENOENT ? STATUS_NO_COMMAND : STATUS_CANNOT_RUN;
	system_error(argv[0]);
	command_fail();
	_exit(status);
}

int job_start(struct process_group *job, char **argv)
{
	static const int taken[] = {SIGCHLD, SIGHUP,  SIGINT,  SIGQUIT,  SIGTERM,
				    SIGUSR1, SIGUSR2, SIGALRM, SIGWINCH, SIGCONT};
	pid_t parent = getpid(), child;
	sigset_t set, before;

	sigemptyset(&set);
	for (size_t i = 0; i < sizeof taken / sizeof *taken; i++)
		sigaddset(&set, taken[i]);
	job->signal_fd = signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK);
	if (job->signal_fd < 0)
		return system_error("signals cannot be passed on");
	sigaddset(&set, SIGTTOU); /* or taking the terminal back would stop us */
	sigaddset(&set, SIGPIPE);
	sigprocmask(SIG_BLOCK, &set, &before);
	job->has_terminal = tcgetpgrp(STDIN_FILENO) == getpgrp() && tcsetpgrp(STDIN_FILENO, job->guard) == 0;
	child = fork();
	if (child < 0)
		return system_error("the command cannot be started");
	if (child == 0)
		become(job, argv, parent, &before);
	job->command = child;
	return 0;
}

void job_reassure(struct process_group *job)
{
	tell_guard(job, 0);
}

/* Each is waited for only after its group is killed, so that its number is nobody else's meanwhile. */
static void end(struct process_group *job)
{
	int status;

	kill_all(job->guard, job->command);
	if (!job->command || waitpid(job->command, &status, 0) != job->command)
		return;
	job->command = 0;
	job->status = WIFEXITED(status) ? WEXITSTATUS(status) : STATUS_SIGNALLED + WTERMSIG(status);
}

static bool has_ended(pid_t child)
{
	siginfo_t info = {0};

	return waitid(P_PID, (id_t)child, &info, WEXITED | WNOHANG | WNOWAIT) == 0 && info.si_pid;
}

void job_attend(struct process_group *job)
{
	struct signalfd_siginfo info;
	ssize_t said;
	char word;

	while (read(job->signal_fd, &info, sizeof info) == sizeof info)
		if (info.ssi_signo != SIGCHLD && job->command)
			kill(job->command, (int)info.ssi_signo);
	if (job->command && has_ended(job->command))
		end(job);
	said = recv(job->guard_fd, &word, 1, MSG_DONTWAIT);
	job->timed_out |= said > 0;
	if (said >= 0 || errno != EAGAIN)
		kill_all(job->guard, job->command);
}

void job_close(struct process_group *job)
{
	end(job);
	if (job->has_terminal)
		tcsetpgrp(STDIN_FILENO, getpgrp());
	waitpid(job->guard, NULL, 0);
	close(job->guard_fd);
	if (job->signal_fd >= 0)
		close(job->signal_fd);
}
