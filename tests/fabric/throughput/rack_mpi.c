/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A model of the Open MPI component, which cannot run without Open MPI, with its channel options, eager limit and chunk sizes.
 * A longer message is a rendezvous: the sender announces it, and the receiver reads it and confirms. Receives are always posted.
 */
#include "common/burst.h"
#include "common/registrations.h"
#include "open_mpi/wire.h"
#include "rack.h"

#include <string.h>
#include <weft/assert.h>
#include <weft/capacity.h>

#define PENDING_SENDS 64u /* calls of MPI_Isend that are not complete */

enum rendezvous_step { ANNOUNCE, READ, FINISH };

struct rendezvous_message {
	enum rendezvous_step step;
	unsigned int from, to;
};

static struct mpi_rank {
	struct weft_channel *ordered, *data;
} ranks[RACK_HOSTS_MAX];

static struct mpi_flow {
	struct weft_sender *data, *reverse;
	unsigned int due[FINISH + 1];
	uint64_t requested_bytes, sent_bytes, received_bytes;
} flows[RACK_HOSTS_MAX][RACK_HOSTS_MAX];

static bool is_eager(void)
{
	return rack.c->size < WOMPI_EAGER_BYTES;
}

static bool is_accepted(int rc)
{
	rack.wrong += rc != 0 && rc != -WEFT_EAGAIN;
	return rc == 0;
}

static void send_steps(const struct rack_flow *flow, struct weft_sender *sender, enum rendezvous_step step)
{
	const struct rendezvous_message message = {step, flow->from, flow->to};
	struct mpi_flow *state = flow->user;

	while (!rack.is_over && state->due[step] && is_accepted(weft_send_more(sender, &message, sizeof message)))
		state->due[step]--;
}

/* ---- the sender ---- */

static bool send_eager(struct rack_flow *flow)
{
	size_t len_bytes;
	const void *data = rack_message(flow, &len_bytes);

	if (!is_accepted((len_bytes <= WMPI_HELD_BYTES ? weft_send_more : weft_send)(flow->sender, data, len_bytes)))
		return false;
	flow->sent++;
	return true;
}

static bool send_chunk(const struct rack_flow *flow)
{
	static char chunk[WOMPI_LENT_CHUNK];
	struct mpi_flow *state = flow->user;
	const struct weft_send_opts how = {.size = sizeof how,
					   .has_header = true,
					   .tag = flow->from,
					   .immediate = state->sent_bytes};
	size_t len_bytes = wompi_chunk_bytes(rack.c->size - state->sent_bytes % rack.c->size,
					     rack.c->size >= WMPI_DIRECT_BYTES ? WOMPI_LENT_CHUNK : WOMPI_COPIED_CHUNK);

	if (state->sent_bytes == state->requested_bytes ||
	    !is_accepted(weft_send_with(state->data, chunk, len_bytes, &how)))
		return false;
	state->sent_bytes += len_bytes;
	return true;
}

static void progress_sender(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	struct rack_flow *flow = user;

	(void)sender, (void)event, (void)cause;
	send_steps(flow, flow->sender, ANNOUNCE);
	while (!rack.is_over && (is_eager() ? send_eager(flow) : send_chunk(flow)))
		continue;
}

/* ---- the receiver ---- */

static void progress_receiver(struct weft_sender *sender, enum weft_sender_event event, int cause, void *flow)
{
	(void)event, (void)cause;
	send_steps(flow, sender, READ);
	send_steps(flow, sender, FINISH);
}

static void on_chunk(struct weft_rx *rx, void *user)
{
	struct rack_flow *flow = &rack.flows[rx->tag][(struct mpi_rank *)user - ranks];
	struct mpi_flow *state = flow->user;

	rack.wrong += rx->immediate != state->received_bytes;
	flow->bytes += rx->len_bytes;
	state->received_bytes += rx->len_bytes;
	state->due[FINISH] += state->received_bytes % rack.c->size == 0;
	send_steps(flow, state->reverse, FINISH);
}

/* ---- both ---- */

static void on_message(struct weft_rx *rx, void *user)
{
	struct rendezvous_message message;
	struct mpi_flow *state;
	struct rack_flow *flow;

	if (is_eager()) {
		rack_receive((unsigned int)((struct mpi_rank *)user - ranks), rx->data, rx->len_bytes);
		return;
	}
	memcpy(&message, rx->data, sizeof message);
	flow = &rack.flows[message.from][message.to];
	state = flow->user;
	if (message.step == ANNOUNCE) {
		state->due[READ]++;
		weft_sender_expect_reply(state->reverse, rack.c->size);
		send_steps(flow, state->reverse, READ);
		return;
	}
	if (message.step == READ)
		state->requested_bytes += rack.c->size;
	else
		state->due[ANNOUNCE]++;
	progress_sender(flow->sender, WEFT_SENDER_WRITABLE, 0, flow);
}

static void open_rank(unsigned int host)
{
	struct mpi_rank *rank = &ranks[host];
	struct weft_channel_opts opts;

	WEFT_ASSERT(rack.c->size != RACK_MIXED);
	weft_channel_opts_init(&opts, sizeof opts);
	opts.window_messages = WOMPI_ORDERED_MESSAGES;
	WEFT_ASSERT(weft_channel_open(rack.nodes[host], "mpi", &opts, &rank->ordered) == 0);
	WEFT_ASSERT(weft_channel_open(rack.nodes[host], "mpi-data", NULL, &rank->data) == 0);
	weft_channel_handle(rank->ordered, on_message, rank);
	weft_channel_handle(rank->data, on_chunk, rank);
}

static void connect_ranks(struct rack_flow *flow)
{
	struct weft_sender_opts opts = {.size = sizeof opts, .on_event = progress_sender, .user = flow};
	struct weft_worker *worker = weft_node_worker(rack.nodes[flow->from], 0);
	struct mpi_flow *state = flow->user = &flows[flow->from][flow->to];
	const char *to = rack.names[flow->to];

	*state = (struct mpi_flow){.due[ANNOUNCE] = is_eager() ? 0 : PENDING_SENDS};
	WEFT_ASSERT(weft_sender_open(worker, ranks[flow->from].ordered, to, &opts, &flow->sender) == 0);
	WEFT_ASSERT(weft_sender_open(worker, ranks[flow->from].data, to, &opts, &state->data) == 0);
	opts.on_event = progress_receiver;
	WEFT_ASSERT(weft_sender_open(weft_node_worker(rack.nodes[flow->to], 0), ranks[flow->to].ordered,
				     rack.names[flow->from], &opts, &state->reverse) == 0);
}

const struct rack_workload rack_mpi = {.name = "mpi", .open_host = open_rank, .open_flow = connect_ranks};
