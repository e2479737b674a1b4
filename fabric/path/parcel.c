/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Parcels: filled, sent as often as it takes, and gone when one of their packets has arrived.
 */
#include "path/parcel.h"

#include <string.h>
#include <weft/assert.h>
#include <weft/errors.h>

/* A parcel lies in one buffer of the pool, of 2 or 16 KiB. */
#define SMALL_BUFFER_BYTES 2048u
#define LARGE_BUFFER_BYTES 16384u
/* What was lost so often is refused by a receiver that has no place for it: the others may go before. */
#define REFUSED_LOSSES 4u
/* A name, from its lowest bits on: place, which packet of a run, generation. */
#define NAME_PLACE_BITS 16u
#define NAME_RUN_BITS 6u
#define NAME_GENERATION_AT (NAME_PLACE_BITS + NAME_RUN_BITS)
/* While a port has fewer, none of its paths or machines is near its limit. */
#define FEW_PARCELS (WEFT__PATH_PARCELS / 2)
#define CLEARED_FROM offsetof(struct weft__parcel, outgoing)

_Static_assert(WEFT__TX_BURST <= 1u << NAME_RUN_BITS, "each packet of a run has a name");

static uint32_t room_of(const struct weft__parcel *parcel)
{
	uint32_t room = weft__path_payload(parcel->path) - WEFT__PACKET_HEAD - WEFT__ACK_MIN;

	if (room > parcel->buf->capacity_bytes)
		room = (uint32_t)parcel->buf->capacity_bytes;
	return room & ~(WEFT__FRAME_ALIGN - 1);
}

/* What recovery remembers of it outlives it: so its place and how often that was used, instead of a pointer. */
void *weft__parcel_name(const struct weft__parcel *parcel)
{
	size_t index = (size_t)(parcel - weft__path_port(parcel->path)->parcels);

	return (void *)(uintptr_t)(parcel->generation << NAME_GENERATION_AT | (index + 1));
}

void *weft__parcel_name_in_run(void *name, unsigned int i)
{
	return (void *)((uintptr_t)name | i << NAME_PLACE_BITS);
}

struct weft__parcel *weft__parcel_of(struct weft__path_port *port, void *name)
{
	struct weft__parcel *parcel = &port->parcels[(uintptr_t)name % (1u << NAME_PLACE_BITS) - 1];
	uintptr_t differs = (uintptr_t)name ^ (uintptr_t)parcel->generation << NAME_GENERATION_AT;

	return parcel->path && !(differs >> NAME_GENERATION_AT) ? parcel : NULL;
}

/*
 * Whether there is a place for one more. Small messages leave some to chunks of large ones, and both to what the engine itself has
 * to say: they may wait for those, here or at the peer.
 */
enum rank { OWN, CHUNK, MESSAGES };
/* Other machines may have taken what was left: so many of a machine's go beyond its share. */
static const unsigned int extra_of[] = {[OWN] = 8, [CHUNK] = 4, [MESSAGES] = 0};

static bool has_place(const struct weft__path *path, enum rank rank, bool *extra)
{
	const struct weft__source *source = path->source;

	*extra = !weft__share_leaves(path, WEFT__TABLE_PARCELS, source->has[WEFT__TABLE_PARCELS] * rank / 8) &&
		 !weft__share_is_assured(path, WEFT__TABLE_PARCELS, path->parcel_count);
	if (path->parcel_count + rank * WEFT__PATH_PARCELS_LEFT >= WEFT__PATH_PARCELS)
		return false;
	return !*extra || (source->extra_parcels < extra_of[rank] &&
			   weft__path_port(path)->used[WEFT__TABLE_PARCELS] < WEFT__PORT_PARCELS);
}

static void count_places(struct weft__path *path, int change)
{
	path->is_clear = false;
	path->parcel_count += (unsigned int)change;
	weft__share_count(weft__path_port(path), path->source, WEFT__TABLE_PARCELS, change);
}

static struct weft__parcel *parcel_in(struct weft__path *path, unsigned int queue, struct weft_buf *buf, bool extra)
{
	struct weft__path_port *port = weft__path_port(path);
	struct weft__parcel *parcel = WEFT_CONTAINER_OF(weft__places_take(&port->free_parcels), struct weft__parcel,
							link);

	WEFT_ASSERT(parcel);
	/* Not all of it at once: for so much, compilers take an instruction that begins slowly. */
	memset((char *)parcel + CLEARED_FROM, 0, sizeof *parcel - CLEARED_FROM);
	parcel->buf = buf;
	parcel->path = path;
	parcel->generation++;
	parcel->queue = (uint8_t)queue;
	parcel->state = WEFT__PARCEL_OPEN;
	parcel->extra = extra;
	weft_list_init(&parcel->link);
	weft_list_init(&parcel->in_order);
	weft_list_init(&parcel->in_sent);
	path->source->extra_parcels += extra;
	count_places(path, 1);
	return parcel;
}

static __attribute__((noinline)) struct weft_buf *from_pool(struct weft__path_port *port, uint32_t room_bytes)
{
	struct weft_buf *buf;

	return weft_pool_get(port->pool, room_bytes, &buf) < 0 ? NULL : buf;
}

/* NULL: there is none. */
static struct weft_buf *buffer_of(struct weft__path_port *port, uint32_t room_bytes)
{
	struct weft_buf *buf = port->spare;

	if (WEFT_UNLIKELY(!buf || room_bytes > SMALL_BUFFER_BYTES))
		return from_pool(port, room_bytes);
	port->spare = NULL;
	return buf;
}

static struct weft__parcel *parcel_new(struct weft__path *path, unsigned int queue, enum rank rank, uint32_t room_bytes)
{
	struct weft__path_port *port = weft__path_port(path);
	struct weft_buf *buf;
	bool extra;

	if (!has_place(path, rank, &extra))
		return NULL;
	buf = buffer_of(port, room_bytes);
	if (!buf) {
		weft__path_wants_memory(port, room_bytes);
		return NULL;
	}
	return parcel_in(path, queue, buf, extra);
}

/* It is for small messages, which come after all that there are. */
static void line_up(struct weft__parcel *parcel)
{
	parcel->large_before = parcel->path->large_number;
	parcel->small_before = parcel->path->small_number;
	weft_list_push_back(&parcel->path->small, &parcel->in_order);
}

struct weft_buf *weft__parcel_buffer(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);
	bool extra;

	if (WEFT_UNLIKELY(port->used[WEFT__TABLE_PARCELS] >= FEW_PARCELS) && !has_place(path, MESSAGES, &extra))
		return NULL;
	return buffer_of(port, SMALL_BUFFER_BYTES);
}

struct weft__parcel *weft__parcel_around(struct weft__path *path, enum weft_class class_, struct weft_buf *buf,
					 uint32_t at, uint32_t len_bytes)
{
	struct weft__parcel *parcel = parcel_in(path, class_, buf, false);

	parcel->at = (uint16_t)at;
	parcel->len_bytes = len_bytes;
	weft__path_port(path)->spare = from_pool(weft__path_port(path), SMALL_BUFFER_BYTES);
	line_up(parcel);
	return parcel;
}

struct weft__parcel *weft__parcel_for_chunk(struct weft__path *path, enum weft_class class_)
{
	bool extra;

	return has_place(path, CHUNK, &extra) ? parcel_in(path, class_, NULL, extra) : NULL;
}

bool weft__parcels_fit(const struct weft__path *path, unsigned int count)
{
	unsigned int has = path->source->has[WEFT__TABLE_PARCELS] + count;
	unsigned int used = weft__path_port(path)->used[WEFT__TABLE_PARCELS] + count;

	return path->parcel_count + count + CHUNK * WEFT__PATH_PARCELS_LEFT < WEFT__PATH_PARCELS &&
	       has + has * CHUNK / 8 + used < WEFT__PORT_PARCELS;
}

static struct weft__parcel *flying_chunk(struct weft__outgoing *outgoing, uint64_t offset_bytes, uint32_t chunk_bytes)
{
	struct weft__parcel *parcel = parcel_in(outgoing->path, outgoing->class_, NULL, false);

	parcel->outgoing = outgoing;
	parcel->chunk_offset = offset_bytes;
	parcel->chunk_len_bytes = chunk_bytes;
	parcel->len_bytes = WEFT__CHUNK_HEAD;
	parcel->state = WEFT__PARCEL_FLYING;
	parcel->packets = 1;
	weft__parcel_owes(parcel);
	return parcel;
}

struct weft__parcel *weft__parcel_of_run(struct weft__outgoing *outgoing, uint32_t chunk_bytes, unsigned int count)
{
	struct weft__parcel *run = flying_chunk(outgoing, outgoing->sent_bytes, chunk_bytes);

	run->run_chunks = count;
	run->packets = (uint16_t)count;
	count_places(run->path, (int)count);
	run->path->yield.flying_bytes += count * weft__parcel_packet_bytes(run);
	outgoing->sent_bytes += (uint64_t)count * chunk_bytes;
	return run;
}

struct weft__parcel *weft__parcel_open(struct weft__path *path, unsigned int queue)
{
	bool roomy = path->roomy[queue] && weft__path_payload(path) > SMALL_BUFFER_BYTES;
	struct weft__parcel *parcel = parcel_new(path, queue, queue == WEFT__QUEUE_OWN ? OWN : MESSAGES,
						 roomy ? LARGE_BUFFER_BYTES : SMALL_BUFFER_BYTES);

	path->roomy[queue] = false;
	path->open[queue] = parcel;
	if (!parcel)
		return NULL;
	parcel->room_bytes = (uint16_t)room_of(parcel);
	if (queue != WEFT__QUEUE_OWN)
		line_up(parcel);
	return parcel;
}

void weft__parcel_shut(struct weft__path *path, unsigned int queue)
{
	struct weft__parcel *parcel = path->open[queue];

	if (!parcel)
		return;
	path->open[queue] = NULL;
	parcel->state = WEFT__PARCEL_WAITING;
	weft_list_push_back(&path->waiting[queue], &parcel->link);
}

void weft__parcel_take(struct weft__parcel *parcel)
{
	weft_list_remove(&parcel->link);
	parcel->path->chunks_behind -= parcel->is_chunk_behind;
	parcel->is_chunk_behind = false;
}

static void parcel_free(struct weft__parcel *parcel)
{
	struct weft__path_port *port = weft__path_port(parcel->path);

	if (parcel->buf)
		weft_buf_put(parcel->buf);
	if (parcel->owes && !parcel->arrived)
		parcel->path->owing_count--;
	weft_list_remove(&parcel->link);
	weft_list_remove(&parcel->in_order);
	weft_list_remove(&parcel->in_sent);
	parcel->path->source->extra_parcels -= parcel->extra;
	count_places(parcel->path, -1 - (int)parcel->run_chunks);
	parcel->path = NULL;
	weft__places_give(&port->free_parcels, &parcel->link);
	if (!port->used[WEFT__TABLE_PARCELS] && port->spare) {
		weft_buf_put(port->spare);
		port->spare = NULL;
	}
}

void weft__parcels_drop(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);

	for (unsigned int i = 0; i < WEFT__PORT_PARCELS && path->parcel_count; i++)
		if (port->parcels[i].path == path)
			parcel_free(&port->parcels[i]);
	for (unsigned int queue = 0; queue < WEFT__QUEUES; queue++)
		path->open[queue] = NULL;
}

/* ---- what recovery says ---- */

/* Something is known of one of its packets. NULL: it is another one's by now. */
static struct weft__parcel *landed(struct weft__path *path, void *name)
{
	struct weft__parcel *parcel = weft__parcel_of(weft__path_port(path), name);

	if (parcel) {
		path->yield.flying_bytes -= parcel->yield_bytes;
		parcel->yield_bytes = 0;
	}
	return parcel;
}

static void arrived(struct weft__parcel *parcel)
{
	struct weft__outgoing *outgoing = parcel->outgoing;

	if (parcel->arrived)
		return;
	parcel->arrived = true;
	parcel->path->owing_count -= parcel->owes;
	if (parcel->state == WEFT__PARCEL_WAITING) {
		weft__parcel_take(parcel);
		parcel->state = WEFT__PARCEL_FLYING;
	}
	if (parcel->buf)
		weft_buf_put(parcel->buf);
	parcel->buf = NULL;
	parcel->outgoing = NULL;
	if (outgoing)
		weft__outgoing_arrived(outgoing, parcel->chunk_len_bytes, parcel->tells);
	if (!weft_list_empty(&parcel->in_order)) {
		weft_list_remove(&parcel->in_order);
		weft_list_remove(&parcel->in_sent);
		weft__outgoing_begin(parcel->path);
	}
}

/* When all its packets have, what was not taken out of it has arrived. */
static void landed_in_run(struct weft__parcel *run)
{
	run->path->yield.flying_bytes -= weft__parcel_packet_bytes(run);
	if (--run->packets)
		return;
	weft__outgoing_arrived(run->outgoing, run->run_chunks * run->chunk_len_bytes, false);
	parcel_free(run);
}

/* A chunk that is lost gets a parcel of its own, in the place that was kept for it. */
static struct weft__parcel *take_out_of_run(struct weft__parcel *run, void *name)
{
	uint64_t i = ((uintptr_t)name >> NAME_PLACE_BITS) % (1u << NAME_RUN_BITS);
	struct weft__parcel *parcel;

	run->run_chunks--;
	count_places(run->path, -1);
	parcel = flying_chunk(run->outgoing, run->chunk_offset + i * run->chunk_len_bytes, run->chunk_len_bytes);
	landed_in_run(run);
	return parcel;
}

static void on_acked(void *user, void *name)
{
	struct weft__path *path = user;
	struct weft__parcel *parcel = landed(path, name);

	if (!parcel)
		return;
	if (parcel->run_chunks) {
		landed_in_run(parcel);
		return;
	}
	parcel->packets--;
	if (parcel->rest_bytes) {
		weft__parcel_go_on(parcel);
		return;
	}
	arrived(parcel);
	if (!parcel->packets)
		parcel_free(parcel);
}

static void on_lost(void *user, void *name)
{
	struct weft__path *path = user;
	struct weft__path_port *port = weft__path_port(path);
	struct weft__parcel *parcel = landed(path, name);

	if (!parcel)
		return;
	if (parcel->run_chunks)
		parcel = take_out_of_run(parcel, name);
	parcel->packets--;
	if (parcel->packets)
		return; /* another packet with it is under way */
	if (parcel->arrived) {
		parcel_free(parcel);
		return;
	}
	if (parcel->state == WEFT__PARCEL_FLYING) {
		parcel->state = WEFT__PARCEL_WAITING;
		if (++parcel->losses % REFUSED_LOSSES) {
			weft_list_push_back(&path->again[parcel->queue], &parcel->link);
		} else {
			weft_list_push_back(&path->waiting[parcel->queue], &parcel->link);
			parcel->is_chunk_behind = parcel->outgoing;
			path->chunks_behind += parcel->is_chunk_behind;
		}
		port->path_stats.resent++;
		weft__path_dirty(path);
	}
}

static void on_undone(void *user, void *name)
{
	struct weft__path *path = user;
	struct weft__parcel *parcel = landed(path, name);

	if (!parcel || parcel->run_chunks) /* what was taken out of a run has another name, and goes again */
		return;
	if (parcel->rest_bytes) {
		weft__parcel_go_on(parcel);
		return;
	}
	arrived(parcel);
	if (!parcel->packets)
		parcel_free(parcel);
}

const struct weft__recovery_events weft__parcel_events = {.acked = on_acked, .lost = on_lost, .undone = on_undone};
