/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Applies the access rules to replication. A change is checked as it leaves the host that made it, by that host and by the receiver.
 * One that is relayed has passed both checks, and must spread even if the rules have changed since, or the copies would differ.
 */
#ifndef WEFT_CRDT_ADMISSION_H
#define WEFT_CRDT_ADMISSION_H

#include "crdt/replica.h"

#include <weft/state_service.h>

#define CRDT_DENIED_HOSTS_MAX 64

/* Begins as zeros. */
struct crdt_admission {
	/* The last hosts whose own changes were denied. If they keep no tombstones, the removals in their pages count as their own. */
	uint64_t denied[CRDT_DENIED_HOSTS_MAX];
	unsigned int denied_count;
};

/* A crdt_check_fn for the replica. */
int weft__crdt_check(struct crdt_admission *admission, const struct weft_state_service_opts *opts,
		     const struct weft_mesh *mesh, const struct crdt_replica *replica, uint64_t from,
		     const struct crdt_record *record);

#endif
