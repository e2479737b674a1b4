/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Parties to the registry of real members: connections in this process, each with a node of its own, and services as child processes.
 */
#ifndef PARTY_H
#define PARTY_H

#include "cluster.h"
#include "patience.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <weft/route.h>

#define MS UINT64_C(1000000)
#define PARTY_CHANNEL "work"
#define PARTY_HELD_MAX 64
#define EVENTUALLY(condition) \
	(PATIENCE_UNTIL(parties_turn(), condition) ? (void)0 : parties_time_out(__FILE__, __LINE__, #condition))

struct party {
	struct weft_node *node;
	struct weft_control *control;
	struct weft_channel *channel;
	struct weft_register_opts opts; /* for party_register */
	int refusal;                    /* with which it answers requests, or 0 */
	bool holds;                     /* their answers, until party_release */
	unsigned int asked, held_count;
	struct weft_call *held[PARTY_HELD_MAX];
	unsigned int events[WEFT_REGISTRATION_REGAINED + 1];
	struct weft_instance told; /* last */
};

/* Of a call that does not wait. */
struct outcome {
	bool over;
	int status;
	uint64_t token;
};

extern struct cluster cluster;
/* On a starved machine a member may be stale at any moment. */
extern const struct weft_filter available, registered;

/* As suite_main; but this program is also the child of party_spawn. */
int parties_main(const char *name, const struct suite_case *cases, unsigned int case_count, int argc, char **argv);
/* A cluster of one member, in which no session ends by chance. */
void parties_begin(void);
/* Closes all parties, and the cluster. */
void parties_end(void);
void parties_turn(void);
/* Prints the state of the members and parties, and aborts: later cases could not run beside what this one has left open. */
_Noreturn void parties_time_out(const char *file, int line, const char *condition);

/* Through that member only; -1: any. */
struct party *party_open(int member);
void party_close(struct party *party);
/* Returns its token. */
uint64_t party_register(struct party *party, const char *name);
void party_release(struct party *party);
/* A process that registers a unique name, with a probe, and answers. Returns when the witness sees it available. */
pid_t party_spawn(int member, const char *name, struct party *witness);

/* What a lookup finds, or 0. */
uint64_t token_of(struct party *party, const char *name, const struct weft_filter *filter);
weft_registry_done_fn note_outcome;

#endif
