/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The figures that `weft perf cluster` derives from its flows.
 */
#include "perf/cluster.h"

#include <math.h>
#include <string.h>

#define UDP_MTU_MAX_BYTES 9000 /* that a shared NIC uses */
#define ROCE_MTU_MAX_BYTES 4096
#define OVERHEAD_BYTES 96 /* RoCE's headers; or those of UDP, and the step of path MTU discovery */

/* Whether the sender's NIC allows longer datagrams than those that pass. */
static bool is_below_mtu(const json_t *flow)
{
	double room_bytes = fmin(real_field(json_object_get(flow, "nic"), "mtu_bytes"), UDP_MTU_MAX_BYTES) -
			    OVERHEAD_BYTES;
	double len_bytes = real_field(flow, "datagram_bytes");

	if (strcmp(text_field(flow, "network"), "ud") == 0 && room_bytes > 0)
		return len_bytes < exp2(floor(log2(fmin(room_bytes, ROCE_MTU_MAX_BYTES))));
	return strcmp(text_field(flow, "network"), "udp") == 0 && len_bytes < room_bytes;
}

/* NULL if neither flow has the field. */
static json_t *worse(const json_t *a, const json_t *b, const char *field, bool is_more_worse)
{
	json_t *first = json_object_get(a, field), *second = json_object_get(b, field);

	if (!first || !second)
		return first ?: second;
	return (json_number_value(first) > json_number_value(second)) == is_more_worse ? first : second;
}

json_t *perf_link_figures(const json_t *forward, const json_t *backward, const json_t *light_flows)
{
	return json_pack("{sO* sO* sO* sO* sb}", "bits_per_second", worse(forward, backward, "bits_per_second", false),
			 "nic_percent", worse(forward, backward, "nic_percent", false), "datagram_bytes",
			 worse(forward, backward, "datagram_bytes", false), "lost_percent",
			 worse(json_array_get(light_flows, 0), json_array_get(light_flows, 1), "lost_percent", true),
			 "below_mtu", is_below_mtu(forward) || is_below_mtu(backward));
}

/* Adds a figure, unless it is NULL, to the result for a group, or for a flow if `to` is not NULL. */
static void add_figure(json_t *by_name, const char *from, const char *to, const char *field, json_t *figure)
{
	json_t *name = json_sprintf("cluster %s%s%s", from ?: "", to ? " to " : "", to ?: "");

	if (name && figure) {
		json_object_update_missing_new(by_name, json_pack("{s{sO}}", json_string_value(name), "test", name));
		json_object_set(json_object_get(by_name, json_string_value(name)), field, figure);
	}
	json_decref(name);
}

static void add_flows(json_t *by_name, const json_t *part, const char *field)
{
	json_t *flow;
	size_t i;

	json_array_foreach(json_object_get(part, "flows"), i, flow)
		add_figure(by_name, text_field(flow, "from"), text_field(flow, "to"), field,
			   json_object_get(flow, field));
}

static void add_group(json_t *by_name, const json_t *group, const char *name)
{
	json_t *rate = json_real(real_field(group, "bits_per_second") / 8);

	if (json_number_value(rate) > 0)
		add_figure(by_name, name, NULL, "bytes_per_second", rate);
	json_decref(rate);
}

json_t *perf_cluster_results(const json_t *document)
{
	json_t *by_name = json_object(), *results = json_array(), *at;
	const char *name;
	size_t i;

	add_flows(by_name, document, "bytes_per_second");
	add_flows(by_name, document, "datagram_bytes");
	add_flows(by_name, json_object_get(document, "light_load"), "lost_percent");
	json_array_foreach(json_object_get(document, "links"), i, at)
		for (size_t end = 0; end < 2; end++)
			add_figure(by_name, json_string_value(json_array_get(json_object_get(at, "hosts"), end)),
				   json_string_value(json_array_get(json_object_get(at, "hosts"), !end)),
				   "round_trip_ns", json_object_get(at, "round_trip_ns"));
	add_group(by_name, json_object_get(document, "fan_in"), "fan-in");
	add_group(by_name, json_object_get(document, "all_to_all"), "all-to-all");
	json_object_foreach(by_name, name, at) {
		json_object_set(at, "size_bytes", json_object_get(document, "size_bytes"));
		json_object_set(at, "duration_ns", json_object_get(document, "duration_ns"));
		json_array_append(results, at);
	}
	json_decref(by_name);
	return results;
}
