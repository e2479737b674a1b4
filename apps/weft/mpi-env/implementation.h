/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which MPI implementation `weft mpi-env` prints settings for.
 */
#ifndef MPI_ENV_IMPLEMENTATION_H
#define MPI_ENV_IMPLEMENTATION_H

#define MPI_RELEASE(major, minor, patch) ((major)*1000000ul + (minor)*1000ul + (patch))

struct mpi_implementation {
	enum { MPI_NOT_FOUND, MPI_OPEN_MPI, MPI_MPICH } family;
	unsigned long release; /* MPI_RELEASE; the oldest supported one if the version is not known */
};

/*
 * choice is "openmpi" or "mpich" with an optional "-VERSION", or a launcher to examine, or NULL for the launcher on PATH.
 * Fails, with the last error set, for an MPI that cannot use the provider.
 */
int mpi_identify(const char *choice, struct mpi_implementation *out);

#endif
