/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which thread runs where: a worker for each shared network on a CPU of its own, one for the overlay if a core is
 * left for it, and all others on the control cores.
 */
#ifndef WEFTD_CORES_H
#define WEFTD_CORES_H

#include "setup.h"

#include <weft/plan.h>

struct cores {
	struct weft_topology *topology;
	struct weft_plan *plan;
	struct weft_cpuset control;
	const struct weft_plan_entry *overlay; /* NULL: it runs on the control cores, or is off */
	struct weft_node *workers[WORKERS_MAX];
	struct data_place {
		const struct weft_plan_entry *place; /* NULL: it runs on the control cores */
	} data[DATA_WORKERS_MAX];
	unsigned int data_count;
	struct weft_cpuset pool; /* for threads that hash and allocate */
};

/* Only plans. cores_fini is due after an error too. */
int cores_init(struct cores *cores, const struct setup *setup);
/* Starts the workers, and binds the caller, and so all threads to come, to the control cores. */
int cores_occupy(struct cores *cores, const struct setup *setup);
/* Binds the caller to a place of the plan. NULL leaves it on the control cores. */
int cores_bind(const struct cores *cores, const struct setup *setup, const struct weft_plan_entry *place);
void cores_fini(struct cores *cores);

/* What would be done, to standard output. */
int dry_run(const struct setup *setup, const struct cores *cores, bool as_json);

#endif
