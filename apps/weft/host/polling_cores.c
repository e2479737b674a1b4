/* SPDX-License-Identifier: Apache-2.0 */
#include "host/polling_cores.h"

#include <stdio.h>
#include <sys/param.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/net.h>
#include <weft_internal/claims.h>
#include <weft_internal/data_cores.h>

/* Slurm numbers the hardware threads core by core, whatever the kernel calls them. */
const char *slurm_cpu_list(const struct weft_topology *topology, const struct weft_cpuset *cpus,
			   char out[CPU_LIST_BYTES])
{
	struct weft_cpuset ids = {0}, common;
	struct weft_topology_core core;

	for (unsigned int i = 0, id = 0; weft_topology_core_at(topology, i, &core); i++) {
		weft_cpuset_and(&common, &core.cpus, cpus);
		for (unsigned int end = id + weft_cpuset_count(&core.cpus); id < end; id++)
			if (!weft_cpuset_is_empty(&common))
				weft_cpuset_add(&ids, id);
	}
	return weft_cpuset_format(&ids, out, CPU_LIST_BYTES);
}

static int make_plan(const struct polling_cores *cores, const struct weft_topology *topology,
		     const struct weft__nic *nic, struct weft_plan **out)
{
	int claims_fd = weft__claims_open();
	struct weft_cpu_limits limits;
	struct weft_cpuset all, taken;
	struct weft_plan_opts opts;

	weft__claimed_cpus(claims_fd, &taken);
	if (claims_fd >= 0)
		close(claims_fd);
	weft_topology_cpus(topology, &all);
	weft__planning_limits(topology, cores->is_dedicated ? &all : NULL, &limits);
	weft_plan_opts_init(&opts, sizeof opts);
	opts.workers = cores->count;
	opts.near_cpus = &nic->cpus;
	opts.near_count = nic->numa_node >= 0;
	opts.taken_cpus = &taken;
	return weft_plan_open(topology, &limits, &opts, out);
}

int polling_cores_choose(struct polling_cores *cores, const struct weft__nic *nic, bool is_dpdk)
{
	struct weft_topology *topology;
	struct weft_plan *plan = NULL;
	struct weft_cpuset cpus = {0};
	int rc;

	if (!cores->is_dedicated && !is_dpdk)
		return 0;
	rc = weft_topology_open(NULL, &topology);
	if (rc < 0)
		return rc;
	if (!cores->count)
		cores->count = MIN(weft__data_worker_count(topology, nic, 1),
				   cores->is_dedicated ? WEFT__NIC_WORKERS_MAX : WEFT_NET_QUEUES_MAX)
				       ?: 1;
	rc = make_plan(cores, topology, nic, &plan);
	for (unsigned int i = 0; rc == 0 && i < cores->count; i++) {
		const struct weft_plan_entry *place = weft_plan_find(plan, WEFT_ROLE_WORKER, i);

		weft_cpuset_add(&cpus, place->cpu);
		if (cores->is_dedicated && place->shares_cpu)
			rc = weft_set_error(
				WEFT_ERANGE,
				"--dedicate-cores: this host has too few CPUs to dedicate %u and keep one for the rest",
				cores->count);
	}
	weft_cpuset_format(&cpus, cores->cpus, sizeof cores->cpus);
	slurm_cpu_list(topology, &cpus, cores->slurm_cpus);
	weft_plan_close(&plan);
	weft_topology_close(&topology);
	return rc;
}

void polling_cores_print(const struct polling_cores *cores)
{
	if (!*cores->cpus)
		return;
	printf("weftd polls on CPU %s even without traffic%s.\n"
	       "Keep jobs away: in slurm.conf, give this node CpuSpecList=%s, and set TaskPluginParam=SlurmdOffSpec.\n",
	       cores->cpus, cores->is_dedicated ? "" : ", because DPDK has no interrupt", cores->slurm_cpus);
}
