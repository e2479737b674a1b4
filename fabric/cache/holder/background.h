/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A background thread of the holder. Jobs take turns in short steps, so that a large blob does not hold up a small one.
 */
#ifndef CACHE_HOLDER_BACKGROUND_H
#define CACHE_HOLDER_BACKGROUND_H

#include <pthread.h>
#include <weft/errors.h>
#include <weft/worker.h>

#define CACHE_PENDING 1 /* a result beside 0 and errors: not finished yet */

struct cache_job {
	int (*step)(struct cache_job *job);              /* on the thread; called until it is not CACHE_PENDING */
	void (*done)(struct cache_job *job, int status); /* on the worker, always, with the step's error message */
	struct weft_list link;
	bool cancelled;
	int status;
	char *error;
};

struct cache_background {
	struct weft_worker *worker;
	struct weft_work_item item;
	pthread_t thread;
	bool started;
	pthread_mutex_t lock; /* for what follows, and for the jobs' link and cancelled */
	pthread_cond_t wake;
	struct weft_list pending, finished;
	bool stopping;
};

void weft__background_init(struct cache_background *background, struct weft_worker *worker);
/* Cancels the jobs and calls their done, also for those that are submitted meanwhile. */
void weft__background_fini(struct cache_background *background);
void weft__background_submit(struct cache_background *background, struct cache_job *job);
/* Skips the remaining steps. done still follows. */
void weft__background_cancel(struct cache_background *background, struct cache_job *job);

/* Carry an error message across threads or turns. The first returns status; the second also frees the message. */
int weft__cache_error_save(int status, char **message);
int weft__cache_error_restore(int status, char **message);

#endif
