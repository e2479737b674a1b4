/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Direct links to other members, opened by the first message and closed when unused.
 */
#include "transfer/fetch.h"

#include <stdio.h>
#include <stdlib.h>

#define UNUSED_NS (15000 * TRANSFER_MS)

struct transfer_peer {
	struct weft_list link;
	struct weft_cache_cluster *cluster;
	uint64_t member, used_ns;
	struct weft_sender *senders[TRANSFER_CHANNELS];
	int error; /* kept until the next step, which tells those who use the peer */
};

static void on_event(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	struct transfer_peer *peer = user;

	(void)sender;
	if (event == WEFT_SENDER_LOST || event == WEFT_SENDER_FAILED)
		peer->error = cause ?: -WEFT_EPEERRESET;
	weft__transfer_wake(peer->cluster);
}

static void open_senders(const struct weft_overlay_member *member, void *user)
{
	struct transfer_peer *peer = user;
	struct weft_cache_cluster *cluster = peer->cluster;
	struct weft_sender_opts opts = {.size = sizeof opts, .on_event = on_event, .user = peer};
	char name[2 * WEFT_NAME_MAX + 2];

	snprintf(name, sizeof name, "%s%s%s", member->name, *cluster->worker_name ? "/" : "", cluster->worker_name);
	if (*member->addresses) {
		opts.addresses = member->addresses;
		opts.peer_id = WEFT_ANY_PEER_ID;
	}
	peer->error = weft__transfer_is_running(member) ? 0 : -WEFT_EUNREACHABLE;
	for (unsigned int i = 0; i < TRANSFER_CHANNELS && !peer->error; i++)
		peer->error = weft_sender_open(cluster->worker, cluster->channels[i], name, &opts, &peer->senders[i]);
}

static struct transfer_peer *find(const struct weft_cache_cluster *cluster, uint64_t member)
{
	WEFT_LIST_FOR_EACH(at, &cluster->peers)
		if (WEFT_CONTAINER_OF(at, struct transfer_peer, link)->member == member)
			return WEFT_CONTAINER_OF(at, struct transfer_peer, link);
	return NULL;
}

struct weft_sender *weft__peers_sender(struct weft_cache_cluster *cluster, uint64_t member,
				       enum weft__transfer_channel channel)
{
	struct transfer_peer *peer = find(cluster, member);

	if (!peer) {
		peer = malloc(sizeof *peer);
		if (!peer)
			return NULL;
		*peer = (struct transfer_peer){.cluster = cluster, .member = member, .error = -WEFT_EUNREACHABLE};
		weft_list_push_back(&cluster->peers, &peer->link);
		weft_mesh_find(cluster->mesh, member, open_senders, peer);
	}
	peer->used_ns = weft_worker_now(cluster->worker);
	return peer->error ? NULL : peer->senders[channel];
}

bool weft__peers_send(struct weft_cache_cluster *cluster, uint64_t member, const struct weft__transfer_message *message)
{
	struct weft_sender *sender = weft__peers_sender(cluster, member, TRANSFER_CONTROL);
	uint8_t buffer[TRANSFER_MESSAGE_MAX];

	return sender && weft_send(sender, buffer, weft__transfer_encode(message, buffer)) == 0;
}

static void drop(struct transfer_peer *peer)
{
	for (unsigned int i = 0; i < TRANSFER_CHANNELS; i++)
		weft_sender_close(&peer->senders[i]);
	weft_list_remove(&peer->link);
	free(peer);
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

		if (peer->error)
			weft__peers_lost(cluster, peer->member, peer->error);
		else if (weft_worker_now(cluster->worker) > peer->used_ns + UNUSED_NS && !cluster->fetch_count &&
			 !cluster->sending_count)
			drop(peer);
	}
}

void weft__peers_close(struct weft_cache_cluster *cluster)
{
	WEFT_LIST_FOR_EACH(at, &cluster->peers)
		drop(WEFT_CONTAINER_OF(at, struct transfer_peer, link));
}
