/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Connecting a link: the worker asks, the runner does, and what fails is tried again for those who wait.
 */
#include "link/connect.h"

#include "context/upcalls.h"
#include "link/failover.h"
#include "link/failover_private.h"
#include "link/links.h"
#include "link/standby_probe.h"
#include "link/upcalls.h"

#include <stdio.h>
#include <string.h>
#include <weft/hash.h>
#include <weft/log.h>
#include <weft_internal/backoff.h>
#include <weft_internal/link_log.h>
#include <weft_internal/node_flags.h>

#define RETRY_FIRST_NS UINT64_C(1000000)
#define RETRY_MAX_NS UINT64_C(100000000)

static void connect_refused(struct weft_work_item *item, unsigned int error)
{
	weft__link_connect_failed(NULL, WEFT_CONTAINER_OF(item, struct weft__link, connect.refused), -(int)error,
				  weft_error_text(-(int)error));
}

/* Whether the link accepts no other local user than selector.uid, which by default is root: see is_peer_of. */
static bool is_for_one_user(const struct weft__link *link)
{
	return link->selector.has_uid ||
	       (link->context->node->opts.members_only && (!link->selector.id || *link->selector.address_key));
}

static bool may_be_local(const struct weft__link *link)
{
	const struct weft__node_core *node = link->context->node;

	if (!weft__selector_is_empty(&link->selector))
		return link->selector.id; /* which tells it from a local node with its name */
	return !node->opts.peers_elsewhere ||
	       weft__address_table_candidates(&node->addresses, link->peer_node).count == 1;
}

/* By how many places the worker rotates a peer's addresses. */
static unsigned int rotation(const struct weft__link *link, unsigned int address_count)
{
	return link->context->first_address < address_count ? link->context->first_address : 0;
}

struct weft__candidates weft__link_candidates(const struct weft__link *link)
{
	struct weft__candidates all = weft__address_table_candidates(&link->context->node->addresses,
								     weft__link_address_key(link));
	unsigned int count = all.count - 1, by = rotation(link, count), bits = all.connections >> 1;

	all.connections = ((bits >> by | bits << (count - by)) & ((1u << count) - 1)) << 1;
	return all;
}

bool weft__link_address(const struct weft__link *link, unsigned int candidate, struct weft__address *out)
{
	unsigned int count = weft__link_candidates(link).count - 1;

	return candidate <= count &&
	       weft__address_table_get(&link->context->node->addresses, weft__link_address_key(link),
				       (candidate - 1 + rotation(link, count)) % count, out);
}

static int connect_by(struct weft__link *link, unsigned int candidate, const struct weft_hello *hello)
{
	struct weft__node_core *node = link->context->node;
	char named[WEFT_HOST_PORT_MAX + WEFT_NAME_MAX + 2];
	struct weft__address address = {0};
	const char *to = candidate ? address.text : link->peer_node;
	int rc;

	if (!candidate && !may_be_local(link))
		return -WEFT_ECONNREFUSED;
	if (candidate && !weft__link_address(link, candidate, &address))
		return -WEFT_EUNREACHABLE;       /* forgotten since the worker looked */
	if (!link->context->ports[address.rail]) /* the rail is optional, or is being added */
		return node->rails[address.rail].is_optional ? -WEFT_EUNREACHABLE : -WEFT_EAGAIN;
	rc = weft__address_resolve(node, &link->connect.ip, &address);
	if (rc < 0)
		return rc;
	if (node->rails[address.rail].datagrams) { /* several nodes may be at an address */
		snprintf(named, sizeof named, "%s/%s", to, link->peer_node);
		to = named;
	} else if (!candidate && is_for_one_user(link) && strcmp(node->rails[0].driver->name, "shm") == 0) {
		snprintf(named, sizeof named, "%u/%s", link->selector.uid, to);
		to = named;
	}
	return node->rails[address.rail].driver->connect(link->context->ports[address.rail], to, hello, link);
}

static void runner_connect(struct weft_worker *runner, const struct weft_message *message)
{
	struct weft__link *link = message->with.pointers[0];
	struct weft__context *context = link->context;
	struct weft__node_core *node = context->node;
	unsigned int candidate = (uint8_t)message->with.numbers[2];
	struct weft__hello hello = {.spread = (uint32_t)message->with.numbers[1],
				    .role = (uint8_t)node->opts.role,
				    .flags = (uint8_t)(message->with.numbers[2] >> 8) | WEFT__READS_SERIES |
					     WEFT__READS_TRACE | WEFT__READS_TRACESTATE | WEFT__READS_DEADLINES,
				    .from_index = (uint8_t)context->index,
				    .to_index = (uint8_t)(message->with.numbers[2] >> 16),
				    .token = message->with.numbers[3]};
	struct weft_hello bytes;
	int rc;

	(void)runner;
	strcpy(hello.node, node->name);
	strcpy(hello.worker, context->name);
	strcpy(hello.target, link->peer_worker);
	if (!weft__selector_is_empty(&link->selector) || link->selector.worker)
		hello.flags |= WEFT__OWN_LINK;
	if (link->selector.worker && !(hello.flags & WEFT__RESUMES))
		hello.spread = hello.to_index = link->selector.worker - 1;
	weft__hello_encode(&hello, &bytes);
	if (!(hello.flags & (WEFT__RESUMES | WEFT__OWN_LINK))) /* else it competes with no connection of the peer's */
		link->connect.entry = weft__connecting_begin(context, link->peer, candidate != 0);
	rc = connect_by(link, candidate, &bytes);
	if (rc < 0)
		weft_work_post(context->worker, &link->connect.refused, (unsigned int)-rc);
}

static unsigned int hello_flags(const struct weft__link *link)
{
	if (link->is_probe)
		return WEFT__MAY_MOVE | WEFT__RESUMES; /* with the token 0, which no link has */
	if (link->failover)
		return WEFT__MAY_MOVE | WEFT__RESUMES | (link->failover->is_failback ? WEFT__BY_CHOICE : 0);
	return link->token ? WEFT__MAY_MOVE : 0;
}

int weft__link_connect(struct weft__link *link)
{
	struct weft__context *context = link->context;
	struct weft_message message = {.run = runner_connect};
	bool is_new = !link->failover && !link->is_probe;
	int rc;

	message.with.pointers[0] = link;
	message.with.numbers[1] = weft_hash_u64(context->node->incarnation + context->index);
	link->connect.ip.has_next = false;
	link->connect.ip.may_wait = is_new;
	if (is_new) {
		link->token = 0;
		/* A peer that is known to be local needs no failover, which would cost a copy of each message. */
		if ((link->connect.candidate || !link->selector.id) &&
		    weft__failover_has_standby(context->node, weft__link_address_key(link), link->connect.candidate))
			(void)weft__node_draw(context->node, &link->token);
	}
	message.with.numbers[2] = link->connect.candidate | (uint64_t)hello_flags(link) << 8 |
				  (uint64_t)(is_new ? WEFT__ANY_INDEX : link->peer_index) << 16;
	message.with.numbers[3] = link->token;
	rc = weft_worker_post(context->node->runner, &message);
	if (rc == 0)
		link->connect.is_pending = true;
	return rc;
}

void weft__link_connect_over(struct weft__link *link)
{
	weft__connecting_end(link->connect.entry);
	link->connect.entry = NULL;
}

void weft__link_connect_later(struct weft__link *link)
{
	struct weft_worker *worker = link->context->worker;
	uint64_t pause_ns = weft__backoff_next(&link->connect.retry_ns, RETRY_FIRST_NS, RETRY_MAX_NS,
					       link->context->node->incarnation + weft_worker_now(worker));

	weft__link_set_state(link, WEFT__LINK_RETRYING);
	weft_timer_set(worker, &link->connect.retry, weft_worker_now(worker) + pause_ns);
}

static void retry_now(struct weft_timer *timer, void *user)
{
	struct weft__link *link = user;

	(void)timer;
	if (weft__link_connect(link) == 0)
		weft__link_set_state(link, WEFT__LINK_CONNECTING);
	else
		weft__link_connect_later(link);
}

void weft__link_connect_init(struct weft__link *link)
{
	link->connect.retry_ns = 0;
	weft_timer_init(&link->connect.retry, retry_now, link);
	link->connect.refused.run = connect_refused;
}

unsigned int weft__link_first_remote(const struct weft__link *link)
{
	return link->context->node->opts.flags & WEFT__NODE_LAST_ADDRESS_FIRST
		       ? weft__link_candidates(link).count - 1 ?: 1
		       : 1;
}

/* The candidate that follows the link's; 0 when all have been tried. */
static unsigned int next_candidate(const struct weft__link *link)
{
	unsigned int first = weft__link_first_remote(link), next = link->connect.candidate + 1u;

	if (!link->connect.candidate)
		return first;
	if (next >= weft__link_candidates(link).count)
		next = 1;
	return next == first ? 0 : next;
}

void weft__link_connect_done(struct weft__link *link)
{
	/* Candidate 0 is the machine's own driver, and 1 the first address. */
	if (link->connect.candidate && link->connect.candidate != weft__link_first_remote(link))
		weft_log(WEFT_LOG_WARN, "fallback",
			 "peer %s" LINK_LOG_FALLBACK "%s, address %u of those given: those before it failed",
			 link->peer, link->path->port->driver->name, link->connect.candidate);
	link->is_peer_full = link->is_suspect = false;
	link->connect.retry_ns = 0;
}

void weft__link_connect_came(struct weft__link *link)
{
	link->connect.is_pending = false;
	weft__links(link->context)->table.reap_due |= link->state == WEFT__LINK_DOWN;
}

bool weft__link_connect_was_void(struct weft__link *link)
{
	if (!link->connect.is_stale)
		return false;
	link->connect.is_stale = false;
	if (link->state == WEFT__LINK_CONNECTING && weft__link_connect(link) < 0) /* it has been woken since */
		weft__link_connect_later(link);
	return true;
}

/* Tries the next candidate at once, if there is one. */
static bool try_next_candidate(struct weft__link *link, int error)
{
	if (error == -WEFT_EBUSY || error == -WEFT_EAGAIN || link->closing)
		return false;
	link->connect.ip.index = link->connect.ip.has_next ? link->connect.ip.index + 1 : 0;
	if (!link->connect.ip.has_next)
		link->connect.candidate = (uint8_t)next_candidate(link);
	if (link->connect.candidate && link->connect.candidate < weft__link_candidates(link).count &&
	    weft__link_connect(link) == 0)
		return true;
	link->connect.candidate = 0;
	return false;
}

void weft__link_connect_failed(void *port_user, void *request, int error, const char *why)
{
	struct weft__link *link = request, *other;
	/* -WEFT_EAGAIN: what lacks here or there is back in a moment; as a sender's status it means the same. */
	bool passes = error == -WEFT_EBUSY || error == -WEFT_EAGAIN;

	(void)port_user;
	link->connect.error = (int16_t)error;
	weft__link_connect_came(link);
	weft_log(WEFT_LOG_DEBUG, "link", "peer %s error %s why %s", link->peer, weft_error_name(error), why);
	if (link->is_probe) {
		weft__standby_probe_failed(link, error, why);
		return;
	}
	if (weft__link_connect_was_void(link) || weft__failover_connect_failed(link))
		return;
	weft__link_connect_over(link);
	/* The peer has connected to us, perhaps where we do not find it, and that connection stays. If it is still to come, or fails,
	 * we try again. */
	other = weft__link_up_like(link);
	if (other) {
		weft__link_merge(link, other);
		return;
	}
	if (error == -WEFT_ENOSPC && !link->is_peer_full)
		weft_log(WEFT_LOG_WARN, "link",
			 "peer %s takes no more links action raise its links_max (WEFT_LINKS_MAX)", link->peer);
	link->is_peer_full |= error == -WEFT_ENOSPC;
	if (try_next_candidate(link, error))
		return;
	if (error == -WEFT_EBUSY)
		link->connect.retry_ns = RETRY_MAX_NS;
	if ((!passes && !weft__senders_lose_impatient(link, error)) || link->closing) {
		weft__link_end(link, error);
		return;
	}
	weft__link_connect_later(link);
}
