/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fills the body of a message between replicas. Both functions return false if it has no room.
 */
#ifndef WEFT_CRDT_MESSAGE_H
#define WEFT_CRDT_MESSAGE_H

#include "crdt/replica.h"

static inline bool crdt_append(struct crdt_message *message, size_t *body_bytes, const void *data, size_t len_bytes)
{
	if (len_bytes > sizeof message->body - *body_bytes)
		return false;
	memcpy(message->body + *body_bytes, data, len_bytes);
	*body_bytes += len_bytes;
	return true;
}

static inline bool crdt_append_record(struct crdt_message *message, size_t *body_bytes,
				      const struct crdt_record *record)
{
	if (!crdt_append(message, body_bytes, record, record->size))
		return false;
	/* This field concerns only the host that stores the record. */
	memset(message->body + *body_bytes - record->size + offsetof(struct crdt_record, conflicts), 0,
	       sizeof record->conflicts);
	return true;
}

#endif
