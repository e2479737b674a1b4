/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Intercepts a loaded library's calls, for the workarounds that no setting of an MPI offers.
 */
#ifndef WFI_REDIRECT_H
#define WFI_REDIRECT_H

#include <stdbool.h>

/* Takes a dlopen handle. False if the library's path does not contain `file`, or it does not import the function. */
bool wfi_redirect(void *library, const char *file, const char *name, void *replacement);
/*
 * Redirects a PMPI_ function, and its MPI_ alias unless a profiler defines that, in all loaded libraries from the first
 * in which `find` finds the MPI.
 */
void wfi_redirect_mpi(const char *name, bool (*find)(void *library), void *replacement);

#endif
