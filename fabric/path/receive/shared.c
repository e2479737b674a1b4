/* SPDX-License-Identifier: Apache-2.0 */
#include "path/receive/shared.h"

#include "path/device.h"
#include "path/receive/deliver.h"
#include "path/table.h"

#include <weft_internal/session.h>

/* A packet is begun again if its path ends meanwhile. Only the pages in use become resident. */
#define ROOM_BYTES ((size_t)2 * WEFT__NET_BURST * (UINT16_MAX + 1))

bool weft__shared_init(struct weft__path_port *port)
{
	const struct weft__security *security = port->device->opts.security;

	if (port->device->driver->is_rx_shared && (!security || (security->is_imported && !security->allow_plaintext)))
		port->shared.copies = weft__table_new(1, ROOM_BYTES);
	return port->shared.copies;
}

void weft__shared_fini(struct weft__path_port *port)
{
	weft__table_free(port->shared.copies, 1, ROOM_BYTES);
}

__attribute__((noinline)) void weft__shared_copy(struct weft__path_port *port, struct weft_net_rx *packet)
{
	unsigned char *to = port->shared.next;

	WEFT_ASSERT(packet->len_bytes <= (size_t)(port->shared.copies + ROOM_BYTES - to));
	packet->data = memcpy(to, packet->data, packet->len_bytes);
	port->shared.next += weft__frame_padded(packet->len_bytes);
	port->stats.copies++;
	port->stats.copied_bytes += packet->len_bytes;
}

bool weft__prepare_packet(struct weft__path_port *port, struct weft_net_rx *packet)
{
	if (port->secure.buffers)
		return weft__decrypt_packet(port, packet);
	if (port->shared.next)
		weft__shared_copy(port, packet);
	return true;
}

__attribute__((noinline)) void weft__prepare_burst(struct weft__path_port *port)
{
	bool is_shared = port->shared.copies && port->net->driver->is_rx_shared(port->net);

	port->shared.next = is_shared ? port->shared.copies : NULL;
	if (port->secure.buffers)
		weft__decrypt_begin(port);
	port->rx.prepares_packets = port->rx.packet_count > 1;
	if (port->rx.packet_count == 1) /* for the fast path */
		port->rx.packet_count = weft__prepare_packet(port, port->rx.packets);
}
