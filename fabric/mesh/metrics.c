/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The sampler of the overlay's metrics.
 */
#include "mesh/mesh.h"

static void count_member(const struct weft_overlay_member *member, void *user)
{
	struct weft__overlay_metrics *values = user;

	values->alive += member->state == WEFT_OVERLAY_ALIVE;
	values->suspect += member->state == WEFT_OVERLAY_SUSPECT;
	values->dead += member->state == WEFT_OVERLAY_DEAD;
	values->neighbours += member->is_neighbour;
}

bool weft__mesh_sample(void *user)
{
	struct weft_mesh *mesh = user;
	const struct weft_overlay_stats *stats = &mesh->overlay.context.stats;
	const char *labels[] = {weft_node_name(mesh->node), NULL};
	struct weft__overlay_metrics values = {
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

	weft_mesh_members(mesh, count_member, &values);
	if (!mesh->metrics) /* only now, so that simulated members take no record */
		mesh->metrics = weft__metrics_open(WEFT__GROUP_OVERLAY, sizeof values, labels, NULL);
	if (mesh->metrics)
		weft__metrics_store(mesh->metrics, &values, sizeof values);
	return false;
}
