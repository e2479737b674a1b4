/* SPDX-License-Identifier: Apache-2.0 */
/* The cores on which a new member's workers poll without traffic, and which jobs must therefore avoid. */
#ifndef HOST_POLLING_CORES_H
#define HOST_POLLING_CORES_H

#include <weft/topology.h>
#include <weft_internal/nic.h>

#define CPU_LIST_BYTES 256

struct polling_cores {
	bool is_dedicated;  /* by --dedicate-cores */
	unsigned int count; /* 0 until they are chosen, unless that option has a number */
	char cpus[CPU_LIST_BYTES], slurm_cpus[CPU_LIST_BYTES]; /* empty: no worker keeps polling */
};

/* Chooses cores near the NIC if they are to be dedicated, or else predicts weftd's choice for a DPDK NIC. 0 or a negative code. */
int polling_cores_choose(struct polling_cores *cores, const struct weft__nic *nic, bool is_dpdk);
void polling_cores_print(const struct polling_cores *cores);
/* Writes the whole cores of these CPUs as the abstract CPU IDs of Slurm's CpuSpecList. Returns out. */
const char *slurm_cpu_list(const struct weft_topology *topology, const struct weft_cpuset *cpus,
			   char out[CPU_LIST_BYTES]);

#endif
