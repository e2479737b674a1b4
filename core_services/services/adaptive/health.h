/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the parts of the health policy share.
 */
#ifndef WEFTD_ADAPTIVE_HEALTH_H
#define WEFTD_ADAPTIVE_HEALTH_H

#include "adaptive.h"

#include <weft_internal/adaptive/heal.h>

/* ---- health_query.c ---- */

/* The query's user. It belongs to the thread of the slow queries. */
struct health_history {
	const char *self;
	json_t *counters; /* by series */
	json_t *peers;    /* by name: sent, lost, lowest_rtt_s, and in one round rtt_s */
	double average_available_bytes;
	uint64_t sampled_ns;
};

void health_history_init(void *history, const char *self);
void health_history_fini(void *history);

/* Its request is ignored. The answer is {NAME: {"sync_s", "memory_growth", "links": {PEER: [SENT, LOST, DELAY_S]}}}. */
extern const struct query_kind health_query;
/* Asks all members, and makes a step with their answers. */
int health_measure(struct adaptive *adaptive, struct heal *heal, const struct policy_context *context,
		   size_t *member_count);

/* ---- health_actions.c ---- */

/*
 * The actions in force are stored, so that a later leader can undo them. The value is a string of JSON:
 *     {"version": 1, "hosts": [NAME], "links": [[NAME, NAME]], "instances": {KEY: true}, "former_leader": NAME}
 * An instance that is absent from the registry has, in place of true, the Unix time since when.
 */
#define HEALTH_RECORD_PATH POLICY_PREFIX "health-actions"

struct health_record {
	struct adaptive *host;
	json_t *json;
	uint64_t revision;
};

/* Replaces *record, which needs only its host. A missing key gives an empty record. */
int health_record_load(struct health_record *record);
/* Makes the record and the registry match heal. */
int health_apply(struct health_record *record, struct heal *heal);
/* Moves leadership to the former leader, or else away from this member. Says what came of it in *decision. */
void health_move_leadership(struct health_record *record, struct heal *heal, const char *self, bool is_return,
			    struct policy_decision *decision);

#endif
