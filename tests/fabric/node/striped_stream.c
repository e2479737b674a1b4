/* SPDX-License-Identifier: Apache-2.0 */
#include "striped_stream.h"

#include "context/op.h"
#include "path/path.h"

#include <stdlib.h>
#include <string.h>
#include <weft/hash.h>
#include <weft/region.h>

#define MIXED_MAX_BYTES (3 * MIB)
#define PATTERN_BYTES (17 * MIB)

struct block {
	struct stream *stream;
	size_t len_bytes;
	unsigned char data[];
};

static const unsigned char *content_of(uint64_t number)
{
	static uint64_t pattern[PATTERN_BYTES / 8];

	if (!pattern[1])
		for (size_t i = 0; i < PATTERN_BYTES / 8; i++)
			pattern[i] = weft_hash_u64(i);
	return (const unsigned char *)pattern + number % MIB;
}

static size_t length_of(const struct stream *stream, uint64_t number)
{
	static const size_t edges[] = {8, 70000, MIB / 4 - 1, MIB / 4, MIB / 2 + 1, MIB};
	uint64_t drawn = weft_hash_u64(number + 1);

	return stream->len_bytes ?: drawn % 2 ? edges[drawn / 2 % 6] : 1 + drawn / 2 % MIXED_MAX_BYTES;
}

static void check(struct stream *stream, uint64_t number, const void *data, size_t len_bytes)
{
	stream->wrong += len_bytes != length_of(stream, number) || memcmp(data, content_of(number), len_bytes) != 0;
	stream->got++;
}

/* Handlers and hooks are called in order. The completions of buffers need not be. */
static void check_order(struct stream *stream, uint64_t number)
{
	stream->wrong += stream->mode == STREAM_POSTED ? number < stream->next : number != stream->next;
	stream->next = number + 1;
}

static void on_message(struct weft_rx *rx, void *stream)
{
	check_order(stream, rx->tag);
	check(stream, rx->tag, rx->data, rx->len_bytes);
}

static void on_received(struct weft_op *op, int status, const struct weft_received *received, void *user)
{
	struct block *block = user;

	(void)op;
	block->stream->posted = NULL;
	if (status == 0)
		check(block->stream, received->tag, block->data, received->len_bytes);
	explicit_bzero(block->data, block->len_bytes);
	free(block);
}

static struct block *block_new(struct stream *stream, size_t len_bytes)
{
	struct block *block = malloc(sizeof *block + len_bytes);

	if (!block)
		abort();
	*block = (struct block){stream, len_bytes};
	return block;
}

static int place(const struct weft_rx *rx, size_t total_bytes, struct weft_placement *out, void *stream)
{
	struct block *block = block_new(stream, total_bytes);

	check_order(stream, rx->tag);
	*out = (struct weft_placement){.buffer = block->data, .done = on_received, .user = block};
	return 0;
}

void stream_toggle_receive(struct stream *stream)
{
	struct block *block;

	if (stream->mode != STREAM_POSTED)
		return;
	if (stream->posted) {
		weft_op_cancel(stream->posted);
		return;
	}
	block = block_new(stream, stream->len_bytes ?: MIXED_MAX_BYTES);
	OK(weft_recv_post(stream->to, stream->in, block->data, block->len_bytes, 0, 0, on_received, block,
			  &stream->posted));
}

static void on_returned(void *user)
{
	struct block *block = user;

	block->stream->lent--;
	explicit_bzero(block->data, block->len_bytes);
	free(block);
}

void stream_send(struct stream *stream, unsigned int more)
{
	for (stream->wanted += more; stream->sent < stream->wanted; stream->sent++) {
		struct weft_send_opts how = {.size = sizeof how, .has_header = true, .tag = stream->sent};

		if (!stream->loan) {
			struct block *block = block_new(stream, length_of(stream, stream->sent));

			memcpy(block->data, content_of(stream->sent), block->len_bytes);
			OK(weft_loan_wrap(stream->from, NULL, block->data, block->len_bytes, on_returned, block,
					  &stream->loan));
			stream->lent++;
		}
		if (weft_send_loan(stream->sender, stream->loan, &how) < 0)
			return;
		stream->loan = NULL;
	}
}

void stream_stop(struct stream *stream)
{
	stream->wanted = stream->sent;
	if (stream->loan)
		weft_loan_release(stream->loan);
	stream->loan = NULL;
}

static void on_event(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	struct stream *stream = user;

	(void)sender, (void)cause;
	stream->lost += event == WEFT_SENDER_LOST;
	if (stream->lost)
		stream_stop(stream);
	stream_send(stream, 0);
}

void stream_open(struct stream *stream, struct weft_node *from, struct weft_node *to)
{
	struct weft_channel_opts channel;
	struct weft_sender_opts sender;

	weft_channel_opts_init(&channel, sizeof channel);
	channel.max_message_bytes = 16 * MIB;
	OK(weft_channel_open(from, stream->name, &channel, &stream->out));
	OK(weft_channel_open(to, stream->name, &channel, &stream->in));
	weft_channel_handle(stream->in, on_message, stream);
	if (stream->mode == STREAM_PLACED)
		weft_channel_place(stream->in, place, stream);
	stream->from = stream->from ?: weft_node_worker(from, 0);
	stream->to = weft_node_worker(to, 0);
	weft_sender_opts_init(&sender, sizeof sender);
	sender.on_event = on_event;
	sender.user = stream;
	OK(weft_sender_open(stream->from, stream->out, weft_node_name(to), &sender, &stream->sender));
}

bool stream_is_done(void *user)
{
	const struct stream *stream = user;

	return stream->got == stream->wanted && !stream->lent;
}

struct weft_worker *node_worker(struct weft_node *node, unsigned int index)
{
	return weft__core_of(node)->contexts[index]->worker;
}

int worker_stripes(void *worker)
{
	const struct weft__context *context = weft__context_of(worker);
	struct weft__path_stats stats;
	int count = 0;

	for (unsigned int i = 0; i < context->port_count; i++)
		if (context->node->rails[i].datagrams) {
			weft__path_describe(context->ports[i], &stats);
			count += (int)stats.rx_stripes;
		}
	return count;
}
