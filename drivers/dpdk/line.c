/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The device of a net as a line that goes up and down: started, looked at by the runner, started again where its driver gives
 * up, and ended.
 */
#include "dpdk/dpdk.h"

#include <rte_alarm.h>
#include <rte_dev.h>
#include <weft/log.h>

#define LOOK_NS UINT64_C(100000000)
#define CUT_LOOKS 3u    /* until it is no flicker: paths are told then */
#define DOWN_LOOKS 5u   /* before it is started again */
#define EMPTY_LOOKS 10u /* before the node's buffers are taken from it */

static int start(struct dpdk_device *device)
{
	int rc = rte_eth_dev_start(device->id);

	if (rc < 0)
		return rc;
	/* Multicast is what IPv6 asks by. */
	rte_eth_allmulticast_enable(device->id);
	/* Seen by whoever has a turn after this one, or before there are any. */
	atomic_store_explicit(&device->started, true, memory_order_relaxed);
	return 0;
}

static int stop(struct dpdk_device *device)
{
	if (atomic_load_explicit(&device->started, memory_order_relaxed))
		rte_eth_dev_stop(device->id);
	atomic_store_explicit(&device->started, false, memory_order_relaxed);
	return 0;
}

/* One that was the application's before stays so. */
static int end(struct dpdk_device *device)
{
	struct rte_eth_dev_info info;

	stop(device);
	weft__dpdk_pool_unmap(device);
	/* Its queues hold buffers, so it goes before them. */
	if (device->probed && rte_eth_dev_info_get(device->id, &info) == 0 && rte_eth_dev_close(device->id) == 0)
		rte_dev_remove(info.device);
	return 0;
}

/* All queues, so that nobody is in the device; false: somebody is, another time then. */
static bool take_all(struct dpdk_device *device)
{
	unsigned int taken = 0, all = 2u * device->queue_count;

	while (taken < all && weft__dpdk_take(taken % 2 ? &device->tx[taken / 2] : &device->rx[taken / 2]))
		taken++;
	if (taken == all)
		return true;
	while (taken-- > 0)
		weft__dpdk_leave(taken % 2 ? &device->tx[taken / 2] : &device->rx[taken / 2]);
	return false;
}

static void leave_all(struct dpdk_device *device)
{
	for (unsigned int i = 0; i < device->queue_count; i++) {
		weft__dpdk_leave(&device->tx[i]);
		weft__dpdk_leave(&device->rx[i]);
	}
}

bool weft__dpdk_line_is_up(const struct dpdk_device *device)
{
	struct rte_eth_link link;

	if (device->interface && !weft__interface_is_up(device->interface))
		return false;
	/* One that did not start again may have a link all the same. */
	if (device->emptied && !atomic_load_explicit(&device->started, memory_order_relaxed))
		return false;
	return rte_eth_link_get_nowait(device->id, &link) == 0 && link.link_status == RTE_ETH_LINK_UP;
}

/* One that comes with its first other end is no news. */
static void tell(struct dpdk_net *net, bool up)
{
	struct dpdk_device *device = &net->device;

	if (up == !device->is_down)
		return;
	device->is_down = !up;
	if (up)
		weft_log(WEFT_LOG_INFO, "dpdk", "the link of %.120s is up again", net->spec.device);
	else
		weft_log(WEFT_LOG_WARN, "dpdk", "the link of %.120s is down: nothing comes or goes there",
			 net->spec.device);
}

/* In DPDK's thread of interrupts, so that nobody waits for it; with all turns. */
static void start_again(void *user)
{
	struct dpdk_device *device = user;

	stop(device);
	start(device);
	leave_all(device);
}

/* A card without a link may neither send what it has nor let go of it, until it is stopped. */
static void empty(struct dpdk_net *net)
{
	struct dpdk_device *device = &net->device;
	struct rte_eth_dev_info info;
	bool started = atomic_load_explicit(&device->started, memory_order_relaxed);

	if ((started && (device->emptied || !weft__dpdk_has_pieces(device))) || !take_all(device))
		return;
	device->emptied = true;
	stop(device);
	if (start(device) == 0 && (net->own.mark & FRAME_STEERS) && rte_eth_dev_info_get(device->id, &info) == 0)
		(void)weft__dpdk_steer(net, &info);
	leave_all(device);
}

static void look_at_card(struct dpdk_net *net, bool up)
{
	struct dpdk_device *device = &net->device;

	atomic_store_explicit(&device->memory.paused, !up, memory_order_relaxed);
	weft__dpdk_map_wanted(net);
	if (up)
		device->emptied = false;
	else if (device->down_looks % EMPTY_LOOKS == 0)
		empty(net);
}

static void look(struct weft_timer *timer, void *user)
{
	struct dpdk_net *net = user;
	struct dpdk_device *device = &net->device;
	bool up = weft__dpdk_line_is_up(device);

	weft_timer_set(net->runner, timer, weft_clock_now(weft_worker_clock(net->runner)) + LOOK_NS);
	tell(net, up);
	weft__dpdk_memif_look(device, up);
	device->down_looks = up ? 0 : device->down_looks + 1;
	if (device->down_looks == CUT_LOOKS && net->cut)
		net->cut(net->user);
	if (device->memory.reach == REACH_MAPPED)
		look_at_card(net, up);
	/* One that has just been started is given time for the other end to answer. */
	if (!device->restarts || device->down_looks <= DOWN_LOOKS || !take_all(device))
		return;
	device->down_looks = 0;
	if (rte_eal_alarm_set(1, start_again, device) < 0)
		leave_all(device);
}

void weft__dpdk_line_init(struct dpdk_net *net)
{
	weft_timer_init(&net->look, look, net);
}

int weft__dpdk_line_start(struct dpdk_net *net)
{
	int rc = weft__dpdk_apart(&net->device, start);

	if (net->runner)
		weft_timer_set(net->runner, &net->look, 0);
	return rc;
}

void weft__dpdk_line_end(struct dpdk_net *net)
{
	if (net->runner)
		weft_timer_cancel(net->runner, &net->look);
	weft__dpdk_memif_part(net);
	/* After a start that is still to come: that thread does one thing after the other. */
	weft__dpdk_apart(&net->device, end);
}
