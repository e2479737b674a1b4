/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests of a program to its weftd.
 */
#ifndef WEFT_CRDT_PROTOCOL_H
#define WEFT_CRDT_PROTOCOL_H

#include "crdt/record.h"

#include <weft_internal/daemon_client.h>

#define STATE_REPLY_MAX (16u << 20)

enum state_operation { STATE_GET, STATE_WRITE, STATE_REMOVE };

/* One entry follows, which holds the arguments. */
struct state_request {
	uint16_t version, operation;
	uint32_t rule;
	uint64_t known; /* if a get finds this version, it waits for a change and ends with -WEFT_EAGAIN */
};

struct state_request_buffer {
	struct state_request header;
	union crdt_record_buffer item;
};

/* The items follow as entries, or the text of an error. */
struct state_reply {
	int64_t status;
	uint64_t version;
};

extern const struct daemon_channel_spec weft__crdt_channel;

#endif
