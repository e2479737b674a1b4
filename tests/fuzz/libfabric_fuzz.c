/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The libfabric provider's decoder, and the atomic operations that it lets through. The first byte chooses the form; a short
 * form takes the next 16 as weft's header.
 */
#include "fuzz.h"
#include "wire.h"

#include <stdlib.h>
#include <weft/assert.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct weft_rx rx = {.has_header = len_bytes > 16 && data[0] & 1};
	size_t skipped = rx.has_header ? 17 : len_bytes > 0;
	struct wfi_message message;
	const struct wfi_header *header = &message.header;

	if (rx.has_header) {
		memcpy(&rx.tag, data + 1, 8);
		memcpy(&rx.immediate, data + 9, 8);
	}
	rx.data = data + skipped;
	rx.len_bytes = len_bytes - skipped;
	if (!wfi_decode(&rx, &message))
		return 0;
	WEFT_ASSERT(header->type >= WFI_SEND && header->type <= WFI_LOCATION && header->range_count <= WFI_IOV_MAX);
	WEFT_ASSERT(message.payload >= data && message.payload + message.payload_bytes == data + len_bytes);
	WEFT_ASSERT(header->type != WFI_SEND || header->len == message.payload_bytes);
	WEFT_ASSERT(header->type != WFI_WRITE || header->tag + message.payload_bytes <= header->len);
	if (header->type == WFI_ATOMIC && header->len && header->operation != FI_ATOMIC_READ) {
		void *target = malloc(header->len);

		WEFT_ASSERT(target && header->len <= WFI_ATOMIC_MAX);
		wfi_atomic_apply(header->datatype, header->operation, memcpy(target, message.payload, header->len),
				 message.payload, message.payload + header->len, header->len);
		free(target);
	}
	return 0;
}
