/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The reorder queue: small messages that arrived ahead of their stream.
 */
#ifndef PATH_REORDER_H
#define PATH_REORDER_H

#include "path/packet.h"

#include <weft/list.h>
#include <weft_internal/hash_table.h>

struct weft__path;
struct weft__path_port;
struct weft__path_source;

struct weft__held {
	struct weft_list link;          /* free, delivered, or in its path's list */
	struct weft_hash_node in_index; /* while it is in its path's list */
	struct weft__path *path;
	struct weft__path_source *source;
	struct weft_buf *buf;
	const unsigned char *data; /* in buf, which it shares with the other messages of its packet */
	uint64_t meta;
	uint32_t sequence, len_bytes;
	uint8_t stream;
};

struct weft__path_reorder {
	struct weft_list held;
	unsigned int count;
};

struct weft__port_reorder {
	struct weft_list delivered;   /* the layer above may read their data until the next rx */
	struct weft_buf *packet_copy; /* of the packet being read; NULL: none yet */
	struct weft__held *table;
	struct weft_list free;
	unsigned int touched;         /* entries of the table that were ever used */
	struct weft_hash_table index; /* by weft__message_hash */
};

/* Of a message's path, stream and sequence number. Keyed, since the peer chooses the last two. */
uint64_t weft__message_hash(const struct weft_hash_table *index, const struct weft__path *path, uint8_t stream,
			    uint32_t sequence);

/* Holds a message of the packet being read; false: no slot or no memory. */
bool weft__reorder_insert(struct weft__path *path, const struct weft__frame *frame);
/* Removes a message, whose data stay valid until the next rx; NULL: it is not there. */
struct weft__held *weft__reorder_take(struct weft__path *path, uint8_t stream, uint32_t sequence);
bool weft__reorder_has(struct weft__path *path, uint8_t stream, uint32_t sequence);
void weft__reorder_release(struct weft__path_port *port, struct weft__held *held);
void weft__reorder_drop(struct weft__path *path);

#endif
