/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft cache stage`: puts a file or directory, and has each node of the Slurm job fetch it. Where no cache runs, it first starts
 * a weftd on each node, in a job step that lasts as long as the job.
 */
#include "cache/cache.h"

#include <errno.h>
#include <signal.h>
#include <spawn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>
#include <weft/parse.h>

#define START_TIMEOUT_NS UINT64_C(120000000000)
#define POLL_NS UINT64_C(50000000)
#define FIRST_PORT 20000 /* jobs that share a node need different ports, below the ephemeral ones */
#define PORT_COUNT 10000
#define LOG_BYTES 8192

#define ON_EACH_NODE                                                                                  \
	"srun --overlap --kill-on-bad-exit --mpi=none --export=ALL --nodes=\"$SLURM_JOB_NUM_NODES\" " \
	"--ntasks=\"$SLURM_JOB_NUM_NODES\" --ntasks-per-node=1 "

/* A node's own name often resolves to loopback there, which the other nodes cannot reach. */
#define OWN_ADDRESS                                                                                     \
	"$(case $(getent ahosts \"$SLURMD_NODENAME\") in (127.* | ::1* | \"\") set -- $(hostname -I); " \
	"echo \"${1:-127.0.0.1}\" ;; (*) echo \"$SLURMD_NODENAME\" ;; esac)"

/* Only advice, which is shown if weftd fails: the other socket may be bound to another address. */
#define CHECK_PORT                                                                                    \
	"! grep -qs \"^ *[0-9]*: [0-9A-F]*:$(printf %04X \"$3\") \" /proc/net/udp /proc/net/udp6 || " \
	"echo \"$SLURMD_NODENAME: a program uses UDP port $3; choose another port with --port\"; "

/* Both get weft's path, the cluster's name and one more argument. The key travels on srun's input, and never gets a file name. */
static const char start_script[] =
	"\"$1\" pki key | " ON_EACH_NODE "--job-name=weft-cache --input=all sh -ec '" CHECK_PORT
	"file=$(mktemp); exec 3<\"$file\" 4>\"$file\"; rm \"$file\"; cat >&4; PATH=${1%/*}:${1%/*}/../weftd:$PATH; "
	"WEFT_SECURITY=key WEFT_KEY_FILE=/proc/self/fd/3 exec weftd --cluster \"$2\" --log error --voters 1 "
	"--listen \"udp:" OWN_ADDRESS ":$3\" --discovery \"static udp:$4:$3\" "
	"--founders $((SLURM_NODEID == 0)) 4>&-' - \"$@\" \"" OWN_ADDRESS "\"";
/* Status 3 and 5: that node's weftd has not started or joined yet. */
static const char fetch_script[] =
	"exec " ON_EACH_NODE "--job-name=weft-stage --input=none sh -c 'end=$(($(date +%s) + 120)); "
	"until error=$(\"$1\" cache run ${2:+--cluster \"$2\"} \"$3\" -- true 2>&1); do status=$?; "
	"if [ $status != 3 ] && [ $status != 5 ] || [ $(date +%s) -gt $end ]; then "
	"echo \"$SLURMD_NODENAME: $error\" >&2; exit $status; fi; sleep 0.2; done' - \"$@\" >&2";

/* The job step that runs the caches. Its output is shown only after a failure, because Slurm reports its normal end as one. */
struct cache_step {
	pid_t pid;  /* 0 unless this command has started it */
	int log_fd; /* or -1 */
	bool has_ended;
};

const char *cache_job_cluster(void)
{
	static char name[32];
	uint64_t job;

	if (weft_parse_number(secure_getenv("SLURM_JOB_ID") ?: "", 0, UINT32_MAX, &job) < 0)
		return NULL;
	snprintf(name, sizeof name, "job%u", (unsigned int)job);
	return name;
}

/* output_fd takes standard output and error, unless it is -1. */
static int start_shell(const struct invocation *in, const char *script, const char *argument, int output_fd, pid_t *pid)
{
	char self[PATH_MAX] = "";
	const char *argv[] = {"sh", "-c", script, "-", self, in->cluster.name ?: "", argument, NULL};
	posix_spawn_file_actions_t actions;
	int error = readlink("/proc/self/exe", self, sizeof self - 1) < 0 ? errno
									  : posix_spawn_file_actions_init(&actions);

	if (!error) {
		for (int fd = STDOUT_FILENO; !error && output_fd >= 0 && fd <= STDERR_FILENO; fd++)
			error = posix_spawn_file_actions_adddup2(&actions, output_fd, fd);
		if (!error)
			error = posix_spawnp(pid, argv[0], &actions, NULL, (char *const *)(uintptr_t)argv, environ);
		posix_spawn_file_actions_destroy(&actions);
	}
	errno = error;
	return error ? weft_set_error(WEFT_EIO, "cannot run srun: %m") : 0;
}

static bool has_ended(struct cache_step *step)
{
	step->has_ended = step->has_ended || (step->pid && waitpid(step->pid, NULL, WNOHANG) != 0);
	return step->has_ended;
}

/* Shows what srun and weftd have said. If they have ended, that replaces the error. */
static int explain(struct cache_step *step, int rc)
{
	char text[LOG_BYTES] = "";

	if (step->log_fd < 0)
		return rc;
	(void)has_ended(step);
	if (pread(step->log_fd, text, sizeof text - 1, 0) > 0)
		fputs(text, stderr);
	if (!step->has_ended)
		return rc;
	return weft_set_error(WEFT_EIO, "cannot run weftd on the job's nodes");
}

/* Two commands that start caches at once would each get some nodes. A socket's name is a lock that leaves nothing behind. */
static bool try_lock(int fd)
{
	struct sockaddr_un address = {.sun_family = AF_UNIX};

	snprintf(address.sun_path + 1, sizeof address.sun_path - 1, "weft-cache-stage.%u.%s", geteuid(),
		 cache_job_cluster());
	return fd < 0 || bind(fd, (struct sockaddr *)&address, sizeof address) == 0 || errno != EADDRINUSE;
}

static int start_step(const struct invocation *in, struct cache_step *step)
{
	unsigned long job = strtoul(cache_job_cluster() + strlen("job"), NULL, 10);
	char port[16];

	snprintf(port, sizeof port, "%u", in->port ?: FIRST_PORT + (unsigned int)(job % PORT_COUNT));
	step->log_fd = memfd_create("weft-cache-stage", MFD_CLOEXEC);
	return step->log_fd < 0 ? weft_set_error(WEFT_EIO, "cannot run srun: %m")
				: start_shell(in, start_script, port, step->log_fd, &step->pid);
}

static int start_caches(struct invocation *in, struct cache_step *step)
{
	uint64_t deadline_ns = weft_clock_now(weft_clock_real()) + (in->cluster.timeout_ns ?: START_TIMEOUT_NS);
	int lock = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0), rc;

	in->cluster.name = in->cluster.name ?: secure_getenv("WEFT_CLUSTER") ?: cache_job_cluster();
	for (bool is_locked = false;; cache_sleep(POLL_NS)) {
		is_locked = is_locked || try_lock(lock);
		rc = cache_connect(in);
		if (rc != -WEFT_ECONNREFUSED || has_ended(step) ||
		    (is_locked && !step->pid && (rc = start_step(in, step)) < 0))
			break;
		if (weft_clock_now(weft_clock_real()) > deadline_ns) {
			rc = weft_set_error(WEFT_ETIMEDOUT,
					    "timed out waiting for srun to start weftd on the job's nodes");
			break;
		}
	}
	if (lock >= 0)
		close(lock);
	return rc;
}

static int fetch_on_all_nodes(const struct invocation *in, struct cache_step *caches, const char *id)
{
	pid_t fetch = 0, ended;
	int status = 0, rc = start_shell(in, fetch_script, id, -1, &fetch);

	if (rc < 0)
		return rc;
	while ((ended = waitpid(-1, &status, 0)) > 0 && ended != fetch) {
		if (ended == caches->pid) {
			caches->has_ended = true;
			kill(fetch, SIGTERM); /* it would wait for them */
		}
	}
	if (ended < 0 || status != 0 || caches->has_ended)
		return weft_set_error(WEFT_EIO, "%.300s has not reached all nodes of the job", in->arguments[0]);
	return 0;
}

static int run_stage(struct invocation *in)
{
	char text[WEFT_BLOB_ID_TEXT_BYTES];
	struct cache_step step = {.log_fd = -1};
	struct weft_blob_id id;
	int rc;

	if (!cache_job_cluster() || !secure_getenv("SLURMD_NODENAME") || !secure_getenv("SLURM_JOB_NUM_NODES"))
		return command_error(
			"this is not a node of a Slurm job; elsewhere, use `weft cache put` and `broadcast`");
	if (access(in->arguments[0], R_OK) < 0)
		return command_error("%s: %m", in->arguments[0]);
	rc = cache_connect(in);
	if (rc == -WEFT_ECONNREFUSED)
		rc = start_caches(in, &step);
	/* A pin in the site's cache would outlast the job. */
	in->pin = in->cluster.name && strcmp(in->cluster.name, cache_job_cluster()) == 0;
	if (rc == 0)
		rc = cache_store(in, &id) ?: fetch_on_all_nodes(in, &step, weft_blob_id_format(&id, text));
	if (rc == 0 && in->cluster.json)
		print_json_line(json_pack("{s:s}", "id", text));
	else if (rc == 0)
		puts(text);
	return cluster_status(rc < 0 ? explain(&step, rc) : 0);
}

static const struct argp_option stage_options[] = {
	FOLLOW_LINKS_OPTION,
	KEEP_HOLES_OPTION,
	{"port", OPTION_PORT, "PORT", 0, "the UDP port of the job's caches (default: derived from the job's id)", 0},
	CACHE_OPTIONS};
const struct subcommand cache_stage = {
	stage_options,
	"FILE|DIRECTORY",
	"Copy a file or directory to the cache of each node of a Slurm job, and print its id.",
	1,
	1,
	true,
	run_stage};
