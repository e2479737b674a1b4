/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft registry register NAME -- COMMAND`.
 *
 * Who is cut off from the majority cannot be told that its session has ended. So a unique name is looked up again and again,
 * and the command is killed when that has not confirmed it for a while: before the others give the name away.
 */
#include "registry/job.h"
#include "registry/registry.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>

#define CONFIRMATIONS 8 /* within the time of doubt */

struct wrapper {
	struct registry_args *args;
	struct foreground_job job;
	struct weft_instance instance;
	char tags[512]; /* more than an instance holds, so the registry refuses what is truncated here */
	bool lost;
};

static void on_registration(enum weft_registration_event event, const struct weft_instance *instance, void *user)
{
	static const char *const names[] = {"changed", "lost", "regained"};
	struct wrapper *wrapper = user;

	if (event == WEFT_REGISTRATION_LOST && instance->unique)
		wrapper->lost = true;
	else
		fprintf(stderr, "weft registry register: %s %s: token %" PRIu64 ", %s\n", instance->name, names[event],
			instance->token,
			event == WEFT_REGISTRATION_LOST ? "its session has ended" : instance_state(instance));
}

static void on_signal(struct weft_fd_watch *watch, uint32_t events, void *user)
{
	(void)watch, (void)events;
	job_attend(user);
}

/* If the name is still ours, the command may run for another doubt time. */
static bool extend(struct wrapper *wrapper)
{
	struct weft_filter any = {.tolerated = WEFT_ANY_CONDITION};
	uint64_t now_ns = weft__child_now_ns(); /* first, in case the process is paused after the lookup */
	struct weft_instance owner;

	if (weft_registry_lookup(wrapper->args->cluster.control, wrapper->instance.name, &any, &owner) < 0 ||
	    owner.token != wrapper->instance.token)
		return false;
	job_set_deadline(&wrapper->job, now_ns + wrapper->args->doubt_ns);
	return true;
}

static void confirm(struct weft_timer *timer, void *user)
{
	struct wrapper *wrapper = user;
	struct weft_worker *worker = weft_control_worker(wrapper->args->cluster.control);

	extend(wrapper);
	weft_timer_set(worker, timer, weft_worker_now(worker) + wrapper->args->doubt_ns / CONFIRMATIONS);
}

/* The answer to the registration may have been under way for long. */
static int confirm_first(struct wrapper *wrapper)
{
	struct cluster *cluster = &wrapper->args->cluster;
	uint64_t deadline_ns = cluster_deadline(cluster);

	while (!extend(wrapper)) {
		int rc = weft_control_sync(cluster->control, deadline_ns);

		if (rc < 0)
			return rc;
		if (wrapper->lost || weft_clock_now(weft_clock_real()) > deadline_ns)
			return weft_set_error(WEFT_ECONFLICT, "%s is lost before the command has started",
					      wrapper->instance.name);
	}
	return 0;
}

static int supervise(struct wrapper *wrapper)
{
	struct weft_worker *worker = weft_control_worker(wrapper->args->cluster.control);
	struct weft_fd_watch signals = {.fd = wrapper->job.signal_fd,
					.events = EPOLLIN,
					.ready = on_signal,
					.user = &wrapper->job};
	struct weft_timer timer;
	int rc = weft_worker_add_fd(worker, &signals);

	if (rc < 0)
		return rc;
	weft_timer_init(&timer, confirm, wrapper);
	if (wrapper->instance.unique)
		confirm(&timer, wrapper);
	while (wrapper->job.child.pid && !wrapper->lost && !wrapper->args->other_cluster)
		weft_worker_turn(worker, WEFT_NEVER);
	weft_timer_cancel(worker, &timer);
	weft_worker_remove_fd(worker, &signals);
	if (wrapper->job.child.timed_out)
		return weft_set_error(WEFT_ESTALE,
				      "%s could not be confirmed in time, so the command was killed: see `weft status`",
				      wrapper->instance.name);
	if (wrapper->job.child.pid)
		return weft_set_error(WEFT_ECONFLICT, "%s is lost, since %s, so the command was killed",
				      wrapper->instance.name,
				      wrapper->args->other_cluster ? "the cluster was founded anew"
								   : "its session has ended");
	return 0;
}

/* A command with a node and no networks of its own uses the shared one, as a program that registers itself does. */
static bool uses_shared_network(const struct registry_args *args)
{
	const char *listen = getenv("WEFT_LISTEN");

	return *args->registration.peer && !args->registration.addresses &&
	       (!listen || !*listen || strcmp(listen, "member:") == 0);
}

static bool has_security_settings(void)
{
	return getenv("WEFT_SECURITY") || getenv("WEFT_KEY_FILE") || getenv("WEFT_TLS_DIR");
}

static int export_network(const struct wrapper *wrapper)
{
	const char *name = weft_control_shared_network(wrapper->args->cluster.control);

	if (!name || !*wrapper->instance.addresses)
		return 0;
	return setenv("WEFT_MEMBER", name, 1) || setenv("WEFT_LISTEN", "member:", 1) ||
	       (!has_security_settings() && setenv("WEFT_SECURITY", "none", 0));
}

/* Every leader allows for the default doubt time. A longer one has to be declared. */
static void declare_doubt_time(struct wrapper *wrapper)
{
	struct weft_register_opts *opts = &wrapper->args->registration;
	const char *given = opts->tags ?: "";

	if (!opts->unique || wrapper->args->doubt_ns <= DOUBT_DEFAULT_NS)
		return;
	snprintf(wrapper->tags, sizeof wrapper->tags, "%s%s" WEFT_DOUBT_TAG "%" PRIu64, given, *given ? "," : "",
		 wrapper->args->doubt_ns / 1000000);
	opts->tags = wrapper->tags;
}

static int register_and_run(struct wrapper *wrapper)
{
	struct registry_args *args = wrapper->args;
	bool is_patient = args->registration.standby && !args->cluster.timeout_ns;
	bool is_shared = uses_shared_network(args);
	char token[24];
	int rc;

	if (is_shared && weft_control_shared_network_is_secure(args->cluster.control) && !has_security_settings())
		return weft_set_error(WEFT_EACCES, "the shared network is encrypted, and weftd cannot give the command "
						   "credentials: set WEFT_KEY_FILE or WEFT_TLS_DIR");
	if (args->registration.standby || !args->registration.unique)
		cluster_monitor(&args->cluster);
	args->registration.on_event = on_registration;
	args->registration.user = wrapper;
	declare_doubt_time(wrapper);
	if (is_shared)
		args->registration.addresses = "member:";
	rc = weft_registry_register(args->cluster.control, args->name, &args->registration,
				    is_patient ? WEFT_NEVER : cluster_deadline(&args->cluster), &wrapper->instance);
	if (rc == 0 && wrapper->instance.unique)
		rc = confirm_first(wrapper);
	if (rc < 0)
		return rc;
	if (args->cluster.json)
		print_instance(&wrapper->instance, true);
	fflush(stdout);
	snprintf(token, sizeof token, "%" PRIu64, wrapper->instance.token);
	if (setenv("WEFT_REGISTRY_NAME", wrapper->instance.name, 1) < 0 ||
	    setenv("WEFT_REGISTRY_TOKEN", token, 1) < 0 || (is_shared && export_network(wrapper)))
		return weft_set_error(WEFT_ENOMEM, "no memory for the command's environment");
	rc = job_start(&wrapper->job, args->command);
	return rc < 0 ? rc : supervise(wrapper);
}

int registry_register(struct registry_args *args)
{
	struct wrapper wrapper = {.args = args};
	int status, rc = 0;

	status = cluster_connect(&args->cluster);
	if (status == 0)
		rc = weft_control_hold_session(args->cluster.control, &wrapper.job.held_fd)
			     ?: register_and_run(&wrapper);
	job_close(&wrapper.job);
	if (status != 0)
		return status;
	status = rc < 0 ? cluster_status(rc) : wrapper.job.status;
	/* So that the name is free when we have ended. If that fails, it goes with the session. */
	if (rc == 0)
		weft_registry_unregister(args->cluster.control, args->name, cluster_deadline(&args->cluster));
	cluster_disconnect(&args->cluster);
	return status;
}
