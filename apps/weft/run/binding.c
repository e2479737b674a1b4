/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which CPUs each rank gets, out of those that `weft run` itself may use.
 */
#include "run/run.h"

#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/plan.h>
#include <weft/topology.h>

/* The CPUs of the index-th core, CPU or NUMA node, in hwloc's order. False past the last. */
static bool unit_at(const struct weft_topology *topology, const char *kind, unsigned int index, struct weft_cpuset *out)
{
	struct weft_topology_core core;
	struct weft_topology_numa numa;
	struct weft_topology_cpu cpu;

	if (strcmp(kind, "core") == 0 && weft_topology_core_at(topology, index, &core)) {
		*out = core.cpus;
	} else if (strcmp(kind, "numa") == 0 && weft_topology_numa_at(topology, index, &numa)) {
		*out = numa.cpus;
	} else if (strcmp(kind, "cpu") == 0 && weft_topology_cpu_at(topology, index, &cpu)) {
		weft_cpuset_zero(out);
		weft_cpuset_add(out, cpu.cpu);
	} else {
		return false;
	}
	return true;
}

static unsigned int list_units(const struct weft_topology *topology, const char *kind, struct weft_cpuset *units)
{
	struct weft_cpu_limits limits;
	unsigned int count = 0;

	weft_cpu_limits_read(NULL, &limits);
	for (unsigned int i = 0; count < WEFT_CPU_MAX && unit_at(topology, kind, i, &units[count]); i++) {
		if (!weft_cpuset_is_empty(&limits.affinity))
			weft_cpuset_and(&units[count], &units[count], &limits.affinity);
		count += !weft_cpuset_is_empty(&units[count]);
	}
	return count;
}

int plan_ranks(struct launch *run)
{
	static struct weft_cpuset units[WEFT_CPU_MAX];
	bool unbound = run->bind && strcmp(run->bind, "none") == 0;
	struct weft_topology *topology;
	unsigned int count;
	int rc = weft_topology_open(NULL, &topology);

	if (rc < 0)
		return rc;
	count = list_units(topology, run->bind && !unbound ? run->bind : "core", units);
	weft_topology_close(&topology);
	if (!count)
		return weft_set_error(WEFT_ENODEV, "hwloc knows none of the CPUs that this process may use");
	if (!run->size)
		run->size = count;
	run->ranks = calloc(run->size, sizeof *run->ranks);
	if (!run->ranks)
		return weft_set_error(WEFT_ENOMEM, "no memory for %u ranks", run->size);
	/* With more ranks than cores, the scheduler balances them better than a fixed binding. */
	unbound |= !run->bind && run->size > count;
	for (unsigned int i = 0; i < run->size; i++) {
		run->ranks[i] = (struct rank){.fds = {-1, -1, -1}};
		if (!unbound) /* neighbouring ranks share a unit, if any have to */
			run->ranks[i].cpus = units[run->size > count ? i * count / run->size : i];
	}
	return 0;
}
