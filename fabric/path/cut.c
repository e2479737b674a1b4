/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Parcels that were made for longer packets than their way carries by now. They go out piece by piece, each when the one before has
 * arrived: that takes neither memory nor a place that might be lacking, and all parcels of a path do so at the same time.
 */
#include "path/parcel.h"

/* As many frames as fit, and one at the least. */
static uint32_t frames_within(const struct weft__parcel *parcel, uint32_t room_bytes)
{
	uint32_t at = 0, end = 0;
	struct weft__frame frame;
	struct weft__ack ack;

	while (weft__frame_read(weft__parcel_frames(parcel), parcel->len_bytes, &at, &frame, &ack) > 0 &&
	       (at <= room_bytes || !end))
		end = at;
	return end;
}

/* Others have its name as it was: what was sent of it is not what it holds now. */
static void rename(struct weft__parcel *parcel)
{
	parcel->generation++;
	parcel->losses = 0;
}

__attribute__((noinline, cold)) void weft__parcel_cut(struct weft__parcel *parcel)
{
	uint32_t room = weft__path_payload(parcel->path) - WEFT__PACKET_HEAD - WEFT__ACK_MIN, len;

	if (parcel->chunk_len_bytes) {
		len = (room - parcel->len_bytes) & ~(WEFT__GRAIN_BYTES - 1);
		parcel->rest_bytes += parcel->chunk_len_bytes - len;
		parcel->chunk_len_bytes = len;
	} else {
		len = frames_within(parcel, room);
		if (len == parcel->len_bytes)
			return; /* a single message, which is sent in fragments */
		parcel->rest_bytes += parcel->len_bytes - len;
		parcel->len_bytes = len;
	}
	rename(parcel);
}

void weft__parcel_go_on(struct weft__parcel *parcel)
{
	struct weft__path *path = parcel->path;

	rename(parcel);
	if (parcel->chunk_len_bytes) {
		weft__outgoing_arrived(parcel->outgoing, parcel->chunk_len_bytes, parcel->tells);
		parcel->tells = false;
		parcel->chunk_offset += parcel->chunk_len_bytes;
		parcel->chunk_len_bytes = parcel->rest_bytes;
		parcel->len_bytes = WEFT__CHUNK_HEAD;
	} else {
		parcel->at += (uint16_t)parcel->len_bytes;
		parcel->len_bytes = parcel->rest_bytes;
	}
	parcel->rest_bytes = 0;
	parcel->packets = 0;
	if (parcel->state == WEFT__PARCEL_WAITING) /* it was taken for lost */
		weft__parcel_take(parcel);
	parcel->state = WEFT__PARCEL_WAITING;
	weft_list_push_back(&path->again[parcel->queue], &parcel->link);
	weft__path_dirty(path);
}
