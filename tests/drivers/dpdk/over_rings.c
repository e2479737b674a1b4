/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The conformance suite of nets over devices made of rings.
 */
#include "conformance.h"
#include "node.h"
#include "rings.h"

static void net_close(struct weft_net **net)
{
	rings_drain();
	weft_net_driver_find("dpdk")->close(net);
}

bool net_conformance_use(const char *kind)
{
	static struct weft_net_driver draining;

	if (!rings_start() || !node_use(kind))
		return false;
	draining = *node_driver;
	draining.close = net_close;
	node_driver = &draining;
	return true;
}
