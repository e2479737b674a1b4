/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A window's epochs and flushes. An access has left the program's buffer when its call returns, so only one that fetches can be
 * locally incomplete.
 */
#include "window.h"

#include <ompi/mca/coll/coll.h>

void wompi_window_send(struct wompi_window *window, int rank, struct wompi_window_header *header, size_t len_bytes)
{
	struct wompi_window_rank *target = &window->ranks[rank];
	bool fetches = header->type == WOMPI_GET || header->type == WOMPI_GET_ACCUMULATE ||
		       header->type == WOMPI_COMPARE_AND_SWAP;

	header->sequence = ++target->sent;
	if (fetches)
		target->fetching = target->sent;
	if (fetches || header->type == WOMPI_FLUSH || header->type == WOMPI_UNLOCK)
		target->asked = target->sent;
	wompi_window_deliver(window, rank, header, len_bytes);
}

static void notify(struct wompi_window *window, int rank, enum wompi_window_type type)
{
	struct wompi_window_header header = {.type = (uint8_t)type};

	if (window->shared)
		wompi_local_notify(window, rank, type);
	else
		wompi_window_send(window, rank, &header, sizeof header);
}

static const struct wompi_window_rank *polled(struct wompi_window *window, int rank)
{
	wompi_local_poll(window, rank);
	return &window->ranks[rank];
}

/* Whether the rank has yet to call MPI_Win_post for this rank's MPI_Win_start. */
static bool awaits_post(struct wompi_window *window, int rank)
{
	struct wompi_window_rank *target = &window->ranks[rank];

	if (target->start == WOMPI_START_AWAITS_POST && polled(window, rank)->posts) {
		target->posts--;
		target->start = WOMPI_START_MATCHED;
	}
	return target->start == WOMPI_START_AWAITS_POST;
}

/* Enters, with the rank's peer known. */
static struct wompi_window_rank *enter_for(struct wompi_window *window, int rank)
{
	struct wompi_window_rank *target = &window->ranks[rank];
	struct wompi_peer *peer;

	wompi_enter();
	if (WEFT_LIKELY(target->peer || window->shared || rank == window->rank))
		return target;
	wompi_leave();
	peer = wompi_peer_of(&ompi_comm_peer_lookup(window->comm, rank)->super);
	wompi_enter();
	target->peer = peer;
	return target;
}

static bool is_all_locked(const struct wompi_window *window)
{
	return window->epoch == WOMPI_ALL_LOCKED || window->epoch == WOMPI_ALL_UNCHECKED;
}

/* MPI_Win_lock_all locks a rank only when it is first accessed, which spares a message to each of the others. */
int wompi_window_prepare(struct wompi_window *window, int rank)
{
	struct wompi_window_rank *target = enter_for(window, rank);
	bool is_allowed = target->lock || target->start || window->epoch == WOMPI_FENCED || is_all_locked(window),
	     waits;

	if (window->epoch == WOMPI_ALL_LOCKED && !target->lock) {
		target->lock = WOMPI_LOCK_REQUESTED;
		notify(window, rank, WOMPI_LOCK_SHARED);
	}
	waits = target->lock == WOMPI_LOCK_REQUESTED || awaits_post(window, rank);
	wompi_leave();
	if (waits)
		WOMPI_AWAIT(polled(window, rank)->lock != WOMPI_LOCK_REQUESTED && !awaits_post(window, rank));
	return is_allowed ? MPI_SUCCESS : MPI_ERR_RMA_SYNC;
}

/* ---- flushes ---- */

/* Of the ranks from first to before end. It always polls, since programs wait for other ranks in a loop of flushes. */
static int flush_ranks(struct wompi_window *window, int first, int end, bool is_local)
{
	wompi_enter();
	for (int rank = first; rank < end && !is_local; rank++)
		if (window->ranks[rank].asked < window->ranks[rank].sent)
			notify(window, rank, WOMPI_FLUSH);
	for (struct wompi_window_rank *target = window->ranks + first; target < window->ranks + end; target++) {
		uint64_t sequence = is_local ? target->fetching : target->asked;

		if (target->confirmed >= sequence)
			continue;
		wompi_leave();
		WOMPI_AWAIT(target->confirmed >= sequence);
		wompi_enter();
	}
	wompi_leave();
	__sync_synchronize(); /* pairs with the same in ranks that access the memory directly */
	opal_progress();
	return MPI_SUCCESS;
}

static int flush(int rank, ompi_win_t *win)
{
	return rank == MPI_PROC_NULL ? MPI_SUCCESS : flush_ranks(wompi_window_of(win), rank, rank + 1, false);
}

static int flush_local(int rank, ompi_win_t *win)
{
	return rank == MPI_PROC_NULL ? MPI_SUCCESS : flush_ranks(wompi_window_of(win), rank, rank + 1, true);
}

static int flush_all(ompi_win_t *win)
{
	return flush_ranks(wompi_window_of(win), 0, wompi_window_of(win)->size, false);
}

static int flush_local_all(ompi_win_t *win)
{
	return flush_ranks(wompi_window_of(win), 0, wompi_window_of(win)->size, true);
}

/* Entering orders the program's loads and stores with those of the progress thread. */
static int sync_memory(ompi_win_t *win)
{
	return flush_ranks(wompi_window_of(win), 0, 0, true);
}

int wompi_window_quiesce(struct wompi_window *window)
{
	mca_coll_base_comm_coll_t *coll = window->comm->c_coll;

	return flush_ranks(window, 0, window->size, false)
		       ?: coll->coll_barrier(window->comm, coll->coll_barrier_module);
}

/* ---- active targets ---- */

/* A fence's epoch ends without a call if another kind begins. */
static int begin_epoch(struct wompi_window *window, enum wompi_epoch epoch)
{
	bool is_free;

	wompi_enter();
	is_free = window->epoch <= WOMPI_FENCED && !window->lock_count;
	if (is_free)
		window->epoch = epoch;
	wompi_leave();
	return is_free ? MPI_SUCCESS : MPI_ERR_RMA_SYNC;
}

static int fence(int hints, ompi_win_t *win)
{
	struct wompi_window *window = wompi_window_of(win);

	return begin_epoch(window, hints & MPI_MODE_NOSUCCEED ? WOMPI_NO_EPOCH : WOMPI_FENCED)
		       ?: wompi_window_quiesce(window);
}

/* Gives the group's ranks in the window; NULL if one is not in it. */
static int *translate(ompi_group_t *group, ompi_win_t *win)
{
	int count = ompi_group_size(group), *ranks = wompi_allocate(2 * (size_t)count * sizeof *ranks), error;

	for (int i = 0; i < count; i++)
		ranks[count + i] = i;
	error = count ? ompi_group_translate_ranks(group, count, ranks + count, win->w_group, ranks) : 0;
	for (int i = 0; i < count; i++)
		error |= ranks[i] == MPI_UNDEFINED;
	if (!error)
		return ranks;
	free(ranks);
	return NULL;
}

static int post(ompi_group_t *group, int hints, ompi_win_t *win)
{
	struct wompi_window *window = wompi_window_of(win);
	int *ranks = window->posted_count < 0 ? translate(group, win) : NULL;

	(void)hints;
	if (!ranks)
		return window->posted_count < 0 ? MPI_ERR_GROUP : MPI_ERR_RMA_SYNC;
	window->posted_count = ompi_group_size(group);
	for (int i = 0; i < window->posted_count; i++) {
		enter_for(window, ranks[i]);
		notify(window, ranks[i], WOMPI_POST);
		wompi_leave();
	}
	free(ranks);
	return MPI_SUCCESS;
}

/* It does not wait for the targets, which may start their own epochs before they post. */
static int start(ompi_group_t *group, int hints, ompi_win_t *win)
{
	struct wompi_window *window = wompi_window_of(win);
	int *ranks = translate(group, win), error = ranks ? begin_epoch(window, WOMPI_STARTED) : MPI_ERR_GROUP;

	(void)hints;
	if (error) {
		free(ranks);
		return error;
	}
	free(window->started);
	window->started = ranks;
	window->started_count = ompi_group_size(group);
	wompi_enter();
	for (int i = 0; i < window->started_count; i++)
		window->ranks[ranks[i]].start = WOMPI_START_AWAITS_POST;
	wompi_leave();
	return MPI_SUCCESS;
}

static int complete(ompi_win_t *win)
{
	struct wompi_window *window = wompi_window_of(win);

	if (window->epoch != WOMPI_STARTED)
		return MPI_ERR_RMA_SYNC;
	for (int i = 0; i < window->started_count; i++)
		WOMPI_AWAIT(!awaits_post(window, window->started[i]));
	wompi_enter();
	for (int i = 0; i < window->started_count; i++) {
		window->ranks[window->started[i]].start = WOMPI_START_NONE;
		notify(window, window->started[i], WOMPI_COMPLETE);
	}
	window->epoch = WOMPI_NO_EPOCH;
	wompi_leave();
	return flush_local_all(win);
}

static int test(ompi_win_t *win, int *has_ended)
{
	struct wompi_window *window = wompi_window_of(win);

	if (window->posted_count < 0)
		return MPI_ERR_RMA_SYNC;
	opal_progress();
	wompi_enter();
	wompi_local_poll(window, window->rank);
	*has_ended = window->completed_count >= window->posted_count;
	if (*has_ended) {
		window->completed_count = 0;
		window->posted_count = -1;
	}
	wompi_leave();
	return MPI_SUCCESS;
}

static int wait_for_origins(ompi_win_t *win)
{
	int has_ended = 0, error = 0;

	while (!has_ended && !error)
		error = test(win, &has_ended);
	return error;
}

/* ---- passive targets ---- */

static int lock(int type, int rank, int hints, ompi_win_t *win)
{
	struct wompi_window *window = wompi_window_of(win);
	struct wompi_window_rank *target;
	bool is_free;

	if (rank == MPI_PROC_NULL)
		return MPI_SUCCESS;
	target = enter_for(window, rank);
	is_free = window->epoch <= WOMPI_FENCED && !target->lock;
	if (is_free) {
		window->epoch = WOMPI_NO_EPOCH;
		window->lock_count++;
		target->lock = hints & MPI_MODE_NOCHECK ? WOMPI_LOCK_UNCHECKED : WOMPI_LOCK_REQUESTED;
		if (target->lock == WOMPI_LOCK_REQUESTED)
			notify(window, rank, type == MPI_LOCK_EXCLUSIVE ? WOMPI_LOCK_EXCLUSIVE : WOMPI_LOCK_SHARED);
	}
	wompi_leave();
	return is_free ? wompi_window_prepare(window, rank) : MPI_ERR_RMA_SYNC;
}

static void release_lock(struct wompi_window *window, int rank)
{
	if (window->ranks[rank].lock == WOMPI_LOCK_HELD)
		notify(window, rank, WOMPI_UNLOCK);
	window->ranks[rank].lock = WOMPI_LOCK_NONE;
}

static int unlock(int rank, ompi_win_t *win)
{
	struct wompi_window *window = wompi_window_of(win);
	bool is_locked;

	if (rank == MPI_PROC_NULL)
		return MPI_SUCCESS;
	wompi_enter();
	is_locked = window->lock_count && window->ranks[rank].lock;
	if (is_locked) {
		window->lock_count--;
		release_lock(window, rank);
	}
	wompi_leave();
	return is_locked ? flush(rank, win) : MPI_ERR_RMA_SYNC;
}

/* The rank's own lock is taken at once, because it guards loads and stores too. */
static int lock_all(int hints, ompi_win_t *win)
{
	struct wompi_window *window = wompi_window_of(win);

	return begin_epoch(window, hints & MPI_MODE_NOCHECK ? WOMPI_ALL_UNCHECKED : WOMPI_ALL_LOCKED)
		       ?: wompi_window_prepare(window, window->rank);
}

static int unlock_all(ompi_win_t *win)
{
	struct wompi_window *window = wompi_window_of(win);

	if (!is_all_locked(window))
		return MPI_ERR_RMA_SYNC;
	wompi_enter();
	window->epoch = WOMPI_NO_EPOCH;
	for (int rank = 0; rank < window->size; rank++)
		release_lock(window, rank);
	wompi_leave();
	return flush_all(win);
}

void wompi_window_set_sync_calls(ompi_osc_base_module_t *module)
{
	module->osc_fence = fence;
	module->osc_start = start;
	module->osc_complete = complete;
	module->osc_post = post;
	module->osc_wait = wait_for_origins;
	module->osc_test = test;
	module->osc_lock = lock;
	module->osc_unlock = unlock;
	module->osc_lock_all = lock_all;
	module->osc_unlock_all = unlock_all;
	module->osc_sync = sync_memory;
	module->osc_flush = flush;
	module->osc_flush_all = flush_all;
	module->osc_flush_local = flush_local;
	module->osc_flush_local_all = flush_local_all;
}
