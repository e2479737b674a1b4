/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sends messages through the overlay. Relayed chunks keep the window to a member full, so a message that does not fit waits here
 * and goes first when there is room.
 */
#include "transfer/transfer.h"

#include <stdlib.h>

#define BACKLOG_MAX 4096

struct waiting_message {
	struct weft_list link;
	uint64_t member, tag;
	size_t len_bytes;
	uint8_t data[TRANSFER_MESSAGE_MAX];
};

#define WAITING_OF(at) WEFT_CONTAINER_OF(at, struct waiting_message, link)

static int transmit(const struct weft_cache_cluster *cluster, const struct waiting_message *message)
{
	return weft_mesh_send(cluster->mesh, message->member, WEFT_CACHE_MESH_SERVICE, message->data,
			      message->len_bytes);
}

static bool has_backlog(const struct weft_cache_cluster *cluster, uint64_t member)
{
	WEFT_LIST_FOR_EACH(at, &cluster->backlog)
		if (WAITING_OF(at)->member == member)
			return true;
	return false;
}

bool weft__transfer_send(struct weft_cache_cluster *cluster, uint64_t member,
			 const struct weft__transfer_message *message)
{
	struct waiting_message encoded = {.member = member, .tag = message->tag}, *copy;
	int rc;

	encoded.len_bytes = weft__transfer_encode(message, weft__features_of(cluster, member) == FEATURES_ALL_TYPES,
						  encoded.data);
	rc = has_backlog(cluster, member) ? -WEFT_EAGAIN : transmit(cluster, &encoded);
	if (rc != -WEFT_EAGAIN)
		return rc == 0;
	copy = cluster->backlog_count < BACKLOG_MAX ? malloc(sizeof *copy) : NULL;
	if (!copy)
		return false;
	*copy = encoded;
	weft_list_push_back(&cluster->backlog, &copy->link);
	cluster->backlog_count++;
	return true;
}

static void drop(struct weft_cache_cluster *cluster, struct waiting_message *message)
{
	weft_list_remove(&message->link);
	cluster->backlog_count--;
	free(message);
}

/* A full window refuses all messages, whatever their size, so those to one member keep their order. */
void weft__backlog_flush(struct weft_cache_cluster *cluster)
{
	WEFT_LIST_FOR_EACH(at, &cluster->backlog)
		if (transmit(cluster, WAITING_OF(at)) != -WEFT_EAGAIN)
			drop(cluster, WAITING_OF(at));
}

bool weft__backlog_has(const struct weft_cache_cluster *cluster, uint64_t member, uint64_t tag)
{
	WEFT_LIST_FOR_EACH(at, &cluster->backlog)
		if (WAITING_OF(at)->member == member && WAITING_OF(at)->tag == tag)
			return true;
	return false;
}

void weft__backlog_cancel(struct weft_cache_cluster *cluster, uint64_t tag)
{
	WEFT_LIST_FOR_EACH(at, &cluster->backlog)
		if (WAITING_OF(at)->tag == tag)
			drop(cluster, WAITING_OF(at));
}

void weft__backlog_close(struct weft_cache_cluster *cluster)
{
	WEFT_LIST_FOR_EACH(at, &cluster->backlog)
		drop(cluster, WAITING_OF(at));
}
