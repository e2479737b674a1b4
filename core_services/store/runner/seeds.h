/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Where other members may be. Peers are reached by name, and most seeds have none: it is learnt by calling a name that nobody has
 * at that address, and hearing who answers.
 */
#ifndef WEFT_RUNNER_SEEDS_H
#define WEFT_RUNNER_SEEDS_H

#include "runner/peers.h"

#define SEEDS_MAX 64 /* one more takes the place of the oldest */

struct seeds {
	struct seed {
		char name[WEFT_NAME_MAX + 1], address[RAFT_ADDRESS_MAX + 1];
		bool nameless; /* then `name` is who answered last */
		struct weft_sender *probe;
		struct weft_sender *own_name; /* to whoever has this member's name there: see own_name.c */
		bool is_self;
		bool has_answered; /* and has yet to be made a peer */
		uint64_t again_ns; /* when it is asked again, if that one is not reached */
		uint64_t probe_ns; /* when the probe was opened */
		uint64_t warn_ns;  /* when a bare name that has not answered is reported; 0: never */
	} all[SEEDS_MAX];
	unsigned int count, next;
	unsigned int first; /* to be asked */
};

/* As weft_member_seed; 1: it is new. */
int weft__join_seeds_add(struct seeds *seeds, struct peers *peers, const char *text);
/*
 * Makes peers of the first `limit`, as far as their names are known by now. Returns whether each of all has greeted us, or is this
 * member.
 */
bool weft__seeds_sow(struct seeds *seeds, struct peers *peers, unsigned int limit);
/* Notes the names that have come. Returns the longest time that one of them took, or 0. */
uint64_t weft__seeds_collect(struct seeds *seeds, struct peers *peers);
/* Stops asking for names. */
void weft__seeds_rest(struct seeds *seeds);
/* Also gives up all peers. The next seed to be asked is a random one whose name is known. */
void weft__seeds_withdraw(struct seeds *seeds, struct peers *peers, uint64_t random);

#endif
