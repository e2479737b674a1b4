/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Switching the topology, and finding the members that a restricted one cuts off.
 */
#include "overlay/membership/state.h"

uint64_t weft__switch_hub(const struct weft__membership *m, const struct weft__topology *topology)
{
	for (unsigned int i = 0; i < topology->count; i++)
		if (is_live(entry_of(m, topology->names[i])))
			return topology->names[i];
	return 0;
}

/* Marks the live members that a static topology's links connect to start. False without memory. */
static bool flood(const struct weft__membership *m, const struct weft__topology *topology, uint64_t start,
		  struct weft__bitmap *reached)
{
	uint64_t *queue = calloc(topology->count + 1, sizeof *queue);
	unsigned int count = 0;

	if (!queue || !weft__bitmap_reserve(reached, m->entry_count)) {
		free(queue);
		return false;
	}
	queue[count++] = start;
	weft__bitmap_set(reached, weft__directory_slot(m->directory, start));
	for (unsigned int next = 0; next < count; next++) {
		for (unsigned int i = weft__topology_edge_index(topology, queue[next], 0);
		     i < topology->count && topology->edges[i].from == queue[next]; i++) {
			uint32_t slot = weft__directory_slot(m->directory, topology->edges[i].to);

			if (!is_live(entry_at(m, slot)) || weft__bitmap_has(reached, slot))
				continue;
			weft__bitmap_set(reached, slot);
			queue[count++] = topology->edges[i].to;
		}
	}
	free(queue);
	return true;
}

/* Gives the live members that a restricted topology leaves without a path to this one. False without memory. */
static bool find_unreachable(const struct weft__membership *m, const struct weft__topology *topology,
			     struct weft__bitmap *out)
{
	uint64_t hub = weft__switch_hub(m, topology), self = m->context->id;
	struct weft__bitmap reached = {0};
	bool is_done;

	if (hub && topology->kind == TOPOLOGY_CLIENT_SERVER)
		return true;
	is_done = weft__bitmap_reserve(out, m->entry_count) &&
		  (!hub || flood(m, topology, weft__topology_names(topology, self) ? self : hub, &reached));
	for (uint32_t slot = 0; is_done && slot < m->entry_count; slot++) {
		const struct weft__member_entry *entry = &m->entries[slot];

		if (is_live(entry) && slot != m->self && !weft__bitmap_has(&reached, slot) &&
		    (!hub || weft__topology_names(topology, profile_of(m, entry)->id)))
			weft__bitmap_set(out, slot);
	}
	weft__bitmap_fini(&reached);
	return is_done;
}

/* No monitor of theirs can report to this member, so they would otherwise count as alive for ever. */
void weft__switch_report_unreachable(struct weft__membership *m)
{
	struct weft__bitmap unreachable = {0};

	find_unreachable(m, &m->topology, &unreachable);
	for (uint32_t slot = 0; (slot = weft__bitmap_next(&unreachable, slot)) != NO_SLOT; slot++)
		weft__members_report_dead(m, slot);
	weft__bitmap_fini(&unreachable);
}

static int check_connected(const struct weft__membership *m, const struct weft__topology *topology)
{
	struct weft__bitmap unreachable = {0};
	int rc = 0;

	if (!find_unreachable(m, topology, &unreachable))
		rc = weft_set_error(WEFT_ENOMEM, "no memory to check the topology");
	else if (unreachable.count)
		rc = weft_set_error(WEFT_EINVAL,
				    "the topology would cut off %u of the live members, such as %s; check its names",
				    unreachable.count,
				    profile_of(m, &m->entries[weft__bitmap_next(&unreachable, 0)])->name);
	weft__bitmap_fini(&unreachable);
	return rc;
}

void weft__switch_send(struct weft__membership *m, uint64_t to)
{
	uint8_t bytes[8];
	struct weft__encoder out = WEFT__ENCODER(bytes);

	weft__encode_uint(&out, m->topology.stamp.version, 8);
	weft__overlay_emit(m->context, to, OVERLAY_CONTROL, MEMBERSHIP_TOPOLOGY, &out, m->topology.text,
			   strlen(m->topology.text) + 1);
}

/* Takes topology. */
static void adopt(struct weft__membership *m, struct weft__topology *topology, uint64_t from)
{
	if (!weft__topology_is_newer(topology->stamp, m->topology.stamp)) {
		weft__topology_fini(topology);
		return;
	}
	weft__topology_fini(&m->topology);
	m->topology = *topology;
	m->hub = weft__switch_hub(m, topology);
	m->switched_ns = m->neighbour_count ? now_of(m) : 0;
	m->is_settled = false;
	m->is_graph_stale = true;
	for (const struct weft__member_peer *peer = m->targets; peer; peer = peer->next_target)
		if (peer->id != from && is_live(entry_at(m, peer->slot)))
			weft__switch_send(m, peer->id);
	weft__membership_schedule(m, true);
}

bool weft__switch_receive(struct weft__membership *m, struct weft__overlay_frame *frame)
{
	uint64_t version = weft__decode_uint(&frame->body, 8);
	size_t size_bytes = frame->body.left_bytes;
	const char *text = weft__decode_bytes(&frame->body, size_bytes);
	struct weft__topology topology;
	int rc;

	if (!text || strnlen(text, size_bytes) + 1 != size_bytes)
		return false;
	rc = weft__topology_parse(text, version, &topology);
	if (rc == 0)
		adopt(m, &topology, frame->from);
	return rc != -WEFT_EINVAL;
}

int weft__membership_switch(struct weft__membership *m, const char *text, uint64_t version)
{
	struct weft__topology topology;
	int rc;

	if (!version && m->topology.stamp.version == UINT64_MAX)
		return weft_set_error(WEFT_EINVAL,
				      "the topology has the highest possible version; restart the cluster");
	rc = weft__topology_parse(text, version ? version : m->topology.stamp.version + 1, &topology);
	if (rc < 0)
		return rc;
	/* A given version was decided elsewhere, and must be accepted by a member whose table is still filling. */
	if (!version && weft__topology_is_restricted(&topology))
		rc = check_connected(m, &topology);
	if (rc < 0)
		weft__topology_fini(&topology);
	else
		adopt(m, &topology, 0);
	return rc;
}

const char *weft__membership_topology(const struct weft__membership *m, uint64_t *version, bool *is_settled)
{
	if (version)
		*version = m->topology.stamp.version;
	if (is_settled)
		*is_settled = m->is_settled && !m->is_stale;
	return m->topology.text;
}
