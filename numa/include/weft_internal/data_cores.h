/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The inputs of weftd's core plan, which `weft init` and `weft join` need too; not installed. Thread: any.
 */
#ifndef WEFT_INTERNAL_DATA_CORES_H
#define WEFT_INTERNAL_DATA_CORES_H

#include <weft/plan.h>
#include <weft_internal/nic.h>

#define WEFT__NIC_WORKERS_MAX 16u /* of the setting data_workers */

/* The default number of data workers for one of so many NICs. It may be 0 on a small host. */
unsigned int weft__data_worker_count(const struct weft_topology *topology, const struct weft__nic *nic,
				     unsigned int networks);
/*
 * Gets this process's limits. isolcpus takes CPUs out of the affinity mask that processes inherit, so the isolated ones among
 * `dedicated`, which may be NULL, are added again.
 */
void weft__planning_limits(const struct weft_topology *topology, const struct weft_cpuset *dedicated,
			   struct weft_cpu_limits *out);

#endif
