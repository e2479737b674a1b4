/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A node's cache of the application's buffers that are registered with an RDMA NIC. One thread uses it at a time.
 *
 * The verbs driver places a message by whichever region contains its buffer, and an entry that is in use may be stale in
 * part. So a place hook must name only buffers for which the caller holds an entry.
 */
#ifndef WMPI_REGISTRATIONS_H
#define WMPI_REGISTRATIONS_H

#include "memory_watch.h"

#include <weft/region.h>

#define WMPI_DIRECT_BYTES (256u << 10) /* shorter messages are copied sooner than registered or acknowledged */

struct wmpi_registration {
	struct weft_region *region;
	struct wmpi_watch watch;
	bool is_watched; /* else it serves one transfer */
	unsigned int flags, users;
	struct weft_list link;
};

struct wmpi_registrations {
	struct weft_node *node;
	struct weft_list entries; /* the least recently used first */
	size_t count, total_bytes, most_bytes;
	uint64_t made; /* registrations so far */
};

void wmpi_registrations_init(struct wmpi_registrations *cache, struct weft_node *node);
/* Frees all entries. Call it after weft_node_close, which has ended their regions. */
void wmpi_registrations_free(struct wmpi_registrations *cache);
/* An entry that contains the buffer, for WEFT_REGION_SEND or WEFT_REGION_RECEIVE. NULL: the buffer has to be copied. */
struct wmpi_registration *wmpi_register(struct wmpi_registrations *cache, const void *data, size_t len_bytes,
					unsigned int flags);
/* Ends a use, after its loans and placements. Sets *entry, which may be NULL, to NULL. */
void wmpi_unregister(struct wmpi_registrations *cache, struct wmpi_registration **entry);

#endif
