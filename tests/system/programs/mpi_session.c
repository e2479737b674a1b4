/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rank 1 sends synchronously to rank 0 in an MPI session, which Open MPI has from version 5. With an argument, both also call
 * MPI_Init, and rank 0 does so while its receive is pending.
 */
#include <mpi.h>
#include <stdio.h>
#include <unistd.h>

int main([[maybe_unused]] int argc, [[maybe_unused]] char **argv)
{
#if OMPI_MAJOR_VERSION >= 5
	MPI_Session session;
	MPI_Group group;
	MPI_Comm comm;
	MPI_Request request = MPI_REQUEST_NULL;
	int rank, value = 0;

	MPI_Session_init(MPI_INFO_NULL, MPI_ERRORS_ARE_FATAL, &session);
	MPI_Group_from_session_pset(session, "mpi://WORLD", &group);
	MPI_Comm_create_from_group(group, "test", MPI_INFO_NULL, MPI_ERRORS_ARE_FATAL, &comm);
	MPI_Comm_rank(comm, &rank);
	if (rank == 0) {
		MPI_Irecv(&value, 1, MPI_INT, 1, 0, comm, &request);
	} else {
		sleep(1); /* for rank 0 to reach its fence */
		MPI_Ssend(&(int){42}, 1, MPI_INT, 0, 0, comm);
	}
	if (argc > 1)
		MPI_Init(NULL, NULL);
	MPI_Wait(&request, MPI_STATUS_IGNORE);
	if (rank == 0)
		printf("received %d\n", value);
	MPI_Comm_free(&comm);
	MPI_Group_free(&group);
	if (argc > 1)
		MPI_Finalize();
	return MPI_Session_finalize(&session);
#else
	return 1;
#endif
}
