/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Statistics of a switch's network and of its leaves.
 */
#include "core/counters.h"
#include "member/switch_private.h"

#include <stdio.h>

struct weft_switch_queue *weft_switch_queue_at(struct weft_switch *sw, unsigned int index)
{
	return index < sw->queue_count ? &sw->queues[index] : NULL;
}

void weft_switch_queue_describe(const struct weft_switch_queue *queue, struct weft_switch_queue_stats *out)
{
	struct switch_queue_counts counts;
	struct weft_net_stats net;

	queue->card->driver->describe(queue->card, &net);
	weft__counters_read(&queue->counts, &counts, sizeof counts);
	*out = (struct weft_switch_queue_stats){.tx_packets = net.tx_packets,
						.tx_bytes = net.tx_bytes,
						.rx_packets = net.rx_packets,
						.rx_bytes = net.rx_bytes,
						.copied_bytes = counts.copied_bytes,
						.handoffs = counts.handoffs};
}

static void add_queue(struct weft_net_stats *sum, const struct weft_switch_queue *queue)
{
	struct switch_queue_counts counts;
	struct weft_net_stats net;

	queue->card->driver->describe(queue->card, &net);
	weft__counters_read(&queue->counts, &counts, sizeof counts);
	sum->tx_packets += net.tx_packets;
	sum->tx_bytes += net.tx_bytes;
	sum->rx_packets += net.rx_packets;
	sum->rx_bytes += net.rx_bytes;
	sum->tx_full += net.tx_full;
	sum->tx_dropped += net.tx_dropped;
	sum->rx_dropped += net.rx_dropped + counts.rx_dropped;
	sum->copies += net.copies + counts.copies;
	sum->copied_bytes += net.copied_bytes + counts.copied_bytes;
	sum->syscalls += net.syscalls;
	sum->wakes += net.wakes;
}

void weft_switch_describe(const struct weft_switch *sw, struct weft_switch_stats *out)
{
	const struct weft_net_driver *driver = sw->opts.driver;
	struct weft_net_address address;
	char text[WEFT_NET_TEXT_MAX];

	memset(out, 0, sizeof *out);
	out->leaf_quota_bytes = sw->opts.leaf_quota_bytes;
	for (unsigned int i = 0; i < sw->queue_count; i++)
		add_queue(&out->net, &sw->queues[i]);
	driver->address(sw->net, &address);
	driver->address_write(&address, text);
	snprintf(out->address, sizeof out->address, "%s:%s", driver->name, text);
}

static void add_counts(struct switch_counts *sum, const struct switch_counts *counts)
{
	struct switch_counts copy;

	weft__counters_read(counts, &copy, sizeof copy);
	switch_counts_add(sum, &copy);
}

/* With the lock, without which no connection ends. */
static void describe_leaf(const struct weft_switch *sw, const struct switch_leaf *leaf, struct weft_switch_leaf *out)
{
	struct switch_counts sum = leaf->ended;

	*out = (struct weft_switch_leaf){.pid = leaf->pid,
					 .uid = leaf->uid,
					 .ports = atomic_load_explicit(&leaf->line_count, memory_order_relaxed),
					 .routes = atomic_load_explicit(&leaf->route_count, memory_order_relaxed)};
	memcpy(out->name, leaf->name, sizeof out->name);
	for (unsigned int i = 0; i < WEFT_NET_PORTS_MAX; i++)
		if (leaf->lines[i]) {
			add_counts(&sum, &leaf->lines[i]->counts);
			out->lent_bytes += sw->shm->lent_bytes(leaf->lines[i]->path);
		}
	for (unsigned int i = 0; i < sw->queue_count; i++)
		if (sw->queues[i].direct.leaf == leaf) {
			add_counts(&sum, &sw->queues[i].direct.counts);
			out->ports++;
		}
	out->tx_packets = sum.tx_packets;
	out->tx_bytes = sum.tx_bytes;
	out->rx_packets = sum.rx_packets;
	out->rx_bytes = sum.rx_bytes;
	out->rx_dropped = sum.rx_dropped;
	out->tx_dropped = sum.tx_dropped;
}

bool weft_switch_leaf_next(struct weft_switch *sw, unsigned int *at, struct weft_switch_leaf *out)
{
	bool found = false;

	pthread_mutex_lock(&sw->lock);
	for (; *at < MEMBER_SLOTS && !found; ++*at) {
		found = atomic_load_explicit(&sw->leaves[*at].line_count, memory_order_relaxed);
		if (found)
			describe_leaf(sw, &sw->leaves[*at], out);
	}
	pthread_mutex_unlock(&sw->lock);
	return found;
}
