/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Units built for a larger MTU than the path has now are sent piece by piece, each once the one before is acknowledged.
 * That needs neither memory nor a slot, and all units of a path progress in parallel.
 */
#include "path/path_private.h"

/* As many frames as fit, and one at the least. */
static uint32_t frames_within(const struct weft__unit *unit, uint32_t room_bytes)
{
	uint32_t at = 0, end = 0;
	struct weft__frame frame;
	struct weft__ack ack;

	while (weft__frame_read(weft__unit_frames(unit), unit->len_bytes, &at, &frame, &ack) > 0 &&
	       (at <= room_bytes || !end))
		end = at;
	return end;
}

/* Packets in flight carry its old contents, so their handles must not match any more. */
static void invalidate_handles(struct weft__unit *unit)
{
	unit->generation++;
	unit->losses = 0;
}

__attribute__((noinline, cold)) void weft__unit_split(struct weft__unit *unit)
{
	uint32_t room = weft__path_payload(unit->path) - WEFT__PACKET_HEADER - WEFT__ACK_MIN, len;

	if (unit->chunk_len_bytes) {
		len = (room - unit->len_bytes) & ~(WEFT__GRAIN_BYTES - 1);
		unit->rest_bytes += unit->chunk_len_bytes - len;
		unit->chunk_len_bytes = len;
	} else {
		len = frames_within(unit, room);
		if (len == unit->len_bytes)
			return; /* a single message, which is sent in fragments */
		unit->rest_bytes += unit->len_bytes - len;
		unit->len_bytes = len;
	}
	invalidate_handles(unit);
}

void weft__unit_resume(struct weft__unit *unit)
{
	struct weft__path *path = unit->path;

	invalidate_handles(unit);
	if (unit->chunk_len_bytes) {
		weft__outgoing_arrived(unit->outgoing, unit->chunk_len_bytes, unit->tells);
		unit->tells = false;
		unit->chunk_offset += unit->chunk_len_bytes;
		unit->chunk_len_bytes = unit->rest_bytes;
		unit->len_bytes = WEFT__CHUNK_HEADER;
	} else {
		unit->at += (uint16_t)unit->len_bytes;
		unit->len_bytes = unit->rest_bytes;
	}
	unit->rest_bytes = 0;
	unit->packets = 0;
	if (unit->state == WEFT__UNIT_WAITING) /* it was declared lost */
		weft__unit_dequeue(unit);
	unit->state = WEFT__UNIT_WAITING;
	weft_list_push_back(&path->scheduler.retransmit[unit->queue], &unit->link);
	weft__path_dirty(path);
}
