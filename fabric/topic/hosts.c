/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The other members, as peers of the protocol.
 */
#include "topic/bridge.h"
#include "topic/loss.h"
#include "topic/sync.h"

#include <stdio.h>
#include <weft/hash.h>
#include <weft_internal/boot_id.h>

#define EXPIRED_HOSTS_MAX 256u

static void log_no_memory(void)
{
	weft_log(WEFT_LOG_ERROR, "topic", "no memory for a member; topics do not reach it");
}

struct topic_host *weft__topic_host_find(const struct topic_hosts *hosts, uint64_t id)
{
	struct weft_hash_node *node = weft_hash_table_first(&hosts->by_id, id);

	return node ? WEFT_CONTAINER_OF(node, struct topic_host, by_id) : NULL;
}

struct topic_host *weft__topic_host_add(struct topic_hosts *hosts, uint64_t id)
{
	struct topic_host *host = weft__topic_host_find(hosts, id);

	if (host)
		return host;
	host = malloc(sizeof *host);
	if (!host || !weft_hash_table_reserve(&hosts->by_id, hosts->by_id.count + 1)) {
		log_no_memory();
		free(host);
		return NULL;
	}
	*host = (struct topic_host){.peer = {.transport = hosts->transport, .zone = TOPIC_ZONE_HOSTS},
				    .table = hosts,
				    .id = id};
	topic_outbox_init(&host->outboxes[0]);
	topic_outbox_init(&host->outboxes[1]);
	weft_list_init(&host->links);
	weft_hash_table_insert(&hosts->by_id, &host->by_id, id);
	return host;
}

static void host_free(struct weft_hash_node *node)
{
	struct topic_host *host = WEFT_CONTAINER_OF(node, struct topic_host, by_id);

	host->table->on_down(host);
	if (host->is_added)
		weft__topic_peer_remove(topic_endpoint_core(host->table->endpoint), &host->peer);
	free(host);
}

struct topic_host *weft__topic_host_of(struct topic_hosts *hosts, const struct weft_overlay_message *message)
{
	struct topic_host *host = weft__topic_host_add(hosts, message->origin);

	if (!host || (topic_host_is_up(host) && host->peer.boot_id == message->origin_boot_id))
		return host;
	topic_request(&hosts->endpoint->core, &host->peer, TOPIC_DUE_QUERY);
	return NULL;
}

static void host_remove(struct topic_host *host)
{
	weft_hash_table_remove(&host->table->by_id, &host->by_id);
	host_free(&host->by_id);
}

/* Hosts that come and go under new names must not pile up. One that returns after all gets a loss notice. */
static void limit_expired(const struct topic_core *core)
{
	struct topic_peer *oldest = NULL;
	unsigned int count = 0;

	WEFT_LIST_FOR_EACH(at, &core->peers) {
		struct topic_peer *peer = TOPIC_PEER(at);

		count += topic_is_expired(peer);
		if (topic_is_expired(peer) && (!oldest || peer->liveness.expired_ns < oldest->liveness.expired_ns))
			oldest = peer;
	}
	if (count > EXPIRED_HOSTS_MAX)
		host_remove(TOPIC_HOST(oldest));
}

void weft__topic_host_gone(struct topic_peer *peer)
{
	struct topic_host *host = TOPIC_HOST(peer);

	if (!host->is_expired || topic_is_expired(peer))
		return;
	if (host->is_added)
		weft__topic_loss_on_expiry(&host->table->endpoint->core, peer, host->has_left);
	if (host->is_added && !weft_list_empty(&peer->interests))
		weft__topic_peer_retain(&host->table->endpoint->core, peer);
	else
		host_remove(host);
}

void weft__topic_hosts_update(struct topic_hosts *hosts, const struct weft_overlay_member *member)
{
	struct topic_core *core = topic_endpoint_core(hosts->endpoint);
	struct topic_host *host = weft__topic_host_add(hosts, member->id);
	bool is_live = member->state == WEFT_OVERLAY_ALIVE || member->state == WEFT_OVERLAY_SUSPECT;

	if (!host)
		return;
	host->is_expired = member->reason == WEFT_OVERLAY_EXPIRED;
	host->has_left = member->state == WEFT_OVERLAY_LEFT;
	if (host->is_expired && (!host->is_added || topic_is_gone(&host->peer))) {
		weft__topic_host_gone(&host->peer);
		limit_expired(core);
		return;
	}
	if (host->is_added && (!is_live || host->peer.boot_id != member->boot_id)) {
		hosts->on_down(host);
		weft__topic_peer_suspend(core, &host->peer);
		if (host->is_awaited) /* a query may have been lost with it */
			host->queried_ns = 0;
	}
	if (host->is_expired) /* it is still in its grace time, so it is not the one to go */
		limit_expired(core);
	snprintf(host->addresses, sizeof host->addresses, "%s", member->addresses);
	if (!is_live || topic_host_is_up(host))
		return;
	snprintf(host->name, sizeof host->name, "%s", member->name);
	host->peer.member = host->name;
	host->peer.id = member->id;
	host->peer.location = weft_hash_string(member->zone ?: "") ^ hosts->own_zone;
	host->repairs_acks = strcmp(WEFT__MEMBER_VERSION(member), WEFT__VERSION_OLD) != 0;
	if (host->is_added)
		weft__topic_peer_resume(core, &host->peer, host->peer.boot_id != member->boot_id);
	else if (!(host->is_added = weft__topic_peer_add(core, &host->peer)))
		log_no_memory();
	host->peer.boot_id = member->boot_id;
}

struct roster_visit {
	const struct weft_topic_bridge *bridge;
	struct topic_sync *sync;
};

static void add_to_sync(const struct weft_mesh_host *listed, void *user)
{
	const struct roster_visit *visit = user;
	struct topic_host *host = weft__topic_host_find(&visit->bridge->hosts, listed->id);

	if (host && host->is_added)
		weft__topic_sync_add_peer(visit->sync, &host->peer);
	else if (listed->id != visit->bridge->own_id)
		weft__topic_sync_add_unmet(visit->sync, listed->name, listed->state == WEFT_MESH_GONE);
}

void weft__topic_hosts_add_to_sync(struct topic_core *core, struct topic_sync *sync)
{
	const struct weft_topic_bridge *bridge = WEFT_CONTAINER_OF(core, struct weft_topic_bridge, endpoint.core);

	weft_mesh_roster(bridge->mesh, add_to_sync, &(struct roster_visit){bridge, sync});
}

void weft__topic_hosts_clear(struct topic_hosts *hosts)
{
	weft_hash_table_fini(&hosts->by_id, host_free);
}
