/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Shows the states of a replica that need an operator. Everyone can read problems, so they name no object.
 */
#ifndef WEFT_CRDT_PROBLEMS_H
#define WEFT_CRDT_PROBLEMS_H

#include "crdt/replica.h"

/* What is raised now. Zero it. */
struct crdt_problems {
	bool is_almost_full, has_overflow;
	uint64_t denials, doubtful_shares; /* the replica's, when they were last reported */
};

void weft__crdt_problems_update(struct crdt_problems *raised, const struct crdt_replica *replica);

#endif
