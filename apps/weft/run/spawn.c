/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Starting, signalling and killing the ranks. They share a process group of their own, so that a signal from the terminal reaches
 * them only once, through the launcher. Its leader is a guard process, which kills the group if the launcher is killed.
 */
#include "run/run.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#define STATUS_NOT_EXECUTABLE 126
#define STATUS_NOT_FOUND 127

int start_guard(struct launch *run)
{
	sigset_t all;
	int alive[2];
	char byte;

	if (prctl(PR_SET_CHILD_SUBREAPER, 1) < 0 || pipe2(alive, O_CLOEXEC) < 0 || (run->group = fork()) < 0) {
		fprintf(stderr, "weft run: cannot start a process: %s\n", strerror(errno));
		return 1;
	}
	if (run->group > 0) {
		setpgid(run->group, run->group);
		close(alive[0]); /* the other end stays open until the launcher exits */
		return 0;
	}
	sigfillset(&all);
	sigprocmask(SIG_SETMASK, &all, NULL);
	prctl(PR_SET_NAME, "weft-run-guard");
	close(alive[1]);
	while (read(alive[0], &byte, 1) < 0 && errno == EINTR)
		;
	kill(-getpid(), SIGKILL);
	_exit(0);
}

static void set_number(const char *variable, unsigned int number)
{
	char text[16];

	snprintf(text, sizeof text, "%u", number);
	setenv(variable, text, 1);
}

static void set_environment(const struct launch *run, unsigned int index, int pmi_fd)
{
	set_number("PMI_FD", (unsigned int)pmi_fd);
	set_number("PMI_RANK", index);
	set_number("PMI_SIZE", run->size);
	set_number("MPI_LOCALRANKID", index);
	set_number("MPI_LOCALNRANKS", run->size);
	/* These would lead the rank to an outer launcher. */
	unsetenv("PMIX_NAMESPACE");
	unsetenv("WEFT_JOB_LAUNCHER");
}

/* In the child. Returns only if it fails, with errno set. */
static void exec_rank(const struct launch *run, unsigned int index, const int fds[RANK_FDS])
{
	const struct weft_cpuset *cpus = &run->ranks[index].cpus;
	int terminal = open("/dev/tty", O_RDONLY | O_CLOEXEC);

	/* Without a controlling terminal, rank 0 may read from it although its group is not in the foreground. */
	if (terminal >= 0)
		ioctl(terminal, TIOCNOTTY);
	if (setpgid(0, run->group) < 0 || prctl(PR_SET_PDEATHSIG, SIGKILL) < 0 ||
	    fcntl(fds[RANK_PMI], F_SETFD, 0) < 0 ||
	    (index > 0 && dup2(open("/dev/null", O_RDONLY | O_CLOEXEC), STDIN_FILENO) < 0) ||
	    (run->label && (dup2(fds[RANK_STDOUT], STDOUT_FILENO) < 0 || dup2(fds[RANK_STDERR], STDERR_FILENO) < 0)))
		return;
	if (!weft_cpuset_is_empty(cpus) && sched_setaffinity(0, sizeof cpus->words, (const cpu_set_t *)cpus->words) < 0)
		fprintf(stderr, "weft run: rank %u runs unbound: sched_setaffinity: %s\n", index, strerror(errno));
	set_environment(run, index, fds[RANK_PMI]);
	setrlimit(RLIMIT_NOFILE, &run->inherited_files);
	sigprocmask(SIG_SETMASK, &run->inherited_mask, NULL);
	execvp(run->command[0], run->command);
}

static bool open_descriptors(const struct launch *run, int ours[RANK_FDS], int theirs[RANK_FDS])
{
	for (int i = run->label ? 0 : RANK_PMI; i < RANK_FDS; i++) {
		int pair[2];

		if ((i == RANK_PMI ? socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair)
				   : pipe2(pair, O_CLOEXEC)) < 0)
			return false;
		fcntl(pair[0], F_SETFL, O_NONBLOCK);
		ours[i] = pair[0];
		theirs[i] = pair[1];
	}
	return true;
}

int start_rank(struct launch *run, unsigned int index)
{
	struct rank *rank = &run->ranks[index];
	int theirs[RANK_FDS] = {-1, -1, -1}, report[2] = {-1, -1}, error = 0;
	pid_t pid = open_descriptors(run, rank->fds, theirs) && pipe2(report, O_CLOEXEC) == 0 ? fork() : -1;

	if (pid == 0) {
		exec_rank(run, index, theirs);
		error = errno;
		_exit(write(report[1], &error, sizeof error) < 0 ? 1 : STATUS_NOT_FOUND);
	}
	if (pid < 0)
		fprintf(stderr, "weft run: cannot start rank %u: %s; check ulimit -n and ulimit -u\n", index,
			strerror(errno));
	for (int i = 0; i < RANK_FDS; i++)
		if (theirs[i] >= 0)
			close(theirs[i]);
	if (pid < 0)
		return 1;
	rank->pid = pid;
	run->running++;
	close(report[1]);
	if (read(report[0], &error, sizeof error) > 0)
		fprintf(stderr, "weft run: cannot run %s: %s\n", run->command[0], strerror(error));
	close(report[0]);
	return !error ? 0 : error == ENOENT ? STATUS_NOT_FOUND : STATUS_NOT_EXECUTABLE;
}

void signal_ranks(const struct launch *run, int signal)
{
	if (run->group > 0)
		kill(-run->group, signal);
	for (unsigned int i = 0; i < run->size; i++)
		if (run->ranks[i].pid && getpgid(run->ranks[i].pid) != run->group)
			kill(run->ranks[i].pid, signal);
}

static bool is_child(const char *pid_text)
{
	char path[300], text[512] = "";
	const char *fields;
	FILE *file;

	snprintf(path, sizeof path, "/proc/%s/stat", pid_text);
	file = fopen(path, "re");
	if (!file)
		return false;
	fields = fread(text, 1, sizeof text - 1, file) ? strrchr(text, ')') : NULL; /* ") STATE PARENT" */
	fclose(file);
	return fields && strlen(fields) > 4 && strtol(fields + 4, NULL, 10) == getpid();
}

/* Returns how many there were. */
static unsigned int kill_children(void)
{
	DIR *processes = opendir("/proc");
	unsigned int count = 0;

	for (const struct dirent *entry; processes && (entry = readdir(processes));) {
		pid_t pid = (pid_t)strtol(entry->d_name, NULL, 10);

		if (pid > 0 && is_child(entry->d_name) && kill(pid, SIGKILL) == 0 && waitpid(pid, NULL, 0) == pid)
			count++;
	}
	if (processes)
		closedir(processes);
	return count;
}

void kill_descendants(struct launch *run)
{
	signal_ranks(run, SIGKILL);
	run->group = 0;
	/* The launcher is a subreaper, so each round makes the next generation its children. */
	while (kill_children())
		;
}
