/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The processes of a test of `weft perf`: children that serve, and this one, which measures.
 */
#include "common/command.h"
#include "perf/perf.h"

#include "floor.h"

#include <errno.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

void perf_name(char out[64], const char *role)
{
	char name[64];

	snprintf(name, sizeof name, "perf-%d-%s", (int)getpid(), role);
	perf_network_name(out, name);
}

/* The child's whole life. */
static _Noreturn void run_child(const struct perf_opts *opts, const char *name, const char *peer, int core,
				int (*serve)(struct perf_side *side))
{
	struct perf_side side;
	int rc;

	rc = perf_side_open(&side, opts, name, peer, core);
	if (rc == 0)
		rc = perf_network_tell(&side);
	if (rc == 0)
		rc = serve(&side);
	if (rc < 0)
		_exit(command_fail());
	weft_node_run(side.node);
	perf_side_close(&side);
	_exit(0);
}

int perf_child_start(const struct perf_opts *opts, const char *name, const char *peer, int core,
		     int (*serve)(struct perf_side *side), pid_t *out)
{
	pid_t child = floor_fork();

	if (child < 0)
		return weft_set_error(weft_error_from_errno(errno), "no further process: %s", strerror(errno));
	if (child == 0)
		run_child(opts, name, peer, core, serve);
	*out = child;
	return 0;
}

void perf_child_stop(pid_t child, int with_signal)
{
	if (child <= 0)
		return;
	kill(child, with_signal);
	waitpid(child, NULL, 0);
}

int perf_pair(const struct perf_opts *opts, int (*serve)(struct perf_side *side),
	      int (*measure)(struct perf_side *side, struct perf_result *result), struct perf_result *result)
{
	struct perf_opts server_opts = *opts, client_opts = *opts;
	char server[64], client[64];
	struct perf_side side = {0};
	struct perf_offer offer;
	cpu_set_t before;
	pid_t child = 0;
	int rc;

	perf_name(server, "server");
	perf_name(client, "client");
	server_opts.linger_ns = 1; /* we acknowledge nothing while we wait for its exit */
	rc = perf_network_offer(&server_opts, &offer);
	if (rc == 0)
		rc = perf_child_start(&server_opts, server, client, opts->core_server, serve, &child);
	if (rc < 0)
		return rc;
	sched_getaffinity(0, sizeof before, &before);
	rc = perf_network_take(&offer, server, &client_opts);
	if (rc == 0)
		rc = perf_side_open(&side, &client_opts, client, server, opts->core_client);
	side.peer_pid = child;
	if (rc == 0)
		rc = perf_explain(&side, measure(&side, result));
	if (rc == 0) {
		perf_result_cipher(result, side.peer);
		perf_figure_cpu(result, perf_cpu_ns(0) - side.cpu_ns[0], perf_cpu_ns(child) - side.cpu_ns[1]);
	}
	perf_child_stop(child, SIGTERM);
	perf_network_end(&offer);
	perf_side_close(&side);
	sched_setaffinity(0, sizeof before, &before);
	return rc;
}
