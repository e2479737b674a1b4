/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A topology's text, parsed.
 */
#ifndef WEFT_OVERLAY_TOPOLOGY_H
#define WEFT_OVERLAY_TOPOLOGY_H

#include <weft/overlay.h>

enum weft__topology_kind {
	TOPOLOGY_HYPARVIEW,
	TOPOLOGY_MESH,
	TOPOLOGY_CLIENT_SERVER,
	TOPOLOGY_STATIC,
};

/* Of two topologies the one with the higher version wins, then the one with the higher hash. */
struct weft__topology_stamp {
	uint64_t version, hash;
};

struct weft__topology_edge {
	uint64_t from, to;
};

struct weft__topology {
	struct weft__topology_stamp stamp;
	enum weft__topology_kind kind;
	char *text;
	unsigned int count;                /* of names, and of edges */
	uint64_t *names;                   /* their ids in the order of the text, with repeats */
	struct weft__topology_edge *edges; /* sorted, in both directions; a server has one to itself */
};

/* Copies text. -WEFT_EINVAL, -WEFT_ENOMEM. */
int weft__topology_parse(const char *text, uint64_t version, struct weft__topology *out);
void weft__topology_fini(struct weft__topology *topology);
/* The index of the first edge that is not lower; may be count. */
unsigned int weft__topology_edge_index(const struct weft__topology *topology, uint64_t from, uint64_t to);
bool weft__topology_names(const struct weft__topology *topology, uint64_t id);
/* hub is the first live member that the topology names, or 0. Members that a static topology omits link to it. */
bool weft__topology_allows(const struct weft__topology *topology, uint64_t hub, uint64_t a, uint64_t b);

/* Whether it allows only some links. */
static inline bool weft__topology_is_restricted(const struct weft__topology *topology)
{
	return topology->count > 0;
}

static inline bool weft__topology_is_newer(struct weft__topology_stamp a, struct weft__topology_stamp b)
{
	return a.version != b.version ? a.version > b.version : a.hash > b.hash;
}

#endif
