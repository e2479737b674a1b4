/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft cache stage`: puts a file or directory, and has each node of the Slurm job fetch it. Where no cache runs, it first starts
 * a weftd on each node, in a job step that lasts as long as the job.
 */
#include "cache/cache.h"

#include <errno.h>
#include <spawn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>
#include <weft/parse.h>

#define START_TIMEOUT_NS UINT64_C(120000000000)
#define POLL_NS UINT64_C(50000000)
#define FIRST_PORT 20000 /* jobs that share a node need different ports, below the ephemeral ones */
#define PORT_COUNT 10000

#define ON_EACH_NODE                                                                                  \
	"srun --overlap --kill-on-bad-exit --mpi=none --export=ALL --nodes=\"$SLURM_JOB_NUM_NODES\" " \
	"--ntasks=\"$SLURM_JOB_NUM_NODES\" --ntasks-per-node=1 "

/* Both get weft's path, the cluster's name and one more argument. The key travels on srun's input, and never gets a file name. */
static const char start_script[] =
	"exec >/dev/null; \"$1\" pki key | " ON_EACH_NODE "--job-name=weft-cache --input=all sh -ec '"
	"file=$(mktemp); exec 3<\"$file\" 4>\"$file\"; rm \"$file\"; cat >&4; PATH=${1%/*}:${1%/*}/../weftd:$PATH; "
	"WEFT_SECURITY=key WEFT_KEY_FILE=/proc/self/fd/3 exec weftd --cluster \"$2\" --log error --voters 1 "
	"--listen \"udp:$SLURMD_NODENAME:$3\" --discovery \"static udp:$4:$3\" "
	"--founders $((SLURM_NODEID == 0)) 4>&-' - \"$@\" \"$SLURMD_NODENAME\"";
/* Status 3 and 5: that node's weftd has not started or joined yet. */
static const char fetch_script[] =
	"exec " ON_EACH_NODE "--job-name=weft-stage --input=none sh -c 'end=$(($(date +%s) + 120)); "
	"until error=$(\"$1\" cache run ${2:+--cluster \"$2\"} \"$3\" -- true 2>&1); do status=$?; "
	"if [ $status != 3 ] && [ $status != 5 ] || [ $(date +%s) -gt $end ]; then "
	"echo \"$SLURMD_NODENAME: $error\" >&2; exit $status; fi; sleep 0.2; done' - \"$@\" >&2";

const char *cache_job_cluster(void)
{
	static char name[32];
	uint64_t job;

	if (weft_parse_number(secure_getenv("SLURM_JOB_ID") ?: "", 0, UINT32_MAX, &job) < 0)
		return NULL;
	snprintf(name, sizeof name, "job%u", (unsigned int)job);
	return name;
}

static int start_shell(const struct invocation *in, const char *script, const char *argument, pid_t *pid)
{
	char self[PATH_MAX] = "";
	const char *argv[] = {"sh", "-c", script, "-", self, in->cluster.name ?: "", argument, NULL};

	if (readlink("/proc/self/exe", self, sizeof self - 1) < 0 ||
	    (errno = posix_spawnp(pid, argv[0], NULL, NULL, (char *const *)(uintptr_t)argv, environ)))
		return weft_set_error(WEFT_EIO, "cannot run srun: %m");
	return 0;
}

static int start_caches(struct invocation *in)
{
	uint64_t deadline_ns = weft_clock_now(weft_clock_real()) + (in->cluster.timeout_ns ?: START_TIMEOUT_NS);
	char port[16];
	pid_t step = 0;
	int rc;

	in->cluster.name = in->cluster.name ?: secure_getenv("WEFT_CLUSTER") ?: cache_job_cluster();
	snprintf(port, sizeof port, "%u",
		 in->port
			 ?: FIRST_PORT + (unsigned int)(strtoul(cache_job_cluster() + strlen("job"), NULL, 10) %
							PORT_COUNT));
	rc = start_shell(in, start_script, port, &step);
	while (rc == 0 && (rc = cache_connect(in)) == -WEFT_ECONNREFUSED) {
		if (waitpid(step, NULL, WNOHANG) != 0)
			return weft_set_error(WEFT_EIO,
					      "cannot start weftd on the job's nodes; if port %s is taken, give --port",
					      port);
		if (weft_clock_now(weft_clock_real()) > deadline_ns)
			return weft_set_error(WEFT_ETIMEDOUT,
					      "timed out waiting for srun to start weftd on the job's nodes");
		rc = 0;
		cache_sleep(POLL_NS);
	}
	return rc;
}

static int fetch_on_all_nodes(const struct invocation *in, const char *id)
{
	pid_t step = 0;
	int status, rc = start_shell(in, fetch_script, id, &step);

	if (rc == 0 && (waitpid(step, &status, 0) < 0 || status != 0))
		return weft_set_error(WEFT_EIO, "%.300s has not reached all nodes of the job", in->arguments[0]);
	return rc;
}

static int run_stage(struct invocation *in)
{
	char text[WEFT_BLOB_ID_TEXT_BYTES];
	struct weft_blob_id id;
	int rc;

	if (!cache_job_cluster() || !secure_getenv("SLURMD_NODENAME") || !secure_getenv("SLURM_JOB_NUM_NODES"))
		return command_error(
			"this is not a node of a Slurm job; elsewhere, use `weft cache put` and `broadcast`");
	if (access(in->arguments[0], R_OK) < 0)
		return command_error("%s: %m", in->arguments[0]);
	rc = cache_connect(in);
	if (rc == -WEFT_ECONNREFUSED)
		rc = start_caches(in);
	/* A pin in the site's cache would outlast the job. */
	in->pin = in->cluster.name && strcmp(in->cluster.name, cache_job_cluster()) == 0;
	if (rc == 0)
		rc = cache_store(in, &id) ?: fetch_on_all_nodes(in, weft_blob_id_format(&id, text));
	if (rc == 0 && in->cluster.json)
		print_json_line(json_pack("{s:s}", "id", text));
	else if (rc == 0)
		puts(text);
	return cluster_status(rc);
}

static const struct argp_option stage_options[] = {
	FOLLOW_LINKS_OPTION,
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
