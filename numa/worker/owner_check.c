/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The error for a call on a worker from the wrong thread.
 */
#include "worker/worker_private.h"

#include <errno.h>
#include <signal.h>
#include <unistd.h>
#include <weft/errors.h>

#define EXIT_WAIT_MS 100

/* The kernel lets pthread_join return a moment before it drops the thread's id. */
static bool has_exited(pid_t tid)
{
	for (unsigned int ms = 0; ms < EXIT_WAIT_MS; ms++) {
		if (tgkill(getpid(), tid, 0) < 0)
			return errno == ESRCH;
		usleep(1000);
	}
	return false;
}

int weft_worker_check_owner(struct weft_worker *worker, const char *what)
{
	pid_t tid;

	if (weft_worker_is_owner(worker))
		return 0;
	if (weft_worker_forked(worker))
		return weft_set_error(WEFT_EINVAL, "%s: the worker belongs to the parent process", what);
	tid = atomic_load_explicit(&worker->owner_tid, memory_order_relaxed);
	if (has_exited(tid)) {
		weft_worker_take(worker);
		return 0;
	}
	return weft_set_error(WEFT_EINVAL,
			      "%s from the wrong thread: worker \"%s\" belongs to thread %d, not to thread %d. Call it "
			      "in a handler or through weft_worker_post, use a worker of your own (worker_count 0, or "
			      "weft_attach), or hand the worker over with weft_worker_take",
			      what, worker->name, tid, gettid());
}
