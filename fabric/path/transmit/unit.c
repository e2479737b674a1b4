/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Allocation of units, and what happens to them when loss recovery reports on their packets.
 */
#include "path/transmit/unit.h"

#include "path/path_private.h"
#include "path/receive/spill.h"

#include <string.h>
#include <sys/param.h>
#include <weft/assert.h>
#include <weft/errors.h>
#include <weft_internal/probe.h>

/* A unit lies in one buffer of the pool, of 2 or 16 KiB. */
#define SMALL_BUFFER_BYTES 2048u
#define LARGE_BUFFER_BYTES 16384u
/*
 * A unit lost this often may be refused by a receiver that waits for a large message, so the others may go first. Without large
 * messages it keeps its place, since all that follows waits for it.
 */
#define REFUSED_LOSSES 4u
#define FIRST_SLOTS 1024u
/* A handle, from its lowest bits: slot, index in the burst, generation. */
#define HANDLE_SLOT_BITS 16u
#define HANDLE_BURST_BITS 6u
#define HANDLE_GENERATION_AT (HANDLE_SLOT_BITS + HANDLE_BURST_BITS)
/* While a port has fewer, none of its paths or machines is near its limit. */
#define FEW_UNITS (WEFT__PATH_UNITS / 2)
#define CLEARED_FROM offsetof(struct weft__unit, outgoing)

_Static_assert(WEFT__TX_BURST <= 1u << HANDLE_BURST_BITS, "each packet of a run has a name");
_Static_assert(WEFT__BURST_UNIT_STEP == 1u << HANDLE_SLOT_BITS, "loss recovery counts the index in the burst");

static uint32_t room_of(const struct weft__unit *unit)
{
	uint32_t room = weft__path_payload(unit->path) - WEFT__PACKET_HEADER - WEFT__ACK_MIN;

	if (room > unit->buf->capacity_bytes)
		room = (uint32_t)unit->buf->capacity_bytes;
	return room & ~(WEFT__FRAME_ALIGN - 1);
}

/* A slot and a generation instead of a pointer, since the unit may be freed first. */
void *weft__unit_handle(const struct weft__unit *unit)
{
	size_t index = (size_t)(unit - weft__path_port(unit->path)->units.table);

	return (void *)(uintptr_t)(unit->generation << HANDLE_GENERATION_AT | (index + 1));
}

struct weft__unit *weft__unit_from_handle(struct weft__path_port *port, void *handle)
{
	struct weft__unit *unit = &port->units.table[(uintptr_t)handle % (1u << HANDLE_SLOT_BITS) - 1];
	uintptr_t differs = (uintptr_t)handle ^ (uintptr_t)unit->generation << HANDLE_GENERATION_AT;

	return unit->path && !(differs >> HANDLE_GENERATION_AT) ? unit : NULL;
}

/*
 * Small messages leave some slots to chunks, and both leave some to control frames, because they may be waiting for
 * those at either end.
 */
enum rank { CONTROL, CHUNK, MESSAGES };
/* Other machines may have taken what was left: so many of a machine's go beyond its share. */
static const unsigned int extra_of[] = {[CONTROL] = 8, [CHUNK] = 4, [MESSAGES] = 0};

/* A path's first slots count for more, or it could starve its host's other paths. A fast path needs the later ones. */
static unsigned int slots_to_leave(enum rank rank, unsigned int host_has, unsigned int path_has)
{
	return (2 * host_has + MIN(path_has, FIRST_SLOTS)) * rank / 16;
}

static bool has_slot(const struct weft__path *path, enum rank rank, bool *extra)
{
	const struct weft__path_source *source = path->source;
	unsigned int left = slots_to_leave(rank, source->has[WEFT__TABLE_UNITS], path->units.count);

	*extra = !weft__share_leaves(path, WEFT__TABLE_UNITS, left) &&
		 !weft__share_is_assured(path, WEFT__TABLE_UNITS, path->units.count);
	if (path->units.count + rank * WEFT__PATH_UNITS_RESERVED >=
	    (rank == MESSAGES ? weft__flight_max_units(&path->flight) : weft__flight_peak_units(&path->flight)))
		return false;
	return !*extra || (source->extra_units < extra_of[rank] &&
			   weft__path_port(path)->shares.used[WEFT__TABLE_UNITS] < WEFT__PORT_UNITS);
}

static void count_slots(struct weft__path *path, int change)
{
	path->fast.is_clear = false;
	path->units.count += (unsigned int)change;
	weft__share_count(weft__path_port(path), path->source, WEFT__TABLE_UNITS, change);
}

static struct weft__unit *unit_in(struct weft__path *path, unsigned int queue, struct weft_buf *buf, bool extra)
{
	struct weft__path_port *port = weft__path_port(path);
	struct weft__unit *unit = WEFT_CONTAINER_OF(weft__free_list_get(&port->units.free), struct weft__unit, link);

	WEFT_ASSERT(unit);
	/* Not the whole struct: for that length compilers use a string instruction, which starts slowly. */
	memset((char *)unit + CLEARED_FROM, 0, sizeof *unit - CLEARED_FROM);
	unit->buf = buf;
	unit->path = path;
	unit->generation++;
	unit->queue = (uint8_t)queue;
	unit->state = WEFT__UNIT_OPEN;
	unit->extra = extra;
	weft_list_init(&unit->link);
	weft_list_init(&unit->in_order);
	weft_list_init(&unit->in_sent);
	path->source->extra_units += extra;
	count_slots(path, 1);
	return unit;
}

static __attribute__((noinline)) struct weft_buf *from_pool(struct weft__path_port *port, uint32_t room_bytes)
{
	struct weft_buf *buf;

	return weft_pool_get(port->pool, room_bytes, &buf) < 0 ? NULL : buf;
}

/* NULL: there is none. */
static struct weft_buf *buffer_of(struct weft__path_port *port, uint32_t room_bytes)
{
	struct weft_buf *buf = port->units.spare;

	if (WEFT_UNLIKELY(!buf || room_bytes > SMALL_BUFFER_BYTES))
		return from_pool(port, room_bytes);
	port->units.spare = NULL;
	return buf;
}

/* The buffer becomes the port's spare one, unless a driver still reads it. */
static void put_buffer(struct weft__unit *unit)
{
	struct weft__path_port *port = weft__path_port(unit->path);
	struct weft_buf *buf = unit->buf;

	if (!buf)
		return;
	unit->buf = NULL;
	if (!port->units.spare && buf->refs == 1 && buf->capacity_bytes == SMALL_BUFFER_BYTES)
		port->units.spare = buf;
	else
		weft_buf_put(buf);
}

static struct weft__unit *unit_new(struct weft__path *path, unsigned int queue, enum rank rank, uint32_t room_bytes)
{
	struct weft__path_port *port = weft__path_port(path);
	struct weft_buf *buf;
	bool extra;

	if (!has_slot(path, rank, &extra))
		return NULL;
	buf = buffer_of(port, room_bytes);
	if (!buf) {
		weft__path_wants_memory(port, room_bytes);
		/* Allowances must be withdrawn just then. So few bytes are copied, and no net keeps the buffer. */
		buf = rank == CONTROL ? weft__spill_get(port, WEFT__LITTLE_BYTES) : NULL;
	}
	return buf ? unit_in(path, queue, buf, extra) : NULL;
}

/* Gives a unit of small messages its position after all earlier messages. */
static void append_in_order(struct weft__unit *unit)
{
	unit->large_before = unit->path->outgoing.next_number;
	unit->small_before = unit->path->units.small_number;
	weft_list_push_back(&unit->path->units.small, &unit->in_order);
}

struct weft_buf *weft__unit_buffer(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);
	bool extra;

	if (WEFT_UNLIKELY(port->shares.used[WEFT__TABLE_UNITS] >= FEW_UNITS) && !has_slot(path, MESSAGES, &extra))
		return NULL;
	return buffer_of(port, SMALL_BUFFER_BYTES);
}

struct weft__unit *weft__unit_adopt(struct weft__path *path, enum weft_class class_, struct weft_buf *buf, uint32_t at,
				    uint32_t len_bytes)
{
	struct weft__path_port *port = weft__path_port(path);
	struct weft__unit *unit = unit_in(path, class_, buf, false);

	unit->at = (uint16_t)at;
	unit->len_bytes = len_bytes;
	if (port->ack.deferred_path != path) /* else that ACK is about to free one */
		port->units.spare = from_pool(port, SMALL_BUFFER_BYTES);
	append_in_order(unit);
	return unit;
}

struct weft__unit *weft__unit_to_refill(const struct weft__path *path, enum weft_class class_)
{
	struct weft__unit *unit = WEFT_CONTAINER_OF(path->units.small.next, struct weft__unit, in_order);

	if (path->units.count != 1 || path->recovery.packets_in_flight != 1 || weft_list_empty(&path->units.small))
		return NULL;
	return unit->packets == 1 && unit->queue == class_ && !unit->rest_bytes ? unit : NULL;
}

void weft__unit_refill(struct weft__unit *unit, struct weft_buf *buf, uint32_t at, uint32_t len_bytes)
{
	struct weft__path *path = unit->path;

	WEFT_DASSERT(unit->state == WEFT__UNIT_IN_FLIGHT && unit->has_data && !weft_list_empty(&unit->in_sent));
	put_buffer(unit);
	unit->buf = buf;
	unit->at = (uint16_t)at;
	unit->len_bytes = len_bytes;
	unit->messages = 1;
	unit->controls = 0;
	unit->losses = 0;
	unit->large_before = path->outgoing.next_number;
	unit->small_before = path->units.small_number;
	unit->sent_before = path->scheduler.small_sent_count++;
}

struct weft__unit *weft__unit_for_chunk(struct weft__path *path, enum weft_class class_)
{
	bool extra;

	return has_slot(path, CHUNK, &extra) ? unit_in(path, class_, NULL, extra) : NULL;
}

bool weft__units_fit(const struct weft__path *path, unsigned int count)
{
	unsigned int has = path->source->has[WEFT__TABLE_UNITS] + count;
	unsigned int used = weft__path_port(path)->shares.used[WEFT__TABLE_UNITS] + count;

	return path->units.count + count + CHUNK * WEFT__PATH_UNITS_RESERVED < weft__flight_peak_units(&path->flight) &&
	       has + slots_to_leave(CHUNK, has, path->units.count + count) + used < WEFT__PORT_UNITS;
}

void weft__unit_mark_data(struct weft__unit *unit)
{
	unit->path->units.data_count += !unit->has_data;
	unit->has_data = true;
}

static struct weft__unit *chunk_in_flight(struct weft__outgoing *outgoing, uint64_t offset_bytes, uint32_t chunk_bytes)
{
	struct weft__unit *unit = unit_in(outgoing->path, outgoing->stream->class_, NULL, false);

	unit->outgoing = outgoing;
	unit->chunk_offset = offset_bytes;
	unit->chunk_len_bytes = chunk_bytes;
	unit->len_bytes = WEFT__CHUNK_HEADER;
	unit->state = WEFT__UNIT_IN_FLIGHT;
	unit->packets = 1;
	weft__unit_mark_data(unit);
	return unit;
}

struct weft__unit *weft__unit_for_burst(struct weft__outgoing *outgoing, uint32_t chunk_bytes, unsigned int count)
{
	struct weft__unit *burst = chunk_in_flight(outgoing, outgoing->sent_bytes, chunk_bytes);

	burst->burst_chunks = count;
	burst->packets = (uint16_t)count;
	count_slots(burst->path, (int)count);
	burst->path->yield.bytes_in_flight += count * weft__unit_packet_bytes(burst);
	outgoing->sent_bytes += (uint64_t)count * chunk_bytes;
	WEFT_DASSERT(outgoing->sent_bytes <= outgoing->granted_bytes);
	return burst;
}

struct weft__unit *weft__unit_open(struct weft__path *path, unsigned int queue)
{
	bool roomy = path->scheduler.filled_last[queue] && weft__path_payload(path) > SMALL_BUFFER_BYTES;
	struct weft__unit *unit = unit_new(path, queue, queue == WEFT__QUEUE_CONTROL ? CONTROL : MESSAGES,
					   roomy ? LARGE_BUFFER_BYTES : SMALL_BUFFER_BYTES);

	path->scheduler.filled_last[queue] = false;
	path->scheduler.open[queue] = unit;
	if (!unit)
		return NULL;
	unit->room_bytes = (uint16_t)room_of(unit);
	if (queue != WEFT__QUEUE_CONTROL)
		append_in_order(unit);
	return unit;
}

void weft__unit_finish(struct weft__path *path, unsigned int queue)
{
	struct weft__unit *unit = path->scheduler.open[queue];

	if (!unit)
		return;
	path->scheduler.open[queue] = NULL;
	unit->state = WEFT__UNIT_WAITING;
	weft_list_push_back(&path->scheduler.waiting[queue], &unit->link);
}

void weft__unit_dequeue(struct weft__unit *unit)
{
	weft_list_remove(&unit->link);
	unit->path->scheduler.chunks_behind -= unit->is_chunk_behind;
	unit->is_chunk_behind = false;
}

static void unit_free(struct weft__unit *unit)
{
	struct weft__path_port *port = weft__path_port(unit->path);

	put_buffer(unit);
	if (unit->has_data && !unit->arrived)
		unit->path->units.data_count--;
	weft_list_remove(&unit->link);
	weft_list_remove(&unit->in_order);
	weft_list_remove(&unit->in_sent);
	unit->path->source->extra_units -= unit->extra;
	count_slots(unit->path, -1 - (int)unit->burst_chunks);
	unit->path = NULL;
	weft__free_list_put(&port->units.free, &unit->link);
	if (!port->shares.used[WEFT__TABLE_UNITS] && port->units.spare) {
		weft_buf_put(port->units.spare);
		port->units.spare = NULL;
	}
}

void weft__units_drop(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);

	for (unsigned int i = 0; i < WEFT__PORT_UNITS && path->units.count; i++)
		if (port->units.table[i].path == path)
			unit_free(&port->units.table[i]);
	for (unsigned int queue = 0; queue < WEFT__QUEUES; queue++)
		path->scheduler.open[queue] = NULL;
}

/* ---- events from loss recovery ---- */

/* One of its packets has left the network. NULL: the unit is gone. */
static struct weft__unit *resolve(struct weft__path *path, void *handle)
{
	struct weft__unit *unit = weft__unit_from_handle(weft__path_port(path), handle);

	if (unit) {
		WEFT_DASSERT(path->yield.bytes_in_flight >= unit->yield_bytes);
		path->yield.bytes_in_flight -= unit->yield_bytes;
		unit->yield_bytes = 0;
	}
	return unit;
}

static void arrived(struct weft__unit *unit)
{
	struct weft__outgoing *outgoing = unit->outgoing;

	if (unit->arrived)
		return;
	unit->arrived = true;
	unit->path->units.data_count -= unit->has_data;
	if (unit->state == WEFT__UNIT_WAITING) {
		weft__unit_dequeue(unit);
		unit->state = WEFT__UNIT_IN_FLIGHT;
	}
	put_buffer(unit);
	unit->outgoing = NULL;
	if (outgoing)
		weft__outgoing_arrived(outgoing, unit->chunk_len_bytes, unit->tells);
	if (!weft_list_empty(&unit->in_order)) {
		weft_list_remove(&unit->in_order);
		weft_list_remove(&unit->in_sent);
	}
}

/* Once all its packets are resolved, the chunks that were not split off are acknowledged. */
static void resolve_in_burst(struct weft__unit *burst, unsigned int count)
{
	WEFT_DASSERT(burst->packets >= count &&
		     burst->path->yield.bytes_in_flight >= count * weft__unit_packet_bytes(burst));
	burst->path->yield.bytes_in_flight -= count * weft__unit_packet_bytes(burst);
	burst->packets = (uint16_t)(burst->packets - count);
	if (burst->packets)
		return;
	weft__outgoing_arrived(burst->outgoing, burst->burst_chunks * burst->chunk_len_bytes, false);
	unit_free(burst);
}

/* A chunk that is lost gets a unit of its own, in the slot that was kept for it. */
static struct weft__unit *take_out_of_burst(struct weft__unit *burst, void *handle)
{
	uint64_t i = ((uintptr_t)handle >> HANDLE_SLOT_BITS) % (1u << HANDLE_BURST_BITS);
	struct weft__unit *unit;

	burst->burst_chunks--;
	count_slots(burst->path, -1);
	unit = chunk_in_flight(burst->outgoing, burst->chunk_offset + i * burst->chunk_len_bytes,
			       burst->chunk_len_bytes);
	resolve_in_burst(burst, 1);
	return unit;
}

static __attribute__((noinline)) void on_acked(void *user, void *handle)
{
	struct weft__path *path = user;
	struct weft__unit *unit = resolve(path, handle);

	if (!unit)
		return;
	if (unit->burst_chunks) {
		resolve_in_burst(unit, 1);
		return;
	}
	unit->packets--;
	if (unit->rest_bytes) {
		weft__unit_resume(unit);
		return;
	}
	arrived(unit);
	if (!unit->packets)
		unit_free(unit);
}

static void on_burst_acked(void *user, void *handle, unsigned int count)
{
	struct weft__unit *burst = resolve(user, handle);

	if (burst)
		resolve_in_burst(burst, count);
}

void weft__unit_acked_when_clear(struct weft__path *path, void *handle)
{
	struct weft__unit *unit = resolve(path, handle);

	WEFT_DASSERT(path->fast.is_clear && !path->outgoing.count);
	if (WEFT_UNLIKELY(!unit || unit->packets != 1 || unit->rest_bytes)) {
		on_acked(path, handle);
		return;
	}
	unit_free(unit);
	path->fast.is_clear = true;
}

static void on_lost(void *user, void *handle)
{
	struct weft__path *path = user;
	struct weft__path_port *port = weft__path_port(path);
	struct weft__unit *unit = resolve(path, handle);

	if (!unit)
		return;
	if (unit->burst_chunks)
		unit = take_out_of_burst(unit, handle);
	unit->packets--;
	if (unit->packets)
		return; /* another packet with it is in flight */
	if (unit->arrived) {
		unit_free(unit);
		return;
	}
	if (unit->state == WEFT__UNIT_IN_FLIGHT) {
		unit->state = WEFT__UNIT_WAITING;
		if (++unit->losses % REFUSED_LOSSES || !path->outgoing.count) {
			weft_list_push_back(&path->scheduler.retransmit[unit->queue], &unit->link);
		} else {
			weft_list_push_back(&path->scheduler.waiting[unit->queue], &unit->link);
			unit->is_chunk_behind = unit->outgoing;
			path->scheduler.chunks_behind += unit->is_chunk_behind;
		}
		port->path_stats.resent++;
		path->retransmits++;
		WEFT__PROBE(retransmit, path->id, (unsigned int)unit->losses);
		weft__path_dirty(path);
	}
}

static void on_undone(void *user, void *handle)
{
	struct weft__path *path = user;
	struct weft__unit *unit = resolve(path, handle);

	if (!unit || unit->burst_chunks) /* a chunk split off from a burst has a new handle, and is retransmitted */
		return;
	if (unit->rest_bytes) {
		weft__unit_resume(unit);
		return;
	}
	arrived(unit);
	if (!unit->packets)
		unit_free(unit);
}

const struct weft__recovery_events weft__unit_events = {.acked = on_acked,
							.lost = on_lost,
							.undone = on_undone,
							.burst_acked = on_burst_acked};
