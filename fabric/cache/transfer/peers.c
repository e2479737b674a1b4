/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Direct links to other members, opened by the first message and closed when unused. The overlay stands in for one that fails.
 */
#include "transfer/fetch.h"
#include "transfer/stream.h"

#include <stdio.h>
#include <stdlib.h>

#define UNUSED_NS (15000 * TRANSFER_MS)

struct transfer_peer {
	struct weft_list link;
	struct weft_cache_cluster *cluster;
	uint64_t member, used_ns;
	struct weft_sender *sender;                                   /* of the control channel */
	struct transfer_stream *streams[WEFT_CACHE_DATA_WORKERS_MAX]; /* by stripe */
	unsigned int worker_count, stripe;                            /* of the peer; the last that was used */
	int error;       /* kept until the next step, which tells those who use the peer */
	bool is_relayed; /* while the sender keeps trying */
	bool is_dead;    /* its streams wait for the next step, which aborts their links */
};

static void on_event(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	struct transfer_peer *peer = user;

	(void)sender;
	if (event == WEFT_SENDER_LOST || event == WEFT_SENDER_FAILED)
		peer->error = cause ?: -WEFT_EPEERRESET;
	else if (event == WEFT_SENDER_READY)
		peer->is_relayed = false;
	weft__transfer_wake(peer->cluster);
}

static void open_sender(const struct weft_overlay_member *member, void *user)
{
	struct transfer_peer *peer = user;
	struct weft_cache_cluster *cluster = peer->cluster;
	struct weft_sender_opts opts = transfer_sender_opts(member->addresses, on_event, peer);
	char name[2 * WEFT_NAME_MAX + 2];

	opts.wait_for_peer = peer->is_relayed;
	snprintf(name, sizeof name, "%s%s%s", member->name, *cluster->worker_name ? "/" : "", cluster->worker_name);
	if (weft__transfer_is_running(member))
		peer->error = weft_sender_open(cluster->worker, cluster->channels[TRANSFER_CONTROL], name, &opts,
					       &peer->sender);
}

static void open_stream(const struct weft_overlay_member *member, void *user)
{
	struct transfer_peer *peer = user;
	struct weft_cache_cluster *cluster = peer->cluster;
	char name[WEFT_NAME_MAX + 1];

	if (peer->worker_count)
		snprintf(name, sizeof name, "data%u", peer->stripe % peer->worker_count);
	peer->streams[peer->stripe] =
		weft__stream_open(cluster, cluster->data_workers[peer->stripe % cluster->data_worker_count], member,
				  peer->worker_count ? name : cluster->worker_name);
}

static void close_streams(struct transfer_peer *peer, bool should_abort)
{
	for (unsigned int i = 0; i < WEFT_CACHE_DATA_WORKERS_MAX; i++) {
		if (peer->streams[i])
			weft__stream_close(peer->streams[i], should_abort);
		peer->streams[i] = NULL;
	}
}

static struct transfer_peer *find(const struct weft_cache_cluster *cluster, uint64_t member)
{
	WEFT_LIST_FOR_EACH(at, &cluster->peers) {
		struct transfer_peer *peer = WEFT_CONTAINER_OF(at, struct transfer_peer, link);

		if (peer->member == member && !peer->is_dead)
			return peer;
	}
	return NULL;
}

static struct transfer_peer *add(struct weft_cache_cluster *cluster, uint64_t member, bool is_relayed)
{
	struct transfer_peer *peer = malloc(sizeof *peer);

	if (!peer)
		return NULL;
	*peer = (struct transfer_peer){.cluster = cluster,
				       .member = member,
				       .used_ns = weft_worker_now(cluster->worker),
				       .error = -WEFT_EUNREACHABLE,
				       .is_relayed = is_relayed};
	weft_list_push_back(&cluster->peers, &peer->link);
	weft_mesh_find(cluster->mesh, member, open_sender, peer);
	if (is_relayed) /* also if the two have no network in common */
		peer->error = 0;
	return peer;
}

/* NULL if the link has failed. */
static struct transfer_peer *use(struct weft_cache_cluster *cluster, uint64_t member)
{
	struct transfer_peer *peer = find(cluster, member) ?: add(cluster, member, false);

	if (!peer || peer->error)
		return NULL;
	peer->used_ns = weft_worker_now(cluster->worker);
	return peer;
}

struct transfer_stream *weft__peers_stream(struct weft_cache_cluster *cluster, uint64_t member,
					   unsigned int peer_workers, uint64_t full_stripes, unsigned int *stripe)
{
	unsigned int count = transfer_stripe_count(cluster, peer_workers);
	struct transfer_peer *peer = use(cluster, member);

	if (!peer || !(~full_stripes & ((UINT64_C(1) << count) - 1)))
		return NULL;
	if (peer->worker_count != peer_workers) /* it is new, or has restarted */
		close_streams(peer, false);
	peer->worker_count = peer_workers;
	do
		peer->stripe = (peer->stripe + 1) % count;
	while (full_stripes >> peer->stripe & 1);
	if (!peer->streams[peer->stripe])
		weft_mesh_find(cluster->mesh, member, open_stream, peer);
	*stripe = peer->stripe;
	return peer->streams[peer->stripe];
}

bool weft__peers_send(struct weft_cache_cluster *cluster, uint64_t member, const struct weft__transfer_message *message)
{
	const struct transfer_peer *peer = use(cluster, member);
	uint8_t buffer[TRANSFER_MESSAGE_MAX];

	if (peer && peer->is_relayed)
		return weft__transfer_send(cluster, member, message);
	/* The messages of a turn share a packet, so a busy thread spends less on each chunk. */
	return peer && weft_send_more(peer->sender, buffer, weft__transfer_encode(message, false, buffer)) == 0;
}

static void drop(struct transfer_peer *peer)
{
	close_streams(peer, false);
	weft_sender_close(&peer->sender);
	weft_list_remove(&peer->link);
	free(peer);
}

void weft__peers_use_relay(struct weft_cache_cluster *cluster, uint64_t member)
{
	struct transfer_peer *peer = find(cluster, member);

	if (peer && !peer->error && (peer->is_relayed || weft_sender_status(peer->sender) == 0))
		return;
	if (peer)
		drop(peer);
	add(cluster, member, true);
}

bool weft__peers_is_relayed(const struct weft_cache_cluster *cluster, uint64_t member)
{
	const struct transfer_peer *peer = find(cluster, member);

	return peer && peer->is_relayed;
}

void weft__peers_abort(struct weft_cache_cluster *cluster, uint64_t member)
{
	struct transfer_peer *peer = find(cluster, member);

	if (!peer)
		return;
	peer->is_dead = true;
	weft_sender_close(&peer->sender);
}

void weft__peers_lost(struct weft_cache_cluster *cluster, uint64_t member, int why)
{
	struct transfer_peer *peer = find(cluster, member);

	if (peer)
		drop(peer);
	weft__fetch_source_lost(cluster, member, why);
	weft__serve_requester_lost(cluster, member);
}

void weft__peers_step(struct weft_cache_cluster *cluster)
{
	WEFT_LIST_FOR_EACH(at, &cluster->peers) {
		struct transfer_peer *peer = WEFT_CONTAINER_OF(at, struct transfer_peer, link);

		if (peer->is_dead) {
			close_streams(peer, true);
			drop(peer);
		} else if (peer->error) {
			weft__relay_probe(cluster, peer->member);
			weft__peers_lost(cluster, peer->member, peer->error);
		} else if (weft_worker_now(cluster->worker) > peer->used_ns + UNUSED_NS && !cluster->fetch_count &&
			   !cluster->sending_count) {
			drop(peer);
		}
	}
}

void weft__peers_close(struct weft_cache_cluster *cluster)
{
	WEFT_LIST_FOR_EACH(at, &cluster->peers)
		drop(WEFT_CONTAINER_OF(at, struct transfer_peer, link));
}
