/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Each chunk is copied to its offset in a reassembly buffer, or in a target of the layer above (direct.h).
 */
#include "path/receive/incoming.h"

#include "path/path_private.h"

#include <string.h>
#include <weft/assert.h>
#include <weft/errors.h>

#define WINDOW_BITS (WEFT__WINDOW_BYTES / WEFT__GRAIN_BYTES)

static struct weft__incoming *find(struct weft__path *path, uint8_t stream, uint32_t sequence)
{
	const struct weft_hash_table *index = &weft__path_port(path)->incoming.index;
	struct weft__incoming *filling = weft__path_port(path)->incoming.filling;

	if (!path->incoming.count)
		return NULL;
	if (filling && filling->path == path && filling->stream == stream && filling->sequence == sequence)
		return filling; /* which saves the hash */
	WEFT_HASH_FOR_EACH(node, index, weft__message_hash(index, path, stream, sequence)) {
		struct weft__incoming *incoming = WEFT_CONTAINER_OF(node, struct weft__incoming, in_index);

		if (incoming->path == path && incoming->stream == stream && incoming->sequence == sequence)
			return incoming;
	}
	return NULL;
}

/*
 * If early messages have used up the host's share, one that is next in its stream may exceed it, since they wait for
 * it.
 */
static bool has_slot(const struct weft__path *path, const struct weft__frame *frame, bool *extra)
{
	*extra = !weft__share_left(path, WEFT__TABLE_INCOMING);
	return !*extra || (frame->sequence == path->rx.next[frame->stream] && !path->source->has_extra &&
			   weft__path_port(path)->shares.used[WEFT__TABLE_INCOMING] < WEFT__PORT_INCOMING);
}

/* Each pass of grants looks at these messages. A sender's lookahead stays well below the limit. */
static bool is_one_too_many(const struct weft__path *path, const struct weft__frame *frame)
{
	return path->incoming.receiving_count >= WEFT__PATH_INCOMPLETE &&
	       frame->sequence != path->rx.next[frame->stream] &&
	       (frame->wants || frame->total_bytes > WEFT__UNSCHEDULED_BYTES || !path->credit.unused);
}

static struct weft__incoming *begin(struct weft__path *path, const struct weft__frame *frame)
{
	struct weft__path_port *port = weft__path_port(path);
	uint64_t first_bytes = frame->total_bytes < WEFT__UNSCHEDULED_BYTES ? frame->total_bytes
									    : WEFT__UNSCHEDULED_BYTES;
	struct weft__incoming *incoming;
	bool extra = false;

	if ((!path->credit.unused && !has_slot(path, frame, &extra)) || is_one_too_many(path, frame))
		return NULL;
	weft__credit_use(path);
	incoming = WEFT_CONTAINER_OF(weft__free_list_get(&port->incoming.free), struct weft__incoming, link);
	*incoming = (struct weft__incoming){.path = path,
					    .total_bytes = frame->total_bytes,
					    .own_bytes = frame->total_bytes,
					    .granted_bytes = first_bytes,
					    .started_ns = weft_worker_now(port->worker),
					    .number = port->incoming.next_number++,
					    .sequence = frame->sequence,
					    .stream = frame->stream,
					    .extra = extra};
	weft_list_init(&incoming->in_wanting);
	weft_list_init(&incoming->in_waiting);
	port->budget.senders.receiving += !path->incoming.receiving_count++ && !path->source->senders.receiving++;
	path->source->has_extra |= extra;
	weft_list_push_back(&path->incoming.all, &incoming->link);
	path->incoming.count++;
	weft_hash_table_insert(&port->incoming.index, &incoming->in_index,
			       weft__message_hash(&port->incoming.index, path, frame->stream, frame->sequence));
	weft__share_count(port, path->source, WEFT__TABLE_INCOMING, 1);
	weft_list_push_back(&port->incoming.receiving, &incoming->in_receiving);
	weft__reassembly_reserve(incoming);
	weft__budget_expect(incoming, first_bytes);
	weft__credit_update(path, frame->total_bytes);
	if (first_bytes < incoming->total_bytes) {
		weft__reply_grants_on_begin(incoming);
		weft__grants_request(incoming);
	}
	return incoming;
}

static bool is_whole(const struct weft__incoming *incoming)
{
	return incoming->has_head && incoming->base_bytes >= incoming->total_bytes;
}

static bool is_to_offer(const struct weft__incoming *incoming)
{
	size_t above_bytes = weft__path_port(incoming->path)->incoming.offers_above_bytes;

	return !incoming->offered && above_bytes && incoming->total_bytes > above_bytes;
}

static bool has_start(const struct weft__incoming *incoming)
{
	return incoming->has_head && incoming->base_bytes >= WEFT__OFFER_LEAST_BYTES;
}

static bool is_ripe(const struct weft__incoming *incoming)
{
	return is_to_offer(incoming) && has_start(incoming) && incoming->received_bytes <= WEFT__OFFER_MOST_BYTES;
}

bool weft__incoming_start_is_late(const struct weft__incoming *incoming)
{
	return !has_start(incoming) && incoming->reached_bytes >= WEFT__OFFER_LEAST_BYTES && is_to_offer(incoming) &&
	       incoming->granted_bytes <= WEFT__OFFER_MOST_BYTES;
}

/* The message is complete, or is being dropped. */
static void settle(struct weft__incoming *incoming)
{
	struct weft__path *path = incoming->path;
	struct weft__path_port *port = weft__path_port(path);

	if (weft_list_empty(&incoming->in_receiving))
		return;
	if (port->incoming.filling == incoming)
		port->incoming.filling = NULL;
	port->budget.senders.receiving -= !--path->incoming.receiving_count && !--path->source->senders.receiving;
	weft_list_remove(&incoming->in_wanting);
	weft__budget_forget(incoming);
	weft_list_remove(&incoming->in_receiving);
	weft__reassembly_complete(incoming);
}

/* So many bits of a word, 1 to 64, from that of a grain on. */
static uint64_t bits_from(uint64_t grain, uint64_t count)
{
	return UINT64_MAX >> (64 - count) << grain % 64;
}

/* Returns how many of them had not come before. */
static uint64_t set_grains(uint64_t *bits, uint64_t at, uint64_t end)
{
	uint64_t new_grains = 0;

	while (at < end) {
		uint64_t count = end - at < 64 - at % 64 ? end - at : 64 - at % 64;
		uint64_t *word = &bits[at % WINDOW_BITS / 64], had = *word & bits_from(at, count);

		new_grains += had ? count - (uint64_t)__builtin_popcountll(had) : count;
		*word |= bits_from(at, count);
		at += count;
	}
	return new_grains;
}

/* Clears those that have come without a gap; returns the first that is missing. */
static uint64_t pass_grains(uint64_t *bits, uint64_t at)
{
	for (;;) {
		uint64_t *word = &bits[at % WINDOW_BITS / 64], missing = ~(*word >> at % 64);
		uint64_t count = missing ? (uint64_t)__builtin_ctzll(missing) : 64;

		if (!count)
			return at;
		*word &= ~bits_from(at, count);
		at += count;
	}
}

/* Marks the grains of a chunk, and moves the base over what is there without a gap. */
static void mark(struct weft__incoming *incoming, uint64_t offset_bytes, uint32_t len_bytes)
{
	uint64_t first = offset_bytes / WEFT__GRAIN_BYTES, base = incoming->base_bytes / WEFT__GRAIN_BYTES;
	uint64_t end = (offset_bytes + len_bytes + WEFT__GRAIN_BYTES - 1) / WEFT__GRAIN_BYTES;
	uint64_t *bits = incoming->window ? incoming->window->bits : incoming->first_bits;

	weft__budget_on_data(incoming, set_grains(bits, first > base ? first : base, end) * WEFT__GRAIN_BYTES);
	incoming->base_bytes = pass_grains(bits, base) * WEFT__GRAIN_BYTES;
}

static char *bytes_of(const struct weft__incoming *incoming)
{
	return incoming->target ? incoming->target->buffer : incoming->buf->data;
}

static void count_stored(struct weft__incoming *incoming, uint64_t at, uint64_t end, unsigned int chunks)
{
	struct weft__path_port *port = weft__path_port(incoming->path);

	WEFT_DASSERT(at < end && end <= incoming->granted_bytes && end <= incoming->room_bytes);
	if (incoming->reached_bytes < end)
		incoming->reached_bytes = end;
	port->stats.copies += chunks;
	port->stats.copied_bytes += end - at;
	port->grants.due = true;
	port->incoming.filling = incoming;
}

static void store(struct weft__incoming *incoming, uint64_t at, uint64_t end, const unsigned char *from)
{
	count_stored(incoming, at, end, 1);
	if (WEFT_UNLIKELY(incoming->path->subflow))
		weft__subflow_store(incoming, at, end, from);
	else
		memcpy(bytes_of(incoming) + at, from, end - at);
}

static int take_chunk(struct weft__incoming *incoming, const struct weft__frame *frame)
{
	uint64_t end = frame->offset_bytes + frame->len_bytes;
	/* What an offer has shown stays as it is. */
	uint64_t at = frame->offset_bytes > incoming->base_bytes ? frame->offset_bytes : incoming->base_bytes;

	if (frame->total_bytes != incoming->total_bytes || frame->offset_bytes % WEFT__GRAIN_BYTES ||
	    end < frame->offset_bytes || (end > incoming->granted_bytes && end > weft__reply_grants_limit(incoming)) ||
	    !frame->len_bytes || (frame->len_bytes % WEFT__GRAIN_BYTES && end != incoming->total_bytes)) {
		weft__path_violation(incoming->path,
				     "a chunk beyond its message or its grant, or not aligned to 64 bytes");
		return -WEFT_EPROTO;
	}
	if (end <= incoming->base_bytes)
		return 1; /* a duplicate */
	if (!weft__reassembly_reserve_unscheduled(incoming))
		return 0;
	if (end > incoming->granted_bytes) {
		if (!weft__reassembly_extend(incoming, weft__reply_grants_limit(incoming)))
			return 0;
		incoming->granted_bytes = weft__reply_grants_limit(incoming);
	}
	store(incoming, at, end, frame->data + (at - frame->offset_bytes));
	mark(incoming, frame->offset_bytes, frame->len_bytes);
	return 1;
}

static int take_head(struct weft__incoming *incoming, const struct weft__frame *frame)
{
	if (frame->total_bytes != incoming->total_bytes || frame->len_bytes > WEFT__HEAD_BESIDE_MAX) {
		weft__path_violation(incoming->path, "inconsistent lengths of a large message");
		return -WEFT_EPROTO;
	}
	if (incoming->has_head)
		return 1; /* the first one counts: it may have been offered */
	/* An empty one is whole with its head: no chunk comes that would ask for room. */
	if (!incoming->total_bytes && !weft__reassembly_reserve_unscheduled(incoming))
		return 0;
	weft__path_port(incoming->path)->grants.due |= weft__incoming_start_is_late(incoming);
	incoming->has_head = true;
	incoming->meta = frame->meta;
	incoming->head_len_bytes = frame->len_bytes;
	memcpy(incoming->head, frame->data, frame->len_bytes);
	return 1;
}

/* The sender's allowance was smaller than assumed, so it is blocked until it gets a grant. */
static void want(struct weft__incoming *incoming, const struct weft__frame *frame)
{
	uint64_t end = frame->offset_bytes + frame->len_bytes;

	if (frame->kind == WEFT__FRAME_LARGE)
		end = 0;
	if (end >= incoming->told_bytes || incoming->told_bytes > incoming->granted_bytes || incoming->wanted)
		return;
	incoming->wanted = true;
	weft__budget_expect(incoming, end > incoming->received_bytes ? end : incoming->received_bytes);
	weft__grants_request(incoming);
}

int weft__incoming_take(struct weft__path *path, const struct weft__frame *frame)
{
	struct weft__incoming *incoming = find(path, frame->stream, frame->sequence);
	int rc;

	if (frame->total_bytes > WEFT__LARGE_MAX_BYTES) {
		weft__path_violation(path, "a message above the maximum length");
		return -WEFT_EPROTO;
	}
	if (!incoming)
		incoming = begin(path, frame);
	if (!incoming)
		return 0;
	if (is_whole(incoming))
		return 1; /* a duplicate */
	if (frame->wants)
		want(incoming, frame);
	rc = frame->kind == WEFT__FRAME_CHUNK ? take_chunk(incoming, frame) : take_head(incoming, frame);
	if (rc == 1 && is_whole(incoming)) {
		settle(incoming);
		weft__path_port(path)->grants.due = true;
	}
	if (rc == 1 && WEFT_UNLIKELY(incoming->is_striped) && weft__incoming_has_own_part(incoming))
		weft__stripes_wake(weft__path_port(path));
	if (rc == 1 && (is_whole(incoming) || is_ripe(incoming)))
		path->rx.held_streams[frame->stream / 64] |= UINT64_C(1) << frame->stream % 64;
	return rc;
}

/*
 * Whether the chunk continues the message with no gap and nothing received beyond it. Then the bitmap needs no update.
 */
static bool follows(const struct weft__incoming *incoming, const struct weft__frame *chunk)
{
	return chunk->stream == incoming->stream && chunk->sequence == incoming->sequence &&
	       chunk->total_bytes == incoming->total_bytes && chunk->offset_bytes == incoming->base_bytes &&
	       chunk->offset_bytes == incoming->reached_bytes;
}

/* One that is ripe, but behind another in its stream, is offered when that is delivered. */
static bool may_be_offered(const struct weft__incoming *incoming)
{
	return is_to_offer(incoming) &&
	       (!is_ripe(incoming) || incoming->sequence == incoming->path->rx.next[incoming->stream]);
}

bool weft__incoming_append(struct weft__path *path, const struct weft__frame *chunk)
{
	struct weft__incoming *incoming = weft__path_port(path)->incoming.filling;
	uint64_t end = chunk->offset_bytes + chunk->len_bytes;

	/* No grant is beyond the message: so this is not its last. */
	if (!incoming || incoming->path != path || !follows(incoming, chunk) || end >= incoming->granted_bytes ||
	    !chunk->len_bytes || chunk->len_bytes % WEFT__GRAIN_BYTES || chunk->wants || may_be_offered(incoming))
		return false;
	incoming->base_bytes = end;
	weft__budget_on_data(incoming, chunk->len_bytes);
	store(incoming, chunk->offset_bytes, end, chunk->data);
	return true;
}

char *weft__incoming_room(const struct weft__incoming *incoming, uint64_t *room_bytes)
{
	WEFT_DASSERT(incoming->base_bytes == incoming->reached_bytes &&
		     incoming->granted_bytes <= incoming->room_bytes);
	*room_bytes = incoming->granted_bytes - incoming->base_bytes - 1; /* the last chunk is not appended */
	return bytes_of(incoming) + incoming->base_bytes;
}

void weft__incoming_appended(struct weft__incoming *incoming, uint32_t len_bytes, unsigned int count)
{
	uint64_t at = incoming->base_bytes, bytes = (uint64_t)count * len_bytes;

	incoming->base_bytes += bytes;
	weft__budget_on_data(incoming, bytes);
	count_stored(incoming, at, at + bytes, count);
	if (incoming->path->subflow)
		weft__subflow_store(incoming, at, at + bytes, NULL);
}

void weft__incoming_complete(struct weft__incoming *incoming)
{
	struct weft__path_port *port = weft__path_port(incoming->path);

	WEFT_DASSERT(weft__incoming_has_own_part(incoming) && !port->rx.ready_path);
	incoming->base_bytes = incoming->total_bytes;
	settle(incoming);
	incoming->path->rx.held_streams[incoming->stream / 64] |= UINT64_C(1) << incoming->stream % 64;
	port->rx.ready_path = incoming->path;
	port->rx.ready_stream = incoming->stream;
	port->grants.due = true;
}

struct weft__incoming *weft__incoming_whole(struct weft__path *path, uint8_t stream, uint32_t sequence)
{
	struct weft__incoming *incoming = find(path, stream, sequence);

	return incoming && is_whole(incoming) ? incoming : NULL;
}

/* ---- to the layer above, and back ---- */

void weft__incoming_offer(struct weft__path *path, uint8_t stream)
{
	struct weft__incoming *incoming = find(path, stream, path->rx.next[stream]);

	if (!incoming || !is_ripe(incoming))
		return;
	incoming->offered = true;
	weft__path_port(path)->incoming.offered = incoming;
}

struct weft_rx_frame weft__incoming_frame(const struct weft__incoming *incoming)
{
	struct weft__path_port *port = weft__path_port(incoming->path);

	return (struct weft_rx_frame){
		.path = &incoming->path->base,
		.meta = incoming->meta,
		.data = incoming->head,
		.len_bytes = incoming->head_len_bytes,
		.loan_id = (uint32_t)(incoming - port->incoming.table),
		.loan_data = incoming->buf->data,
		.loan_len_bytes = incoming->total_bytes,
	};
}

void weft__incoming_lend(struct weft__incoming *incoming, struct weft_rx_frame *frame)
{
	struct weft__path_port *port = weft__path_port(incoming->path);

	incoming->lent = true;
	weft__reassembly_lend(incoming);
	weft_hash_table_remove(&port->incoming.index, &incoming->in_index);
	*frame = weft__incoming_frame(incoming);
	port->stats.rx_frames++;
	port->stats.rx_loans++;
}

void weft__incoming_free(struct weft__incoming *incoming)
{
	struct weft__path *path = incoming->path;
	struct weft__path_port *port = weft__path_port(path);

	WEFT_DASSERT(!incoming->is_striped);
	if (incoming->target)
		incoming->target->incoming = NULL;
	if (port->incoming.offered == incoming)
		port->incoming.offered = NULL;
	settle(incoming);
	weft__reassembly_release(incoming);
	path->incoming.count--;
	if (incoming->extra)
		path->source->has_extra = false;
	weft__share_count(port, path->source, WEFT__TABLE_INCOMING, -1);
	incoming->path = NULL;
	if (!incoming->lent)
		weft_hash_table_remove(&port->incoming.index, &incoming->in_index);
	weft_list_remove(&incoming->link);
	weft__free_list_put(&port->incoming.free, &incoming->link);
}

void weft__incoming_release(struct weft_path *base, uint32_t loan_id)
{
	struct weft__path *path = weft__path_of(base);
	struct weft__incoming *incoming = &weft__path_port(path)->incoming.table[loan_id];

	weft__port_assert_owner(weft__path_port(path));
	WEFT_ASSERT(loan_id < WEFT__PORT_INCOMING && incoming->path == path && incoming->lent);
	weft__incoming_free(incoming);
}

void weft__incoming_drop(struct weft__path *path, bool all)
{
	WEFT_LIST_FOR_EACH(at, &path->incoming.all) {
		struct weft__incoming *incoming = WEFT_CONTAINER_OF(at, struct weft__incoming, link);

		if (all || !incoming->lent)
			weft__incoming_free(incoming);
	}
}
