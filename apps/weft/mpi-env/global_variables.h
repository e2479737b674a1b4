/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Passes variables to every program of an MPMD job. In older Open MPIs, -x reaches only the program before which it stands.
 */
#ifndef MPI_ENV_GLOBAL_VARIABLES_H
#define MPI_ENV_GLOBAL_VARIABLES_H

#include <jansson.h>

/* Prints an option for the mpirun of that release (MPI_RELEASE). variables is an object of strings. */
void mpi_print_global_variables(json_t *variables, unsigned long release);

#endif
