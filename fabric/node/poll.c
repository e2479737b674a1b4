/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The fabric's share of a turn: it polls the ports, handles their frames, runs the callbacks that are due, and sends what is due.
 */
#include "channel/placing.h"
#include "channel/receive.h"
#include "channel/sender.h"
#include "link/flush.h"
#include "link/promise.h"
#include "link/table.h"
#include "node/worker.h"
#include "path/path.h"

#include <weft/assert.h>

#define CALLBACKS_A_TURN 32
/* What one turn copies of staged sends, so that urgent messages wait for at most so much; less while messages come in. */
#define CALM_BUDGET_BYTES ((size_t)64 * 1024)
#define LIVELY_BUDGET_BYTES ((size_t)2 * 1024)
#define NETWORKED_BUDGET_BYTES ((size_t)8 * 1024) /* lively too, but each turn costs more */
#define CALM_TURNS 256

static void reap_port(struct weft__context *context, struct weft_port *port)
{
	uint64_t cookies[CALLBACKS_A_TURN];
	unsigned int count = port->reap(port, cookies, CALLBACKS_A_TURN);

	for (unsigned int i = 0; i < count; i++)
		if (cookies[i]) {
			WEFT_DASSERT(context->ops.lent_count > 0);
			context->ops.lent_count--;
			weft__op_home((struct weft_op *)(uintptr_t)cookies[i]);
		}
}

/* Whoever looks for acknowledgements may find more: returns at how many ports. */
static unsigned int reap_lent(struct weft__context *context)
{
	unsigned int count = 0;

	for (unsigned int i = 0; i < context->port_count; i++) {
		reap_port(context, context->ports[i]);
		count += context->node->rails[i].datagrams && weft__path_has_unread(context->ports[i]);
	}
	return count;
}

/* The rare parts of a turn. */
static __attribute__((noinline)) unsigned int poll_seldom(struct weft__context *context)
{
	unsigned int count = 0;

	if (context->ops.lent_count)
		count += reap_lent(context);
	if (!weft_list_empty(&context->ops.finished))
		count += weft__ops_run_finished(context, CALLBACKS_A_TURN);
	if (!weft_list_empty(&weft__channels(context)->senders.events))
		count += weft__senders_run_events(context, CALLBACKS_A_TURN);
	if (weft__channels(context)->endpoints.is_due)
		count += weft__endpoints_run(context, CALLBACKS_A_TURN);
	if (weft__links(context)->table.reap_due)
		weft__links_reap(context);
	if (weft__links(context)->promises.feed_left)
		count += weft__promises_feed(context);
	return count;
}

static size_t copy_budget(struct weft__context *context)
{
	if (weft__worker_of(context)->calm_turns >= CALM_TURNS)
		return CALM_BUDGET_BYTES;
	return context->has_networks ? NETWORKED_BUDGET_BYTES : LIVELY_BUDGET_BYTES;
}

static inline __attribute__((always_inline)) unsigned int receive_from(struct weft__context *context,
								       struct weft_port *port)
{
	struct weft__channels *channels = weft__channels(context);
	unsigned int count = port->rx(port, channels->burst.frames, WEFT__RX_BURST);

	channels->burst.count = count;
	for (unsigned int i = 0; i < count; i++) {
		const struct weft_rx_frame *frame = &channels->burst.frames[i];
		struct weft__link *link = frame->path->user;

		channels->burst.next = i + 1;
		/* A frame before this one may have ended the link. */
		if (link && link->state == WEFT__LINK_UP)
			weft__receive(link, frame);
	}
	channels->burst.count = 0;
	if (WEFT_UNLIKELY(channels->replies.is_flush_due)) {
		channels->replies.is_flush_due = false;
		channels->replies.batch_count = 0;
		port->flush(port);
	}
	return count;
}

static __attribute__((noinline)) unsigned int receive_from_networks(struct weft__context *context)
{
	unsigned int count = 0;

	for (unsigned int i = 1; i < context->port_count; i++)
		count += receive_from(context, context->ports[i]);
	for (unsigned int i = 0; i < context->port_count; i++) /* in a simulation the first is a network */
		count += context->node->rails[i].datagrams && weft__receive_offer(context, context->ports[i]);
	return count;
}

static __attribute__((noinline)) void flush_networks(struct weft__context *context)
{
	for (unsigned int i = 1; i < context->port_count; i++)
		if (context->ports[i]->flush_due)
			context->ports[i]->flush(context->ports[i]);
}

static unsigned int context_poll(void *user)
{
	struct weft__context *context = user;
	struct weft__channels *channels = weft__channels(context);
	struct weft__links *links = weft__links(context);
	struct weft_port *own = context->ports[0];
	unsigned int count = receive_from(context, own);

	if (WEFT_UNLIKELY(context->has_networks))
		count += receive_from_networks(context);
	if (WEFT_UNLIKELY(context->ops.lent_count | links->table.reap_due | channels->endpoints.is_due |
			  !weft_list_empty(&context->ops.finished) | !weft_list_empty(&channels->senders.events) |
			  (links->promises.feed_left > 0)))
		count += poll_seldom(context);
	if (WEFT_UNLIKELY(!weft_list_empty(&links->busy) || !weft_list_empty(&channels->placing))) {
		struct weft__worker *worker = weft__worker_of(context);

		worker->calm_turns = count ? 0 : worker->calm_turns + (worker->calm_turns < CALM_TURNS);
		if (!weft_list_empty(&channels->placing))
			count += weft__placing_run(context, copy_budget(context));
		count += weft__links_flush(context, copy_budget(context));
	}
	if (own->flush_due)
		own->flush(own);
	if (WEFT_UNLIKELY(context->has_networks))
		flush_networks(context);
	return count + (links->promises.feed_left > 0); /* then there is work for the next turn */
}

static void context_arm(void *user)
{
	struct weft__context *context = user;

	for (unsigned int i = 0; i < context->port_count; i++)
		context->ports[i]->driver->arm(context->ports[i], true);
}

static void context_disarm(void *user)
{
	struct weft__context *context = user;

	for (unsigned int i = 0; i < context->port_count; i++)
		context->ports[i]->driver->arm(context->ports[i], false);
}

struct weft_poller weft__context_poller(struct weft__context *context)
{
	return (struct weft_poller){.poll = context_poll,
				    .arm = context_arm,
				    .disarm = context_disarm,
				    .user = context};
}
