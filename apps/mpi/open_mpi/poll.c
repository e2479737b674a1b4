/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Polling and receiving. Reads and windows are served by whichever thread polls. A message for Open MPI's own
 * matching goes to it straight from the handler if that is safe, and is otherwise stored as a task.
 */
#include "transport.h"

#include <ompi/communicator/communicator.h>
#include <ompi/runtime/mpiruntime.h>

#define MS UINT64_C(1000000)

struct wompi_stored {
	struct wompi_task task;
	size_t len_bytes;
	unsigned char bytes[];
};

static void deliver_stored(struct wompi_task *task)
{
	struct wompi_stored *stored = WEFT_CONTAINER_OF(task, struct wompi_stored, task);

	wompi_btl_deliver(stored->bytes, stored->len_bytes);
	free(stored);
}

static bool store(const struct weft_rx *rx)
{
	struct wompi_stored *stored = malloc(sizeof *stored + rx->len_bytes);

	if (!stored)
		wompi_abort("no memory for a message");
	stored->len_bytes = rx->len_bytes;
	memcpy(stored->bytes, rx->data, rx->len_bytes);
	wompi.stored_bytes += sizeof *stored + rx->len_bytes;
	wompi_post(&stored->task, deliver_stored);
	return true;
}

static bool dispatch(const struct weft_rx *rx)
{
	switch (rx->len_bytes < sizeof(struct wompi_btl_header) ? -1 : *(const uint8_t *)rx->data) {
	case WOMPI_BTL:
		/* A message that ends a send may have to wait for the buffer's loans, which takes a poll: see wompi_withdraw. */
		if (WEFT_UNLIKELY(!wompi.is_polling_directly || wompi.lent_count || !weft_list_empty(&wompi.tasks)))
			return store(rx);
		wompi_btl_deliver(rx->data, rx->len_bytes);
		return true;
	case WOMPI_READ:
		return wompi_on_read_request(rx);
	case WOMPI_WINDOW:
		return wompi_on_window(wompi_peer_named(rx->peer), rx->data, rx->len_bytes);
	default:
		return false;
	}
}

void wompi_on_message(struct weft_rx *rx, void *user)
{
	(void)user;
	if (!wompi.is_closing && !dispatch(rx))
		wompi_abort("%s has sent a message that makes no sense here", rx->peer);
}

static inline unsigned int poll_worker(void)
{
	unsigned int count = weft_worker_poll(wompi.worker);

	return WEFT_LIKELY(weft_list_empty(&wompi.backlog)) ? count : count + wompi_send_backlog();
}

void wompi_poll(void)
{
	weft__progress_count_poll(&wompi.progress);
	poll_worker();
}

/* One thread at a time runs them, so that messages keep their order. */
static WOMPI_RARE int run_tasks(void)
{
	struct weft_list taken, *link;
	int count = 0;

	weft_list_init(&taken);
	while ((link = weft_list_pop_front(&wompi.tasks)))
		weft_list_push_back(&taken, link);
	wompi.stored_bytes = 0;
	wompi.is_running_tasks = true;
	wompi_leave();
	for (; (link = weft_list_pop_front(&taken)); count++) {
		struct wompi_task *task = WEFT_CONTAINER_OF(link, struct wompi_task, link);

		task->run(task);
	}
	wompi_enter();
	wompi.is_running_tasks = false;
	return count;
}

/*
 * A peer can send while this rank waits in a fence of MPI_Init, before ob1 has its handlers and its state for MPI_COMM_WORLD.
 * Until then only the progress thread polls, and it stores such messages. An MPI session's communicator ends the wait, because the
 * peer may need an answer on it to reach the fence. c_pml_comm covers builds that call ob1 directly, past connected.c.
 */
static inline bool awaits_pml(void)
{
	/* The load pairs with the store in add_comm. */
	return ompi_mpi_state == OMPI_MPI_STATE_INIT_STARTED && !ompi_mpi_comm_world.comm.c_pml_comm &&
	       !atomic_load_explicit(&wompi.has_communicator, memory_order_acquire);
}

int wompi_progress(void)
{
	bool has_threads = opal_using_threads();
	unsigned int count;

	if (WEFT_UNLIKELY(awaits_pml()))
		return 0;
	/* A poll would invalidate the message that Open MPI is handling, or keep a thread that wants to send waiting. */
	if (has_threads ? atomic_load_explicit(&wompi.progress.contenders, memory_order_relaxed)
			: wompi.is_polling_directly)
		return 0;
	wompi_enter();
	weft__progress_count_poll(&wompi.progress);
	wompi.is_polling_directly = !has_threads && !wompi.is_running_tasks;
	count = WEFT_UNLIKELY(wompi_is_full()) ? wompi_send_backlog() : poll_worker();
	wompi.is_polling_directly = false;
	if (WEFT_UNLIKELY(wompi.shares_nic))
		count += wmpi_contention_wait(&wompi.contention, wompi.worker, count || !weft_list_empty(&wompi.tasks));
	if (WEFT_UNLIKELY(!weft_list_empty(&wompi.tasks)) && !wompi.is_running_tasks)
		count += (unsigned int)run_tasks();
	wompi_leave();
	return (int)count;
}

/* ---- for the progress thread ---- */

static void take_worker(struct weft__progress *progress)
{
	(void)progress;
	if (wompi.worker)
		weft_worker_take(wompi.worker);
}

static bool poll_in_background(struct weft__progress *progress)
{
	progress->is_paused = wompi_is_full();
	return progress->is_paused ? wompi_send_backlog() : wompi.worker && poll_worker();
}

static bool arm(struct weft__progress *progress, uint64_t now_ns, uint64_t *next_ns)
{
	(void)progress;
	if (!wompi.worker)
		return true;
	if (!weft_worker_arm(wompi.worker))
		return false;
	*next_ns = MIN(*next_ns, weft_worker_next_ns(wompi.worker));
	/* The end of a handshake wakes the worker, so queues that wait for one need few polls. */
	WEFT_LIST_FOR_EACH(link, &wompi.backlog)
		*next_ns = MIN(*next_ns,
			       now_ns + (WEFT_CONTAINER_OF(link, struct wompi_queue, in_backlog)->is_ready ? MS
													   : 250 * MS));
	return true;
}

static void disarm(struct weft__progress *progress)
{
	(void)progress;
	if (wompi.worker)
		weft_worker_disarm(wompi.worker);
}

const struct weft__progress_ops wompi_progress_ops = {take_worker, poll_in_background, arm, disarm};
