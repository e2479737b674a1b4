/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The addresses of peers on other machines, by name.
 */
#ifndef CONTEXT_ADDRESS_TABLE_H
#define CONTEXT_ADDRESS_TABLE_H

#include <pthread.h>
#include <weft/address.h>
#include <weft/node.h>

#define WEFT__ADDRESSES_MAX WEFT_PEER_ADDRESSES_MAX

/* One address of a peer: "udp:10.0.0.1:7000". */
struct weft__address {
	unsigned int rail;
	bool is_connection; /* of which a device has few */
	bool is_name;       /* text has a host name, and rail only says on which network */
	char text[WEFT_HOST_PORT_MAX];
};
struct weft__peer_addresses {
	char peer[WEFT_NAME_MAX + 1];
	unsigned int count;
	struct weft__address addresses[WEFT__ADDRESSES_MAX];
};

struct weft__address_table {
	pthread_mutex_t lock;
	struct weft__address_index *_Atomic index; /* NULL until the first address is set */
	uint64_t key[2];                           /* of the hash; set it while the table is empty */
};

/* Where a link may find a peer. Candidate 0 is its name on this machine, and candidate n is its nth address. */
struct weft__candidates {
	unsigned int count;
	unsigned int connections; /* a bit for each candidate that needs a connection */
};

/* Which of a host's IP addresses a link tries. The runner's while a connect is in progress, else the worker's. */
struct weft__ip_choice {
	uint8_t index;
	bool has_next;
	bool may_wait; /* for a name to be looked up again */
};

void weft__address_table_init(struct weft__address_table *table);
void weft__address_table_fini(struct weft__address_table *table);
/* Adds or replaces the peer's addresses; removes the peer if there are none. -WEFT_ENOMEM. Thread: any; locks. */
int weft__address_table_set(struct weft__address_table *table, const struct weft__peer_addresses *entry);
/* False if the peer has no address with this index. Thread: any; locks. */
bool weft__address_table_get(struct weft__address_table *table, const char *peer, unsigned int index,
			     struct weft__address *out);
/* They may have changed by the time one is tried. Thread: any; does not lock. */
struct weft__candidates weft__address_table_candidates(const struct weft__address_table *table, const char *peer);
/*
 * Records whether the peer's standby address has been probed, and returns the previous value. New addresses reset it.
 * Thread: any; does not lock.
 */
bool weft__address_table_set_probed(struct weft__address_table *table, const char *peer, bool is_probed);

#endif
