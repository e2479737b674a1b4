/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Counts how often one service's bursts of failures are followed by those of a service that depends on it, and warns the
 * latter (docs/observe/adaptive.md). Pure, and of constant size.
 */
#ifndef WEFT_ADAPTIVE_CASCADE_H
#define WEFT_ADAPTIVE_CASCADE_H

#include <weft_internal/adaptive/policy.h>

#define CASCADE_SERVICES 256
#define CASCADE_NAME_BYTES 128 /* longer names are cut */
#define CASCADE_SPANS 16384
#define CASCADE_WINDOW 6 /* rounds: within which a burst follows another, and without which one has ended */

struct cascade_service {
	char name[CASCADE_NAME_BYTES]; /* "": free */
	uint64_t seen_round, onset_round, high_round;
	unsigned int failures; /* in this round */
	unsigned int bursts;   /* up to the bits of `followed` */
	double usual;          /* failures per round */
	bool is_failing, is_warned;
};

struct cascade_edge {
	uint16_t followed; /* a bit for each of the upstream service's last bursts; the latest is bit 0 */
	bool is_dependency, is_warning;
};

/* A span and its child arrive in any order. Services are indexes plus 1, or 0. */
struct cascade_span {
	uint64_t id;
	uint16_t service, child;
	bool is_child_consumer;
};

/* Starts zeroed. About 550 KiB. */
struct cascade {
	uint64_t round;
	struct cascade_service services[CASCADE_SERVICES];
	struct cascade_edge edges[CASCADE_SERVICES][CASCADE_SERVICES]; /* [upstream][downstream] */
	struct cascade_span spans[CASCADE_SPANS];                      /* a direct-mapped cache */
};

/* These borrow their strings, and ignore a service that is NULL or empty. */
void weft__cascade_add_failure(struct cascade *cascade, const char *service);
void weft__cascade_add_dependency(struct cascade *cascade, const char *upstream, const char *downstream);
/* parent is 0 if there is none. A caller depends on its server, but a consumer on its producer. */
void weft__cascade_add_span(struct cascade *cascade, const char *service, uint64_t id, uint64_t parent,
			    bool is_consumer);
void weft__cascade_end_round(struct cascade *cascade, policy_decision_fn *emit, void *user);
/* Resolves all warnings, before the state is dropped. */
void weft__cascade_withdraw(struct cascade *cascade, policy_decision_fn *emit, void *user);

#endif
