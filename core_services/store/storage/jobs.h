/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A thread that waits for the disk in its owner's place: jobs run one after the other, and come back in that order.
 */
#ifndef WEFT_STORAGE_JOBS_H
#define WEFT_STORAGE_JOBS_H

#include <pthread.h>
#include <stdatomic.h>
#include <weft/list.h>

struct job {
	struct weft_list link;
	int (*run)(struct job *job);           /* on the thread */
	void (*done)(struct job *job, int rc); /* on the owner's, with run's sentence as its last error */
	int rc;
	char why[384];
};

struct jobs {
	pthread_t thread;
	pthread_mutex_t lock;
	pthread_cond_t wake;
	struct weft_list waiting, finished;
	atomic_bool any_finished;
	bool started, stopping;
	int event_fd;
};

/* event_fd is borrowed, and written whenever a job has run. */
int weft__jobs_start(struct jobs *jobs, const char *name, int event_fd);
/* Finishes all. Harmless on zeros. */
void weft__jobs_stop(struct jobs *jobs);
/* Keeps the job until its `done`, which adds no other. */
void weft__jobs_add(struct jobs *jobs, struct job *job, int (*run)(struct job *), void (*done)(struct job *, int));
/* Calls `done` of those that have run. */
void weft__jobs_reap(struct jobs *jobs);

#endif
