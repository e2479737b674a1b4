/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The messages between the components of two ranks. Ranks have the same byte order, as Open MPI requires.
 */
#ifndef WOMPI_WIRE_H
#define WOMPI_WIRE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define WOMPI_WIRE_VERSION 2
#define WOMPI_EAGER_BYTES (64u << 10) /* btl/tcp's limit: programs may have come to rely on it */
#define WOMPI_ORDERED_MESSAGES 8192   /* that channel's window: returning credit takes a packet for each quarter */
#define WOMPI_COPIED_CHUNK (256u << 10)
#define WOMPI_LENT_CHUNK (1u << 20)

/* The first byte of each message on the ordered channel. */
enum wompi_kind { WOMPI_BTL, WOMPI_READ, WOMPI_WINDOW };

/* With ob1's shortest header, of 14 bytes, the data is aligned. */
struct wompi_btl_header {
	uint8_t kind, tag;
};

/* Asks for a part of a send buffer. The answer comes in chunks on the data channel, with `id` and their offset as header. */
struct wompi_read_request {
	uint8_t kind, padding[3];
	uint32_t key, id, more_padding;
	uint64_t address, len_bytes;
};

/* The last two chunks share what is left, because the receiver would copy a short one. */
static inline size_t wompi_chunk_bytes(size_t left_bytes, size_t most_bytes)
{
	if (left_bytes <= most_bytes)
		return left_bytes;
	return left_bytes / 2 < most_bytes ? left_bytes / 2 : most_bytes;
}

enum wompi_window_type {
	/* These are followed by runs, and then by the data if they have any. */
	WOMPI_PUT,
	WOMPI_GET,
	WOMPI_ACCUMULATE,
	WOMPI_GET_ACCUMULATE,
	WOMPI_COMPARE_AND_SWAP, /* the new value, then the one to compare with */
	/* These are not. */
	WOMPI_FLUSH,
	WOMPI_LOCK_SHARED,
	WOMPI_LOCK_EXCLUSIVE,
	WOMPI_UNLOCK,
	WOMPI_POST,
	WOMPI_COMPLETE,
	WOMPI_GRANT,
	WOMPI_REPLY, /* followed by the data that was fetched, if any */
};

struct wompi_window_header {
	uint8_t kind, type;
	uint8_t operation, element; /* the indices of an MPI_Op and of a predefined datatype */
	uint32_t window;            /* the receiver's number for it */
	uint32_t source, run_count;
	uint64_t sequence; /* counts the messages to a target; a reply confirms all up to its own */
};

/* count blocks in a window, each stride_bytes after the last. */
struct wompi_run {
	uint64_t offset_bytes;
	int64_t stride_bytes;
	uint32_t block_bytes, count;
};

#define WOMPI_RUNS_MAX 512
#define WOMPI_ACCESS_BYTES (48u << 10) /* in a window, by one message */

struct wompi_window_message {
	struct wompi_window_header header;
	struct wompi_run runs[WOMPI_RUNS_MAX];
	size_t access_bytes; /* in all runs */
	const unsigned char *data;
	size_t data_bytes;
};

/* Copies and checks the header and the runs. out->data points into bytes. */
bool wompi_window_decode(const void *bytes, size_t len_bytes, struct wompi_window_message *out);
/* Adds a block to the runs, of which there is room for one more. Returns their new count. */
uint32_t wompi_runs_add(struct wompi_run *runs, uint32_t count, uint64_t offset_bytes, uint32_t block_bytes);

#endif
