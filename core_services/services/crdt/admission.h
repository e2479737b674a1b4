/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Applies the access rules to the changes that other hosts send. A change is checked when it comes from the host that made it. One
 * that is relayed has passed another host's check, and must spread even if the rules have changed since, or the copies would differ.
 */
#ifndef WEFT_CRDT_ADMISSION_H
#define WEFT_CRDT_ADMISSION_H

#include "crdt/replica.h"

#include <weft/state_service.h>

#define CRDT_DENIED_HOSTS_MAX 64

/* Begins as zeros. */
struct crdt_admission {
	/* The last hosts whose own changes were denied. A removal in a page does not name its author, so theirs count as their own. */
	uint64_t denied[CRDT_DENIED_HOSTS_MAX];
	unsigned int denied_count;
};

/* Whether to join a record of the message that the replica is receiving. */
bool weft__crdt_admits(struct crdt_admission *admission, const struct weft_state_service_opts *opts,
		       const struct weft_mesh *mesh, const struct crdt_replica *replica, uint64_t from,
		       const struct crdt_record *record);

#endif
