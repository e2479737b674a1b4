/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a long-running command from waiting in silence for a cluster that is unavailable, or will never return.
 */
#include "common/cluster.h"

#include <unistd.h>
#include <weft/config.h>

#define CHECK_NS UINT64_C(500000000)
#define REPORT_CHECKS 3 /* so that an election or a quick restart goes unreported */

static void report(const char *text)
{
	weft_set_error(WEFT_EUNREACHABLE, "%s", text);
	command_fail();
}

/* Any local read tells whether the member is current. */
static bool is_available(struct weft_control *control)
{
	struct weft_config_entry entry;

	return weft_config_get(control, "default", "any", WEFT_CONFIG_LOCAL, NULL, 0, &entry) != -WEFT_ESTALE;
}

static void check(struct weft_timer *timer, void *user)
{
	struct cluster *cluster = user;
	struct weft_worker *worker = weft_control_worker(cluster->control);
	struct weft_error_scope scope;

	weft_error_scope_begin(&scope);
	if (cluster->is_replaced) {
		if (cluster->replaced_checks++ && !cluster->stops_itself) {
			report("the cluster was replaced by a new one with the same name: run the command again");
			_exit(flush_output(STATUS_UNAVAILABLE));
		}
	} else if (is_available(cluster->control)) {
		if (cluster->failed_checks >= REPORT_CHECKS)
			report("the cluster is available again");
		cluster->failed_checks = 0;
	} else if (++cluster->failed_checks == REPORT_CHECKS) {
		report(weft_control_member(cluster->control)
			       ? "waiting for the cluster: weftd is stalled or cannot reach a leader; see `weft status`"
			       : "waiting for the cluster: weftd is not running on this host");
	}
	weft_error_scope_end(&scope, 0);
	weft_timer_set(worker, timer, weft_worker_now(worker) + CHECK_NS);
}

void cluster_monitor(struct cluster *cluster)
{
	struct weft_worker *worker = weft_control_worker(cluster->control);

	cluster->is_monitored = true;
	weft_timer_init(&cluster->outage_timer, check, cluster);
	weft_timer_set(worker, &cluster->outage_timer, weft_worker_renew_now(worker) + CHECK_NS);
}
