/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft share ADDRESS`: the member of a machine, whose network the other processes use.
 */
#include "common/command.h"
#include "common/security.h"
#include "common/stream.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>

static const struct argp_option options[] = {
	{"name", 'n', "NAME", 0, "name the network, if the host shares several (default: $WEFT_MEMBER, else member)",
	 0},
	{"security", 's', "MODE", 0, SECURITY_HELP, 0},
	{"cores", 'c', "LIST", 0, "run on these CPUs: numbers as in 0-3,8, or hwloc locations", 0},
	{"spin", 'S', NULL, 0, "busy-poll: for a dedicated core, and for drivers that cannot wake a worker", 0},
	{0},
};

struct sharing {
	const char *address, *name;
	struct weft_node_opts opts;
	struct weft_node *node;
};

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct sharing *sharing = state->input;

	switch (key) {
	case 'n':
		stream_check_name(arg, false);
		sharing->name = arg;
		return 0;
	case 's':
		sharing->opts.security = arg;
		return 0;
	case 'c':
		sharing->opts.cores = arg;
		return 0;
	case 'S':
		sharing->opts.idle = WEFT_IDLE_SPIN;
		return 0;
	case ARGP_KEY_ARG:
		if (sharing->address)
			usage_error("one ADDRESS, not also '%.40s'", arg);
		sharing->address = arg;
		return 0;
	case ARGP_KEY_END:
		if (!sharing->address)
			usage_error("which ADDRESS? Such as udp:10.0.0.1:7000");
		return 0;
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

/* ---- running ---- */

/* Each process that uses the network takes some descriptors. */
static void raise_limit(void)
{
	struct rlimit limit;

	if (getrlimit(RLIMIT_NOFILE, &limit) == 0) {
		limit.rlim_cur = limit.rlim_max;
		setrlimit(RLIMIT_NOFILE, &limit);
	}
}

static int run(struct sharing *sharing)
{
	int rc;

	if (sharing->name && setenv("WEFT_MEMBER", sharing->name, 1) < 0)
		return weft_set_error(WEFT_ENOMEM, "no memory for a name");
	sharing->opts.name = sharing->name ? sharing->name : getenv("WEFT_MEMBER");
	if (!sharing->opts.name || !*sharing->opts.name)
		sharing->opts.name = WEFT_SWITCH_NAME;
	sharing->opts.role = WEFT_NODE_MEMBER;
	sharing->opts.share = sharing->address;
	sharing->opts.listen = sharing->opts.peers = "none";
	raise_limit();
	rc = weft_node_open(&sharing->opts, &sharing->node);
	if (rc == -WEFT_EINVAL || rc == -WEFT_ENODEV || rc == -WEFT_EACCES || rc == -WEFT_ENOTSUP)
		usage_error("%s", weft_last_error());
	if (rc < 0)
		return rc;
	fprintf(stderr, "weft share: %s is shared as %s\n", sharing->address, sharing->opts.name);
	rc = weft_node_run(sharing->node);
	weft_node_close(&sharing->node);
	return rc;
}

int command_share(int argc, char **argv)
{
	static const struct argp argp = {
		options, parse, "ADDRESS",
		.doc = "Lets the other processes on this host use the network at ADDRESS, such as udp:10.0.0.1:7000, until SIGINT or "
		       "SIGTERM: they listen on member: and send to member:HOST:PORT.\v"
		       "`weft info --live` shows their traffic. If this command is killed and restarted at once, they resume."};
	struct sharing sharing = {0};

	weft_node_opts_init(&sharing.opts, sizeof sharing.opts);
	parse_arguments(&argp, argc, argv, &sharing);
	return run(&sharing) < 0 ? command_fail() : 0;
}
