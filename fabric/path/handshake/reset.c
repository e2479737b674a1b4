/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A packet does not say which worker sent it, so its reset goes to port 0. The runner shows it to all workers, and the one that
 * has a path to a peer with that id ends it. The id is the proof: only the two ends and those who see their packets know it.
 * That is too little for an encrypted path, which first asks the peer (secure/renew.c).
 */
#include "path/handshake/reset.h"

#include "path/device.h"

#include <weft/hash.h>
#include <weft/switch.h>

#define INTERVAL_NS UINT64_C(10000000)

_Static_assert(WEFT__PACKET_HEADER <= WEFT_SWITCH_RESET_MAX, "a switch has room for a reset");

/* ---- sending ---- */

/* Of a direct path, only these reach the shared NIC, which answers for a process that has exited. */
static bool is_route_probe(const void *data, uint32_t len_bytes)
{
	const struct weft_net_rx packet = {.data = data, .len_bytes = len_bytes};
	struct weft__keepalive message;
	struct weft__path_probe probe;

	return weft__route_probe_read(&packet, &message, &probe) && !probe.is_reply && !probe.is_direct;
}

uint32_t weft__reset_write(const void *packet, uint32_t len_bytes, void *reset)
{
	struct weft__packet_header header;

	/* Always shorter than what it answers, and never the answer to a reset. */
	if (len_bytes <= WEFT__PACKET_HEADER || !weft__any_header_read(packet, len_bytes, &header) ||
	    (header.form != WEFT__FORM_PATH && header.form != WEFT__FORM_FRAGMENT &&
	     !is_route_probe(packet, len_bytes)) ||
	    (!header.epoch && !weft__stateless_open(packet, len_bytes)))
		return 0;
	header = (struct weft__packet_header){.form = WEFT__FORM_RESET, .path = header.path, .number = header.number};
	weft__packet_header_write(&header, reset);
	weft__stateless_seal(reset, WEFT__PACKET_HEADER);
	return WEFT__PACKET_HEADER;
}

void weft__stateless_send(struct weft_net_port *net, const struct weft_net_address *to,
			  const struct weft_net_address *own, const void *packet, uint32_t len_bytes)
{
	struct weft_net_tx tx = {.pieces = {{.data = packet, .len_bytes = len_bytes}}, .piece_count = 1};
	int rc;

	net->answers = true;
	rc = net->driver->route_open(net, to, &tx.route);
	net->answers = false;
	if (rc < 0)
		return; /* the sender's next packet gets another chance */
	weft_net_route_from(tx.route, own);
	(void)net->tx(net, &tx, 1);
	net->driver->route_close(&tx.route);
}

void weft__reset_send(struct weft_net_port *net, struct weft__reset_limit *limit, uint64_t now_ns,
		      const struct weft_net_rx *packet)
{
	unsigned char reset[WEFT__PACKET_HEADER];
	struct weft__packet_header header;
	uint64_t *next_ns;

	if (!weft__any_header_read(packet->data, packet->len_bytes, &header))
		return;
	next_ns = &limit->next_ns[weft_hash_u64(header.path) % WEFT__RESET_LIMITS];
	if (now_ns < *next_ns || !weft__reset_write(packet->data, packet->len_bytes, reset))
		return;
	*next_ns = now_ns + INTERVAL_NS;
	weft__stateless_send(net, &packet->from, &packet->to, reset, sizeof reset);
}

static bool is_unknown(const struct weft__path_port *port, uint64_t id)
{
	unsigned int slot = (unsigned int)(id % WEFT__PORT_SLOTS);
	const struct weft__path *path = port->slots[slot];

	if (path)
		return path->id != id || path->state == WEFT__PATH_ENDED;
	/* The peer's first packet may overtake the end of the handshake here, which has taken the slot before it told the id. */
	return !(atomic_load_explicit(&port->slots_taken[slot / 64], memory_order_relaxed) >> slot % 64 & 1);
}

__attribute__((noinline, cold)) void weft__packet_reject(struct weft__path_port *port, const struct weft_net_rx *packet)
{
	struct weft__packet_header header;

	if (weft__keepalive_on_reply(port, packet) || weft__migration_on_probe(port, packet))
		return;
	port->path_stats.bad_packets++;
	if (port->migration.is_burst_direct) /* its sender's route probes get the reset */
		return;
	if (weft__any_header_read(packet->data, packet->len_bytes, &header) && is_unknown(port, header.path))
		weft__reset_send(port->net, &port->reset.limit, weft_worker_now(port->worker), packet);
}

/* ---- receiving ---- */

static bool read_reset(const void *packet, uint32_t len_bytes, struct weft__packet_header *header)
{
	return len_bytes == WEFT__PACKET_HEADER && weft__packet_header_read(packet, len_bytes, header) == 0 &&
	       header->form == WEFT__FORM_RESET && weft__stateless_open(packet, len_bytes);
}

bool weft__is_reset(const void *packet, uint32_t len_bytes)
{
	struct weft__packet_header header;

	return read_reset(packet, len_bytes, &header);
}

bool weft__reset_received(struct weft__path_device *device, const struct weft_net_rx *packet)
{
	struct weft__resets *resets = &device->resets;
	struct weft__packet_header header;

	if (!read_reset(packet->data, packet->len_bytes, &header))
		return false;
	pthread_mutex_lock(&device->lock);
	resets->ring[resets->count++ % WEFT__RESETS_KEPT] = (struct weft__reset){header.path, header.number};
	pthread_mutex_unlock(&device->lock);
	weft__ports_notify(device, WEFT__PORT_RESETS);
	return true;
}

static uint64_t hash_of(const struct weft__path_port *port, uint64_t peer_id)
{
	return weft_hash_table_hash(&port->reset.peer_ids, &peer_id, sizeof peer_id);
}

void weft__reset_watch(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);

	weft_hash_table_insert(&port->reset.peer_ids, &path->reset.in_peer_ids, hash_of(port, path->peer_id));
}

void weft__reset_unwatch(struct weft__path *path)
{
	weft_hash_table_remove(&weft__path_port(path)->reset.peer_ids, &path->reset.in_peer_ids);
}

/* False: the port has read them all. Those that the ring has dropped come again with the path's next packet. */
static bool next_reset(struct weft__path_port *port, struct weft__reset *out)
{
	const struct weft__resets *resets = &port->device->resets;
	bool found;

	pthread_mutex_lock(&port->device->lock);
	if (resets->count - port->reset.read_count > WEFT__RESETS_KEPT)
		port->reset.read_count = resets->count - WEFT__RESETS_KEPT;
	found = port->reset.read_count < resets->count;
	if (found)
		*out = resets->ring[port->reset.read_count++ % WEFT__RESETS_KEPT];
	pthread_mutex_unlock(&port->device->lock);
	return found;
}

/* It must answer a packet that was sent, and later than any that the peer has acknowledged. */
static bool applies_to(const struct weft__reset *reset, const struct weft__path *path)
{
	const struct weft__recovery *recovery = &path->recovery;

	return reset->peer_id == path->peer_id && reset->number < recovery->next_number &&
	       (recovery->largest_acked == UINT64_MAX || reset->number > recovery->largest_acked);
}

void weft__resets_apply(struct weft__path_port *port)
{
	uint64_t now_ns = weft_worker_now(port->worker);
	struct weft__reset reset;

	for (unsigned int i = 0; i < WEFT__RESETS_KEPT && next_reset(port, &reset); i++) {
		WEFT_HASH_FOR_EACH(at, &port->reset.peer_ids, hash_of(port, reset.peer_id)) {
			struct weft__path *path = WEFT_CONTAINER_OF(at, struct weft__path, reset.in_peer_ids);

			if (path->reset.received_ns || !applies_to(&reset, path))
				continue;
			if (path->keys) {
				path->keepalive.refused_ns = now_ns;
				weft__keys_on_reset(path);
				continue;
			}
			path->reset.received_ns = now_ns;
			weft__path_schedule(path);
		}
	}
}
