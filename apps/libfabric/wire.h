/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What endpoints send each other; docs/internals/libfabric.md describes the protocol. Fields are little-endian.
 *
 * The short form fits into weft's own header: `tag`, and type, flags and 56 bits of `data` in the immediate value. The long
 * form has no weft header, and starts with a struct wfi_header that ends after the ranges in use. The bare form is an
 * untagged message with no header at all, and too short for the long form. It fits one cache line of a shared-memory ring.
 */
#ifndef WFI_WIRE_H
#define WFI_WIRE_H

#include <rdma/fi_atomic.h>
#include <weft/receive.h>

#define WFI_CHANNEL "libfabric.1" /* the number is the protocol's version */
#define WFI_TAKES_BARE 1          /* as `data` of a short send without WFI_HAS_DATA: its sender reads the bare form */
#define WFI_IOV_MAX 4
#define WFI_MESSAGE_MAX ((uint64_t)1 << 46)
#define WFI_ATOMIC_MAX 4096 /* bytes of the target that one atomic operation covers */

enum wfi_type {
	WFI_SEND = 1, /* an eager message */
	WFI_DATA,     /* the bytes at offset `data` for the receiver's operation `tag` */
	WFI_RTS,   /* request to send `len` bytes, which are at `ranges` in the sender's memory; `key`: where `id` is */
	WFI_CTS,   /* clear to send `len` bytes of operation `id`, to operation `tag` */
	WFI_ACK,   /* operation `id` has ended with error `data`; the payload is the result of a fetching atomic */
	WFI_WRITE, /* the bytes at offset `tag` of a write to `ranges` */
	WFI_READ,  /* answered by WFI_DATA */
	WFI_ATOMIC, /* the payload has the operands, then the values to compare with */
	WFI_PAUSE,  /* hold back eager messages; only to a peer that has set WFI_EXTENDED */
	WFI_RESUME,
	WFI_LOCATION, /* read `id` may copy `ranges` from the target's memory while the word at `key` there is `data` */
};

enum wfi_flag {
	WFI_TAGGED = 1 << 0,
	WFI_HAS_DATA = 1 << 1, /* `data` is remote CQ data */
	WFI_WANTS_ACK = 1 << 2,
	WFI_FETCH = 1 << 3, /* of an atomic */
	/* Of a send: its sender obeys WFI_PAUSE. Of a read: WFI_LOCATION may answer it. Version 0.1 ignores the flag. */
	WFI_EXTENDED = 1 << 3,
};

struct wfi_header {
	uint8_t type, flags;
	uint8_t datatype, operation; /* of an atomic */
	uint32_t range_count;
	uint64_t id; /* of the initiator's operation */
	uint64_t tag, data, len;
	struct fi_rma_iov ranges[WFI_IOV_MAX];
};
#define WFI_HEADER_MIN offsetof(struct wfi_header, ranges)

struct wfi_message {
	struct wfi_header header;
	const unsigned char *payload;
	size_t payload_bytes;
};

static inline size_t wfi_header_bytes(const struct wfi_header *header)
{
	return WFI_HEADER_MIN + header->range_count * sizeof *header->ranges;
}

static inline bool wfi_data_is_short(uint64_t data)
{
	return data >> 56 == 0;
}

static inline bool wfi_is_long(const struct weft_rx *rx)
{
	return !rx->has_header && rx->len_bytes >= WFI_HEADER_MIN;
}

static inline uint64_t wfi_immediate(enum wfi_type type, unsigned int flags, uint64_t data)
{
	return type | flags << 4 | data << 8;
}

/* False if the message is malformed. The payload stays in rx. */
bool wfi_decode(const struct weft_rx *rx, struct wfi_message *out);

/* ---- atomic_ops.c ---- */

/* The size of an element, or 0 if the operation is not defined for the datatype. */
size_t wfi_atomic_size(unsigned int datatype, unsigned int operation);
/* How many values per element travel with the operation: 0, 1, or 2 if it compares. */
unsigned int wfi_atomic_operands(unsigned int operation);
/* Applies a defined operation to len_bytes at target. No pointer needs to be aligned. */
void wfi_atomic_apply(unsigned int datatype, unsigned int operation, void *target, const void *operand,
		      const void *compare, size_t len_bytes);

#endif
