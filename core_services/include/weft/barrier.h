/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Cluster-wide barriers (docs/guide/coordination.md). In libweft-coordination.so. The rules and errors of weft/control.h apply.
 */
#ifndef WEFT_BARRIER_H
#define WEFT_BARRIER_H

#include <weft/registry.h>

WEFT_BEGIN_DECLS

/* The configuration namespace in which a barrier has a key while it releases its participants. */
#define WEFT_BARRIER_NAMESPACE "weft.barriers"

/*
 * Waits until count connections (1 to WEFT_INSTANCES_MAX) are waiting at this registry name. They pass together, and
 * later arrivals form the next round. One that dies or times out before that no longer counts.
 *
 * *round, unless NULL, gets a number that is the same for all who passed together, and higher in each later round.
 * After -WEFT_ETIMEDOUT or -WEFT_EEXPIRED the others may still have passed. Errors: -WEFT_ECONFLICT (the name is in use
 * with another count, or not as a barrier); errors of weft_registry_register and weft_config_commit. Thread: owner.
 */
WEFT_API int weft_barrier_wait(struct weft_control *control, const char *name, unsigned int count, uint64_t deadline_ns,
			       uint64_t *round);

WEFT_END_DECLS

#endif
