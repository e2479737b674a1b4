/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft up`: a cluster on this machine, for as long as the command runs.
 */
#include "up/up.h"

#include "overlay/query.h"

#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>
#include <weft_internal/saved_recordings.h>

#define STARTING_MAX 16u
#define START_ANYWAY_MS 100
#define OVERLAY_POLL_NS UINT64_C(10000000)

static const struct argp_option options[] = {
	{"members", 'm', "N", 0, "the number of members, 1 to 256 (default: 3)", 0},
	{"data-dir", 'd', "DIR", 0, "store their data in DIR and resume from it (default: in memory)", 0},
	{"cluster", OPTION_CLUSTER, "NAME", 0, "the cluster (default: $WEFT_CLUSTER, else weft)", 0},
	{"json", OPTION_JSON, NULL, 0, "print a line of JSON for each event", 0},
	{0},
};

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct up *up = state->input;

	switch (key) {
	case 'm':
		up->count = (unsigned int)parse_number("--members", arg, 1, UP_MEMBERS_MAX);
		return 0;
	case 'd':
		up->data_dir = arg;
		return 0;
	case OPTION_CLUSTER:
		up->cluster = arg;
		return 0;
	case OPTION_JSON:
		up->json = true;
		return 0;
	case ARGP_KEY_ARG:
		if (!up->option_count && *arg != '-')
			usage_error("'%.40s' is not an option of weftd; set the number of members with --members", arg);
		if (up->option_count == UP_OPTIONS_MAX)
			usage_error("at most %d words are passed on to weftd", UP_OPTIONS_MAX);
		up->options[up->option_count++] = arg;
		return 0;
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

/* ---- what it says ---- */

static const char *default_cluster(void)
{
	const char *name = getenv("WEFT_CLUSTER");

	return name && *name ? name : "weft";
}

static void print_up_json(const struct up *up, unsigned int took_ms)
{
	json_t *members = json_array();

	for (unsigned int i = 0; i < up->count; i++)
		json_array_append_new(members, json_pack("{ss si}", "name", up->members[i].name, "pid",
							 up->members[i].process.pid));
	print_json_line(json_pack("{ss ss si so}", "event", "up", "cluster", up->cluster, "took_ms", took_ms, "members",
				  members));
}

static void print_up(const struct up *up, unsigned int took_ms)
{
	printf("Cluster %s is up after %u ms, in %s:\n", up->cluster, took_ms, up->data_dir ? up->data_dir : "memory");
	for (unsigned int i = 0; i < up->count; i++)
		printf("  %s  pid %d\n", up->members[i].name, up->members[i].process.pid);
	puts("\nTry, in another terminal:");
	if (strcmp(up->cluster, "weft") != 0)
		printf("  export WEFT_CLUSTER=%s\n", up->cluster);
	if (getenv("WEFT_RUNTIME_DIR"))
		printf("  export WEFT_RUNTIME_DIR=%s\n", getenv("WEFT_RUNTIME_DIR"));
	puts("  weft status\n"
	     "  weft members\n"
	     "  weft config set greeting hello\n"
	     "  weft config get greeting");
	if (up->count >= 3)
		printf("  kill -9 %d    # the others go on\n", up->members[0].process.pid);
	puts("\nCtrl-C ends it.");
}

static void print_ended(const struct up *up, const char *name, int status, unsigned int left)
{
	const char *how = WIFSIGNALED(status) ? "signal" : "status";
	int number = WIFSIGNALED(status) ? WTERMSIG(status) : WEXITSTATUS(status);

	if (up->json)
		print_json_line(json_pack("{ss ss si si}", "event", "ended", "name", name, how, number, "left", left));
	else
		printf("%s has ended with %s %d: %u of %u left%s\n", name, how, number, left, up->count,
		       left && 2 * left <= up->count ? ", which may be too few for a majority" : "");
}

/* ---- running ---- */

struct run {
	struct up up;
	bool is_up, ends;
	int status;
};

static unsigned int count_running(const struct up *up, bool ready_only)
{
	unsigned int count = 0;

	for (unsigned int i = 0; i < up->count; i++)
		count += up->members[i].process.pid && (up->members[i].is_ready || !ready_only);
	return count;
}

/* In good order; the second time at once. */
static void end_members(struct run *run)
{
	for (unsigned int i = 0; i < run->up.count; i++) {
		weft__child_signal_command(&run->up.members[i].process, run->ends ? SIGKILL : SIGTERM);
		weft__child_signal_command(&run->up.members[i].process, SIGCONT);
	}
	run->ends = true;
}

static void give_up(struct run *run)
{
	run->status = command_fail();
	end_members(run);
}

static void member_ended(struct run *run, struct up_member *member, int status)
{
	if (run->ends)
		return;
	if (run->is_up)
		print_ended(&run->up, member->name, status, count_running(&run->up, false));
	if (!run->is_up || !count_running(&run->up, false)) {
		weft_set_error(WEFT_EIO, "%s has ended %s", member->name,
			       run->is_up ? "as the last" : "before the cluster was up");
		give_up(run);
	}
}

static void take_signal(struct run *run, int fd)
{
	struct signalfd_siginfo info;

	if (read(fd, &info, sizeof info) == sizeof info && info.ssi_signo != SIGCHLD)
		end_members(run);
	for (struct up_member *member = run->up.members; member < run->up.members + run->up.count; member++)
		if (weft__child_has_ended(&member->process))
			member_ended(run, member, weft__child_reap(&member->process));
}

static int open_signals(void)
{
	sigset_t set;
	int fd;

	signal(SIGCHLD, SIG_DFL); /* where it is ignored, children vanish unseen */
	sigemptyset(&set);
	sigaddset(&set, SIGCHLD);
	sigaddset(&set, SIGINT);
	sigaddset(&set, SIGTERM);
	sigprocmask(SIG_BLOCK, &set, NULL);
	fd = signalfd(-1, &set, SFD_CLOEXEC);
	return fd < 0 ? weft_set_error(weft_error_from_errno(errno), "no descriptor for signals: %s", strerror(errno))
		      : fd;
}

/* A few at a time, so that those already running get enough CPU to answer probes. */
static void start_members(struct run *run, bool is_stalled)
{
	struct up *up = &run->up;

	while (!run->ends && up->started < up->count &&
	       (is_stalled || up->started - count_running(up, true) < STARTING_MAX)) {
		is_stalled = false;
		if (up_start_next(up) < 0)
			give_up(run);
	}
}

/* Members join the overlay a moment after they serve. The cluster is up without it too, so errors only end the wait. */
static void await_overlay(const struct up *up)
{
	struct cluster cluster = {0};
	uint64_t deadline_ns = cluster_deadline(&cluster);
	struct weft_control_opts opts;
	json_t *status;

	weft_control_opts_init(&opts, sizeof opts);
	opts.cluster = up->cluster;
	if (weft_control_open(&opts, deadline_ns, &cluster.control) < 0)
		return;
	while (weft_clock_now(weft_clock_real()) < deadline_ns &&
	       overlay_query(&cluster, json_pack("{ss}", "op", "status"), &status) == 0) {
		json_int_t alive = integer_field(json_object_get(status, "members"), "alive");

		json_decref(status);
		if (alive >= up->count)
			break;
		overlay_pause(&cluster, OVERLAY_POLL_NS);
	}
	cluster_disconnect(&cluster);
}

static int supervise(struct run *run)
{
	uint64_t began_ns = weft_clock_now(weft_clock_real());
	struct up *up = &run->up;
	int signal_fd = open_signals();

	if (signal_fd < 0 || up_prepare(up) < 0)
		give_up(run);
	start_members(run, false);
	while (count_running(up, false)) {
		struct pollfd fds[] = {{signal_fd, POLLIN, 0}, {up->notify_fd, POLLIN, 0}};
		/* Those that are starting may wait for a voter that has not been started. */
		bool is_stalled = poll(fds, 2, up->started < up->count ? START_ANYWAY_MS : -1) == 0;

		if (fds[0].revents)
			take_signal(run, signal_fd);
		if (fds[1].revents)
			up_listen(up);
		start_members(run, is_stalled);
		if (!run->is_up && count_running(up, true) == up->count) {
			run->is_up = true;
			await_overlay(up);
			(up->json ? print_up_json : print_up)(up,
							      (weft_clock_now(weft_clock_real()) - began_ns) / 1000000);
		}
		fflush(stdout);
	}
	for (unsigned int i = 0; !up->data_dir && i < up->count; i++) /* the recordings have ended with the cluster */
		(void)weft__saved_recordings_delete(up->cluster, up->members[i].name, getenv("WEFT_RUNTIME_DIR") ?: "");
	return run->status;
}

/* Else what is meant for the trial might go to a cluster that is in use, and the other way round. */
static int check_name_is_free(const char *cluster)
{
	struct weft_control *control = NULL;
	struct weft_control_opts opts;
	int rc;

	weft_control_opts_init(&opts, sizeof opts);
	opts.cluster = cluster;
	rc = weft_control_open(&opts, weft_clock_now(weft_clock_real()) + UINT64_C(5000000000), &control);
	weft_control_close(&control);
	if (rc == -WEFT_EINVAL)
		usage_error("%s", weft_last_error());
	if (rc == 0 || rc == -WEFT_ETIMEDOUT)
		return weft_set_error(WEFT_EEXIST,
				      "a member of cluster %s runs here already: name another by --cluster", cluster);
	return rc == -WEFT_ECONNREFUSED ? 0 : rc;
}

/* Fewer than there were might wait for a majority for ever. */
static void check_none_is_left_out(const struct up *up)
{
	char path[PATH_MAX];

	for (unsigned int count = UP_MEMBERS_MAX; up->data_dir && count > up->count; count--) {
		snprintf(path, sizeof path, "%s/" UP_NAME_FORMAT, up->data_dir, up->cluster, count);
		if (access(path, F_OK) == 0)
			usage_error("%s holds a cluster of %u members: say --members %u, or name another directory",
				    up->data_dir, count, count);
	}
}

int command_up(int argc, char **argv)
{
	static const struct argp argp = {
		.options = options,
		.parser = parse,
		.args_doc = "[-- WEFTD-OPTION...]",
		.doc = "Runs a local cluster for development, until Ctrl-C.\v"
		       "Each member is a weftd process named CLUSTER-N; other commands select one with --member. If a "
		       "member is killed, that is reported and the others keep running.",
	};
	struct run run = {.up = {.count = 3, .cluster = default_cluster()}};
	int rc;

	parse_arguments(&argp, argc, argv, &run.up);
	check_none_is_left_out(&run.up);
	rc = check_name_is_free(run.up.cluster);
	return rc < 0 ? cluster_status(rc) : supervise(&run);
}
