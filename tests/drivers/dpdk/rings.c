/* SPDX-License-Identifier: Apache-2.0 */
#include "rings.h"

#include <rte_eal.h>
#include <rte_eth_ring.h>
#include <rte_ethdev.h>
#include <rte_ring.h>
#include <stdlib.h>

static struct rte_ring *there, *back;

/* What one sends, the other receives. */
static bool make_devices(void)
{
	there = rte_ring_create("there", 1024, SOCKET_ID_ANY, RING_F_SP_ENQ | RING_F_SC_DEQ);
	back = rte_ring_create("back", 1024, SOCKET_ID_ANY, RING_F_SP_ENQ | RING_F_SC_DEQ);

	return there && back && rte_eth_from_rings("near", &back, 1, &there, 1, 0) >= 0 &&
	       rte_eth_from_rings("far", &there, 1, &back, 1, 0) >= 0;
}

bool rings_start(void)
{
	char *arguments[] = {"application",    "--no-huge",      "-m",       "128", "--no-shconf", "--no-pci",
			     "--no-telemetry", "--iova-mode=va", "--lcores", "0@0"};

	if (rte_eal_init(sizeof arguments / sizeof *arguments, arguments) < 0 || !make_devices())
		return false;
	setenv("WEFT_DPDK_DEVICE", "10.9.0.1=net_ring_near;10.9.0.2=net_ring_far", 1);
	return true;
}

void rings_drain(void)
{
	void *packet;

	while (rte_ring_dequeue(there, &packet) == 0 || rte_ring_dequeue(back, &packet) == 0)
		rte_pktmbuf_free(packet);
}
