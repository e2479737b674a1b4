/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The supervisor's main loop. It renews the lease and loads the model with blocking calls; all else happens in callbacks.
 *
 * Times count from when a renewal was sent, which is before the cluster starts to count. At 80% of the grace time the supervisor
 * kills its processes. If it has stalled, a kernel timer kills it at 90%, and they die with it (launcher/child.h).
 */
#include "supervisor/supervisor.h"

#include <errno.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/param.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/registry.h>

#define RETRY_NS (20 * MS_NS)
#define CALL_TIMEOUT_NS (2 * SECOND_NS)
#define OFFER_FIELDS 4
#define ZONE_NAME WEFT_SERVICE_NAMESPACE "/supervisor"

static const char *const metric_names[SUPERVISOR_METRIC_COUNT] = {
	"weft_supervisor_processes",      "weft_supervisor_starts_total",
	"weft_supervisor_failures_total", "weft_supervisor_probe_failures_total",
	"weft_supervisor_fences_total",   "weft_supervisor_dropped_output_bytes_total",
};

/* CLOCK_BOOTTIME also counts while the host is suspended. */
static uint64_t clock_ns(clockid_t clock)
{
	struct timespec now;

	clock_gettime(clock, &now);
	return (uint64_t)now.tv_sec * SECOND_NS + (uint64_t)now.tv_nsec;
}

static uint64_t after(const struct supervisor *supervisor, uint64_t span_ns)
{
	return weft_worker_renew_now(supervisor->worker) + span_ns;
}

/* Ends the supervisor if trying again cannot help. */
static int check(struct supervisor *supervisor, int rc)
{
	if ((rc == -WEFT_EACCES || rc == -WEFT_EUNREACHABLE || rc == -WEFT_EINVAL || rc == -WEFT_ENOMEM) &&
	    !supervisor->error) {
		supervisor->error = rc;
		supervisor->is_stopping = true;
		snprintf(supervisor->error_text, sizeof supervisor->error_text, "%s", weft_last_error());
	}
	return rc;
}

void weft__supervisor_report(struct supervisor *supervisor, const char *type, const char *service, const char *format,
			     ...)
{
	char text[512];
	va_list args;

	va_start(args, format);
	vsnprintf(text, sizeof text, format, args);
	va_end(args);
	weft_log(WEFT_LOG_INFO, "supervisor", "%s %s%s%s", type, service ?: "", service ? ": " : "", text);
	weft__event_queue_emit(&supervisor->events, type, service, text, strlen(text));
}

/* ---- the lease ---- */

void weft__supervisor_set_watchdog(struct supervisor *supervisor)
{
	bool is_needed = supervisor->leased && supervisor->planner.token; /* fenced processes already have SIGKILL */
	uint64_t at_ns = is_needed ? supervisor->renewed_ns + supervisor->planner.grace_ns / 10 * 9 : 0;
	struct itimerspec when = {.it_value = {(time_t)(at_ns / SECOND_NS), (long)(at_ns % SECOND_NS)}};

	timer_settime(supervisor->watchdog, TIMER_ABSTIME, &when, NULL);
}

static uint64_t lease_left_ns(const struct supervisor *supervisor)
{
	uint64_t end_ns = supervisor->renewed_ns + supervisor->planner.grace_ns / 10 * 8,
		 now_ns = clock_ns(CLOCK_BOOTTIME);

	return end_ns > now_ns ? end_ns - now_ns : 0;
}

static void fence(struct weft_timer *timer, void *user)
{
	struct supervisor *supervisor = user;

	weft_timer_cancel(supervisor->worker, timer);
	if (!supervisor->planner.token)
		return;
	weft__plan_fence(&supervisor->planner);
	weft__supervisor_set_watchdog(supervisor);
	weft_metric_add(supervisor->metrics[METRIC_FENCES], 1);
	weft__supervisor_report(supervisor, "supervisor.fenced", NULL, "the lease was not renewed: killed %u processes",
				supervisor->leased);
}

/* Replaces the host's record of that revision. stopped is a token whose processes have all ended, or 0. */
static int write_record(struct supervisor *supervisor, uint64_t revision, uint64_t stopped,
			struct weft_config_result *out)
{
	struct weft_config_compare same = {WEFT_CONFIG_IF_REVISION, supervisor->path, .revision = revision};
	struct weft_config_op set = {WEFT_CONFIG_SET, supervisor->path, .lease = supervisor->lease};
	struct weft_config_txn txn = {WEFT_SERVICE_NAMESPACE, &same, 1, &set, 1, 0};
	struct weft_field fields[1 + OFFER_FIELDS] = {{"stopped", weft_value_integer((int64_t)stopped)}};
	size_t count = weft_value_count(supervisor->offer);
	struct weft_value *record, *offer = supervisor->offer;
	int rc;

	for (size_t i = 0; i < count; i++)
		fields[1 + i] = (struct weft_field){weft_value_key(offer, i), weft_value_at(offer, i)};
	rc = weft_value_map(fields, 1 + count, &record);
	if (rc < 0)
		return rc;
	set.value = *record;
	rc = weft_config_commit(supervisor->control, &txn, after(supervisor, CALL_TIMEOUT_NS), out);
	weft_value_free(&record);
	return rc;
}

/* A conflict means that an earlier supervisor of this host still has its lease. */
static int join(struct supervisor *supervisor)
{
	struct weft_config_result result = {0};
	int rc = write_record(supervisor, 0, supervisor->leased ? 0 : supervisor->former_token, &result);

	if (rc == 0)
		supervisor->token = result.revision;
	else if (rc != -WEFT_ECONFLICT) /* the record may exist under this lease, so let that expire */
		supervisor->lease = 0;
	return rc;
}

/* Its lease was revoked or its record deleted, so other hosts take over after the grace time at the latest. */
static bool is_evicted(const struct supervisor *supervisor)
{
	const struct model_host *self = weft__model_host(&supervisor->planner.model, supervisor->planner.host);

	return supervisor->token && supervisor->seen_revision >= supervisor->token &&
	       (!self || self->token != supervisor->token);
}

/* A lease outlives a deleted record, and the watch may lag. So a renewal counts only if the record was there after it. */
static int check_record(struct supervisor *supervisor)
{
	struct weft_config_entry *entry = NULL;
	int rc = weft_config_fetch(supervisor->control, WEFT_SERVICE_NAMESPACE, supervisor->path, WEFT_CONFIG_STALE,
				   after(supervisor, CALL_TIMEOUT_NS), &entry);

	if (rc == -WEFT_ENOENT || (rc == 0 && entry->revision != supervisor->token))
		rc = -WEFT_EEXPIRED;
	free(entry);
	return rc;
}

static int renew(struct supervisor *supervisor)
{
	uint64_t sent_ns = clock_ns(CLOCK_BOOTTIME), deadline_ns = after(supervisor, supervisor->planner.grace_ns / 2);
	struct weft_control *control = supervisor->control;
	int rc;

	if (is_evicted(supervisor))
		rc = -WEFT_EEXPIRED;
	else if (!supervisor->lease)
		rc = weft_config_lease_grant(control, supervisor->planner.grace_ns, deadline_ns, &supervisor->lease);
	else if ((rc = weft_config_lease_renew(control, supervisor->lease, deadline_ns)) == -WEFT_EEXPIRED)
		rc = weft_config_lease_renew(control, supervisor->lease,
					     deadline_ns); /* it may have been the session */
	if (rc == 0 && supervisor->token)
		rc = check_record(supervisor);
	if (rc == -WEFT_EEXPIRED) {
		fence(&supervisor->fence, supervisor);
		supervisor->former_token = supervisor->token ?: supervisor->former_token;
		supervisor->lease = supervisor->token = 0;
	}
	if (rc == 0 && !supervisor->token)
		rc = join(supervisor);
	if (rc < 0)
		return rc;
	supervisor->renewed_ns = sent_ns;
	weft__supervisor_set_watchdog(supervisor);
	weft_timer_set(supervisor->worker, &supervisor->fence, after(supervisor, lease_left_ns(supervisor)));
	if (!supervisor->planner.token) {
		supervisor->planner.token = supervisor->token;
		weft__supervisor_report(supervisor, "supervisor.ready", NULL, "host %s user %s",
					supervisor->planner.host, supervisor->account.name);
		weft__supervisor_wake(supervisor);
	}
	return 0;
}

/* ---- the model and the planner ---- */

void weft__supervisor_wake(struct supervisor *supervisor)
{
	weft_timer_set(supervisor->worker, &supervisor->step, 0);
}

static void on_committed(int status, const struct weft_config_result *result, void *user)
{
	struct supervisor *supervisor = user;

	supervisor->is_committing = false;
	if (check(supervisor, status) == 0 && result->changes)
		supervisor->awaited_revision = result->revision;
	if (status == 0 && *supervisor->batch.failed_service)
		weft__supervisor_report(supervisor, "service.failed", supervisor->batch.failed_service,
					"reached its restart limit");
	if (status < 0 && status != -WEFT_ECONFLICT)
		weft_log(WEFT_LOG_DEBUG, "supervisor", "commit failed: %s", weft_last_error());
	weft_timer_set(supervisor->worker, &supervisor->step, status < 0 ? after(supervisor, RETRY_NS) : 0);
}

static void step(struct weft_timer *timer, void *user)
{
	struct supervisor *supervisor = user;
	struct planner *planner = &supervisor->planner;
	int rc;

	if (!lease_left_ns(supervisor) || (supervisor->watch && is_evicted(supervisor)))
		fence(&supervisor->fence, supervisor);
	if (supervisor->is_stopping || supervisor->is_committing || !supervisor->watch ||
	    supervisor->seen_revision < supervisor->awaited_revision)
		return;
	planner->now_ns = after(supervisor, 0);
	planner->wall_ns = clock_ns(CLOCK_REALTIME);
	weft__batch_clear(&supervisor->batch);
	rc = weft__plan_step(planner, &supervisor->batch);
	if (rc == 0 && supervisor->batch.txn.op_count) {
		rc = weft_config_commit_async(supervisor->control, &supervisor->batch.txn,
					      after(supervisor, CALL_TIMEOUT_NS), on_committed, supervisor);
		supervisor->is_committing = rc == 0;
	}
	if (check(supervisor, rc) < 0)
		weft_timer_set(supervisor->worker, timer, after(supervisor, RETRY_NS));
	else if (planner->wake_ns != WEFT_NEVER)
		weft_timer_set(supervisor->worker, timer, planner->wake_ns);
}

static int on_entry(const struct weft_config_entry *entry, void *user)
{
	struct supervisor *supervisor = user;
	int rc = weft__model_update(&supervisor->planner.model, entry, after(supervisor, 0));

	if (rc != -WEFT_EINVAL)
		return rc;
	weft_log(WEFT_LOG_WARN, "supervisor", "ignoring invalid record %s: %s", entry->path, weft_last_error());
	return 0;
}

static int note_stopped(const struct weft_config_change *change, void *model)
{
	weft__model_note_stopped(model, change);
	return 0;
}

static void on_change(int status, const struct weft_config_change *change, void *user)
{
	struct supervisor *supervisor = user;

	if (check(supervisor, status ?: on_entry(&change->entry, supervisor)) < 0) {
		weft_config_watch_close(&supervisor->watch);
		return;
	}
	note_stopped(change, &supervisor->planner.model);
	if (!change->more) {
		supervisor->seen_revision = change->entry.revision;
		weft__supervisor_wake(supervisor);
	}
}

/* Only the history tells how a host's record has gone. If that fails, its slots wait for the grace time. */
static void load_history(struct supervisor *supervisor)
{
	struct weft_config_range range = {WEFT_SERVICE_NAMESPACE, HOSTS_PREFIX, 0, WEFT_CONFIG_STALE};
	struct model *model = &supervisor->planner.model;
	bool is_needed = false;

	for (size_t i = 0; i < model->slots.count; i++)
		is_needed |= !weft__slot_host(model, model->slots.entries[i].item);
	if (is_needed)
		(void)weft_config_history(supervisor->control, &range,
					  after(supervisor, supervisor->planner.grace_ns / 5), note_stopped, model,
					  NULL);
}

static int load(struct supervisor *supervisor)
{
	struct weft_config_range range = {WEFT_SERVICE_NAMESPACE, MODEL_PREFIX, 0, WEFT_CONFIG_LINEARIZABLE};
	int rc;

	weft__model_clear(&supervisor->planner.model);
	supervisor->seen_revision = 0;
	rc = weft_config_list(supervisor->control, &range, after(supervisor, supervisor->planner.grace_ns / 2),
			      on_entry, supervisor, &supervisor->seen_revision);
	if (rc < 0) {
		supervisor->seen_revision = 0;
		return rc;
	}
	load_history(supervisor);
	weft__supervisor_wake(supervisor);
	return weft_config_watch(supervisor->control, range.ns, range.prefix, supervisor->seen_revision + 1, on_change,
				 supervisor, &supervisor->watch);
}

/* ---- starting and stopping ---- */

/* A registration tells the name and zone of the local member. */
static int describe_host(struct supervisor *supervisor)
{
	struct weft_field fields[OFFER_FIELDS] = {
		[3] = {"capabilities", weft_value_find(supervisor->settings, "capabilities")}};
	struct weft_register_opts opts;
	struct weft_instance self;
	struct weft_cpuset cores;
	char list[4096];
	uint64_t nodes = 0;
	int rc;

	weft_register_opts_init(&opts, sizeof opts);
	opts.peer = "";
	rc = weft_registry_register(supervisor->control, ZONE_NAME, &opts, after(supervisor, CALL_TIMEOUT_NS), &self);
	if (rc < 0)
		return rc;
	weft_registry_unregister(supervisor->control, ZONE_NAME, after(supervisor, CALL_TIMEOUT_NS));
	memcpy(supervisor->planner.host, self.member, sizeof supervisor->planner.host);
	snprintf(supervisor->path, sizeof supervisor->path, HOSTS_PREFIX "%s", self.member);
	for (int node = 0; node < 64; node++)
		nodes |= (uint64_t)weft__numa_node_cores(node, &cores) << node;
	weft_cpuset_zero(&cores);
	syscall(SYS_sched_getaffinity, 0, sizeof cores.words, cores.words);
	fields[0] = (struct weft_field){"zone", weft_value_string(self.zone)};
	fields[1] = (struct weft_field){"cores", weft_value_string(weft_cpuset_format(&cores, list, sizeof list))};
	fields[2] = (struct weft_field){"numa_nodes", weft_value_integer((int64_t)nodes)};
	return weft_value_map(fields, fields[3].value.type ? 4 : 3, &supervisor->offer);
}

static int open_metrics(struct supervisor *supervisor)
{
	struct weft_metric_opts opts;
	int rc = 0;

	weft_metric_opts_init(&opts, sizeof opts);
	for (int i = 0; rc == 0 && i < SUPERVISOR_METRIC_COUNT; i++) {
		opts.name = metric_names[i];
		rc = weft_metric_open(&opts, &supervisor->metrics[i]);
	}
	return rc;
}

static void stop_all(struct supervisor *supervisor)
{
	supervisor->is_stopping = true;
	WEFT_LIST_FOR_EACH(at, &supervisor->planner.tasks) {
		TASK_OF(at)->is_stopping = true;
		weft__process_stop(&supervisor->planner, TASK_OF(at), false);
	}
}

static void on_stop(struct weft_fd_watch *watch, uint32_t events, void *user)
{
	(void)watch, (void)events;
	stop_all(user);
}

/* A long grace time must not delay joining, or reloading the model. */
static uint64_t renewal_interval_ns(const struct supervisor *supervisor)
{
	uint64_t interval_ns = supervisor->planner.grace_ns / 10;

	return supervisor->planner.token && supervisor->watch ? interval_ns : MIN(interval_ns, SECOND_NS);
}

/* The lease is renewed until the last process has stopped. */
static void serve(struct supervisor *supervisor)
{
	uint64_t tried_ns = 0;

	while (!supervisor->is_stopping || supervisor->running || supervisor->is_committing) {
		uint64_t due_ns = tried_ns ? tried_ns + renewal_interval_ns(supervisor) : 0;

		if (supervisor->error)
			stop_all(supervisor);
		if (after(supervisor, 0) < due_ns) {
			weft_worker_turn(supervisor->worker, due_ns);
			continue;
		}
		tried_ns = after(supervisor, 0);
		if (!supervisor->offer && check(supervisor, describe_host(supervisor)) < 0)
			continue;
		if (check(supervisor, renew(supervisor)) == 0 && !supervisor->watch)
			check(supervisor, load(supervisor));
	}
	weft_config_watch_close(&supervisor->watch);
	if (supervisor->token) /* other hosts take over at once */
		write_record(supervisor, supervisor->token, supervisor->token, NULL);
	if (supervisor->lease)
		weft_config_lease_revoke(supervisor->control, supervisor->lease, after(supervisor, CALL_TIMEOUT_NS));
	weft_timer_cancel(supervisor->worker, &supervisor->step);
	weft_timer_cancel(supervisor->worker, &supervisor->fence);
	WEFT_LIST_FOR_EACH(at, &supervisor->planner.tasks)
		weft__process_release(&supervisor->planner, TASK_OF(at));
}

static int run(struct supervisor *supervisor)
{
	struct sigevent kill_self = {.sigev_notify = SIGEV_SIGNAL, .sigev_signo = SIGKILL};
	int rc;

	if (timer_create(CLOCK_BOOTTIME, &kill_self, &supervisor->watchdog) < 0)
		return weft_set_error(weft_error_from_errno(errno), "no watchdog timer: %m");
	rc = weft_worker_add_fd(supervisor->worker, &supervisor->stop);
	if (rc == 0) {
		weft__event_queue_emit(&supervisor->events, "supervisor.started", NULL, "", 0);
		serve(supervisor);
		weft_worker_remove_fd(supervisor->worker, &supervisor->stop);
		rc = supervisor->error ? weft_set_error(-supervisor->error, "%s", supervisor->error_text) : 0;
	}
	timer_delete(supervisor->watchdog);
	return rc;
}

int weft_supervisor_run(struct weft_control *control, const struct weft_yaml *settings, int stop_fd)
{
	struct supervisor *supervisor = calloc(1, sizeof *supervisor);
	int rc;

	if (!supervisor)
		return weft_set_error(WEFT_ENOMEM, "no memory for a supervisor");
	supervisor->control = control;
	supervisor->worker = weft_control_worker(control);
	supervisor->planner = (struct planner){.start = weft__process_start,
					       .stop = weft__process_stop,
					       .release = weft__process_release};
	supervisor->stop = (struct weft_fd_watch){.fd = stop_fd,
						  .events = EPOLLIN | EPOLLET,
						  .ready = on_stop,
						  .user = supervisor};
	weft_list_init(&supervisor->planner.tasks);
	weft_timer_init(&supervisor->step, step, supervisor);
	weft_timer_init(&supervisor->fence, fence, supervisor);
	rc = weft__supervisor_read_settings(supervisor, settings) ?: open_metrics(supervisor) ?: weft__event_queue_open(&supervisor->events, control);
	if (rc == 0) {
		rc = run(supervisor);
		weft__event_queue_close(&supervisor->events);
	}
	for (int i = 0; i < SUPERVISOR_METRIC_COUNT; i++)
		weft_metric_close(&supervisor->metrics[i]);
	weft__batch_clear(&supervisor->batch);
	weft__model_clear(&supervisor->planner.model);
	weft_value_free(&supervisor->offer);
	weft_value_free(&supervisor->settings);
	free(supervisor);
	return rc;
}
