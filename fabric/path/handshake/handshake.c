/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the connector and the listener share.
 */
#include "path/handshake/handshake.h"

#include "path/device.h"

#include <stdlib.h>

void weft__handshake_send(struct weft__path_device *device, struct weft_net_route *route, uint16_t steer,
			  const struct weft__handshake *handshake)
{
	unsigned char packet[WEFT__HANDSHAKE_MAX_BYTES];
	struct weft_net_tx tx = {.route = route, .piece_count = 1};

	/* If the net is full, the connector's retransmission recovers. */
	tx.pieces[0] = (struct weft_net_piece){.data = packet,
					       .len_bytes = weft__handshake_write(handshake, steer, packet)};
	(void)device->listener->tx(device->listener, &tx, 1);
}

void weft__log_version_mismatch(struct weft__path_device *device, const struct weft__handshake *handshake,
				const struct weft_net_address *from)
{
	char text[WEFT_NET_TEXT_MAX];

	if (device->version_logged) /* such a peer keeps retrying */
		return;
	device->version_logged = true;
	device->driver->address_write(from, text);
	weft_log(WEFT_LOG_WARN, "path",
		 "%s speaks version %u of packets, this is version %u action run compatible versions of weft", text,
		 handshake->version, WEFT__WIRE_VERSION);
}

struct weft__path *weft__path_new(struct weft__path_device *device, struct weft__path_port *port,
				  const struct weft_net_address *to)
{
	struct weft__path *path = calloc(1, sizeof *path);

	if (!path)
		return NULL;
	path->base.port = &port->base;
	path->to = *to;
	path->source = weft__source_of(port, to);
	path->base.peer.pid = -1;
	path->base.peer.uid = UINT32_MAX;
	path->admission.allowance_bytes = path->credit.allowance_bytes = path->budget.proven_bytes =
		WEFT__UNSCHEDULED_BYTES;
	path->admission.limit =
		WEFT__INITIAL_MESSAGES; /* the first CREDIT frame is lost if it overtakes the handshake */
	weft__ranges_init(&path->ack.received);
	for (unsigned int queue = 0; queue < WEFT__QUEUES; queue++) {
		weft_list_init(&path->scheduler.waiting[queue]);
		weft_list_init(&path->scheduler.retransmit[queue]);
	}
	for (unsigned int class_ = 0; class_ < WEFT_CLASS_COUNT; class_++) {
		weft_list_init(&path->outgoing.ready[class_]);
		weft_list_init(&path->outgoing.unannounced[class_]);
	}
	weft_list_init(&path->in_port);
	weft_list_init(&path->in_dirty);
	weft_list_init(&path->outgoing.all);
	weft_list_init(&path->outgoing.streams);
	weft_list_init(&path->credit.in_holders);
	weft_list_init(&path->units.small);
	weft_list_init(&path->scheduler.small_sent);
	weft_list_init(&path->incoming.all);
	weft_list_init(&path->reorder.held);
	path->handshake.hello = malloc(sizeof *path->handshake.hello);
	if (!path->handshake.hello || weft__device_slot_take(device, path) < 0) {
		free(path->handshake.hello);
		free(path);
		return NULL;
	}
	return path;
}

void weft__path_discard(struct weft__path *path)
{
	weft__keepalive_unregister(path);
	weft__device_slot_free(path);
	weft__keys_release(path);
	free(path->handshake.hello);
	free(path);
}

void weft__path_set_peer(struct weft__path *path, const struct weft__handshake *handshake)
{
	path->peer_id = handshake->from_path;
	path->peer_steer = handshake->steer;
	path->peer_features = handshake->features & (WEFT__FEATURES | WEFT__FEATURE_RSS | WEFT__FEATURE_STRIPES);
	path->base.peer.incarnation = handshake->incarnation;
	*path->handshake.hello = handshake->hello;
	weft__keepalive_register(path);
}
