/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft work serve`: runs a command for each task.
 */
#include "work/work.h"

#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>
#include <weft/cache.h>
#include <weft/registry.h>
#include <weft_internal/child.h>

#define SLOTS_MAX 1024
#define CACHE_TIMEOUT_NS 100000000
#define UNREGISTER_TIMEOUT_NS 3000000000

static struct rlimit inherited_files;

struct task_runner {
	struct work_command *command;
	struct weft_cache *cache;
	struct weft_fd_watch signals;
	sigset_t mask;      /* that commands start with */
	unsigned int stops; /* signals that asked for it */
	int start_errno;    /* of a command that could not be started */
	struct {
		struct child process;
		const struct weft_task *task;
	} children[SLOTS_MAX];
};

static int ignore_blob(const struct weft_blob_info *info, void *user)
{
	(void)info, (void)user;
	return 0;
}

static bool has_input(const char *input, void *user)
{
	struct task_runner *runner = user;
	uint64_t deadline_ns = weft_clock_now(weft_clock_real()) + CACHE_TIMEOUT_NS;
	struct weft_cache_name name;
	struct weft_cache_opts opts;

	weft_cache_opts_init(&opts, sizeof opts);
	opts.cluster = runner->command->cluster.name ?: opts.cluster;
	opts.member = runner->command->cluster.member;
	if (!runner->cache && weft_cache_open(&opts, deadline_ns, &runner->cache) < 0)
		return false;
	return (weft_blob_id_parse(input, &name.id) == 0 ||
		weft_cache_name_get(runner->cache, input, deadline_ns, &name) == 0) &&
	       weft_cache_list(runner->cache, &name.id, ignore_blob, NULL, deadline_ns) == 0;
}

static bool pass_task(void *user)
{
	const struct weft_task *task = user;
	int input = memfd_create("task", MFD_CLOEXEC);
	char id[17], attempt[12];

	setrlimit(RLIMIT_NOFILE, &inherited_files);
	snprintf(id, sizeof id, "%016" PRIx64, task->id);
	snprintf(attempt, sizeof attempt, "%u", task->attempts);
	return input >= 0 && pwrite(input, task->data, task->len_bytes, 0) == (ssize_t)task->len_bytes &&
	       dup2(input, STDIN_FILENO) >= 0 && setenv("WEFT_TASK_ID", id, 1) == 0 &&
	       setenv("WEFT_TASK_ATTEMPT", attempt, 1) == 0 && setenv("WEFT_TASK_INPUT", task->input, 1) == 0;
}

static void on_task(const struct weft_task *task, void *user)
{
	struct task_runner *runner = user;
	struct child_spec spec = {.argv = runner->command->arguments,
				  .mask = &runner->mask,
				  .setup = pass_task,
				  .user = (void *)task};
	struct child process = {0};
	int error = weft__child_start(&spec, &process) ? process.exec_error : errno;
	size_t slot = 0;

	if (error) {
		if (process.pid)
			weft__child_reap(&process);
		runner->start_errno = error; /* stop, rather than use up the attempts of every task */
		weft_task_queue_drain(runner->command->queue, 0);
		weft_task_fail(task, "the worker cannot start its command");
		return;
	}
	while (runner->children[slot].process.pid)
		slot++;
	runner->children[slot].process = process;
	runner->children[slot].task = task;
}

static void finish(const struct weft_task *task, int status)
{
	char reason[64];

	if (status == 0) {
		weft_task_ack(task);
		return;
	}
	snprintf(reason, sizeof reason, WIFEXITED(status) ? "exit status %d" : "killed by signal %d",
		 WIFEXITED(status) ? WEXITSTATUS(status) : WTERMSIG(status));
	fprintf(stderr, "weft work serve: task %016" PRIx64 " attempt %u: %s\n", task->id, task->attempts, reason);
	weft_task_fail(task, reason);
}

static void on_signal(struct weft_fd_watch *watch, uint32_t events, void *user)
{
	struct task_runner *runner = user;
	struct signalfd_siginfo info;

	(void)events;
	while (read(watch->fd, &info, sizeof info) == sizeof info)
		runner->stops += info.ssi_signo != SIGCHLD;
	for (size_t slot = 0; slot < SLOTS_MAX; slot++) {
		struct child *process = &runner->children[slot].process;

		if (runner->stops > 1)
			weft__child_signal(process, SIGKILL);
		if (weft__child_has_ended(process))
			finish(runner->children[slot].task, weft__child_reap(process));
	}
}

/* Searches as execvp does, and sets errno. */
static bool is_executable(const char *name)
{
	const char *directory = strchr(name, '/') ? "" : getenv("PATH") ?: "/bin:/usr/bin";
	char path[PATH_MAX];

	for (;; directory++) {
		int len = (int)strcspn(directory, ":");

		snprintf(path, sizeof path, "%.*s%s%s", len, directory, len ? "/" : "", name);
		if (access(path, X_OK) == 0)
			return true;
		directory += len;
		if (!*directory)
			return false;
	}
}

/* Closing the queue does not wait for this, and an exit without it is reported as a crash. */
static void unregister(const struct work_command *command)
{
	char name[80];

	snprintf(name, sizeof name, "work.%s/workers", command->name);
	(void)weft_registry_unregister(command->cluster.control, name,
				       weft_clock_now(weft_clock_real()) + UNREGISTER_TIMEOUT_NS);
}

static int serve(struct task_runner *runner, struct weft_worker *worker)
{
	struct work_command *command = runner->command;
	int rc;

	if (!is_executable(command->arguments[0])) /* so that a typo costs no task an attempt */
		return weft_set_error(WEFT_EIO, "cannot run %s: %m", command->arguments[0]);
	cluster_monitor(&command->cluster);
	rc = weft_task_queue_serve(command->queue, &command->serve, cluster_deadline(&command->cluster));
	if (rc < 0)
		return rc;
	fprintf(stderr, "weft work serve: serving %s as %s\n", command->name, weft_node_name(command->cluster.node));
	while (!runner->stops && !runner->start_errno)
		weft_worker_turn(worker, WEFT_NEVER);
	while (runner->stops < 2 && weft_task_queue_drain(command->queue, 0) < 0)
		weft_worker_turn(worker, WEFT_NEVER);
	rc = weft_task_queue_drain(command->queue, cluster_deadline(&command->cluster));
	if (rc == 0)
		unregister(command);
	if (runner->start_errno)
		return weft_set_error(WEFT_EIO, "cannot run %s: %s", command->arguments[0],
				      strerror(runner->start_errno));
	return rc;
}

int work_serve(struct work_command *command)
{
	static struct task_runner runner;
	struct weft_worker *worker = weft_control_worker(command->cluster.control);
	sigset_t set;
	int rc;

	start_log("weft work serve");
	getrlimit(RLIMIT_NOFILE, &inherited_files); /* each slot needs two descriptors */
	setrlimit(RLIMIT_NOFILE, &(struct rlimit){inherited_files.rlim_max, inherited_files.rlim_max});
	runner.command = command;
	command->serve.on_task = on_task;
	command->serve.has_input = has_input;
	command->serve.user = &runner;
	signal(SIGCHLD, SIG_DFL); /* if it were ignored, there would be no exit status to wait for */
	sigemptyset(&set);
	sigaddset(&set, SIGCHLD);
	sigaddset(&set, SIGINT);
	sigaddset(&set, SIGTERM);
	sigprocmask(SIG_BLOCK, &set, &runner.mask);
	runner.signals = (struct weft_fd_watch){signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK), EPOLLIN, on_signal,
						.user = &runner};
	if (runner.signals.fd < 0)
		return weft_set_error(WEFT_EIO, "cannot watch for signals: %m");
	rc = weft_worker_add_fd(worker, &runner.signals);
	if (rc == 0) {
		rc = serve(&runner, worker);
		weft_worker_remove_fd(worker, &runner.signals);
	}
	close(runner.signals.fd);
	if (runner.cache)
		weft_cache_close(&runner.cache);
	return rc;
}
