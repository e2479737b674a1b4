/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A rank of a threaded job of three with several groups, for test_job.py: `job_groups SCENARIO`. It prints "ok" at its end.
 */
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/job.h>

#define EXPECT(condition) expect(condition, #condition, __LINE__)
#define BEYOND_WINDOW ((size_t)9 << 18) /* elements */

static const unsigned int everyone[] = {0, 1, 2};
static struct weft_job *job;
static unsigned int rank;
static uint32_t last_id;

static void expect(bool condition, const char *text, int line)
{
	if (condition)
		return;
	printf("rank %u, line %d: not %s (%s)\n", rank, line, text, weft_last_error());
	exit(2);
}

static struct weft_job *open_group(struct weft_job *parent, const unsigned int *ranks, unsigned int count)
{
	struct weft_job *group = NULL;

	EXPECT(weft_job_open_group(parent, ++last_id, ranks, count, WEFT_NEVER, &group) == 0);
	return group;
}

static void sum(struct weft_job *group, size_t count, uint32_t value)
{
	uint32_t *values = malloc(count * sizeof *values);

	if (!values)
		abort();
	for (size_t i = 0; i < count; i++)
		values[i] = value + (uint32_t)i;
	EXPECT(weft_job_allreduce(group, values, values, count, WEFT_JOB_UINT32, WEFT_JOB_SUM) == 0);
	for (size_t i = 0; i < count; i++)
		EXPECT(values[i] == (value + (uint32_t)i) * weft_job_size(group));
	free(values);
}

struct caller {
	pthread_t thread;
	struct weft_job *group;
	uint32_t number;
};

static void *sum_repeatedly(void *argument)
{
	struct caller *caller = argument;

	for (uint32_t round = 0; round < 20; round++)
		sum(caller->group, (size_t)1 << (round + caller->number) % 18, 1000 * caller->number + round);
	EXPECT(weft_job_close(&caller->group) == 0);
	return NULL;
}

/* The job itself is one of them, so it also closes before some of its groups. */
static void threads(void)
{
	struct caller callers[4];

	for (uint32_t i = 0; i < 4; i++)
		callers[i] = (struct caller){.group = i ? open_group(job, everyone, 3) : job, .number = i};
	job = NULL;
	for (unsigned int i = 0; i < 4; i++) {
		struct caller *caller = &callers[(i + rank) % 4];

		EXPECT(pthread_create(&caller->thread, NULL, sum_repeatedly, caller) == 0);
	}
	for (unsigned int i = 0; i < 4; i++)
		pthread_join(callers[i].thread, NULL);
}

static void *broadcast_much(void *group)
{
	uint32_t *values = calloc(BEYOND_WINDOW, sizeof *values);

	if (!values)
		abort();
	for (size_t i = 0; rank == 0 && i < BEYOND_WINDOW; i++)
		values[i] = (uint32_t)i;
	EXPECT(weft_job_broadcast(group, 0, values, BEYOND_WINDOW * sizeof *values) == 0);
	for (size_t i = 0; i < BEYOND_WINDOW; i++)
		EXPECT(values[i] == i);
	free(values);
	return NULL;
}

/* Rank 0 fills the window of one group, which the others join only after much work in the job and in a newer group. */
static void bystander(void)
{
	struct weft_job *late = open_group(job, everyone, 3), *other;
	const bool is_early = rank == 0;
	pthread_t thread;

	if (is_early)
		EXPECT(pthread_create(&thread, NULL, broadcast_much, late) == 0);
	other = open_group(job, everyone, 3);
	broadcast_much(other);
	broadcast_much(job);
	if (is_early)
		pthread_join(thread, NULL);
	else
		broadcast_much(late);
	EXPECT(weft_job_close(&late) == 0 && weft_job_close(&other) == 0);
}

/* More groups than a link has lanes. */
static void many(void)
{
	struct weft_job *groups[100], *pair;

	for (unsigned int i = 0; i < 100; i++)
		groups[i] = open_group(i ? groups[i - 1] : job, (const unsigned int[]){1, 2, 0}, 3);
	for (unsigned int i = 0; i < 100; i++) {
		EXPECT(weft_job_rank(groups[i]) == (rank + 2 * (i + 1)) % 3);
		sum(groups[i], 1, i);
		EXPECT(weft_job_close(&groups[i]) == 0);
	}
	pair = open_group(job, rank == 2 ? &rank : everyone, rank == 2 ? 1 : 2);
	sum(pair, 1, rank / 2);
	EXPECT(weft_job_close(&pair) == 0);
}

static void refusals(void)
{
	const unsigned int twice[] = {rank, rank}, stranger[] = {rank, 3}, other = (rank + 1) % 3;
	struct weft_job *group = NULL;

	EXPECT(weft_job_open_group(job, 0, everyone, 3, WEFT_NEVER, &group) == -WEFT_EINVAL);
	EXPECT(weft_job_open_group(job, WEFT_JOB_GROUP_ID_MAX + 1, everyone, 3, WEFT_NEVER, &group) == -WEFT_EINVAL);
	EXPECT(weft_job_open_group(job, 1, NULL, 0, WEFT_NEVER, &group) == -WEFT_EINVAL);
	EXPECT(weft_job_open_group(job, 1, twice, 2, WEFT_NEVER, &group) == -WEFT_EINVAL);
	EXPECT(weft_job_open_group(job, 1, stranger, 2, WEFT_NEVER, &group) == -WEFT_EINVAL);
	EXPECT(weft_job_open_group(job, 1, &other, 1, WEFT_NEVER, &group) == -WEFT_EINVAL);
	if (rank == 0)
		EXPECT(weft_job_open_group(job, 1, everyone, 3, 0, &group) == -WEFT_ETIMEDOUT);
	EXPECT(!group);
	last_id = WEFT_JOB_GROUP_ID_MAX - 1;
	group = open_group(job, everyone, 3);
	sum(group, 1, 7);
	EXPECT(weft_job_close(&group) == 0);
	EXPECT(weft_job_open_group(job, last_id, everyone, 3, WEFT_NEVER, &group) == -WEFT_EINVAL);
}

/* An abort fails only its group, and a death only the groups of that rank. */
static void failures(void)
{
	struct weft_job *aborted = open_group(job, everyone, 3), *all = open_group(job, everyone, 3), *pair;

	EXPECT(weft_job_barrier(job) == 0);
	if (rank == 1)
		weft_job_abort(aborted);
	EXPECT(weft_job_recv(aborted, 1, 0, NULL, 0, NULL) == -WEFT_EPEERRESET && weft_job_failed_rank(aborted) == 1);
	EXPECT(weft_job_close(&aborted) == -WEFT_EPEERRESET);
	sum(job, 1, 1);
	sum(all, 1, 2);
	if (rank == 2) {
		EXPECT(weft_job_gather(all, 2, NULL, 0, NULL) == 0);
		raise(SIGKILL);
	}
	pair = open_group(job, everyone, 2);
	EXPECT(weft_job_gather(all, 2, NULL, 0, NULL) == 0);
	EXPECT(weft_job_barrier(all) == -WEFT_EPEERRESET && weft_job_failed_rank(all) == 2);
	EXPECT(weft_job_close(&all) == -WEFT_EPEERRESET && weft_job_close(&job) == -WEFT_EPEERRESET);
	sum(pair, 100000, 3);
	EXPECT(weft_job_close(&pair) == 0);
}

/* Rank 0 closes the job after its send has been matched, and its group keeps the node open. */
static void abandoned(void)
{
	/* Between hosts, the close usually sends all of it while it waits for acknowledgements. */
	const size_t len_bytes = (size_t)1 << (weft_job_host_count(job) == 1 ? 30 : 24);
	struct weft_job *group = open_group(job, everyone, 3);
	struct weft_job_request *large, *small;
	char *data = calloc(1, len_bytes), byte;

	EXPECT(data);
	if (rank == 0) {
		EXPECT(weft_job_isend(job, 1, 0, data, len_bytes, &large) == 0);
		EXPECT(weft_job_isend(job, 1, 1, NULL, 0, &small) == 0 && weft_job_wait(&small, WEFT_NEVER, NULL) == 0);
		EXPECT(weft_job_barrier(group) == 0);
	} else if (rank == 1) {
		/* The small message follows the large one's RTS. */
		EXPECT(weft_job_irecv(job, 0, 1, NULL, 0, &small) == 0 && weft_job_wait(&small, WEFT_NEVER, NULL) == 0);
		EXPECT(weft_job_irecv(job, 0, 0, &byte, 1, &large) == 0);
	}
	EXPECT(rank == 0 || weft_job_barrier(group) == 0);
	if (rank == 0)
		EXPECT(weft_job_close(&job) == 0);
	if (rank < 2) {
		int rc = weft_job_wait(&large, WEFT_NEVER, NULL);

		EXPECT(rc == -WEFT_ECLOSED || rc == (rank ? -WEFT_ETRUNCATED : 0)); /* unless all was sent in time */
	}
	EXPECT(weft_job_barrier(group) == 0 && weft_job_close(&group) == 0);
	free(data);
}

static void *close_job(void *argument)
{
	EXPECT(weft_job_close(&job) == 0);
	return argument;
}

/* Rank 0 closes the job with a message for rank 2, which is stopped until the other two have worked in their group. */
static void stopped(void)
{
	struct weft_job *pair = open_group(job, rank == 2 ? &rank : everyone, rank == 2 ? 1 : 2);
	const bool closes = rank == 0;
	pid_t pid = getpid();
	pthread_t thread;

	EXPECT(weft_job_broadcast(job, 2, &pid, sizeof pid) == 0);
	/* The first message opens the sender, which a stopped rank would not answer. */
	if (rank != 1)
		EXPECT((closes ? weft_job_send(job, 2, 0, NULL, 0) : weft_job_recv(job, 0, 0, NULL, 0, NULL)) == 0);
	EXPECT(weft_job_barrier(job) == 0);
	if (closes) {
		EXPECT(kill(pid, SIGSTOP) == 0);
		usleep(100000);
		EXPECT(weft_job_send(job, 2, 0, NULL, 0) == 0);
		EXPECT(pthread_create(&thread, NULL, close_job, NULL) == 0);
		usleep(100000);
	}
	sum(pair, 100000, 1);
	if (closes)
		EXPECT(kill(pid, SIGCONT) == 0 && pthread_join(thread, NULL) == 0);
	if (rank == 2)
		EXPECT(weft_job_recv(job, 0, 0, NULL, 0, NULL) == 0);
	EXPECT(weft_job_close(&pair) == 0);
}

/* Rank 0 closes a group while rank 2 is stopped and has not acknowledged its last message. */
static void unacknowledged(void)
{
	struct weft_job *group = open_group(job, everyone, 3);
	pid_t pid = getpid();

	EXPECT(weft_job_broadcast(group, 2, &pid, sizeof pid) == 0 && weft_job_barrier(group) == 0);
	if (rank == 0) {
		sleep(1);
		EXPECT(kill(pid, SIGSTOP) == 0);
		sleep(1);
		EXPECT(weft_job_send(group, 2, 0, &pid, sizeof pid) == 0);
		dprintf(STDOUT_FILENO, "closing\n");
	}
	if (rank == 2)
		EXPECT(weft_job_recv(group, 0, 0, &pid, sizeof pid, NULL) == 0 && pid == getpid());
	if (rank == 1 && getenv("RANK_1_STAYS"))
		pause();
	if (weft_job_close(&group) < 0) {
		puts(weft_last_error());
		exit(EXIT_FAILURE);
	}
	if (rank == 0)
		dprintf(STDOUT_FILENO, "closed\n");
}

int main(int argc, char **argv)
{
	static const struct {
		const char *name;
		void (*run)(void);
	} scenarios[] = {{"threads", threads},   {"bystander", bystander},
			 {"many", many},         {"refusals", refusals},
			 {"failures", failures}, {"abandoned", abandoned},
			 {"stopped", stopped},   {"unacknowledged", unacknowledged}};
	struct weft_node_opts node;
	const struct weft_job_opts opts = {.size = sizeof opts,
					   .node = &node,
					   .threaded = true,
					   .skip_final_barrier = getenv("SKIP_FINAL_BARRIER")};

	weft_node_opts_init(&node, sizeof node);
	node.channels_max = 4; /* what a job without groups needs */
	EXPECT(weft_job_open(&opts, &job) == 0 && weft_job_size(job) == 3);
	rank = weft_job_rank(job);
	for (int word = 1; word < argc; word++) {
		size_t i = 0;

		while (strcmp(argv[word], scenarios[i].name) != 0)
			EXPECT(++i < sizeof scenarios / sizeof *scenarios);
		scenarios[i].run();
	}
	EXPECT(weft_job_close(&job) == 0);
	puts("ok");
	return 0;
}
