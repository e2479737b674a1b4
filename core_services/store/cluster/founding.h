/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which of some new members begins the cluster; pure. Each backs one, at first itself, and who is backed by enough begins it.
 * Backing is a lease (Gray and Cheriton 1989): it counts for FOUNDING_COUNTS_NS from when it was asked for, by the clock of who
 * asked, and binds for much longer. So of fewer than twice `wanted` members no two have enough at once.
 */
#ifndef WEFT_CLUSTER_FOUNDING_H
#define WEFT_CLUSTER_FOUNDING_H

#include "raft/entry.h"

#define FOUNDING_COUNTS_NS UINT64_C(2000000000)
#define FOUNDING_BINDS_NS UINT64_C(6000000000)

struct founding {
	uint64_t id;
	unsigned int wanted; /* backers, itself included */
	uint64_t backs;
	uint64_t since_ns; /* when it came to back itself, or last heard the other whom it backs */
	struct founding_backer {
		uint64_t id, asked_ns;
	} backers[RAFT_MEMBERS_MAX];
	unsigned int backer_count;
};

void weft__founding_init(struct founding *founding, uint64_t id, unsigned int wanted, uint64_t now_ns);
/* Another new member has said whom it backs, in order; asked_ns: when we asked, or 0 if this was no answer. */
void weft__founding_hear(struct founding *founding, uint64_t id, uint64_t backs, uint64_t asked_ns, uint64_t now_ns);
/* Lets time pass. true: this one may begin the cluster now, with its backers. */
bool weft__founding_tick(struct founding *founding, uint64_t now_ns);

#endif
