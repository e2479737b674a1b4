/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Large messages, which the receiver reads from the sender's buffer by asking for them.
 * The progress thread answers too, so a message arrives while its sender computes.
 */
#include "transport.h"

#include <sched.h>
#include <weft/capacity.h>

#define LOCAL_CHUNK (64u << 10)

/* A send buffer that one peer may read. */
struct wompi_exposure {
	mca_btl_base_registration_handle_t handle;
	struct wompi_peer *peer;
	char *data;
	size_t len_bytes;
	unsigned int users; /* responses and loans */
	struct wmpi_registration *registration;
};

struct wompi_response {
	struct wompi_transmit transmit;
	struct wompi_exposure *exposure;
	const char *data;
	size_t len_bytes, sent_bytes;
	uint32_t id;
	bool lends;
	struct weft_loan *unsent; /* the next chunk, which waits for credit */
};

struct wompi_reading {
	struct wompi_peer *peer;
	char *to;
	size_t len_bytes, received_bytes;
	int id;
	struct wmpi_registration *registration;
	struct wompi_task *done;
};

static bool both_have(const struct wompi_peer *peer, bool we_have, const char *driver)
{
	return we_have && peer->is_remote && strstr(peer->addresses, driver);
}

static struct wmpi_registration *register_buffer(const struct wompi_peer *peer, const void *data, size_t len_bytes,
						 unsigned int flags)
{
	if (len_bytes < WMPI_DIRECT_BYTES || !both_have(peer, wompi.has_verbs, "verbs:"))
		return NULL;
	return wmpi_register(&wompi.registrations, data, len_bytes, flags);
}

/* ---- the sender ---- */

mca_btl_base_registration_handle_t *wompi_expose(struct wompi_peer *peer, void *data, size_t len_bytes)
{
	struct wompi_exposure *exposure = wompi_allocate(sizeof *exposure);

	*exposure = (struct wompi_exposure){.peer = peer, .data = data, .len_bytes = len_bytes};
	wompi_enter();
	exposure->registration = register_buffer(peer, data, len_bytes, WEFT_REGION_SEND);
	exposure->handle.key = (uint64_t)wompi_number(WOMPI_EXPOSURES, exposure);
	wompi_leave();
	return &exposure->handle;
}

/* The receiver has all of it, but a retransmit could read the buffer until the acknowledgement is here too. */
void wompi_withdraw(mca_btl_base_registration_handle_t *handle)
{
	struct wompi_exposure *exposure = WEFT_CONTAINER_OF(handle, struct wompi_exposure, handle);

	wompi_enter();
	while (exposure->users && !wompi.is_polling_directly) {
		wompi_poll();
		if (exposure->users)
			sched_yield();
	}
	if (exposure->users)
		wompi_abort("%s has ended a transfer that it has not received", exposure->peer->name);
	wompi_unnumber(WOMPI_EXPOSURES, (int)handle->key);
	wmpi_unregister(&wompi.registrations, &exposure->registration);
	wompi_leave();
	free(exposure);
}

static void on_loan_done(void *user)
{
	((struct wompi_exposure *)user)->users--;
	wompi.lent_count--;
}

static int lend(struct wompi_response *response, struct weft_sender *sender, size_t len_bytes,
		const struct weft_send_opts *how)
{
	struct wompi_exposure *exposure = response->exposure;
	int rc;

	if (!response->unsent) {
		rc = weft_loan_wrap(wompi.worker, exposure->registration ? exposure->registration->region : NULL,
				    response->data + response->sent_bytes, len_bytes, on_loan_done, exposure,
				    &response->unsent);
		if (rc < 0)
			return rc;
		exposure->users++;
		wompi.lent_count++;
	}
	rc = weft_send_loan(sender, response->unsent, how);
	if (rc != -WEFT_EAGAIN)
		response->unsent = NULL;
	return rc;
}

static int send_chunk(struct wompi_transmit *transmit, struct wompi_queue *queue)
{
	struct wompi_response *response = WEFT_CONTAINER_OF(transmit, struct wompi_response, transmit);
	struct weft_send_opts how = {.size = sizeof how,
				     .has_header = true,
				     .tag = response->id,
				     .immediate = response->sent_bytes};
	size_t left_bytes = response->len_bytes - response->sent_bytes;
	size_t most_bytes = response->lends          ? WOMPI_LENT_CHUNK
			    : queue->peer->is_remote ? WOMPI_COPIED_CHUNK
						     : LOCAL_CHUNK;
	size_t len_bytes = wompi_chunk_bytes(left_bytes, most_bytes);
	int rc;

	if (response->lends && len_bytes == left_bytes)
		how.completion = WEFT_DELIVERED; /* for a prompt acknowledgement */
	rc = response->lends ? lend(response, queue->sender, len_bytes, &how)
			     : weft_send_with(queue->sender, response->data + response->sent_bytes, len_bytes, &how);
	if (rc < 0)
		return rc;
	response->sent_bytes += len_bytes;
	return response->sent_bytes < response->len_bytes;
}

static void end_response(struct wompi_transmit *transmit)
{
	struct wompi_response *response = WEFT_CONTAINER_OF(transmit, struct wompi_response, transmit);

	if (response->unsent)
		weft_loan_release(response->unsent);
	response->exposure->users--;
	free(response);
}

bool wompi_on_read_request(const struct weft_rx *rx)
{
	struct wompi_peer *peer = wompi_peer_named(rx->peer);
	struct wompi_read_request request;
	struct wompi_exposure *exposure;
	struct wompi_response *response;
	uint64_t offset_bytes;

	if (rx->len_bytes != sizeof request)
		return false;
	memcpy(&request, rx->data, sizeof request);
	exposure = wompi_numbered(WOMPI_EXPOSURES, request.key);
	if (!exposure || exposure->peer != peer)
		return false;
	offset_bytes = request.address - (uintptr_t)exposure->data;
	if (offset_bytes > exposure->len_bytes || request.len_bytes > exposure->len_bytes - offset_bytes)
		return false;
	response = wompi_allocate(sizeof *response);
	*response = (struct wompi_response){.transmit = {.send = send_chunk, .end = end_response},
					    .exposure = exposure,
					    .data = exposure->data + offset_bytes,
					    .len_bytes = request.len_bytes,
					    .id = request.id};
	/* An RDMA NIC reads only registered memory. */
	response->lends = exposure->registration ||
			  (peer->is_remote && request.len_bytes >= WMPI_DIRECT_BYTES &&
			   !both_have(peer, wompi.has_verbs, "verbs:") && !both_have(peer, wompi.has_ud, "ud:"));
	exposure->users++;
	wompi_enqueue(&peer->queues[WOMPI_DATA], &response->transmit);
	return true;
}

/* ---- the receiver ---- */

void wompi_read(struct wompi_peer *peer, void *to, uint64_t address, uint32_t key, size_t len_bytes,
		struct wompi_task *done)
{
	struct wompi_read_request request = {.kind = WOMPI_READ,
					     .key = key,
					     .address = address,
					     .len_bytes = len_bytes};
	struct wompi_reading *reading = wompi_allocate(sizeof *reading);

	*reading = (struct wompi_reading){.peer = peer, .to = to, .len_bytes = len_bytes, .done = done};
	wompi_enter();
	reading->registration = register_buffer(peer, to, len_bytes, WEFT_REGION_RECEIVE);
	reading->id = wompi_number(WOMPI_READINGS, reading);
	request.id = (uint32_t)reading->id;
	if (peer->is_remote && wompi_is_clear(&peer->queues[WOMPI_ORDERED]))
		weft_sender_expect_reply(peer->queues[WOMPI_ORDERED].sender, len_bytes);
	wompi_send_copy(peer, &request, sizeof request, false);
	wompi_leave();
}

static struct wompi_reading *reading_of(const struct weft_rx *rx, size_t len_bytes)
{
	struct wompi_reading *reading = wompi_numbered(WOMPI_READINGS, rx->tag);

	if (!reading || !rx->has_header || strcmp(rx->peer, reading->peer->name) != 0 ||
	    rx->immediate > reading->len_bytes || len_bytes > reading->len_bytes - rx->immediate)
		wompi_abort("%s has sent data that nobody asked for", rx->peer);
	return reading;
}

static void count_chunk(struct wompi_reading *reading, size_t len_bytes)
{
	reading->received_bytes += len_bytes;
	if (reading->received_bytes < reading->len_bytes)
		return;
	wompi_unnumber(WOMPI_READINGS, reading->id);
	wmpi_unregister(&wompi.registrations, &reading->registration);
	wompi_post(reading->done, reading->done->run);
	free(reading);
}

void wompi_on_chunk(struct weft_rx *rx, void *user)
{
	struct wompi_reading *reading = wompi.is_closing ? NULL : reading_of(rx, rx->len_bytes);

	(void)user;
	if (!reading)
		return;
	memcpy(reading->to + rx->immediate, rx->data, rx->len_bytes);
	count_chunk(reading, rx->len_bytes);
}

static void on_placed(struct weft_op *op, int status, const struct weft_received *received, void *user)
{
	struct wompi_reading *reading = user;

	(void)op;
	if (wompi.is_closing)
		return;
	if (status < 0)
		wompi_abort("lost %s in the middle of a message: %s", reading->peer->name, weft_error_text(status));
	count_chunk(reading, received->len_bytes);
}

int wompi_place_chunk(const struct weft_rx *rx, size_t len_bytes, struct weft_placement *out, void *user)
{
	struct wompi_reading *reading = wompi.is_closing || len_bytes <= LOCAL_CHUNK ? NULL : reading_of(rx, len_bytes);

	(void)user;
	if (!reading || (!reading->registration && both_have(reading->peer, wompi.has_verbs, "verbs:")))
		return -WEFT_EAGAIN; /* see common/registrations.h */
	*out = (struct weft_placement){.buffer = reading->to + rx->immediate, .done = on_placed, .user = reading};
	return 0;
}
