/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The core plan, and its workers. Each is a node as that of `weft share`, which has nothing in common with the runner but rings
 * (docs/decisions/0049).
 */
#include "cores.h"

#include <stdio.h>
#include <stdlib.h>
#include <weft/log.h>

/* *out is left alone where the setting is unset. */
static int read_cpus(const struct cores *cores, const struct settings *settings, enum setting_id id,
		     struct weft_cpuset *cpus, const struct weft_cpuset **out)
{
	if (!settings->of[id].text)
		return 0;
	if (weft_topology_parse_cpus(cores->topology, settings->of[id].text, cpus) < 0)
		return settings_blame(settings, id, -WEFT_EINVAL);
	*out = cpus;
	return 0;
}

static int make_plan(struct cores *cores, const struct setup *setup, unsigned int workers, struct weft_plan **out)
{
	const char *devices[WORKERS_MAX];
	struct weft_cpu_limits limits;
	struct weft_cpuset for_workers;
	struct weft_plan_opts opts;

	weft_plan_opts_init(&opts, sizeof opts);
	opts.workers = workers;
	opts.idle = (enum weft_idle)setup->settings->of[SETTING_WORKER_IDLE].number;
	opts.near_devices = devices;
	for (; opts.near_count < setup->device_count; opts.near_count++)
		devices[opts.near_count] = setup->devices[opts.near_count];
	if (read_cpus(cores, setup->settings, SETTING_CONTROL_CORES, &cores->control, &opts.control_cpus) < 0 ||
	    read_cpus(cores, setup->settings, SETTING_WORKER_CORES, &for_workers, &opts.worker_cpus) < 0)
		return -WEFT_EINVAL;
	weft_cpu_limits_read(NULL, &limits);
	return weft_plan_open(cores->topology, &limits, &opts, out);
}

static unsigned int count_reasons(const struct weft_plan *plan)
{
	unsigned int count = 0;

	while (weft_plan_reason_at(plan, count))
		count++;
	return count;
}

/* The overlay gets a core only if that costs the other threads nothing, so that small hosts need no other settings. */
static void plan_overlay(struct cores *cores, const struct setup *setup)
{
	const struct weft_plan_entry *place;
	struct weft_plan *plan;

	if (make_plan(cores, setup, setup->share_count + 1, &plan) < 0)
		return;
	place = weft_plan_find(plan, WEFT_ROLE_WORKER, setup->share_count);
	if (place->shares_cpu || weft_cpuset_has(&cores->control, place->cpu) ||
	    count_reasons(plan) > count_reasons(cores->plan)) {
		weft_plan_close(&plan);
		return;
	}
	weft_plan_close(&cores->plan);
	cores->plan = plan;
	cores->overlay = place;
}

static int check_pinning(const struct weft_plan *plan)
{
	const struct weft_plan_reason *reason;

	for (unsigned int i = 0; (reason = weft_plan_reason_at(plan, i)); i++)
		if (reason->code == WEFT_PLAN_WORKERS_SHARE_CPU || reason->code == WEFT_PLAN_CONTROL_SHARES_CPU)
			return weft_set_error(WEFT_EDEGRADED, "pinning is required but not available: %s",
					      reason->text);
	return 0;
}

int cores_init(struct cores *cores, const struct setup *setup)
{
	struct weft_topology_opts opts;
	int rc;

	*cores = (struct cores){0};
	weft_topology_opts_init(&opts, sizeof opts);
	opts.devices = setup->device_count;
	rc = weft_topology_open(&opts, &cores->topology);
	if (rc == 0)
		rc = make_plan(cores, setup, setup->share_count, &cores->plan);
	if (rc < 0)
		return rc;
	if (setup->has_overlay)
		plan_overlay(cores, setup);
	/* All that were listed and that no worker has; and in any case the one that the plan has chosen. */
	for (unsigned int i = 0; i < setup->share_count; i++)
		weft_cpuset_remove(&cores->control, weft_plan_find(cores->plan, WEFT_ROLE_WORKER, i)->cpu);
	weft_cpuset_add(&cores->control, weft_plan_find(cores->plan, WEFT_ROLE_CONTROL, 0)->cpu);
	cores->data_count = setup->settings->of[SETTING_DATA_WORKERS].number ?: 1;
	cores->pool = cores->control;
	return setup->node.require & WEFT_REQUIRE_PINNING ? check_pinning(cores->plan) : 0;
}

/* Of the node's name, which would be taken for the setting `name`, or of its port. */
static void explain_taken(const struct share *share)
{
	char why[256];

	snprintf(why, sizeof why, "%s", weft_last_error());
	weft_set_error(WEFT_EADDRINUSE,
		       "each shared network of a machine needs a port and a name of its own, as in share: NAME=%s (%s)",
		       share->address, why);
}

/* A seccomp filter may forbid pinning, as systemd's ~@resources does. */
static int bind_to(const struct cores *cores, const struct setup *setup, const struct weft_cpuset *cpus)
{
	int rc = weft_topology_bind(cores->topology, cpus);

	if ((rc != -WEFT_EPERM && rc != -WEFT_ENOSYS) || setup->node.require & WEFT_REQUIRE_PINNING)
		return rc;
	weft_log(WEFT_LOG_WARN, "weftd", "degraded %s", weft_last_error());
	return 0;
}

static int start_worker(struct cores *cores, const struct setup *setup, unsigned int index)
{
	const struct weft_plan_entry *place = weft_plan_find(cores->plan, WEFT_ROLE_WORKER, index);
	const struct share *share = &setup->shares[index];
	struct weft_node_opts opts = setup->node;
	struct weft_cpuset allowed = cores->control;
	char cpu[16];
	int rc;

	snprintf(cpu, sizeof cpu, "%u", place->cpu);
	opts.name = share->name;
	opts.role = WEFT_NODE_MEMBER;
	opts.share = share->address;
	opts.listen = "none";
	opts.memory_max_bytes = setup->settings->of[SETTING_MEMORY].number;
	/* It only forwards packets, which their senders encrypt. */
	opts.security = *setup->security ? "none" : "";
	opts.key_file = opts.tls_dir = "";
	opts.members_only = false;
	opts.cores = cpu;
	opts.idle = place->idle;
	if (setenv("WEFT_MEMBER", share->name, 1) < 0)
		return weft_set_error(WEFT_ENOMEM, "no memory for a name");
	/* A node plans within its opener's mask: so its slow thread can only go to a control core. */
	weft_cpuset_add(&allowed, place->cpu);
	rc = bind_to(cores, setup, &allowed);
	if (rc == 0)
		rc = weft_node_open(&opts, &cores->workers[index]);
	if (rc == -WEFT_EADDRINUSE)
		explain_taken(share);
	if (rc < 0)
		return settings_blame(setup->settings, SETTING_SHARE, rc);
	weft_log(WEFT_LOG_INFO, "weftd", "worker %u cpu %s shares %s as %s", index, cpu, share->address, share->name);
	return 0;
}

int cores_occupy(struct cores *cores, const struct setup *setup)
{
	const struct weft_plan_reason *reason;
	int rc = 0;

	for (unsigned int i = 0; (reason = weft_plan_reason_at(cores->plan, i)); i++)
		weft_log(WEFT_LOG_WARN, "weftd", "degraded %s", reason->text);
	/* The first comes last: its name stays in the environment, where the member's "member:" looks. */
	for (unsigned int i = setup->share_count; rc == 0 && i-- > 0;)
		rc = start_worker(cores, setup, i);
	return rc < 0 ? rc : bind_to(cores, setup, &cores->control);
}

int cores_bind(const struct cores *cores, const struct setup *setup, const struct weft_plan_entry *place)
{
	struct weft_cpuset cpus = {0};

	if (!place)
		return 0;
	weft_cpuset_add(&cpus, place->cpu);
	return bind_to(cores, setup, &cpus);
}

void cores_fini(struct cores *cores)
{
	for (unsigned int i = 0; i < WORKERS_MAX; i++)
		weft_node_close(&cores->workers[i]);
	weft_plan_close(&cores->plan);
	weft_topology_close(&cores->topology);
}
