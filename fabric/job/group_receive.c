/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The receiving side of the groups' channel. A message goes to its group's posted receive, or else to the heap. A rank's IDs only
 * grow, so a message for an unknown group is either early, and waits, or late, and is dropped.
 */
#include "job/group.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#define MESSAGE_MIN_BYTES ((size_t)4 << 10)
#define SPARE_MAX_BYTES ((size_t)4 << 20)

/* Messages are reused, because malloc would keep freed memory for each thread that has turned the worker. */
static struct group_message *new_message(struct job_groups *groups, size_t len_bytes)
{
	size_t size_bytes = MESSAGE_MIN_BYTES;
	struct group_message *message;

	while (size_bytes < len_bytes)
		size_bytes *= 4;
	WEFT_LIST_FOR_EACH(at, &groups->spare) {
		message = WEFT_CONTAINER_OF(at, struct group_message, link);
		if (message->size_bytes == size_bytes) {
			weft_list_remove(at);
			groups->spare_bytes -= size_bytes;
			return message;
		}
	}
	message = malloc(sizeof *message + size_bytes);
	if (message)
		message->size_bytes = size_bytes;
	return message;
}

/* The message must be in no list. */
static void release_message(struct job_groups *groups, struct group_message *message)
{
	weft_list_push_back(&groups->spare, &message->link);
	groups->spare_bytes += message->size_bytes;
	WEFT_LIST_FOR_EACH(at, &groups->spare) {
		struct group_message *oldest = WEFT_CONTAINER_OF(at, struct group_message, link);

		if (groups->spare_bytes <= SPARE_MAX_BYTES)
			break;
		weft_list_remove(at);
		groups->spare_bytes -= oldest->size_bytes;
		free(oldest);
	}
}

static unsigned int type_of(uint64_t tag)
{
	return (unsigned int)(tag >> GROUP_TYPE_SHIFT);
}

static uint32_t id_of(uint64_t tag)
{
	return (uint32_t)(tag >> 32) & WEFT_JOB_GROUP_ID_MAX;
}

/* The sender as a rank of the open group with this ID, or NULL. */
static struct job_peer *find_peer(struct weft_job *root, uint32_t id, unsigned int root_rank)
{
	WEFT_LIST_FOR_EACH(at, &root->groups->open) {
		struct weft_job *group = WEFT_CONTAINER_OF(at, struct weft_job, in_root);
		unsigned int rank;

		if (group->id != id)
			continue;
		weft_list_remove(at);
		weft_list_push_front(&root->groups->open, at);
		rank = group->rank_of_root[root_rank];
		return rank == WEFT_JOB_ANY_RANK ? NULL : &group->peers[rank];
	}
	return NULL;
}

static unsigned int rank_of(const struct job_peer *peer)
{
	return (unsigned int)(peer - peer->job->peers);
}

static uint64_t posted_tag(const struct weft_job *group)
{
	const struct job_transfer *transfer = group->posted.transfer;

	return weft__group_tag(transfer->channel == JOB_MESSAGES ? GROUP_MESSAGE : GROUP_COLLECTIVE, group->id,
			       transfer->tag);
}

static struct group_message *find_unexpected(const struct job_peer *peer, uint64_t tag)
{
	WEFT_LIST_FOR_EACH(at, &weft__group_link_of(peer)->unexpected) {
		struct group_message *message = WEFT_CONTAINER_OF(at, struct group_message, link);

		if (message->tag == tag)
			return message;
	}
	return NULL;
}

static struct weft_rx rx_of(const struct group_message *message)
{
	return (struct weft_rx){.data = message->data,
				.len_bytes = message->len_bytes,
				.tag = message->tag,
				.immediate = message->immediate};
}

static void complete_posted(struct job_peer *peer, const struct weft_rx *rx)
{
	const struct job_posted posted = peer->job->posted;
	const struct weft_received received = {.data = posted.buffer,
					       .len_bytes = rx->len_bytes,
					       .tag = (uint64_t)rank_of(peer) << 32 | (uint32_t)rx->tag,
					       .immediate = rx->immediate};

	peer->job->posted.transfer = NULL;
	if (rx->len_bytes && posted.size_bytes)
		memcpy(posted.buffer, rx->data, MIN(rx->len_bytes, posted.size_bytes));
	weft__group_return_credit(peer, type_of(rx->tag), rx->len_bytes);
	posted.done(NULL, rx->len_bytes > posted.size_bytes ? -WEFT_ETRUNCATED : 0, &received, posted.transfer);
}

bool weft__group_match(struct weft_job *group)
{
	unsigned int from = group->posted.transfer->from, end = from == WEFT_JOB_ANY_RANK ? group->size : from + 1;

	for (unsigned int rank = from == WEFT_JOB_ANY_RANK ? 0 : from; rank < end; rank++) {
		struct group_message *message = find_unexpected(&group->peers[rank], posted_tag(group));
		struct weft_rx rx;

		if (!message)
			continue;
		weft_list_remove(&message->link);
		rx = rx_of(message);
		complete_posted(&group->peers[rank], &rx);
		release_message(group->root->groups, message);
		return true;
	}
	return false;
}

static bool is_awaited(const struct job_peer *peer, uint64_t tag)
{
	const struct job_transfer *transfer = peer->job->posted.transfer;

	return transfer && (transfer->from == rank_of(peer) || transfer->from == WEFT_JOB_ANY_RANK) &&
	       tag == posted_tag(peer->job) && !find_unexpected(peer, tag);
}

static void on_state(struct job_peer *peer, const struct weft_rx *rx)
{
	uint8_t state = (uint8_t)rx->tag;

	peer->closing |= state == JOB_CLOSING || state == JOB_CLOSED;
	peer->has_left |= state == JOB_CLOSED;
	if (state == JOB_FAILED)
		weft__job_take_failure(peer->job, (uint32_t)rx->tag >> 8, rx->immediate);
	if (state != JOB_CLOSED)
		weft__group_connect(peer);
}

/* Returns false if the message has to wait. */
static bool handle(struct weft_job *root, unsigned int root_rank, const struct weft_rx *rx)
{
	struct job_peer *peer = find_peer(root, id_of(rx->tag), root_rank);
	unsigned int type = type_of(rx->tag);
	uint32_t tag = (uint32_t)rx->tag;

	if (!peer && id_of(rx->tag) > root->groups->last_id)
		return false;
	if (!peer) {
		/* The sender has connected only after this rank closed the group, and would wait for it in vain. */
		if (type == GROUP_STATE && (uint8_t)tag != JOB_CLOSED)
			weft__group_send_header(&root->groups->links[root_rank],
						weft__group_tag(GROUP_STATE, id_of(rx->tag), JOB_CLOSED), 0);
	} else if (type < GROUP_CREDIT) {
		if (!is_awaited(peer, rx->tag))
			return false;
		complete_posted(peer, rx);
	} else if (type == GROUP_CREDIT) {
		if (tag < GROUP_CREDIT)
			peer->windows[tag].in_flight_bytes -= MIN(rx->immediate, peer->windows[tag].in_flight_bytes);
	} else if (type == GROUP_STATE) {
		on_state(peer, rx);
	} else {
		weft__job_on_request(peer->job, type - GROUP_REQUEST, rank_of(peer), rx);
	}
	return true;
}

void weft__group_on_message(struct weft_rx *rx, void *user)
{
	struct weft_job *root = user;
	unsigned int rank = weft_job_rank_of(root, rx->peer);
	struct group_message *message;

	if (rank == WEFT_JOB_ANY_RANK || root->state == JOB_CLOSED || handle(root, rank, rx))
		return;
	message = new_message(root->groups, rx->len_bytes);
	if (!message) {
		weft__group_fail_all(root);
		return;
	}
	message->tag = rx->tag;
	message->immediate = rx->immediate;
	message->len_bytes = rx->len_bytes;
	if (rx->len_bytes)
		memcpy(message->data, rx->data, rx->len_bytes);
	weft_list_push_back(&root->groups->links[rank].unexpected, &message->link);
}

void weft__group_review_unexpected(struct weft_job *root)
{
	for (unsigned int rank = 0; rank < root->size; rank++)
		WEFT_LIST_FOR_EACH(at, &root->groups->links[rank].unexpected) {
			struct group_message *message = WEFT_CONTAINER_OF(at, struct group_message, link);
			const struct weft_rx rx = rx_of(message);

			/* Data of an open group stays: is_awaited finds the message itself in the list. */
			if (handle(root, rank, &rx)) {
				weft_list_remove(at);
				release_message(root->groups, message);
			}
		}
}
