/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An endpoint's peers: finding them by address or by what they send, connecting, and their end. A peer need not be in the
 * address vector to be answered, because its link carries both directions.
 */
#include "job/network.h"
#include "provider.h"

#define RETRY_NS UINT64_C(100000000)

/* Where the peer is linked, or would be. */
static struct wfi_peer **slot_of(struct wfi_ep *ep, uint64_t id)
{
	struct wfi_peer **slot = &ep->by_id[(id >> 1) % WFI_BUCKETS];

	while (*slot && (*slot)->id != id)
		slot = &(*slot)->next;
	return slot;
}

static struct wfi_peer *peer_with_id(struct wfi_ep *ep, uint64_t id)
{
	struct wfi_peer **slot = slot_of(ep, id), *peer;

	if (*slot)
		return *slot;
	peer = id ? calloc(1, sizeof *peer) : NULL;
	if (!peer)
		return NULL;
	ep->domain->has_had_peers = true;
	atomic_store_explicit(&ep->domain->is_unused, false, memory_order_relaxed);
	peer->id = id;
	peer->ep = ep;
	peer->addr = FI_ADDR_NOTAVAIL;
	for (unsigned int i = 0; i < WFI_QUEUE_COUNT; i++)
		weft_list_init(&peer->queues[i]);
	weft_list_init(&peer->waiting);
	weft_list_init(&peer->in_backlog);
	weft_list_init(&peer->unexpected[0]);
	weft_list_init(&peer->unexpected[1]);
	weft_list_init(&peer->in_paused);
	*slot = peer;
	return peer;
}

/* Frees a peer that has left the address vector and has no link. A live peer keeps its link, since it may still send. */
static void free_if_unused(struct wfi_peer *peer)
{
	struct wfi_ep *ep = peer->ep;
	char name[WEFT_NAME_MAX];

	if (!peer->removed || ep->closing || peer->sender || peer->sends_to_us || wfi_ops_refer_to(peer))
		return;
	for (size_t i = 0; i < ep->by_addr_count; i++)
		if (ep->by_addr[i] == peer) /* its address was inserted twice */
			return;
	for (size_t i = 0; i < WFI_BUCKETS; i++)
		if (ep->by_incarnation[i] == peer)
			ep->by_incarnation[i] = NULL;
	wfi_name_of_id(peer->id, name);
	if (peer->remote)
		weft_node_set_peer(ep->node, name, NULL);
	ep->freed_peers[peer->remote] += peer->was_reached;
	weft_list_remove(&peer->in_paused);
	*slot_of(ep, peer->id) = peer->next;
	free(peer);
}

void wfi_peers_free(struct wfi_ep *ep)
{
	for (size_t i = 0; i < WFI_BUCKETS; i++)
		for (struct wfi_peer *peer = ep->by_id[i], *next; peer; peer = next) {
			next = peer->next;
			free(peer);
		}
	free(ep->by_addr);
}

/* ---- by address ---- */

/* Only peers on other hosts get addresses: with a second path, a link would keep its messages for a failover. */
static void locate(struct wfi_peer *peer, const struct wfi_address *address)
{
	struct wfi_ep *ep = peer->ep;
	char name[WEFT_NAME_MAX], networks[WFI_ADDRESS_TEXT];
	int rc;

	peer->removed = false;
	peer->remote = peer->id != ep->address.id && (address->host != ep->address.host || !ep->use_shm);
	if (!peer->remote)
		return;
	wfi_name_of_id(peer->id, name);
	wfi_address_networks(address, networks);
	if (*networks && ep->chooses_network && wmpi_is_first_on_host())
		weft__job_explain_fallback(ep->node, networks);
	if (*networks)
		rc = weft_node_set_peer(ep->node, name,
					ep->chooses_network ? weft__job_common_addresses(ep->node, networks)
							    : networks);
	else
		rc = weft_set_error(WEFT_EUNREACHABLE, "it is on another host and listens on no network: give all "
						       "processes the variables that `weft mpi-env` prints");
	if (rc < 0) {
		WFI_WARN("cannot reach %s: %s", name, weft_last_error());
		peer->error = wfi_error_of(rc);
	}
}

static __attribute__((noinline)) struct wfi_peer *resolve(struct wfi_ep *ep, fi_addr_t addr)
{
	const struct wfi_av *av = ep->av;

	if (addr >= av->count)
		return NULL;
	if (addr >= ep->by_addr_count) {
		struct wfi_peer **table = reallocarray(ep->by_addr, av->capacity, sizeof(struct wfi_peer *));

		if (!table)
			return NULL;
		while (ep->by_addr_count < av->capacity)
			table[ep->by_addr_count++] = NULL;
		ep->by_addr = table;
	}
	ep->by_addr[addr] = peer_with_id(ep, av->table[addr].id);
	if (ep->by_addr[addr])
		locate(ep->by_addr[addr], &av->table[addr]);
	return ep->by_addr[addr];
}

struct wfi_peer *wfi_peer_at(struct wfi_ep *ep, fi_addr_t addr)
{
	return WEFT_LIKELY(addr < ep->by_addr_count && ep->by_addr[addr]) ? ep->by_addr[addr] : resolve(ep, addr);
}

static WFI_RARE void find_address(struct wfi_peer *peer)
{
	const struct wfi_av *av = peer->ep->av;

	peer->av_version = av->version;
	if (peer->addr < av->count && av->table[peer->addr].id == peer->id)
		return;
	peer->addr = FI_ADDR_NOTAVAIL;
	for (size_t i = 0; i < av->count && peer->addr == FI_ADDR_NOTAVAIL; i++)
		if (av->table[i].id == peer->id)
			peer->addr = i;
}

bool wfi_peer_source_is_stale(const struct wfi_ep *ep, const struct wfi_peer *peer)
{
	return ep->caps & FI_SOURCE && peer->av_version != ep->av->version;
}

fi_addr_t wfi_peer_source(struct wfi_peer *peer)
{
	if (wfi_peer_source_is_stale(peer->ep, peer))
		find_address(peer);
	return peer->addr;
}

void wfi_peer_forget(struct wfi_ep *ep, fi_addr_t addr)
{
	struct wfi_peer *peer = *slot_of(ep, ep->av->table[addr].id);

	if (addr < ep->by_addr_count)
		ep->by_addr[addr] = NULL;
	if (!peer)
		return;
	peer->error = 0;
	peer->died = false;
	peer->removed = true;
	free_if_unused(peer);
}

/* ---- connecting and failing ---- */

static void set_in_handshake(struct wfi_peer *peer, bool in_handshake)
{
	wmpi_set_in_handshake(&peer->ep->handshakes, &peer->in_handshake, in_handshake,
			      weft_worker_now(peer->ep->worker));
}

static void warn_of_failure(const struct wfi_peer *peer, int cause)
{
	char name[WEFT_NAME_MAX], theirs[WFI_ADDRESS_TEXT] = "", ours[WFI_ADDRESS_TEXT];
	const struct wfi_av *av = peer->ep->av;
	bool was_reached = peer->connected || peer->incarnation;

	wfi_name_of_id(peer->id, name);
	wfi_address_networks(&peer->ep->address, ours);
	for (size_t i = 0; peer->remote && i < av->count; i++)
		if (av->table[i].id == peer->id)
			wfi_address_networks(&av->table[i], theirs);
	wmpi_warn_of_failure(name, theirs, ours, was_reached, peer->remote, cause);
	if (peer->ep->is_ompi_btl && was_reached && !peer->remote) /* btl/ofi aborts on the error that follows */
		wmpi_wait_for_launcher();
}

static void report_deferred_loss(struct weft_timer *timer, void *user)
{
	struct wfi_ep *ep = user;
	struct wfi_peer *peer = *slot_of(ep, ep->deferred_loss.peer_id);

	(void)timer;
	ep->deferred_loss.peer_id = 0;
	if (!peer || !peer->error)
		return;
	warn_of_failure(peer, ep->deferred_loss.cause);
	peer->died = true;
	wfi_receives_fail(peer);
}

/*
 * A rank that has finished looks dead if its last packets are dropped, which must not fail a completed job. So a loss during
 * MPI_Finalize counts only if that call does not return.
 */
static bool defer_loss(const struct wfi_peer *peer, int cause)
{
	struct wfi_ep *ep = peer->ep;

	if (cause == -WEFT_ECLOSED || !peer->remote || peer->queued || peer->outstanding || ep->closing ||
	    !wfi_ompi_is_finalizing(ep))
		return false;
	if (!ep->deferred_loss.peer_id) {
		ep->deferred_loss.peer_id = peer->id;
		ep->deferred_loss.cause = cause;
		weft_timer_init(&ep->deferred_loss.timer, report_deferred_loss, ep);
		weft_timer_set(ep->worker, &ep->deferred_loss.timer,
			       weft_worker_now(ep->worker) + WMPI_FINALIZE_GRACE_NS);
	}
	return true;
}

void wfi_peer_fail(struct wfi_peer *peer, int cause)
{
	struct wfi_ep *ep = peer->ep;

	if (ep->node_closing)
		return;
	if (defer_loss(peer, cause))
		cause = -WEFT_ECLOSED;
	/* Many programs exit without closing their endpoint, which on one host is no news unless it ends an operation. */
	if (cause != -WEFT_ECLOSED && !peer->error && !(ep->closing && ep->is_mpi) &&
	    (peer->remote || (peer->sender && !peer->connected) || peer->queued || peer->outstanding ||
	     ep->is_ompi_btl))
		warn_of_failure(peer, cause);
	peer->error = peer->error ?: wfi_error_of(cause);
	peer->died |= cause != -WEFT_ECLOSED;
	peer->retry_ns = weft_worker_now(ep->worker) + RETRY_NS;
	peer->connected = false;
	set_in_handshake(peer, false);
	peer->pid = 0;
	peer->queued = 0;
	peer->write_error = 0;
	peer->paused_us = false;
	weft_list_remove(&peer->in_paused);
	weft_sender_close(&peer->sender);
	weft_list_remove(&peer->in_backlog);
	while (!weft_list_empty(&peer->waiting))
		wfi_op_finish(ep, wfi_op_of(peer->waiting.next), peer->error);
	for (unsigned int i = 0; i < WFI_QUEUE_COUNT; i++)
		while (!weft_list_empty(&peer->queues[i]))
			wfi_op_finish(ep, wfi_op_of(peer->queues[i].next), peer->error);
	if (!ep->closing)
		wfi_receives_fail(peer);
}

static void on_sender_event(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	struct wfi_peer *peer = user;

	(void)sender;
	if (event == WEFT_SENDER_READY) {
		peer->connected = peer->was_reached = true;
		peer->error = 0;
		peer->died = false;
		set_in_handshake(peer, false);
	}
	if (event != WEFT_SENDER_LOST && event != WEFT_SENDER_FAILED)
		return;
	wfi_peer_fail(peer, cause ?: -WEFT_ECLOSED);
	free_if_unused(peer);
}

/* A new server may take the address of a failed peer. Transmits keep failing until it has answered. Ranks do not come back. */
static bool should_retry(const struct wfi_peer *peer)
{
	return !peer->ep->is_mpi && !peer->ep->closing && weft_worker_renew_now(peer->ep->worker) >= peer->retry_ns;
}

WFI_RARE int wfi_peer_connect(struct wfi_peer *peer)
{
	bool needs_handshake = !peer->remote && !peer->sends_to_us;
	struct weft_sender_opts opts;
	char name[WEFT_NAME_MAX];
	int rc;

	if (peer->sender || (peer->error && !should_retry(peer)))
		return -peer->error;
	if (needs_handshake && !wmpi_may_start_handshake(&peer->ep->handshakes, weft_worker_now(peer->ep->worker)))
		return -peer->error; /* each poll of the backlog tries again */
	weft_sender_opts_init(&opts, sizeof opts);
	opts.on_event = on_sender_event;
	opts.user = peer;
	wfi_name_of_id(peer->id, name);
	rc = weft_sender_open(peer->ep->worker, peer->ep->channel, name, &opts, &peer->sender);
	set_in_handshake(peer, needs_handshake && rc == 0 && !peer->connected);
	if (rc == 0 || rc == -WEFT_EAGAIN)
		return -peer->error ?: rc;
	wfi_peer_fail(peer, rc);
	return -peer->error;
}

/* ---- by what they send ---- */

void wfi_on_peer(enum weft_peer_event event, const struct weft_peer *who, void *user)
{
	struct wfi_ep *ep = user;
	struct wfi_peer *peer = peer_with_id(ep, wfi_id_of_name(who->name));

	if (!peer)
		return;
	if (event != WEFT_PEER_CAME) {
		if (peer->incarnation != who->incarnation)
			return;
		peer->sends_to_us = false;
		wfi_peer_fail(peer, who->cause ?: -WEFT_ECLOSED);
		free_if_unused(peer);
		return;
	}
	peer->sends_to_us = peer->was_reached = true;
	peer->takes_bare = false;
	peer->incarnation = who->incarnation;
	peer->error = 0;
	peer->died = false;
	peer->remote = who->uid == UINT32_MAX;
	peer->pid = ep->use_single_copy && !peer->remote ? (pid_t)who->pid : 0;
	/* Only peers on other hosts send chunks that are placed, and a hook is asked about every message. */
	if (peer->remote && !ep->has_place_hook) {
		ep->has_place_hook = true;
		weft_channel_place(ep->channel, wfi_on_place, ep);
	}
}

static bool dispatch(struct wfi_peer *peer, const struct wfi_message *message)
{
	switch (message->header.type) {
	case WFI_DATA:
		return wfi_on_data(peer, message);
	case WFI_CTS:
		return wfi_on_cts(peer, message);
	case WFI_ACK:
		return wfi_on_ack(peer, message);
	case WFI_LOCATION:
		return wfi_on_location(peer, message);
	case WFI_PAUSE:
	case WFI_RESUME:
		peer->paused_us = message->header.type == WFI_PAUSE;
		return true;
	case WFI_WRITE:
		wfi_on_write(peer, message);
		return true;
	case WFI_READ:
		wfi_on_read(peer, message);
		return true;
	case WFI_ATOMIC:
		wfi_on_atomic(peer, message);
		return true;
	default:
		wfi_on_send(peer, message);
		return true;
	}
}

static struct wfi_peer *sender_of(struct wfi_ep *ep, const struct weft_rx *rx)
{
	struct wfi_peer **cached = &ep->by_incarnation[rx->peer_incarnation % WFI_BUCKETS];

	if (WEFT_UNLIKELY(!*cached || (*cached)->incarnation != rx->peer_incarnation))
		*cached = peer_with_id(ep, wfi_id_of_name(rx->peer));
	return ep->closing ? NULL : *cached;
}

static WFI_RARE void on_any_message(struct weft_rx *rx, struct wfi_ep *ep)
{
	struct wfi_peer *peer = sender_of(ep, rx);
	struct wfi_message message;

	if (peer && (!wfi_decode(rx, &message) || !dispatch(peer, &message)))
		wfi_peer_fail(peer, -WEFT_EPROTO);
}

/* Takes every message at once, so that one which nobody expects never holds up those behind it. */
WFI_HOT void wfi_on_message(struct weft_rx *rx, void *user)
{
	struct wfi_ep *ep = user;
	struct wfi_peer *peer = ep->by_incarnation[rx->peer_incarnation % WFI_BUCKETS];
	struct wfi_message message;

	if (wfi_is_long(rx) || !peer || peer->incarnation != rx->peer_incarnation || ep->closing ||
	    !wfi_decode(rx, &message) || message.header.type != WFI_SEND ||
	    !wfi_on_short_send(ep, peer, &message.header, message.payload))
		on_any_message(rx, ep);
}

int wfi_on_place(const struct weft_rx *rx, size_t len_bytes, struct weft_placement *out, void *user)
{
	struct wfi_message message;
	struct wfi_peer *peer;

	if (WEFT_LIKELY(len_bytes <= WFI_CHUNK) || !rx->has_header || !(peer = sender_of(user, rx)) ||
	    !wfi_decode(rx, &message) || message.header.type != WFI_DATA)
		return -WEFT_EAGAIN;
	return wfi_place_data(peer, &message.header, len_bytes, out) ? 0 : -WEFT_EAGAIN;
}
