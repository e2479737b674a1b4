/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Who polls the workers of a library: the application in its calls, or the progress thread while the application computes or sleeps.
 * Everything that the workers' callbacks touch is used between weft__progress_enter and weft__progress_leave.
 */
#ifndef WEFT_INTERNAL_PROGRESS_H
#define WEFT_INTERNAL_PROGRESS_H

#include <pthread.h>
#include <stdatomic.h>
#include <weft/worker.h>

#define WEFT__PROGRESS_SPIN_NS 50000 /* before a thread sleeps */

struct weft__progress;

/* Each is called by the thread that has entered. */
struct weft__progress_ops {
	void (*take)(struct weft__progress *progress); /* weft_worker_take for each worker */
	bool (*poll)(struct weft__progress *progress); /* by the progress thread; returns whether it did anything */
	/* Lowers *next_ns to when the workers need a poll. False: there is work already */
	bool (*arm)(struct weft__progress *progress, uint64_t now_ns, uint64_t *next_ns);
	void (*disarm)(struct weft__progress *progress);
};

struct weft__progress {
	bool serialized;            /* the application's calls need no lock */
	_Atomic bool in_call;       /* of a serialized application */
	_Atomic bool background;    /* the progress thread has the workers; written under the lock */
	_Atomic bool wanted;        /* it is to take over at once */
	_Atomic bool holds_sends;   /* which the next poll flushes, at the latest when hold_fd expires */
	bool armed, was_busy, stop; /* under the lock */
	bool is_paused;             /* set by ops->poll: the progress thread leaves the workers alone for a period */
	uint64_t owner;             /* the thread that has the workers */
	_Atomic uint64_t polls;     /* by the application */
	_Atomic unsigned int contenders;    /* application threads that wait for the lock */
	_Atomic unsigned int short_periods; /* that are left of weft__progress_watch */
	uint64_t held_ns;                   /* when hold_fd was set */
	uint64_t burst_ns;                  /* when the first of the held sends was made */
	int period_ms, wake_fd, hold_fd;
	int epoll_fd; /* the user adds the workers' descriptors */
	const struct weft__progress_ops *ops;
	struct weft_worker *worker; /* of weft__progress_start_worker */
	pthread_mutex_t lock;
	pthread_t thread;
};

/* Unlike a pthread_t, it is never reused. The default TLS model costs a call in every poll, but needs no static TLS in dlopen. */
#ifdef WEFT_PROGRESS_STATIC_TLS
__attribute__((tls_model("initial-exec")))
#endif
extern _Thread_local uint64_t weft__progress_thread_number;

/* progress is zeroed. The thread takes over after period_ms without a poll. 0 or weft's error. */
int weft__progress_start(struct weft__progress *progress, const struct weft__progress_ops *ops, bool is_serialized,
			 int period_ms);
/* The same for one worker. Its callbacks may enter again, and the application may set is_paused to use it outside its calls. */
int weft__progress_start_worker(struct weft__progress *progress, struct weft_worker *worker, int period_ms);
/* Outside enter and leave. The caller then owns the workers. */
void weft__progress_stop(struct weft__progress *progress);
/* Asks the progress thread to take over without waiting for its period. Thread: any. */
void weft__progress_hand_over(struct weft__progress *progress);
/* Call it when sent data needs more polls. For a while, the thread then takes over after a millisecond without one. Thread: any. */
void weft__progress_watch(struct weft__progress *progress);
/* Call it for a send that waits for more, so that it goes out even without further calls. True: flush it now instead. */
bool weft__progress_flush_soon(struct weft__progress *progress, uint64_t now_ns, bool may_flush);

/* As weft__progress_enter, for an application that may have stopped serializing its calls. */
void weft__progress_enter_concurrently(struct weft__progress *progress);
/* The slow parts of weft__progress_enter. */
void weft__progress_enter_locked(struct weft__progress *progress);
void weft__progress_change_owner(struct weft__progress *progress);

static inline void weft__progress_enter(struct weft__progress *progress)
{
	if (progress->serialized) {
		atomic_store_explicit(&progress->in_call, true, memory_order_relaxed);
		atomic_signal_fence(memory_order_seq_cst); /* pairs with the membarrier in take_over */
		if (WEFT_LIKELY(!atomic_load_explicit(&progress->background, memory_order_relaxed))) {
			if (WEFT_UNLIKELY(progress->owner != weft__progress_thread_number))
				weft__progress_change_owner(progress);
			return;
		}
	}
	weft__progress_enter_locked(progress);
}

static inline void weft__progress_leave(struct weft__progress *progress)
{
	if (progress->serialized)
		atomic_store_explicit(&progress->in_call, false, memory_order_release); /* pairs with take_over */
	else
		pthread_mutex_unlock(&progress->lock);
}

static inline uint64_t weft__progress_polls(const struct weft__progress *progress)
{
	return atomic_load_explicit(&progress->polls, memory_order_relaxed);
}

/* Call it before the application polls all workers. */
static inline void weft__progress_count_poll(struct weft__progress *progress)
{
	atomic_store_explicit(&progress->polls, weft__progress_polls(progress) + 1, memory_order_relaxed);
	atomic_store_explicit(&progress->holds_sends, false, memory_order_relaxed);
}

#endif
