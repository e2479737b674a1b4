/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The messages of a stream begin oldest first, and streams take turns. A stream with nothing in flight begins one without credit,
 * like TCP's zero-window probe, so it never waits for credit that other streams hold.
 */
#include "path/transmit/admission.h"

#include "path/path_private.h"
#include "path/transmit/control_frames.h"

#include <sys/param.h>

#define LOOKAHEAD_WINDOWS 3u /* one in flight, one that waits for its grants, and one to spare */
#define LOOKAHEAD_MESSAGES 2u

enum verdict { BEGINS, NEEDS_ACK, WAITS };

/* A peer without credit reassembles only a few messages at a time. Those that need no grant arrive one after the other. */
static bool is_pipelined(const struct weft__outgoing *outgoing)
{
	const struct weft__path *path = outgoing->path;

	return outgoing->total_bytes <= WEFT__UNSCHEDULED_BYTES && path->peer_features & WEFT__FEATURE_LONG_PATHS &&
	       path->admission.allowance_bytes == WEFT__UNSCHEDULED_BYTES &&
	       path->recovery.min_rtt_ns >= WEFT__LONG_RTT_NS && path->recovery.min_rtt_ns != UINT64_MAX;
}

/* When two programs exchange messages and then compute, the previous message is still unacknowledged. */
uint32_t weft__initial_allowance(const struct weft__path *path)
{
	return (path->net->driver->caps & WEFT_NET_UDP_SOCKET ? 2 : 1) * WEFT__UNSCHEDULED_BYTES;
}

uint32_t weft__admission_allowance(const struct weft__path *path)
{
	uint32_t bytes = path->admission.allowance_bytes;

	if (!weft__path_has_credit(path) && path->peer_features & WEFT__FEATURE_LONG_PATHS &&
	    bytes == WEFT__UNSCHEDULED_BYTES)
		bytes = path->recovery.min_rtt_ns < WEFT__LONG_RTT_NS ? WEFT__FLIGHT_BYTES / 4 : WEFT__FLIGHT_BYTES;
	if (path->admission.is_restarting && path->recovery.min_rtt_ns < WEFT__LONG_RTT_NS)
		return MIN(bytes, weft__initial_allowance(path));
	return bytes;
}

/* How many large messages were sent since the oldest message that has not arrived, before this one. */
static uint32_t ahead(const struct weft__outgoing *outgoing)
{
	const struct weft__path *path = outgoing->path;
	uint32_t by = outgoing->number -
		      WEFT_CONTAINER_OF(path->outgoing.all.next, struct weft__outgoing, in_path)->number;

	if (!weft_list_empty(&path->units.small)) {
		const struct weft__unit *oldest = WEFT_CONTAINER_OF(path->units.small.next, struct weft__unit,
								    in_order);
		int32_t by_small = (int32_t)(outgoing->number - oldest->large_before);

		by = by_small > (int32_t)by ? (uint32_t)by_small : by;
	}
	return by;
}

/* Complete messages wait at the receiver for earlier ones, and must not use up its slots. A busy stream leaves some to others. */
static enum verdict check_slots(const struct weft__outgoing *outgoing)
{
	const struct weft__path *path = outgoing->path;
	unsigned int reserved = outgoing->stream->begun_count ? WEFT__RESERVED_MESSAGES : 0;

	if (weft__path_has_credit(path)) {
		if (reserved && (int32_t)(path->admission.limit - path->admission.used) <= (int32_t)reserved)
			return WAITS;
		return ahead(outgoing) < WEFT__AHEAD_LARGE ? BEGINS : WAITS;
	}
	if (is_pipelined(outgoing))
		return ahead(outgoing) < WEFT__AHEAD_PIPELINED ? BEGINS : WAITS;
	if (path->outgoing.count - path->outgoing.queued_count + reserved >= WEFT__INITIAL_MESSAGES)
		return NEEDS_ACK;
	return ahead(outgoing) < WEFT__AHEAD_WITHOUT_CREDIT ? BEGINS : WAITS;
}

/* Each message that has begun takes a buffer at the receiver, so the busy streams begin no more than will keep the path busy. */
static bool is_far_enough(const struct weft__tx_stream *stream, const struct weft__path *path, uint32_t allowance_bytes,
			  unsigned int backlogged)
{
	uint64_t window_bytes = MIN(path->recovery.congestion.at.window_bytes,
				    MIN(allowance_bytes, weft__flight_max_bytes(&path->flight)));

	return stream->begun_count >= LOOKAHEAD_MESSAGES &&
	       stream->unacked_bytes * backlogged >= LOOKAHEAD_WINDOWS * window_bytes * weft__stripes_width(path);
}

static enum verdict try_begin(struct weft__outgoing *outgoing, uint32_t allowance_bytes, unsigned int backlogged)
{
	struct weft__path *path = outgoing->path;
	struct weft__path_admission *admission = &path->admission;
	uint32_t left_bytes = allowance_bytes - MIN(admission->unscheduled_bytes, allowance_bytes);
	/* Bulk may hold the allowance for long, so urgent messages ask for grants instead. */
	bool is_busy = outgoing->stream->begun_count >
		       (outgoing->stream->class_ == WEFT_CLASS_EXPRESS ? WEFT__INITIAL_MESSAGES : 0);
	enum verdict verdict;

	/* Waiting for the allowance is cheaper than asking for a grant. The stream that waits first gets it first. */
	if (is_busy && outgoing->total_bytes <= MIN(allowance_bytes, WEFT__UNSCHEDULED_BYTES) &&
	    (outgoing->total_bytes > left_bytes || admission->awaits_ack)) {
		admission->awaits_ack = true;
		return NEEDS_ACK;
	}
	if (is_busy && is_far_enough(outgoing->stream, path, allowance_bytes, backlogged))
		return NEEDS_ACK;
	verdict = check_slots(outgoing);
	if (verdict != BEGINS)
		return verdict;
	left_bytes = MIN(left_bytes, WEFT__UNSCHEDULED_BYTES);
	if (outgoing->total_bytes <= left_bytes)
		outgoing->unscheduled_bytes = (uint32_t)outgoing->total_bytes;
	else if (!outgoing->stream->begun_count ||
		 weft__path_has_credit(path)) /* else they may be refused, and hold up older messages */
		outgoing->unscheduled_bytes = left_bytes & ~(WEFT__GRAIN_BYTES - 1);
	admission->unscheduled_bytes += outgoing->unscheduled_bytes;
	admission->used++;
	weft__outgoing_begin(outgoing);
	return BEGINS;
}

static __attribute__((noinline)) void run(struct weft__path *path)
{
	uint32_t allowance_bytes = weft__admission_allowance(path);
	struct weft_list *streams = &path->outgoing.streams, *last_blocked = streams;
	unsigned int backlogged = 0;
	bool awaits_ack = false;

	WEFT_LIST_FOR_EACH(at, streams)
		backlogged += WEFT_CONTAINER_OF(at, struct weft__tx_stream, link)->unacked_bytes >
			      WEFT__UNSCHEDULED_BYTES;
	backlogged = MAX(backlogged, 1);
	while (path->outgoing.queued_count && last_blocked->next != streams) {
		struct weft__tx_stream *stream = WEFT_CONTAINER_OF(last_blocked->next, struct weft__tx_stream, link);
		enum verdict verdict = WAITS;

		if (!weft_list_empty(&stream->queued))
			verdict = try_begin(WEFT_CONTAINER_OF(stream->queued.next, struct weft__outgoing, link),
					    allowance_bytes, backlogged);
		awaits_ack |= verdict == NEEDS_ACK;
		if (verdict == BEGINS) {
			weft_list_remove(&stream->link);
			weft_list_push_back(streams, &stream->link);
		} else {
			last_blocked = &stream->link;
		}
	}
	path->admission.awaits_ack = awaits_ack;
}

void weft__admission_run(struct weft__path *path)
{
	path->admission.awaits_ack = false;
	if (path->outgoing.queued_count)
		run(path);
}

/* Keeps what the queued messages need. */
static void return_credit(struct weft__path *path)
{
	struct weft__path_admission *admission = &path->admission;
	int32_t spare = (int32_t)(admission->limit - admission->used - path->outgoing.queued_count);
	unsigned char *to = spare > 0 ? weft__control_frame_reserve(path, WEFT__FRAME_HEADER) : NULL;

	if (!to)
		return;
	admission->used += (uint32_t)spare;
	admission->returned += (uint32_t)spare;
	weft__plain_write(to, WEFT__FRAME_RETURN, admission->returned);
}

void weft__admission_on_frame(struct weft__path *path, const struct weft__frame *frame)
{
	bool is_credit = frame->kind == WEFT__FRAME_CREDIT;

	if (frame->kind == WEFT__FRAME_REPLY_GRANT) {
		weft__reply_grants_on_frame(path, frame->sequence);
		return;
	}
	if (frame->offset_bytes > (is_credit ? WEFT__BUDGET_MAX_BYTES : WEFT__UNSCHEDULED_BYTES)) {
		weft__path_violation(path, "an allowance above the maximum");
		return;
	}
	if ((int32_t)(frame->sequence - path->admission.frame_number) <= 0)
		return;
	path->admission.frame_number = frame->sequence;
	path->admission.allowance_bytes = (uint32_t)frame->offset_bytes;
	if (is_credit)
		path->admission.limit = frame->message_limit;
	weft__admission_run(path);
	if (is_credit && frame->wants)
		return_credit(path);
	weft__path_report_room(path);
}
