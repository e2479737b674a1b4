/* SPDX-License-Identifier: Apache-2.0 */
/*
 * MPICH's MPI_Rput and MPI_Rget crash with a non-contiguous local buffer, and hang with a target that consists of large blocks.
 * So for derived datatypes this file calls MPI_Put or MPI_Get, waits for local completion, and returns a completed request.
 */
#include "mpich.h"
#include "redirect.h"

#include <dlfcn.h>

/* From MPICH's ABI, in which handles are integers. */
#define MPI_PROC_NULL (-1)
#define HANDLE_KIND_SHIFT 30
#define HANDLE_KIND_BUILTIN 1

/* The large-count forms, which serve the others too. */
struct rma_calls {
	int (*plain)(void *buffer, long long count, int type, int rank, long offset, long long target_count,
		     int target_type, int window);
	int (*with_request)(void *buffer, long long count, int type, int rank, long offset, long long target_count,
			    int target_type, int window, int *request);
};

static struct rma_calls put, get;
static int (*flush_local)(int rank, int window);

static bool is_derived(int type)
{
	return (unsigned int)type >> HANDLE_KIND_SHIFT != HANDLE_KIND_BUILTIN;
}

static int transfer(const struct rma_calls *calls, void *buffer, long long count, int type, int rank, long offset,
		    long long target_count, int target_type, int window, int *request)
{
	if ((is_derived(type) || is_derived(target_type)) && rank != MPI_PROC_NULL) {
		int error = calls->plain(buffer, count, type, rank, offset, target_count, target_type, window);

		error = error ?: flush_local(rank, window);
		if (error)
			return error;
		rank = MPI_PROC_NULL;
	}
	return calls->with_request(buffer, count, type, rank, offset, target_count, target_type, window, request);
}

#define DEFINE_CALL(name, calls, count_type)                                                                      \
	static int name(void *buffer, count_type count, int type, int rank, long offset, count_type target_count, \
			int target_type, int window, int *request)                                                \
	{                                                                                                         \
		return transfer(&(calls), buffer, count, type, rank, offset, target_count, target_type, window,   \
				request);                                                                         \
	}

DEFINE_CALL(rput, put, int)
DEFINE_CALL(rget, get, int)
DEFINE_CALL(rput_large, put, long long)
DEFINE_CALL(rget_large, get, long long)

/* Only MPICH has a variable MPI_UNWEIGHTED. */
static bool find_mpich(void *library)
{
	return dlsym(library, "MPI_UNWEIGHTED") && (flush_local = dlsym(library, "PMPI_Win_flush_local")) &&
	       (put.plain = dlsym(library, "PMPI_Put_c")) && (put.with_request = dlsym(library, "PMPI_Rput_c")) &&
	       (get.plain = dlsym(library, "PMPI_Get_c")) && (get.with_request = dlsym(library, "PMPI_Rget_c"));
}

void wfi_mpich_fix_windows(void)
{
	wfi_redirect_mpi("PMPI_Rput", find_mpich, rput);
	wfi_redirect_mpi("PMPI_Rget", find_mpich, rget);
	wfi_redirect_mpi("PMPI_Rput_c", find_mpich, rput_large);
	wfi_redirect_mpi("PMPI_Rget_c", find_mpich, rget_large);
}
