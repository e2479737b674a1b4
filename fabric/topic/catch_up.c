/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A bridge that starts learns what the other hosts subscribe to, before it lets new publishers go on.
 */
#include "mesh/mesh.h"
#include "topic/bridge.h"

#define QUERIED_NEIGHBOURS 3
#define QUERY_ALL_NS UINT64_C(500000000)
#define QUERY_ALL_MAX_NS UINT64_C(30000000000)
#define QUERY_TIMEOUT_NS UINT64_C(3000000000) /* a host of version 0.1.0 without subscribers never replies */

struct interest_survey {
	struct weft_topic_bridge *bridge;
	uint64_t now_ns;
	unsigned int neighbours, agreeing, awaited;
	bool is_overloaded;
};

static void postpone_query_all(struct weft_topic_bridge *bridge, uint64_t now_ns)
{
	uint64_t wait_ns = QUERY_ALL_NS + weft__router_lag_ns(bridge->mesh->overlay.router);

	if (!bridge->query_all_ns || now_ns <= bridge->query_all_ns)
		bridge->query_all_ns = topic_min(topic_max(now_ns + wait_ns, bridge->query_all_ns),
						 bridge->first_query_ns + QUERY_ALL_MAX_NS);
}

/* Hosts announce their interest unasked, so a few neighbours can confirm that none is missing. Asking all would connect to all. */
static void survey_host(const struct weft_overlay_member *member, void *user)
{
	struct interest_survey *survey = user;
	struct weft_topic_bridge *bridge = survey->bridge;
	struct topic_host *host = weft__topic_host_find(&bridge->hosts, member->id);
	bool is_sample = member->is_neighbour && survey->neighbours < QUERIED_NEIGHBOURS, is_known, is_due;

	if (!topic_host_is_up(host))
		return;
	is_known = host->peer.interest.version != 0;
	bridge->first_query_ns = bridge->first_query_ns ?: survey->now_ns;
	survey->neighbours += is_sample;
	survey->agreeing += is_sample && host->peer.interest.hosts_digest ==
						 weft__topic_hosts_digest(&bridge->endpoint.core, &host->peer);
	if (!bridge->query_all_ns || (is_sample && !host->queried_ns))
		postpone_query_all(bridge, survey->now_ns);
	if (!host->query_due_ns)
		host->query_due_ns = survey->now_ns + QUERY_ALL_NS + weft__router_lag_ns(bridge->mesh->overlay.router);
	is_due = survey->now_ns > bridge->query_all_ns ||
		 (host->is_awaited && survey->now_ns > host->query_due_ns && !survey->is_overloaded);
	if (!host->queried_ns && (is_sample || (!is_known && is_due))) {
		host->queried_ns = survey->now_ns;
		topic_request(&bridge->endpoint.core, &host->peer, TOPIC_DUE_QUERY);
	}
	survey->awaited += !is_known && (!host->queried_ns || survey->now_ns < host->queried_ns + QUERY_TIMEOUT_NS);
}

int weft_topic_bridge_catch_up(struct weft_topic_bridge *bridge)
{
	const struct topic_core *core = topic_endpoint_core(&bridge->endpoint);
	struct interest_survey survey = {bridge, .now_ns = core->now_ns};
	bool is_confirmed;

	if (core->is_discovering)
		return -WEFT_EAGAIN;
	survey.is_overloaded = weft__membership_is_overloaded(bridge->mesh->overlay.membership);
	if (bridge->query_all_ns && survey.is_overloaded)
		postpone_query_all(bridge, survey.now_ns);
	weft_mesh_members(bridge->mesh, survey_host, &survey);
	is_confirmed = survey.neighbours && survey.agreeing == survey.neighbours;
	if (is_confirmed) /* the caller may go on asking while it waits for something else */
		bridge->first_query_ns = bridge->query_all_ns = 0;
	if (core->is_interest_stale || core->is_interest_due)
		return -WEFT_EAGAIN;
	if (bridge->awaited_count && survey.now_ns < bridge->awaited_until_ns)
		return -WEFT_EAGAIN;
	return !survey.awaited || is_confirmed ? 0 : -WEFT_EAGAIN;
}
