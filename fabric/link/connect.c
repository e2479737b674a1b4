/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Connecting a link: the worker asks, the runner does, and what fails is tried again for those who wait.
 */
#include "link/connect.h"

#include "channel/channel_private.h"
#include "link/connecting.h"
#include "link/move.h"
#include "link/mover.h"
#include "link/scout.h"

#include <stdio.h>
#include <string.h>
#include <weft/hash.h>
#include <weft/log.h>

#define RETRY_FIRST_NS UINT64_C(1000000)
#define RETRY_MAX_NS UINT64_C(100000000)

static void connect_refused(struct weft_worker *worker, const struct weft_message *message)
{
	(void)worker;
	weft__link_connect_failed(NULL, message->with.pointers[0], (int)(int64_t)message->with.numbers[1],
				  weft_error_text((int)(int64_t)message->with.numbers[1]));
}

static bool may_be_local(const struct weft__link *link)
{
	const struct weft_node *node = link->station->node;

	if (!weft__selector_is_empty(&link->selector))
		return link->selector.id; /* which tells it from a local node with its name */
	return !node->opts.peers_elsewhere || weft__book_ways(&node->book, link->peer_node).count == 1;
}

static int connect_by(struct weft__link *link, unsigned int way, const struct weft_hello *hello)
{
	struct weft_node *node = link->station->node;
	char named[WEFT_HOST_PORT_MAX + WEFT_NAME_MAX + 2];
	struct weft__address address = {0};
	const char *to = way ? address.text : link->peer_node;
	int rc;

	if (!way && !may_be_local(link))
		return -WEFT_ECONNREFUSED;
	if (way && !weft__book_address(&node->book, weft__link_book_name(link), way - 1, &address))
		return -WEFT_EUNREACHABLE; /* forgotten since the worker looked */
	if (!link->station->ports[address.rail])
		return -WEFT_EAGAIN; /* the rail is being added */
	rc = weft__address_resolve(node, &link->ip, &address);
	if (rc < 0)
		return rc;
	if (node->rails[address.rail].datagrams) { /* several nodes may be at an address */
		snprintf(named, sizeof named, "%s/%s", to, link->peer_node);
		to = named;
	}
	return node->rails[address.rail].driver->connect(link->station->ports[address.rail], to, hello, link);
}

static void runner_connect(struct weft_worker *runner, const struct weft_message *message)
{
	struct weft__link *link = message->with.pointers[0];
	struct weft__station *station = link->station;
	struct weft_node *node = station->node;
	unsigned int way = (uint8_t)message->with.numbers[2];
	struct weft__hello hello = {.spread = (uint32_t)message->with.numbers[1],
				    .role = (uint8_t)node->opts.role,
				    .flags = (uint8_t)(message->with.numbers[2] >> 8) | WEFT__READS_SERIES,
				    .from_index = (uint8_t)station->index,
				    .to_index = (uint8_t)(message->with.numbers[2] >> 16),
				    .token = message->with.numbers[3]};
	struct weft_hello bytes;
	int rc;

	(void)runner;
	strcpy(hello.node, node->name);
	strcpy(hello.worker, station->name);
	strcpy(hello.target, link->peer_worker);
	if (!weft__selector_is_empty(&link->selector))
		hello.flags |= WEFT__OWN_LINK;
	weft__hello_encode(&hello, &bytes);
	if (!(hello.flags & (WEFT__RESUMES | WEFT__OWN_LINK))) /* else it competes with no connection of the peer's */
		link->connecting = weft__connecting_begin(station, link->peer, way != 0);
	rc = connect_by(link, way, &bytes);
	if (rc < 0) {
		link->refused.message = (struct weft_message){.run = connect_refused,
							      .with.numbers = {(uint64_t)(uintptr_t)link,
									       (uint64_t)(int64_t)rc}};
		weft__mail_send(station, &link->refused);
	}
}

static unsigned int hello_flags(const struct weft__link *link)
{
	if (link->is_scout)
		return WEFT__MAY_MOVE | WEFT__RESUMES; /* with the token 0, which no link has */
	if (link->mover)
		return WEFT__MAY_MOVE | WEFT__RESUMES | (link->mover->by_choice ? WEFT__BY_CHOICE : 0);
	return link->token ? WEFT__MAY_MOVE : 0;
}

int weft__link_connect(struct weft__link *link)
{
	struct weft__station *station = link->station;
	struct weft_message message = {.run = runner_connect};
	bool is_new = !link->mover && !link->is_scout;
	int rc;

	message.with.pointers[0] = link;
	message.with.numbers[1] = weft_hash_u64(station->node->incarnation + station->index);
	link->ip.has_next = false;
	link->ip.may_wait = is_new;
	if (is_new) {
		link->token = 0;
		/* A peer that is known to be local needs no failover, which would cost a copy of each message. */
		if ((link->way || !link->selector.id) &&
		    weft__move_knows_ways(station->node, weft__link_book_name(link), link->way))
			(void)weft__node_draw(station->node, &link->token);
	}
	message.with.numbers[2] = link->way | (uint64_t)hello_flags(link) << 8 |
				  (uint64_t)(is_new ? WEFT__ANY_INDEX : link->peer_index) << 16;
	message.with.numbers[3] = link->token;
	rc = weft_worker_post(station->node->runner, &message);
	if (rc == 0)
		link->connect_out = true;
	return rc;
}

void weft__link_connect_over(struct weft__link *link)
{
	weft__connecting_end(link->connecting);
	link->connecting = NULL;
}

void weft__link_connect_later(struct weft__link *link)
{
	struct weft_worker *worker = link->station->worker;

	link->state = WEFT__LINK_RETRYING;
	weft_timer_set(worker, &link->retry, weft_worker_now(worker) + link->retry_ns);
}

static void retry_now(struct weft_timer *timer, void *user)
{
	struct weft__link *link = user;

	(void)timer;
	if (weft__link_connect(link) == 0)
		link->state = WEFT__LINK_CONNECTING;
	else
		weft__link_connect_later(link);
}

void weft__link_connect_init(struct weft__link *link)
{
	link->retry_ns = RETRY_FIRST_NS;
	weft_timer_init(&link->retry, retry_now, link);
	weft__mail_init(&link->refused);
}

void weft__link_connect_done(struct weft__link *link)
{
	/* The first way is by the machine's own driver, the second by the first address. */
	if (link->way > 1)
		weft_log(WEFT_LOG_WARN, "fallback",
			 "peer %s uses driver %s, address %u of those given: those before it failed", link->peer,
			 link->path->port->driver->name, link->way);
	link->retry_ns = RETRY_FIRST_NS;
}

void weft__link_connect_came(struct weft__link *link)
{
	link->connect_out = false;
	link->station->reap_due |= link->state == WEFT__LINK_DOWN;
}

bool weft__link_connect_was_void(struct weft__link *link)
{
	if (!link->connect_void)
		return false;
	link->connect_void = false;
	if (link->state == WEFT__LINK_CONNECTING && weft__link_connect(link) < 0) /* it has been woken since */
		weft__link_connect_later(link);
	return true;
}

/* Whether some sender keeps trying until the peer is there. */
static bool somebody_waits(const struct weft__link *link)
{
	WEFT_LIST_FOR_EACH(at, &link->senders)
		if (WEFT_CONTAINER_OF(at, struct weft_sender, in_link)->opts.wait_for_peer)
			return true;
	return false;
}

/* Whether the peer may be reached another way: then that is tried at once. */
static bool try_next_way(struct weft__link *link, int error)
{
	if (error == -WEFT_EBUSY || error == -WEFT_EAGAIN || link->closing)
		return false;
	link->ip.index = link->ip.has_next ? link->ip.index + 1 : 0;
	if (!link->ip.has_next)
		link->way++;
	if (link->way < weft__book_ways(&link->station->node->book, weft__link_book_name(link)).count &&
	    weft__link_connect(link) == 0)
		return true;
	link->way = 0;
	return false;
}

/* The senders that do not wait for the peer have lost; the others stay. */
static void fail_impatient(struct weft__link *link, int cause)
{
	WEFT_LIST_FOR_EACH(at, &link->senders) {
		struct weft_sender *sender = WEFT_CONTAINER_OF(at, struct weft_sender, in_link);

		if (!sender->opts.wait_for_peer)
			weft__sender_lost(sender, cause);
	}
}

void weft__link_connect_failed(void *port_user, void *request, int error, const char *why)
{
	struct weft__link *link = request, *other;
	/* -WEFT_EAGAIN: what lacks here or there is back in a moment; as a sender's status it means the same. */
	bool passes = error == -WEFT_EBUSY || error == -WEFT_EAGAIN;

	(void)port_user;
	link->connect_error = error;
	weft__link_connect_came(link);
	weft_log(WEFT_LOG_DEBUG, "link", "peer %s error %s why %s", link->peer, weft_error_name(error), why);
	if (link->is_scout) {
		weft__scout_failed(link, error, why);
		return;
	}
	if (weft__link_connect_was_void(link) || weft__move_connect_failed(link))
		return;
	weft__link_connect_over(link);
	/* The peer has connected to us, perhaps where we do not find it, and that connection stays. If it is still to come, or fails,
	 * we try again. */
	other = weft__link_up_like(link);
	if (other) {
		weft__link_merge(link, other);
		return;
	}
	if (try_next_way(link, error))
		return;
	if (error == -WEFT_EBUSY)
		link->retry_ns = RETRY_MAX_NS;
	else if (!passes)
		fail_impatient(link, error);
	if (link->closing || (!passes && !somebody_waits(link))) {
		weft__link_end(link, error);
		return;
	}
	weft__link_connect_later(link);
	link->retry_ns = link->retry_ns * 2 < RETRY_MAX_NS ? link->retry_ns * 2 : RETRY_MAX_NS;
}
