/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The MCA parameters that make Open MPI use weft.
 */
#ifndef MPI_ENV_MCA_H
#define MPI_ENV_MCA_H

#include <jansson.h>
#include <stdbool.h>

struct mpi_mca_choice {
	unsigned long release; /* MPI_RELEASE */
	bool has_components;
	bool uses_cm, uses_rma, carries_local_traffic; /* the provider */
};

/* Adds them to an object of strings. Returns 0 or weft's error. */
int mpi_set_mca_parameters(json_t *variables, const struct mpi_mca_choice *choice);

#endif
