/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft cache serve`: a holder on a worker of its own, until SIGINT or SIGTERM.
 */
#include "cache/cache.h"

#include <signal.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <weft/cache_holder.h>
#include <weft/log.h>

static struct weft_worker *worker;

static void on_signal(int number)
{
	(void)number;
	weft_worker_stop(worker);
}

static void handle_signals(void (*handler)(int))
{
	sigaction(SIGINT, &(struct sigaction){.sa_handler = handler}, NULL);
	sigaction(SIGTERM, &(struct sigaction){.sa_handler = handler}, NULL);
}

static int run_serve(struct invocation *in)
{
	struct weft_cache_holder *holder = NULL;
	struct weft_cache_holder_opts opts;
	struct weft_worker_opts worker_opts;
	struct rlimit descriptors;
	int rc;

	if (getrlimit(RLIMIT_NOFILE, &descriptors) == 0) { /* each large blob takes one */
		descriptors.rlim_cur = descriptors.rlim_max;
		(void)setrlimit(RLIMIT_NOFILE, &descriptors);
	}
	weft_worker_opts_init(&worker_opts, sizeof worker_opts);
	worker_opts.idle = WEFT_IDLE_BLOCK;
	if (weft_worker_open(&worker_opts, &worker) < 0)
		return command_fail();
	weft_cache_holder_opts_init(&opts, sizeof opts);
	opts.cluster = in->cluster.name;
	opts.member = in->cluster.member;
	opts.budget_bytes = in->budget_bytes;
	opts.disk_dir = in->disk_dir;
	opts.disk_budget_bytes = in->disk_budget_bytes;
	opts.share_bytes = in->share_bytes;
	if (!secure_getenv("WEFT_LOG")) /* its warnings tell of lost blobs */
		weft_log_set_sink(weft_log_to_stderr, WEFT_LOG_WARN, NULL);
	handle_signals(on_signal);
	rc = weft_cache_holder_open(worker, &opts, &holder);
	if (rc == 0) {
		puts(in->cluster.json ? "{\"ready\":true}" : "the cache is ready");
		(void)fflush(stdout);
		weft_worker_run(worker);
	}
	handle_signals(SIG_IGN);
	weft_cache_holder_close(&holder);
	weft_worker_close(&worker);
	return rc < 0 ? command_fail() : 0;
}

static const struct argp_option serve_options[] = {
	{"budget", OPTION_BUDGET, "SIZE", 0, "the most memory for blobs (default: half of the host's or cgroup's)", 0},
	{"dir", OPTION_DIR, "DIR", 0, "keep pinned blobs in this directory across restarts", 0},
	{"dir-budget", OPTION_DIR_BUDGET, "SIZE", 0, "the most for blobs in that directory", 0},
	{"share", OPTION_SHARE, "SIZE", 0, "the most for one user (default: the whole budget)", 0},
	{"cluster", OPTION_CLUSTER, "NAME", 0, "the cluster name to serve under (default: $WEFT_CLUSTER, else weft)",
	 1},
	{"member", OPTION_MEMBER, "NAME", 0, "a name to select this cache by, if the host has several", 1},
	{"json", OPTION_JSON, NULL, 0, "print JSON", 1},
	{0}};
const struct subcommand cache_serve = {
	serve_options, NULL,     "Run a cache on a host without weftd. WEFT_ALLOWED_UIDS admits other users.", 0, 0,
	true,          run_serve};
