/* SPDX-License-Identifier: Apache-2.0 */
/*
 * MPICH's MPI_Dist_graph_create probes for a message from any source and then receives from any source. If one message comes over
 * the network and another through shared memory, it reads one with the other's length and returns wrong neighbours. This file
 * makes rank 0 declare all edges, so that each rank hears from only one source.
 */
#include "mpich.h"
#include "provider.h"
#include "redirect.h"

#include <dlfcn.h>
#include <limits.h>

/* From MPICH's ABI, in which handles are integers. */
#define MPI_INT 0x4c000405
#define MPI_ERR_NO_MEM 34

enum { SOURCES, DEGREES, DESTINATIONS, WEIGHTS, ARRAYS };

static struct {
	int (*create)(int comm, int count, const int *sources, const int *degrees, const int *destinations,
		      const int *weights, int info, int reorder, int *out);
	int (*size)(int comm, int *out);
	int (*gather)(const void *in, int in_count, int in_type, void *out, int count, int type, int root, int comm);
	int (*gatherv)(const void *in, int in_count, int in_type, void *out, const int *counts, const int *offsets,
		       int type, int root, int comm);
	int (*raise_error)(int comm, int error);
	const int *const *unweighted;
} mpi;

struct gathered {
	int *values;
	long count;
};

/* Joins the ranks' arrays on rank 0; the others get an empty one. The caller frees `values`, also after an error. */
static int gather(int comm, int ranks, const int *values, int count, struct gathered *all)
{
	int *counts = calloc((size_t)ranks, 2 * sizeof *counts), *offsets;
	int error;

	if (!counts)
		return MPI_ERR_NO_MEM;
	offsets = counts + ranks;
	error = mpi.gather(&count, 1, MPI_INT, counts, 1, MPI_INT, 0, comm);
	for (int i = 0; i < ranks; i++) {
		offsets[i] = (int)all->count;
		all->count += counts[i];
	}
	if (!error && (all->count > INT_MAX || !(all->values = calloc((size_t)all->count + 1, sizeof *values))))
		error = MPI_ERR_NO_MEM;
	error = error ?: mpi.gatherv(values, count, MPI_INT, all->values, counts, offsets, MPI_INT, 0, comm);
	free(counts);
	return error;
}

static int create_graph(int comm, int count, const int *sources, const int *degrees, const int *destinations,
			const int *weights, int info, int reorder, int *out)
{
	const int *arrays[ARRAYS] = {sources, degrees, destinations, weights};
	int used = weights == *mpi.unweighted ? WEIGHTS : ARRAYS;
	int ranks, edges = 0, error = mpi.size(comm, &ranks);
	struct gathered all[ARRAYS] = {{0}};

	for (int i = 0; degrees && i < count; i++)
		edges += degrees[i];
	for (int i = 0; !error && i < used; i++)
		error = gather(comm, ranks, arrays[i], i < DESTINATIONS ? count : edges, &all[i]);
	if (error == MPI_ERR_NO_MEM)
		mpi.raise_error(comm, error);
	if (!error)
		error = mpi.create(comm, (int)all[SOURCES].count, all[SOURCES].values, all[DEGREES].values,
				   all[DESTINATIONS].values, all[WEIGHTS].values ?: weights, info, reorder, out);
	for (int i = 0; i < ARRAYS; i++)
		free(all[i].values);
	return error;
}

/* Only MPICH has a variable MPI_UNWEIGHTED. */
static bool find_mpich(void *library)
{
	return (mpi.unweighted = dlsym(library, "MPI_UNWEIGHTED")) && (mpi.size = dlsym(library, "PMPI_Comm_size")) &&
	       (mpi.gather = dlsym(library, "PMPI_Gather")) && (mpi.gatherv = dlsym(library, "PMPI_Gatherv")) &&
	       (mpi.raise_error = dlsym(library, "PMPI_Comm_call_errhandler")) &&
	       (mpi.create = dlsym(library, "PMPI_Dist_graph_create"));
}

static void prepare_process(void)
{
	if (wfi_param_bool("mpich_graphs", false))
		wfi_redirect_mpi("PMPI_Dist_graph_create", find_mpich, create_graph);
	if (wfi_param_bool("mpich_windows", false))
		wfi_mpich_fix_windows();
}

void wfi_mpich_configure(void)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;

	pthread_once(&once, prepare_process);
}
