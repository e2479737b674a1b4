/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A rank for pairs.py, on weft or, with USE_MPI, on MPI. Usage: pairs-driver PREFIX. The lower half of the ranks is on one host.
 * In each of two steps a rank exchanges a message with half of the other host's ranks, both ends of a pair at once. It then prints
 * how many handshakes it has begun, and sleeps until the file PREFIX-STEP exists.
 */
#include <sched.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/log.h>

#ifdef USE_MPI
#include <mpi.h>
#include <poll.h>

/* Open MPI polls with these two. Longer sleeps let a few cores serve many ranks. */
int usleep(useconds_t time_us)
{
	return poll(NULL, 0, 20 + (int)(time_us / 1000));
}

int sched_yield(void)
{
	return usleep(0);
}

static void join(int *rank, int *size)
{
	MPI_Init(NULL, NULL);
	MPI_Comm_rank(MPI_COMM_WORLD, rank);
	MPI_Comm_size(MPI_COMM_WORLD, size);
}

static void exchange(int peer)
{
	MPI_Sendrecv(NULL, 0, MPI_INT, peer, 0, NULL, 0, MPI_INT, peer, 0, MPI_COMM_WORLD, MPI_STATUS_IGNORE);
}
#else
#include <weft/job.h>
#include <weft/weft.h>

static struct weft_job *job;

static void join(int *rank, int *size)
{
	if (weft_job_open(NULL, &job) < 0)
		exit(weft_fail(NULL));
	*rank = (int)weft_job_rank(job);
	*size = (int)weft_job_size(job);
}

static void exchange(int peer)
{
	if (weft_job_sendrecv(job, 0, (unsigned int)peer, NULL, 0, (unsigned int)peer, NULL, 0, NULL) < 0)
		exit(weft_fail(NULL));
}
#endif

static atomic_uint handshakes;

static void count_handshake(enum weft_log_level level, const char *tag, const char *text, void *user)
{
	(void)level, (void)tag, (void)user;
	atomic_fetch_add_explicit(&handshakes, strstr(text, "begins a handshake") != NULL, memory_order_relaxed);
}

int main(int argc, char **argv)
{
	int rank, size;

	if (argc != 2) {
		fputs("Usage: pairs-driver PREFIX\n", stderr);
		return 2;
	}
	weft_log_set_sink(count_handshake, WEFT_LOG_DEBUG, NULL);
	join(&rank, &size);
	for (int step = 0; step < 2; step++) {
		char path[4096];

		for (int i = 0; i < size / 4; i++)
			exchange(rank ^ (size / 2 + step * size / 4 + i));
		dprintf(STDOUT_FILENO, "step %d pid %d handshakes %u.\n", step, getpid(),
			atomic_load_explicit(&handshakes, memory_order_relaxed));
		snprintf(path, sizeof path, "%s-%d", argv[1], step);
		while (access(path, F_OK) < 0)
			usleep(100000);
	}
#ifdef USE_MPI
	return MPI_Finalize();
#else
	return weft_job_close(&job) < 0 ? weft_fail(NULL) : 0;
#endif
}
