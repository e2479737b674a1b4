/* SPDX-License-Identifier: Apache-2.0 */
#include "sub/group.h"

#include "common/cursor_output.h"
#include "common/stream.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>
#include <weft_internal/consumer_groups.h>

#define TICK_NS UINT64_C(100000000)
#define OPEN_NS UINT64_C(30000000000)
#define HANDLER_POLL_MS 50
#define BATCH_MAX 65536u
#define VARIABLE_PREFIX "WEFT_MESSAGE_"
#define VARIABLES 3
#define VARIABLE_BYTES (WEFT_TOPIC_NAME_MAX + 32)

static uint64_t now(void)
{
	return weft_clock_now(weft_clock_real());
}

/* A lasting error comes again with the next message. */
static void stay_in_group(const struct sub_group *group)
{
	if (weft_consumer_commit(group->consumer, 0) == -WEFT_EEXPIRED)
		command_fail();
}

/* The result is to be freed, and keeps variables. NULL without memory. */
static char **make_environment(const struct weft_topic_message *message, char variables[VARIABLES][VARIABLE_BYTES])
{
	size_t count = 0;
	char **all;

	snprintf(variables[0], VARIABLE_BYTES, "WEFT_MESSAGE_TOPIC=%s", message->topic);
	snprintf(variables[1], VARIABLE_BYTES, "WEFT_MESSAGE_PUBLISHER=%016" PRIx64, message->publisher);
	snprintf(variables[2], VARIABLE_BYTES, "WEFT_MESSAGE_SEQUENCE=%" PRIu64, message->sequence);
	while (environ[count])
		count++;
	all = calloc(count + VARIABLES + 1, sizeof *all);
	for (count = 0; all && count < VARIABLES; count++)
		all[count] = variables[count];
	for (char **at = environ; all && *at; at++)
		if (strncmp(*at, VARIABLE_PREFIX, strlen(VARIABLE_PREFIX)) != 0)
			all[count++] = *at;
	return all;
}

/* When the last copy of one end closes, the kernel signals the owner of the other. */
static bool arm_lifeline(const int lifeline[2])
{
	for (int i = 0; i < 2; i++)
		if (fcntl(lifeline[i], F_SETOWN, -getpgrp()) < 0 || fcntl(lifeline[i], F_SETSIG, SIGKILL) < 0 ||
		    fcntl(lifeline[i], F_SETFL, O_ASYNC) < 0)
			return false;
	return true;
}

/* Returns the process id, or -1 with errno. Its process group dies with this process, or it would run beside the next owner's. */
static pid_t spawn(char **command, char **environment, const int lifeline[2], int input_fd)
{
	pid_t parent = getpid(), pid;
	int report[2], error;

	if (pipe2(report, O_CLOEXEC) < 0)
		return -1;
	pid = fork();
	if (pid == 0) {
		if (setpgid(0, 0) == 0 && arm_lifeline(lifeline) && prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 &&
		    getppid() == parent && dup2(input_fd, STDIN_FILENO) >= 0)
			execvpe(command[0], command, environment);
		error = errno;
		(void)!write(report[1], &error, sizeof error);
		_exit(127);
	}
	error = errno;
	close(report[1]);
	if (pid > 0 && read(report[0], &error, sizeof error) > 0) {
		waitpid(pid, NULL, 0);
		pid = -1;
	}
	close(report[0]);
	errno = error;
	return pid;
}

/* Returns the status of waitpid. A handler whose partition is lost is stopped, or it would run beside the next owner's. */
static int await_handler(const struct sub_group *group, pid_t pid)
{
	struct pollfd exited = {(int)syscall(SYS_pidfd_open, pid, 0), POLLIN, 0};
	bool is_signalled = false;
	int status = -1;

	while (waitpid(pid, &status, WNOHANG) == 0) {
		if ((stream_interrupted || !weft__consumer_has_unacked(group->consumer)) && !is_signalled)
			is_signalled = kill(-pid, SIGTERM) == 0;
		if (poll(&exited, 1, exited.fd < 0 ? 1 : HANDLER_POLL_MS) == 0)
			stay_in_group(group);
	}
	if (exited.fd >= 0)
		close(exited.fd);
	return status;
}

static int handle(struct sub_group *group, const struct weft_topic_message *message)
{
	char variables[VARIABLES][VARIABLE_BYTES], **environment = make_environment(message, variables);
	int fd = memfd_create("message", MFD_CLOEXEC), lifeline[2] = {-1, -1}, status;
	bool is_ready = environment && fd >= 0 && pipe2(lifeline, O_CLOEXEC) == 0 &&
			pwrite(fd, message->data, message->len_bytes, 0) == (ssize_t)message->len_bytes;
	pid_t pid = is_ready ? spawn(group->command, environment, lifeline, fd) : -1;
	int rc = pid < 0 ? weft_set_error(WEFT_EIO, "cannot run %s: %s", group->command[0], strerror(errno)) : 0;

	free(environment);
	if (fd >= 0)
		close(fd);
	status = pid < 0 ? -1 : await_handler(group, pid);
	if (lifeline[0] >= 0) {
		fcntl(lifeline[0], F_SETFL, 0); /* what the handler has left in the background may go on */
		close(lifeline[1]);
		close(lifeline[0]);
	}
	/* The next owner repeats the message. A handler that was signalled may exit with 0 without having finished. */
	if (pid < 0 || stream_interrupted || !weft__consumer_has_unacked(group->consumer))
		return rc;
	if (status == 0) {
		weft_consumer_ack(group->consumer);
		group->count--;
		return 0;
	}
	fprintf(stderr,
		"weft sub: %s: message %" PRIu64 " of publisher %016" PRIx64
		" failed with %s %d, and will be retried: see `weft topics groups show %s`\n",
		message->topic, message->sequence, message->publisher, WIFEXITED(status) ? "status" : "signal",
		WIFEXITED(status) ? WEXITSTATUS(status) : WTERMSIG(status), group->name);
	return weft_consumer_reject(group->consumer);
}

/* What is still in a pipe is not acknowledged, because the reader may die. */
static int ack_output(const struct sub_group *group, uint64_t timeout_ns)
{
	uint64_t read_ns = now(), before = UINT64_MAX, unread;

	if (fflush(stdout) != 0 || ferror(stdout))
		return weft_set_error(WEFT_EIO, "the output cannot be written, so the group repeats the last messages");
	for (int wait_ms = 1; (unread = output_unread_bytes()); wait_ms += wait_ms < HANDLER_POLL_MS) {
		if (stream_interrupted)
			return 0;
		if (unread < before)
			read_ns = now();
		before = unread;
		if (now() - read_ns >= OUTPUT_STALL_NS &&
		    (!group->count || (timeout_ns && now() - read_ns >= timeout_ns)))
			return weft_set_error(WEFT_EIO,
					      "the reader has stalled, so the group repeats the last messages");
		if (output_poll(wait_ms) && output_unread_bytes())
			return weft_set_error(WEFT_EIO, "the reader has gone, so the group repeats the last messages");
		stay_in_group(group);
	}
	weft_consumer_ack(group->consumer);
	return 0;
}

/* Also prints the messages that are waiting. Batches are sized to take about a tick, so a slow reader gets small ones. */
static int print_batch(struct sub_group *group, const struct weft_topic_message *message, uint64_t timeout_ns,
		       unsigned int *batch)
{
	uint64_t end_ns = now() + TICK_NS;
	unsigned int printed = 0;
	int rc = 0;

	do {
		group->print(message, group->user);
		group->count -= !message->missed;
	} while (++printed < *batch && group->count && !group->command &&
		 (rc = weft_consumer_next(group->consumer, 0, &message)) == 0);
	rc = rc < 0 && rc != -WEFT_ETIMEDOUT ? rc : ack_output(group, timeout_ns);
	if (now() >= end_ns)
		*batch = (printed + 1) / 2;
	else if (printed == *batch && *batch < BATCH_MAX)
		*batch *= 2;
	return rc;
}

static int consume(struct sub_group *group, uint64_t timeout_ns)
{
	uint64_t idle_ns = now();
	unsigned int batch = 1;

	while (group->count && !stream_interrupted) {
		const struct weft_topic_message *message = NULL;
		int rc = weft_consumer_next(group->consumer, now() + TICK_NS, &message);

		if (rc == -WEFT_ETIMEDOUT && (!timeout_ns || now() - idle_ns < timeout_ns))
			continue;
		if (rc == 0)
			rc = group->command && !message->missed ? handle(group, message)
								: print_batch(group, message, timeout_ns, &batch);
		if (rc < 0)
			return rc;
		idle_ns = now();
	}
	return 0;
}

int sub_group_run(struct sub_group *group, const struct cluster *cluster, const char *pattern)
{
	int rc, status;

	group->opts.size = sizeof group->opts;
	group->opts.cluster = cluster->name;
	group->opts.member = cluster->member;
	rc = weft_consumer_open(group->name, pattern, &group->opts,
				cluster->timeout_ns == WEFT_NEVER ? WEFT_NEVER
								  : now() + (cluster->timeout_ns ?: OPEN_NS),
				&group->consumer);
	if (rc == -WEFT_EINVAL)
		usage_error("%s", weft_last_error());
	stream_catch_signals();
	signal(SIGPIPE, SIG_DFL);
	signal(SIGCHLD, SIG_DFL); /* or a handler's status could be lost */
	if (rc == 0 && group->is_verbose)
		fprintf(stderr, "weft sub: subscribed to %s in the group %s\n", pattern, group->name);
	status = cluster_status(rc ?: consume(group, cluster->timeout_ns));
	rc = weft_consumer_close(&group->consumer);
	return status ?: cluster_status(rc);
}
