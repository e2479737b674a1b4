/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The ranks' output: whole lines, each after its rank's label.
 */
#include "run/run.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define LINE_MAX_BYTES ((size_t)64 << 10) /* a longer line is written in pieces */

static void close_stream(struct rank *rank, int stream)
{
	if (rank->fds[stream] >= 0)
		close(rank->fds[stream]);
	rank->fds[stream] = -1;
	free(rank->lines[stream].text);
	rank->lines[stream] = (struct partial_line){0};
}

/*
 * Moves the complete lines to `to`, and at the end of the stream the rest too. *unfinished is the line of which only a piece has
 * been written, or NULL. If another rank interrupts it, its rest gets a label of its own.
 */
static void take_lines(struct partial_line *line, unsigned int index, bool at_end,
		       const struct partial_line **unfinished, FILE *to)
{
	size_t done = 0;

	while (done < line->len) {
		const char *begin = line->text + done, *newline = memchr(begin, '\n', line->len - done);
		size_t len = newline ? (size_t)(newline + 1 - begin) : line->len - done;

		if (!newline && !at_end && len < LINE_MAX_BYTES)
			break;
		if (*unfinished != line)
			fprintf(to, "%s[%u] ", *unfinished ? "\n" : "", index);
		fwrite(begin, 1, len, to);
		*unfinished = newline ? NULL : line;
		done += len;
	}
	if (at_end && *unfinished == line) {
		fputc('\n', to);
		*unfinished = NULL;
	}
	line->len -= done;
	memmove(line->text, line->text + done, line->len);
}

void output_read(struct launch *run, unsigned int index, int stream)
{
	struct rank *rank = &run->ranks[index];
	struct partial_line *line = &rank->lines[stream];
	struct pending_output *output = &run->output;
	ssize_t got;
	FILE *to;

	if (!line->text)
		line->text = malloc(LINE_MAX_BYTES);
	to = line->text ? open_memstream(&output->text, &output->len) : NULL;
	if (!to) {
		output->error = ENOMEM;
		close_stream(rank, stream);
		return;
	}
	got = read(rank->fds[stream], line->text + line->len, LINE_MAX_BYTES - line->len);
	line->len += got > 0 ? (size_t)got : 0;
	/* After the job, a process that could not be killed may still hold the pipe. */
	if (got < 0 && (errno != EAGAIN || !run->running))
		got = 0;
	take_lines(line, index, got == 0, &output->unfinished[stream], to);
	if (fclose(to) != 0)
		output->error = ENOMEM;
	if (got == 0)
		close_stream(rank, stream);
	output->stream = stream;
	output->written = 0;
	if (!output->len || !output->text) {
		free(output->text);
		output->text = NULL;
	}
}

void output_write(struct launch *run)
{
	struct pending_output *output = &run->output;
	size_t left = output->len - output->written;
	/* A pipe that polls writable takes this much without blocking. */
	ssize_t put = write(STDOUT_FILENO + output->stream, output->text + output->written,
			    left < PIPE_BUF ? left : PIPE_BUF);

	if (put < 0 && (errno == EAGAIN || errno == EINTR))
		return;
	if (put < 0) {
		/* The ranks get SIGPIPE, as they would without the launcher. */
		output->error = errno == EPIPE ? output->error : errno;
		for (unsigned int i = 0; i < run->size; i++)
			close_stream(&run->ranks[i], output->stream);
	}
	output->written += put < 0 ? left : (size_t)put;
	if (output->written == output->len) {
		free(output->text);
		output->text = NULL;
	}
}
