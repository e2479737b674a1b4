/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The launcher's event loop: signals, exits, PMI requests and output.
 */
#include "run/run.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>
#include <weft/clock.h>

#define REPORT_SHARE 5 /* after a failure, the others get this fraction of the grace period to report it and exit */
#define POLL_MAX_MS 1000

static uint64_t now_ns(void)
{
	return weft_clock_now(weft_clock_real());
}

static bool is_ending(const struct launch *run)
{
	return run->kill_ns != WEFT_NEVER;
}

static void end_job(struct launch *run, uint64_t delay_ns)
{
	if (is_ending(run))
		return;
	run->term_ns = now_ns() + delay_ns;
	run->kill_ns = run->term_ns + run->grace_ns;
}

/* For failures that are not a rank's exit status. */
static void fail(struct launch *run, unsigned int index, const char *why, int status)
{
	if (is_ending(run))
		return;
	fprintf(stderr, "weft run: rank %u %s\n", index, why);
	run->status = status;
	end_job(run, 0);
}

static void reap(struct launch *run)
{
	for (unsigned int i = 0; i < run->size; i++) {
		int status;

		if (!weft__child_has_ended(&run->ranks[i].process))
			continue;
		status = weft__child_collect(&run->ranks[i].process);
		if (run->ranks[i].has_exited)
			continue;
		run->ranks[i].has_exited = true;
		/* Once the launcher has signalled the ranks, their statuses no longer show what failed first. */
		if (run->first_failed < 0 || run->term_ns != WEFT_NEVER)
			run->ranks[i].wait_status = status;
		if (status && run->first_failed < 0) {
			run->first_failed = (int)i;
			end_job(run, run->grace_ns / REPORT_SHARE);
		}
		if (--run->running == 0)
			kill_descendants(run);
	}
}

static void handle_signal(struct launch *run, int signal)
{
	if (signal == SIGCHLD) {
		reap(run);
	} else if (signal == SIGTSTP) {
		signal_ranks(run, SIGSTOP);
		raise(SIGSTOP);
	} else if (signal == SIGUSR1 || signal == SIGUSR2 || signal == SIGCONT) {
		signal_ranks(run, signal);
	} else if (signal != SIGPIPE) {
		signal_ranks(run, signal);
		if (!is_ending(run))
			run->kill_ns = now_ns() + run->grace_ns;
		run->interrupted = true;
	}
}

static void send_reply(void *user, unsigned int index, const char *line)
{
	const struct launch *run = user;

	/* There is room unless the rank is gone, or sends requests without reading the replies. */
	(void)send(run->ranks[index].fds[RANK_PMI], line, strlen(line), MSG_NOSIGNAL);
}

static void serve_pmi(struct launch *run, unsigned int index)
{
	int *fd = &run->ranks[index].fds[RANK_PMI];
	char bytes[PMI_LINE_BYTES];
	ssize_t got = read(*fd, bytes, sizeof bytes);

	if (got < 0 && errno == EAGAIN)
		return;
	if (got > 0 && !pmi_server_receive(&run->pmi, index, bytes, (size_t)got)) {
		fail(run, index, "sent a PMI request that is invalid or not supported", 1);
		got = 0;
	}
	if (run->pmi.abort_status >= 0)
		fail(run, index, "aborted the job", run->pmi.abort_status);
	if (got <= 0) {
		close(*fd);
		*fd = -1;
	}
}

static void check_progress(struct launch *run)
{
	for (unsigned int i = 0; run->pmi.barrier_count && i < run->size; i++)
		if (run->ranks[i].has_exited && !run->pmi.clients[i].in_barrier)
			fail(run, i, "exited without joining the job, while other ranks wait for it", 1);
	if (now_ns() >= run->term_ns) {
		run->term_ns = WEFT_NEVER;
		signal_ranks(run, SIGTERM);
		signal_ranks(run, SIGCONT);
	}
	if (now_ns() >= run->kill_ns)
		signal_ranks(run, SIGKILL);
}

static int poll_timeout_ms(const struct launch *run)
{
	uint64_t next_ns = run->term_ns < run->kill_ns ? run->term_ns : run->kill_ns, at_ns = now_ns();

	if ((!run->running && !run->output.text) || run->term_ns <= at_ns)
		return 0;
	if (next_ns == WEFT_NEVER)
		return -1;
	return next_ns > at_ns && (next_ns - at_ns) / 1000000 < POLL_MAX_MS ? (int)((next_ns - at_ns) / 1000000) + 1
									    : POLL_MAX_MS;
}

/* fds has the signals, the output, and then each rank's. *next makes the ranks' pipes take turns. False when all is done. */
static bool turn(struct launch *run, struct pollfd *fds, size_t *next)
{
	size_t count = (size_t)run->size * RANK_FDS, first = *next;
	struct pollfd *rank_fds = fds + 2;
	struct signalfd_siginfo info;
	bool has_output = run->output.text;

	fds[1] = (struct pollfd){.fd = run->output.text ? STDOUT_FILENO + run->output.stream : -1, .events = POLLOUT};
	for (size_t i = 0; i < count; i++) {
		int fd = run->ranks[i / RANK_FDS].fds[i % RANK_FDS];
		bool is_pmi = i % RANK_FDS == RANK_PMI;

		has_output |= !is_pmi && fd >= 0;
		rank_fds[i] = (struct pollfd){.fd = is_pmi || !run->output.text ? fd : -1, .events = POLLIN};
	}
	if (!run->running && !has_output)
		return false;
	/* A reader that has stalled must not keep an interrupted launcher alive. */
	if (poll(fds, count + 2, poll_timeout_ms(run)) == 0 && !run->running && run->output.text && run->interrupted &&
	    now_ns() >= run->kill_ns)
		return false;
	if (fds[1].revents)
		output_write(run);
	for (size_t step = 0; step < count; step++) {
		size_t i = (first + step) % count;
		unsigned int index = (unsigned int)(i / RANK_FDS);

		if (i % RANK_FDS == RANK_PMI && rank_fds[i].revents) {
			serve_pmi(run, index);
		} else if (i % RANK_FDS != RANK_PMI && rank_fds[i].fd >= 0 && !run->output.text &&
			   (rank_fds[i].revents || !run->running)) {
			output_read(run, index, (int)(i % RANK_FDS));
			*next = i + 1;
		}
	}
	while (fds[0].revents && read(fds[0].fd, &info, sizeof info) == sizeof info)
		handle_signal(run, (int)info.ssi_signo);
	check_progress(run);
	return true;
}

/* The status of the rank that caused the failure: it may be reaped later than a rank that only noticed it. */
static int report_exit(const struct launch *run)
{
	int named = pmi_server_failed_rank(&run->pmi);
	int index = named >= 0 && run->ranks[named].wait_status ? named : run->first_failed;
	int status = run->ranks[index].wait_status;

	if (WIFEXITED(status) && !run->interrupted)
		fprintf(stderr, "weft run: rank %d exited with status %d\n", index, WEXITSTATUS(status));
	else if (!run->interrupted && WTERMSIG(status) != SIGPIPE)
		fprintf(stderr, "weft run: rank %d was killed by signal %d (%s)\n", index, WTERMSIG(status),
			strsignal(WTERMSIG(status)));
	return weft__child_exit_status(status);
}

int supervise(struct launch *run, int signal_fd)
{
	struct pollfd *fds = calloc((size_t)run->size * RANK_FDS + 2, sizeof *fds);
	size_t next = 0;

	run->pmi = (struct pmi_server){.size = run->size, .reply = send_reply, .user = run};
	run->status = run->first_failed = -1;
	run->term_ns = run->kill_ns = WEFT_NEVER;
	if (fds && pmi_server_open(&run->pmi)) {
		fds[0] = (struct pollfd){.fd = signal_fd, .events = POLLIN};
		while (turn(run, fds, &next))
			;
	} else {
		fprintf(stderr, "weft run: no memory for %u ranks\n", run->size);
		kill_descendants(run);
		run->status = 1;
	}
	if (run->output.error) {
		fprintf(stderr, "weft run: the ranks' output cannot be written: %s\n", strerror(run->output.error));
		run->status = 1;
	}
	if (run->status < 0)
		run->status = run->first_failed < 0 ? 0 : report_exit(run);
	pmi_server_close(&run->pmi);
	free(fds);
	return run->status;
}
