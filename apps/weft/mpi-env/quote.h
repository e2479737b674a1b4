/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Shell quoting for the output of `weft mpi-env`.
 */
#ifndef MPI_ENV_QUOTE_H
#define MPI_ENV_QUOTE_H

/* Prints the value as one shell word. */
void mpi_print_word(const char *value);

#endif
