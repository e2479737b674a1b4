/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Services: trees of processes that the cluster keeps running (docs/operate/supervision.md). In libweft-coordination.so.
 *
 * The rules and errors of weft/control.h hold for each call with a deadline. A change returns once it is committed, and the hosts'
 * supervisors carry it out afterwards. It fails with -WEFT_EACCES unless the caller is root or weftd's user, or an access rule
 * grants write on the namespace WEFT_SERVICE_NAMESPACE. Arguments are borrowed for the call.
 */
#ifndef WEFT_SERVICE_H
#define WEFT_SERVICE_H

#include <weft/config_yaml.h>

WEFT_BEGIN_DECLS

#define WEFT_SERVICE_NAMESPACE "weft.services"
#define WEFT_SERVICE_FILE_MAX 65536 /* bytes of a service file */
#define WEFT_SERVICE_COUNT_MAX 1024 /* instances of one process */
/* The type of the events (weft/events.h) that hold output. Their correlation is the service, and their data "PROCESS.INSTANCE", a
 * newline and the output */
#define WEFT_SERVICE_OUTPUT_EVENT "service.output"

/* Checks a service file. Needs no cluster. Errors: -WEFT_EINVAL (the message names the file, line and key),
 * -WEFT_EMSGSIZE, -WEFT_ENOMEM. Thread: any. */
WEFT_API int weft_service_validate(const struct weft_yaml *file);
/*
 * Creates or updates the service that a file describes. Processes whose definition has changed restart, counts return
 * to the file's, and a failed service starts again. Errors: those of weft_service_validate, after which nothing has
 * changed. Thread: owner.
 */
WEFT_API int weft_service_apply(struct weft_control *control, const struct weft_yaml *file, uint64_t deadline_ns);
/* Sets the number of instances. Errors: -WEFT_ENOENT, -WEFT_EINVAL (too many, or a group or per-host process).
 * Thread: owner. */
WEFT_API int weft_service_scale(struct weft_control *control, const char *service, const char *process,
				unsigned int count, uint64_t deadline_ns);
/* Restarts a process or group, or all if child is NULL or the service has failed. Errors: -WEFT_ENOENT.
 * Thread: owner. */
WEFT_API int weft_service_restart(struct weft_control *control, const char *service, const char *child,
				  uint64_t deadline_ns);
/* Deletes a service, which stops its processes. Errors: -WEFT_ENOENT. Thread: owner. */
WEFT_API int weft_service_remove(struct weft_control *control, const char *service, uint64_t deadline_ns);

/* Only the library creates this struct, so fields may be added at its end. */
struct weft_service_instance {
	const char *service, *process;
	const char *instance; /* its number from 0, or "@HOST" for a per-host process; "" if the process has none */
	const char *host;     /* "" if it is not placed */
	/* "unplaced", "waiting", "backoff", "starting", "running", "stopping", "lost", "failed" or "none" */
	const char *state;
	uint32_t pid; /* 0 if there is no process */
	uint64_t restarts;
};

/* Borrows instance. */
typedef void weft_service_instance_fn(const struct weft_service_instance *instance, void *user);

/* Calls `each` for the instances of a service, or of all for NULL, in start order and at one revision.
 * Errors: -WEFT_ENOENT. Thread: owner. */
WEFT_API int weft_service_list(struct weft_control *control, const char *service, uint64_t deadline_ns,
			       weft_service_instance_fn *each, void *user);

/*
 * Runs this host's supervisor with the given settings file, until stop_fd is readable; then stops its processes and
 * returns 0. Give it a process of its own: if it stalls until its lease is about to expire, the kernel kills that
 * process, and with it the supervised ones. SIGCHLD must not be ignored. Errors: -WEFT_EINVAL (the settings),
 * -WEFT_EPERM (it cannot switch to their user), -WEFT_EACCES, -WEFT_EUNREACHABLE (the cluster was founded again),
 * -WEFT_ENOMEM. Thread: owner.
 */
WEFT_API int weft_supervisor_run(struct weft_control *control, const struct weft_yaml *settings, int stop_fd);

WEFT_END_DECLS

#endif
