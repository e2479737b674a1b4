/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Two MPI ranks measure round trips, rates and allreduces, in the manner of the OSU benchmarks; mpi.py builds and runs it.
 * Each figure is the median of several batches. With the argument `short`, it is a job that ends at once and prints its
 * memory. With `alltoall`, any number of ranks print their mean memory after an all-to-all. With `count FILE`, it is the MPI
 * workload of instructions.py.
 */
#include <fcntl.h>
#include <mpi.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#define WINDOW 64
#ifndef BATCHES
#define BATCHES 5
#endif
#define BATCH_SECONDS 0.003
#define ALLTOALL_BYTES 4096
#define COUNTED_TRIPS 151

static int rank;
static char *out, *in;
static volatile long *line; /* shared, if the ranks are on one host */
static MPI_Win window;

static void ping_pong(int bytes)
{
	if (rank == 0)
		MPI_Send(out, bytes, MPI_BYTE, 1, 0, MPI_COMM_WORLD);
	MPI_Recv(in, bytes, MPI_BYTE, !rank, 0, MPI_COMM_WORLD, MPI_STATUS_IGNORE);
	if (rank == 1)
		MPI_Send(out, bytes, MPI_BYTE, 0, 0, MPI_COMM_WORLD);
}

static void stream(int bytes)
{
	MPI_Request requests[WINDOW];

	for (int i = 0; i < WINDOW; i++)
		if (rank == 0)
			MPI_Isend(out, bytes, MPI_BYTE, 1, 1, MPI_COMM_WORLD, &requests[i]);
		else
			MPI_Irecv(in, bytes, MPI_BYTE, 0, 1, MPI_COMM_WORLD, &requests[i]);
	MPI_Waitall(WINDOW, requests, MPI_STATUSES_IGNORE);
	if (rank == 0)
		MPI_Recv(in, 1, MPI_BYTE, 1, 2, MPI_COMM_WORLD, MPI_STATUS_IGNORE);
	else
		MPI_Send(out, 1, MPI_BYTE, 0, 2, MPI_COMM_WORLD);
}

static void allreduce(int bytes)
{
	MPI_Allreduce(out, in, bytes / (int)sizeof(double), MPI_DOUBLE, MPI_SUM, MPI_COMM_WORLD);
}

static double batch(void (*step)(int), int bytes, long count)
{
	double start = MPI_Wtime(), seconds;

	for (long i = 0; i < count; i++)
		step(bytes);
	seconds = MPI_Wtime() - start;
	MPI_Bcast(&seconds, 1, MPI_DOUBLE, 0, MPI_COMM_WORLD);
	return seconds;
}

static int compare(const void *a, const void *b)
{
	return (*(const double *)a > *(const double *)b) - (*(const double *)a < *(const double *)b);
}

static double seconds_per_step(void (*step)(int), int bytes)
{
	double seconds[BATCHES];
	long count = 1;

	batch(step, bytes, 2); /* connects, and maps memory */
	while (batch(step, bytes, count) < BATCH_SECONDS)
		count *= 2;
	for (int i = 0; i < BATCHES; i++)
		seconds[i] = batch(step, bytes, count) / (double)count;
	qsort(seconds, BATCHES, sizeof *seconds, compare);
	return seconds[BATCHES / 2];
}

/* A virtual machine's CPUs move between near and far cores, which changes every figure on one host. */
static void bounce_line(int unused)
{
	static long turn;

	(void)unused;
	if (rank == 0)
		line[0] = ++turn;
	else
		turn++;
	while (line[rank ? 0 : 32] != turn)
		continue;
	if (rank == 1)
		line[32] = turn;
}

static double line_round_trip_ns(void)
{
	const long count = 5000;

	return line ? batch(bounce_line, 0, count) / (double)count * 1e9 : 0;
}

static void share_line(void)
{
	MPI_Aint size;
	MPI_Comm host;
	int ranks, unit;
	void *base;

	MPI_Comm_split_type(MPI_COMM_WORLD, MPI_COMM_TYPE_SHARED, 0, MPI_INFO_NULL, &host);
	MPI_Comm_size(host, &ranks);
	if (ranks < 2)
		return;
	MPI_Win_allocate_shared(rank ? 0 : 4096, 1, MPI_INFO_NULL, host, &base, &window);
	MPI_Win_shared_query(window, 0, &size, &unit, &base);
	line = rank ? base : memset(base, 0, 4096);
	MPI_Barrier(host);
}

/* Each rank waits outside MPI until its message is there, so that no call polls in vain. */
static void ping_pong_in_step(void)
{
	static long turn;

	turn++;
	if (rank == 0) {
		MPI_Send(out, 8, MPI_BYTE, 1, 0, MPI_COMM_WORLD);
		line[0] = turn;
	}
	while (line[rank ? 0 : 32] != turn)
		usleep(20);
	MPI_Recv(in, 8, MPI_BYTE, !rank, 0, MPI_COMM_WORLD, MPI_STATUS_IGNORE);
	if (rank == 1) {
		MPI_Send(out, 8, MPI_BYTE, 0, 0, MPI_COMM_WORLD);
		line[32] = turn;
	}
}

static __attribute__((noinline, used)) void counted_trip(void)
{
	ping_pong_in_step();
	__asm__ volatile(""); /* not a tail call */
}

/* The ranks keep in step through a file, which they can also share between network namespaces. */
static int run_counted(const char *path)
{
	line = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, open(path, O_RDWR | O_CLOEXEC), 0);
	if (line == MAP_FAILED)
		return MPI_Abort(MPI_COMM_WORLD, 1);
	ping_pong(8); /* connects */
	for (int i = 0; i < COUNTED_TRIPS; i++) {
		/* While callgrind writes a count, weft's progress thread takes over. These trips undo that. */
		for (int j = 0; j < 12; j++)
			ping_pong_in_step();
		counted_trip();
	}
	return MPI_Finalize();
}

static double memory_mib(const char *path, const char *field)
{
	FILE *file = fopen(path, "re");
	double mib = 0;
	char text[256];

	while (file && fgets(text, sizeof text, file))
		if (strncmp(text, field, strlen(field)) == 0)
			mib = strtod(text + strlen(field), NULL) / 1024;
	if (file)
		fclose(file);
	return mib;
}

static int run_alltoall(void)
{
	double mib;
	int ranks;

	MPI_Comm_size(MPI_COMM_WORLD, &ranks);
	out = calloc(2 * (size_t)ranks, ALLTOALL_BYTES);
	if (!out)
		return MPI_Abort(MPI_COMM_WORLD, 1);
	in = out + (size_t)ranks * ALLTOALL_BYTES;
	MPI_Alltoall(out, ALLTOALL_BYTES, MPI_BYTE, in, ALLTOALL_BYTES, MPI_BYTE, MPI_COMM_WORLD);
	MPI_Barrier(MPI_COMM_WORLD);
	mib = memory_mib("/proc/self/smaps_rollup", "Pss:") + memory_mib("/proc/self/status", "HugetlbPages:");
	MPI_Allreduce(MPI_IN_PLACE, &mib, 1, MPI_DOUBLE, MPI_SUM, MPI_COMM_WORLD);
	if (rank == 0)
		printf("result %f\n", mib / ranks);
	return MPI_Finalize();
}

static int run_short(void)
{
	double peak_mib = 0;

	MPI_Sendrecv_replace(&peak_mib, 1, MPI_DOUBLE, !rank, 0, !rank, 0, MPI_COMM_WORLD, MPI_STATUS_IGNORE);
	MPI_Barrier(MPI_COMM_WORLD);
	peak_mib = memory_mib("/proc/self/status", "VmHWM:");
	MPI_Allreduce(MPI_IN_PLACE, &peak_mib, 1, MPI_DOUBLE, MPI_MAX, MPI_COMM_WORLD);
	if (rank == 0)
		printf("result %f\n", peak_mib);
	return MPI_Finalize();
}

int main(int argc, char **argv)
{
	const int large = 1 << 20;
	double small_trip, medium_trip, rate, throughput, small_sum, large_sum, before_ns, after_ns;

	MPI_Init(&argc, &argv);
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	if (argc > 1 && strcmp(argv[1], "short") == 0)
		return run_short();
	if (argc > 1 && strcmp(argv[1], "alltoall") == 0)
		return run_alltoall();
	out = aligned_alloc(4096, 2 * (size_t)large);
	if (!out)
		return MPI_Abort(MPI_COMM_WORLD, 1);
	in = (char *)memset(out, 1, 2 * (size_t)large) + large;
	if (argc > 2 && strcmp(argv[1], "count") == 0)
		return run_counted(argv[2]);
	share_line();
	before_ns = line_round_trip_ns();
	small_trip = seconds_per_step(ping_pong, 8);
	rate = WINDOW / seconds_per_step(stream, 64);
	small_sum = seconds_per_step(allreduce, 8);
	after_ns = line_round_trip_ns();
	medium_trip = seconds_per_step(ping_pong, 16 << 10);
	throughput = (double)WINDOW * large / seconds_per_step(stream, large);
	large_sum = seconds_per_step(allreduce, large);
	if (rank == 0)
		printf("result %f %f %f %f %f %f %.0f %.0f\n", small_trip * 1e6, medium_trip * 1e6, rate / 1e6,
		       throughput / 1e9, small_sum * 1e6, large_sum * 1e6, before_ns, after_ns);
	if (line)
		MPI_Win_free(&window);
	free(out);
	return MPI_Finalize();
}
