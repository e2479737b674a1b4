/* SPDX-License-Identifier: Apache-2.0 */
#include "common/cursor_output.h"

#include "common/command.h"
#include "common/stream.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/log.h>

#define SAVE_NS UINT64_C(1000000000)
#define LINGER_NS UINT64_C(200000000) /* short, because a parent may read only after the exit */
#define LOCK_WAIT_NS UINT64_C(30000000000)
#define POLL_MS 10
#define BACKGROUND_POLL_MS 50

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

static bool get_lock_path(const struct cursor_output *output, char path[PATH_MAX])
{
	return snprintf(path, PATH_MAX, "%s.weft-lock", output->path) < PATH_MAX;
}

int cursor_output_load(const struct cursor_output *output, const char *default_start, char **cursor)
{
	uint64_t deadline_ns = now() + LOCK_WAIT_NS;
	char lock_path[PATH_MAX];
	int rc = 0, lock = get_lock_path(output, lock_path) ? open(lock_path, O_RDONLY | O_CLOEXEC) : -1;

	if (lock >= 0) {
		unlink(lock_path); /* tells the background process to save and exit */
		while (rc == 0 && flock(lock, LOCK_SH | LOCK_NB) < 0 && errno == EWOULDBLOCK) {
			if (now() >= deadline_ns)
				rc = weft_set_error(WEFT_EIO, "an earlier run is still saving %s", output->path);
			poll(NULL, 0, POLL_MS);
		}
		close(lock);
	}
	return rc ?: cursor_file_load(output->path, default_start, cursor);
}

/* Zero if there is no file. */
static struct timespec modified_at(const char *path)
{
	struct stat file;

	return stat(path, &file) == 0 ? file.st_mtim : (struct timespec){0};
}

/* The child of a threaded process: it must use neither the log nor any handle of the library. */
static _Noreturn void save_in_background(struct cursor_output *output, int lock, const char *lock_path,
					 struct timespec saved)
{
	stream_interrupted = 0;
	(void)setsid();
	dup2(lock, STDIN_FILENO);
	closefrom(STDERR_FILENO); /* the reader may wait for the end of standard error first */
	for (bool is_last = false; output->count && !is_last;) {
		struct timespec modified;

		is_last = output_poll(BACKGROUND_POLL_MS) || !output_unread_bytes() || stream_interrupted ||
			  access(lock_path, F_OK) < 0;
		if (!is_last && now() < output->save_ns)
			continue;
		modified = modified_at(output->path); /* a cursor that the user has reset stays so */
		if (modified.tv_sec != saved.tv_sec || modified.tv_nsec != saved.tv_nsec || save(output) < 0)
			break;
		saved = modified_at(output->path);
	}
	unlink(lock_path);
	_exit(0);
}

/* Locks before the fork, so that the next run cannot miss the child. */
static int start_background(struct cursor_output *output)
{
	struct timespec saved = modified_at(output->path);
	char lock_path[PATH_MAX];
	pid_t child;
	int lock;

	errno = ENAMETOOLONG;
	lock = get_lock_path(output, lock_path) ? open(lock_path, O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0666)
						: -1;
	if (lock < 0)
		return weft_set_error(WEFT_EIO, "cannot create %s: %m", lock_path);
	child = flock(lock, LOCK_EX | LOCK_NB) == 0 ? fork() : -1;
	if (child == 0)
		save_in_background(output, lock, lock_path, saved);
	close(lock);
	if (child > 0)
		discard(output);
	return 0;
}

int cursor_output_finish(struct cursor_output *output)
{
	uint64_t deadline_ns;
	int rc;

	if (!output->count || fflush(stdout) != 0 || ferror(stdout)) {
		discard(output);
		return 0;
	}
	deadline_ns = now() + LINGER_NS;
	while (output_unread_bytes() && !output_poll(POLL_MS) && now() < deadline_ns)
		continue;
	rc = save(output);
	if (output->count) /* the reader may have taken the rest and left during that save */
		rc = output_poll(0) ? save(output) : start_background(output);
	if (rc == 0 && output->count)
		weft_log(WEFT_LOG_WARN, "fallback", "some output has not been read, so the next run with %s repeats it",
			 output->path);
	discard(output);
	return rc;
}
