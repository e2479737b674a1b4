/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Ports of paths over datagrams: their tables, and what they do each turn besides receiving.
 */
#include "path/device.h"
#include "path/fragment.h"
#include "path/table.h"
#include "path/transmit/control_frames.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/errors.h>

static void init_lists(struct weft__path_port *port)
{
	struct weft_list *lists[] = {
		&port->paths,          &port->lifecycle.closing,  &port->tx.dirty,           &port->lifecycle.ended,
		&port->reorder.free,   &port->reorder.delivered,  &port->incoming.receiving, &port->credit.holders,
		&port->grants.wanting, &port->reassembly.waiting, &port->stripes.primaries,  &port->stripes.subflows};

	for (size_t i = 0; i < sizeof lists / sizeof *lists; i++)
		weft_list_init(lists[i]);
}

/* False: no memory. */
static bool index_init(const struct weft__path_port *port, struct weft_hash_table *index)
{
	weft_hash_table_init_fixed(index, weft__table_new(WEFT__BUCKETS, sizeof *index->buckets), WEFT__BUCKETS);
	memcpy(index->key, port->device->cookie_key, sizeof index->key);
	return index->buckets;
}

static void index_free(struct weft_hash_table *index)
{
	WEFT_DASSERT(!index->count);
	weft__table_free(index->buckets, WEFT__BUCKETS, sizeof *index->buckets);
}

/* Tables are made once and touched when they are used: what is never used costs no memory. */
static int make_tables(struct weft__path_port *port)
{
	port->slots = weft__table_new(WEFT__PORT_SLOTS, sizeof(struct weft__path *));
	port->slots_taken = weft__table_new(WEFT__SLOT_WORDS, sizeof(_Atomic uint64_t));
	port->outgoing.completions = weft__table_new((size_t)2 * WEFT__PORT_OUTGOING,
						     sizeof *port->outgoing.completions);
	port->units.table = weft__table_new(WEFT__PORT_UNITS, sizeof *port->units.table);
	port->outgoing.table = weft__table_new(WEFT__PORT_OUTGOING, sizeof *port->outgoing.table);
	port->outgoing.streams = weft__table_new(WEFT__PORT_OUTGOING, sizeof *port->outgoing.streams);
	port->incoming.table = weft__table_new(WEFT__PORT_INCOMING, sizeof *port->incoming.table);
	port->reassembly.windows = weft__table_new(WEFT__PORT_WINDOWS, sizeof *port->reassembly.windows);
	port->shares.sources = weft__table_new(WEFT__SOURCES, sizeof *port->shares.sources);
	port->reorder.table = weft__table_new(WEFT__PORT_HELD, sizeof *port->reorder.table);
	port->fragments = weft__table_new(1, sizeof *port->fragments);
	port->tx.headers = weft__table_new(WEFT__TX_BURST, sizeof *port->tx.headers);
	port->tx.staging = weft__table_new(1, WEFT__STAGING_BYTES);
	if (!port->tx.staging || !port->slots || !port->slots_taken || !port->outgoing.completions ||
	    !port->units.table || !port->outgoing.table || !port->outgoing.streams || !port->incoming.table ||
	    !port->reassembly.windows || !port->shares.sources || !port->reorder.table ||
	    !index_init(port, &port->reorder.index) || !index_init(port, &port->incoming.index) ||
	    !index_init(port, &port->reset.peer_ids) || !port->fragments || !port->tx.headers ||
	    (port->device->opts.security && !weft__port_secure_init(port)))
		return weft_set_error(WEFT_ENOMEM, "no memory for the tables of a network's port");
	weft__free_list_init(&port->units.free, &port->units.table->link, sizeof *port->units.table, WEFT__PORT_UNITS);
	weft_list_init(&port->outgoing.all);
	weft__free_list_init(&port->outgoing.free, &port->outgoing.table->link, sizeof *port->outgoing.table,
			     WEFT__PORT_OUTGOING);
	weft__free_list_init(&port->outgoing.free_streams, &port->outgoing.streams->link,
			     sizeof *port->outgoing.streams, WEFT__PORT_OUTGOING);
	weft__free_list_init(&port->incoming.free, &port->incoming.table->link, sizeof *port->incoming.table,
			     WEFT__PORT_INCOMING);
	weft__free_list_init(&port->reassembly.free_windows, &port->reassembly.windows->link,
			     sizeof *port->reassembly.windows, WEFT__PORT_WINDOWS);
	return 0;
}

/* A free index of the net's, from 1 on. With the lock. */
static int take_index(struct weft__path_device *device, struct weft__path_port *port)
{
	for (unsigned int i = 1; i < WEFT_NET_PORTS_MAX; i++)
		if (!device->ports[i]) {
			device->ports[i] = port;
			port->index = i;
			return 0;
		}
	return weft_set_error(WEFT_ENOSPC, "all %u ports of a network are in use", WEFT_NET_PORTS_MAX - 1);
}

static __attribute__((noinline)) void flush_dirty(struct weft__path_port *port)
{
	struct weft_list due, served;
	struct weft_list *first;

	weft_list_init(&due);
	weft_list_init(&served);
	while ((first = weft_list_pop_front(&port->tx.dirty)))
		weft_list_push_back(&due, first);
	while ((first = weft_list_pop_front(&due))) {
		struct weft__path *path = WEFT_CONTAINER_OF(first, struct weft__path, in_dirty);
		uint64_t number = path->recovery.next_number;
		bool sent = weft__path_transmit(path), is_served = path->recovery.next_number != number;

		if (path->ack.immediate)
			weft__path_acknowledge(path);
		if (sent)
			continue;
		weft__path_dirty(path); /* if it has not become so meanwhile */
		if (is_served) {        /* the net's queue may be full, so the others go first next time */
			weft_list_remove(&path->in_dirty);
			weft_list_push_back(&served, &path->in_dirty);
		}
	}
	while ((first = weft_list_pop_front(&served)))
		weft_list_push_back(&port->tx.dirty, first);
}

void weft__path_flush(struct weft_port *base)
{
	struct weft__path_port *port = weft__port_of(base);

	weft__port_assert_owner(port);
	if (port->fast.untimed)
		weft__fast_path_timestamp(port);
	if (!weft_list_empty(&port->tx.dirty))
		flush_dirty(port);
	base->flush_due = !weft_list_empty(&port->tx.dirty);
	port->rx.clock_is_new = false; /* what is sent from now on answers nothing of this turn */
}

static unsigned int reap(struct weft_port *base, uint64_t *cookies, unsigned int max)
{
	struct weft__path_port *port = weft__port_of(base);
	unsigned int count = 0;

	weft__port_assert_owner(port);
	weft__path_process_control(port);
	while (count < max && port->outgoing.completion_count) {
		cookies[count++] = port->outgoing.completions[port->outgoing.completion_first];
		port->outgoing.completion_first = (port->outgoing.completion_first + 1) % (2 * WEFT__PORT_OUTGOING);
		port->outgoing.completion_count--;
	}
	if (!port->outgoing.completion_count) /* so that only the start of the ring is ever touched */
		port->outgoing.completion_first = 0;
	return count;
}

static void tables_free(struct weft__path_port *port)
{
	weft__table_free(port->slots, WEFT__PORT_SLOTS, sizeof(struct weft__path *));
	weft__table_free(port->slots_taken, WEFT__SLOT_WORDS, sizeof(_Atomic uint64_t));
	weft__table_free(port->outgoing.completions, (size_t)2 * WEFT__PORT_OUTGOING,
			 sizeof *port->outgoing.completions);
	weft__table_free(port->units.table, WEFT__PORT_UNITS, sizeof *port->units.table);
	weft__table_free(port->outgoing.table, WEFT__PORT_OUTGOING, sizeof *port->outgoing.table);
	weft__table_free(port->outgoing.streams, WEFT__PORT_OUTGOING, sizeof *port->outgoing.streams);
	weft__table_free(port->incoming.table, WEFT__PORT_INCOMING, sizeof *port->incoming.table);
	weft__table_free(port->reassembly.windows, WEFT__PORT_WINDOWS, sizeof *port->reassembly.windows);
	weft__table_free(port->shares.sources, WEFT__SOURCES, sizeof *port->shares.sources);
	weft__table_free(port->reorder.table, WEFT__PORT_HELD, sizeof *port->reorder.table);
	index_free(&port->reorder.index);
	index_free(&port->incoming.index);
	index_free(&port->reset.peer_ids);
	weft__table_free(port->fragments, 1, sizeof *port->fragments);
	weft__table_free(port->tx.headers, WEFT__TX_BURST, sizeof *port->tx.headers);
	weft__table_free(port->tx.staging, 1, WEFT__STAGING_BYTES);
	weft__port_secure_fini(port);
	weft__shared_fini(port);
	free(port);
}

static unsigned int nothing(void *user)
{
	(void)user;
	return 0;
}

/* A poller that cannot be armed makes the worker poll by timer. */
static void poll_by_timer(struct weft__path_port *port)
{
	if (weft__device_wakes(port->device))
		return;
	port->timed.poll = nothing;
	weft_worker_add_poller(port->worker, &port->timed);
}

/* Small messages fit into any packet, with all headers. */
static uint32_t inline_max(const struct weft_net_port *net)
{
	uint32_t room = net->payload_least - WEFT__PACKET_HEADER - WEFT__ACK_MIN;

	room = (room & ~(WEFT__FRAME_ALIGN - 1)) - WEFT__MESSAGE_HEADER;
	return net->payload_least && room < WEFT__INLINE_MAX ? room : WEFT__INLINE_MAX;
}

int weft__path_port_open(struct weft_device *base, const struct weft_port_opts *opts, struct weft_port **out)
{
	struct weft__path_device *device = (struct weft__path_device *)(void *)base;
	struct weft__path_port *port = calloc(1, sizeof *port);
	struct weft_net_port_opts net_opts;
	int rc;

	if (!port)
		return weft_set_error(WEFT_ENOMEM, "no memory for a network's port");
	port->base = (struct weft_port){.send = weft__path_send,
					.tx = weft__path_tx,
					.rx = weft__path_rx,
					.release = weft__incoming_release,
					.reap = reap,
					.flush = weft__path_flush,
					.user = opts->user,
					.loan_head_max = WEFT__HEAD_BESIDE_MAX,
					.max_burst = WEFT__NET_BURST};
	port->device = device;
	port->stream_of = weft__path_streams_of(device->opts.driver);
	port->worker = opts->worker;
	port->pool = opts->pool;
	port->loan_quota_bytes = opts->loan_quota_bytes;
	weft__budget_init(port);
	weft_timer_init(&port->keepalive.ping_timer, weft__ping_next, port);
	weft_timer_init(&port->grants.slow_timer, weft__grants_check_slow, port);
	init_lists(port);
	rc = make_tables(port);
	pthread_mutex_lock(&device->lock);
	if (rc == 0)
		rc = take_index(device, port);
	pthread_mutex_unlock(&device->lock);
	if (rc == 0) {
		weft_net_port_opts_init(&net_opts, sizeof net_opts);
		net_opts.worker = opts->worker;
		net_opts.pool = opts->pool;
		net_opts.index = port->index;
		net_opts.queue = opts->queue;
		net_opts.accepts_shared_rx = !opts->queue && weft__shared_init(port);
		rc = weft_net_port_open(device->driver, device->net, &net_opts, &port->net);
	}
	if (rc < 0) {
		pthread_mutex_lock(&device->lock);
		if (port->index)
			device->ports[port->index] = NULL;
		pthread_mutex_unlock(&device->lock);
		tables_free(port);
		return rc;
	}
	port->rx.prepares_bursts = port->secure.buffers || port->shared.copies;
	port->base.inline_max = inline_max(port->net);
	port->rx.full_count = device->driver->caps & WEFT_NET_SHORT_BURSTS
				      ? 1
				      : (uint8_t)MIN(port->net->max_burst, WEFT__NET_BURST);
	weft__migration_port_open(port);
	poll_by_timer(port);
	weft__port_start_work(port);
	*out = &port->base;
	return 0;
}

/* Drains and closes all paths, within the time that the device's closing ports share. */
static void close_paths(struct weft__path_port *port)
{
	struct weft_clock *clock = weft_worker_clock(port->worker);
	uint64_t until_ns = weft__device_close_deadline(port->device, weft_clock_now(clock));
	struct weft_rx_frame frame;

	WEFT_LIST_FOR_EACH(at, &port->paths)
		weft__path_disconnect(&WEFT_CONTAINER_OF(at, struct weft__path, in_port)->base);
	/* A virtual clock does not advance while we wait. */
	while (!weft_list_empty(&port->lifecycle.closing) && !weft_clock_is_virtual(clock) &&
	       weft_clock_now(clock) < until_ns) {
		(void)weft_worker_poll(port->worker);
		(void)weft__path_rx(&port->base, &frame, 1);
		weft__path_flush(&port->base);
	}
	WEFT_LIST_FOR_EACH(at, &port->lifecycle.closing) {
		struct weft__path *path = WEFT_CONTAINER_OF(at, struct weft__path, in_port);

		if (!path->lifecycle.closes_sent)
			weft__path_send_close(path, 0);
		weft__path_free(path);
	}
}

void weft__path_port_close(struct weft_port **out)
{
	struct weft__path_port *port = weft__port_of(*out);
	struct weft__path_device *device = port->device;

	*out = NULL;
	port->tx.on_room = NULL;
	weft__connects_cancel(device, port);
	weft__stripes_port_close(port);
	weft__port_stop_work(port);
	weft__migration_port_close(port);
	weft_list_init(&port->lifecycle.ended);
	close_paths(port);
	if (port->timed.poll)
		weft_worker_remove_poller(port->worker, &port->timed);
	weft_timer_cancel(port->worker, &port->keepalive.ping_timer);
	weft_timer_cancel(port->worker, &port->grants.slow_timer);
	while (!weft_list_empty(&port->reorder.delivered))
		weft__reorder_release(port, WEFT_CONTAINER_OF(port->reorder.delivered.next, struct weft__held, link));
	if (port->reorder.packet_copy)
		weft_buf_put(port->reorder.packet_copy);
	for (unsigned int table = 0; table < WEFT__TABLES; table++)
		WEFT_DASSERT(!port->shares.used[table]);
	WEFT_DASSERT(!port->budget.expected_bytes && !port->budget.exempt_bytes && !port->budget.slow_bytes &&
		     weft_list_empty(&port->reassembly.waiting) && !port->reassembly.spill_bytes && !port->units.spare);
	weft__port_prober_close(&port->keepalive.prober);
	device->driver->port_close(&port->net);
	pthread_mutex_lock(&device->lock);
	device->ports[port->index] = NULL;
	pthread_mutex_unlock(&device->lock);
	tables_free(port);
}

void weft__path_wants_memory(struct weft__path_port *port, size_t len_bytes)
{
	const struct weft_device_events *events = port->device->opts.events;

	if (events->more_memory)
		events->more_memory(port->base.user, len_bytes);
}
