/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The sampler of the overlay's metrics.
 */
#include "mesh/mesh.h"

static void count_neighbour(const struct weft_overlay_member *member, void *user)
{
	struct weft__overlay_metrics *values = user;

	(void)member;
	values->neighbours++;
}

bool weft__mesh_sample(void *user)
{
	struct weft_mesh *mesh = user;
	const struct weft_overlay_stats *stats = &mesh->overlay.context.stats;
	const struct weft__membership *membership = mesh->overlay.membership;
	const char *labels[] = {weft_node_name(mesh->node), NULL};
	struct weft__overlay_metrics values = {
		.alive = weft__membership_count(membership, WEFT_OVERLAY_ALIVE),
		.suspect = weft__membership_count(membership, WEFT_OVERLAY_SUSPECT),
		.dead = weft__membership_count(membership, WEFT_OVERLAY_DEAD),
		.sent_messages = stats->sent_messages,
		.sent_bytes = stats->sent_bytes,
		.received_messages = stats->received_messages,
		.received_bytes = stats->received_bytes,
		.relayed = stats->relayed,
		.retransmits = stats->retransmitted,
		.suspicions = stats->suspicions,
		.repairs = stats->broadcasts_repaired,
		.malformed = stats->malformed,
		.foreign = stats->foreign,
		.undelivered = stats->undelivered,
		.missed = stats->broadcasts_missed,
	};

	weft__membership_each_neighbour(membership, count_neighbour, &values);
	if (!mesh->metrics) /* only now, so that simulated members take no record */
		mesh->metrics = weft__metrics_open(WEFT__GROUP_OVERLAY, sizeof values, labels, NULL);
	if (mesh->metrics)
		weft__metrics_store(mesh->metrics, &values, sizeof values);
	return false;
}
