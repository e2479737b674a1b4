/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Messages, fragments and manifests between caches: what a decoder accepts survives a round trip.
 */
#include "fuzz.h"
#include "transfer/message.h"

#include <stdlib.h>

static void check_encodings(const struct weft__transfer_message *message, size_t len_bytes)
{
	uint8_t current[TRANSFER_MESSAGE_MAX], earlier[TRANSFER_MESSAGE_MAX], again[TRANSFER_MESSAGE_MAX];
	size_t earlier_bytes = weft__transfer_encode(message, false, earlier);
	struct weft__transfer_message decoded;

	if (weft__transfer_encode(message, true, current) != len_bytes ||
	    (earlier[1] > TRANSFER_REPLY && message->type < TRANSFER_AGE_QUERY) ||
	    !weft__transfer_decode(earlier, earlier_bytes, &decoded) ||
	    !weft__transfer_decode(current, len_bytes, &decoded) ||
	    weft__transfer_encode(&decoded, true, again) != len_bytes || memcmp(again, current, len_bytes) != 0)
		abort();
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct weft__transfer_message message;
	uint8_t again[TRANSFER_MESSAGE_MAX];
	struct weft__piece_fragment fragment;
	struct cache_ref blob;

	if (weft__transfer_decode(data, len_bytes, &message))
		check_encodings(&message, len_bytes);
	if (weft__piece_fragment_decode(data, len_bytes, &fragment) &&
	    (fragment.offset + fragment.len_bytes > fragment.total_bytes ||
	     (len_bytes <= sizeof again &&
	      (weft__piece_fragment_encode(&fragment, again) != len_bytes || memcmp(again, data, len_bytes) != 0))))
		abort();
	if (weft__manifest_decode(data, len_bytes, &blob)) {
		weft__manifest_encode(&blob, again);
		if (memcmp(again, data, MANIFEST_HEADER_BYTES) != 0 ||
		    (const uint8_t *)(blob.digests + cache_chunk_count(blob.size_bytes)) != data + len_bytes)
			abort();
	}
	return 0;
}
