/* SPDX-License-Identifier: Apache-2.0 */
#include "lock/hold.h"

#include "registry/job.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>

#define DOUBT_MIN_NS UINT64_C(200000000)
#define CHECKS_PER_DOUBT 8
#define RETRY_NS UINT64_C(10000000)

struct holder {
	struct hold_args *args;
	struct weft_worker *worker;
	struct weft_lock *lock;
	struct foreground_job job;
	bool is_confirmed; /* at least once, which arms the guard */
};

error_t hold_option(struct hold_args *args, int key, char *arg)
{
	switch (key) {
	case 'n':
		args->opts.no_wait = true;
		return 0;
	case 'e':
		args->opts.endpoint = arg;
		return 0;
	case 'd':
		args->opts.doubt_ns = parse_duration("--doubt", arg);
		if (args->opts.doubt_ns < DOUBT_MIN_NS)
			usage_error("--doubt: must be 200ms or more");
		return 0;
	case ARGP_KEY_NO_ARGS:
		usage_error("it needs a NAME");
	case ARGP_KEY_ARG:
		if (args->name)
			usage_error("it takes one NAME, and '%.40s' is a second; the command comes after --", arg);
		args->name = arg;
		return 0;
	default:
		return cluster_option(&args->cluster, key, arg);
	}
}

void hold_parse(struct hold_args *args, const struct argp *argp, int argc, char **argv)
{
	int own = 1;

	while (own < argc && strcmp(argv[own], "--") != 0)
		own++;
	if (own + 1 == argc)
		usage_error("there is no command after --");
	args->command = own < argc ? argv + own + 1 : NULL;
	weft_lock_opts_init(&args->opts, sizeof args->opts);
	parse_arguments(argp, own, argv, args);
}

static void on_signal(struct weft_fd_watch *watch, uint32_t events, void *user)
{
	(void)watch, (void)events;
	job_attend(user);
}

/* The guard kills the command when these stop, so that also works while this process is stopped. */
static void confirm(struct weft_timer *timer, void *user)
{
	struct holder *holder = user;
	uint64_t now_ns = weft__child_now_ns(); /* first, in case the process is paused after the check */

	if (weft_lock_check(holder->lock) == 0) {
		job_set_deadline(&holder->job, now_ns + holder->args->opts.doubt_ns);
		holder->is_confirmed = true;
	}
	weft_timer_set(holder->worker, timer,
		       weft_worker_now(holder->worker) +
			       (holder->is_confirmed ? holder->args->opts.doubt_ns / CHECKS_PER_DOUBT : RETRY_NS));
}

static int start(struct holder *holder)
{
	uint64_t token = weft_lock_token(holder->lock);
	char text[24];

	if (!token)
		return weft_set_error(WEFT_ECONFLICT, "%s was lost before the command started", holder->args->name);
	if (holder->args->cluster.json)
		print_json_line(json_pack("{ss sI}", "name", holder->args->name, "token", (json_int_t)token));
	fflush(stdout);
	snprintf(text, sizeof text, "%" PRIu64, token);
	if (setenv("WEFT_LOCK_NAME", holder->args->name, 1) < 0 || setenv("WEFT_LOCK_TOKEN", text, 1) < 0)
		return weft_set_error(WEFT_ENOMEM, "no memory for the command's environment");
	return job_start(&holder->job, holder->args->command);
}

static int supervise(struct holder *holder)
{
	struct weft_fd_watch signals = {.fd = holder->job.signal_fd,
					.events = EPOLLIN,
					.ready = on_signal,
					.user = &holder->job};
	int rc = weft_worker_add_fd(holder->worker, &signals);

	if (rc < 0)
		return rc;
	while (holder->job.child.pid && weft_lock_token(holder->lock))
		weft_worker_turn(holder->worker, WEFT_NEVER);
	weft_worker_remove_fd(holder->worker, &signals);
	if (holder->job.child.pid || holder->job.child.timed_out)
		return weft_set_error(
			WEFT_ECONFLICT,
			"%s was lost or could not be confirmed, so the command was killed: see `weft status`",
			holder->args->name);
	return 0;
}

static int acquire_and_run(struct holder *holder)
{
	struct hold_args *args = holder->args;
	struct cluster *cluster = &args->cluster;
	uint64_t deadline_ns = cluster->timeout_ns || args->opts.no_wait ? cluster_deadline(cluster) : WEFT_NEVER;
	struct weft_timer timer;
	int rc = (args->is_election ? weft_election_campaign : weft_lock_acquire)(cluster->control, args->name,
										  &args->opts, deadline_ns,
										  &holder->lock);

	if (rc < 0)
		return rc;
	holder->worker = weft_control_worker(cluster->control);
	weft_timer_init(&timer, confirm, holder);
	confirm(&timer, holder);
	while (!holder->is_confirmed && weft_lock_token(holder->lock))
		weft_worker_turn(holder->worker, WEFT_NEVER);
	rc = start(holder) ?: supervise(holder);
	weft_timer_cancel(holder->worker, &timer);
	return rc;
}

int hold_and_run(struct hold_args *args)
{
	struct holder holder = {.args = args};
	int status, rc = 0;

	start_log(args->is_election ? "weft elect" : "weft lock");
	status = cluster_connect(&args->cluster);
	if (status == 0) {
		cluster_monitor(&args->cluster);
		rc = weft_control_hold_session(args->cluster.control, &holder.job.held_fd) ?: acquire_and_run(&holder);
	}
	job_close(&holder.job);
	if (status != 0)
		return status;
	status = rc < 0 ? cluster_status(rc) : holder.job.status;
	/* So that the lock is free when this process has ended. Otherwise it goes with the session. */
	if (rc == 0 && weft_lock_release(&holder.lock, cluster_deadline(&args->cluster)) < 0)
		fprintf(stderr,
			"weft %s: %s could not be released, so it may stay held for the cluster's grace time: %s\n",
			args->is_election ? "elect" : "lock", args->name, weft_last_error());
	weft_lock_close(&holder.lock);
	cluster_disconnect(&args->cluster);
	return status;
}
