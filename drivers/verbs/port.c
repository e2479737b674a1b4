/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Ports: what one worker has of a device.
 */
#include "verbs/receives.h"
#include "verbs/verbs.h"

#include <fcntl.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/param.h>
#include <weft/errors.h>

#define LINGER_NS UINT64_C(300000000)
#define COMPLETIONS 32767 /* mlx5 adds one and rounds up to a power of two, at 64 locked bytes each */

static void break_all(struct verbs_port *port)
{
	WEFT_LIST_FOR_EACH(at, &port->paths)
		weft__verbs_path_end(WEFT_CONTAINER_OF(at, struct verbs_path, in_port), WEFT_DOWN_BROKEN,
				     "the NIC's link is down");
}

/* On the worker, or before it runs. */
static void attach(struct verbs_port *port)
{
	port->is_detached = false;
	port->completions = port->cq_entries - (int)(port->rx_taken * VERBS_RX_SLOTS);
	port->events_watch = (struct weft_fd_watch){.fd = port->events->fd, .events = EPOLLIN, .lazy = true};
	weft__verbs_receives_take(port);
}

/* On the worker. All its queue pairs have been destroyed. */
static void detach(struct verbs_port *port)
{
	if (port->is_watched)
		weft_worker_remove_fd(port->worker, &port->events_watch);
	port->is_watched = false;
	port->is_detached = true;
	weft__verbs_receives_reclaim(port, UINT64_MAX);
	/* release: pairs with the acquire of find_busy_port. */
	atomic_store_explicit(&port->is_detaching, false, memory_order_release);
}

static void woken(struct weft_work_item *item, unsigned int what)
{
	struct verbs_port *port = WEFT_CONTAINER_OF(item, struct verbs_port, wake);

	if (what & VERBS_TELL_CUT)
		break_all(port);
	if (what & VERBS_TELL_DETACH) /* if both are pending, this is the later one */
		detach(port);
	else if (what & VERBS_TELL_ATTACH)
		attach(port);
}

/* Half of the completions are for what is sent. */
static unsigned int max_rx_pieces(const struct ibv_device_attr *attr)
{
	int receives = MIN(attr->max_srq_wr, (MIN(COMPLETIONS, attr->max_cqe) + 1) / 2);

	return MIN(VERBS_RX_PIECES, (unsigned int)receives / VERBS_RX_SLOTS);
}

int weft__verbs_queues_open(struct verbs_port *port)
{
	struct verbs_device *device = port->device;
	struct ibv_srq_init_attr opts = {.attr = {.max_sge = 1}};
	unsigned int made = atomic_load_explicit(&port->rx_made, memory_order_relaxed);
	int rc;

	port->cq_entries = MIN(COMPLETIONS, device->attr.max_cqe);
	port->rx_max = max_rx_pieces(&device->attr);
	if (port->rx_max < made)
		return weft_set_error(WEFT_ENOSPC, "verbs: the device has shorter queues than the one before it");
	opts.attr.max_wr = port->rx_max * VERBS_RX_SLOTS;

	port->events = ibv_create_comp_channel(device->context);
	if (port->events)
		port->cq = ibv_create_cq(device->context, port->cq_entries, NULL, port->events, 0);
	if (port->cq)
		port->srq = ibv_create_srq(device->domain, &opts);
	if (!port->srq)
		return weft__verbs_error("no queues for a worker");
	fcntl(port->events->fd, F_SETFL, O_NONBLOCK);
	rc = weft__verbs_slots_register(device, &port->tx);
	for (unsigned int i = 0; rc == 0 && i < made; i++)
		rc = weft__verbs_slots_register(device, &port->rx[i]);
	return rc;
}

void weft__verbs_queues_close(struct verbs_port *port)
{
	if (port->srq)
		ibv_destroy_srq(port->srq);
	if (port->cq)
		ibv_destroy_cq(port->cq);
	if (port->events)
		ibv_destroy_comp_channel(port->events);
	port->srq = NULL;
	port->cq = NULL;
	port->events = NULL;
	for (unsigned int i = 0; i < VERBS_RX_PIECES; i++)
		weft__verbs_slots_deregister(&port->rx[i]);
	weft__verbs_slots_deregister(&port->tx);
}

static int make_tables(struct verbs_port *port)
{
	int rc = weft__verbs_slots_open(&port->tx, VERBS_TX_SLOTS);

	/* Now, as it takes long, and memory that cannot be had is better known of at once. */
	if (rc == 0)
		rc = weft__verbs_receives_make(port);
	if (rc < 0)
		return rc;
	port->incoming = calloc(VERBS_INCOMING, sizeof *port->incoming);
	port->returned = calloc(VERBS_COOKIES_MAX, sizeof *port->returned);
	if (!port->incoming || !port->returned)
		return weft_set_error(WEFT_ENOMEM, "no memory for the tables of a port");
	for (unsigned int i = 0; i < VERBS_INCOMING; i++)
		weft_list_push_back(&port->free_incoming, &port->incoming[i].link);
	port->free_places = VERBS_INCOMING;
	return 0;
}

static void port_free(struct verbs_port *port)
{
	weft__verbs_queues_close(port);
	for (unsigned int i = 0; i < VERBS_RX_PIECES; i++)
		weft__verbs_slots_close(&port->rx[i]);
	weft__verbs_slots_close(&port->tx);
	weft_list_remove(&port->in_device);
	free(port->incoming);
	free(port->returned);
	free(port);
}

static void init(struct verbs_port *port, struct verbs_device *device, const struct weft_port_opts *opts)
{
	struct weft_list *lists[] = {&port->in_device, &port->paths,         &port->changed,
				     &port->active,    &port->owing,         &port->starved,
				     &port->unfilled,  &port->free_incoming, &port->offers};

	for (size_t i = 0; i < sizeof lists / sizeof *lists; i++)
		weft_list_init(lists[i]);
	weft_hash_table_init_fixed(&port->by_queue_pair, port->buckets, VERBS_BUCKETS);
	port->base = (struct weft_port){.send = weft__verbs_send,
					.tx = weft__verbs_tx,
					.rx = weft__verbs_rx,
					.release = weft__verbs_release,
					.reap = weft__verbs_reap,
					.flush = weft__verbs_flush,
					.user = opts->user,
					.inline_max = VERBS_INLINE_MAX,
					.loan_head_max = VERBS_BESIDE_MAX,
					.max_burst = VERBS_BURST};
	port->device = device;
	port->is_detached = true;
	port->rx_max = max_rx_pieces(&device->attr);
	port->worker = opts->worker;
	port->pool = opts->pool;
	port->loan_quota_bytes = opts->loan_quota_bytes;
	port->wake = (struct weft_work_item){.run = woken, .group = port};
	weft_timer_init(&port->look, weft__verbs_look, port);
}

int weft__verbs_port_open(struct weft_device *base, const struct weft_port_opts *opts, struct weft_port **out)
{
	struct verbs_device *device = (struct verbs_device *)(void *)base;
	struct verbs_port *port = calloc(1, sizeof *port);
	int rc;

	if (!port)
		return weft_set_error(WEFT_ENOMEM, "no memory for a port");
	init(port, device, opts);
	rc = make_tables(port);
	if (rc == 0 && device->recovery.state == VERBS_DEVICE_OPEN)
		rc = weft__verbs_queues_open(port);
	if (rc < 0) {
		port_free(port);
		return rc;
	}
	if (port->srq)
		attach(port);
	weft_list_push_back(&device->ports, &port->in_device);
	*out = &port->base;
	return 0;
}

/* One turn of both owners, neither of whom runs. */
static void turn(struct verbs_port *port)
{
	weft__verbs_run_pending(port->worker, port);
	weft__verbs_harvest(port);
	weft__verbs_report_changes(port);
	weft__verbs_run_pending(port->device->opts.runner, port->device);
}

/* Handshakes that were begun for it, and what nobody waits for any more. */
static void drop_handshakes(struct verbs_port *port)
{
	weft__put_offs_drop(&port->device->put_offs, port);
	WEFT_LIST_FOR_EACH(at, &port->device->paths) {
		struct verbs_path *path = WEFT_CONTAINER_OF(at, struct verbs_path, in_device);

		if (path->port != port || (path->told && !path->stopped))
			continue;
		weft__verbs_destroy(path);
		if (!path->told)
			weft__verbs_path_free(path);
	}
}

/* Peers are owed what was accepted, and a close message; they have a moment to take it. */
void weft__verbs_port_close(struct weft_port **out)
{
	struct verbs_port *port = weft__verbs_port_of(*out);
	struct weft_clock *clock = weft_worker_clock(port->worker);
	uint64_t end_ns = weft_clock_now(clock) + LINGER_NS;

	*out = NULL;
	port->closing = true;
	port->on_room = NULL;
	drop_handshakes(port);
	turn(port);
	WEFT_LIST_FOR_EACH(at, &port->paths) {
		struct verbs_path *path = WEFT_CONTAINER_OF(at, struct verbs_path, in_port);

		if (path->state <= VERBS_DOWN)
			weft__verbs_disconnect(&path->base);
	}
	while (!weft_list_empty(&port->paths)) {
		if (weft_clock_now(clock) >= end_ns)
			break_all(port);
		turn(port);
	}
	weft__verbs_run_pending(port->worker, port); /* what the last turn posted */
	weft_timer_cancel(port->worker, &port->look);
	if (port->is_watched)
		weft_worker_remove_fd(port->worker, &port->events_watch);
	port_free(port);
}
