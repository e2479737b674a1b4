/* SPDX-License-Identifier: Apache-2.0 */
/*
 * See global_variables.h.
 */
#include "global_variables.h"
#include "implementation.h"

#include <stdio.h>
#include <string.h>

/*
 * Version 4 refuses mca_base_env_list beside -x, so it gets the list that holds the -x lines of a --tune file. The semicolons need
 * quotes under eval. Without eval the quotes remain, so they stand where they become the value of the unused variable _.
 */
void mpi_print_global_variables(json_t *variables, unsigned long release)
{
	const char *name;
	json_t *value;

	if (release >= MPI_RELEASE(5, 0, 11)) /* its -x reaches every program, and this list would hide the user's */
		return;
	printf("--mca mca_base_env_list%s _='", release < MPI_RELEASE(5, 0, 0) ? "_internal" : "");
	json_object_foreach(variables, name, value) {
		if (!strpbrk(json_string_value(value), MPI_UNSAFE_CHARACTERS))
			printf(";%s=%s", name, json_string_value(value));
	}
	puts(";_='");
}
