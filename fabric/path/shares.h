/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fair shares of a port's tables, by peer host.
 */
#ifndef PATH_SHARES_H
#define PATH_SHARES_H

#include <weft/net.h>

struct weft__path;
struct weft__path_device;
struct weft__path_port;

/* The tables whose slots a peer can use up. */
enum weft__table {
	WEFT__TABLE_UNITS,
	WEFT__TABLE_OUTGOING,
	WEFT__TABLE_INCOMING,
	WEFT__TABLE_WINDOWS,
	WEFT__TABLE_HELD,
	WEFT__TABLES,
};
extern const unsigned int weft__table_size[WEFT__TABLES];

/*
 * How many hosts, or paths of a host, send large messages. Short ones complete so soon that few are seen at a time while
 * many wait in the network, so a sender counts for this round of the budget and the next.
 */
struct weft__senders {
	uint32_t receiving; /* those with a message being reassembled */
	uint32_t round, in_round, in_last;
};

/* A peer host. All its paths have one share. Among thousands of hosts some share one, by a keyed hash, so none can choose with whom. */
struct weft__path_source {
	_Atomic uint32_t paths;    /* the runner adds, the worker subtracts */
	_Atomic uint32_t subflows; /* among those; the worker counts them */
	unsigned int has[WEFT__TABLES];
	struct weft__senders senders; /* its paths */
	uint64_t expected_bytes;      /* of large messages: granted or announced, but not received */
	uint64_t exempt_bytes;        /* the part of that on long paths */
	uint64_t bytes;               /* of reassembly buffers, loans and packets in the reorder queue */
	uint64_t pinged_path;         /* the id of the path that got its last round-robin ping */
	bool has_over;                /* it has a message with `over` */
	bool has_extra;               /* it has a message with `extra` */
	unsigned int extra_units;     /* beyond its share, to prevent a deadlock */
};

struct weft__port_shares {
	struct weft__path_source *sources;
	unsigned int used[WEFT__TABLES];
};

/* The host of an address. Thread: any. */
unsigned int weft__source_index(struct weft__path_device *device, const struct weft_net_address *address);
struct weft__path_source *weft__source_of(struct weft__path_port *port, const struct weft_net_address *address);

/*
 * Whether the path's host may take another slot. A host may have as many as are still free, so some always remain for a
 * later one (Choudhury and Hahne 1998); a host that has none may take one of the last.
 */
bool weft__share_left(const struct weft__path *path, enum weft__table table);
/* The same, leaving `left` slots of the host's share unused. */
bool weft__share_leaves(const struct weft__path *path, enum weft__table table, unsigned int left);
/* Whether a path with `has` slots may exceed its host's share, which stopped processes there can hold until they time out. */
bool weft__share_is_assured(const struct weft__path *path, enum weft__table table, unsigned int has);
/* Counts slots taken (positive) or freed (negative). */
void weft__share_count(struct weft__path_port *port, struct weft__path_source *source, enum weft__table table,
		       int change);

#endif
