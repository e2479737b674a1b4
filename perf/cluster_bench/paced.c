/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The roles are request, request-churn, request-server and stalls. $RATE, $COUNT, $CPU and $POLLS are the settings. A latency counts from when the
 * request was due, so a stall shows in every request that it delays.
 */
#include "paced.h"

#include <inttypes.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define WORDS (PACED_BYTES / sizeof(uint64_t))
#define OUTSTANDING_MAX 1024u /* as in a default route */

static uint64_t *latencies_ns, start_ns, gap_ns, sent, answered;

static uint64_t setting(const char *name)
{
	return strtoull(getenv(name) ?: "0", NULL, 10);
}

static uint64_t now(void)
{
	struct timespec time;

	clock_gettime(CLOCK_MONOTONIC, &time);
	return (uint64_t)time.tv_sec * SECOND_NS + (uint64_t)time.tv_nsec;
}

void paced_pin(void)
{
	cpu_set_t cpus;

	CPU_ZERO(&cpus);
	CPU_SET(setting("CPU"), &cpus);
	require(sched_setaffinity(0, sizeof cpus, &cpus) == 0, "cannot pin the thread");
}

void paced_on_reply(const void *reply, size_t len_bytes)
{
	uint64_t words[WORDS];

	require(len_bytes == sizeof words, "a reply has the wrong length");
	memcpy(words, reply, sizeof words);
	require(words[0] < sent && words[WORDS - 1] == ~words[0] && !latencies_ns[words[0]], "a reply is wrong");
	latencies_ns[words[0]] = now() - (start_ns + words[0] * gap_ns);
	answered++;
}

static void call(uint64_t count)
{
	while (answered < count) {
		uint64_t request[WORDS] = {sent, [WORDS - 1] = ~sent}, due_ns, now_ns;

		if (sent < count && sent - answered < OUTSTANDING_MAX && now() >= start_ns + sent * gap_ns)
			sent += system_send(request);
		due_ns = start_ns + sent * gap_ns;
		now_ns = now();
		system_turn(sent == count ? gap_ns : due_ns > now_ns ? due_ns - now_ns : 0);
	}
}

/* The same schedule without any work: how late the machine alone makes a spinning thread. */
static void measure_stalls(uint64_t count)
{
	while (sent < count) {
		uint64_t now_ns = now(), due_ns = start_ns + sent * gap_ns;

		if (now_ns >= due_ns)
			latencies_ns[sent++] = now_ns - due_ns;
	}
}

/* Each peer is a new process, which connects, makes one request and exits. */
static _Noreturn void churn(void)
{
	for (uint64_t due_ns = now() + gap_ns;; due_ns += gap_ns) {
		struct timespec due = {(time_t)(due_ns / SECOND_NS), (long)(due_ns % SECOND_NS)};
		int status;

		if (fork() == 0) {
			system_open(false, false);
			call(1);
			_exit(0);
		}
		require(wait(&status) > 0 && status == 0, "a peer has failed");
		dprintf(STDOUT_FILENO, "served\n");
		clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &due, NULL);
	}
}

int main(int argc, char **argv)
{
	uint64_t rate = setting("RATE"), warm_count = rate / 4, count = warm_count + setting("COUNT");

	work_init(argc, argv);
	latencies_ns = calloc(count + 1, sizeof *latencies_ns);
	require(rate && latencies_ns, "RATE is not set, or COUNT is too large");
	gap_ns = SECOND_NS / rate;
	if (work_is("request-churn"))
		churn();
	if (!work_is("stalls"))
		system_open(work_is("request-server"), setting("POLLS"));
	paced_pin();
	prctl(PR_SET_TIMERSLACK, 1);
	work_ready();
	start_ns = now();
	(work_is("stalls") ? measure_stalls : call)(count);
	printf("latencies");
	for (uint64_t i = warm_count; i < count; i++)
		printf(" %" PRIu64, latencies_ns[i]);
	printf("\n");
	fflush(stdout);
	_exit(0);
}
