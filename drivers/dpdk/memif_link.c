/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Connecting and closing a memif link, neither of which the PMD synchronises with its bursts.
 *
 * A burst computes its ring's address before it checks for a connection, and crashes if the handshake completes in between. So
 * polling starts only when the link is up.
 *
 * memif unmaps its memory at both ends as soon as one closes, even while the other reads it. So the closing side sends a close
 * message first, and its peer stops polling.
 */
#include "dpdk/dpdk.h"

#include <time.h>

#define CONNECT_NS 20000000 /* the usual limit of memif's handshake */
#define CONNECT_POLLS 20u
#define CLOSE_NS 5000000 /* until even a sleeping worker has seen it */
#define CLOSING_CHECKS 10u

bool weft__dpdk_memif_poll_peer(struct dpdk_device *device)
{
	enum dpdk_peer_state state = atomic_load_explicit(&device->peer, memory_order_relaxed);
	struct rte_eth_link link;

	if (state != DPDK_PEER_AWAITED || rte_eth_link_get_nowait(device->id, &link) < 0 ||
	    link.link_status != RTE_ETH_LINK_UP)
		return false;
	/* acq_rel: pairs with the acquire in weft__dpdk_queues_are_usable, so that all bursts follow the read of the link. */
	return atomic_compare_exchange_strong_explicit(&device->peer, &state, DPDK_PEER_CONNECTED, memory_order_acq_rel,
						       memory_order_relaxed);
}

void weft__dpdk_memif_check(struct dpdk_device *device, bool up)
{
	bool is_closing = atomic_load_explicit(&device->peer, memory_order_relaxed) == DPDK_PEER_CLOSING;

	if (!device->uses_interrupt_thread)
		return;
	/* A link that stays up long after a close has a new peer. */
	if (up && (!is_closing || device->closing_checks++ < CLOSING_CHECKS))
		return;
	device->closing_checks = 0;
	atomic_store_explicit(&device->peer, DPDK_PEER_AWAITED, memory_order_relaxed);
}

static int nothing(struct dpdk_device *device)
{
	(void)device;
	return 0;
}

/* memif does not survive a handshake that either side breaks off. */
static void await_connect(const struct dpdk_device *device)
{
	struct timespec pause = {.tv_nsec = CONNECT_NS / CONNECT_POLLS};

	if (!atomic_load_explicit(&device->started, memory_order_relaxed))
		return;
	for (unsigned int i = 0; i < CONNECT_POLLS && !weft__dpdk_link_is_up(device); i++)
		nanosleep(&pause, NULL);
}

/* Returns 1 if it was sent. In the interrupt thread, since the peer may be closing at the same moment. */
static int send_close(struct dpdk_device *device)
{
	const struct dpdk_net *net = WEFT_CONTAINER_OF(device, struct dpdk_net, device);
	struct rte_mbuf *mbuf;

	if (!weft__dpdk_queues_are_usable(device) || !weft__dpdk_link_is_up(device))
		return 0;
	mbuf = rte_pktmbuf_alloc(device->pool);
	if (!mbuf)
		return 0;
	mbuf->data_len = (uint16_t)weft__frame_write_farewell(rte_pktmbuf_mtod(mbuf, uint8_t *), &net->own);
	mbuf->pkt_len = mbuf->data_len;
	weft__dpdk_tag(device, mbuf);
	if (rte_eth_tx_burst(device->id, 0, &mbuf, 1) == 1)
		return 1;
	rte_pktmbuf_free(mbuf);
	return 0;
}

void weft__dpdk_memif_close(struct dpdk_net *net)
{
	struct timespec pause = {.tv_nsec = CLOSE_NS};

	if (!net->device.uses_interrupt_thread)
		return;
	/* A pending restart makes a handshake too; the interrupt thread runs it before this call. */
	weft__dpdk_run_control(&net->device, nothing);
	await_connect(&net->device);
	if (weft__dpdk_run_control(&net->device, send_close) == 1)
		nanosleep(&pause, NULL);
}
