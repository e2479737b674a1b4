/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A replica (runner/replica.h) that agrees with nobody, behind a real front and before a real state. It does on demand what a
 * real one does on a bad day.
 */
#ifndef STAND_IN_H
#define STAND_IN_H

#include "runner/front.h"

#include <weft/random.h>

struct replica {
	/* To be set at will; weft__front_changed tells the front. */
	uint64_t id, group;
	bool leads, current;
	bool misses_others;
	const char *restored; /* but not the member of this name, which is being sent a snapshot */
	int refusal;          /* of proposals and barriers */
	bool holds;           /* nothing that is asked is done */
	bool fumbles; /* commands are reordered, applied twice, and given up on before or after they are applied */

	unsigned int refused, shed, waiting;
	struct state *state;
	struct front *front;
	struct weft_node *node;
	struct weft_member_opts opts;
	struct weft_node_opts node_opts;
	struct weft_list asked;
	struct weft_random random;
	uint64_t index;
};

/* A small node that the caller turns. */
struct weft_node *stand_in_node(const char *role);
/* The cluster has the node's name. */
void stand_in_open(struct replica *replica, struct weft_node *node);
void stand_in_close(struct replica *replica);
/* Does what was asked, and returns how much that was. */
unsigned int stand_in_run(struct replica *replica);
/* A copy of the state, by way of a snapshot. */
struct state *stand_in_copy(struct replica *replica);
/* Takes. */
void stand_in_install(struct replica *replica, struct state *state);

#endif
