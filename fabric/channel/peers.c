/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Who sends to a channel: one note when the first lane of a link finds it, one when the last has gone. Notes are told
 * in the worker's turn, in order, after the messages that came before them.
 */
#include "channel/peers.h"

#include "channel/channels.h"
#include "channel/loan.h"
#include "channel/receive.h"

#include <stdlib.h>
#include <string.h>

struct weft__note {
	struct weft_list link; /* its endpoint's list */
	enum weft_peer_event event;
	uint32_t uid; /* the link's */
	struct weft_peer peer;
	struct weft__peer_auth *auth; /* a reference, or NULL */
	char name[WEFT_NAME_MAX + 1];
};

static void auth_of(const struct weft__peer_auth *proved, uint32_t uid, struct weft_auth *out)
{
	if (proved)
		*out = proved->auth;
	else
		*out = (struct weft_auth){.method = uid == UINT32_MAX ? WEFT_AUTH_NONE : WEFT_AUTH_LOCAL, .uid = uid};
}

static void auth_copy(const struct weft_auth *auth, struct weft_auth *out, size_t size_bytes)
{
	memset(out, 0, size_bytes);
	memcpy(out, auth, size_bytes < sizeof *auth ? size_bytes : sizeof *auth);
}

struct weft__note *weft__note_new(void)
{
	return calloc(1, sizeof(struct weft__note)); /* once a lane */
}

static void note_free(struct weft__note *note)
{
	weft__peer_auth_release(note->auth);
	free(note);
}

/* Whether another lane of the link is open on the same endpoint. */
static bool is_alone(const struct weft__rx_lane *lane)
{
	for (unsigned int i = 0; i < WEFT__LINK_LANES; i++) {
		const struct weft__rx_lane *other = weft__rx_lane_at(lane->link, i);

		if (other && other != lane && other->endpoint == lane->endpoint)
			return false;
	}
	return true;
}

static void queue(struct weft__note *note, const struct weft__rx_lane *lane, enum weft_peer_event event, int cause)
{
	const struct weft__link *link = lane->link;

	note->event = event;
	strcpy(note->name, link->peer_node);
	note->uid = link->peer_uid;
	note->auth = link->peer_auth;
	if (note->auth)
		note->auth->references++;
	note->peer = (struct weft_peer){
		.name = note->name,
		.incarnation = link->peer_incarnation,
		.pid = link->path ? link->path->peer.pid : 0,
		.uid = link->path ? link->path->peer.uid : UINT32_MAX,
		.role = link->peer_role,
		.cause = cause,
		.channel = lane->endpoint->channel,
		.worker = link->context->worker,
	};
	weft_list_push_back(&lane->endpoint->notes, &note->link);
	weft__channels(link->context)->endpoints.is_due = true;
}

void weft__peer_came(struct weft__rx_lane *lane)
{
	struct weft__note *note;

	if (!lane->endpoint->calls.on_peer || !is_alone(lane))
		return;
	note = weft__note_new();
	if (note)
		queue(note, lane, WEFT_PEER_CAME, 0);
	else
		weft__node_degrade(lane->link->context->node, 0, "no memory to tell that %s sends to channel %s",
				   lane->link->peer, lane->endpoint->channel->name);
}

void weft__peer_gone(struct weft__rx_lane *lane, int cause)
{
	struct weft__note *note = lane->last_note;
	bool left = cause == 0 || cause == -WEFT_ECLOSED;

	lane->last_note = NULL;
	if (lane->endpoint && lane->endpoint->calls.on_peer && is_alone(lane))
		queue(note, lane, left ? WEFT_PEER_LEFT : WEFT_PEER_LOST, cause);
	else
		free(note);
}

void weft__peers_watch(struct weft__endpoint *endpoint)
{
	weft__notes_drop(endpoint);
	if (!endpoint->calls.on_peer)
		return;
	/* Once for each link: for the first of its lanes. */
	WEFT_LIST_FOR_EACH(at, &endpoint->lanes) {
		struct weft__rx_lane *lane = WEFT_CONTAINER_OF(at, struct weft__rx_lane, in_endpoint);
		struct weft__note *note;
		unsigned int first = 0;

		while (!weft__rx_lane_at(lane->link, first) ||
		       weft__rx_lane_at(lane->link, first)->endpoint != endpoint)
			first++;
		if (weft__rx_lane_at(lane->link, first) == lane && (note = weft__note_new()))
			queue(note, lane, WEFT_PEER_CAME, 0);
	}
}

unsigned int weft__notes_run(struct weft__endpoint *endpoint, unsigned int max)
{
	unsigned int count = 0;

	while (count < max && !weft_list_empty(&endpoint->notes)) {
		struct weft__note *note = WEFT_CONTAINER_OF(weft_list_pop_front(&endpoint->notes), struct weft__note,
							    link);

		endpoint->calls.on_peer(note->event, &note->peer, endpoint->calls.on_peer_user);
		note_free(note);
		count++;
	}
	return count;
}

void weft__notes_drop(struct weft__endpoint *endpoint)
{
	while (!weft_list_empty(&endpoint->notes))
		note_free(WEFT_CONTAINER_OF(weft_list_pop_front(&endpoint->notes), struct weft__note, link));
}

struct weft__identity_copy {
	uint32_t uid;
	struct weft_auth auth;
};

void weft__loan_keep_sender(struct weft_loan *loan, const struct weft__link *link)
{
	loan->sender = malloc(sizeof *loan->sender);
	if (!loan->sender)
		return;
	loan->sender->uid = link->peer_uid;
	auth_of(link->peer_auth, link->peer_uid, &loan->sender->auth);
}

static const struct weft__identity_copy *kept_sender(const struct weft_rx *rx)
{
	const struct weft_loan *loan = (const struct weft_loan *)(uintptr_t)rx->reserved[WEFT__RX_LOAN];

	return loan ? loan->sender : NULL;
}

int weft_rx_uid(const struct weft_rx *rx, uint32_t *out)
{
	const struct weft__link *link = (const struct weft__link *)(uintptr_t)rx->reserved[WEFT__RX_LINK];
	const struct weft__identity_copy *kept = link ? NULL : kept_sender(rx);

	if (!link && !kept)
		return weft_set_error_static(WEFT_EPEERRESET, "the link that the message arrived on has closed");
	*out = link ? link->peer_uid : kept->uid;
	return 0;
}

int weft_rx_auth(const struct weft_rx *rx, struct weft_auth *out, size_t size_bytes)
{
	const struct weft__link *link = (const struct weft__link *)(uintptr_t)rx->reserved[WEFT__RX_LINK];
	const struct weft__identity_copy *kept = link ? NULL : kept_sender(rx);
	struct weft_auth auth;

	if (!link && !kept)
		return weft_set_error_static(WEFT_EPEERRESET, "the link that the message arrived on has closed");
	if (link)
		auth_of(link->peer_auth, link->peer_uid, &auth);
	auth_copy(link ? &auth : &kept->auth, out, size_bytes);
	return 0;
}

void weft_peer_auth(const struct weft_peer *peer, struct weft_auth *out, size_t size_bytes)
{
	const struct weft__note *note = WEFT_CONTAINER_OF(peer, const struct weft__note, peer);
	struct weft_auth auth;

	auth_of(note->auth, note->uid, &auth);
	auth_copy(&auth, out, size_bytes);
}

bool weft_rx_shun(struct weft_rx *rx, bool shunned)
{
	struct weft__link *link = (struct weft__link *)(uintptr_t)rx->reserved[WEFT__RX_LINK];

	if (!link)
		return false;
	WEFT__ASSERT_OWNER(link->context);
	link->shunned = shunned;
	return !weft_list_empty(&link->users.senders);
}
