/* SPDX-License-Identifier: Apache-2.0 */
#include "overlay/context.h"

#include <weft/assert.h>

int weft__overlay_emit(struct weft__overlay_context *context, uint64_t to, enum weft__overlay_class class,
		       unsigned int type, const struct weft__encoder *fields, const void *payload, size_t len_bytes)
{
	uint8_t bytes[OVERLAY_HEADER_BYTES];
	struct weft__encoder header = WEFT__ENCODER(bytes);
	struct iovec iov[3] = {{bytes, sizeof bytes}};
	size_t total_bytes = sizeof bytes + (fields ? fields->len_bytes : 0) + len_bytes;
	unsigned int count = 1;
	int rc;

	WEFT_ASSERT(to != context->id && total_bytes <= OVERLAY_FRAME_MAX && !(fields && fields->failed));
	weft__encode_uint(&header, OVERLAY_VERSION, 1);
	weft__encode_uint(&header, type, 1);
	weft__encode_uint(&header, context->cluster, 8);
	weft__encode_uint(&header, context->boot_id, 8);
	if (fields && fields->len_bytes)
		iov[count++] = (struct iovec){fields->buffer, fields->len_bytes};
	if (len_bytes)
		iov[count++] = (struct iovec){(void *)payload, len_bytes};
	rc = context->io.send(context->io.user, to, class, iov, count);
	if (rc == 0) {
		if (context->stats.sent_messages++ == 0)
			context->first_sent_ns = context->now_ns;
		context->stats.sent_bytes += total_bytes;
	}
	return rc;
}
