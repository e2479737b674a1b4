/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Any probes and replies from other members, given to weftd's topology policy on the leader. The overlay and the store are mocks.
 * The overlay's parser must accept every topology that the policy stores.
 *
 * The input is the number of members, then records: flags, a member, a length, and a message of that length.
 */
#include "adaptive.h"
#include "fuzz.h"
#include "overlay/membership/topology.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/assert.h>

enum { IS_BROADCAST = 1, ECHOES_PROBE = 2, ENDS_ROUND = 4, FROM_ALL = 8 };
#define RECORDS_MAX 64

static struct weft_mesh_service policy_service;
static unsigned int member_count;
static uint64_t sent_messages, broadcasts, revision, probe_time;
static char stored[WEFT_OVERLAY_TOPOLOGY_MAX + 1];

/* Some names have the greatest length, and some cannot be in a topology. */
bool weft_mesh_find(const struct weft_mesh *mesh, uint64_t member, weft_overlay_member_fn *visit, void *user)
{
	char name[WEFT_NAME_MAX + 1];

	(void)mesh;
	if (member >= member_count)
		return false;
	snprintf(name, sizeof name, "%c%0*u", "h:,+"[member % 4], member % 3 ? 1 : WEFT_NAME_MAX - 1, (uint16_t)member);
	visit(&(struct weft_overlay_member){.id = member, .name = name}, user);
	return true;
}

void weft_mesh_members(const struct weft_mesh *mesh, weft_overlay_member_fn *visit, void *user)
{
	(void)mesh;
	for (unsigned int i = 0; i < member_count; i++)
		visit(&(struct weft_overlay_member){.id = i}, user);
}

int weft_mesh_serve(struct weft_mesh *mesh, unsigned int service, const struct weft_mesh_service *calls)
{
	(void)mesh, (void)service;
	if (policy_service.on_message)
		return -WEFT_EEXIST;
	policy_service = *calls;
	return 0;
}

void weft_mesh_stats(const struct weft_mesh *mesh, struct weft_overlay_stats *out, size_t size)
{
	(void)mesh, (void)size;
	*out = (struct weft_overlay_stats){.sent_messages = sent_messages += 1000, .broadcasts_delivered = broadcasts};
}

const char *weft_mesh_topology(const struct weft_mesh *mesh, uint64_t *version, bool *is_settled)
{
	(void)mesh;
	if (is_settled)
		*is_settled = true;
	*version = revision;
	return stored;
}

int weft_mesh_send(struct weft_mesh *mesh, uint64_t member, unsigned int service, const void *data, size_t len_bytes)
{
	(void)mesh, (void)service, (void)data, (void)len_bytes;
	return member < member_count ? 0 : -WEFT_EUNREACHABLE;
}

int weft_mesh_broadcast(struct weft_mesh *mesh, unsigned int service, const void *data, size_t len_bytes)
{
	(void)mesh, (void)service;
	WEFT_ASSERT(len_bytes >= sizeof probe_time);
	memcpy(&probe_time, data, sizeof probe_time);
	return 0;
}

int weft_config_commit(struct weft_control *control, const struct weft_config_txn *txn, uint64_t deadline_ns,
		       struct weft_config_result *out)
{
	struct weft__topology topology;

	(void)control, (void)deadline_ns, (void)out;
	snprintf(stored, sizeof stored, "%s", txn->ops[0].value.string);
	WEFT_ASSERT(weft__topology_parse(stored, ++revision, &topology) == 0);
	weft__topology_fini(&topology);
	return 0;
}

int adaptive_config_get(struct adaptive *host, const char *ns, const char *path, void *buffer, size_t size_bytes,
			struct weft_config_entry *out)
{
	(void)host, (void)ns, (void)path, (void)buffer, (void)size_bytes;
	out->revision = revision;
	return revision ? 0 : -WEFT_ENOENT;
}

struct weft_control *adaptive_control(struct adaptive *host)
{
	(void)host;
	return (struct weft_control *)&revision;
}

void *adaptive_scratch(struct adaptive *host)
{
	return host;
}

uint64_t adaptive_deadline(void)
{
	return WEFT_NEVER;
}

int adaptive_call_mesh(struct adaptive *host, int (*fn)(struct weft_mesh *mesh, void *user), void *user)
{
	(void)host;
	return fn(NULL, user);
}

void adaptive_emit(const struct policy_decision *decision, void *user)
{
	(void)user;
	WEFT_ASSERT(*decision->summary);
}

/* The copy has the exact length, so that the sanitizer sees a read beyond it. */
static void deliver(unsigned int flags, uint64_t origin, const uint8_t *data, size_t len_bytes)
{
	uint8_t *copy = malloc(len_bytes ?: 1);
	const struct weft_overlay_message message = {.origin = origin,
						     .is_broadcast = flags & IS_BROADCAST,
						     .data = copy,
						     .len_bytes = len_bytes};

	WEFT_ASSERT(copy);
	memcpy(copy, data, len_bytes);
	if (flags & ECHOES_PROBE && len_bytes >= sizeof probe_time)
		memcpy(copy, &probe_time, sizeof probe_time);
	broadcasts += message.is_broadcast;
	policy_service.on_message(&message, policy_service.user);
	free(copy);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	static struct adaptive_tick tick = {.context = {.mode = POLICY_ACT, .has_quorum = true},
					    .self = "leader",
					    .interval_ns = 1};
	size_t at = 1;

	tick.lasting = tick.lasting ?: calloc(1, topology_policy.lasting_bytes);
	WEFT_ASSERT(tick.lasting);
	member_count = len_bytes ? 2u * data[0] : 0;
	revision = broadcasts = 0;
	policy_service.on_message = NULL; /* a new overlay */
	strcpy(stored, "hyparview");
	tick.leader_term++; /* which resets the policy */
	topology_policy.tick(NULL, &tick);
	for (unsigned int i = 0; i < RECORDS_MAX && at + 3 <= len_bytes && data[at + 2] <= len_bytes - at - 3; i++) {
		unsigned int flags = data[at], origin = data[at + 1];

		do
			deliver(flags, origin, data + at + 3, data[at + 2]);
		while (flags & FROM_ALL && ++origin < member_count);
		if (flags & ENDS_ROUND) {
			tick.context.now_ns += 10;
			topology_policy.tick(NULL, &tick);
		}
		at += 3u + data[at + 2];
	}
	return 0;
}
