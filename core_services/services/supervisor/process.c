/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A supervised process: its environment, output, health probe and exit.
 */
#include "supervisor/supervisor.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/param.h>
#include <sys/wait.h>
#include <unistd.h>
#include <weft/log.h>

#define OUTPUT_CHUNK_BYTES 4096
#define OUTPUT_BYTE_NS (SECOND_NS / 16384) /* so that one process cannot flush the event store */
#define OUTPUT_BURST_NS (4 * SECOND_NS)
#define EVENT_OVERHEAD_BYTES 64
#define FIRST_PROBE_NS (10 * MS_NS)

struct watched_child {
	struct child child;
	struct weft_fd_watch exit;
};

struct process {
	struct local_task task;
	struct supervisor *supervisor;
	char label[sizeof(struct instance_name)]; /* PROCESS.INSTANCE */
	struct tree_node node;                    /* a copy, which points into definition */
	struct weft_value *definition;
	struct spawn_spec launch;
	struct watched_child main, probe;
	struct weft_fd_watch output;
	int output_write_fd; /* probes write there too */
	struct weft_timer probe_timer, kill_timer;
	uint64_t started_ns, output_due_ns;
	unsigned int probe_failures;
};

static uint64_t now_of(const struct process *process)
{
	return weft_worker_renew_now(process->supervisor->worker);
}

static void count(const struct process *process, enum supervisor_metric metric, int64_t amount)
{
	weft_metric_add(process->supervisor->metrics[metric], amount);
}

static int start_child(struct process *process, struct watched_child *watched, const struct weft_value *command,
		       weft_fd_fn *on_exit_of)
{
	int rc = weft__spawn(&process->launch, command, process->output_write_fd, &watched->child);

	if (rc < 0)
		return rc;
	watched->exit = (struct weft_fd_watch){.fd = watched->child.fd,
					       .events = EPOLLIN,
					       .ready = on_exit_of,
					       .user = process};
	rc = weft_worker_add_fd(process->supervisor->worker, &watched->exit);
	if (rc < 0)
		weft__child_reap(&watched->child);
	return rc;
}

static int reap_child(const struct process *process, struct watched_child *watched)
{
	weft_worker_remove_fd(process->supervisor->worker, &watched->exit);
	return weft__child_reap(&watched->child);
}

/* ---- output ---- */

static bool forward_output(struct process *process)
{
	char data[sizeof process->label + OUTPUT_CHUNK_BYTES];
	int skip = sprintf(data, "%s\n", process->label);
	ssize_t len = read(process->output.fd, data + skip, OUTPUT_CHUNK_BYTES);
	uint64_t now_ns = now_of(process);

	if (len <= 0)
		return false;
	if (process->output_due_ns > now_ns + OUTPUT_BURST_NS ||
	    !weft__event_queue_emit(&process->supervisor->events, WEFT_SERVICE_OUTPUT_EVENT, process->task.name.service,
				    data, (size_t)(skip + len)))
		count(process, METRIC_DROPPED_BYTES, len);
	else
		process->output_due_ns = MAX(process->output_due_ns, now_ns) +
					 (uint64_t)(len + EVENT_OVERHEAD_BYTES) * OUTPUT_BYTE_NS;
	return true;
}

static void on_output(struct weft_fd_watch *watch, uint32_t events, void *user)
{
	(void)watch, (void)events;
	forward_output(user);
}

/* ---- stopping ---- */

static void on_kill_timer(struct weft_timer *timer, void *user)
{
	(void)timer;
	weft__child_signal(&((struct process *)user)->main.child, SIGKILL);
}

static void cancel_probe(struct process *process)
{
	weft_timer_cancel(process->supervisor->worker, &process->probe_timer);
	if (process->probe.child.pid)
		reap_child(process, &process->probe);
}

void weft__process_stop(struct planner *planner, struct local_task *task, bool at_once)
{
	struct process *process = WEFT_CONTAINER_OF(task, struct process, task);

	(void)planner;
	if (at_once) {
		weft__child_signal(&process->main.child, SIGKILL);
	} else if (!task->has_exited && !weft_timer_is_set(&process->kill_timer)) {
		weft__child_signal(&process->main.child, SIGTERM);
		weft_timer_set(process->supervisor->worker, &process->kill_timer,
			       now_of(process) + process->node.stop_timeout_ns);
	}
	cancel_probe(process);
}

static void count_process(const struct process *process, int change)
{
	struct supervisor *supervisor = process->supervisor;

	supervisor->running += (unsigned int)change;
	supervisor->leased += needs_lease(&process->task) ? (unsigned int)change : 0;
	count(process, METRIC_PROCESSES, change);
	weft__supervisor_set_watchdog(supervisor);
}

static void on_main_exit(struct weft_fd_watch *watch, uint32_t events, void *user)
{
	struct process *process = user;
	struct local_task *task = &process->task;
	int status = reap_child(process, &process->main);

	(void)watch, (void)events;
	task->has_exited = true;
	cancel_probe(process);
	weft_timer_cancel(process->supervisor->worker, &process->kill_timer);
	for (int i = 0; i < 16 && forward_output(process); i++) /* a full pipe */
		continue;
	count_process(process, -1);
	count(process, METRIC_FAILURES, !task->is_stopping && !task->was_fenced);
	weft__supervisor_report(process->supervisor, task->is_stopping ? "service.stopped" : "service.exited",
				task->name.service, "%s pid %d %s %d", process->label, task->pid,
				WIFEXITED(status) ? "status" : "signal",
				WIFEXITED(status) ? WEXITSTATUS(status) : WTERMSIG(status));
	weft__supervisor_wake(process->supervisor);
}

/* ---- probing ---- */

static void end_probe(struct process *process, bool has_passed)
{
	struct local_task *task = &process->task;
	uint64_t now_ns = now_of(process), age_ns = now_ns - process->started_ns;
	uint64_t pause_ns = process->node.probe_interval_ns;

	process->probe_failures = has_passed ? 0 : process->probe_failures + 1;
	count(process, METRIC_PROBE_FAILURES, !has_passed && task->is_ready);
	if (has_passed && !task->is_ready) {
		task->is_ready = true;
		weft__supervisor_wake(process->supervisor);
	}
	if (task->is_ready ? process->probe_failures >= process->node.probe_failures
			   : age_ns >= process->node.start_timeout_ns) {
		weft__supervisor_report(process->supervisor, "service.unhealthy", task->name.service, "%s pid %d",
					process->label, task->pid);
		weft__process_stop(&process->supervisor->planner, task, false);
		return;
	}
	if (!task->is_ready) /* others may be waiting for it */
		pause_ns = MIN(pause_ns, age_ns);
	weft_timer_set(process->supervisor->worker, &process->probe_timer, now_ns + pause_ns);
}

static void on_probe_exit(struct weft_fd_watch *watch, uint32_t events, void *user)
{
	struct process *process = user;

	(void)watch, (void)events;
	end_probe(process, reap_child(process, &process->probe) == 0);
}

/* Starts a probe, or ends one that has timed out. */
static void on_probe_timer(struct weft_timer *timer, void *user)
{
	struct process *process = user;

	if (process->probe.child.pid)
		weft__child_signal(&process->probe.child, SIGKILL);
	else if (start_child(process, &process->probe, &process->node.probe, on_probe_exit) < 0)
		end_probe(process, false);
	else
		weft_timer_set(process->supervisor->worker, timer, now_of(process) + process->node.probe_timeout_ns);
}

/* ---- starting ---- */

static int make_environment(struct process *process, const struct model_slot *slot)
{
	const struct account *account = process->launch.account;
	struct weft_value given = weft_value_find(process->definition, "env");
	char token[24], uid[24];
	const char *standard[][2] = {{"PATH", "/usr/local/bin:/usr/bin:/bin"},
				     {"HOME", account->home},
				     {"USER", account->name},
				     {"WEFT_CLUSTER", getenv("WEFT_CLUSTER")},
				     {"WEFT_RUNTIME_DIR", getenv("WEFT_RUNTIME_DIR")},
				     {"WEFT_ALLOWED_UIDS", getenv("WEFT_ALLOWED_UIDS") ?: uid},
				     {"WEFT_SERVICE", slot->name.service},
				     {"WEFT_SERVICE_PROCESS", slot->name.process},
				     {"WEFT_SERVICE_INSTANCE", slot->name.id},
				     {"WEFT_SERVICE_HOST", slot->host},
				     {"WEFT_SERVICE_TOKEN", token}};
	size_t given_count = weft_value_count(&given), total = given_count + sizeof standard / sizeof *standard;
	char **next = process->launch.env = calloc(total + 1, sizeof(char *));

	snprintf(token, sizeof token, "%" PRIu64, slot->revision);
	snprintf(uid, sizeof uid, "%u", geteuid());
	for (size_t i = 0; next && i < total; i++) {
		const char *name = i < given_count ? weft_value_key(&given, i) : standard[i - given_count][0];
		const char *value = i < given_count ? weft_value_at(&given, i).string : standard[i - given_count][1];

		if (!value || (i >= given_count && weft_value_find(&given, name).type))
			continue;
		if (asprintf(next++, "%s=%s", name, value) < 0) {
			next[-1] = NULL;
			next = NULL;
		}
	}
	return next ? 0 : weft_set_error(WEFT_ENOMEM, "no memory for the environment");
}

static int open_output(struct process *process)
{
	int fds[2], rc;

	if (pipe2(fds, O_CLOEXEC) < 0)
		return weft_set_error(weft_error_from_errno(errno), "pipe: %m");
	fcntl(fds[0], F_SETFL, O_NONBLOCK);
	process->output = (struct weft_fd_watch){.fd = fds[0], .events = EPOLLIN, .ready = on_output, .user = process};
	rc = weft_worker_add_fd(process->supervisor->worker, &process->output);
	if (rc == 0) {
		process->output_write_fd = fds[1];
		return 0;
	}
	close(fds[0]);
	close(fds[1]);
	return rc;
}

static int launch(struct process *process, const struct model_slot *slot)
{
	struct weft_value command, probe;
	int rc = weft_value_copy(&process->node.definition, &process->definition);

	if (rc < 0)
		return rc;
	command = weft_value_find(process->definition, "command");
	probe = weft_value_find(process->definition, "probe");
	process->node.probe = weft_value_find(&probe, "command");
	process->launch = (struct spawn_spec){.account = &process->supervisor->account,
					      .directory = text_field(process->definition, "directory"),
					      .cores = process->node.cores,
					      .numa_node = process->node.numa_node,
					      .stop_timeout_ns = process->node.stop_timeout_ns};
	if (!*process->launch.directory)
		process->launch.directory = "/";
	if (process->node.numa_node >= 0 && weft_cpuset_is_empty(&process->node.cores))
		weft__numa_node_cores(process->node.numa_node, &process->launch.cores);
	rc = make_environment(process, slot) ?: open_output(process);
	if (rc < 0)
		return rc;
	count_process(process, 1); /* arms the watchdog, so it must come before the fork */
	rc = start_child(process, &process->main, &command, on_main_exit);
	if (rc < 0)
		count_process(process, -1);
	return rc;
}

void weft__process_start(struct planner *planner, const struct model_slot *slot, const struct tree_node *node)
{
	struct supervisor *supervisor = WEFT_CONTAINER_OF(planner, struct supervisor, planner);
	struct process *process = calloc(1, sizeof *process);

	if (!process) /* the planner gives the slot another turn */
		return;
	process->task = (struct local_task){.name = slot->name, .epoch = slot->epoch, .is_ready = !node->probe.type};
	process->supervisor = supervisor;
	process->node = *node;
	process->output_write_fd = -1;
	process->started_ns = now_of(process);
	snprintf(process->label, sizeof process->label, "%s.%s", slot->name.process, slot->name.id);
	weft_timer_init(&process->probe_timer, on_probe_timer, process);
	weft_timer_init(&process->kill_timer, on_kill_timer, process);
	weft_list_push_back(&planner->tasks, &process->task.link);
	if (launch(process, slot) < 0) {
		process->task.has_exited = true;
		count(process, METRIC_FAILURES, 1);
		weft__supervisor_report(supervisor, "service.exited", slot->name.service, "%s not started: %s",
					process->label, weft_last_error());
		return;
	}
	process->task.pid = process->main.child.pid;
	if (node->probe.type)
		weft_timer_set(supervisor->worker, &process->probe_timer, process->started_ns + FIRST_PROBE_NS);
	count(process, METRIC_STARTS, 1);
	weft__supervisor_report(supervisor, "service.started", slot->name.service, "%s pid %d", process->label,
				process->task.pid);
}

void weft__process_release(struct planner *planner, struct local_task *task)
{
	struct process *process = WEFT_CONTAINER_OF(task, struct process, task);

	(void)planner;
	weft_list_remove(&task->link);
	if (process->output_write_fd >= 0) {
		weft_worker_remove_fd(process->supervisor->worker, &process->output);
		close(process->output.fd);
		close(process->output_write_fd);
	}
	for (char **variable = process->launch.env; variable && *variable; variable++)
		free(*variable);
	free(process->launch.env);
	weft_value_free(&process->definition);
	free(process);
}
