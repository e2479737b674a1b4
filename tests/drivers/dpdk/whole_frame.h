/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A frame of UDP in one go.
 */
#ifndef WHOLE_FRAME_H
#define WHOLE_FRAME_H

#include "dpdk/frame.h"

/* Returns its length. */
static inline uint32_t whole_frame(uint8_t *bytes, const struct frame_end *from, const struct frame_end *to,
				   uint8_t ecn, const void *payload, uint32_t payload_bytes)
{
	struct frame_template template;
	uint32_t head_bytes;

	weft__frame_template(&template, from, to);
	head_bytes = weft__frame_write_headers(bytes, &template, ecn, payload_bytes);
	memcpy(bytes + head_bytes, payload, payload_bytes);
	weft__frame_seal(bytes, &template, payload_bytes, weft__frame_sum(payload, payload_bytes, 0));
	return head_bytes + payload_bytes;
}

#endif
