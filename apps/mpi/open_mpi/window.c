/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The osc component: creating and freeing windows, and attaching memory. Windows of shared memory are left to osc sm.
 */
#include "window.h"

#include <ompi/mca/coll/coll.h>

extern WOMPI_EXPORT const ompi_osc_base_component_t mca_osc_weft_component;

static int priority;
static size_t queued_bytes_max;

static int attach(ompi_win_t *win, void *base, size_t size_bytes)
{
	struct wompi_window *window = wompi_window_of(win);
	struct wompi_window_rank *own = &window->ranks[window->rank];
	struct wompi_attached added = {(uintptr_t)base, (uintptr_t)base + size_bytes}, *all;
	size_t at;

	if (window->flavor != MPI_WIN_FLAVOR_DYNAMIC)
		return MPI_ERR_RMA_FLAVOR;
	if (size_bytes && wompi_is_on_device(base))
		return MPI_ERR_RMA_ATTACH;
	wompi_enter();
	wompi_local_begin(window, window->rank);
	all = reallocarray(own->attached, own->attached_count + 1, sizeof *all);
	if (all) {
		for (at = own->attached_count++; at && all[at - 1].begin > added.begin; at--)
			all[at] = all[at - 1];
		all[at] = added;
		own->attached = all;
	}
	wompi_local_end(window, window->rank, true);
	wompi_leave();
	return all ? MPI_SUCCESS : MPI_ERR_RMA_ATTACH;
}

static int detach(ompi_win_t *win, const void *base)
{
	struct wompi_window *window = wompi_window_of(win);
	struct wompi_window_rank *own = &window->ranks[window->rank];
	size_t at = 0;
	bool is_found;

	if (window->flavor != MPI_WIN_FLAVOR_DYNAMIC)
		return MPI_ERR_RMA_FLAVOR;
	wompi_enter();
	wompi_local_begin(window, window->rank);
	while (at < own->attached_count && own->attached[at].begin != (uintptr_t)base)
		at++;
	is_found = at < own->attached_count;
	if (is_found)
		memmove(own->attached + at, own->attached + at + 1,
			(--own->attached_count - at) * sizeof *own->attached);
	wompi_local_end(window, window->rank, true);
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
	wompi_local_close(window);
	for (int rank = 0; rank < window->size; rank++)
		free(window->ranks[rank].attached);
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
	struct wompi_window_info mine = {.size_bytes = window->size_bytes,
					 .unit_bytes = unit_bytes,
					 .number = (uint32_t)window->number,
					 .address = (uintptr_t)window->memory};
	struct wompi_window_info *all = wompi_allocate((size_t)window->size * sizeof *all);
	mca_coll_base_comm_coll_t *coll = window->comm->c_coll;
	int error;

	wompi_local_offer(window, &mine);
	error = coll->coll_allgather(&mine, sizeof mine, MPI_BYTE, all, sizeof mine, MPI_BYTE, window->comm,
				     coll->coll_allgather_module);
	wompi_enter();
	for (int rank = 0; rank < window->size; rank++)
		window->ranks[rank].info = all[rank];
	wompi_leave();
	free(all);
	error = error ?: wompi_local_open(window);
	if (mine.fd >= 0)
		close(mine.fd);
	if (error || window->shared)
		return error;
	wompi_enter();
	wompi_need_node();
	wompi_leave();
	return coll->coll_barrier(window->comm, coll->coll_barrier_module);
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
					.queued_bytes_max = queued_bytes_max,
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
	int is_on_device;

	(void)win, (void)unit_bytes, (void)info;
	if (wompi.state == WOMPI_UNUSED || flavor == MPI_WIN_FLAVOR_SHARED)
		return -1;
	if (flavor != MPI_WIN_FLAVOR_CREATE)
		return priority;
	/* All ranks must choose the same component. */
	is_on_device = size_bytes && wompi_is_on_device(*base);
	if (comm->c_coll->coll_allreduce(MPI_IN_PLACE, &is_on_device, 1, MPI_INT, MPI_LOR, comm,
					 comm->c_coll->coll_allreduce_module))
		return -1;
	if (is_on_device && ompi_comm_rank(comm) == 0)
		dprintf(STDERR_FILENO,
			"weft-fi: osc weft cannot serve a window in GPU memory: the MCA parameter osc must name a component that can\n");
	return is_on_device ? -1 : priority;
}

static int register_parameters(void)
{
	const mca_base_component_t *component = &mca_osc_weft_component.osc_version;

	priority = 50; /* below osc sm, which takes only what it can serve by loads and stores */
	queued_bytes_max = 1 << 20;
	wompi_register_parameter(component, "priority", "Priority of the component", MCA_BASE_VAR_TYPE_INT, &priority);
	wompi_register_parameter(component, "queue_size",
				 "Bytes of accesses to one target that are queued or awaited before a call waits",
				 MCA_BASE_VAR_TYPE_SIZE_T, &queued_bytes_max);
	return OMPI_SUCCESS;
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
	.osc_version = {OMPI_OSC_BASE_VERSION_3_0_0, .mca_component_name = "weft",
			.mca_register_component_params = register_parameters},
	.osc_init = init,
	.osc_query = query,
	.osc_select = create,
	.osc_finalize = finalize,
};
