/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The core plan, and the shared networks. Each is a node like that of `weft share` (docs/decisions/0049).
 */
#include "cores.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft_internal/claims.h>
#include <weft_internal/data_cores.h>
#include <weft_internal/plan_place.h>

#define SPARE_CORES 2u /* that must be left for programs before workers spin */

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
	const char *devices[SHARES_MAX];
	struct weft_cpu_limits limits;
	struct weft_cpuset for_workers, near[SHARES_MAX];
	struct weft_plan_opts opts;

	weft_plan_opts_init(&opts, sizeof opts);
	opts.workers = workers;
	opts.idle = (enum weft_idle)setup->settings->of[SETTING_WORKER_IDLE].number;
	opts.near_devices = devices;
	for (; setup->device_count && opts.near_count < setup->share_count; opts.near_count++)
		devices[opts.near_count] = setup->devices[opts.near_count % setup->device_count];
	for (; !setup->device_count && opts.near_count < MAX(setup->share_count, 1); opts.near_count++)
		near[opts.near_count] = cores->nics[opts.near_count].cpus;
	opts.near_cpus = setup->device_count ? NULL : near;
	opts.taken_cpus = &cores->taken;
	if (read_cpus(cores, setup->settings, SETTING_CONTROL_CORES, &cores->control, &opts.control_cpus) < 0 ||
	    read_cpus(cores, setup->settings, SETTING_WORKER_CORES, &for_workers, &opts.worker_cpus) < 0)
		return -WEFT_EINVAL;
	weft__planning_limits(cores->topology, opts.worker_cpus, &limits);
	return weft_plan_open(cores->topology, &limits, &opts, out);
}

static unsigned int count_reasons(const struct weft_plan *plan)
{
	unsigned int count = 0;

	while (weft_plan_reason_at(plan, count))
		count++;
	return count;
}

/* Whether the settings pin the workers, whoever else has their cores. */
static bool is_pinning_forced(const struct setup *setup)
{
	return setup->settings->of[SETTING_WORKER_CORES].text || setup->node.require & WEFT_REQUIRE_PINNING;
}

/* Plans that many workers instead, if this costs the other threads nothing. So small hosts need no other settings. */
static bool try_plan(struct cores *cores, const struct setup *setup, unsigned int workers)
{
	const struct weft_plan_entry *last;
	struct weft_plan *plan;

	if (make_plan(cores, setup, workers, &plan) < 0)
		return false;
	last = weft_plan_find(plan, WEFT_ROLE_WORKER, workers - 1);
	if (last->shares_cpu || (weft__plan_place(last)->is_taken && !is_pinning_forced(setup)) ||
	    weft_cpuset_has(&cores->control, last->cpu) || count_reasons(plan) > count_reasons(cores->plan)) {
		weft_plan_close(&plan);
		return false;
	}
	weft_plan_close(&cores->plan);
	cores->plan = plan;
	cores->placed_count = workers;
	return true;
}

/* How many queues a shared network has at most, unless data_workers says otherwise. */
static unsigned int usual_queues(const struct setup *setup, const struct share *share)
{
	const struct setting *of = setup->settings->of;

	if (!(share->net->caps & WEFT_NET_QUEUES))
		return 1;
	if (strcmp(share->net->name, "dpdk") != 0)
		return DATA_WORKERS_MAX;
	if (of[SETTING_DPDK_QUEUES].text)
		return (unsigned int)of[SETTING_DPDK_QUEUES].number;
	/* The other end of a virtual device would need as many. */
	return of[SETTING_DPDK_DEVICE].text && !strstr(of[SETTING_DPDK_DEVICE].text, "net_") ? DATA_WORKERS_MAX : 1;
}

static unsigned int default_workers(const struct cores *cores, const struct setup *setup)
{
	unsigned int networks = MAX(setup->share_count, 1), count = 1;

	for (unsigned int i = 0; i < networks; i++)
		count = MAX(count, weft__data_worker_count(cores->topology, &cores->nics[i], networks));
	count = MIN(count, DATA_WORKERS_MAX / networks);
	for (unsigned int i = 0; i < setup->share_count; i++)
		count = MIN(count, usual_queues(setup, &setup->shares[i]));
	return MAX(count, 1);
}

static int plan_workers(struct cores *cores, const struct setup *setup)
{
	unsigned int given = (unsigned int)setup->settings->of[SETTING_DATA_WORKERS].number;
	unsigned int networks = MAX(setup->share_count, 1);
	bool has_network = setup->share_count || *setup->node.listen, has_overlay_core;
	int rc;

	weft_plan_close(&cores->plan);
	cores->overlay = NULL;
	cores->worker_count = setup->share_count || setup->has_overlay ? networks * MAX(given, 1) : 0;
	cores->placed_count = setup->share_count || given ? cores->worker_count : 0;
	rc = make_plan(cores, setup, cores->placed_count, &cores->plan);
	if (rc < 0 || !cores->worker_count)
		return rc;
	/* The first data worker comes before the overlay, and the overlay before further ones. */
	if (!cores->placed_count && has_network)
		try_plan(cores, setup, 1);
	has_overlay_core = setup->has_overlay && try_plan(cores, setup, cores->placed_count + 1);
	for (unsigned int n = given || !has_network ? 1 : default_workers(cores, setup); n > 1; n--)
		if (try_plan(cores, setup, n * networks + has_overlay_core)) {
			cores->worker_count = n * networks;
			break;
		}
	if (has_overlay_core)
		cores->overlay = weft_plan_find(cores->plan, WEFT_ROLE_WORKER, --cores->placed_count);
	return 0;
}

const struct weft_plan_entry *cores_worker(const struct cores *cores, unsigned int index)
{
	return index < cores->placed_count ? weft_plan_find(cores->plan, WEFT_ROLE_WORKER, index) : NULL;
}

/* The CPUs that weftd may use and has no other use for. If there are none, the scheduler chooses among all that it may use. */
static void plan_pool(struct cores *cores, const struct setup *setup)
{
	const struct weft_plan_entry *place;
	struct weft_cpu_limits limits;
	struct weft_cpuset allowed;

	weft__planning_limits(cores->topology, NULL, &limits);
	allowed = setup->settings->of[SETTING_CONTROL_CORES].text ? cores->control : limits.affinity;
	for (unsigned int cpu = 0; cpu < WEFT_CPU_MAX; cpu++)
		if (weft_cpuset_has(&limits.isolated, cpu) && !weft_cpuset_has(&cores->control, cpu))
			weft_cpuset_remove(&allowed, cpu);
	cores->pool = allowed;
	for (unsigned int i = 0; (place = weft_plan_at(cores->plan, i)); i++)
		weft_cpuset_remove(&cores->pool, place->cpu);
	if (!weft_cpuset_count(&cores->pool))
		cores->pool = weft_cpuset_count(&allowed) ? allowed : cores->control;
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

/* Job launchers ignore claims, so a worker that can be woken spins only on a core that the operator has named. */
static bool wants_spin(const struct cores *cores, const struct setup *setup, unsigned int share)
{
	const struct weft_net_driver *net = setup->shares[share].net;

	if (net->caps & WEFT_NET_WAKES && !setup->settings->of[SETTING_WORKER_CORES].text)
		return false;
	return strcmp(net->name, "udp") != 0 || (!share && cores->has_rdma);
}

enum weft_idle cores_idle(const struct cores *cores, const struct setup *setup, unsigned int index)
{
	const struct weft_plan_entry *place = cores_worker(cores, index);
	struct weft_topology_summary summary;

	weft_topology_describe(cores->topology, &summary);
	if (strcmp(setup->settings->of[SETTING_WORKER_IDLE].origin, "default") != 0 || !setup->share_count ||
	    !wants_spin(cores, setup, index % setup->share_count) || !cores->is_pinned ||
	    weft__plan_place(place)->is_taken || place->shares_cpu || place->shares_core ||
	    summary.cores < weft_plan_count(cores->plan) + SPARE_CORES)
		return place->idle;
	for (unsigned int i = 0; i < count_reasons(cores->plan); i++)
		if (weft_plan_reason_at(cores->plan, i)->code == WEFT_PLAN_QUOTA)
			return place->idle;
	return WEFT_IDLE_SPIN;
}

const char *cores_degraded(const struct cores *cores, const struct setup *setup, unsigned int i)
{
	if (i < count_reasons(cores->plan))
		return weft_plan_reason_at(cores->plan, i)->text;
	for (unsigned int share = 0; i == count_reasons(cores->plan) && share < setup->share_count; share++) {
		enum weft_idle idle = cores_idle(cores, setup, share);

		if (!(setup->shares[share].net->caps & WEFT_NET_WAKES) && idle != WEFT_IDLE_SPIN &&
		    idle != WEFT_IDLE_YIELD)
			return "idle DPDK workers sleep, which delays sparse packets by up to 1 ms: worker_idle spin avoids that, and keeps their cores busy";
	}
	return NULL;
}

/* Whether the plan's i-th worker polls without traffic. */
static bool always_polls(const struct cores *cores, const struct setup *setup, unsigned int i)
{
	if (i >= cores->placed_count)
		return cores->overlay->idle == WEFT_IDLE_SPIN;
	return cores_idle(cores, setup, i) == WEFT_IDLE_SPIN ||
	       (setup->share_count && !(setup->shares[i % setup->share_count].net->caps & WEFT_NET_WAKES));
}

static bool claim_workers(const struct cores *cores, const struct setup *setup)
{
	bool is_forced = is_pinning_forced(setup);
	const struct weft_plan_entry *place;

	for (unsigned int i = 0; (place = weft_plan_find(cores->plan, WEFT_ROLE_WORKER, i)); i++) {
		struct weft__claim claim = {.cpu = place->cpu,
					    .role = place == cores->overlay ? WEFT__CLAIM_OVERLAY : WEFT__CLAIM_DATA,
					    .is_far = weft__plan_place(place)->is_far,
					    .always_polls = always_polls(cores, setup, i)};

		if ((!weft__claim_add(cores->claims_fd, claim, is_forced) || weft__plan_place(place)->is_taken) &&
		    !is_forced) {
			weft__claims_release(cores->claims_fd);
			return false;
		}
	}
	return true;
}

/* Plans again while other processes change their claims meanwhile. */
static int plan_and_claim(struct cores *cores, const struct setup *setup)
{
	unsigned int attempts = 0;
	struct weft_cpuset before;
	int rc;

	cores->claims_fd = weft__claims_open();
	weft__claimed_cpus(cores->claims_fd, &cores->taken);
	do {
		before = cores->taken;
		rc = plan_workers(cores, setup);
		cores->is_pinned = true; /* the claims describe pinned workers */
		cores->is_pinned = rc == 0 && claim_workers(cores, setup);
		weft__claimed_cpus(cores->claims_fd, &cores->taken);
	} while (rc == 0 && !cores->is_pinned && !weft_cpuset_equal(&before, &cores->taken) &&
		 ++attempts < WEFT__CLAIM_ATTEMPTS);
	return rc;
}

/* Without a core of their own, the control threads run wherever the scheduler finds room. */
static void claim_control(struct cores *cores, const struct setup *setup)
{
	bool is_forced = setup->settings->of[SETTING_CONTROL_CORES].text || setup->node.require & WEFT_REQUIRE_PINNING;

	if (!is_forced &&
	    (cores->claims_fd < 0 || !cores->is_pinned || weft__plan_place(weft_plan_at(cores->plan, 0))->is_taken)) {
		cores->control = cores->allowed;
		return;
	}
	for (unsigned int cpu = 0; cpu < WEFT_CPU_MAX; cpu++)
		if (weft_cpuset_has(&cores->control, cpu))
			(void)weft__claim_add(cores->claims_fd,
					      (struct weft__claim){.cpu = cpu, .role = WEFT__CLAIM_CONTROL}, true);
}

int cores_init(struct cores *cores, const struct setup *setup, bool is_dry_run)
{
	struct weft_topology_opts opts;
	struct weft_cpu_limits limits;
	int rc;

	*cores = (struct cores){.is_pinned = true};
	if (!is_dry_run)
		data_network_wait(setup);
	for (unsigned int i = 0; i < MAX(setup->share_count, 1); i++)
		data_network_nic(setup, i, &cores->nics[i]);
	data_network_list(setup, cores->nics, cores->data_networks);
	cores->has_rdma = *cores->data_networks && strncmp(cores->data_networks, "udp:", 4) != 0 &&
			  data_network_opens_rdma(setup, is_dry_run);
	weft_topology_opts_init(&opts, sizeof opts);
	opts.devices = setup->device_count;
	rc = weft_topology_open(&opts, &cores->topology);
	if (rc == 0)
		rc = is_dry_run ? plan_workers(cores, setup) : plan_and_claim(cores, setup);
	if (rc < 0)
		return rc;
	weft__planning_limits(cores->topology, NULL, &limits);
	cores->allowed = limits.affinity;
	if (weft_cpuset_is_empty(&cores->allowed))
		weft_topology_cpus(cores->topology, &cores->allowed);
	/* All that were listed and that no worker has; and in any case the one that the plan has chosen. */
	for (unsigned int i = 0; i < cores->placed_count; i++)
		weft_cpuset_remove(&cores->control, cores_worker(cores, i)->cpu);
	weft_cpuset_add(&cores->control, weft_plan_find(cores->plan, WEFT_ROLE_CONTROL, 0)->cpu);
	plan_pool(cores, setup);
	if (!is_dry_run)
		claim_control(cores, setup);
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

/* An unpinned worker stays on the NUMA node of its planned core, if the plan knows where the NIC is. */
static int bind_unpinned(const struct cores *cores, const struct setup *setup, const struct weft_plan_entry *place)
{
	struct weft_topology_numa numa;
	struct weft_cpuset near = {0};

	if ((setup->device_count || cores->nics[0].numa_node >= 0) &&
	    weft_topology_numa_at(cores->topology, place->numa, &numa))
		weft_cpuset_and(&near, &numa.cpus, &cores->allowed);
	return bind_to(cores, setup, weft_cpuset_is_empty(&near) ? &cores->allowed : &near);
}

static int open_share(struct cores *cores, const struct setup *setup, unsigned int index)
{
	const struct share *share = &setup->shares[index];
	struct weft_node_opts opts = setup->node;
	struct weft_cpuset allowed = cores->control, own = {0};
	char cpus[256];
	int rc;

	for (unsigned int i = index; i < cores->worker_count; i += setup->share_count) {
		weft_cpuset_add(&own, cores_worker(cores, i)->cpu);
		weft_cpuset_add(&allowed, cores_worker(cores, i)->cpu);
	}
	opts.share_queues = opts.worker_count = cores->worker_count / setup->share_count;
	opts.name = share->name;
	opts.role = WEFT_NODE_MEMBER;
	opts.share = share->address;
	opts.listen = "none";
	opts.memory_max_bytes = setup_memory_for(setup, opts.worker_count);
	/* It only forwards packets, which their senders encrypt. */
	opts.security = *setup->security ? "none" : "";
	opts.key_file = opts.tls_dir = "";
	opts.members_only = false;
	opts.cores = cores->is_pinned ? weft_cpuset_format(&own, cpus, sizeof cpus) : NULL;
	opts.idle = cores_idle(cores, setup, index);
	if (setenv("WEFT_MEMBER", share->name, 1) < 0 ||
	    setenv("WEFT_DATA_NETWORKS", index ? "" : cores->data_networks, 1) < 0)
		return weft_set_error(WEFT_ENOMEM, "no memory for a name");
	/* A node plans within its opener's mask: so its slow thread can only go to a control core. */
	rc = cores->is_pinned ? bind_to(cores, setup, &allowed)
			      : bind_unpinned(cores, setup, cores_worker(cores, index));
	if (rc == 0)
		rc = weft_node_open(&opts, &cores->shares[index]);
	if (rc == -WEFT_EADDRINUSE)
		explain_taken(share);
	if (rc < 0)
		return settings_blame(setup->settings, SETTING_SHARE, rc);
	if (share->net->caps & WEFT_NET_OWNS && strcmp(share->name, WEFT_SWITCH_NAME) == 0)
		cores->marker_fd = weft__nic_announce_shared_dpdk(cores->nics[index].speed_mbps);
	if (!cores->is_pinned)
		weft_log(WEFT_LOG_INFO, "weftd", "shares %s as %s without dedicated cores cause %s", share->address,
			 share->name,
			 cores->claims_fd < 0 ? "the claims of other processes cannot be seen" : "too few are free");
	for (unsigned int i = index; cores->is_pinned && i < cores->worker_count; i += setup->share_count)
		weft_log(WEFT_LOG_INFO, "weftd", "worker %u cpu %u shares %s as %s", i, cores_worker(cores, i)->cpu,
			 share->address, share->name);
	return 0;
}

int cores_occupy(struct cores *cores, const struct setup *setup)
{
	const char *reason;
	int rc = 0;

	for (unsigned int i = 0; (reason = cores_degraded(cores, setup, i)); i++)
		weft_log(WEFT_LOG_WARN, "weftd", "degraded %s", reason);
	data_network_serve_settings(setup, &cores->host_settings);
	/* The first comes last: its name stays in the environment, where the member's "member:" looks. */
	for (unsigned int i = setup->share_count; rc == 0 && i-- > 0;)
		rc = open_share(cores, setup, i);
	return rc < 0 ? rc : bind_to(cores, setup, &cores->control);
}

int cores_bind(const struct cores *cores, const struct setup *setup, const struct weft_plan_entry *place)
{
	struct weft_cpuset cpus = {0};

	if (!place)
		return 0;
	weft_cpuset_add(&cpus, place->cpu);
	return cores->is_pinned ? bind_to(cores, setup, &cpus) : bind_unpinned(cores, setup, place);
}

void cores_fini(struct cores *cores)
{
	for (unsigned int i = 0; i < SHARES_MAX; i++)
		weft_node_close(&cores->shares[i]);
	weft_plan_close(&cores->plan);
	weft_topology_close(&cores->topology);
	weft__host_settings_stop(&cores->host_settings);
	if (cores->claims_fd > 0)
		close(cores->claims_fd);
	if (cores->marker_fd > 0)
		close(cores->marker_fd);
}
