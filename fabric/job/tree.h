/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The links that collectives use. Ranks are sorted by host, and that range of positions is halved again and again: between hosts
 * while a range has several, then within the host. The first halvings are the dimensions of a hypercube, whose corners exchange
 * by recursive doubling. Each corner is the root of a binomial tree. So only a host's lowest rank has links to other hosts.
 */
#ifndef WEFT_JOB_TREE_H
#define WEFT_JOB_TREE_H

#include <stdbool.h>

/* Each halving adds at most one neighbour; 2^20 ranks on any number of hosts need fewer. */
#define JOB_NEIGHBOURS_MAX 42

struct job_range {
	unsigned int begin, end; /* positions; end is not included */
};

struct job_neighbour {
	unsigned int position;
	struct job_range range; /* the other half at the halving that makes it a neighbour */
};

struct job_tree {
	/* The children, smallest subtree first. Then either the parent, or the partners in the hypercube, nearest first. */
	struct job_neighbour neighbours[JOB_NEIGHBOURS_MAX];
	unsigned int child_count, count;
	bool has_parent;
	struct job_range subtree;
};

/* host_begin has the first position of each host, and then the number of ranks. */
void weft__job_tree_build(struct job_tree *tree, const unsigned int *host_begin, unsigned int host_count,
			  unsigned int position);
/* The index of the neighbour from which a broadcast arrives. The root must be another rank. */
unsigned int weft__job_tree_upstream(const struct job_tree *tree, unsigned int root_position);

#endif
