/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decodes and checks what a peer sends.
 */
#include "wire.h"

#include <string.h>

_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "headers are copied as they are");

static bool ranges_add_up(const struct wfi_header *header)
{
	uint64_t sum = 0;

	for (unsigned int i = 0; i < header->range_count; i++) {
		if (header->ranges[i].len > WFI_MESSAGE_MAX)
			return false;
		sum += header->ranges[i].len;
	}
	return sum == header->len;
}

static bool atomic_is_valid(const struct wfi_header *header, size_t payload_bytes)
{
	size_t size = wfi_atomic_size(header->datatype, header->operation);

	if (!size || header->len > WFI_ATOMIC_MAX || !ranges_add_up(header))
		return false;
	for (unsigned int i = 0; i < header->range_count; i++)
		if (header->ranges[i].len % size)
			return false;
	return payload_bytes == header->len * wfi_atomic_operands(header->operation);
}

static bool is_valid(const struct wfi_header *header, size_t payload_bytes)
{
	switch (header->type) {
	case WFI_SEND:
		return header->len == payload_bytes;
	case WFI_RTS:
		return !payload_bytes && (!header->range_count || ranges_add_up(header));
	case WFI_CTS:
		return !payload_bytes && header->len;
	case WFI_ACK:
		return header->data <= INT16_MAX;
	case WFI_WRITE:
		return ranges_add_up(header) && header->tag <= header->len &&
		       payload_bytes <= header->len - header->tag;
	case WFI_READ:
		return !payload_bytes && ranges_add_up(header);
	case WFI_ATOMIC:
		return atomic_is_valid(header, payload_bytes);
	case WFI_PAUSE:
	case WFI_RESUME:
		return !payload_bytes;
	case WFI_LOCATION:
		return !payload_bytes && header->range_count == 1 && ranges_add_up(header);
	default:
		return false;
	}
}

static bool decode_long(const struct weft_rx *rx, struct wfi_message *out)
{
	struct wfi_header *header = &out->header;
	const unsigned char *bytes = rx->data;

	memcpy(header, bytes, WFI_HEADER_MIN);
	if (header->range_count > WFI_IOV_MAX || rx->len_bytes < wfi_header_bytes(header) ||
	    header->len > WFI_MESSAGE_MAX)
		return false;
	memcpy(header->ranges, bytes + WFI_HEADER_MIN, header->range_count * sizeof *header->ranges);
	out->payload = bytes + wfi_header_bytes(header);
	out->payload_bytes = rx->len_bytes - wfi_header_bytes(header);
	return is_valid(header, out->payload_bytes);
}

bool wfi_decode(const struct weft_rx *rx, struct wfi_message *out)
{
	uint64_t immediate = rx->has_header ? rx->immediate : wfi_immediate(WFI_SEND, WFI_EXTENDED, 0);
	struct wfi_header *header = &out->header;

	if (wfi_is_long(rx))
		return decode_long(rx, out);
	header->type = immediate & 15;
	header->flags = immediate >> 4 & 15;
	header->datatype = header->operation = 0;
	header->range_count = 0;
	header->id = 0;
	header->tag = rx->tag;
	header->data = immediate >> 8;
	header->len = rx->len_bytes;
	out->payload = rx->data;
	out->payload_bytes = rx->len_bytes;
	return (header->type == WFI_SEND || header->type == WFI_DATA) && !(header->flags & WFI_WANTS_ACK);
}
