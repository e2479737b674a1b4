/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Zero-copy transmit: pieces that the device reads in place. Each holds a reference to its buffer until the PMD frees the
 * mbuf. That happens in whichever thread has the queue, which only sets a flag: the buffer's owner drops the reference.
 *
 * PMDs free sent mbufs only when they need the descriptors, or when asked, if they support that. What is left then is pushed out by
 * fillers: short frames to the NIC's own MAC address, which no switch forwards. While fillers exceed their share of the frames,
 * pieces are copied, which needs none. If nothing makes the PMD free a piece, the watchdog resets the NIC.
 */
#include "dpdk/dpdk.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <weft/errors.h>

#define ATTACH_BYTES 1280u            /* shorter pieces are copied sooner than attached */
#define EXTERNAL_BYTES 16384u         /* shorter loans with a completion are not worth the fillers that it needs */
#define KEEP_NS UINT64_C(100000000)   /* a device may keep a piece so long, */
#define WANTED_NS UINT64_C(1000000)   /* or so long after the last one, when memory is short or a completion waits */
#define STUCK_NS UINT64_C(1000000000) /* in which it frees none: the watchdog is told */
#define FILL_NS 50000                 /* between bursts of fillers, so that no packet waits behind many */
#define FILLERS_MAX (4 * DPDK_HOLDS)  /* where so many did not help, more do not */
#define FILLER_BYTES 60u
#define FILLERS_SAVED 1024 /* the most that earlier traffic pays for */
#define CLOSE_BURSTS 200u
#define EXTERNAL_CLOSE_BURSTS 10000u /* about 1 s, with the timer's slack */

static struct dpdk_hold *hold_at(struct dpdk_holds *holds, unsigned int i)
{
	return &holds->at[(holds->first + i) % DPDK_HOLDS];
}

/* ---- reclaiming ---- */

/* Thread: any. */
static void on_mbuf_freed(void *bytes, void *user)
{
	struct dpdk_hold *hold = user;

	(void)bytes;
	/* release: pairs with the acquire of put_if_gone, after which the bytes may be written. */
	atomic_store_explicit(&hold->gone, true, memory_order_release);
}

static void put(struct dpdk_hold *hold)
{
	if (hold->buf)
		weft_buf_put(hold->buf);
	hold->buf = NULL;
}

static bool put_if_gone(struct dpdk_hold *hold)
{
	/* acquire: pairs with the release of on_mbuf_freed. */
	if (!atomic_load_explicit(&hold->gone, memory_order_acquire))
		return false;
	put(hold);
	return true;
}

/* The oldest go as they were sent, the newest when a full device has not taken them. Whether any are left. */
static bool collect(struct dpdk_holds *holds)
{
	while (holds->count && put_if_gone(hold_at(holds, holds->count - 1)))
		holds->count--;
	while (holds->count && put_if_gone(hold_at(holds, 0))) {
		holds->first++;
		holds->count--;
		holds->fillers = 0;
	}
	if (!holds->count) {
		holds->fillers = 0;
		holds->wanted = false;
	}
	return holds->count;
}

static void write_filler(const struct dpdk_port *port, struct rte_mbuf *mbuf)
{
	uint8_t *bytes = rte_pktmbuf_mtod(mbuf, uint8_t *);

	memset(bytes, 0, FILLER_BYTES);
	memcpy(bytes + ETHER_TO, port->own.mac, FRAME_MAC_BYTES);
	memcpy(bytes + ETHER_FROM, port->own.mac, FRAME_MAC_BYTES);
	weft__put16(bytes + ETHER_TYPE, TYPE_LOCAL); /* without CLOSE_TEXT it is ignored */
	mbuf->pkt_len = mbuf->data_len = FILLER_BYTES;
	weft__dpdk_tag(&port->net->device, mbuf);
}

static void charge_fillers(struct dpdk_port *port, unsigned int count)
{
	int64_t percent = port->net->device.memory.filler_percent;
	int64_t earliest = (int64_t)port->stats.tx_packets - FILLERS_SAVED * (100 - percent) / percent;

	port->holds->fillers += count;
	port->attach_from = RTE_MAX(port->attach_from, earliest) + count * (100 - percent) / percent;
}

/* Asks the PMD to free what it has sent; whether it has freed anything. Intel's keep the last few dozen descriptors. */
static bool clean_up(struct dpdk_port *port)
{
	struct dpdk_device *device = &port->net->device;
	int freed = 0;

	if (device->skips_cleanup || !weft__dpdk_trylock(port->tx_lock))
		return false;
	if (weft__dpdk_queues_are_usable(device))
		freed = rte_eth_tx_done_cleanup(device->id, port->queue, 0);
	weft__dpdk_unlock(port->tx_lock);
	return freed > 0;
}

static void fill(struct dpdk_port *port)
{
	struct rte_mbuf *mbufs[DPDK_BURST];

	if (port->holds->fillers >= FILLERS_MAX ||
	    rte_pktmbuf_alloc_bulk(port->net->device.pool, mbufs, DPDK_BURST) != 0)
		return;
	for (unsigned int i = 0; i < DPDK_BURST; i++)
		write_filler(port, mbufs[i]);
	charge_fillers(port, weft__dpdk_send_some(port, mbufs, DPDK_BURST));
}

static bool is_overdue(struct dpdk_port *port, uint64_t now_ns)
{
	struct dpdk_holds *holds = port->holds;
	struct weft_pool_stats stats;

	weft_pool_describe(port->pool, &stats);
	holds->wanted |= stats.misses != holds->misses;
	holds->misses = stats.misses;
	return now_ns >= hold_at(holds, 0)->since_ns + KEEP_NS ||
	       (holds->wanted && now_ns >= hold_at(holds, holds->count - 1)->since_ns + WANTED_NS);
}

static bool is_stuck(struct dpdk_holds *holds, uint64_t now_ns)
{
	if (holds->first != holds->checked_first) {
		holds->checked_first = holds->first;
		holds->progress_ns = now_ns;
	}
	return now_ns >= RTE_MAX(holds->progress_ns, hold_at(holds, 0)->since_ns) + STUCK_NS;
}

/* Once the fillers are used up, the report stands, since a worker that is rarely polled cannot repeat it for each check. */
static void report_stuck(struct dpdk_port *port)
{
	struct dpdk_queue_lock *queue = port->tx_lock;

	atomic_store_explicit(port->holds->fillers < FILLERS_MAX ? &queue->keeps_buffers : &queue->needs_reset, true,
			      memory_order_relaxed);
}

bool weft__dpdk_attach_reap(struct dpdk_port *port)
{
	struct dpdk_holds *holds = port->holds;
	uint64_t now_ns;

	if (!holds || !collect(holds))
		return false;
	now_ns = weft_worker_now(port->worker);
	if (now_ns >= holds->check_ns) {
		holds->check_ns = now_ns + FILL_NS;
		if (is_overdue(port, now_ns) && !clean_up(port))
			fill(port);
		if (is_stuck(holds, now_ns))
			report_stuck(port);
	}
	return true;
}

bool weft__dpdk_has_pieces(const struct dpdk_device *device)
{
	return device->memory.store->pieces && !rte_mempool_full(device->memory.store->pieces);
}

/* ---- attaching ---- */

static bool is_reached(const struct dpdk_port *port, const struct weft_buf *buf)
{
	struct dpdk_memory *memory = &port->net->device.memory;
	uint32_t region = buf->segment_id - WEFT_BUF_FIRST_REGION;

	if (!buf->pool && buf->capacity_bytes < EXTERNAL_BYTES)
		return false;
	/* A direct port's buffers are of another node, whose segments are not mapped. */
	if (port->net->takes_all && buf->pool != port->pool && (buf->pool || region >= DPDK_REGIONS))
		return memory->reach == REACH_ANY;
	return memory->reach == REACH_ANY || ((region < DPDK_REGIONS ? memory->regions[region] != NULL
								     : weft__dpdk_is_mapped(memory, buf->segment_id)) &&
					      !atomic_load_explicit(&memory->paused, memory_order_relaxed));
}

static struct rte_mbuf *refer(struct dpdk_port *port, const struct weft_net_piece *piece)
{
	struct dpdk_memory *memory = &port->net->device.memory;
	struct dpdk_holds *holds = port->holds;
	struct dpdk_hold *hold;
	struct rte_mbuf *mbuf;

	if (!port->batch_count)
		collect(holds);
	mbuf = holds->count < DPDK_HOLDS ? rte_pktmbuf_alloc(memory->store->pieces) : NULL;
	if (!mbuf)
		return NULL;
	hold = hold_at(holds, holds->count++);
	hold->shared = (struct rte_mbuf_ext_shared_info){.free_cb = on_mbuf_freed, .fcb_opaque = hold, .refcnt = 1};
	hold->buf = piece->buf;
	holds->wanted |= !piece->buf->pool;
	hold->since_ns = weft_worker_now(port->worker);
	atomic_store_explicit(&hold->gone, false, memory_order_relaxed);
	weft_buf_ref(piece->buf);
	port->base.reap_due = true;
	rte_pktmbuf_attach_extbuf(mbuf, (void *)(uintptr_t)piece->data, (uintptr_t)piece->data,
				  (uint16_t)piece->len_bytes, &hold->shared);
	mbuf->pkt_len = mbuf->data_len = (uint16_t)piece->len_bytes;
	return mbuf;
}

/* Only the last piece: those before it are headers, which their sender may write anew while a NIC has the packet. */
struct rte_mbuf *weft__dpdk_attach(struct dpdk_port *port, const struct weft_net_tx *packet, uint32_t len_bytes,
				   uint32_t header_bytes)
{
	const struct weft_net_piece *last = &packet->pieces[packet->piece_count - 1];
	struct dpdk_device *device = &port->net->device;
	uint32_t before_bytes = len_bytes - last->len_bytes;
	struct rte_mbuf *frame;
	uint8_t *to;

	/* Checksums go by pairs of bytes. */
	if (last->len_bytes < port->attach_bytes || !last->buf || before_bytes % 2 || !is_reached(port, last->buf))
		return NULL;
	if ((int64_t)port->stats.tx_packets < port->attach_from)
		return NULL;
	frame = rte_pktmbuf_alloc(device->pool);
	if (!frame || !(frame->next = refer(port, last))) {
		rte_pktmbuf_free(frame);
		return NULL;
	}
	frame->nb_segs = 2;
	frame->data_len = (uint16_t)(header_bytes + before_bytes);
	frame->pkt_len = header_bytes + len_bytes;
	to = rte_pktmbuf_mtod_offset(frame, uint8_t *, header_bytes);
	for (const struct weft_net_piece *piece = packet->pieces; piece < last; piece++)
		to = mempcpy(to, piece->data, piece->len_bytes);
	port->stats.copied_bytes += before_bytes;
	return frame;
}

uint64_t weft__dpdk_attached_sum(const struct rte_mbuf *frame, uint32_t header_bytes)
{
	uint64_t sum = weft__frame_sum(rte_pktmbuf_mtod_offset(frame, const void *, header_bytes),
				       frame->data_len - header_bytes, 0);

	return weft__frame_sum(rte_pktmbuf_mtod(frame->next, const void *), frame->next->data_len, sum);
}

/* ---- ports ---- */

int weft__dpdk_attach_open(struct dpdk_port *port, const struct weft_net_port_opts *opts)
{
	struct dpdk_memory *memory = &port->net->device.memory;
	struct dpdk_holds **holds = &memory->store->holds[opts->index];

	port->attach_bytes = UINT32_MAX;
	if (!memory->store->pieces || !memory->arena || !opts->pool)
		return 0;
	if (!*holds)
		*holds = calloc(1, sizeof **holds);
	if (!*holds)
		return weft_set_error(WEFT_ENOMEM, "no memory for a port");
	port->holds = *holds;
	port->pool = opts->pool;
	port->attach_bytes = ATTACH_BYTES;
	return 0;
}

/* The application may reuse such memory as soon as it is put. */
static bool holds_external(struct dpdk_holds *holds)
{
	for (unsigned int i = 0; i < holds->count; i++)
		if (hold_at(holds, i)->buf && !hold_at(holds, i)->buf->pool)
			return true;
	return false;
}

/* A device that hangs is left only with pool buffers: their pool ends with the port, and their segments outlive the net. */
void weft__dpdk_attach_close(struct dpdk_port *port)
{
	struct timespec pause = {.tv_nsec = FILL_NS};

	if (!port->holds)
		return;
	for (unsigned int i = 0; i < EXTERNAL_CLOSE_BURSTS && collect(port->holds); i++) {
		if (i >= CLOSE_BURSTS && !holds_external(port->holds))
			break;
		if (!clean_up(port))
			fill(port);
		nanosleep(&pause, NULL);
	}
	if (collect(port->holds) && holds_external(port->holds))
		weft__dpdk_stop_hung(port->net);
	for (unsigned int i = 0; i < port->holds->count; i++)
		put(hold_at(port->holds, i));
}
