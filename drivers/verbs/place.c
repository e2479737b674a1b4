/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Direct placement, while the application has regions for receiving. The start of a large loan is read into its pool buffer and
 * offered to the layer above; then all of it is read to where that says. The pool buffer is kept, in case the place is withdrawn.
 */
#include "verbs/verbs.h"

#include <string.h>

/* For one RDMA read of a place that is withdrawn. After that the queue pair is stopped. */
#define READ_WAIT_NS UINT64_C(250000000)
#define SOFTWARE_READ_WAIT_NS UINT64_C(2000000000)

static bool is_next_of_stream(const struct verbs_incoming *incoming)
{
	WEFT_LIST_FOR_EACH(at, &incoming->path->held) {
		const struct verbs_incoming *other = WEFT_CONTAINER_OF(at, struct verbs_incoming, link);

		if (other->stream == incoming->stream || other->stream >= VERBS_STREAM_ALONE)
			return other == incoming;
	}
	return false;
}

bool weft__verbs_offer(struct weft_port *base, struct weft_rx_frame *frame, size_t *first_bytes)
{
	struct verbs_port *port = weft__verbs_port_of(base);

	WEFT_LIST_FOR_EACH(at, &port->offers) {
		struct verbs_incoming *incoming = WEFT_CONTAINER_OF(at, struct verbs_incoming, in_fetching);

		if (incoming->path->state != VERBS_UP || !is_next_of_stream(incoming))
			continue;
		*frame = (struct weft_rx_frame){.path = &incoming->path->base,
						.meta = incoming->read.frame.meta,
						.data = incoming->read.data,
						.len_bytes = incoming->read.len_bytes,
						.loan_id = (uint32_t)(incoming - port->incoming),
						.loan_data = incoming->buf->data,
						.loan_len_bytes = incoming->read.lend.len_bytes};
		*first_bytes = incoming->asked_bytes;
		return true;
	}
	return false;
}

bool weft__verbs_place(struct weft_port *base, uint32_t loan_id, void *buffer)
{
	struct verbs_port *port = weft__verbs_port_of(base);
	struct verbs_incoming *incoming = &port->incoming[loan_id];

	WEFT_ASSERT(loan_id < VERBS_INCOMING && incoming->path && !incoming->reads);
	weft_list_remove(&incoming->in_fetching);
	incoming->wanted_bytes = incoming->read.lend.len_bytes;
	if (buffer &&
	    weft__verbs_region_find(&port->device->application, buffer, incoming->wanted_bytes, &incoming->place_key)) {
		incoming->place = buffer;
		incoming->asked_bytes = 0; /* reading the start again is cheaper than a copy */
	}
	weft__verbs_fetch_more(incoming);
	weft__verbs_ring(port);
	return incoming->place;
}

/* Polls until the loan's last read has completed or was flushed. False: the queue pair has made no progress for too long. */
static bool await_reads(struct verbs_incoming *incoming)
{
	struct verbs_path *path = incoming->path;
	struct weft_clock *clock = weft_worker_clock(path->port->worker);
	uint64_t wait_ns = path->device->is_software ? SOFTWARE_READ_WAIT_NS : READ_WAIT_NS;
	uint64_t end_ns = weft_clock_now(clock) + wait_ns;

	while (incoming->reads && (int32_t)(incoming->last_read - path->retired) > 0) {
		uint32_t retired = path->retired;
		bool is_late = weft_clock_now(clock) >= end_ns;

		weft__verbs_harvest_all(path->port);
		if (path->retired != retired)
			end_ns = weft_clock_now(clock) + wait_ns;
		else if (is_late)
			return false;
	}
	return true;
}

void weft__verbs_unplace(struct verbs_incoming *incoming)
{
	struct verbs_path *path = incoming->path;
	struct ibv_qp_attr attr = {.qp_state = IBV_QPS_ERR};

	WEFT_ASSERT(!incoming->reads || !path->destroy_requested); /* so the runner does not destroy the queue pair */
	weft_list_remove(&incoming->in_fetching);
	weft__verbs_ring(path->port);
	if ((path->broken && incoming->reads) || !await_reads(incoming)) {
		weft__verbs_path_end(path, WEFT_DOWN_BROKEN, "an RDMA read into a withdrawn buffer does not complete");
		if (ibv_modify_qp(path->qp, &attr, IBV_QP_STATE) == 0)
			(void)await_reads(incoming);
	}
	incoming->place = NULL;
	if (!incoming->ready)
		incoming->asked_bytes = 0;
}

uint64_t weft__verbs_withdraw(struct weft_port *base, uint32_t loan_id, const void *buffer)
{
	struct verbs_port *port = weft__verbs_port_of(base);
	struct verbs_incoming *incoming = &port->incoming[loan_id];

	WEFT_ASSERT(loan_id < VERBS_INCOMING && buffer);
	if (!incoming->path || incoming->place != buffer)
		return 0;
	weft__verbs_unplace(incoming);
	if (incoming->ready) { /* the peer has its buffer back */
		memcpy(incoming->buf->data, buffer, incoming->wanted_bytes);
		return incoming->wanted_bytes;
	}
	weft__verbs_fetch_more(incoming);
	weft__verbs_ring(port);
	return 0;
}
