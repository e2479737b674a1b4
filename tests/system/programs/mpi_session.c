/* SPDX-License-Identifier: Apache-2.0 */
/* An allreduce in an MPI session, without MPI_Init. Open MPI has sessions from version 5. */
#include <mpi.h>
#include <stdio.h>

int main(void)
{
#if OMPI_MAJOR_VERSION >= 5
	MPI_Session session;
	MPI_Group group;
	MPI_Comm comm;
	int sum;

	MPI_Session_init(MPI_INFO_NULL, MPI_ERRORS_ARE_FATAL, &session);
	MPI_Group_from_session_pset(session, "mpi://WORLD", &group);
	MPI_Comm_create_from_group(group, "test", MPI_INFO_NULL, MPI_ERRORS_ARE_FATAL, &comm);
	MPI_Allreduce(&(int){21}, &sum, 1, MPI_INT, MPI_SUM, comm);
	printf("sum %d\n", sum);
	MPI_Comm_free(&comm);
	MPI_Group_free(&group);
	return MPI_Session_finalize(&session);
#else
	return 1;
#endif
}
