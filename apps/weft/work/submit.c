/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft work submit`: one task, or one for each line of standard input.
 */
#include "work/work.h"

#include <inttypes.h>
#include <poll.h>
#include <string.h>
#include <sys/epoll.h>
#include <unistd.h>

void work_submitted(uint64_t id, int status, void *user)
{
	struct work_command *command = user;

	if (status < 0)
		command->failures += command_fail();
	else
		printf(command->cluster.json ? "{\"id\":\"%016" PRIx64 "\"}\n" : "%016" PRIx64 "\n", id);
}

/* Fast tasks take as long as their commands do, so only an explicit --timeout limits the wait for them. */
static uint64_t deadline_of(const struct work_command *command)
{
	return command->task.fast && !command->cluster.timeout_ns ? WEFT_NEVER : cluster_deadline(&command->cluster);
}

static int submit(struct work_command *command, const char *data, size_t len_bytes)
{
	command->task.data = data;
	command->task.len_bytes = len_bytes;
	return weft_task_submit(command->queue, &command->task, deadline_of(command), NULL);
}

static int submit_line(struct work_command *command, const char *line, size_t len_bytes)
{
	len_bytes -= len_bytes && line[len_bytes - 1] == '\r';
	return len_bytes ? submit(command, line, len_bytes) : 0;
}

/* Keeps the submitted tasks moving while the input is idle. */
static void await_input(struct weft_worker *worker)
{
	struct pollfd input = {.fd = STDIN_FILENO, .events = POLLIN};
	struct weft_fd_watch watch = {.fd = STDIN_FILENO, .events = EPOLLIN};

	if (poll(&input, 1, 0) != 0 || weft_worker_add_fd(worker, &watch) < 0)
		return;
	while (poll(&input, 1, 0) == 0) {
		fflush(stdout);
		weft_worker_turn(worker, WEFT_NEVER);
	}
	weft_worker_remove_fd(worker, &watch);
}

static int submit_input(struct work_command *command)
{
	static char input[WEFT_TASK_DATA_MAX + 2]; /* a longest line with CR LF; anything that fills it is too long */
	size_t held = 0;
	ssize_t got;

	do {
		char *line = input, *end;

		await_input(weft_control_worker(command->cluster.control));
		got = read(STDIN_FILENO, input + held, sizeof input - held);
		if (got < 0)
			return weft_set_error(WEFT_EIO, "cannot read standard input: %m");
		held += (size_t)got;
		for (; command->reads_lines && (end = memchr(line, '\n', held)); line = end + 1) {
			int rc = submit_line(command, line, (size_t)(end - line));

			if (rc < 0)
				return rc;
			held -= (size_t)(end + 1 - line);
		}
		memmove(input, line, held);
	} while (got && held < sizeof input);
	return command->reads_lines ? submit_line(command, input, held) : submit(command, input, held);
}

int work_submit(struct work_command *command)
{
	const char *data = command->arguments[0] ?: "";
	char error[WEFT_ERROR_BYTES];
	int rc, flushed;

	cluster_monitor(&command->cluster);
	rc = command->reads_lines || strcmp(data, "-") == 0 ? submit_input(command)
							    : submit(command, data, strlen(data));
	/* Also after an error, so that the ids of the tasks before it are printed. */
	snprintf(error, sizeof error, "%s", weft_last_error());
	flushed = weft_task_queue_flush(command->queue, deadline_of(command));
	if (rc < 0)
		return weft_set_error(-rc, "%s", error);
	return flushed == -WEFT_ETIMEDOUT ? flushed : 0; /* other errors have been printed and counted */
}
