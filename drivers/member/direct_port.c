/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The port of a leaf whose worker runs on the thread of a switch's queue. It has no connection: it sends on the queue's own port, and
 * its rx is the queue's turn, which leaves it its packets in the NIC's buffers.
 */
#include "member/leaf.h"
#include "member/switch_private.h"

#include <stdlib.h>
#include <weft/assert.h>
#include <weft/errors.h>

/* Guards own_switch and direct_net, which point at each other until either side closes. */
static pthread_mutex_t pairing_lock = PTHREAD_MUTEX_INITIALIZER;

/* What the NIC has not taken from leaves goes first, and then it is this port's turn. */
static bool must_wait(struct weft_switch_queue *queue)
{
	if (WEFT_LIKELY(queue->batch_sent == queue->batch_count))
		return false;
	queue->direct.is_waiting = true;
	queue->direct.skipped_turns = 0;
	return true;
}

static void count_sent(struct leaf_port *port, unsigned int taken, unsigned int count, uint64_t len_bytes)
{
	struct weft_switch_queue *queue = port->queue;

	port->stats.tx_packets = queue->direct.counts.tx_packets += taken;
	port->stats.tx_bytes = queue->direct.counts.tx_bytes += len_bytes;
	queue->direct.is_waiting &= !taken;
	port->stats.tx_full += taken < count;
	port->base.reap_due = queue->card->reap_due;
}

static unsigned int direct_tx(struct weft_net_port *base, const struct weft_net_tx *packets, unsigned int count)
{
	struct leaf_port *port = leaf_port_of(base);
	struct weft_net_port *nic = port->queue->card;
	unsigned int taken = must_wait(port->queue) ? 0 : nic->tx(nic, packets, count);
	uint64_t len_bytes = 0;

	for (unsigned int i = 0; i < taken; i++)
		len_bytes += member_packet_bytes(&packets[i]);
	count_sent(port, taken, count, len_bytes);
	return taken;
}

unsigned int weft__direct_reserve(struct leaf_port *port, const struct weft_net_tx *first, const uint32_t *lens,
				  void **buffers, unsigned int count)
{
	struct weft_net_port *nic = port->queue->card;

	if (!nic->driver->reserve || must_wait(port->queue))
		return 0;
	port->reserved = (struct leaf_reserved){.count = nic->driver->reserve(nic, first, lens, buffers, count)};
	for (unsigned int i = 0; i < port->reserved.count; i++)
		port->reserved.len_bytes += lens[i];
	return port->reserved.count;
}

unsigned int weft__direct_commit(struct leaf_port *port, const struct weft_net_tx *first)
{
	struct weft_net_port *nic = port->queue->card;
	unsigned int taken = nic->driver->commit(nic, first);

	/* Of a burst that is cut short, the bytes are an estimate. */
	count_sent(port, taken, port->reserved.count,
		   (uint64_t)port->reserved.len_bytes * taken / port->reserved.count);
	return taken;
}

static unsigned int direct_rx(struct weft_net_port *base, struct weft_net_rx *packets, unsigned int max)
{
	struct leaf_port *port = leaf_port_of(base);
	struct weft_switch_queue *queue = port->queue;
	unsigned int count;

	queue->direct.done += weft__switch_serve(queue, packets, max, &count);
	port->stats.rx_packets = queue->direct.counts.rx_packets;
	port->stats.rx_bytes = queue->direct.counts.rx_bytes;
	port->relay_delay_us = queue->delay_us;
	return count;
}

uint32_t weft__direct_rx_capacity_bytes(const struct leaf_port *port)
{
	return port->queue->capacity.share_bytes;
}

static void direct_reap(struct weft_net_port *base)
{
	struct weft_net_port *nic = leaf_port_of(base)->queue->card;

	if (nic->reap_due)
		nic->reap(nic);
	base->reap_due = nic->reap_due;
}

bool weft__direct_pair(struct leaf_net *net, const struct weft_switch_queue *queue)
{
	const struct weft_net_driver *driver = queue->card->driver;
	bool fits;
	unsigned int slot = atomic_load_explicit(&net->slot, memory_order_relaxed);

	if (strcmp(net->member, queue->sw->name) != 0 || (driver->caps & WEFT_NET_REFERS && !driver->release_buffers))
		return false;
	pthread_mutex_lock(&queue->sw->lock);
	fits = queue->sw->leaves[slot].is_own && !queue->direct.steer;
	pthread_mutex_unlock(&queue->sw->lock);
	pthread_mutex_lock(&pairing_lock);
	fits &= queue->sw->direct_net ? queue->sw->direct_net == net : !net->own_switch;
	if (fits) {
		queue->sw->direct_net = net;
		net->own_switch = queue->sw;
	}
	pthread_mutex_unlock(&pairing_lock);
	return fits;
}

/* One of the slot's indexes that no connection can have, and that the network steers to this queue. */
static uint16_t choose_steer(const struct weft_switch_queue *queue, unsigned int slot)
{
	unsigned int steer = slot * MEMBER_STRIDE + WEFT_NET_PORTS_MAX;

	while (&queue->sw->queues[weft_net_queue_of(steer, queue->sw->queue_count)] != queue)
		steer++;
	WEFT_ASSERT(steer / MEMBER_STRIDE == slot);
	return (uint16_t)steer;
}

int weft__direct_port_open(struct leaf_net *net, const struct weft_net_port_opts *opts, struct leaf_port **out)
{
	unsigned int slot = atomic_load_explicit(&net->slot, memory_order_relaxed);
	struct weft_switch_queue *queue = opts->queue;
	struct leaf_port *port = calloc(1, sizeof *port);

	if (!port)
		return weft_set_error(WEFT_ENOMEM, "no memory for a port");
	port->base = (struct weft_net_port){.tx = direct_tx,
					    .rx = direct_rx,
					    .reap = direct_reap,
					    .index = opts->index,
					    .max_burst = MEMBER_BURST,
					    .steer = choose_steer(queue, slot)};
	port->net = net;
	port->worker = opts->worker;
	port->queue = queue;
	port->socket.shown.state = WEFT__SOCKET_NOT_OFFERED;
	port->socket.shown.is_data_worker = true;
	weft__leaf_socket_init(port);
	pthread_mutex_lock(&queue->sw->lock);
	queue->direct = (struct switch_direct){.steer = port->base.steer, .leaf = &queue->sw->leaves[slot]};
	pthread_mutex_unlock(&queue->sw->lock);
	pthread_mutex_lock(&net->lock);
	weft_list_push_back(&net->ports, &port->in_net);
	pthread_mutex_unlock(&net->lock);
	*out = port;
	return 0;
}

void weft__direct_port_close(struct leaf_port *port)
{
	struct weft_switch_queue *queue = port->queue;

	pthread_mutex_lock(&port->net->lock);
	weft_list_remove(&port->in_net);
	pthread_mutex_unlock(&port->net->lock);
	if (queue->card->driver->release_buffers) /* their pool ends with this port's worker */
		queue->card->driver->release_buffers(queue->card);
	pthread_mutex_lock(&queue->sw->lock);
	switch_counts_add(&queue->direct.leaf->ended, &queue->direct.counts);
	queue->direct = (struct switch_direct){0};
	pthread_mutex_unlock(&queue->sw->lock);
	weft__leaf_socket_close(port);
	free(port);
}

int weft__direct_route_open(struct leaf_port *port, const struct weft_net_address *to, struct weft_net_route **out)
{
	struct weft_net_port *nic = port->queue->card;

	nic->leaf = port->base.steer / MEMBER_STRIDE;
	return nic->driver->route_open(nic, to, out);
}

bool weft__direct_route_spread(struct weft_net_route *route, enum weft_net_spread how)
{
	return weft__switch_route_spread(route->port->user, route, how);
}

int weft__direct_region_open(struct weft_net *net, const struct weft_driver_region *region)
{
	struct weft_switch *sw;
	int rc = 0;

	pthread_mutex_lock(&pairing_lock);
	sw = ((struct leaf_net *)(void *)net)->own_switch;
	if (sw && sw->opts.driver->region_open)
		rc = sw->opts.driver->region_open(sw->net, region);
	pthread_mutex_unlock(&pairing_lock);
	return rc;
}

void weft__direct_region_close(struct weft_net *net, const struct weft_driver_region *region)
{
	struct weft_switch *sw;

	pthread_mutex_lock(&pairing_lock);
	sw = ((struct leaf_net *)(void *)net)->own_switch;
	if (sw && sw->opts.driver->region_close)
		sw->opts.driver->region_close(sw->net, region);
	pthread_mutex_unlock(&pairing_lock);
}

void weft__direct_net_close(struct leaf_net *net)
{
	pthread_mutex_lock(&pairing_lock);
	if (net->own_switch)
		net->own_switch->direct_net = NULL;
	pthread_mutex_unlock(&pairing_lock);
}

/* The NIC's driver ends the regions that are still open. */
void weft__direct_switch_close(struct weft_switch *sw)
{
	pthread_mutex_lock(&pairing_lock);
	if (sw->direct_net)
		sw->direct_net->own_switch = NULL;
	pthread_mutex_unlock(&pairing_lock);
}
