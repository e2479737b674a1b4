/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A member probes the instances of its own processes, and proposes a verdict only where the registry says otherwise.
 */
#ifndef WEFT_RUNNER_FRONT_PROBES_H
#define WEFT_RUNNER_FRONT_PROBES_H

#include "config/prefixes.h"
#include "registry/name.h"
#include "runner/replica.h"

#include <weft/instance.h>
#include <weft/node.h>

#define PROBES_MAX 1024u
#define PROBE_CHANNELS_MAX 256u  /* with different names */
#define PROBE_VERDICTS_MAX 1024u /* that wait at the replica */

struct probes {
	struct replica *replica;
	struct weft_node *node;
	struct weft_worker *worker;
	struct weft_list all, channels;
	struct prefixes by_key; /* of their records */
	unsigned int channel_count, verdict_count;
	bool needs_peer_id; /* to reach other users' nodes: see members_only */
	/* The user whose process has the session; false: it is not connected. */
	bool (*user_of)(const struct probes *probes, uint64_t session, uint32_t *uid);
	bool crowded; /* an instance has found no room since the last sweep began */

	uint64_t next_change; /* of the history */
	bool sweeping;        /* through all records, where the history does not tell of them */
	bool sweep_due;       /* after the one that is under way */
	char swept[KEY_MAX_BYTES];
	size_t swept_bytes;
	struct weft_timer go_on;
};

/* Keeps both. It must not move afterwards. */
void weft__probes_open(struct probes *probes, struct replica *replica, struct weft_node *node);
void weft__probes_close(struct probes *probes);
/* As those of runner/front.h. */
void weft__probes_applied(struct probes *probes);
void weft__probes_replaced(struct probes *probes);
/* Goes through all records soon: a session has come to this member, or there is room again. */
void weft__probes_sweep(struct probes *probes);

/* probe.c: makes one unless the record with that key has one. It ends by itself when its session has gone to another member. */
void weft__probe_ensure(struct probes *probes, struct key key, const struct weft_instance *instance);
/* If it has one. */
void weft__probe_end(struct probes *probes, struct key key);
void weft__probe_end_all(struct probes *probes);
/* Whether the session that owns a record is attached to this member. */
bool weft__probes_serve(const struct probes *probes, uint64_t session);

#endif
