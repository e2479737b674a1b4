/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The mailbox: how other threads reach a worker.
 *
 * A poster publishes, then looks whether the worker sleeps; the worker says that it sleeps, then looks whether
 * something was published. Between its two steps the worker runs membarrier, which stands in for the fence that the
 * poster would need between its own; so a post to a worker that is awake is a ring push and one load.
 *
 * One poster wakes for all that come until the worker is up, and says so only after it has: whoever is stopped between
 * the two makes others wake once more, but none of them waits for it. What it says counts for the sleep it has seen,
 * so that, however late, it does not hide the next one. (Stopped inside its push, a poster does hold up those that
 * pushed after it: the ring is in order. It wakes for all of them when it goes on.)
 */
#include "ring/mpsc_private.h"
#include "worker/worker_private.h"

#include <weft/errors.h>
#include <weft_internal/idle.h>

#include <errno.h>
#include <unistd.h>

_Static_assert(sizeof(struct weft_message) == 64, "a message is one line");

/* Makes the descriptor readable anew. The counter is never read: each write is an edge. Async-signal-safe. */
void weft__worker_kick(struct weft_worker *worker)
{
	static const uint64_t one = 1;
	int saved = errno;
	/* It can only fail when the counter is full, after 2^64 wakes. */
	ssize_t written = write(worker->event_fd, &one, sizeof one);

	(void)written;
	errno = saved;
}

static uint32_t look_at_sleeper(struct weft_worker *worker)
{
	/* pairs with the membarrier in weft_worker_arm; the processor's half of the fence is there */
	atomic_signal_fence(memory_order_seq_cst);
	if (worker->membarrier && !weft__worker_is_fenced(worker))
		return atomic_load_explicit(&worker->sleeping, memory_order_relaxed);
	/* pairs with the exchange in weft_worker_arm: one of the two comes first */
	return atomic_fetch_or_explicit(&worker->sleeping, 0, memory_order_seq_cst);
}

/*
 * The mailbox is full: that of a frugal worker, to which only its owner posts messages, may be exchanged for one of twice the
 * size. The lock excludes the threads that post work items.
 */
static __attribute__((noinline, cold)) bool push_into_larger(struct weft_worker *worker,
							     const struct weft_message *message)
{
	size_t slot_count = worker->mailbox->mask + 1;
	struct weft_message older;
	struct weft_mpsc *larger;

	if (slot_count >= worker->mailbox_slots || weft_mpsc_open(2 * slot_count, sizeof older, &larger) < 0)
		return false;
	pthread_mutex_lock(&worker->work.lock);
	worker->work.mailbox_base += worker->mailbox->head;
	while (weft_mpsc_pop(worker->mailbox, &older))
		(void)weft_mpsc_push(larger, &older);
	weft_mpsc_close(&worker->mailbox);
	worker->mailbox = larger;
	(void)weft_mpsc_push(larger, message);
	pthread_mutex_unlock(&worker->work.lock);
	return true;
}

bool weft__mailbox_post(struct weft_worker *worker, const struct weft_message *message)
{
	uint32_t seen;

	if (!weft_mpsc_push(worker->mailbox, message) && !push_into_larger(worker, message))
		return false;
	seen = look_at_sleeper(worker);
	if (WEFT_UNLIKELY((seen & WEFT__ASLEEP) != 0)) {
		weft__worker_kick(worker);
		/* Nothing depends on it: whoever sees it only spares himself a system call that has been made. */
		atomic_compare_exchange_strong_explicit(&worker->sleeping, &seen, seen + 1, memory_order_relaxed,
							memory_order_relaxed);
	}
	return true;
}

int weft_worker_post(struct weft_worker *worker, const struct weft_message *message)
{
	if (!weft__mailbox_post(worker, message))
		return weft_set_error_static(WEFT_EAGAIN, "the worker's mailbox is full: try again later");
	return 0;
}

/*
 * Only what is there already: work that is cut into messages, each of which posts the next, lets the pollers in between. But not
 * on a core that others wait for: they have it when the work is done, which each further turn puts off.
 */
unsigned int weft__mailbox_drain(struct weft_worker *worker)
{
	size_t most = weft__idle_shares_core(worker) ? SIZE_MAX : weft__mpsc_count(worker->mailbox);
	struct weft_message message;
	unsigned int count = 0, items = 0;

	while (count < most && count < WEFT__MAILBOX_BURST && items < WEFT__MAILBOX_BURST &&
	       weft__mpsc_has(worker->mailbox)) {
		/* Seeing a message makes the work items posted before it visible. */
		if (weft__work_queue_has(&worker->work) && weft__work_queue_run_due(worker)) {
			items++;
			continue;
		}
		(void)weft_mpsc_pop(worker->mailbox, &message);
		count++;
		message.run(worker, &message);
	}
	if (!weft__mpsc_has(worker->mailbox))
		weft__work_queue_rearm(worker);
	weft__count(&worker->counters.messages, count);
	return count + items;
}
