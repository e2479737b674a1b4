/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rank 1 sends to rank 0, which still waits for the first fence of MPI_Init. The test turns rank 1's own fences off.
 */
#include <mpi.h>
#include <pmix.h>
#include <stdio.h>

#define INIT_FENCES \
	(OMPI_MAJOR_VERSION >= 5 ? 2 : 1) /* Open MPI 5 has one for its instance and one for MPI_COMM_WORLD */

int main(void)
{
	int rank, value = 0, has_message;

	MPI_Init(NULL, NULL);
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	if (rank == 1) {
		double until = MPI_Wtime() + 2; /* for the message to arrive */

		MPI_Send(&(int){42}, 1, MPI_INT, 0, 0, MPI_COMM_WORLD);
		while (MPI_Wtime() < until)
			MPI_Iprobe(0, 0, MPI_COMM_WORLD, &has_message, MPI_STATUS_IGNORE);
		for (int i = 0; i < INIT_FENCES; i++)
			if (PMIx_Fence(NULL, 0, NULL, 0) != PMIX_SUCCESS)
				return 1;
	} else {
		MPI_Recv(&value, 1, MPI_INT, 1, 0, MPI_COMM_WORLD, MPI_STATUS_IGNORE);
		printf("received %d\n", value);
	}
	return MPI_Finalize();
}
