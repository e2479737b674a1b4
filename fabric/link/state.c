/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The link's state machine. The table in is_legal lists the transitions.
 */
#include "link/link.h"
#include "link/links.h"

#include <weft/assert.h>
#include <weft_internal/probe.h>

#define TO(state) (1u << WEFT__LINK_##state)

static __attribute__((unused)) bool is_legal(enum weft__link_state from, enum weft__link_state to)
{
	static const uint8_t transitions[] = {
		[WEFT__LINK_CONNECTING] = TO(UP) | TO(RETRYING) | TO(DOWN),
		[WEFT__LINK_RETRYING] = TO(CONNECTING) | TO(RETRYING) | TO(UP) | TO(DOWN),
		[WEFT__LINK_UP] = TO(FAILOVER) | TO(DORMANT) | TO(DOWN),
		[WEFT__LINK_FAILOVER] = TO(UP) | TO(DORMANT) | TO(DOWN),
		[WEFT__LINK_DORMANT] = TO(CONNECTING) | TO(UP) | TO(DOWN),
		[WEFT__LINK_DOWN] = 0,
	};

	return transitions[from] & 1u << to;
}

static bool is_open(enum weft__link_state state)
{
	return state == WEFT__LINK_UP || state == WEFT__LINK_FAILOVER;
}

void weft__link_set_state(struct weft__link *link, enum weft__link_state state)
{
	struct weft__link_table *table = &weft__links(link->context)->table;
	struct weft_node_stats *stats = &link->context->stats;

	WEFT_DASSERT(is_legal(link->state, state));
	WEFT_DASSERT(state == WEFT__LINK_DOWN || (state == WEFT__LINK_UP) == (link->path != NULL));
	WEFT_DASSERT(state != WEFT__LINK_FAILOVER || link->failover);
	/* The runner reads it. */
	__atomic_store_n(&stats->links, stats->links + is_open(state) - is_open(link->state), __ATOMIC_RELAXED);
	if (state == WEFT__LINK_DOWN) {
		weft_hash_table_remove(&table->by_name, &link->by_name);
		weft_list_push_back(&table->ended, &link->in_ended);
	}
	WEFT__PROBE(link_state, &link->context->node->name[0], link->peer_node, (int)link->state, (int)state);
	link->metrics->up = state == WEFT__LINK_UP || state == WEFT__LINK_DORMANT;
	link->metrics->failovers += state == WEFT__LINK_FAILOVER;
	weft__metrics_close(link->path_metrics);
	link->path_metrics = NULL;
	link->state = state;
}
