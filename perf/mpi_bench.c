/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Two MPI ranks measure latency, message rate and bandwidth, in the manner of the OSU benchmarks; mpi.py builds and runs it.
 * Each figure is the median of several batches.
 */
#include <dlfcn.h>
#include <mpi.h>
#include <rdma/fabric.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define WINDOW 64
#define BATCHES 9
#define BATCH_SECONDS 0.01

static int rank;
static char *out, *in;

/* Open MPI 4.1 always asks for two capabilities that the shm provider of libfabric 1.17 does not list. */
int fi_getinfo(uint32_t version, const char *node, const char *service, uint64_t flags, const struct fi_info *hints,
	       struct fi_info **info)
{
	__typeof__(fi_getinfo) *real = dlsym(dlopen("libfabric.so.1", RTLD_NOW), "fi_getinfo");

	if (hints && getenv("LOCAL_ONLY"))
		((struct fi_info *)hints)->caps &= ~(FI_LOCAL_COMM | FI_REMOTE_COMM);
	return real(version, node, service, flags, hints, info);
}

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

int main(int argc, char **argv)
{
	const int large = 1 << 20;
	double latency, rate, bandwidth;

	MPI_Init(&argc, &argv);
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	out = aligned_alloc(4096, 2 * (size_t)large);
	if (!out)
		return MPI_Abort(MPI_COMM_WORLD, 1);
	in = (char *)memset(out, 1, 2 * (size_t)large) + large;
	latency = seconds_per_step(ping_pong, 8) / 2;
	rate = WINDOW / seconds_per_step(stream, 64);
	bandwidth = (double)WINDOW * large / seconds_per_step(stream, large);
	if (rank == 0)
		printf("result %f %f %f\n", latency * 1e6, rate / 1e6, bandwidth / 1e9);
	free(out);
	return MPI_Finalize();
}
