/* SPDX-License-Identifier: Apache-2.0 */
#include "launcher/descendants.h"
#include "launcher/guard.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>
#include <weft/os.h>
#include <weft_internal/child.h>

uint64_t weft__child_now_ns(void)
{
	struct timespec now;

	clock_gettime(CLOCK_BOOTTIME, &now);
	return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

/* A guard that exits with unread requests causes one ECONNRESET, ahead of its last message. */
static bool receive(int fd, void *out, size_t size_bytes)
{
	ssize_t got;

	do
		got = read(fd, out, size_bytes);
	while (got < 0 && (errno == EINTR || errno == ECONNRESET));
	return got == (ssize_t)size_bytes;
}

static void close_ends(const struct guard_fds *fds, int end)
{
	const int ends[] = {fds->socket[end], fds->lifeline[end], fds->exec_error[end]};

	for (size_t i = 0; i < sizeof ends / sizeof *ends; i++)
		if (ends[i] >= 0)
			close(ends[i]);
}

/* Returns its pid, or a negative errno. */
static pid_t start_guard(const struct child_spec *spec, struct guard_fds *fds, const char *cgroup)
{
	sigset_t all, before;
	pid_t pid;

	if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, fds->socket) < 0 ||
	    pipe2(fds->lifeline, O_CLOEXEC) < 0 || pipe2(fds->exec_error, O_CLOEXEC) < 0 ||
	    (!spec->is_embedded && prctl(PR_SET_CHILD_SUBREAPER, 1) < 0))
		return -errno;
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &before);
	pid = weft_fork_inheriting(); /* the guard chooses what it keeps open */
	if (pid == 0)
		weft__guard_main(spec, fds, cgroup);
	if (pid < 0)
		pid = -errno;
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	return pid;
}

/* For a guard that was killed. */
static void kill_orphans(const struct child *child)
{
	weft__cgroup_kill(child->cgroup);
	while (!child->is_embedded && weft__descendants_signal(SIGKILL, 0))
		poll(NULL, 0, 1);
	weft__cgroup_remove(child->cgroup);
	if (!child->is_embedded)
		raise(SIGKILL);
}

bool weft__child_start(const struct child_spec *spec, struct child *out)
{
	struct guard_fds fds = {{-1, -1}, {-1, -1}, {-1, -1}};
	struct child child = {.cgroup = spec->group == CHILD_CALLERS_GROUP ? NULL : weft__cgroup_create(),
			      .is_embedded = spec->is_embedded};

	child.pid = child.guard = start_guard(spec, &fds, child.cgroup);
	close_ends(&fds, 1);
	if (child.guard > 0 && !receive(fds.socket[0], &child.pid, sizeof child.pid)) {
		kill_orphans(&child);
		child.pid = -ECHILD;
	}
	if (child.pid < 0) {
		close_ends(&fds, 0);
		if (child.guard > 0)
			waitpid(child.guard, NULL, 0);
		weft__cgroup_remove(child.cgroup);
		free(child.cgroup);
		errno = -child.pid;
		return false;
	}
	if (!spec->is_embedded)
		receive(fds.exec_error[0], &child.exec_error, sizeof child.exec_error);
	close(fds.exec_error[0]);
	child.fd = fds.socket[0];
	child.lifeline = fds.lifeline[0];
	*out = child;
	return true;
}

static void request(const struct child *child, struct guard_request message)
{
	if (!child->pid)
		return;
	send(child->fd, &message, sizeof message, MSG_DONTWAIT | MSG_NOSIGNAL);
	if (message.signal) /* in case something has stopped it */
		kill(child->guard, SIGCONT);
}

void weft__child_signal(const struct child *child, int number)
{
	request(child, (struct guard_request){.signal = number, .to_all = true});
}

void weft__child_signal_command(const struct child *child, int number)
{
	request(child, (struct guard_request){.signal = number});
}

void weft__child_set_deadline(const struct child *child, uint64_t deadline_ns)
{
	request(child, (struct guard_request){.deadline_ns = deadline_ns});
}

bool weft__child_has_ended(const struct child *child)
{
	return child->pid && poll(&(struct pollfd){.fd = child->fd, .events = POLLIN}, 1, 0) > 0;
}

int weft__child_reap(struct child *child)
{
	struct guard_result result = {.status = SIGKILL};
	bool has_result;

	shutdown(child->fd, SHUT_WR);
	kill(child->guard, SIGCONT);
	do
		has_result = receive(child->fd, &result, sizeof result);
	while (has_result && result.has_leftovers);
	if (!has_result)
		kill_orphans(child);
	while (waitpid(child->guard, NULL, 0) < 0 && errno == EINTR)
		continue;
	close(child->fd);
	close(child->lifeline);
	free(child->cgroup);
	*child = (struct child){.fd = -1, .exec_error = child->exec_error, .timed_out = result.timed_out};
	return result.status;
}

int weft__child_collect(struct child *child)
{
	struct guard_result result;

	if (recv(child->fd, &result, sizeof result, MSG_PEEK) == sizeof result && result.has_leftovers &&
	    receive(child->fd, &result, sizeof result))
		return result.status;
	return weft__child_reap(child);
}

int weft__child_exit_status(int wait_status)
{
	return WIFEXITED(wait_status) ? WEXITSTATUS(wait_status) : 128 + WTERMSIG(wait_status);
}
