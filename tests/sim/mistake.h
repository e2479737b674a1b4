/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The switch of the seeded mistakes. Only raft_sim_mistaken has any: seed-mistakes puts those of mistakes.txt into copies of the
 * sources.
 */
#ifndef MISTAKE_H
#define MISTAKE_H

/* The one that is made, from 1; 0: none. */
extern unsigned int mistake;
/* Ends with NULL. */
extern const char *const mistake_names[];

#endif
