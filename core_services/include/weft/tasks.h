/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Work queues: tasks go to workers anywhere in the cluster, and run at least once (docs/guide/work.md). In
 * libweft-coordination.so.
 *
 * A durable task is kept in the cluster's store until a worker acknowledges it. A fast task is kept by its submitter,
 * and sent straight to a worker. One handle can submit and serve both kinds.
 *
 * A handle lives on the worker of its connection (weft/control.h), whose thread is its owner and must keep polling it.
 * A call with a deadline polls it while it waits, may end with -WEFT_ETIMEDOUT, and fails with -WEFT_EINVAL inside a
 * callback. Deadlines are on weft_clock_real.
 */
#ifndef WEFT_TASKS_H
#define WEFT_TASKS_H

#include <weft/control.h>

WEFT_BEGIN_DECLS

#define WEFT_TASK_DATA_MAX 32768
#define WEFT_TASK_TEXT_MAX 255 /* bytes of a task's capabilities, input or error */

struct weft_task_queue;

/* To submit one, zero it and set size. In a task that the library passes, no pointer is NULL. */
struct weft_task {
	size_t size;
	const void *data;
	size_t len_bytes;
	const char *capabilities; /* "a,b": its worker must have all of them; may be NULL */
	const char *input;        /* what it reads, such as a blob's id, for a worker's has_input; may be NULL */
	bool fast;                /* bypasses the store, and is lost if its submitter exits */
	unsigned int attempts;    /* set by weft: how many have begun, the running one included */
	uint64_t id;              /* set by weft: the same in each attempt */
	const char *error;        /* set by weft: why the last attempt failed, or "" */
};

/* Apart from the callback, these apply to the tasks that the handle submits. */
struct weft_task_queue_opts {
	size_t size;
	/* Back-pressure: the most unfinished submissions of this handle, and the most durable tasks that it lets the queue have.
	 * Default 1024, up to 65536 */
	unsigned int capacity;
	unsigned int attempts_max; /* then the task is a dead letter. Default 3, up to 65535 */
	uint64_t
		retry_delay_ns; /* before the second attempt; doubles up to 64 times as much. Default 1 s, up to 1 day */
	uint64_t locality_wait_ns; /* how long a task waits for a worker that has its input. Default 1 s, up to 1 day */
	uint64_t timeout_ns;       /* of each attempt at a fast task. Default 60 s; WEFT_NEVER: none */
	/*
	 * Ends a submission, once; may be NULL, and may submit. Status 0: a durable task is stored, or a fast one is acknowledged.
	 * Else the last error says why not: -WEFT_ECANCELED (a fast task has used up its attempts), or an error of
	 * weft_config_commit. After -WEFT_EEXPIRED the task may be stored all the same.
	 */
	void (*on_done)(uint64_t id, int status, void *user);
	void *user;
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_task_queue_opts_init(struct weft_task_queue_opts *opts, size_t size);
/*
 * Opens the queue `name`, 1 to 48 of [A-Za-z0-9._-], which need not be created first; opts may be NULL. Does not wait.
 * Copies its arguments. Keeps control, and must be closed before it. The caller owns the result. Errors: -WEFT_EEXIST
 * (the node has it open already), -WEFT_EINVAL, -WEFT_ENOMEM. Thread: owner.
 */
WEFT_API int weft_task_queue_open(struct weft_control *control, const char *name,
				  const struct weft_task_queue_opts *opts, struct weft_task_queue **out);
/* Closes the queue. Drops unfinished submissions. Tasks that are running here must not be touched again, and are
 * retried elsewhere. No callback runs afterwards. Sets *queue to NULL. Do not call it inside a callback.
 * Thread: owner. */
WEFT_API void weft_task_queue_close(struct weft_task_queue **queue);

/* ---- submitting ---- */

/*
 * Begins a submission, which on_done ends; id may be NULL. Copies its arguments. Waits while the queue is full, or is
 * still being read. With deadline_ns 0 it returns -WEFT_EAGAIN instead, and may be called inside a callback.
 * Errors: -WEFT_EINVAL, -WEFT_EMSGSIZE, -WEFT_EACCES, -WEFT_ENOMEM. Thread: owner.
 */
WEFT_API int weft_task_submit(struct weft_task_queue *queue, const struct weft_task *task, uint64_t deadline_ns,
			      uint64_t *id);
/* Waits until all submissions have ended. Returns the first error among them since the last flush. Thread: owner. */
WEFT_API int weft_task_queue_flush(struct weft_task_queue *queue, uint64_t deadline_ns);

/* ---- serving ---- */

struct weft_task_serve_opts {
	size_t size;
	unsigned int slots;       /* tasks that it runs at once. Default 1, up to 1024 */
	const char *capabilities; /* "a,b"; default none */
	/* If this process stops, dies or is cut off for so long, others take its durable tasks. Default 5 s; 100 ms to 1 day */
	uint64_t lease_ns;
	/*
	 * Starts an attempt, which weft_task_ack or weft_task_fail must end, now or later. The task is borrowed until then, but its
	 * data and strings only for the callback. It must not block: do long work on another thread, and post the result.
	 */
	void (*on_task)(const struct weft_task *task, void *user);
	bool (*has_input)(const char *input, void *user); /* whether this host has it; default: never */
	void *user;
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_task_serve_opts_init(struct weft_task_serve_opts *opts, size_t size);
/* Makes this process a worker of the queue, once for each handle, and waits until it is registered. Copies opts, and
 * keeps user. Errors: those of weft_registry_register and weft_config_lease_grant. Thread: owner. */
WEFT_API int weft_task_queue_serve(struct weft_task_queue *queue, const struct weft_task_serve_opts *opts,
				   uint64_t deadline_ns);
/*
 * Takes no more tasks, and waits until the running ones have ended and their results are recorded. With deadline_ns 0 it only
 * checks that, and may be called inside a callback. Thread: owner.
 */
WEFT_API int weft_task_queue_drain(struct weft_task_queue *queue, uint64_t deadline_ns);
/* Marks the task as done, which removes it from the queue. Takes the task that on_task was given. Thread: owner. */
WEFT_API void weft_task_ack(const struct weft_task *task);
/* Marks the attempt as failed, so that the task is retried or becomes a dead letter. Takes the task, and copies the
 * beginning of reason. Thread: owner. */
WEFT_API void weft_task_fail(const struct weft_task *task, const char *reason);

/* ---- managing stored tasks ---- */

enum weft_task_state {
	WEFT_TASK_WAITING,
	WEFT_TASK_RUNNING,
	WEFT_TASK_DEAD,
	WEFT_TASK_UNREADABLE, /* of a later version, or damaged: only its id and error are set, and workers skip it */
};

/* worker is the node that runs the task, or "". Borrows both. A result other than 0 ends the listing, and is returned. */
typedef int weft_task_list_fn(const struct weft_task *task, enum weft_task_state state, const char *worker, void *user);

/* Lists the dead letters and durable tasks, as of one revision. Errors: those of weft_config_list. Thread: owner. */
WEFT_API int weft_task_queue_list(struct weft_task_queue *queue, uint64_t deadline_ns, weft_task_list_fn *each,
				  void *user);
/* Makes a dead letter a durable task with no attempts. Errors: -WEFT_ENOENT, and the errors of weft_config_commit.
 * Thread: owner. */
WEFT_API int weft_task_requeue(struct weft_task_queue *queue, uint64_t id, uint64_t deadline_ns);
/* Deletes a durable task or a dead letter; a running attempt goes on. Errors: as above. Thread: owner. */
WEFT_API int weft_task_remove(struct weft_task_queue *queue, uint64_t id, uint64_t deadline_ns);

WEFT_END_DECLS

#endif
