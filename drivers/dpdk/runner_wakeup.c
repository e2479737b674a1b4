/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Wakes the runner for connection requests. Devices are polled, and a runner that polled would preempt a worker each time. So
 * it sleeps while workers poll, and they wake it when a packet is for it.
 */
#include "dpdk/dpdk.h"

#define UNPOLLED_NS UINT64_C(1000000) /* between the runner's polls while no worker polls, */
#define POLLED_NS UINT64_C(50000000)  /* and while one does, */
#define RECENT_NS UINT64_C(5000000)   /* which counts even if it sleeps this long in between */

static void timer(struct weft_timer *timer, void *user)
{
	(void)timer;
	(void)user; /* waking up is enough: each turn polls the port */
}

static void wake(struct weft_worker *worker, const struct weft_message *message)
{
	(void)worker;
	(void)message;
}

void weft__dpdk_wakeup_init(struct dpdk_net *net)
{
	weft_timer_init(&net->wakeup.timer, timer, NULL);
}

void weft__dpdk_wakeup_fini(struct dpdk_net *net)
{
	if (net->runner) /* a net without ports needs none */
		weft_timer_cancel(net->runner, &net->wakeup.timer);
}

/* A worker that polls also serves the queues of sleeping workers. */
static bool is_any_queue_polled(const struct dpdk_device *device, uint64_t now_ns)
{
	for (unsigned int i = 0; i < device->queue_count; i++)
		if (now_ns < atomic_load_explicit(&device->rx[i].polled_ns, memory_order_relaxed) + RECENT_NS)
			return true;
	return false;
}

void weft__dpdk_arm(struct weft_net_port *base, bool on)
{
	struct dpdk_port *port = weft__dpdk_port_of(base);
	struct dpdk_wakeup *wakeup = &port->net->wakeup;
	struct weft_worker *runner = port->net->runner;
	uint64_t now_ns;

	if (base->index || port->net->takes_all)
		return; /* a worker's port is polled each millisecond: see WEFT_NET_WAKES */
	atomic_store_explicit(&wakeup->asleep, on, memory_order_relaxed);
	if (!on)
		return;
	/* Pairs with the fence below: either we see the packet in the ring, or its producer sees that we sleep. */
	atomic_thread_fence(memory_order_seq_cst);
	now_ns = weft_clock_now(weft_worker_clock(runner));
	if (rte_ring_empty(port->ring))
		now_ns += is_any_queue_polled(&port->net->device, now_ns) ? POLLED_NS : UNPOLLED_NS;
	weft_timer_set(runner, &wakeup->timer, now_ns);
}

void weft__dpdk_wake_runner(struct dpdk_net *net)
{
	struct weft_message message = {.run = wake};

	/* Pairs with the fence above. */
	atomic_thread_fence(memory_order_seq_cst);
	/* If its mailbox is full, it is awake. */
	if (atomic_exchange_explicit(&net->wakeup.asleep, false, memory_order_relaxed))
		(void)weft_worker_post(net->runner, &message);
}
