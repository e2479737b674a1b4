/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A running node joins the network that another process of the machine shares (weft_node_join_network).
 */
#ifndef JOIN_H
#define JOIN_H

#include <weft/node.h>

struct weft__join {
	bool is_allowed;     /* "listen" left it open; set at init */
	char congestion[16]; /* the node's option; "": none was given */
	/* The rest is guarded by the node's lock. */
	enum { WEFT__JOIN_IDLE, WEFT__JOIN_RUNNING, WEFT__JOIN_FAILED, WEFT__JOIN_DONE } state;
	char name[WEFT_SWITCH_NAME_MAX + 1];
	int error;
	char why[256];
};

/* Gives each worker a port on the rails that were added after it was opened. Takes the node. Thread: runner. */
int weft__join_open_ports(void *node);

#endif
