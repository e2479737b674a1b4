/* SPDX-License-Identifier: Apache-2.0 */
#include "common/cursor_output.h"

#include "common/command.h"
#include "common/stream.h"

#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/log.h>

#define SAVE_NS UINT64_C(1000000000)
#define POLL_MS 10

static uint64_t now(void)
{
	return weft_clock_now(weft_clock_real());
}

int output_poll(int timeout_ms)
{
	struct pollfd output = {.fd = STDOUT_FILENO};

	return poll(&output, 1, timeout_ms) > 0 ? output.revents : 0;
}

/* A socket discards its queue when the reader closes it, and then shows an error. */
uint64_t output_unread_bytes(void)
{
	struct stat file;
	int len_bytes = 0;

	if (fstat(STDOUT_FILENO, &file) < 0 ||
	    (S_ISFIFO(file.st_mode) && ioctl(STDOUT_FILENO, FIONREAD, &len_bytes) < 0) ||
	    (S_ISSOCK(file.st_mode) && ioctl(STDOUT_FILENO, TIOCOUTQ, &len_bytes) == 0 && output_poll(0) & POLLERR))
		return UINT64_MAX;
	return (uint64_t)len_bytes;
}

static void discard(struct cursor_output *output)
{
	while (output->count)
		free(output->pending[--output->count].cursor);
}

static int save(struct cursor_output *output)
{
	uint64_t unread = fflush(stdout) != 0 || ferror(stdout) ? UINT64_MAX : output_unread_bytes();
	char *cursor = NULL;
	size_t passed = 0;
	int rc;

	for (; passed < output->count && output->printed_bytes - output->pending[passed].printed_bytes >= unread;
	     passed++) {
		free(cursor);
		cursor = output->pending[passed].cursor;
	}
	output->count -= passed;
	memmove(output->pending, output->pending + passed, output->count * sizeof *output->pending);
	output->save_ns = now() + SAVE_NS;
	rc = cursor ? cursor_file_save(output->path, cursor) : 0;
	if (rc < 0)
		discard(output);
	return rc;
}

bool cursor_output_is_due(const struct cursor_output *output)
{
	return output->path && (output->printed_bytes >= output->next_bytes || now() >= output->save_ns);
}

int cursor_output_add(struct cursor_output *output, char *cursor)
{
	if (output->count == CURSOR_CHECKPOINTS_MAX ||
	    (output->count && output->pending[output->count - 1].printed_bytes == output->printed_bytes))
		free(output->pending[--output->count].cursor);
	output->pending[output->count++] = (struct cursor_checkpoint){cursor, output->printed_bytes};
	/* A backlog fills the pipe at once, so a slow reader needs early checkpoints to make progress. */
	output->next_bytes = 2 * output->printed_bytes + 1;
	return now() >= output->save_ns ? save(output) : 0;
}

int cursor_output_finish(struct cursor_output *output)
{
	uint64_t began_ns = now(), read_ns = began_ns, unread;
	int rc = 0;

	if (!output->count || fflush(stdout) != 0 || ferror(stdout)) {
		discard(output);
		return 0;
	}
	for (uint64_t before = UINT64_MAX; output->count && (unread = output_unread_bytes()) && !output_poll(POLL_MS);
	     before = unread) {
		if (unread < before)
			read_ns = now();
		if (stream_interrupted ? now() >= began_ns + SAVE_NS : now() >= read_ns + OUTPUT_STALL_NS)
			break;
		if (now() >= output->save_ns)
			rc = save(output);
	}
	rc = rc ?: save(output);
	if (output->count)
		weft_log(WEFT_LOG_WARN, "fallback", "some output has not been read, so the next run with %s repeats it",
			 output->path);
	discard(output);
	return rc;
}
