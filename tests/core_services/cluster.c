/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Members as real processes.
 */
#include "cluster.h"

#include "patience.h"

#include <fcntl.h>
#include <ftw.h>
#include <glob.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>
#include <weft/raft.h>

#define STATUS_NS UINT64_C(3000000000)

static void need(bool holds, const char *who, const char *what)
{
	if (holds)
		return;
	fprintf(stderr, "FAILED: %s %s (%s)\n", who, what, weft_last_error());
	abort();
}

void cluster_start(struct cluster *cluster, unsigned int index)
{
	struct cluster_member *member = &cluster->members[index];
	char number[] = {(char)('0' + index), 0}, program[] = TEST_MEMBER;
	posix_spawn_file_actions_t actions;
	int in[2], out[2];

	need(!member->pid && pipe2(in, O_CLOEXEC) == 0 && pipe2(out, O_CLOEXEC) == 0 &&
		     write(in[1], cluster, sizeof *cluster) == sizeof *cluster,
	     member->name, "cannot be prepared");
	posix_spawn_file_actions_init(&actions);
	posix_spawn_file_actions_adddup2(&actions, in[0], STDIN_FILENO);
	posix_spawn_file_actions_adddup2(&actions, out[1], STDOUT_FILENO);
	need(posix_spawn(&member->pid, program, &actions, NULL, (char *[]){program, number, NULL}, environ) == 0,
	     member->name, "cannot be started");
	posix_spawn_file_actions_destroy(&actions);
	close(in[0]);
	close(in[1]);
	close(out[1]);
	member->ready_fd = out[0];
}

void cluster_await(struct cluster *cluster, unsigned int index)
{
	struct pollfd ready = {cluster->members[index].ready_fd, POLLIN, 0};

	need(PATIENCE_UNTIL(, poll(&ready, 1, 1000) == 1) && ready.revents & POLLIN, cluster->members[index].name,
	     "does not come to serve");
}

/* kill succeeds on a zombie, so the test would go on and wait for a dead member. */
static void need_alive(const struct cluster_member *member)
{
	siginfo_t info = {0};
	char what[64];

	waitid(P_PID, (id_t)member->pid, &info, WEXITED | WNOHANG | WNOWAIT);
	snprintf(what, sizeof what, "has ended unexpectedly, with %s %d",
		 info.si_code == CLD_EXITED ? "status" : "signal", info.si_status);
	need(!info.si_pid, member->name, what);
}

void cluster_signal(struct cluster *cluster, unsigned int index, int number)
{
	struct cluster_member *member = &cluster->members[index];
	int status = 0;

	if (number == SIGCONT)
		need_alive(member);
	need(member->pid && kill(member->pid, number) == 0, member->name, "does not run");
	if (number == SIGSTOP)
		need(waitpid(member->pid, &status, WUNTRACED) > 0 && WIFSTOPPED(status), member->name,
		     "has ended by itself");
	if (number != SIGKILL && number != SIGTERM)
		return;
	need(waitpid(member->pid, &status, 0) > 0 && status == (number == SIGKILL ? SIGKILL : 0), member->name,
	     "has ended badly");
	close(member->ready_fd);
	member->pid = 0;
}

static int remove_one(const char *path, const struct stat *about, int kind, struct FTW *walk)
{
	(void)about;
	(void)kind;
	(void)walk;
	return remove(path);
}

void cluster_wipe(struct cluster *cluster, unsigned int index)
{
	char dir[128];

	snprintf(dir, sizeof dir, "%s/%s", cluster->dir, cluster->members[index].name);
	need(nftw(dir, remove_one, 8, FTW_DEPTH | FTW_PHYS) == 0, dir, "cannot be removed");
}

void cluster_open(struct cluster *cluster)
{
	static unsigned int opened;

	cluster->count = cluster->count ? cluster->count : 3;
	snprintf(cluster->name, sizeof cluster->name, "t%d.%u", (int)getpid(), opened);
	for (unsigned int i = 0; i < CLUSTER_MEMBERS_MAX; i++)
		snprintf(cluster->members[i].name, sizeof cluster->members[i].name, "t%d.%u-m%u", (int)getpid(), opened,
			 i);
	opened++;
	strcpy(cluster->dir, "/tmp/weft-cluster-XXXXXX");
	need(mkdtemp(cluster->dir), cluster->dir, "cannot be made");
	for (unsigned int i = 0; i < cluster->count; i++)
		cluster_start(cluster, i);
	for (unsigned int i = 0; i < cluster->count; i++)
		cluster_await(cluster, i);
}

void cluster_close(struct cluster *cluster)
{
	for (unsigned int i = 0; i < CLUSTER_MEMBERS_MAX; i++)
		if (cluster->members[i].pid)
			cluster_signal(cluster, i, SIGKILL);
	nftw(cluster->dir, remove_one, 8, FTW_DEPTH | FTW_PHYS);
}

struct weft_control *cluster_connect(const struct cluster *cluster, int index)
{
	struct weft_control *control = NULL;
	struct weft_control_opts opts;

	weft_control_opts_init(&opts, sizeof opts);
	opts.cluster = cluster->name;
	opts.member = index < 0 ? NULL : cluster->members[index].name;
	opts.wait_for_member = true;
	need(weft_control_open(&opts, patience_end_ns(), &control) == 0, cluster->name, "lets nobody in");
	return control;
}

static bool names_leader(const struct cluster *cluster, struct weft_control *control, unsigned int *index)
{
	struct weft_raft_status *status;

	if (weft_raft_status(control, patience_end_ns(), &status) < 0)
		return false;
	for (*index = 0; *index < CLUSTER_MEMBERS_MAX; ++*index)
		if (cluster->members[*index].pid && strcmp(cluster->members[*index].name, status->leader) == 0)
			break;
	weft_raft_status_free(&status);
	return *index < CLUSTER_MEMBERS_MAX;
}

unsigned int cluster_leader(struct cluster *cluster, unsigned int asked)
{
	struct weft_control *control = cluster_connect(cluster, (int)asked);
	unsigned int index = 0;

	need(PATIENCE_UNTIL(usleep(5000), names_leader(cluster, control, &index)), cluster->members[asked].name,
	     "names no leader");
	weft_control_close(&control);
	return index;
}

static void print_first_line(const char *dir, const char *name)
{
	char path[128], text[1024];
	FILE *file;

	snprintf(path, sizeof path, "%s/%s", dir, name);
	file = fopen(path, "re");
	if (!file)
		return;
	if (fgets(text, sizeof text, file))
		fprintf(stderr, "  %s: %.*s\n", name, (int)strcspn(text, "\n"), text);
	fclose(file);
}

/* A thread's stat has its state, its CPU time and, in the last field, a zombie's wait status. */
static void print_threads(const char *name, pid_t pid)
{
	glob_t threads = {0};
	char pattern[64];

	fprintf(stderr, "threads of %s:\n", name);
	snprintf(pattern, sizeof pattern, "/proc/%d/task/*", (int)pid);
	glob(pattern, 0, NULL, &threads);
	for (size_t i = 0; i < threads.gl_pathc; i++) {
		print_first_line(threads.gl_pathv[i], "stat");
		print_first_line(threads.gl_pathv[i], "wchan");
	}
	globfree(&threads);
}

void cluster_print_threads(const struct cluster *cluster)
{
	print_threads("the test", getpid());
	for (unsigned int i = 0; i < CLUSTER_MEMBERS_MAX; i++)
		if (cluster->members[i].pid)
			print_threads(cluster->members[i].name, cluster->members[i].pid);
}

void cluster_print_status(struct weft_control *control)
{
	struct weft_raft_status *status;

	if (weft_raft_status(control, weft_clock_now(weft_clock_real()) + STATUS_NS, &status) < 0) {
		fprintf(stderr, "  no Raft status: %s\n", weft_last_error());
		return;
	}
	fprintf(stderr,
		"  phase %d, leader \"%s\", term %" PRIu64 ", last %" PRIu64 ", committed %" PRIu64 ", applied %" PRIu64
		", revision %" PRIu64 ", hindrance \"%s\"\n",
		(int)status->phase, status->leader, status->term, status->last_index, status->commit_index,
		status->applied_index, status->revision, status->hindrance);
	for (unsigned int i = 0; i < status->member_count; i++)
		fprintf(stderr, "  %s: %s, matched %" PRIu64 "\n", status->members[i].name,
			weft_raft_health_name(status->members[i].health), status->members[i].match_index);
	weft_raft_status_free(&status);
}

void cluster_print_members(const struct cluster *cluster)
{
	struct weft_control_opts opts;

	weft_control_opts_init(&opts, sizeof opts);
	opts.cluster = cluster->name;
	for (unsigned int i = 0; i < CLUSTER_MEMBERS_MAX; i++) {
		struct weft_control *control = NULL;

		if (!cluster->members[i].pid)
			continue;
		opts.member = cluster->members[i].name;
		fprintf(stderr, "a new connection to %s:\n", opts.member);
		if (weft_control_open(&opts, weft_clock_now(weft_clock_real()) + STATUS_NS, &control) < 0)
			fprintf(stderr, "  %s\n", weft_last_error());
		else
			cluster_print_status(control);
		weft_control_close(&control);
	}
}
