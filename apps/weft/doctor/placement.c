/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Where the running processes of this host have pinned their workers.
 */
#include "common/output.h"
#include "doctor/checks.h"
#include "host/claims.h"
#include "host/polling_cores.h"

#include <string.h>

static bool is_worker(const json_t *claim)
{
	return strcmp(text_field(claim, "role"), "control") != 0;
}

static void blame(struct finding *out, const json_t *claim, const char *fault)
{
	measured(out, "%sthe %s of %s (pid %lld) on CPU %lld %s", *out->measured ? "; " : "", text_field(claim, "role"),
		 text_field(claim, "program"), integer_field(claim, "pid"), integer_field(claim, "cpu"), fault);
	worsen(out, SEVERITY_WARN);
}

static void name_polling_cpus(const struct machine *machine, const json_t *claims, struct finding *out)
{
	char list[CPU_LIST_BYTES], slurm[CPU_LIST_BYTES];
	struct weft_cpuset cpus = {0};
	const json_t *claim;
	size_t i;

	json_array_foreach(claims, i, claim)
		if (flag_field(claim, "always_polls"))
			weft_cpuset_add(&cpus, (unsigned int)integer_field(claim, "cpu"));
	if (!weft_cpuset_is_empty(&cpus))
		measured(out, "; weftd polls on CPU %s even without traffic, so keep jobs away (Slurm: CpuSpecList=%s)",
			 weft_cpuset_format(&cpus, list, sizeof list), slurm_cpu_list(machine->topology, &cpus, slurm));
}

static void worker_placement(const struct machine *machine, struct finding *out)
{
	json_t *claims = claims_list(machine->topology), *claim, *other;
	size_t i, j;

	needed(out, "a core for each pinned worker, on the NUMA node of its NIC");
	fix(out,
	    "change or leave out the program's cores, or weftd's worker_cores; `weft info` shows who has each core");
	json_array_foreach(claims, i, claim) {
		bool shares = false;

		json_array_foreach(claims, j, other)
			shares |= i != j && is_worker(claim) && is_worker(other) &&
				  integer_field(claim, "core") == integer_field(other, "core");
		if (shares)
			blame(out, claim, "shares its core");
		if (flag_field(claim, "far_from_nic"))
			blame(out, claim, "is far from its NIC");
	}
	if (out->severity == SEVERITY_OK)
		measured(out, claims ? "no pinned worker shares a core or is far from its NIC"
				     : "unknown, since /dev/full is not the host's: workers stay unpinned");
	name_polling_cpus(machine, claims, out);
	json_decref(claims);
}

const struct check placement_checks[] = {{"worker-placement", true, worker_placement}, {NULL, false, NULL}};
