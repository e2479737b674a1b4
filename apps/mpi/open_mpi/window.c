/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The osc component: creating and freeing windows, and attaching memory. Windows of shared memory are left to osc sm.
 */
#include "window.h"

#include <ompi/mca/coll/coll.h>

#define PRIORITY 50 /* below osc sm, which takes only what it can serve by loads and stores */

static int attach(ompi_win_t *win, void *base, size_t size_bytes)
{
	struct wompi_window *window = wompi_window_of(win);
	struct wompi_attached added = {(uintptr_t)base, (uintptr_t)base + size_bytes}, *all;
	size_t at;

	if (window->flavor != MPI_WIN_FLAVOR_DYNAMIC)
		return MPI_ERR_RMA_FLAVOR;
	wompi_enter();
	all = reallocarray(window->attached, window->attached_count + 1, sizeof *all);
	if (all) {
		for (at = window->attached_count++; at && all[at - 1].begin > added.begin; at--)
			all[at] = all[at - 1];
		all[at] = added;
		window->attached = all;
	}
	wompi_leave();
	return all ? MPI_SUCCESS : MPI_ERR_RMA_ATTACH;
}

static int detach(ompi_win_t *win, const void *base)
{
	struct wompi_window *window = wompi_window_of(win);
	size_t at = 0;
	bool is_found;

	if (window->flavor != MPI_WIN_FLAVOR_DYNAMIC)
		return MPI_ERR_RMA_FLAVOR;
	wompi_enter();
	while (at < window->attached_count && window->attached[at].begin != (uintptr_t)base)
		at++;
	is_found = at < window->attached_count;
	if (is_found)
		memmove(window->attached + at, window->attached + at + 1,
			(--window->attached_count - at) * sizeof *window->attached);
	wompi_leave();
	return is_found ? MPI_SUCCESS : MPI_ERR_BASE;
}

/* NOLINTNEXTLINE(readability-non-const-parameter): Open MPI's type */
static int query_shared(ompi_win_t *win, int rank, size_t *size_bytes, int *unit_bytes, void *base)
{
	(void)win, (void)rank, (void)size_bytes, (void)unit_bytes, (void)base;
	return MPI_ERR_RMA_FLAVOR;
}

static void destroy(struct wompi_window *window)
{
	wompi_enter();
	wompi_unnumber(WOMPI_WINDOWS, window->number);
	wompi_leave();
	if (window->comm)
		ompi_comm_free(&window->comm);
	if (window->flavor == MPI_WIN_FLAVOR_ALLOCATE)
		free(window->memory);
	free(window->attached);
	free(window->started);
	free(window->ranks);
	free(window);
}

static int free_window(ompi_win_t *win)
{
	struct wompi_window *window = wompi_window_of(win);
	int error = wompi_window_quiesce(window);

	destroy(window);
	return error;
}

/* The barrier keeps a rank from asking one that does not know where to answer yet. */
static int introduce(struct wompi_window *window, int unit_bytes)
{
	struct wompi_window_info mine = {window->size_bytes, unit_bytes, (uint32_t)window->number};
	struct wompi_window_info *all = wompi_allocate((size_t)window->size * sizeof *all);
	mca_coll_base_comm_coll_t *coll = window->comm->c_coll;
	int error = coll->coll_allgather(&mine, sizeof mine, MPI_BYTE, all, sizeof mine, MPI_BYTE, window->comm,
					 coll->coll_allgather_module);

	wompi_enter();
	for (int rank = 0; rank < window->size; rank++)
		window->ranks[rank].info = all[rank];
	wompi_leave();
	free(all);
	return error ?: coll->coll_barrier(window->comm, coll->coll_barrier_module);
}

static int create(ompi_win_t *win, void **base, size_t size_bytes, int unit_bytes, ompi_communicator_t *comm,
		  struct opal_info_t *info, int flavor, int *model)
{
	struct wompi_window *window;
	int error;

	(void)info;
	if (flavor == MPI_WIN_FLAVOR_ALLOCATE && posix_memalign(base, 64, MAX(size_bytes, 1)))
		return MPI_ERR_NO_MEM;
	window = wompi_allocate(sizeof *window);
	*window = (struct wompi_window){.base = {.osc_win_shared_query = query_shared,
						 .osc_win_attach = attach,
						 .osc_win_detach = detach,
						 .osc_free = free_window},
					.rank = ompi_comm_rank(comm),
					.size = ompi_comm_size(comm),
					.flavor = flavor,
					.memory = flavor == MPI_WIN_FLAVOR_DYNAMIC ? NULL : *base,
					.size_bytes = size_bytes,
					.posted_count = -1};
	wompi_window_set_access_calls(&window->base);
	wompi_window_set_sync_calls(&window->base);
	weft_list_init(&window->waiters);
	window->ranks = wompi_allocate((size_t)window->size * sizeof *window->ranks);
	for (int rank = 0; rank < window->size; rank++) {
		weft_list_init(&window->ranks[rank].fetches);
		weft_list_init(&window->ranks[rank].in_waiters);
	}
	wompi_enter();
	window->number = wompi_number(WOMPI_WINDOWS, window);
	wompi_leave();
	error = ompi_comm_dup(comm, &window->comm) ?: introduce(window, unit_bytes);
	if (error) {
		destroy(window);
		return error;
	}
	win->w_osc_module = &window->base;
	*model = MPI_WIN_UNIFIED;
	return MPI_SUCCESS;
}

static int query(ompi_win_t *win, void **base, size_t size_bytes, int unit_bytes, ompi_communicator_t *comm,
		 struct opal_info_t *info, int flavor)
{
	(void)win, (void)base, (void)size_bytes, (void)unit_bytes, (void)comm, (void)info;
	return wompi.local.node && flavor != MPI_WIN_FLAVOR_SHARED ? PRIORITY : -1;
}

static int init(bool progress_threads, bool mpi_threads)
{
	(void)progress_threads, (void)mpi_threads;
	return OMPI_SUCCESS;
}

static int finalize(void)
{
	return OMPI_SUCCESS;
}

WOMPI_EXPORT const ompi_osc_base_component_t mca_osc_weft_component = {
	.osc_version = {OMPI_OSC_BASE_VERSION_3_0_0, .mca_component_name = "weft"},
	.osc_init = init,
	.osc_query = query,
	.osc_select = create,
	.osc_finalize = finalize,
};
