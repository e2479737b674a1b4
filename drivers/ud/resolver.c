/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Resolves addresses to queue pairs, on the runner. Requests and replies go over the kernel's UDP, where no program can use
 * another's address.
 *
 * A peer's address handle is created only after its reply. By then the kernel has its MAC address, and does not wait for a
 * host that may not exist.
 */
#include "ud/ud.h"

#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/hash.h>

#define WAIT_NS UINT64_C(10000000)       /* before it is asked again; doubles each time */
#define WAIT_MOST_NS UINT64_C(160000000) /* then the lookup fails */
#define TICK_NS UINT64_C(5000000)

static void send_to(struct ud_net *net, const struct weft_net_address *to, struct ud_message *message)
{
	unsigned char bytes[UD_INFINIBAND_BYTES];
	struct weft_net_tx tx = {.piece_count = 1, .pieces = {{bytes, sizeof bytes, NULL}}};

	/* What cannot be sent now is asked for again. */
	if (net->recovery.state != UD_DEVICE_OPEN || net->udp->route_open(net->resolver_port, to, &tx.route) < 0)
		return;
	message->lid = net->lid;
	memcpy(message->gid, net->gid.raw, sizeof message->gid);
	tx.pieces[0].len_bytes = weft__ud_write(message, bytes);
	(void)net->resolver_port->tx(net->resolver_port, &tx, 1);
	net->udp->route_close(&tx.route);
}

/* ---- the server side ---- */

static void send_reply(struct ud_net *net, const struct ud_message *request, const struct weft_net_address *to)
{
	struct ud_message message = {.kind = UD_ANSWER,
				     .payload_max = net->payload_max,
				     .name = request->name,
				     .key = net->key,
				     .flags = net->takes_all ? UD_TAKES_ALL : 0};

	if (net->lid && !weft__ud_source_add(net, to, request->lid, &message.source_id))
		return;
	for (uint16_t i = 0; i < WEFT_NET_PORTS_MAX; i++)
		if (net->ports[i] && net->ports[i]->open) {
			message.numbers[i] = atomic_load_explicit(&net->ports[i]->qp_number, memory_order_relaxed);
			message.count = i + 1;
		}
	send_to(net, to, &message);
}

/* ---- the client side ---- */

/*
 * A request's identifier. It cannot be guessed, and is the same each time, so that a busy peer's late reply still counts.
 */
static uint64_t name_of(const struct ud_net *net, const struct weft_net_address *to)
{
	return weft_siphash(net->secret, to, sizeof *to);
}

/* Records a peer's key, and returns where. It is not trusted: it only makes workers send a request. */
static _Atomic uint64_t *note_key(struct ud_net *net, const struct weft_net_address *at, uint32_t key)
{
	uint64_t name = name_of(net, at);
	_Atomic uint64_t *slot = &net->keys[name % UD_KEYS];

	atomic_store_explicit(slot, name >> 32 << 32 | key, memory_order_relaxed);
	return slot;
}

static void free_slot(struct ud_net *net, struct ud_lookup *lookup)
{
	*lookup->slot = NULL;
	lookup->slot = NULL;
	net->lookup_count--;
}

static void nothing(struct weft_worker *worker, const struct weft_message *message)
{
	(void)worker;
	(void)message; /* the message only wakes the worker */
}

static void wake(struct weft_worker *worker)
{
	struct weft_message message = {.run = nothing};

	(void)weft_worker_post(worker, &message); /* if its mailbox is full, it is awake */
}

static void finish(struct ud_net *net, struct ud_lookup *lookup)
{
	struct weft_worker *worker = lookup->port->worker;

	free_slot(net, lookup);
	if (lookup->found &&
	    (lookup->found->handle->state != UD_HANDLE_READY || net->recovery.state != UD_DEVICE_OPEN)) {
		weft__ud_peer_free(lookup->found);
		lookup->found = NULL;
	}
	/* release: pairs with the acquire of weft__ud_reap, who frees it. */
	atomic_store_explicit(&lookup->is_done, true, memory_order_release);
	wake(worker);
}

static void send_request(struct ud_net *net, struct ud_lookup *lookup, uint64_t now_ns)
{
	struct ud_message request = {.kind = UD_REQUEST,
				     .name = name_of(net, &lookup->to),
				     .key = net->key,
				     .flags = net->takes_all ? UD_TAKES_ALL : 0};

	if (!lookup->found)
		send_to(net, &lookup->to, &request);
	lookup->next_ns = now_ns + lookup->wait_ns;
	lookup->wait_ns *= 2;
}

/* False: all slots are taken. */
static bool take_slot(struct ud_net *net, struct ud_lookup *lookup)
{
	if (net->lookup_count == UD_LOOKUPS)
		return false;
	while (net->lookups[net->next_slot % UD_LOOKUPS])
		net->next_slot++;
	lookup->slot = &net->lookups[net->next_slot++ % UD_LOOKUPS];
	*lookup->slot = lookup;
	net->lookup_count++;
	return true;
}

static void begin(struct ud_net *net, struct ud_lookup *lookup)
{
	uint64_t now_ns = weft_clock_now(weft_worker_clock(net->runner));

	if (!take_slot(net, lookup)) {
		weft_list_push_back(&net->later, &lookup->later);
	} else {
		lookup->wait_ns = WAIT_NS;
		send_request(net, lookup, now_ns);
	}
	if (!weft_timer_is_set(&net->timer))
		weft_timer_set(net->runner, &net->timer, now_ns + TICK_NS);
}

static void run_lookup(struct weft_work_item *item, unsigned int events)
{
	struct ud_lookup *lookup = WEFT_CONTAINER_OF(item, struct ud_lookup, item);

	(void)events;
	begin(lookup->port->net, lookup);
}

static void tick(struct weft_timer *timer, void *user)
{
	struct ud_net *net = user;
	uint64_t now_ns = weft_clock_now(weft_worker_clock(net->runner));
	unsigned int left = net->lookup_count;
	struct weft_list *first;

	(void)timer;
	for (unsigned int i = 0; i < UD_LOOKUPS && left; i++) {
		struct ud_lookup *lookup = net->lookups[i];

		if (!lookup)
			continue;
		left--;
		if (now_ns < lookup->next_ns)
			continue;
		if (lookup->wait_ns > WAIT_MOST_NS)
			finish(net, lookup);
		else
			send_request(net, lookup, now_ns);
	}
	while (net->lookup_count < UD_LOOKUPS && (first = weft_list_pop_front(&net->later)))
		begin(net, WEFT_CONTAINER_OF(first, struct ud_lookup, later));
	if (net->lookup_count)
		weft_timer_set(net->runner, &net->timer, now_ns + TICK_NS);
}

/* NULL without memory or an address handle. */
static struct ud_peer *peer_new(struct ud_net *net, const struct ud_message *message, const struct ud_lookup *lookup)
{
	struct ud_peer *peer = calloc(1, sizeof *peer + message->count * sizeof *peer->numbers);

	if (!peer || !(peer->handle = weft__ud_handle_get(net, message, &lookup->to, lookup->is_refresh))) {
		free(peer);
		return NULL;
	}
	peer->source_id = message->source_id;
	peer->takes_all = message->flags & UD_TAKES_ALL;
	peer->announced_key = note_key(net, &lookup->to, message->key);
	peer->known = atomic_load_explicit(peer->announced_key, memory_order_relaxed);
	peer->key = message->key;
	peer->payload_max = message->payload_max < net->payload_max ? message->payload_max : net->payload_max;
	peer->count = message->count;
	memcpy(peer->numbers, message->numbers, message->count * sizeof *peer->numbers);
	return peer;
}

void weft__ud_peer_free(struct ud_peer *peer)
{
	weft__ud_handle_put(peer->handle);
	free(peer);
}

void weft__ud_resolver_resume(struct ud_net *net)
{
	for (unsigned int i = 0; i < UD_LOOKUPS && net->lookup_count; i++) {
		struct ud_lookup *lookup = net->lookups[i];

		if (lookup && lookup->found &&
		    (lookup->found->handle->state != UD_HANDLE_RESOLVING || net->recovery.state != UD_DEVICE_OPEN))
			finish(net, lookup);
	}
}

/* Unsolicited replies are ignored. */
static void on_reply(struct ud_net *net, const struct ud_message *message, const struct weft_net_address *from)
{
	if (message->name != name_of(net, from))
		return;
	for (unsigned int i = 0; i < UD_LOOKUPS && net->lookup_count; i++) {
		struct ud_lookup *lookup = net->lookups[i];

		if (!lookup || lookup->found || memcmp(&lookup->to, from, sizeof *from) != 0)
			continue;
		lookup->found = peer_new(net, message, lookup);
		if (!lookup->found || lookup->found->handle->state != UD_HANDLE_RESOLVING)
			finish(net, lookup);
	}
}

/* ---- the resolver ---- */

static unsigned int poll_resolver(void *user)
{
	struct ud_net *net = user;
	struct weft_net_rx packets[UD_BURST];
	unsigned int count = net->resolver_port->rx(net->resolver_port, packets, UD_BURST);
	struct ud_message message;

	for (unsigned int i = 0; i < count; i++) {
		if (!weft__ud_read(packets[i].data, packets[i].len_bytes, &message) || !message.lid != !net->lid)
			continue;
		if (message.kind == UD_REQUEST && message.key)
			note_key(net, &packets[i].from, message.key);
		if (message.kind == UD_REQUEST)
			send_reply(net, &message, &packets[i].from);
		else
			on_reply(net, &message, &packets[i].from);
	}
	return count;
}

static void arm(void *user)
{
	struct ud_net *net = user;

	net->udp->arm(net->resolver_port, true);
}

static void disarm(void *user)
{
	struct ud_net *net = user;

	net->udp->arm(net->resolver_port, false);
}

int weft__ud_resolver_open(struct ud_net *net)
{
	char text[WEFT_NET_TEXT_MAX];
	struct weft_net_opts opts;
	int rc;

	weft__ip_address_write(&net->address, text);
	weft_net_opts_init(&opts, sizeof opts);
	opts.address = text;
	opts.runner = net->runner;
	net->udp = weft_net_driver_find("udp");
	rc = net->udp ? weft_net_open(net->udp, &opts, &net->resolver) : -WEFT_ENODEV;
	if (rc == 0)
		net->udp->address(net->resolver, &net->address);
	return rc;
}

int weft__ud_resolver_serve(struct ud_net *net)
{
	struct weft_net_port_opts opts;
	int rc;

	if (net->served)
		return 0;
	weft_net_port_opts_init(&opts, sizeof opts);
	opts.worker = net->runner;
	rc = weft_net_port_open(net->udp, net->resolver, &opts, &net->resolver_port);
	if (rc < 0)
		return rc;
	rc = weft__ud_recovery_start(net);
	if (rc < 0) {
		net->udp->port_close(&net->resolver_port);
		return rc;
	}
	weft_timer_init(&net->timer, tick, net);
	net->poller = (struct weft_poller){.poll = poll_resolver, .arm = arm, .disarm = disarm, .user = net};
	weft_worker_add_poller(net->runner, &net->poller);
	net->served = true;
	return 0;
}

void weft__ud_resolver_close(struct ud_net *net)
{
	if (net->served) {
		weft__ud_recovery_stop(net);
		weft_timer_cancel(net->runner, &net->timer);
		weft_worker_remove_poller(net->runner, &net->poller);
		net->udp->port_close(&net->resolver_port);
	}
	if (net->resolver)
		net->udp->close(&net->resolver);
}

void weft__ud_resolver_submit(struct ud_net *net, struct ud_lookup *lookup)
{
	lookup->item = (struct weft_work_item){.run = run_lookup};
	weft_work_post(net->runner, &lookup->item, 0);
}

void weft__ud_resolver_cancel(struct ud_net *net, struct ud_lookup *lookup)
{
	weft_work_cancel(net->runner, &lookup->item);
	weft_list_remove(&lookup->later);
	if (lookup->slot)
		free_slot(net, lookup);
	if (lookup->found)
		weft__ud_peer_free(lookup->found);
}
