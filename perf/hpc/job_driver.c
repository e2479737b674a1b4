/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A rank for jobs.py, on weft or, with USE_MPI, on MPI. Usage: job-driver COUNT. Rank 0 prints the monotonic time at which the last
 * rank left the first barrier, the mean memory of a rank, and the mean times of COUNT barriers and allreduces.
 */
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#ifdef USE_MPI
#include <mpi.h>

static void join(int *rank, int *size)
{
	MPI_Init(NULL, NULL);
	MPI_Comm_rank(MPI_COMM_WORLD, rank);
	MPI_Comm_size(MPI_COMM_WORLD, size);
}

static void barrier(void)
{
	MPI_Barrier(MPI_COMM_WORLD);
}

static int64_t allreduce(int64_t value, int is_max)
{
	int64_t result;

	MPI_Allreduce(&value, &result, 1, MPI_INT64_T, is_max ? MPI_MAX : MPI_SUM, MPI_COMM_WORLD);
	return result;
}

static void leave(void)
{
	MPI_Finalize();
}
#else
#include <weft/job.h>
#include <weft/weft.h>

static struct weft_job *job;

static void check(int rc)
{
	if (rc < 0) {
		fprintf(stderr, "job-driver: %s\n", weft_last_error());
		exit(1);
	}
}

static void join(int *rank, int *size)
{
	check(weft_job_open(NULL, &job));
	*rank = (int)weft_job_rank(job);
	*size = (int)weft_job_size(job);
}

static void barrier(void)
{
	check(weft_job_barrier(job));
}

static int64_t allreduce(int64_t value, int is_max)
{
	int64_t result;

	check(weft_job_allreduce(job, &value, &result, 1, WEFT_JOB_INT64, is_max ? WEFT_JOB_MAX : WEFT_JOB_SUM));
	return result;
}

static void leave(void)
{
	check(weft_job_close(&job));
}
#endif

static int64_t now_ns(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return now.tv_sec * INT64_C(1000000000) + now.tv_nsec;
}

/* The proportional set size. It leaves out huge pages, which are added in full. */
static int64_t memory_kib(void)
{
	FILE *file = fopen("/proc/self/smaps_rollup", "r");
	char line[256];
	int64_t sum = 0;

	if (!file) {
		perror("job-driver: /proc/self/smaps_rollup");
		exit(1);
	}
	while (fgets(line, sizeof line, file))
		if (strncmp(line, "Pss:", 4) == 0 || strstr(line, "_Hugetlb:"))
			sum += strtoll(strchr(line, ':') + 1, NULL, 10);
	fclose(file);
	return sum;
}

static double time_barriers(long count)
{
	int64_t start = now_ns();

	for (long i = 0; i < count; i++)
		barrier();
	return (double)(now_ns() - start) / (double)count;
}

static double time_allreduces(long count, int size)
{
	int64_t start = now_ns();

	for (long i = 0; i < count; i++) {
		if (allreduce(i, 0) != i * size) {
			fprintf(stderr, "job-driver: allreduce %ld gave a wrong sum\n", i);
			exit(1);
		}
	}
	return (double)(now_ns() - start) / (double)count;
}

int main(int argc, char **argv)
{
	long count = argc == 2 ? strtol(argv[1], NULL, 10) : 0;
	double barrier_ns, allreduce_ns;
	int64_t started_ns, total_kib;
	int rank, size;

	if (count < 1) {
		fputs("Usage: job-driver COUNT\n", stderr);
		return 2;
	}
	join(&rank, &size);
	barrier();
	started_ns = allreduce(now_ns(), 1);
	total_kib = allreduce(memory_kib(), 0);
	time_barriers(count / 10 + 1); /* warm-up */
	barrier_ns = time_barriers(count);
	time_allreduces(count / 10 + 1, size);
	allreduce_ns = time_allreduces(count, size);
	if (rank == 0)
		printf("{\"ranks\": %d, \"started_ns\": %lld, \"memory_mib\": %.2f, \"barrier_ns\": %.1f, \"allreduce_ns\": %.1f}\n",
		       size, (long long)started_ns, (double)total_kib / 1024 / size, barrier_ns, allreduce_ns);
	leave();
	return 0;
}
