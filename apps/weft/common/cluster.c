/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the commands that talk to a cluster share.
 */
#include "common/cluster.h"

#include "common/runtime_dir.h"

#include <stdlib.h>
#include <string.h>
#include <weft/clock.h>
#include <weft/errors.h>

#define TIMEOUT_DEFAULT_NS UINT64_C(5000000000)

error_t cluster_option(struct cluster *cluster, int key, const char *arg)
{
	switch (key) {
	case OPTION_CLUSTER:
		cluster->name = arg;
		return 0;
	case OPTION_MEMBER:
		cluster->member = arg;
		return 0;
	case OPTION_TIMEOUT:
		cluster->timeout_ns = parse_duration("--timeout", arg);
		return 0;
	case OPTION_JSON:
		cluster->json = true;
		return 0;
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

error_t cluster_parser(int key, char *arg, struct argp_state *state)
{
	return cluster_option(state->input, key, arg);
}

uint64_t cluster_deadline(const struct cluster *cluster)
{
	return weft_clock_now(weft_clock_real()) + (cluster->timeout_ns ? cluster->timeout_ns : TIMEOUT_DEFAULT_NS);
}

const char *cluster_scope(const struct cluster *cluster)
{
	return common_options.is_local && cluster->control ? weft_control_member(cluster->control) : NULL;
}

static void on_event(struct weft_control *control, enum weft_control_event event, void *user)
{
	struct cluster *cluster = user;

	cluster->is_replaced |= event == WEFT_CONTROL_OTHER_CLUSTER;
	if (cluster->on_event)
		cluster->on_event(control, event, user);
}

int cluster_connect(struct cluster *cluster)
{
	struct weft_control_opts opts;
	int rc;

	runtime_dir_adopt(cluster->name);
	weft_control_opts_init(&opts, sizeof opts);
	if (cluster->name)
		opts.cluster = cluster->name;
	opts.member = cluster->member;
	opts.wait_for_member = true; /* it may be restarting */
	opts.on_event = on_event;
	opts.user = cluster;
	rc = weft_control_open(&opts, cluster_deadline(cluster), &cluster->control);
	if (rc == 0)
		cluster->node = weft_control_node(cluster->control);
	else if (rc == -WEFT_ECONNREFUSED || rc == -WEFT_ETIMEDOUT)
		runtime_dir_explain(cluster->name);
	return rc == -WEFT_ENOENT ? command_fail() : cluster_status(rc); /* not what was asked for is missing */
}

void cluster_disconnect(struct cluster *cluster)
{
	if (cluster->is_monitored)
		weft_timer_cancel(weft_control_worker(cluster->control), &cluster->outage_timer);
	cluster->is_monitored = false;
	if (cluster->control)
		weft_control_close(&cluster->control);
	cluster->node = NULL;
}

int cluster_status(int error)
{
	if (error == 0)
		return 0;
	command_fail();
	switch (-error) {
	case WEFT_ENOENT:
		return STATUS_NOT_FOUND;
	case WEFT_ECONFLICT:
	case WEFT_EEXIST:
		return STATUS_CONFLICT;
	case WEFT_ECONNREFUSED:
	case WEFT_EUNREACHABLE:
	case WEFT_ETIMEDOUT:
	case WEFT_ESTALE:
	case WEFT_EBUSY:
		return STATUS_UNAVAILABLE;
	default:
		return 1;
	}
}
