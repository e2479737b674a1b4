/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The key in the home directory that encrypts MPI jobs unless the user names another.
 */
#ifndef MPI_ENV_DEFAULT_KEY_H
#define MPI_ENV_DEFAULT_KEY_H

#include <limits.h>

/* Gives its path, and creates it if it is missing. 0, or an error with the last error set. */
int mpi_default_key(char path[PATH_MAX]);

#endif
