/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opening and closing senders, and waiting for them.
 */
#include "channel/sender.h"

#include "channel/endpoint.h"
#include "channel/request.h"
#include "context/upcalls.h"
#include "link/pending.h"
#include "link/tx.h"
#include "path/path.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/hash.h>
#include <weft/opts.h>
#include <weft_internal/ciphers.h>
#include <weft_internal/requests.h>

void weft_sender_opts_init(struct weft_sender_opts *opts, size_t size)
{
	const struct weft_sender_opts defaults = {0};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

static void init_lists(struct weft_sender *sender)
{
	weft_list_init(&sender->in_link);
	weft_list_init(&sender->in_events);
	weft_list_init(&sender->in_blocked);
	weft_list_init(&sender->in_requesters);
	for (unsigned int i = 0; i < sender->lane_count; i++) {
		weft_list_init(&sender->lanes[i].unacked);
		weft_list_init(&sender->lanes[i].copies);
		weft_list_init(&sender->lanes[i].dirty);
		weft_list_init(&sender->lanes[i].staged);
		weft_list_init(&sender->lanes[i].in_staged);
	}
}

/* Errors of weft_node_set_peer. */
static int init_selector(struct weft__selector *selector, struct weft__node_core *node,
			 const struct weft_sender_opts *opts)
{
	*selector = (struct weft__selector){.id = opts->peer_id};
	selector->has_uid = opts->has_peer_uid && opts->peer_id && !opts->addresses;
	selector->uid = selector->has_uid ? opts->peer_uid : 0;
	if (!opts->addresses)
		return 0;
	/* Named after the addresses, so that all nodes behind a shared network take one entry, however often they restart. */
	snprintf(selector->address_key, sizeof selector->address_key, "-.%013" PRIx64,
		 weft_hash_string(opts->addresses) >> 12);
	return weft__node_set_peer(node, selector->address_key, opts->addresses);
}

int weft__sender_join_link(struct weft_sender *sender)
{
	struct weft__link *link;
	int rc = weft__link_to(sender->context, sender->peer, &sender->selector, &link);

	for (unsigned int i = 0; rc == 0 && i < sender->lane_count; i++) {
		sender->lanes[i].sender = sender;
		sender->lanes[i].class_ = sender->class_;
		sender->lanes[i].tolerates_loss = sender->endpoint->channel->opts.tolerates_loss;
		rc = weft__tx_lane_open(link, &sender->lanes[i]);
	}
	if (rc < 0) {
		for (unsigned int i = 0; i < sender->lane_count; i++)
			weft__tx_lane_close(&sender->lanes[i], -WEFT_ECLOSED);
		return rc;
	}
	sender->link = link;
	sender->status = -WEFT_EAGAIN;
	weft_list_push_back(&link->users.senders, &sender->in_link);
	return 0;
}

int weft__sender_open_as(struct weft_worker *worker, struct weft_channel *channel, struct weft__remote_end remote,
			 const char *peer, const struct weft_sender_opts *opts, struct weft_sender **out)
{
	struct weft__context *context = weft__context_of(worker);
	struct weft__endpoint *endpoint;
	struct weft_sender *sender;
	struct weft_sender_opts full;
	int rc = weft__context_check_thread(context, "weft_sender_open");

	if (rc == 0)
		rc = WEFT_OPTS_TAKE(weft_sender_opts, &full, opts);
	if (rc < 0)
		return rc;
	if (!peer || strlen(peer) > 2 * WEFT_NAME_MAX + 1)
		return weft_set_error(WEFT_EINVAL, "a peer's name is NODE or NODE/WORKER, each at most %d bytes",
				      WEFT_NAME_MAX);
	if (remote.channel && !weft__name_valid(remote.channel))
		return weft_set_error(WEFT_EINVAL, "\"%s\" is not a valid channel name", remote.channel);
	if (context->closing)
		return weft_set_error(WEFT_ECLOSED, "no sender to \"%s\": the worker is being closed", peer);
	endpoint = weft__endpoint_of(context, channel);
	if (!endpoint)
		return weft_set_error(WEFT_EINVAL, "channel \"%s\" has not reached this worker: poll the worker first",
				      channel->name);
	sender = calloc(1, sizeof *sender + channel->opts.lanes * sizeof *sender->lanes + strlen(peer) + 1 +
				   (remote.channel ? WEFT_NAME_MAX + 1 : 0));
	if (!sender)
		return weft_set_error(WEFT_ENOMEM, "no memory for a sender to \"%s\"", peer);
	sender->context = context;
	sender->endpoint = endpoint;
	sender->opts = full;
	sender->peer = strcpy((char *)&sender->lanes[channel->opts.lanes], peer);
	sender->drain_key = remote.drain_key;
	sender->has_remote_channel = remote.channel;
	if (remote.channel)
		snprintf(strchr((char *)&sender->lanes[channel->opts.lanes], 0) + 1, WEFT_NAME_MAX + 1, "%s",
			 remote.channel);
	sender->lane_count = (uint8_t)channel->opts.lanes;
	sender->lane0 = &sender->lanes[0];
	sender->class_ = weft__class_of(channel->opts.priority);
	sender->delivery = (uint8_t)channel->opts.delivery;
	sender->max_message_bytes = channel->opts.max_message_bytes;
	init_lists(sender);
	rc = init_selector(&sender->selector, context->node, &full);
	sender->selector.worker = (uint8_t)remote.worker;
	if (rc == 0 && full.addresses && full.inbound_incarnation)
		weft__link_claim_inbound(context, peer, full.inbound_incarnation, &sender->selector);
	if (rc == 0)
		rc = weft__sender_join_link(sender);
	if (rc < 0) {
		free(sender);
		return rc;
	}
	sender->link->may_use_inbound |= full.addresses && full.inbound_incarnation;
	weft_list_push_back(&endpoint->senders, &sender->in_endpoint);
	*out = sender;
	return 0;
}

int weft_sender_open(struct weft_worker *worker, struct weft_channel *channel, const char *peer,
		     const struct weft_sender_opts *opts, struct weft_sender **out)
{
	return weft__sender_open_as(worker, channel, (struct weft__remote_end){0}, peer, opts, out);
}

/* What the driver has not taken is dropped with the lanes. */
void weft__sender_close_lanes(struct weft_sender *sender, int cause)
{
	uint64_t bytes = 0;

	for (unsigned int i = 0; i < sender->lane_count; i++)
		bytes += sender->lanes[i].tolerates_loss ? 0 : weft__lane_queued_bytes(&sender->lanes[i]);
	if (sender->link && !sender->link->end_reported)
		weft__link_report_loss(sender->link, bytes, cause);
	for (unsigned int i = 0; i < sender->lane_count; i++)
		weft__tx_lane_close(&sender->lanes[i], cause);
}

void weft__sender_free_requests(struct weft_sender *sender)
{
	free(sender->requests);
	free(sender->request_time);
	sender->requests = NULL;
	sender->request_time = NULL;
}

void weft_sender_close(struct weft_sender **sender_ptr)
{
	struct weft_sender *sender = *sender_ptr;

	if (!sender)
		return;
	*sender_ptr = NULL;
	if (weft__node_forked(sender->context->node))
		return;
	WEFT__ASSERT_OWNER(sender->context);
	weft__requests_end(sender, -WEFT_ECLOSED);
	weft__sender_close_lanes(sender, -WEFT_ECLOSED);
	/* The callbacks of what just ended still know the sender's user; nothing refers to the sender itself. */
	weft_list_remove(&sender->in_link);
	weft_list_remove(&sender->in_endpoint);
	weft_list_remove(&sender->in_events);
	weft_list_remove(&sender->in_blocked);
	weft_list_remove(&sender->in_requesters);
	if (sender->link && sender->link->state == WEFT__LINK_DORMANT && weft_list_empty(&sender->link->users.senders))
		weft__link_end(sender->link, -WEFT_ECLOSED); /* nobody is left who could wake it */
	weft__sender_free_requests(sender);
	free(sender);
}

/* For who waits: there is an outcome, or the link has to be woken. */
static bool has_news(void *user)
{
	const struct weft_sender *sender = user;

	return sender->status != -WEFT_EAGAIN || (sender->parked && sender->link->state == WEFT__LINK_DORMANT);
}

/* A peer that is at a resource limit refuses a connection with the same codes as we do. */
static const char *whose_limit(int error)
{
	if (error == -WEFT_ENOSPC)
		return ": the peer may be at its links_max (WEFT_LINKS_MAX)";
	return error == -WEFT_EMFILE || error == -WEFT_ENOMEM ? ", in the peer's process or in this one" : "";
}

/* A sender that waits for its peer keeps trying at a resource limit too. The text of errno makes the message name the limit. */
static int time_out(const struct weft_sender *sender)
{
	bool is_up = sender->link && sender->link->state == WEFT__LINK_UP;
	int error = sender->link && !is_up && sender->link->connect.error ? sender->link->connect.error
									  : sender->last_cause;

	if (!is_up && (error == -WEFT_EMFILE || error == -WEFT_ENOMEM))
		return weft_set_error(WEFT_ETIMEDOUT, "no connection to \"%s\" in time: %s%s", sender->peer,
				      strerror(-error), whose_limit(error));
	if (weft__sender_is_peer_full(sender))
		return weft_set_error(WEFT_ETIMEDOUT,
				      "no connection to \"%s\" in time: it is at its links_max (WEFT_LINKS_MAX)",
				      sender->peer);
	if (error == -WEFT_EMSGSIZE)
		return weft_set_error(WEFT_ETIMEDOUT, "no connection to \"%s\" in time: the route's MTU is too small",
				      sender->peer);
	if (!is_up)
		return weft_set_error(WEFT_ETIMEDOUT, "no connection to \"%s\" in time: %s", sender->peer,
				      error ? weft_error_text(error) : "it has not answered");
	return weft_set_error(WEFT_ETIMEDOUT, "\"%s\" has not opened channel \"%s\" in time", sender->peer,
			      sender->endpoint->channel->name);
}

int weft_sender_wait(struct weft_sender *sender, uint64_t deadline_ns)
{
	struct weft_worker *worker = sender->context->worker;
	int rc = weft__context_check_thread(sender->context, "weft_sender_wait");

	if (rc < 0)
		return rc;
	/* A turn inside a handler would take the message away under it, and hand out later ones first. */
	if (weft_worker_in_callback(worker))
		return weft_set_error(WEFT_EINVAL, "cannot wait for a sender inside a callback: use its on_event");
	while (sender->status == -WEFT_EAGAIN) {
		if (sender->parked)
			weft__link_wake(sender->link);
		if (weft_clock_now(weft_worker_clock(worker)) >= deadline_ns)
			return time_out(sender);
		if (sender->context->node->simulation)
			weft__node_simulate(sender->context->node, deadline_ns, has_news, sender);
		else
			weft_worker_turn(worker, deadline_ns);
	}
	if (sender->status < 0 && *sender->stranger)
		weft_set_error(sender->status, "no sender to \"%s\": \"%s\" answers at its address", sender->peer,
			       sender->stranger);
	else if (sender->status < 0)
		weft_set_error(sender->status, "no sender to \"%s\": %s%s", sender->peer,
			       weft_error_text(sender->status), whose_limit(sender->status));
	return sender->status;
}

int weft_sender_status(const struct weft_sender *sender)
{
	if (weft__node_forked(sender->context->node))
		return weft__node_fork_check(sender->context->node);
	WEFT__ASSERT_OWNER(sender->context);
	/* Closed for being idle is as good as ready: a send opens it. So is one whose path is being exchanged. */
	if (sender->parked && (sender->link->state == WEFT__LINK_DORMANT ||
			       sender->link->state == WEFT__LINK_FAILOVER || sender->link->state == WEFT__LINK_UP))
		return 0;
	return sender->status;
}

void weft_sender_abort_peer(struct weft_sender *sender)
{
	if (weft__node_forked(sender->context->node))
		return;
	WEFT__ASSERT_OWNER(sender->context);
	if (sender->link)
		weft__link_abort_peer(sender->link);
}

unsigned int weft__sender_peer_workers(const struct weft_sender *sender)
{
	return sender->link ? sender->link->peer_worker_count : 0;
}

unsigned int weft__sender_outstanding(const struct weft_sender *sender)
{
	return sender->requests_out;
}

bool weft__sender_has_pending(const struct weft_sender *sender)
{
	for (unsigned int i = 0; i < sender->lane_count; i++)
		if (weft__lane_queued_bytes(&sender->lanes[i]) || !weft_list_empty(&sender->lanes[i].unacked))
			return true;
	return sender->requests_out;
}

bool weft__sender_reopen(struct weft_sender *sender)
{
	if (sender->parked)
		weft__link_wake(sender->link);
	return sender->status == 0;
}

/* Shared memory and verbs report a peer's exit by themselves. */
void weft__sender_suspect_peer(struct weft_sender *sender)
{
	if (!sender->link)
		return;
	sender->link->is_suspect = true;
	if (sender->link->state == WEFT__LINK_UP && weft__link_ends_with_acks(sender->link))
		weft__path_suspect_peer(sender->link->path);
}

bool weft__sender_is_peer_full(const struct weft_sender *sender)
{
	return sender->link && sender->link->is_peer_full;
}

const char *weft_sender_cipher(const struct weft_sender *sender)
{
	struct weft__path_metrics sample = {0};

	WEFT__ASSERT_OWNER(sender->context);
	if (sender->status == 0 && weft__link_ends_with_acks(sender->link))
		weft__path_sample(sender->path, &sample);
	return weft__aead_name((unsigned int)sample.cipher);
}

bool weft_sender_has_unsent(const struct weft_sender *sender)
{
	WEFT__ASSERT_OWNER(sender->context);
	return sender->status == 0 && weft__link_ends_with_acks(sender->link) && weft__path_has_unsent(sender->path);
}

const char *weft_sender_stranger(const struct weft_sender *sender)
{
	return *sender->stranger ? sender->stranger : NULL;
}

const char *weft_sender_peer(const struct weft_sender *sender)
{
	return sender->peer;
}

void *weft_sender_user(const struct weft_sender *sender)
{
	return sender->opts.user;
}
