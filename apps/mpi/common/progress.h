/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Who polls a rank's workers: the application in its calls, or the progress thread while the application computes or sleeps.
 * Everything that the workers' callbacks touch is used between wmpi_enter and wmpi_leave.
 */
#ifndef WMPI_PROGRESS_H
#define WMPI_PROGRESS_H

#include <pthread.h>
#include <stdatomic.h>
#include <weft/worker.h>

#define WMPI_SPIN_NS 50000 /* before a thread sleeps */

struct wmpi_progress;

/* Each is called by the thread that has entered. */
struct wmpi_progress_ops {
	void (*take)(struct wmpi_progress *progress); /* weft_worker_take for each worker */
	bool (*poll)(struct wmpi_progress *progress); /* by the progress thread; returns whether it did anything */
	/* Lowers *next_ns to when the workers need a poll. False: there is work already */
	bool (*arm)(struct wmpi_progress *progress, uint64_t now_ns, uint64_t *next_ns);
	void (*disarm)(struct wmpi_progress *progress);
};

struct wmpi_progress {
	bool serialized;            /* the application's calls need no lock */
	_Atomic bool in_call;       /* of a serialized application */
	_Atomic bool background;    /* the progress thread has the workers; written under the lock */
	_Atomic bool wanted;        /* it is to take over at once */
	_Atomic bool holds_sends;   /* which the next poll flushes, at the latest when hold_fd expires */
	bool armed, was_busy, stop; /* under the lock */
	bool is_paused;             /* set by ops->poll: the progress thread leaves the workers alone for a period */
	uint64_t owner;             /* the thread that has the workers */
	_Atomic uint64_t polls;     /* by the application */
	_Atomic unsigned int contenders; /* application threads that wait for the lock */
	uint64_t held_ns;                /* when hold_fd was set */
	uint64_t burst_ns;               /* when the first of the held sends was made */
	int period_ms, wake_fd, hold_fd;
	int epoll_fd; /* the user adds the workers' descriptors */
	const struct wmpi_progress_ops *ops;
	pthread_mutex_t lock;
	pthread_t thread;
};

/* Unlike a pthread_t, it is never reused. The default TLS model would cost a call in every poll. */
extern _Thread_local uint64_t wmpi_thread_number __attribute__((tls_model("initial-exec")));

/* progress is zeroed. The thread takes over after period_ms without a poll. 0 or weft's error. */
int wmpi_progress_start(struct wmpi_progress *progress, const struct wmpi_progress_ops *ops, bool is_serialized,
			int period_ms);
void wmpi_progress_stop(struct wmpi_progress *progress);
/* Asks the progress thread to take over without waiting for its period. Thread: any. */
void wmpi_hand_over(struct wmpi_progress *progress);
/* Call it for a send that waits for more, so that it goes out even without further calls. True: flush it now instead. */
bool wmpi_flush_soon(struct wmpi_progress *progress, uint64_t now_ns, bool may_flush);

/* As wmpi_enter, for an application that may have stopped serializing its calls. */
void wmpi_enter_concurrently(struct wmpi_progress *progress);
/* The slow parts of wmpi_enter. */
void wmpi_enter_locked(struct wmpi_progress *progress);
void wmpi_change_owner(struct wmpi_progress *progress);

static inline void wmpi_enter(struct wmpi_progress *progress)
{
	if (progress->serialized) {
		atomic_store_explicit(&progress->in_call, true, memory_order_relaxed);
		atomic_signal_fence(memory_order_seq_cst); /* pairs with the membarrier in take_over */
		if (WEFT_LIKELY(!atomic_load_explicit(&progress->background, memory_order_relaxed))) {
			if (WEFT_UNLIKELY(progress->owner != wmpi_thread_number))
				wmpi_change_owner(progress);
			return;
		}
	}
	wmpi_enter_locked(progress);
}

static inline void wmpi_leave(struct wmpi_progress *progress)
{
	if (progress->serialized)
		atomic_store_explicit(&progress->in_call, false, memory_order_release); /* pairs with take_over */
	else
		pthread_mutex_unlock(&progress->lock);
}

static inline uint64_t wmpi_polls(const struct wmpi_progress *progress)
{
	return atomic_load_explicit(&progress->polls, memory_order_relaxed);
}

/* Call it before the application polls all workers. */
static inline void wmpi_count_poll(struct wmpi_progress *progress)
{
	atomic_store_explicit(&progress->polls, wmpi_polls(progress) + 1, memory_order_relaxed);
	atomic_store_explicit(&progress->holds_sends, false, memory_order_relaxed);
}

#endif
