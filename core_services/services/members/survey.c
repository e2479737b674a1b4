/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How the overlay is: here, on the route to one member, and on all members. A survey is a broadcast that each member answers
 * with a report. The command repeats its request until the reports say what it waits for.
 */
#include "members/api.h"

#include <stdlib.h>
#include <string.h>

#define SURVEY_INTERVAL_MIN_NS UINT64_C(100000000)
#define SURVEY_INTERVAL_PER_MEMBER_NS UINT64_C(2000000)
#define REPORTS_KEPT_NS UINT64_C(30000000000)

struct survey_census {
	json_t *neighbours; /* round trip by name */
	json_int_t states[WEFT_OVERLAY_LEFT + 1];
};

static void count_member(const struct weft_overlay_member *member, void *user)
{
	struct survey_census *census = user;

	census->states[member->state]++;
	if (member->is_neighbour && census->neighbours)
		json_object_set_new(census->neighbours, member->name, json_integer((json_int_t)member->rtt_ns));
}

static json_t *counters_json(const struct weft_mesh *mesh)
{
	struct weft_overlay_stats stats;
	json_t *json = json_object();

	weft_mesh_stats(mesh, &stats, sizeof stats);
#define ADD(field) json_object_set_new(json, #field, json_integer((json_int_t)stats.field))
	ADD(sent_messages), ADD(sent_bytes), ADD(received_messages), ADD(received_bytes), ADD(malformed), ADD(foreign);
	ADD(suspicions), ADD(refutations), ADD(broadcasts_delivered), ADD(broadcasts_duplicate);
	ADD(broadcasts_repaired), ADD(broadcasts_missed), ADD(relayed), ADD(route_discoveries), ADD(retransmitted);
	ADD(undelivered);
#undef ADD
	return json;
}

int survey_status(struct overlay_api *api, struct weft_rx *rx, json_t *request, json_t **reply)
{
	struct survey_census census = {.neighbours = json_object()};
	json_t *states = json_object();
	const char *topology;
	uint64_t version;
	bool is_settled;

	(void)rx;
	(void)request;
	topology = weft_mesh_topology(api->mesh, &version, &is_settled);
	weft_mesh_members(api->mesh, count_member, &census);
	for (enum weft_overlay_state state = 0; state <= WEFT_OVERLAY_LEFT; state++)
		json_object_set_new(states, weft_overlay_state_name(state), json_integer(census.states[state]));
	*reply = json_pack("{ss ss sI sb so so so}", "member", weft_node_name(api->node), "topology", topology,
			   "version", (json_int_t)version, "settled", is_settled, "members", states, "neighbours",
			   census.neighbours, "counters", counters_json(api->mesh));
	return 0;
}

/* ---- ping ---- */

static void append_name(const struct weft_overlay_member *member, void *list)
{
	json_array_append_new(list, json_string(member->name));
}

void survey_on_route(const struct weft_overlay_route *route, void *user)
{
	struct overlay_api *api = user;

	WEFT_LIST_FOR_EACH(at, &api->pings) {
		struct deferred *ping = WEFT_CONTAINER_OF(at, struct deferred, link);
		json_t *hops;

		if (ping->cookie != route->cookie)
			continue;
		hops = json_array();
		for (unsigned int i = 0; i < route->hop_count; i++)
			if (!weft_mesh_find(api->mesh, route->hops[i], append_name, hops))
				json_array_append_new(hops, json_string("?"));
		overlay_api_finish(ping, 0,
				   json_pack("{si sI so}", "status", route->status, "rtt_ns", (json_int_t)route->rtt_ns,
					     "route", hops));
	}
}

int survey_ping(struct overlay_api *api, struct weft_rx *rx, json_t *request, json_t **reply)
{
	const char *name = json_string_value(json_object_get(request, "member"));
	int rc = name ? weft_mesh_ping(api->mesh, weft_overlay_id(name), WEFT__MESH_MEMBERS, ++api->last_cookie)
		      : -WEFT_EINVAL;

	if (rc != -WEFT_EUNREACHABLE)
		return rc ?: overlay_api_defer(rx, &api->pings, api->last_cookie);
	*reply = json_pack("{si}", "status", rc);
	return 0;
}

/* ---- surveys ---- */

static json_t *own_report(const struct overlay_api *api, json_int_t round, bool with_links)
{
	struct survey_census census = {.neighbours = with_links ? json_object() : NULL};
	uint64_t version;
	bool is_settled;

	weft_mesh_topology(api->mesh, &version, &is_settled);
	if (with_links)
		weft_mesh_members(api->mesh, count_member, &census);
	return json_pack("{sI sI sb so*}", "round", round, "version", (json_int_t)version, "settled", is_settled,
			 "neighbours", census.neighbours);
}

/* Takes message; member 0 is all. What is lost is made up for by the next round. */
static int send_json(const struct overlay_api *api, uint64_t member, json_t *message)
{
	char *text = json_dumps(message, JSON_COMPACT);
	int rc = -WEFT_ENOMEM;

	if (text && member)
		rc = weft_mesh_send(api->mesh, member, WEFT__MESH_MEMBERS, text, strlen(text));
	else if (text)
		rc = weft_mesh_broadcast(api->mesh, WEFT__MESH_MEMBERS, text, strlen(text));
	json_decref(message);
	free(text);
	return rc;
}

struct survey_report {
	json_t *all, *one;
};

static void store_report(const struct weft_overlay_member *member, void *user)
{
	const struct survey_report *report = user;

	json_object_set(report->all, member->name, report->one);
}

void survey_on_message(const struct weft_overlay_message *message, void *user)
{
	struct overlay_api *api = user;
	json_t *json = json_loadb(message->data, message->len_bytes, 0, NULL);
	json_int_t round = json_integer_value(json_object_get(json, "round"));
	bool with_links = json_is_true(json_object_get(json, "links"));

	if (round && !message->is_broadcast)
		weft_mesh_find(api->mesh, message->origin, store_report,
			       &(struct survey_report){api->survey.reports, json});
	else if (round && send_json(api, message->origin, own_report(api, round, with_links)) == -WEFT_EMSGSIZE)
		send_json(api, message->origin, own_report(api, round, false));
	json_decref(json);
}

void survey_expire(struct weft_timer *timer, void *user)
{
	struct overlay_api *api = user;

	weft_timer_cancel(api->worker, timer);
	json_decref(api->survey.reports);
	api->survey.reports = NULL;
}

struct survey_collection {
	json_t *reports, *current, *missing;
	json_int_t since;
};

static void collect_report(const struct weft_overlay_member *member, void *user)
{
	const struct survey_collection *collection = user;
	json_t *report = json_object_get(collection->reports, member->name);

	if (member->state > WEFT_OVERLAY_SUSPECT)
		return;
	if (json_integer_value(json_object_get(report, "round")) >= collection->since)
		json_object_set(collection->current, member->name, report);
	else
		append_name(member, collection->missing);
}

/* Replies with the reports from round `since` on; without that, from the next. Rounds are rarer in a large cluster. */
int survey_cluster(struct overlay_api *api, struct weft_rx *rx, json_t *request, json_t **reply)
{
	struct survey_collection collection = {.since = api->survey.round + 1};
	uint64_t now_ns = weft_worker_now(api->worker), interval_ns;
	struct survey_census census = {0};
	int with_links = false;

	(void)rx;
	if (json_unpack(request, "{s?I s?b}", "since", &collection.since, "links", &with_links) < 0)
		return -WEFT_EINVAL;
	collection.reports = api->survey.reports = api->survey.reports ?: json_object();
	weft_timer_set(api->worker, &api->survey.expiry, now_ns + REPORTS_KEPT_NS);
	weft_mesh_members(api->mesh, count_member, &census);
	interval_ns = SURVEY_INTERVAL_MIN_NS +
		      SURVEY_INTERVAL_PER_MEMBER_NS * (uint64_t)census.states[WEFT_OVERLAY_ALIVE];
	if (now_ns - api->survey.sent_ns >= interval_ns) {
		api->survey.sent_ns = now_ns;
		send_json(api, 0, json_pack("{sI sb}", "round", ++api->survey.round, "links", with_links));
		json_object_set_new(api->survey.reports, weft_node_name(api->node),
				    own_report(api, api->survey.round, with_links));
	}
	collection.current = json_object();
	collection.missing = json_array();
	weft_mesh_members(api->mesh, collect_report, &collection);
	*reply = json_pack("{sI so so}", "since", collection.since, "reports", collection.current, "missing",
			   collection.missing);
	return 0;
}
