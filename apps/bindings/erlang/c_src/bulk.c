/* SPDX-License-Identifier: Apache-2.0 */
/* Large messages of bulk channels are copied one slice per poll, so that other traffic and processes run in between. */
#include "nif.h"

#include <string.h>
#include <weft/assert.h>

bool nif_is_sliced(const struct nif_handle *handle, size_t len_bytes)
{
	return handle->bulk && len_bytes > 2 * NIF_SLICE_BYTES && len_bytes <= NIF_LARGE_BYTES;
}

bool nif_bulk_keep(struct nif_handle *channel, struct weft_rx *rx)
{
	struct nif_incoming *in = &channel->node->incoming;
	bool is_sliced = nif_is_sliced(channel, rx->len_bytes);

	if (is_sliced || in->channel == channel)
		nif_bulk_receive(channel->node, SIZE_MAX);
	/* The message that uses up the credit must precede the `passive` event. */
	if (!is_sliced || channel->credit == 1 || !enif_alloc_binary(rx->len_bytes, &in->binary))
		return false;
	if (weft_rx_keep(rx, &in->loan) != 0) {
		enif_release_binary(&in->binary);
		return false;
	}
	in->channel = channel;
	in->tag = rx->tag;
	in->copied_bytes = 0;
	*stpncpy(in->peer, rx->peer, sizeof in->peer - 1) = 0;
	return true;
}

bool nif_bulk_receive(struct nif_node *node, size_t max_bytes)
{
	struct nif_incoming *in = &node->incoming;
	size_t left, len;

	if (!in->channel)
		return false;
	left = in->binary.size - in->copied_bytes;
	len = left < max_bytes ? left : max_bytes;
	memcpy(in->binary.data + in->copied_bytes, (char *)weft_loan_data(in->loan) + in->copied_bytes, len);
	in->copied_bytes += len;
	if (len == left) {
		nif_add_message(in->channel, in->peer, in->tag, enif_make_binary(node->env, &in->binary));
		weft_loan_release(in->loan);
		in->channel = NULL;
	}
	return true;
}

static void fill_slice(ErlNifEnv *env, struct nif_handle *sender, ERL_NIF_TERM pieces)
{
	size_t start = 0, limit = sender->filled_bytes + NIF_SLICE_BYTES;
	ErlNifBinary piece;
	ERL_NIF_TERM head;

	while (start < limit && enif_get_list_cell(env, pieces, &head, &pieces) &&
	       enif_inspect_binary(env, head, &piece)) {
		size_t at = sender->filled_bytes, end = start + piece.size < limit ? start + piece.size : limit;

		if (end > at) {
			memcpy((char *)weft_loan_data(sender->outgoing) + at, piece.data + (at - start), end - at);
			sender->filled_bytes = end;
		}
		start += piece.size;
	}
}

int nif_bulk_send(ErlNifEnv *env, struct nif_handle *sender, ERL_NIF_TERM pieces, size_t len_bytes,
		  const struct weft_send_opts *how)
{
	ErlNifPid self;
	int rc;

	if (enif_compare_pids(enif_self(env, &self), &sender->node->server) != 0)
		return -WEFT_EAGAIN;
	if (!sender->outgoing) {
		rc = weft_loan_get(sender->node->worker, len_bytes, &sender->outgoing);
		if (rc)
			return rc;
		sender->filled_bytes = 0;
	}
	WEFT_ASSERT(weft_loan_len(sender->outgoing) == len_bytes);
	fill_slice(env, sender, pieces);
	if (sender->filled_bytes < len_bytes) {
		sender->node->is_filling = true;
		return NIF_MORE;
	}
	rc = weft_send_loan(sender->sender, sender->outgoing, how);
	sender->blocked = rc == -WEFT_EAGAIN;
	if (!sender->blocked)
		sender->outgoing = NULL;
	return rc;
}

void nif_bulk_discard(struct nif_handle *handle)
{
	struct nif_incoming *in = &handle->node->incoming;

	if (handle->outgoing)
		weft_loan_release(handle->outgoing);
	handle->outgoing = NULL;
	if (in->channel == handle) {
		enif_release_binary(&in->binary);
		weft_loan_release(in->loan);
		in->channel = NULL;
	}
}

/* cancel_send(Sender): the server has given up on the message that it was sending. */
NIF(cancel_send)
{
	struct nif_handle *handle;

	if (!enif_get_resource(env, argv[0], nif_handle_type, (void **)&handle))
		return enif_make_badarg(env);
	if (nif_enter(handle->node) == 0) {
		if (handle->kind == NIF_SENDER)
			nif_bulk_discard(handle);
		nif_leave(env, handle->node);
	}
	return ATOM(ok);
}
