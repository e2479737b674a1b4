/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which thread runs where: the workers of each shared network on CPUs of their own near its NIC, the overlay on one more if a
 * core is left for it, and all others on the control cores.
 */
#ifndef WEFTD_CORES_H
#define WEFTD_CORES_H

#include "setup.h"

#include <weft/plan.h>

struct cores {
	struct weft_topology *topology;
	struct weft_plan *plan;
	struct weft_cpuset control;
	struct weft_cpuset pool;               /* for threads that hash and allocate */
	const struct weft_plan_entry *overlay; /* NULL: it runs on the control cores, or is off */
	/* Worker i serves queue i / share_count of the shared network i % share_count, if there is one. */
	unsigned int worker_count;
	unsigned int placed_count;            /* the others run on the control cores */
	struct weft_node *shares[SHARES_MAX]; /* which own the workers' threads */
};

/* Only plans. cores_fini is due after an error too. */
int cores_init(struct cores *cores, const struct setup *setup);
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
