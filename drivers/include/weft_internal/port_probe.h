/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Asks a host's kernel whether a UDP port is closed, which it reports by ICMP. The probes have sockets of their own, because
 * a pending ICMP error would fail a call on the data path. Not installed. Thread: one at a time.
 */
#ifndef WEFT_INTERNAL_PORT_PROBE_H
#define WEFT_INTERNAL_PORT_PROBE_H

#include <weft/net.h>

/* Zero-initialised. A socket for each IP version is opened on first use. */
struct weft__port_prober {
	int fds[2];
	bool is_open[2];
};

/* The caller's data in a probe, which the ICMP error quotes. */
struct weft__port_probe {
	uint64_t id, sent_ns;
};

/* Sends a probe to an address of a net with WEFT_NET_UDP_SOCKET, where a live node drops it. A failure is like a loss. */
void weft__port_probe_send(struct weft__port_prober *prober, const struct weft_net_address *to,
			   const struct weft__port_probe *probe);
/* Takes the next probe that found its port closed; false: there is none. Never blocks. Its contents are not authenticated. */
bool weft__port_probe_next_refused(struct weft__port_prober *prober, struct weft__port_probe *out);
void weft__port_prober_close(struct weft__port_prober *prober);

#endif
