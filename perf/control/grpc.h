/* SPDX-License-Identifier: Apache-2.0 */
/* Unary gRPC calls to etcd over the process's one connection. Replies are discarded, and any failure ends the program. */
#ifndef PERF_GRPC_H
#define PERF_GRPC_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct grpc_call {
	void (*on_done)(struct grpc_call *call); /* may be NULL, and may start another call */
	uint8_t message[256];                    /* gRPC's prefix, then the fields */
	size_t fields_bytes, sent_bytes;
	bool succeeded;
};

/* To that port of 127.0.0.1. */
void grpc_connect(const char *port);
/* These append a protobuf field to a zeroed call. */
void grpc_add_number(struct grpc_call *call, unsigned int field, uint64_t value);
void grpc_add_bytes(struct grpc_call *call, unsigned int field, const void *data, size_t len_bytes);
/* Borrows call until it is done. */
void grpc_start(struct grpc_call *call, const char *path);
/* Until no call is in flight. */
void grpc_wait(void);

#endif
