/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Workarounds for Open MPI's btl/ofi and osc/rdma, which `weft mpi-env` turns on. On an endpoint of btl/ofi:
 * - A send completes once its buffer is free. btl/ofi needs delivery completion only for RMA, but asks for it on the whole
 *   endpoint, which would make each MPI_Send wait for a round trip.
 * - Sends are always queued and fail through the completion queue. Open MPI retries a refused one for ever, and out of order,
 *   which hangs once its 16-bit sequence numbers wrap.
 * - A peer's death fails the posted receives. They name no source, and nothing else would end the job.
 */
#include "open_mpi.h"
#include "common/buffered_send.h"
#include "provider.h"
#include "redirect.h"

#include <limits.h>
#include <link.h>
#include <stdio.h>

#define EXCLUSIVE ((uint64_t)1 << 63) /* in a reader-writer lock of osc/rdma; the low bits count readers */

static int (*mpi_finalized)(int *flag);
static struct wmpi_pml_sends *_Atomic pml_sends;

static int match_library(struct dl_phdr_info *library, size_t size, void *argument)
{
	const char **name = argument;

	(void)size;
	if (!strstr(library->dlpi_name, *name))
		return 0;
	*name = library->dlpi_name;
	return 1;
}

/* The path of a loaded library that contains name, or NULL. */
static const char *loaded_library(const char *name)
{
	return dl_iterate_phdr(match_library, &name) ? name : NULL;
}

bool wfi_is_mpi_library(const void *code)
{
	static const char *const prefixes[] = {"libmpi.so", "libmpich.so", "libopen-pal.so", "mca_btl_ofi.so",
					       "mca_mtl_ofi.so"};
	Dl_info info;

	if (!dladdr(code, &info) || !info.dli_fname)
		return false;
	for (size_t i = 0; i < sizeof prefixes / sizeof *prefixes; i++)
		if (strncmp(basename(info.dli_fname), prefixes[i], strlen(prefixes[i])) == 0)
			return true;
	return false;
}

/* osc/rdma is part of libmpi, or else a plugin. Open MPI loads that later and then gets this copy, which is never closed. */
static void *open_osc_rdma(void)
{
	const char *mpi = loaded_library("/libmpi.so"), *plugin = loaded_library("/mca_btl_");
	void *library = dlopen(mpi, RTLD_LAZY);
	char path[PATH_MAX];

	if (!plugin || (library && dlsym(library, "mca_osc_rdma_component")))
		return library;
	snprintf(path, sizeof path, "%.*s/mca_osc_rdma.so", (int)(strrchr(plugin, '/') - plugin), plugin);
	return dlopen(path, RTLD_LAZY);
}

static void warn_of_bug(const char *advice)
{
	const char *osc = getenv("OMPI_MCA_osc");

	if (osc && strstr(osc, "rdma"))
		WFI_WARN("cannot apply a workaround to this Open MPI's osc/rdma: %s", advice);
}

static void fix_windows(void)
{
	void *library = open_osc_rdma();

	if (!library || !wfi_ompi_fix_displacement_unit(library) || !wfi_ompi_fix_pairs(library))
		warn_of_bug("give a window's ranks the same displacement unit, "
			    "and do not accumulate padded pairs such as MPI_DOUBLE_INT");
	if (!library || !wfi_ompi_fix_segment_names(library))
		warn_of_bug("do not create windows on disjoint communicators at the same time");
	if (wfi_param_bool("ompi_uneven_windows", false) && (!library || !wfi_ompi_fix_uneven_windows(library)))
		warn_of_bug("a window on three or more hosts needs the same number of ranks on each");
}

static struct {
	int (*create)(void *comm, int count, const int *sources, const int *degrees, const int *destinations,
		      const int *weights, void *info, int reorder, void **out);
	int (*split)(void *comm, int color, int key, void **out);
	int (*release)(void **comm);
} graph;

static bool find_graph_calls(void *library)
{
	return (graph.create = dlsym(library, "PMPI_Dist_graph_create")) &&
	       (graph.split = dlsym(library, "PMPI_Comm_split")) && (graph.release = dlsym(library, "PMPI_Comm_free"));
}

/* MPI_Dist_graph_create hangs when the tags of its edges meet those of a nonblocking collective, so give it its own communicator. */
static int create_graph(void *comm, int count, const int *sources, const int *degrees, const int *destinations,
			const int *weights, void *info, int reorder, void **out)
{
	void *copy;
	int error = graph.split(comm, 0, 0, &copy);

	if (error)
		return error;
	error = graph.create(copy, count, sources, degrees, destinations, weights, info, reorder, out);
	graph.release(&copy);
	return error;
}

static bool is_finalizing(void)
{
	int flag = 0;

	/* Open MPI sets the flag before it waits for the other ranks. */
	return mpi_finalized && mpi_finalized(&flag) == 0 && flag;
}

/* btl/ofi sleeps for a second before it closes its endpoint, to let messages leave. Closing an endpoint waits for those. */
static unsigned int sleep_unless_finalizing(unsigned int seconds)
{
	return is_finalizing() ? 0 : sleep(seconds);
}

/*
 * Open MPI aborts if the program frees a part of a cached registration while another part is in use. The provider's memory
 * regions pin nothing, so they cannot go stale and the cache need not hear of it. KNEM's can, and share that callback.
 */
static void ignore_freed_memory(void *libmpi)
{
	int (*unregister)(void *callback) = dlsym(libmpi, "opal_mem_hooks_unregister_release");
	void *callback = dlsym(libmpi, "mca_rcache_base_mem_cb");

	if (unregister && callback && access("/dev/knem", R_OK | W_OK) != 0)
		unregister(callback);
}

/* mca_pml is a table of functions, in which version 5 has one more before pml_isend_init. */
static void find_pml_sends(void *libmpi)
{
	int (*get_version)(char *text, int *len) = dlsym(libmpi, "PMPI_Get_library_version");
	void **table = wfi_ompi_variable(libmpi, "mca_pml");
	char version[256] = "";

	if (get_version && table)
		get_version(version, &(int){0});
	if (strstr(version, "MPI v4.") || strstr(version, "MPI v5.0."))
		pml_sends = (void *)(table + (strstr(version, "MPI v4.") ? 9 : 10));
	else
		WFI_WARN("cannot apply a workaround to this Open MPI: use MPI_Bsend instead of MPI_Bsend_init");
}

void wfi_ompi_fix_buffered_sends(void)
{
	if (pml_sends)
		wmpi_fix_buffered_sends(pml_sends);
}

static void prepare_process(void)
{
	void *libmpi = dlopen(loaded_library("/libmpi.so"), RTLD_LAZY);
	const char *btl = loaded_library("/mca_btl_ofi.so") ?: loaded_library("/libopen-pal.so");

	if (libmpi) {
		mpi_finalized = dlsym(libmpi, "PMPI_Finalized");
		wfi_ompi_fix_spawn(libmpi);
		ignore_freed_memory(libmpi);
		find_pml_sends(libmpi);
	}
	if (btl)
		wfi_redirect(dlopen(btl, RTLD_LAZY), "", "sleep", sleep_unless_finalizing);
	fix_windows();
	wfi_redirect_mpi("PMPI_Dist_graph_create", find_graph_calls, create_graph);
}

bool wfi_ompi_is_finalizing(const struct wfi_ep *ep)
{
	return ep->is_ompi_btl && is_finalizing();
}

bool wfi_ompi_is_serialized(const void *caller)
{
	const char *name = wfi_is_mpi_library(caller) ? loaded_library("/libmpi.so") : NULL;
	void *libmpi = name ? dlopen(name, RTLD_LAZY) : NULL;
	/* With sessions, which version 5 added, the level can rise later. */
	const bool *is_multiple = libmpi && !dlsym(libmpi, "PMPI_Session_init")
					  ? dlsym(libmpi, "ompi_mpi_thread_multiple")
					  : NULL;

	return is_multiple && !*is_multiple;
}

void wfi_ompi_configure(struct wfi_ep *ep)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;

	/* Other users of libfabric inherit the same environment. */
	if ((ep->caps & (FI_RMA | FI_ATOMIC | FI_TAGGED)) != (FI_RMA | FI_ATOMIC) ||
	    !(ep->tx.op_flags & FI_DELIVERY_COMPLETE) || !loaded_library("open-pal"))
		return;
	ep->is_ompi_btl = wfi_param_bool("ompi_btl", false);
	ep->has_recursive_locks = wfi_param_bool("ompi_recursive_locks", false);
	if (!ep->is_ompi_btl)
		return;
	pthread_once(&once, prepare_process);
	ep->tx.op_flags &= ~FI_DELIVERY_COMPLETE; /* RMA and atomics complete on delivery regardless */
}

/*
 * Before 4.1.5, osc/rdma locks the regions of a dynamic window for writing and then again for reading, which deadlocks. Hiding
 * a peer's own write lock from its fetch-and-add makes the lock recursive. The program's data is not affected: with
 * osc_rdma_acc_use_amo=0 it is never the target of a fetch-and-add.
 */
void wfi_ompi_track_lock(struct wfi_peer *peer, const struct wfi_message *message, const void *target, void *fetched)
{
	const struct wfi_header *header = &message->header;
	const void **held = peer->held_locks;
	uint64_t before = EXCLUSIVE, after;
	size_t at = 0;

	if (header->len != sizeof after || header->range_count != 1)
		return;
	memcpy(&after, target, sizeof after);
	if (header->flags & WFI_FETCH)
		memcpy(&before, fetched, sizeof before);
	while (at < WFI_HELD_LOCKS - 1 && held[at] != target)
		at++;
	if (header->operation == FI_CSWAP && !before && after == EXCLUSIVE) {
		memmove(held + 1, held, at * sizeof *held);
		held[0] = target;
	} else if (held[at] == target && !(after & EXCLUSIVE)) {
		memmove(held + at, held + at + 1, (WFI_HELD_LOCKS - 1 - at) * sizeof *held);
		held[WFI_HELD_LOCKS - 1] = NULL;
	} else if (held[at] == target && header->operation == FI_SUM && after == before + 1) {
		before &= ~EXCLUSIVE;
		memcpy(fetched, &before, sizeof before);
	}
}
