/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fixes for Open MPI's osc/rdma. Each takes the dlopen handle of the library that contains it, and returns whether it could be
 * applied. Call each once, before the first window is created.
 */
#ifndef WFI_OPEN_MPI_H
#define WFI_OPEN_MPI_H

#include <dlfcn.h>
#include <stdbool.h>
#include <stddef.h>

/* The layouts of mca_base_component_t and opal_class_t in Open MPI 4.1 and 5.0. */
struct wfi_mca_component {
	char project_and_framework[84];
	char name[64];
	int major, minor;
};

struct wfi_opal_class {
	void *name, *parent;
	void (*construct)(void *object);
	void *destruct;
	int initialized, depth;
	void *constructors, *destructors;
	size_t size_bytes;
};

/* Fails unless the version is 4.1 or 5.0, whose structures these fixes know. */
bool wfi_ompi_fix_displacement_unit(void *library);
bool wfi_ompi_fix_pairs(void *library);
bool wfi_ompi_fix_segment_names(void *library);
/* Call it on every rank or on none: it adds collectives to the creation of a window. */
bool wfi_ompi_fix_uneven_windows(void *library);
/* Call it after MPI_Init. It does nothing without MPI_THREAD_MULTIPLE. */
bool wfi_ompi_fix_flush(void *library);

/* Does nothing in version 4, which does not need it. */
void wfi_ompi_fix_spawn(void *libmpi);

/* The program may have its own copy of a variable, which is then the live one. */
static inline void *wfi_ompi_variable(void *library, const char *name)
{
	return dlsym(RTLD_DEFAULT, name) ?: dlsym(library, name);
}

#endif
