/* SPDX-License-Identifier: Apache-2.0 */
#include "overlay/membership/topology.h"

#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/hash.h>
#include <weft/node.h>

static int compare_edges(const void *left, const void *right)
{
	const struct weft__topology_edge *a = left, *b = right;

	if (a->from != b->from)
		return a->from < b->from ? -1 : 1;
	return (a->to > b->to) - (a->to < b->to);
}

static int parse_names(struct weft__topology *topology, const char *list)
{
	bool is_static = topology->kind == TOPOLOGY_STATIC;

	for (const char *at = list;; at++) {
		char name[WEFT_NAME_MAX + 1] = "";
		unsigned int i = topology->count++;
		bool starts_pair = is_static && i % 2 == 0;
		size_t len = 0;

		while (at[len] > ' ' && at[len] <= '~' && at[len] != ',' && at[len] != '+')
			len++;
		if (len == 0 || len > WEFT_NAME_MAX || (starts_pair ? at[len] != '+' : at[len] && at[len] != ','))
			return weft_set_error(
				WEFT_EINVAL,
				"the topology is malformed at byte %td; write %s, with names of 1 to %d bytes",
				at - topology->text, is_static ? "static:A+B,B+C,..." : "client-server:SERVER,...",
				WEFT_NAME_MAX);
		memcpy(name, at, len);
		topology->names[i] = weft_overlay_id(name);
		topology->edges[i] = (struct weft__topology_edge){topology->names[i], topology->names[i]};
		if (is_static && !starts_pair) {
			if (topology->names[i - 1] == topology->names[i])
				return weft_set_error(WEFT_EINVAL, "the topology links %s to itself; remove that link",
						      name);
			topology->edges[i - 1].to = topology->names[i];
			topology->edges[i].to = topology->names[i - 1];
		}
		at += len;
		if (!*at)
			break;
	}
	qsort(topology->edges, topology->count, sizeof *topology->edges, compare_edges);
	return 0;
}

int weft__topology_parse(const char *text, uint64_t version, struct weft__topology *out)
{
	static const char *const kinds[] = {"hyparview", "mesh", "client-server:", "static:"};
	struct weft__topology topology = {.stamp.version = version};
	size_t len = strlen(text), names_max = len / 2 + 1;
	int rc = 0;

	if (len > WEFT_OVERLAY_TOPOLOGY_MAX)
		return weft_set_error(WEFT_EINVAL, "the topology has %zu bytes; the limit is %d", len,
				      WEFT_OVERLAY_TOPOLOGY_MAX);
	/* A kind without a list must match up to the terminator. */
	while (strncmp(text, kinds[topology.kind], strlen(kinds[topology.kind]) + (topology.kind <= TOPOLOGY_MESH)) !=
	       0)
		if (topology.kind++ == TOPOLOGY_STATIC)
			return weft_set_error(
				WEFT_EINVAL,
				"unknown topology; use mesh, hyparview, client-server:SERVER,... or static:A+B,B+C,...");
	/* The default ranks lowest, so a member that starts with it adopts the cluster's. */
	if (topology.kind != TOPOLOGY_HYPARVIEW)
		topology.stamp.hash = weft_hash_string(text) | 1;
	topology.text = strdup(text);
	topology.names = calloc(names_max, sizeof *topology.names);
	topology.edges = calloc(names_max, sizeof *topology.edges);
	if (!topology.text || !topology.names || !topology.edges)
		rc = weft_set_error(WEFT_ENOMEM, "no memory for the topology");
	else if (topology.kind > TOPOLOGY_MESH)
		rc = parse_names(&topology, topology.text + strlen(kinds[topology.kind]));
	if (rc < 0)
		weft__topology_fini(&topology);
	else
		*out = topology;
	return rc;
}

void weft__topology_fini(struct weft__topology *topology)
{
	free(topology->text);
	free(topology->names);
	free(topology->edges);
	*topology = (struct weft__topology){0};
}

int weft_overlay_topology_check(const char *topology)
{
	struct weft__topology parsed = {0};
	int rc = weft__topology_parse(topology ? topology : "", 0, &parsed);

	weft__topology_fini(&parsed);
	return rc;
}

unsigned int weft__topology_edge_index(const struct weft__topology *topology, uint64_t from, uint64_t to)
{
	const struct weft__topology_edge edge = {from, to};
	unsigned int low = 0, high = topology->count;

	while (low < high) {
		unsigned int middle = (low + high) / 2;

		if (compare_edges(&topology->edges[middle], &edge) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

bool weft__topology_names(const struct weft__topology *topology, uint64_t id)
{
	unsigned int i = weft__topology_edge_index(topology, id, 0);

	return i < topology->count && topology->edges[i].from == id;
}

bool weft__topology_allows(const struct weft__topology *topology, uint64_t hub, uint64_t a, uint64_t b)
{
	bool names_a, names_b;
	unsigned int i;

	if (!weft__topology_is_restricted(topology))
		return true;
	names_a = weft__topology_names(topology, a);
	names_b = weft__topology_names(topology, b);
	if (topology->kind == TOPOLOGY_CLIENT_SERVER)
		return names_a || names_b;
	if (!names_a || !names_b)
		return hub ? a == hub || b == hub : names_a || names_b;
	i = weft__topology_edge_index(topology, a, b);
	return i < topology->count && topology->edges[i].from == a && topology->edges[i].to == b;
}
