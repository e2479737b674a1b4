/* SPDX-License-Identifier: Apache-2.0 */
/* The workloads of two MPI ranks. The environment chooses the transport, and PEER is ignored. */
#include <mpi.h>
#include <stdlib.h>

#include "work.h"

#define WINDOW 4

static void round_trips(int rank, int bytes)
{
	if (rank == 1)
		for (;;) {
			MPI_Recv(work.buffer, bytes, MPI_BYTE, 0, 0, MPI_COMM_WORLD, MPI_STATUS_IGNORE);
			MPI_Send(work.buffer, bytes, MPI_BYTE, 0, 0, MPI_COMM_WORLD);
		}
	for (;; work_done()) {
		work_produce(work.buffer);
		MPI_Send(work.buffer, bytes, MPI_BYTE, 1, 0, MPI_COMM_WORLD);
		MPI_Recv(work.buffer, bytes, MPI_BYTE, 1, 0, MPI_COMM_WORLD, MPI_STATUS_IGNORE);
		work_consume(work.buffer, work.len_bytes);
	}
}

static void stream(int rank, int bytes)
{
	char *buffers = calloc(WINDOW, work.len_bytes);
	MPI_Request requests[WINDOW];

	require(buffers, "out of memory");
	for (uint64_t i = 0;; i++) {
		char *buffer = buffers + i % WINDOW * work.len_bytes;
		MPI_Request *request = &requests[i % WINDOW];

		if (i >= WINDOW)
			MPI_Wait(request, MPI_STATUS_IGNORE);
		if (rank == 0) {
			work_produce(buffer);
			MPI_Isend(buffer, bytes, MPI_BYTE, 1, 0, MPI_COMM_WORLD, request);
			continue;
		}
		if (i >= WINDOW) {
			work_consume(buffer, work.len_bytes);
			work_done();
		}
		MPI_Irecv(buffer, bytes, MPI_BYTE, 0, 0, MPI_COMM_WORLD, request);
	}
}

int main(int argc, char **argv)
{
	int rank;

	MPI_Init(&argc, &argv);
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	work_init(argc, argv);
	(work_is("stream") ? stream : round_trips)(rank, (int)work.len_bytes);
	return MPI_Finalize();
}
