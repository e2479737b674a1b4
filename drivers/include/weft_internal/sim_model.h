/* SPDX-License-Identifier: Apache-2.0 */
/*
 * More detail for a simulated network (weft/sim.h): the settings of a real driver, and a second tier of switches.
 */
#ifndef WEFT_INTERNAL_SIM_MODEL_H
#define WEFT_INTERNAL_SIM_MODEL_H

#include <weft/sim.h>

struct weft__sim_driver_model {
	struct weft_net_timing timing;
	uint32_t caps;              /* added to the simulator's own */
	uint32_t rx_capacity_bytes; /* that each port reports; 0: unknown */
	uint32_t rx_buffer_bytes;   /* that may wait at a port, beyond which packets count as queue_full; 0: no limit */
};

/* Call it before any net is opened. */
void weft__sim_set_driver(struct weft_sim *sim, const struct weft__sim_driver_model *model);
/*
 * Attaches the host to one of two leaf switches; all hosts begin at leaf 0. Packets from the other leaf queue for `spine`, which
 * all hosts of this leaf share. -WEFT_EINVAL, -WEFT_ENOMEM.
 */
int weft__sim_set_leaf(struct weft_sim *sim, const char *host, bool leaf, const struct weft_sim_line *spine);

#endif
