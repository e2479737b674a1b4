/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A timer ends writes that wait: O_NONBLOCK would hold for all who share the descriptor, such as the shell.
 */
#include "recv/output.h"

#include <errno.h>
#include <string.h>
#include <sys/time.h>
#include <unistd.h>

#define MOMENT_US 20000

static void on_alarm(int number)
{
	(void)number;
}

void output_init(struct output *output)
{
	struct sigaction catch = {.sa_handler = on_alarm};

	sigemptyset(&catch.sa_mask);
	sigaction(SIGALRM, &catch, NULL);
	output->first = output->count = 0;
}

/* From *at on, which it moves. */
static int write_some(const char *data, size_t len_bytes, size_t *at)
{
	/* Again and again: the first may come before the write has begun. */
	static const struct itimerval on = {{.tv_usec = MOMENT_US}, {.tv_usec = MOMENT_US}}, off;
	ssize_t wrote;
	int error;

	setitimer(ITIMER_REAL, &on, NULL);
	wrote = write(STDOUT_FILENO, data + *at, len_bytes - *at);
	error = errno;
	setitimer(ITIMER_REAL, &off, NULL);
	if (wrote < 0 && error != EINTR)
		return weft_set_error(weft_error_from_errno(error), "standard output cannot be written: %s",
				      strerror(error));
	if (wrote > 0)
		*at += (size_t)wrote;
	return stream_interrupted ? -WEFT_EINTR : 0;
}

static void release_first(struct output *output)
{
	weft_loan_release(output->kept[output->first].loan);
	output->first = (output->first + 1) % OUTPUT_KEPT_MAX;
	output->count--;
}

void output_drop(struct output *output)
{
	while (output->count)
		release_first(output);
}

int output_go_on(struct output *output)
{
	size_t *at = &output->kept[output->first].at, len_bytes = output->kept[output->first].len_bytes;
	int rc = write_some(weft_loan_data(output->kept[output->first].loan), len_bytes, at);

	if (rc < 0)
		output_drop(output);
	else if (*at == len_bytes)
		release_first(output);
	return rc;
}

static bool keep(struct output *output, struct weft_rx *rx, size_t at)
{
	unsigned int last = (output->first + output->count) % OUTPUT_KEPT_MAX;

	if (output->count == OUTPUT_KEPT_MAX || weft_rx_keep(rx, &output->kept[last].loan) < 0)
		return false;
	output->kept[last].at = at;
	output->kept[last].len_bytes = rx->len_bytes;
	output->count++;
	return true;
}

int output_put(struct output *output, struct weft_rx *rx)
{
	size_t at = 0;
	int rc = output->count ? 0 : write_some(rx->data, rx->len_bytes, &at);

	/* Where no more can be kept there is nothing for it but to wait. */
	while (rc == 0 && at < rx->len_bytes && !keep(output, rx, at))
		rc = output->count ? output_go_on(output) : write_some(rx->data, rx->len_bytes, &at);
	return rc;
}
