/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Passes variables to every program of an MPMD job. In older Open MPIs, -x reaches only the program before which it stands.
 */
#ifndef MPI_ENV_GLOBAL_VARIABLES_H
#define MPI_ENV_GLOBAL_VARIABLES_H

#include <jansson.h>

/* A list of variables has no escape for its separator, and mpirun passes parameters to a remote shell in double quotes. */
#define MPI_UNSAFE_CHARACTERS ";'\"$`\\\n"

/* Prints an option for the mpirun of that release (MPI_RELEASE). variables is an object of strings. */
void mpi_print_global_variables(json_t *variables, unsigned long release);

#endif
