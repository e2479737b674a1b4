/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Many messages in one call. Where frames are long enough for it, small ones of one length go as series (decision 0065).
 */
#include "channel/send.h"

#include <string.h>
#include <weft/assert.h>

/* Two fill a packet of Ethernet, where one that fits any packet would leave a fifth of it empty. */
#define SERIES_MAX_BYTES 680u
#define FRAMES_MAX 32u
#define DATA_MAX_BYTES (SERIES_MAX_BYTES - WEFT__SERIES_HEAD_BYTES)

/* What is kept for another path is kept message by message, so the sender must be a quick one. */
static bool may_send_series(const struct weft_sender *sender)
{
	WEFT_DASSERT(weft__sender_cache_is_valid(sender));
	return sender->quick && sender->inline_max >= SERIES_MAX_BYTES && sender->link->peer_reads_series &&
	       !sender->lane0->staged_count;
}

static uint64_t smaller(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

/* How many of that length, of count, have room in a series and credit. */
static unsigned int count_allowed(const struct weft_sender *sender, size_t len_bytes, unsigned int count)
{
	const struct weft__tx_lane *lane = sender->lane0;
	int32_t credit = (int32_t)(lane->limit_sequence - lane->next_sequence);
	uint64_t most;

	if (!len_bytes || len_bytes > sender->quick_max || credit <= 0 || lane->sent_bytes > lane->limit_bytes)
		return 0;
	most = smaller(smaller(smaller(count, WEFT__SERIES_MAX), (uint32_t)credit),
		       DATA_MAX_BYTES / (uint32_t)weft__series_stride(len_bytes));
	if (most * len_bytes > lane->limit_bytes - lane->sent_bytes)
		most = (lane->limit_bytes - lane->sent_bytes) / len_bytes;
	return (unsigned int)most;
}

/* How many from the first on have its length and lie as they do in a series. */
static unsigned int count_in_place(const struct iovec *messages, unsigned int most)
{
	size_t len_bytes = messages->iov_len;
	uintptr_t at = (uintptr_t)messages->iov_base;
	unsigned int count = 0;

	if (len_bytes != weft__series_stride(len_bytes))
		return 0;
	for (; count < most && messages[count].iov_len == len_bytes && (uintptr_t)messages[count].iov_base == at;
	     count++)
		at += len_bytes;
	return count;
}

/* Copies those that have the length of the first; returns how many. */
static __attribute__((noinline)) unsigned int gather(const struct iovec *messages, unsigned int most, unsigned char *to)
{
	size_t len_bytes = messages->iov_len, stride_bytes = weft__series_stride(len_bytes);
	unsigned int count = 0;

	for (; count < most && messages[count].iov_len == len_bytes; count++, to += stride_bytes) {
		memset(to + stride_bytes - sizeof(uint64_t), 0, sizeof(uint64_t));
		memcpy(to, messages[count].iov_base, len_bytes);
	}
	return count;
}

/* Of the first messages. Returns how many have gone: none where the first has to go by itself, or cannot. */
static unsigned int send_series(struct weft_sender *sender, const struct iovec *messages, unsigned int count)
{
	struct weft__tx_lane *lane = sender->lane0;
	unsigned int most = count_allowed(sender, messages->iov_len, count);
	_Alignas(WEFT_CACHE_LINE) unsigned char gathered[DATA_MAX_BYTES];
	struct weft__series series = {.len_bytes = (uint32_t)messages->iov_len};
	unsigned char head[WEFT__SERIES_HEAD_BYTES];
	struct weft_tx_frame frame = {.meta = weft__meta(WEFT__SERIES, 0, lane->id, lane->next_sequence),
				      .head = head,
				      .head_len_bytes = sizeof head,
				      .data = messages->iov_base};

	if (most < 2 || messages[1].iov_len != series.len_bytes)
		return 0;
	series.count = count_in_place(messages, most);
	if (series.count < 2) {
		series.count = gather(messages, most, gathered);
		frame.data = gathered;
	}
	frame.data_len_bytes = series.count * (uint32_t)weft__series_stride(series.len_bytes);
	weft__series_encode(&series, head);
	if (!weft__tx_one(sender->path, (enum weft_class)sender->class_, &frame,
			  series.count < count ? WEFT_TX_MORE : 0, NULL))
		return 0;
	weft__lane_count_sent(lane, series.count, (size_t)series.count * series.len_bytes);
	return series.count;
}

/* As send_series, but a frame for each, and all in one call of the driver. */
static unsigned int send_frames(struct weft_sender *sender, const struct iovec *messages, unsigned int count)
{
	struct weft__tx_lane *lane = sender->lane0;
	int32_t credit = (int32_t)(lane->limit_sequence - lane->next_sequence);
	uint64_t meta = weft__meta(WEFT__DATA, 0, lane->id, lane->next_sequence), bytes = 0;
	struct weft_tx_frame frames[FRAMES_MAX], *frame = frames;
	const struct iovec *next = messages;
	unsigned int most, made, taken;

	if (!sender->quick || lane->staged_count || credit <= 0 || lane->sent_bytes > lane->limit_bytes)
		return 0;
	most = (unsigned int)smaller(smaller(count, FRAMES_MAX), (uint32_t)credit);
	for (; frame != frames + most && next->iov_len <= sender->quick_max; frame++, next++) {
		*frame = (struct weft_tx_frame){.meta = meta,
						.data = next->iov_base,
						.data_len_bytes = (uint32_t)next->iov_len};
		meta += weft__meta(0, 0, 0, 1);
		bytes += next->iov_len;
	}
	made = (unsigned int)(frame - frames);
	while (bytes > lane->limit_bytes - lane->sent_bytes)
		bytes -= messages[--made].iov_len;
	if (made < 2)
		return 0;
	taken = sender->path->port->tx(sender->path, (enum weft_class)sender->class_, frames, made,
				       made < count ? WEFT_TX_MORE : 0, NULL);
	while (made > taken)
		bytes -= messages[--made].iov_len;
	if (taken)
		weft__lane_count_sent(lane, taken, bytes);
	return taken;
}

int weft_send_many(struct weft_sender *sender, const struct iovec *messages, unsigned int count, unsigned int *sent)
{
	const char *before = weft_last_error();
	bool in_series;
	unsigned int done = 0;
	int rc = 0;

	WEFT__ASSERT_OWNER(sender->context);
	in_series = may_send_series(sender);
	while (done < count && rc == 0) {
		const struct iovec *next = &messages[done];
		unsigned int gone = in_series ? send_series(sender, next, count - done)
					      : send_frames(sender, next, count - done);

		if (!gone) {
			rc = done + 1 < count ? weft_send_more(sender, next->iov_base, next->iov_len)
					      : weft_send(sender, next->iov_base, next->iov_len);
			gone = rc == 0;
		}
		done += gone;
	}
	*sent = done;
	if (!done)
		return rc;
	if (rc < 0) {
		weft_sender_flush(sender);
		weft__error_restore(before);
	}
	return 0;
}
