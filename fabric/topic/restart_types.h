/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state that readers and streams keep for the restart of a bridge.
 */
#ifndef WEFT_TOPIC_RESTART_TYPES_H
#define WEFT_TOPIC_RESTART_TYPES_H

#include <stdbool.h>
#include <stdint.h>

#define TOPIC_SLOW_RECOVERY_NS UINT64_C(60000000000) /* how much longer the history may still repair a slow restart */

/* restart.h: the subscriptions that were open at time_ns are owed the messages from sequence on. */
struct topic_restart {
	uint64_t sequence;
	uint64_t time_ns; /* may wrap: only ages are compared. 0: there has been no restart */
};

enum topic_restart_hop { TOPIC_PUBLISHER_BRIDGE, TOPIC_SUBSCRIBER_BRIDGE, TOPIC_RESTART_HOPS };

/* The latest restart of each bridge on a stream's route. */
struct topic_restarts {
	struct topic_restart of[TOPIC_RESTART_HOPS];
};

/* uncounted.h: required subscribers that the publisher may not have counted. */
struct topic_uncounted {
	uint64_t start; /* the highest of their first messages */
	uint32_t count;
	uint32_t version; /* changes when one is added, or a counted one ends. 0: the publisher has confirmed it */
};

/* id_set.h: the sessions with blocking subscribers behind a reader, or the hosts behind a bridge. */
struct topic_id_set {
	uint32_t *ids; /* NULL: the sum is the only id, if there is one */
	uint32_t sum;
	uint16_t count;
	bool has_missing; /* the peer has restarted, or its last list lacked one of them */
};

#endif
