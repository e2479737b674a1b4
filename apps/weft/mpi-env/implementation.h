/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which MPI implementation `weft mpi-env` prints settings for.
 */
#ifndef MPI_ENV_IMPLEMENTATION_H
#define MPI_ENV_IMPLEMENTATION_H

#include <limits.h>
#include <stdbool.h>

#define MPI_RELEASE(major, minor, patch) ((major)*1000000ul + (minor)*1000ul + (patch))
#define MPI_RELEASE_PARTS(release) (release) / 1000000, (release) / 1000 % 1000, (release) % 1000

struct mpi_implementation {
	enum { MPI_NOT_FOUND, MPI_OPEN_MPI, MPI_MPICH } family;
	unsigned long release; /* MPI_RELEASE; the oldest supported one if the version is not known */
	bool is_release_exact;
	char launcher[PATH_MAX]; /* empty if none was examined */
};

/*
 * choice is "openmpi" or "mpich" with an optional "-VERSION", or a launcher to examine, or NULL for the launcher on PATH.
 * Fails, with the last error set, for an MPI that cannot use weft.
 */
int mpi_identify(const char *choice, struct mpi_implementation *out);
/* Fails in the same way for an Open MPI that cannot use the provider. */
int mpi_check_provider(const struct mpi_implementation *mpi);

#endif
