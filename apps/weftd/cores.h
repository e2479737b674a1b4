/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which thread runs where: the workers of each shared network on CPUs of their own near its NIC, the overlay on one more if a
 * core is left for it, and all others on the control cores.
 */
#ifndef WEFTD_CORES_H
#define WEFTD_CORES_H

#include "data_network.h"

#include <weft/plan.h>

struct cores {
	struct weft_topology *topology;
	struct weft_plan *plan;
	struct weft__nic nics[SHARES_MAX];       /* of each shared network */
	char data_networks[DATA_NETWORKS_BYTES]; /* of the first */
	bool has_rdma;                           /* one of those is RDMA, and it opened at the start */
	struct weft_cpuset allowed,
		taken;            /* the CPUs that weftd may use, and those that other processes have claimed */
	int claims_fd, marker_fd; /* positive if open; the second announces a shared DPDK NIC */
	bool is_pinned;           /* else the workers run anywhere on the allowed CPUs */
	struct weft_cpuset control;
	struct weft_cpuset pool;               /* for threads that hash and allocate */
	const struct weft_plan_entry *overlay; /* NULL: it runs on the control cores, or is off */
	/* Worker i serves queue i / share_count of the shared network i % share_count, if there is one. */
	unsigned int worker_count;
	unsigned int placed_count;            /* the others run on the control cores */
	struct weft_node *shares[SHARES_MAX]; /* which own the workers' threads */
	struct weft__host_settings_server host_settings;
};

/* Plans, and claims the cores. A dry run plans for a host without other processes. cores_fini is due after an error too. */
int cores_init(struct cores *cores, const struct setup *setup, bool is_dry_run);
/* The idle policy of a data worker that has a place. */
enum weft_idle cores_idle(const struct cores *cores, const struct setup *setup, unsigned int index);
/* The i-th message about what the plan lacks, or NULL. */
const char *cores_degraded(const struct cores *cores, const struct setup *setup, unsigned int i);
/* NULL: that worker runs on the control cores. */
const struct weft_plan_entry *cores_worker(const struct cores *cores, unsigned int index);
/* Opens the shared networks, and binds the caller, and so all threads to come, to the control cores. */
int cores_occupy(struct cores *cores, const struct setup *setup);
/* Binds the caller to a place of the plan. NULL leaves it on the control cores. */
int cores_bind(const struct cores *cores, const struct setup *setup, const struct weft_plan_entry *place);
void cores_fini(struct cores *cores);

/* What would be done, to standard output. */
int dry_run(const struct setup *setup, const struct cores *cores, bool as_json);

#endif
