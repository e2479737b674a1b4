/* SPDX-License-Identifier: Apache-2.0 */
/* Channels and senders, and sending through senders and publishers. */
#include "nif.h"

#include <string.h>

/* Longer messages are gathered in a loan, which saves a copy. */
#define GATHER_BYTES 4096
#define WINDOW_MESSAGES 256
/* A channel that turns passive must hold every sender's window in the worker's 2048 loans, or links are closed. */
#define COUNTED_WINDOW_MESSAGES 16
/* Copying this much counts as 1% of a process's time slice. */
#define BYTES_PER_PERCENT 4096
/* One poll may copy a sender's whole window, and urgent messages wait for that. */
#define BULK_WINDOW_BYTES ((size_t)1 << 20)
/* As much as a network path has in flight. More would only cycle through more buffers. */
#define DIST_WINDOW_BYTES ((size_t)2 << 20)
#define DIST_CHANNEL "erlang.dist" /* as in weft_dist.hrl */

static void charge_copy(ErlNifEnv *env, size_t len_bytes)
{
	size_t percent = 1 + len_bytes / BYTES_PER_PERCENT;

	if (!nif_is_dirty())
		enif_consume_timeslice(env, percent < 100 ? (int)percent : 100);
}

void nif_add_message(struct nif_handle *channel, const char *peer, uint64_t tag, ERL_NIF_TERM data)
{
	ErlNifEnv *env = channel->node->env;

	nif_add_event(channel->node, enif_make_tuple5(env, ATOM(message), enif_make_resource(env, channel),
						      nif_string(env, peer), enif_make_uint64(env, tag), data));
}

static void on_message(struct weft_rx *rx, void *user)
{
	struct nif_handle *handle = user;
	ErlNifEnv *env = handle->node->env;

	if (!env) /* the node is closing */
		return;
	if (rx->is_request) {
		if (!nif_accept_request(handle, rx))
			return;
	} else if (!nif_bulk_keep(handle, rx)) {
		nif_add_message(handle, rx->peer, rx->tag, nif_binary(env, rx->data, rx->len_bytes));
	}
	if (env != handle->node->port_env && handle->node->incoming.channel != handle)
		charge_copy(env, rx->len_bytes);
	if (!nif_use_credit(handle))
		weft_channel_handle(handle->channel, NULL, NULL);
}

void nif_channel_resume(struct nif_handle *handle)
{
	weft_channel_handle(handle->channel, on_message, handle);
}

/* open_channel(Node, Name, Priority, MaxMessageBytes, Credit, Requests): it delivers nothing before set_active. */
NIF(open_channel)
{
	struct weft_channel_opts opts;
	struct nif_handle *handle;
	struct nif_node *node;
	unsigned int priority;
	ERL_NIF_TERM result;
	const char *name;
	int rc, credit, requests;

	weft_channel_opts_init(&opts, sizeof opts);
	if (!enif_get_resource(env, argv[0], nif_node_type, (void **)&node) || !nif_get_text(env, argv[1], &name) ||
	    !name || !enif_get_uint(env, argv[2], &priority) ||
	    !enif_get_ulong(env, argv[3], &opts.max_message_bytes) || !enif_get_int(env, argv[4], &credit) ||
	    !enif_get_int(env, argv[5], &requests))
		return enif_make_badarg(env);
	opts.window_messages = credit < 0 ? WINDOW_MESSAGES : COUNTED_WINDOW_MESSAGES;
	opts.priority = (enum weft_priority)priority;
	if (priority == WEFT_PRIORITY_BULK)
		opts.window_bytes = BULK_WINDOW_BYTES;
	else if (strcmp(name, DIST_CHANNEL) == 0)
		opts.window_bytes = DIST_WINDOW_BYTES;
	rc = nif_enter(node);
	if (rc)
		return nif_status(env, rc);
	handle = nif_handle_new(node, NIF_CHANNEL);
	handle->takes_requests = requests;
	handle->is_dist = strcmp(name, DIST_CHANNEL) == 0;
	handle->bulk = priority == WEFT_PRIORITY_BULK;
	handle->large = opts.max_message_bytes > NIF_LARGE_BYTES;
	result = nif_handle_result(env, handle, weft_channel_open(node->node, name, &opts, &handle->channel));
	nif_leave(env, node);
	return result;
}

void nif_report_closed(struct nif_handle *handle, int cause)
{
	ErlNifEnv *env = handle->node->env;

	if (!env)
		return;
	nif_bulk_receive(handle->node, SIZE_MAX); /* it may be the peer's last message */
	nif_add_event(handle->node, enif_make_tuple3(env, ATOM(closed), enif_make_resource(env, handle),
						     nif_reason(env, cause, weft_error_text(cause))));
}

static void on_event(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	struct nif_handle *handle = user;
	ErlNifEnv *env = handle->node->env;

	(void)sender;
	handle->blocked = false;
	if (event == WEFT_SENDER_LOST || event == WEFT_SENDER_FAILED)
		nif_report_closed(handle, cause);
	if (handle->has_writer && env)
		nif_add_event(handle->node, enif_make_tuple2(env, ATOM(writable), enif_make_pid(env, &handle->writer)));
	handle->has_writer = false;
}

/* open_sender(Channel, Peer, WaitForPeer) */
NIF(open_sender)
{
	struct nif_handle *channel, *handle;
	struct weft_sender_opts opts;
	ERL_NIF_TERM result;
	const char *peer;
	int rc, wait;

	if (!enif_get_resource(env, argv[0], nif_handle_type, (void **)&channel) ||
	    !nif_get_text(env, argv[1], &peer) || !peer || !enif_get_int(env, argv[2], &wait))
		return enif_make_badarg(env);
	rc = nif_enter(channel->node);
	if (rc)
		return nif_status(env, rc);
	handle = nif_handle_new(channel->node, NIF_SENDER);
	handle->channel = channel->channel;
	handle->bulk = channel->bulk;
	handle->is_dist = channel->is_dist;
	weft_sender_opts_init(&opts, sizeof opts);
	opts.on_event = on_event;
	opts.user = handle;
	opts.wait_for_peer = wait;
	rc = channel->kind == NIF_CHANNEL
		     ? weft_sender_open(channel->node->worker, channel->channel, peer, &opts, &handle->sender)
		     : weft_set_error_static(WEFT_ECLOSED, "this is not an open channel");
	result = nif_handle_result(env, handle, rc);
	nif_leave(env, channel->node);
	return result;
}

/* Adds up a list of binaries, and copies them if `to` is given. SIZE_MAX if it is no such list. */
static size_t gather(ErlNifEnv *env, ERL_NIF_TERM list, unsigned char *to)
{
	ErlNifBinary piece;
	ERL_NIF_TERM head;
	size_t len = 0;

	while (enif_get_list_cell(env, list, &head, &list)) {
		if (!enif_inspect_binary(env, head, &piece))
			return SIZE_MAX;
		if (to && piece.size)
			memcpy(to + len, piece.data, piece.size);
		len += piece.size;
	}
	return enif_is_empty_list(env, list) ? len : SIZE_MAX;
}

static int send_pieces(ErlNifEnv *env, struct nif_handle *handle, ERL_NIF_TERM pieces, size_t len, uint64_t tag)
{
	struct weft_send_opts how = {.size = sizeof how, .has_header = tag != 0, .tag = tag};
	bool is_sender = handle->kind == NIF_SENDER;
	unsigned char small[GATHER_BYTES];
	struct weft_loan *loan;
	int rc;

	if (!is_sender && handle->kind != NIF_PUBLISHER)
		return weft_set_error_static(WEFT_ECLOSED, "this is not an open sender or publisher");
	/* The end of a connection follows what its port has queued. */
	if (handle->blocked || (handle->stream && nif_stream_send(handle) != NIF_DRAINED))
		return -WEFT_EAGAIN;
	if (handle->outgoing || nif_is_sliced(handle, len))
		return nif_bulk_send(env, handle, pieces, len, &how);
	if (len <= sizeof small) {
		gather(env, pieces, small);
		rc = is_sender ? weft_send_with(handle->sender, small, len, &how)
			       : weft_publish(handle->publisher, small, len);
	} else {
		rc = weft_loan_get(handle->node->worker, len, &loan);
		if (rc)
			return rc;
		gather(env, pieces, weft_loan_data(loan));
		rc = is_sender ? weft_send_loan(handle->sender, loan, &how)
			       : weft_publish_loan(handle->publisher, loan);
		if (rc == -WEFT_EAGAIN)
			weft_loan_release(loan);
	}
	handle->blocked = rc == -WEFT_EAGAIN;
	return rc;
}

/*
 * send(SenderOrPublisher, Tag, [binary()]) -> ok | again | more | blocked | {error, _}. Only distribution gets `blocked`, and then
 * a `writable` event.
 */
NIF(send)
{
	size_t len = gather(env, argv[2], NULL);
	struct nif_handle *handle;
	bool is_blocked = false;
	ErlNifUInt64 tag;
	int rc;

	if (!enif_get_resource(env, argv[0], nif_handle_type, (void **)&handle) ||
	    !enif_get_uint64(env, argv[1], &tag) || len == SIZE_MAX)
		return enif_make_badarg(env);
	if (len > NIF_LARGE_BYTES && !nif_is_dirty())
		return enif_schedule_nif(env, "send", NIF_DIRTY, nif_send, argc, argv);
	rc = nif_enter(handle->node);
	if (rc == 0) {
		rc = send_pieces(env, handle, argv[2], len, tag);
		is_blocked = rc == -WEFT_EAGAIN && handle->blocked && handle->is_dist && tag;
		if (is_blocked)
			handle->has_writer = enif_self(env, &handle->writer);
		nif_leave_handle(env, handle);
	}
	if (is_blocked)
		return ATOM(blocked);
	if (rc == NIF_MORE)
		return ATOM(more);
	if (rc == 0)
		charge_copy(env, len);
	return rc == -WEFT_EAGAIN ? ATOM(again) : nif_status(env, rc);
}
