/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Messages, fragments and manifests between caches: what a decoder accepts is encoded to the same bytes.
 */
#include "fuzz.h"
#include "transfer/message.h"

#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct weft__transfer_message message;
	uint8_t again[TRANSFER_MESSAGE_MAX];
	struct weft__fragment fragment;
	struct cache_ref blob;

	if (weft__transfer_decode(data, len_bytes, &message) &&
	    (weft__transfer_encode(&message, again) != len_bytes || memcmp(again, data, len_bytes) != 0))
		abort();
	if (weft__fragment_decode(data, len_bytes, &fragment) &&
	    (fragment.offset + fragment.len_bytes > fragment.total_bytes ||
	     (len_bytes <= sizeof again &&
	      (weft__fragment_encode(&fragment, again) != len_bytes || memcmp(again, data, len_bytes) != 0))))
		abort();
	if (weft__manifest_decode(data, len_bytes, &blob)) {
		weft__manifest_encode(&blob, again);
		if (memcmp(again, data, MANIFEST_HEADER_BYTES) != 0 ||
		    (const uint8_t *)(blob.digests + cache_chunk_count(blob.size_bytes)) != data + len_bytes)
			abort();
	}
	return 0;
}
