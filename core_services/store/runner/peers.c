/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The other members as the runner reaches them.
 */
#include "runner/peers.h"

#include "mirror/mirror.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/links.h>
#include <weft/log.h>
#include <weft/request.h>

#define UNWANTED_NS UINT64_C(15000000000)
#define MIRROR_UNWANTED_NS UINT64_C(3000000000)
#define UNUSED_LINK_NS UINT64_C(8000000000) /* or a seed would keep a link to every host that it has admitted */
#define TRIED_NS UINT64_C(3000000000)
#define BY_NAME_NS UINT64_C(1000000000) /* then the address is tried too */
#define SLACK_RTTS 16
#define SLACK_MAX_NS UINT64_C(5000000000)
#define WAITING_MAX_BYTES (8u << 20)
#define PARCEL_COST_BYTES 4096 /* so that one who stands still is not kept hours of heartbeats */
#define PULSE_MAX_BYTES 256
#define TALK_MAX_BYTES (128u << 10)

struct parcel {
	struct weft_list link;
	size_t len_bytes;
	char data[];
};

bool weft__runner_name_valid(const char *name, size_t max_bytes)
{
	size_t len = strspn(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-");

	return len && len <= max_bytes && !name[len] && name[0] != '.';
}

/* Sends what waits as far as there is room; drops it if the outlet is not ready. */
static void flush(struct outlet *outlet)
{
	WEFT_LIST_FOR_EACH(at, &outlet->waiting) {
		struct parcel *parcel = WEFT_CONTAINER_OF(at, struct parcel, link);

		if (outlet->ready && weft_send(outlet->sender, parcel->data, parcel->len_bytes) == -WEFT_EAGAIN)
			return;
		outlet->waiting_bytes -= parcel->len_bytes + PARCEL_COST_BYTES;
		weft_list_remove(at);
		free(parcel);
	}
}

void weft__peer_send(struct peer *peer, enum peer_lane lane, const void *data, size_t len_bytes)
{
	struct outlet *outlet = &peer->outlets[lane];
	struct parcel *parcel;

	if (outlet->ready ? !outlet->waiting_bytes && weft_send(outlet->sender, data, len_bytes) != -WEFT_EAGAIN
			  : lane < PEER_MIRROR)
		return;
	parcel = outlet->waiting_bytes < WAITING_MAX_BYTES ? malloc(sizeof *parcel + len_bytes) : NULL;
	if (!parcel) {
		outlet->dropped = true;
		return;
	}
	parcel->len_bytes = len_bytes;
	memcpy(parcel->data, data, len_bytes);
	weft_list_push_back(&outlet->waiting, &parcel->link);
	outlet->waiting_bytes += len_bytes + PARCEL_COST_BYTES;
}

static void on_sender(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	struct outlet *outlet = user;
	struct peer *peer = outlet->peer;
	const struct peers_calls *calls = &peer->peers->calls;
	bool was_ready = outlet->ready, had_queue = outlet->waiting_bytes;

	(void)sender;
	(void)cause;
	outlet->ready = event == WEFT_SENDER_READY || event == WEFT_SENDER_WRITABLE;
	flush(outlet);
	if (outlet == &peer->outlets[PEER_TALK] && outlet->ready != was_ready)
		peer->request_ns = 0;
	if (outlet->ready == was_ready && (was_ready || !had_queue) && !(outlet->dropped && !outlet->waiting_bytes))
		return;
	outlet->dropped = false;
	calls->change(calls->user, peer, (enum peer_lane)(outlet - peer->outlets), outlet->ready);
}

/* Those that are closed. */
static int open_outlets(struct peer *peer)
{
	struct weft_sender_opts opts;
	int rc = 0;

	for (unsigned int lane = 0; rc == 0 && lane < PEER_LANES; lane++) {
		if (peer->outlets[lane].sender || (lane >= PEER_MIRROR && !peer->has_mirror_lanes))
			continue;
		weft_sender_opts_init(&opts, sizeof opts);
		opts.on_event = on_sender;
		opts.wait_for_peer = true;
		opts.user = &peer->outlets[lane];
		opts.addresses = peer->by_address ? peer->address : NULL;
		rc = weft_sender_open(peer->peers->worker, peer->peers->channels[lane], peer->name, &opts,
				      &peer->outlets[lane].sender);
	}
	return rc;
}

static void close_outlets(struct peer *peer)
{
	for (struct outlet *outlet = peer->outlets; outlet < peer->outlets + PEER_LANES; outlet++) {
		outlet->ready = false;
		flush(outlet);
		weft_sender_close(&outlet->sender);
	}
}

void weft__peer_shun(struct peer *peer, bool shunned)
{
	if (!peer->peers->rx || !weft_rx_shun(peer->peers->rx, shunned) || !shunned)
		return;
	close_outlets(peer);
	(void)open_outlets(peer); /* or when it is wanted next */
}

static void reopen_outlets(struct peer *peer, bool by_address)
{
	close_outlets(peer);
	peer->by_address = by_address;
	peer->progress_ns = weft_worker_now(peer->peers->worker);
	(void)open_outlets(peer); /* or when it is wanted next */
}

static bool is_connected(const struct peer *peer)
{
	for (unsigned int lane = 0; lane < PEER_LANES; lane++)
		if (peer->outlets[lane].ready)
			return true;
	return false;
}

/* The probe is a second handshake. Between mirrors, silence more likely means that the peer has too many already. */
static uint64_t probe_delay_ns(const struct peer *peer)
{
	bool is_patient = peer->has_mirror_lanes && !peer->id;

	return (peer->by_address ? TRIED_NS : BY_NAME_NS) +
	       (is_patient ? SLACK_MAX_NS : weft__peers_slack_ns(peer->peers));
}

/*
 * The name comes first: it gives shared memory on one machine, and the peer's own link where its address cannot be reached.
 * But it may lead to a local program with that name, so the outlets go by address while only the address leads to a member.
 */
static void check_link(struct peer *peer)
{
	struct weft_sender_opts opts = {.size = sizeof opts, .wait_for_peer = true, .addresses = peer->address};
	struct peers *peers = peer->peers;
	uint64_t now_ns = weft_worker_now(peers->worker);

	if (is_connected(peer)) {
		weft_sender_close(&peer->address_probe);
		peer->progress_ns = now_ns;
	} else if (peer->address_probe) {
		if (weft_sender_status(peer->address_probe) == 0) {
			reopen_outlets(peer, true);
			weft_sender_close(&peer->address_probe);
		}
	} else if (peer->address[0] && now_ns > peer->progress_ns + probe_delay_ns(peer)) {
		if (peer->by_address)
			reopen_outlets(peer, false);
		peer->progress_ns = now_ns;
		(void)weft_sender_open(peers->worker, peers->channels[PEER_TALK], peer->name, &opts,
				       &peer->address_probe); /* or later */
	}
}

/* A single slow answer may be due to a stall, or to a peer that has only just started. */
void weft__peers_note_rtt(struct peers *peers, uint64_t rtt_ns)
{
	peers->rtt_ns = MIN(rtt_ns, peers->last_rtt_ns);
	peers->last_rtt_ns = rtt_ns;
}

uint64_t weft__peers_slack_ns(const struct peers *peers)
{
	return MIN(SLACK_RTTS * peers->rtt_ns, SLACK_MAX_NS);
}

void weft__peers_check_links(struct peers *peers)
{
	WEFT_LIST_FOR_EACH(at, &peers->all)
		check_link(PEER_OF(at));
}

static void drop(struct peer *peer)
{
	weft_sender_close(&peer->address_probe);
	close_outlets(peer);
	if (peer->address[0])
		(void)weft_node_set_peer(peer->peers->node, peer->name, NULL);
	weft_list_remove(&peer->link);
	peer->peers->count--;
	free(peer);
}

static struct peer *add(struct peers *peers, const char *name)
{
	struct peer *peer = calloc(1, sizeof *peer);

	if (!peer)
		return NULL;
	peer->peers = peers;
	peer->progress_ns = weft_worker_now(peers->worker);
	strcpy(peer->name, name);
	weft_list_push_back(&peers->all, &peer->link);
	peers->count++;
	for (unsigned int lane = 0; lane < PEER_LANES; lane++) {
		peer->outlets[lane].peer = peer;
		weft_list_init(&peer->outlets[lane].waiting);
	}
	if (open_outlets(peer) == 0)
		return peer;
	drop(peer);
	return NULL;
}

struct peer *weft__peers_named(const struct peers *peers, const char *name)
{
	WEFT_LIST_FOR_EACH(at, &peers->all)
		if (strcmp(PEER_OF(at)->name, name) == 0)
			return PEER_OF(at);
	return NULL;
}

struct peer *weft__peers_by_id(const struct peers *peers, uint64_t id)
{
	WEFT_LIST_FOR_EACH(at, &peers->all)
		if (id && PEER_OF(at)->id == id)
			return PEER_OF(at);
	return NULL;
}

static struct peer *want(struct peers *peers, const char *name, bool is_member)
{
	struct peer *peer = weft__peers_named(peers, name);

	if (peers->is_offline)
		return NULL;
	if (!peer && weft__runner_name_valid(name, WEFT_NAME_MAX) && strcmp(name, weft_node_name(peers->node)) != 0 &&
	    (is_member || peers->count < PEERS_STRANGERS_MAX))
		peer = add(peers, name);
	else if (peer)
		(void)open_outlets(peer);
	return peer;
}

struct peer *weft__peers_want(struct peers *peers, const char *name, bool is_member)
{
	struct peer *peer = want(peers, name, is_member);

	if (peer)
		peer->expires_ns = weft_worker_now(peers->worker) + UNWANTED_NS;
	return peer;
}

struct peer *weft__peers_want_mirror(struct peers *peers, const char *name)
{
	struct peer *peer = want(peers, name, false);

	if (peer)
		peer->mirror_expires_ns = weft_worker_now(peers->worker) + MIRROR_UNWANTED_NS;
	if (peer && !peer->has_mirror_lanes) {
		peer->has_mirror_lanes = true;
		(void)open_outlets(peer); /* or when it is wanted next */
	}
	return peer;
}

void weft__peers_prune(struct peers *peers)
{
	WEFT_LIST_FOR_EACH(at, &peers->all)
		if (peers->is_offline ||
		    weft_worker_now(peers->worker) > MAX(PEER_OF(at)->expires_ns, PEER_OF(at)->mirror_expires_ns))
			drop(PEER_OF(at));
}

void weft__peer_locate(struct peer *peer, const char *address)
{
	if (!address[0] || strcmp(peer->address, address) == 0)
		return;
	weft_sender_close(&peer->address_probe);
	peer->located_ns = weft_worker_now(peer->peers->worker);
	snprintf(peer->address, sizeof peer->address, "%s", address);
	if (weft_node_set_peer(peer->peers->node, peer->name, peer->address) < 0)
		weft_log(WEFT_LOG_WARN, "member", "%s cannot be reached at its address: %s", peer->name,
			 weft_last_error());
}

void weft__peer_hearsay(struct peer *peer, const char *address)
{
	if (!peer->address[0] ||
	    (!peer->outlets[PEER_TALK].ready && weft_worker_now(peer->peers->worker) > peer->located_ns + TRIED_NS))
		weft__peer_locate(peer, address);
}

static void deliver(struct peers *peers, const struct weft_rx *rx)
{
	enum peer_lane lane = PEER_RAFT;

	while (lane < PEER_LANES - 1 && peers->channels[lane] != rx->channel)
		lane++;
	if (!rx->len_bytes || rx->len_bytes > RAFT_MESSAGE_MAX_BYTES || peers->is_offline)
		return;
	peers->incarnation = rx->peer_incarnation;
	memcpy(peers->in, rx->data, rx->len_bytes); /* what is lent may change while it is read */
	peers->calls.receive(peers->calls.user, lane, rx->peer, peers->in, rx->len_bytes);
	peers->incarnation = 0;
}

void weft__peers_reply(struct peers *peers, const void *data, size_t len_bytes)
{
	if (peers->rx && peers->rx->is_request)
		(void)weft_reply(peers->rx, data, len_bytes); /* it asks again */
	peers->rx = NULL;
}

/* On a network, the handshake has decided. */
static bool is_from_member(struct peers *peers, const struct weft_rx *rx)
{
	uint32_t uid;

	if (!peers->members_only)
		return true;
	if (weft_rx_uid(rx, &uid) < 0)
		return false;
	if (uid == UINT32_MAX || uid == 0 || uid == peers->own_uid)
		return true;
	if (weft_worker_now(peers->worker) >= peers->next_warning_ns) {
		peers->next_warning_ns = weft_worker_now(peers->worker) + TRIED_NS;
		weft_log(WEFT_LOG_WARN, "access", "denied user %u: joining as member %s", uid, rx->peer);
	}
	return false;
}

static void on_message(struct weft_rx *rx, void *user)
{
	struct peers *peers = user;

	peers->rx = rx;
	if (is_from_member(peers, rx))
		deliver(peers, rx);
	weft__peers_reply(peers, "", 0);
}

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	struct peers *peers = user;
	struct peer *peer;

	if (status != 0)
		return;
	peer = weft__peers_named(peers, reply->peer);
	if (peer && peer->request_ns) {
		weft__peers_note_rtt(peers, weft_worker_now(peers->worker) - peer->request_ns);
		peer->request_ns = 0;
	}
	deliver(peers, reply);
}

void weft__peer_ask(struct peer *peer, const void *data, size_t len_bytes)
{
	struct outlet *outlet = &peer->outlets[PEER_TALK];
	uint64_t deadline_ns = weft_worker_now(peer->peers->worker) + TRIED_NS;

	if (!outlet->ready || outlet->waiting_bytes ||
	    weft_request(outlet->sender, data, len_bytes, deadline_ns, on_reply, peer->peers, NULL) < 0)
		weft__peer_send(peer, PEER_TALK, data, len_bytes);
	else
		peer->request_ns = weft_worker_now(peer->peers->worker);
}

bool weft__peer_owes_reply(const struct peer *peer)
{
	return peer->request_ns && weft_worker_now(peer->peers->worker) < peer->request_ns + TRIED_NS;
}

int weft__peers_open(struct peers *peers, struct weft_node *node, const struct peers_calls *calls)
{
	static const struct {
		const char *name;
		enum weft_priority priority;
		size_t max_bytes;
	} lanes[PEER_LANES] = {
		[PEER_RAFT] = {"weft.raft", WEFT_PRIORITY_URGENT, RAFT_MESSAGE_MAX_BYTES},
		[PEER_PULSE] = {"weft.raft.pulse", WEFT_PRIORITY_URGENT, PULSE_MAX_BYTES},
		[PEER_SNAPSHOT] = {"weft.raft.snapshot", WEFT_PRIORITY_BULK, RAFT_MESSAGE_MAX_BYTES},
		[PEER_TALK] = {"weft.members", WEFT_PRIORITY_HIGH, TALK_MAX_BYTES},
		[PEER_MIRROR] = {"weft.mirror", WEFT_PRIORITY_HIGH, MIRROR_CONTROL_MAX_BYTES},
		[PEER_MIRROR_DATA] = {"weft.mirror.data", WEFT_PRIORITY_NORMAL, MIRROR_DATA_MAX_BYTES},
	};

	*peers = (struct peers){.node = node, .worker = weft_node_worker(node, 0), .calls = *calls};
	weft_list_init(&peers->all);
	weft_worker_close_unused_links(peers->worker, UNUSED_LINK_NS);
	peers->in = malloc(RAFT_MESSAGE_MAX_BYTES);
	peers->out = malloc(RAFT_MESSAGE_MAX_BYTES);
	if (!peers->in || !peers->out)
		return weft_set_error(WEFT_ENOMEM, "no memory for the messages of members");
	for (unsigned int lane = 0; lane < PEER_LANES; lane++) {
		struct weft_channel_opts opts;
		int rc;

		weft_channel_opts_init(&opts, sizeof opts);
		opts.priority = lanes[lane].priority;
		opts.max_message_bytes = lanes[lane].max_bytes;
		opts.request_window = 1;
		rc = weft_channel_open(node, lanes[lane].name, &opts, &peers->channels[lane]);
		if (rc < 0)
			return rc;
		weft_channel_handle(peers->channels[lane], on_message, peers);
	}
	return 0;
}

void weft__peers_close(struct peers *peers)
{
	if (!peers->node)
		return;
	WEFT_LIST_FOR_EACH(at, &peers->all)
		drop(PEER_OF(at));
	for (unsigned int lane = 0; lane < PEER_LANES; lane++)
		weft_channel_close(&peers->channels[lane]);
	free(peers->in);
	free(peers->out);
}
