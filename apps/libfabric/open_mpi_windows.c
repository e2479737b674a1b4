/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Before 4.1.5, Open MPI's osc/rdma spreads a window's table of ranks over the hosts by one formula and reads it by another, so
 * it can access the wrong rank's memory. No setting avoids that. The formulas agree for some numbers of hosts, so this file
 * intercepts the call with which osc/rdma groups ranks by host, and makes enough ranks count as hosts of their own.
 *
 * This file also fixes two smaller bugs:
 * - A rank that is alone on its host leaves its own displacement unit uninitialised.
 * - In version 4.1, windows of disjoint communicators can give their shared memory the same name.
 */
#include "open_mpi.h"
#include "provider.h"
#include "redirect.h"

#include <limits.h>
#include <stdio.h>

#define SPLIT_TYPE "ompi_comm_split_type"
#define CREATE_SEGMENT "opal_shmem_segment_create"
#define PLUGIN "/mca_osc_rdma" /* within libmpi, a redirection would affect other components too */
#define OMPI_ERROR (-1)

/* The layout of ompi_osc_base_component_t in Open MPI 4.1 and 5.0. */
struct osc_component {
	struct wfi_mca_component base;
	char rest[108];
	void *init, *query;
	int (*select)(void *window, void **base, size_t size, int unit, void *comm, void *info, int flavor, int *model);
};

static struct osc_component original;
static struct wfi_opal_class *peer_class;
static void *osc_library;
static _Thread_local int displacement_unit; /* of the window that this thread is creating */

/* Looked up at run time, because the provider links to no MPI. Open MPI's handles are pointers. */
static struct {
	int (*split_type)(void *comm, int type, int key, void *info, void **out);
	int (*split)(void *comm, int color, int key, void **out);
	int (*release)(void **comm);
	int (*rank)(void *comm, int *out);
	int (*size)(void *comm, int *out);
	int (*allreduce)(const void *in, void *out, int count, void *type, void *op, void *comm);
	int (*scan)(const void *in, void *out, int count, void *type, void *op, void *comm);
	int (*create_segment)(void *out, const char *path, size_t size_bytes);
	void *integer, *sum;
} mpi;

/* Whether rank * hosts / ranks equals rank / ceil(ranks / hosts) for every rank. */
static bool formulas_agree(int ranks, int hosts)
{
	return ranks % hosts == 0 || ranks % hosts == hosts - 1;
}

static int split_by_host(void *comm, int type, int key, void *info, void **out)
{
	int rc = mpi.split_type(comm, type, key, info, out);
	int ranks, local_rank, followers, position, extra = 0;
	void *host;

	if (rc)
		return rc;
	host = *out;
	if (mpi.size(comm, &ranks) || mpi.rank(host, &local_rank) ||
	    mpi.allreduce(&(int){local_rank > 0}, &followers, 1, mpi.integer, mpi.sum, comm))
		return OMPI_ERROR;
	while (!formulas_agree(ranks, ranks - followers + extra))
		extra++;
	if (!extra)
		return 0;
	if (mpi.scan(&(int){local_rank > 0}, &position, 1, mpi.integer, mpi.sum, comm) ||
	    mpi.split(host, position > followers - extra ? local_rank : 0, key, out) || mpi.release(&host))
		return OMPI_ERROR;
	return 0;
}

/* The other ranks learn the name from its creator. */
static int create_segment(void *out, const char *path, size_t size_bytes)
{
	char unique[PATH_MAX];

	snprintf(unique, sizeof unique, "%s.%d", path, getpid());
	return mpi.create_segment(out, unique, size_bytes);
}

static void fix_flush(void)
{
	if (!wfi_ompi_fix_flush(osc_library))
		WFI_WARN(
			"cannot apply a workaround to this Open MPI's btl/ofi: access windows from one thread at a time");
}

static int create_window(void *window, void **base, size_t size, int unit, void *comm, void *info, int flavor,
			 int *model)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;

	pthread_once(&once, fix_flush);
	displacement_unit = unit;
	return original.select(window, base, size, unit, comm, info, flavor, model);
}

/* The unit is the last member, padded to eight bytes. osc/rdma overwrites it for every other peer. */
static void construct_peer(void *peer)
{
	memcpy((char *)peer + peer_class->size_bytes - 8, &displacement_unit, sizeof displacement_unit);
}

bool wfi_ompi_fix_displacement_unit(void *library)
{
	struct osc_component *osc = dlsym(library, "mca_osc_rdma_component");

	peer_class = dlsym(library, "ompi_osc_rdma_peer_extended_t_class");
	if (!osc || !peer_class || peer_class->construct ||
	    !((osc->base.major == 4 && osc->base.minor == 1) || (osc->base.major == 5 && osc->base.minor == 0)))
		return false;
	osc_library = library;
	original = *osc;
	osc->select = create_window;
	peer_class->construct = construct_peer;
	return true;
}

static bool find_mpi(void *component)
{
	return (mpi.split_type = dlsym(component, SPLIT_TYPE)) && (mpi.split = dlsym(component, "PMPI_Comm_split")) &&
	       (mpi.release = dlsym(component, "PMPI_Comm_free")) && (mpi.rank = dlsym(component, "PMPI_Comm_rank")) &&
	       (mpi.size = dlsym(component, "PMPI_Comm_size")) &&
	       (mpi.allreduce = dlsym(component, "PMPI_Allreduce")) && (mpi.scan = dlsym(component, "PMPI_Scan")) &&
	       (mpi.integer = wfi_ompi_variable(component, "ompi_mpi_int")) &&
	       (mpi.sum = wfi_ompi_variable(component, "ompi_mpi_op_sum"));
}

bool wfi_ompi_fix_segment_names(void *library)
{
	const struct osc_component *osc = dlsym(library, "mca_osc_rdma_component");

	mpi.create_segment = dlsym(library, CREATE_SEGMENT);
	return osc && (osc->base.major > 4 ||
		       (mpi.create_segment && wfi_redirect(library, PLUGIN, CREATE_SEGMENT, create_segment)));
}

bool wfi_ompi_fix_uneven_windows(void *library)
{
	return find_mpi(library) && wfi_redirect(library, PLUGIN, SPLIT_TYPE, split_by_host);
}
