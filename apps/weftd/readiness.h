/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whether the services on the overlay have caught up since weftd started, and their hand-over when it stops. All but
 * readiness_reason and readiness_has_handed_over belongs to the overlay's thread.
 */
#ifndef WEFTD_READINESS_H
#define WEFTD_READINESS_H

#include "cache.h"

#include <jansson.h>
#include <weft/state_service.h>
#include <weft/topic.h>

/* All zero is not ready. */
struct readiness {
	struct weft_worker *worker;
	struct weft_mesh *const *mesh;
	json_t *const *raft_members;
	struct weft_state_service *state;
	struct weft_topic_bridge *const *bridge; /* which is NULL without a mesh */
	struct weft_timer timer;
	uint64_t alone_since_ns;
	_Atomic int stage;
	_Atomic bool has_handed_over;
	_Atomic bool is_serving; /* the member is */
};

/* Keeps its arguments. */
void readiness_start(struct readiness *readiness, struct weft_worker *worker, struct weft_state_service *state,
		     struct weft_topic_bridge *const *bridge);
/* Why it is not ready, as a static string; NULL once it is. On the runner, after each turn. */
const char *readiness_reason(struct readiness *readiness, bool is_serving);
/* Turns the worker until other hosts have what only this one has. */
void readiness_hand_over(struct readiness *readiness, struct daemon_cache *cache);
bool readiness_has_handed_over(const struct readiness *readiness);

#endif
