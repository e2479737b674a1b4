/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The fabric's share of a turn: it polls the ports, handles their frames, runs the callbacks that are due, and sends what is due.
 */
#include "channel/backlog.h"
#include "channel/loan.h"
#include "channel/placing.h"
#include "channel/receive.h"
#include "channel/sender.h"
#include "channel/transfer_share.h"
#include "link/flush.h"
#include "link/promise.h"
#include "link/table.h"
#include "node/worker.h"
#include "path/path.h"

#include <sched.h>
#include <sys/param.h>
#include <weft/assert.h>
#include <weft_internal/worker.h>

#define CALLBACKS_A_TURN 32
/* What one turn copies of staged sends, so that urgent messages wait for at most so much; less while messages come in. */
#define CALM_BUDGET_BYTES ((size_t)64 * 1024)
#define LIVELY_BUDGET_BYTES ((size_t)2 * 1024)
#define NETWORKED_BUDGET_BYTES ((size_t)8 * 1024) /* beside urgent messages; each turn costs more */
#define CALM_TURNS 256
#define READ_AHEAD_BURSTS 4096 /* a network may return one request or cancellation at a time */
#define READ_AHEAD_MISSES 64   /* bursts in a row without either */
#define READ_AHEAD_FLUSH 32    /* bursts, after which the ACKs leave: else the senders would retransmit */
#define SERVE_MIN_NS UINT64_C(1000000)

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
static unsigned int reap_lent(struct weft__context *context, bool with_networks)
{
	unsigned int count = 0;

	for (unsigned int i = 0; i < context->port_count; i++) {
		if (!with_networks && context->node->rails[i].datagrams)
			continue;
		reap_port(context, context->ports[i]);
		count += context->node->rails[i].datagrams && weft__path_has_unread(context->ports[i]);
	}
	return count;
}

static unsigned int serve_backlog(struct weft__context *context);

/* The rare parts of a turn. */
static __attribute__((noinline)) unsigned int poll_seldom(struct weft__context *context, bool with_networks)
{
	unsigned int count = 0;

	if (weft__channels(context)->backlog.count)
		count += serve_backlog(context);
	if (context->ops.lent_count)
		count += reap_lent(context, with_networks);
	if (!weft_list_empty(&context->ops.finished))
		count += weft__ops_run_finished(context, CALLBACKS_A_TURN);
	if (!weft_list_empty(&weft__channels(context)->senders.events))
		count += weft__senders_run_events(context, CALLBACKS_A_TURN);
	if (weft__channels(context)->endpoints.is_due)
		count += weft__endpoints_run(context, CALLBACKS_A_TURN);
	if (weft__links(context)->table.reap_due && !weft__channels(context)->burst.depth) {
		weft__loans_leave_ended_links(context);
		weft__links_reap(context);
	}
	if (weft__links(context)->promises.feed_left)
		count += weft__promises_feed(context);
	return count;
}

static size_t copy_budget(struct weft__context *context)
{
	if (weft__worker_of(context)->calm_turns >= CALM_TURNS)
		return CALM_BUDGET_BYTES;
	if (!context->has_networks || weft__worker_of(context)->cadence.is_network_idle)
		return LIVELY_BUDGET_BYTES;
	for (unsigned int i = 0; i < context->port_count; i++)
		if (context->node->rails[i].datagrams && weft__path_is_low_latency(context->ports[i]))
			return NETWORKED_BUDGET_BYTES;
	return CALM_BUDGET_BYTES;
}

static unsigned int context_poll(void *user);

/* Replaces context_poll during a burst, so that ordinary turns need not check for a handler that polls. */
static unsigned int nested_poll(void *user)
{
	weft__receive_rest(user);
	weft__worker_of(user)->poller.poll = context_poll;
	return 1 + context_poll(user);
}

static __attribute__((noinline)) unsigned int receive_burst(struct weft__context *context, unsigned int rail,
							    unsigned int count)
{
	weft__worker_of(context)->poller.poll = nested_poll;
	weft__receive_burst(context, rail, count);
	weft__worker_of(context)->poller.poll = context_poll;
	return count;
}

static inline __attribute__((always_inline)) unsigned int receive_from(struct weft__context *context, unsigned int rail)
{
	struct weft_port *port = context->ports[rail];
	unsigned int count = port->rx(port, weft__channels(context)->burst.frames, WEFT__RX_BURST);

	if (WEFT_LIKELY(count == 1 && weft__receive_lone(context)))
		return 1;
	return count ? receive_burst(context, rail, count) : 0;
}

static __attribute__((noinline)) unsigned int receive_from_network(struct weft__context *context, unsigned int rail)
{
	unsigned int count = receive_from(context, rail);

	if (context->node->rails[rail].datagrams)
		return count + weft__receive_offer(context, context->ports[rail]);
	return count + (context->ports[rail]->driver->offer ? weft__receive_driver_offers(context->ports[rail]) : 0);
}

/* Returns whether anything has arrived, if only a probe or an ACK. */
static bool read_port(struct weft__context *context, unsigned int rail)
{
	return receive_from_network(context, rail) ||
	       (context->node->rails[rail].datagrams && weft__path_has_received(context->ports[rail]));
}

/* Reads what has arrived, so that no request runs whose cancellation is behind it. */
static bool read_ahead(struct weft__context *context)
{
	const struct weft__backlog *backlog = &weft__channels(context)->backlog;
	unsigned int bursts = 0;

	for (unsigned int misses = 0;
	     bursts < READ_AHEAD_BURSTS && misses < READ_AHEAD_MISSES && weft__backlog_reads_ahead(context); bursts++) {
		uint64_t arrivals = backlog->arrivals;
		bool has_read = false;

		for (unsigned int rail = 0; rail < context->port_count; rail++)
			has_read |= read_port(context, rail);
		if (!has_read)
			break;
		misses = backlog->arrivals == arrivals ? misses + 1 : 0;
		if ((bursts + 1) % READ_AHEAD_FLUSH == 0)
			weft__batch_flush(context);
	}
	return bursts;
}

/*
 * The backlog gets as much time as passes between two turns: timers run between slow handlers, and a program that polls
 * rarely still keeps up. The turn ends early for a reply that waits, but always leaves room for the next turn's bursts.
 */
static __attribute__((noinline)) unsigned int serve_backlog(struct weft__context *context)
{
	struct weft__channels *channels = weft__channels(context);
	uint64_t now_ns = weft_worker_renew_now(context->worker);
	uint64_t turn = weft__worker_turn_count(context->worker);
	uint64_t gap_ns = (now_ns - channels->backlog.served_ns) / MAX(turn - weft__worker_of(context)->served_turn, 1);
	uint64_t until_ns = now_ns + MAX(gap_ns, SERVE_MIN_NS);
	unsigned int count = 0, served;

	/* A turn runs only a few timers, and each client has one. So timers get up to as much time as the handlers took. */
	if (now_ns < weft__worker_of(context)->timers_until_ns && weft__worker_has_due_timers(context->worker) &&
	    !weft__backlog_is_full(context))
		return 0;
	do {
		count += read_ahead(context);
		if (channels->transfer_share.until_ns)
			weft__transfer_share_update(context);
		do {
			served = weft__backlog_run(context);
			count += served;
		} while (served && weft__backlog_is_full(context));
	} while (served && channels->backlog.count && count < 2 * WEFT__RX_BURST && !channels->replies.link_count &&
		 weft_worker_now(context->worker) < until_ns);
	channels->backlog.served_ns = weft_worker_now(context->worker);
	weft__worker_of(context)->served_turn = turn;
	weft__worker_of(context)->timers_until_ns = 2 * channels->backlog.served_ns - now_ns;
	if (channels->transfer_share.handler_ns)
		weft__transfer_share_begin(context);
	if (!served && channels->replies.link_count) /* the replies that hold it up may leave later in this turn */
		weft__context_retry_soon(context);
	return count;
}

static __attribute__((noinline)) unsigned int send_and_copy(struct weft__context *context, bool is_lively)
{
	struct weft__worker *worker = weft__worker_of(context);
	unsigned int count = 0;

	worker->calm_turns = is_lively ? 0 : worker->calm_turns + (worker->calm_turns < CALM_TURNS);
	if (!weft_list_empty(&weft__channels(context)->placing))
		count += weft__placing_run(context, copy_budget(context));
	return count + weft__links_flush(context, copy_budget(context));
}

static inline bool has_rare_work(struct weft__context *context)
{
	struct weft__channels *channels = weft__channels(context);
	struct weft__links *links = weft__links(context);

	return WEFT_UNLIKELY(context->ops.lent_count | links->promises.feed_left | channels->backlog.count) ||
	       WEFT_UNLIKELY(links->table.reap_due | channels->endpoints.is_due) ||
	       WEFT_UNLIKELY(!weft_list_empty(&context->ops.finished)) ||
	       WEFT_UNLIKELY(!weft_list_empty(&channels->senders.events));
}

static inline bool has_sends_or_copies(struct weft__context *context)
{
	return WEFT_UNLIKELY(!weft_list_empty(&weft__links(context)->busy)) ||
	       WEFT_UNLIKELY(!weft_list_empty(&weft__channels(context)->placing));
}

/* What follows receiving `count` frames. Sets *has_copied if a large message has advanced. */
static inline __attribute__((always_inline)) unsigned int finish_turn(struct weft__context *context, unsigned int count,
								      bool with_networks, bool *has_copied)
{
	struct weft__links *links = weft__links(context);
	struct weft_port *own;

	if (WEFT_UNLIKELY(has_rare_work(context)))
		count += poll_seldom(context, with_networks);
	if (has_sends_or_copies(context)) {
		*has_copied = send_and_copy(context, count);
		count += *has_copied;
	}
	own = context->ports[0];
	if (own->flush_due)
		own->flush(own);
	return count + (links->promises.feed_left > 0); /* then there is work for the next turn */
}

/* Returns whether packets have moved since the last turn. */
static inline bool flush_networks(struct weft__context *context)
{
	struct weft__worker *worker = weft__worker_of(context);
	uint64_t packet_count = 0;

	for (unsigned int i = 1; i < context->port_count; i++) {
		if (context->ports[i]->flush_due)
			context->ports[i]->flush(context->ports[i]);
		if (context->node->rails[i].datagrams)
			packet_count += weft__path_packet_count(context->ports[i]);
	}
	if (packet_count == worker->packet_count)
		return false;
	worker->packet_count = packet_count;
	worker->cadence.has_network_traffic = true;
	worker->cadence.is_network_idle = false;
	return true;
}

/*
 * What follows receiving `count` frames from the first port. A verbs port is always polled: that makes no system call, and its
 * reads progress without a frame to show for it.
 */
static inline __attribute__((always_inline)) unsigned int continue_turn(struct weft__context *context,
									unsigned int count, bool with_networks)
{
	bool has_copied;

	if (count)
		weft__worker_of(context)->cadence.has_local_traffic = true;
	if (WEFT_UNLIKELY(context->node->rails[0].datagrams)) /* in a simulation */
		count += weft__receive_offer(context, context->ports[0]);
	for (unsigned int i = 1; i < context->port_count; i++)
		if (with_networks || !context->node->rails[i].datagrams)
			count += receive_from_network(context, i);
	count = finish_turn(context, count, with_networks, &has_copied);
	return flush_networks(context) && !count ? 1 : count;
}

static inline bool is_update_due(const struct weft__worker *worker)
{
	return weft_clock_ticks() - worker->cadence_ticks > worker->cadence_step_ticks;
}

/* Whether a sender waits for a handshake or its first credit, and not for a peer or channel that is known to be missing. */
static bool is_sender_connecting(struct weft__context *context)
{
	WEFT_LIST_FOR_EACH(at, &weft__links(context)->table.all) {
		struct weft__link *link = WEFT_CONTAINER_OF(at, struct weft__link, in_context);

		if (link->state == WEFT__LINK_RETRYING || link->state == WEFT__LINK_DORMANT)
			continue;
		WEFT_LIST_FOR_EACH(entry, &link->users.senders) {
			struct weft_sender *sender = WEFT_CONTAINER_OF(entry, struct weft_sender, in_link);

			if (sender->status == -WEFT_EAGAIN && !sender->lanes[0].no_channel)
				return true;
		}
	}
	return false;
}

/* Otherwise each step of a connect would wait for the next call. These are whole turns, as the runner reports by work items. */
static unsigned int await_connects(struct weft__context *context, uint64_t until_ns)
{
	struct weft__worker *worker = weft__worker_of(context);
	unsigned int count = 0, rare_score = worker->cadence.rare_score;

	worker->is_awaiting_connects = true;
	while (is_sender_connecting(context) && weft_worker_renew_now(context->worker) < until_ns) {
		unsigned int done = weft_worker_poll(context->worker);

		if (!done)
			sched_yield(); /* the runner may need this core */
		count += done;
	}
	worker->is_awaiting_connects = false;
	worker->cadence.rare_score = rare_score; /* those turns were not the caller's */
	return count;
}

/* Polls a network that the last turn has left out, and lets a caller that polls rarely catch up. */
static __attribute__((noinline)) unsigned int update_cadence(struct weft__context *context, unsigned int done,
							     bool has_skipped_networks)
{
	struct weft__worker *worker = weft__worker_of(context);
	uint64_t now_ns = weft_worker_renew_now(context->worker);
	uint64_t connect_wait_ns = weft__cadence_connect_wait_ns(&worker->cadence, now_ns);
	uint64_t until_ns = weft__cadence_update(&worker->cadence, now_ns);
	unsigned int count = done;

	if (worker->nest.outer) /* its polls of the network may serve other processes too */
		worker->cadence.is_network_idle = false;
	while (has_skipped_networks || (done && worker->cadence.updated_ns < until_ns)) {
		has_skipped_networks = false;
		done = continue_turn(context, receive_from(context, 0), true);
		count += done;
		if (until_ns)
			worker->cadence.updated_ns = weft_worker_renew_now(context->worker);
	}
	if (connect_wait_ns && context->has_networks && !worker->is_awaiting_connects)
		count += await_connects(context, now_ns + connect_wait_ns);
	worker->cadence_ticks = weft_clock_ticks();
	return count;
}

static inline unsigned int check_cadence(struct weft__context *context, unsigned int count, bool is_network_idle)
{
	struct weft__worker *worker = weft__worker_of(context);

	/* The caller of a busy turn may have a reply to send, which should not wait for the clock. */
	worker->has_skipped_clock = count && !worker->has_skipped_clock && !worker->cadence.rare_score;
	if (!worker->has_skipped_clock && WEFT_UNLIKELY(is_update_due(worker)))
		return update_cadence(context, count, is_network_idle);
	return count;
}

static __attribute__((noinline)) unsigned int finish_network_turn(struct weft__context *context, unsigned int count)
{
	bool is_network_idle = weft__worker_of(context)->cadence.is_network_idle;

	return check_cadence(context, continue_turn(context, count, !is_network_idle), is_network_idle);
}

static inline bool has_work(struct weft__context *context)
{
	return has_rare_work(context) || has_sends_or_copies(context) || WEFT_UNLIKELY(context->ports[0]->flush_due);
}

/* Whether a turn would do nothing for the networks. */
static inline bool are_networks_idle(struct weft__context *context)
{
	uint64_t packet_count = 0;

	if (!weft__worker_of(context)->cadence.is_network_idle || context->node->rails[0].datagrams)
		return false;
	for (size_t i = 1; i < context->port_count; i++) {
		if (!context->node->rails[i].datagrams || context->ports[i]->flush_due)
			return false;
		packet_count += weft__path_packet_count(context->ports[i]);
	}
	return packet_count == weft__worker_of(context)->packet_count;
}

static __attribute__((noinline)) unsigned int finish_with_networks(struct weft__context *context, unsigned int count)
{
	if (!are_networks_idle(context) || has_work(context))
		return finish_network_turn(context, count);
	if (count)
		weft__worker_of(context)->cadence.has_local_traffic = true;
	return check_cadence(context, count, true);
}

static __attribute__((noinline)) unsigned int finish_local_turn(struct weft__context *context, unsigned int count)
{
	bool has_copied = false;

	count = finish_turn(context, count, true, &has_copied);
	if (WEFT_UNLIKELY(has_copied) && is_update_due(weft__worker_of(context)))
		return update_cadence(context, count, false);
	return count;
}

/* Flattened, so that a lone message is received without another call. */
static __attribute__((flatten, noinline)) unsigned int context_poll(void *user)
{
	struct weft__context *context = user;
	unsigned int count = receive_from(context, 0);

	if (WEFT_UNLIKELY(context->has_networks))
		return finish_with_networks(context, count);
	return has_work(context) ? finish_local_turn(context, count) : count;
}

static void context_arm(void *user)
{
	struct weft__context *context = user;

	for (unsigned int i = 0; i < context->port_count; i++)
		context->ports[i]->driver->arm(context->ports[i], true);
	/* The turns before and after a sleep poll everything. */
	weft__worker_of(context)->cadence = (struct weft__cadence){
		.network_ns = weft__worker_of(context)->cadence.network_ns};
}

static void context_disarm(void *user)
{
	struct weft__context *context = user;

	for (unsigned int i = 0; i < context->port_count; i++)
		context->ports[i]->driver->arm(context->ports[i], false);
	/* The sleep is not a gap between calls. */
	weft__worker_of(context)->cadence.updated_ns = weft_clock_now(weft_worker_clock(context->worker));
	weft__channels(context)->backlog.served_ns = weft__worker_of(context)->cadence.updated_ns;
}

struct weft_poller weft__context_poller(struct weft__context *context)
{
	bool is_virtual = weft_clock_is_virtual(weft_worker_clock(context->worker));

	weft__worker_of(context)->cadence_step_ticks = is_virtual ? UINT64_MAX
								  : (uint64_t)(WEFT__CADENCE_NS /
									       weft_clock_ticks_to_ns(1));
	return (struct weft_poller){.poll = context_poll,
				    .arm = context_arm,
				    .disarm = context_disarm,
				    .user = context};
}
