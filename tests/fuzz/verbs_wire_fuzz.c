/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Any bytes may come as a packet or a greeting. What is said of a frame lies inside of the packet, and there is an end.
 */
#include "fuzz.h"
#include "verbs/wire.h"

#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	unsigned char *packet = malloc(len_bytes +
				       1); /* of just this length, so that a sanitizer sees what is behind it */
	struct verbs_greeting greeting;
	struct verbs_read read;
	struct verbs_auth auth;
	uint32_t at = 0, before = 0;

	if (!packet || len_bytes > VERBS_PACKET_BYTES) {
		free(packet);
		return 0;
	}
	if (len_bytes)
		memcpy(packet, data, len_bytes);
	while (weft__verbs_frame_read(packet, (uint32_t)len_bytes, &at, &read)) {
		if (at <= before || at > len_bytes || read.data < packet + before + VERBS_FRAME_BYTES ||
		    read.data + read.len_bytes > packet + len_bytes || read.frame.class_ >= WEFT_CLASS_COUNT)
			abort();
		if (read.frame.kind == VERBS_LEND && read.lend.len_bytes > VERBS_LOAN_MAX_BYTES)
			abort();
		before = at;
	}
	if (weft__verbs_greeting_read(packet, (uint32_t)len_bytes, &greeting) == 0 &&
	    (greeting.hello.len_bytes > WEFT_HELLO_MAX || greeting.error > 0))
		abort();
	if (weft__verbs_auth_read(packet, (uint32_t)len_bytes, &auth) &&
	    (auth.data + auth.len_bytes != packet + len_bytes || auth.mode > VERBS_MODE_TLS))
		abort();
	free(packet);
	return 0;
}
