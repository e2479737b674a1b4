/* SPDX-License-Identifier: Apache-2.0 */
#include <weft_internal/data_cores.h>

#include <sys/param.h>

#define WORKER_MBPS 20000u       /* an estimate of what one worker encrypts and sends */
#define NEAR_CORES_PER_WORKER 4u /* the rest of the NIC's NUMA node is for programs */
#define CORES_PER_WORKER 8u      /* of the host, if the NIC's speed is unknown */
#define DEFAULT_WORKERS_MAX 4u   /* in that case */

unsigned int weft__data_worker_count(const struct weft_topology *topology, const struct weft__nic *nic,
				     unsigned int networks)
{
	struct weft_topology_summary summary;
	unsigned int near_cores;

	weft_topology_describe(topology, &summary);
	if (!nic->speed_mbps)
		return MIN(summary.cores / CORES_PER_WORKER / networks, DEFAULT_WORKERS_MAX);
	near_cores = weft_cpuset_count(&nic->cpus) / summary.smt ?: summary.cores;
	return MIN(howmany(nic->speed_mbps, WORKER_MBPS), near_cores / NEAR_CORES_PER_WORKER / networks);
}

void weft__planning_limits(const struct weft_topology *topology, const struct weft_cpuset *dedicated,
			   struct weft_cpu_limits *out)
{
	struct weft_topology_summary summary;
	struct weft_cpuset isolated;

	weft_topology_describe(topology, &summary);
	/* This process's limits say nothing about a machine that HWLOC_XMLFILE or HWLOC_SYNTHETIC describes. */
	if (!summary.this_machine) {
		weft_cpu_limits_none(out);
		weft_topology_cpus(topology, &out->affinity);
		return;
	}
	weft_cpu_limits_read(NULL, out);
	if (dedicated && !weft_cpuset_is_empty(&out->affinity)) {
		weft_cpuset_and(&isolated, &out->isolated, dedicated);
		weft_cpuset_or(&out->affinity, &out->affinity, &isolated);
	}
}
