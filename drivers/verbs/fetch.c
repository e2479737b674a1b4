/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loans of peers: our device reads them into buffers of our own, in pieces, those of several in turn. A queue pair keeps
 * its order, so urgent messages of both ends wait for all pieces that were asked for: while there are such, that is one short one.
 */
#include "verbs/verbs.h"

static uint32_t piece_bytes(const struct verbs_incoming *incoming)
{
	if (!incoming->path->short_reads || incoming->read.frame.class_ == WEFT_CLASS_EXPRESS)
		return VERBS_READ_BYTES;
	/* To a device of software each packet is as much work as a message. */
	return incoming->path->device->is_software ? VERBS_PACKET_BYTES : VERBS_SHORT_READ_BYTES;
}

static void ask(struct verbs_incoming *incoming)
{
	struct verbs_path *path = incoming->path;
	uint64_t left = incoming->wanted_bytes - incoming->asked_bytes;
	uint32_t len = left < piece_bytes(incoming) ? (uint32_t)left : piece_bytes(incoming);
	struct ibv_send_wr *request = weft__verbs_request(path, VERBS_REQUEST_READ,
							  (unsigned int)(incoming - path->port->incoming), true);

	request->opcode = IBV_WR_RDMA_READ;
	request->num_sge = 1;
	*request->sg_list = (struct ibv_sge){
		(uintptr_t)incoming->buf->data + incoming->asked_bytes, len,
		/* relaxed: it was found before */
		atomic_load_explicit(&path->device->regions[incoming->buf->segment_id], memory_order_relaxed)->lkey};
	if (incoming->place)
		*request->sg_list = (struct ibv_sge){(uintptr_t)incoming->place + incoming->asked_bytes, len,
						     incoming->place_key};
	request->wr.rdma.remote_addr = incoming->read.lend.address + incoming->asked_bytes;
	request->wr.rdma.rkey = incoming->read.lend.key;
	incoming->asked_bytes += len;
	incoming->reads++;
	incoming->last_read = path->posted;
	path->reads++;
	path->short_reads -= path->short_reads > 0;
}

static void ask_more(struct verbs_path *path)
{
	struct weft_list *first;

	while (path->reads < (path->short_reads ? 1 : VERBS_READS) && !path->broken &&
	       weft__verbs_has_room(path, VERBS_READS) && (first = weft_list_pop_front(&path->fetching))) {
		struct verbs_incoming *incoming = WEFT_CONTAINER_OF(first, struct verbs_incoming, in_fetching);

		ask(incoming);
		if (incoming->asked_bytes < incoming->wanted_bytes)
			weft_list_push_back(&path->fetching, first);
	}
}

static void finish(struct verbs_incoming *incoming)
{
	struct verbs_path *path = incoming->path;

	weft__verbs_say(path, VERBS_DONE, incoming->read.lend.loan, incoming->read.lend.key);
	path->loans_in--;
	incoming->ready = true;
	path->has_ready = true;
	weft__verbs_note(&path->port->active, &path->in_active);
}

void weft__verbs_fetched(struct verbs_incoming *incoming)
{
	struct verbs_path *path = incoming->path;

	path->reads--;
	if (!--incoming->reads && incoming->asked_bytes == incoming->wanted_bytes) {
		if (incoming->wanted_bytes < incoming->read.lend.len_bytes)
			weft_list_push_back(&path->port->offers, &incoming->in_fetching);
		else
			finish(incoming);
	}
	ask_more(path);
}

void weft__verbs_fetch_more(struct verbs_incoming *incoming)
{
	weft_list_push_back(&incoming->path->fetching, &incoming->in_fetching);
	ask_more(incoming->path);
}

/* A buffer for all of it. False: not now. */
static bool find_memory(struct verbs_incoming *incoming)
{
	struct verbs_path *path = incoming->path;
	struct verbs_port *port = path->port;
	const struct weft_device_events *events = path->device->opts.events;
	uint64_t len_bytes = incoming->read.lend.len_bytes, quota_bytes = port->loan_quota_bytes;
	struct weft_buf *buf;

	if (quota_bytes && path->incoming_bytes && path->incoming_bytes + len_bytes > quota_bytes)
		return false;
	if (weft_pool_get(port->pool, len_bytes, &buf) < 0) {
		if (events->more_memory && !port->closing)
			events->more_memory(port->base.user, len_bytes);
		return false;
	}
	if (!weft__verbs_region(path, buf->segment_id)) {
		weft_buf_put(buf);
		return false;
	}
	incoming->buf = buf;
	path->incoming_bytes += len_bytes;
	return true;
}

void weft__verbs_fetch(struct verbs_incoming *incoming)
{
	struct verbs_path *path = incoming->path;
	uint64_t len_bytes = incoming->read.lend.len_bytes;
	bool is_offered = len_bytes > VERBS_OFFER_ABOVE_BYTES && path->device->application.receive_count;

	incoming->wanted_bytes = is_offered ? VERBS_OFFER_BYTES : len_bytes;
	if (!find_memory(incoming))
		weft__verbs_note(&path->port->starved, &path->in_starved);
	else if (!len_bytes)
		finish(incoming);
	else
		weft__verbs_fetch_more(incoming);
}

void weft__verbs_retry_starved(struct verbs_port *port)
{
	struct weft_list starved;
	struct weft_list *first;

	weft_list_init(&starved);
	while ((first = weft_list_pop_front(&port->starved)))
		weft_list_push_back(&starved, first);
	while ((first = weft_list_pop_front(&starved))) {
		struct verbs_path *path = WEFT_CONTAINER_OF(first, struct verbs_path, in_starved);

		WEFT_LIST_FOR_EACH(at, &path->held) {
			struct verbs_incoming *incoming = WEFT_CONTAINER_OF(at, struct verbs_incoming, link);

			if (incoming->read.frame.kind != VERBS_LEND || incoming->buf || path->broken)
				continue;
			weft__verbs_fetch(incoming);
			if (!incoming->buf)
				break; /* the others come after it */
		}
	}
}
