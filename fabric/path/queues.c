/* SPDX-License-Identifier: Apache-2.0 */
#include "path/queues.h"

#include "path/path_private.h"
#include "path/stripe/striping.h"

#include <sys/param.h>

#define FEW_UNITS 4u                 /* delayed ACKs leave so many on an idle path */
#define RTT_MIN_NS UINT64_C(2000000) /* the RTT of small packets hides how slow a link is */

static const struct weft__tx_stream *stream_for(struct weft__path *path, enum weft_class class_, uint64_t meta)
{
	return weft__tx_stream_find(path, weft__path_port(path)->stream_of(meta, class_), class_);
}

bool weft__path_send_queues(struct weft_path *base, enum weft_class class_, uint64_t meta,
			    struct weft__send_queues *out)
{
	struct weft__path *path = weft__path_of(base);
	uint32_t oldest = path->units.small_number;
	const struct weft__tx_stream *stream;

	if (!path->outgoing.count && path->units.count <= FEW_UNITS)
		return false;
	if (class_ == WEFT_CLASS_NORMAL &&
	    !weft_list_empty(&path->units.small)) /* express messages overtake that queue */
		oldest = WEFT_CONTAINER_OF(path->units.small.next, struct weft__unit, in_order)->small_before;
	*out = (struct weft__send_queues){.small = {.pending = path->units.small_number - oldest, .done = oldest}};
	stream = stream_for(path, class_, meta);
	if (stream) {
		out->large.pending = stream->unacked_bytes + stream->queued_bytes;
		out->large.done = stream->end_bytes - out->large.pending;
	}
	return true;
}

bool weft__path_is_busy_for(struct weft_path *base, enum weft_class class_, uint64_t meta, uint64_t span_ns)
{
	struct weft__path *path = weft__path_of(base);
	const struct weft__tx_stream *stream = path->outgoing.queued_count ? stream_for(path, class_, meta) : NULL;
	uint64_t round_trips;

	if (!stream || !stream->queued_bytes)
		return false;
	round_trips = (stream->unacked_bytes + stream->queued_bytes) /
		      MAX(path->recovery.congestion.at.window_bytes, 1);
	return round_trips * MAX(path->recovery.smoothed_rtt_ns, RTT_MIN_NS) > span_ns;
}

uint32_t weft__path_striped_bytes(struct weft_path *base)
{
	const struct weft__path *path = weft__path_of(base);
	const struct weft__striping *node = weft__path_port(path)->stripes.node;
	unsigned int width = weft__stripes_width(path);

	if (!node || node->is_oversubscribed || !(path->peer_features & WEFT__FEATURE_STRIPES))
		return 0;
	return (uint32_t)((width > 1 ? width : node->width) * WEFT__STRIPE_MIN_BYTES);
}

bool weft__path_is_receiving(struct weft_path *base, enum weft_class class_, uint64_t meta)
{
	struct weft__path *path = weft__path_of(base);
	uint8_t stream = weft__path_port(path)->stream_of(meta, class_);

	WEFT_LIST_FOR_EACH(at, &path->incoming.all) {
		const struct weft__incoming *incoming = WEFT_CONTAINER_OF(at, struct weft__incoming, link);

		if (incoming->stream == stream && !incoming->lent)
			return true;
	}
	return false;
}
