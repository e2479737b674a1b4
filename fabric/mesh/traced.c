/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A traced message travels as one of WEFT__MESH_TRACE: its context, its own service's number, then its data. That
 * format cannot grow, so a tracestate goes ahead as the data of STATE_SERVICE, which older members discard.
 */
#include "mesh/mesh.h"
#include "trace/trace.h"

#include <weft/hash.h>

#define STATE_SERVICE 0
#define PREFIX_BYTES (TRACE_CONTEXT_BYTES + 1)

static const char *name_of(const struct weft_mesh *mesh, uint64_t id)
{
	struct weft_overlay_member member;

	return weft__membership_find(mesh->overlay.membership, id, &member) ? member.name : NULL;
}

static int transmit(struct weft_mesh *mesh, const uint64_t *to, unsigned int service, const void *data,
		    size_t len_bytes)
{
	return to ? weft__router_send(mesh->overlay.router, *to, service, data, len_bytes)
		  : weft__broadcast_send(mesh->overlay.broadcast, service, data, len_bytes);
}

/* Not again for a retry, or the copies would keep the queue full. */
static int send_state(struct weft_mesh *mesh, const uint64_t *to, const struct weft_trace_context *context)
{
	size_t len_bytes = weft__tracestate_load(context, mesh->traced + PREFIX_BYTES);
	uint64_t id = weft_hash_bytes(context->reserved, sizeof context->reserved) ^ (to ? *to : 0);
	int rc;

	if (!len_bytes || id == mesh->tracestate_sent)
		return 0;
	mesh->traced[TRACE_CONTEXT_BYTES] = STATE_SERVICE;
	rc = transmit(mesh, to, WEFT__MESH_TRACE, mesh->traced, PREFIX_BYTES + len_bytes);
	mesh->tracestate_sent = rc == 0 ? id : 0;
	return rc;
}

int weft__mesh_send(struct weft_mesh *mesh, const uint64_t *to, unsigned int service, const void *data,
		    size_t len_bytes)
{
	struct weft_span span;
	int rc;

	if (!weft__trace_is_on() || service < WEFT__MESH_FIRST_APPLICATION || weft__trace_skip())
		return transmit(mesh, to, service, data, len_bytes);
	if (len_bytes > sizeof mesh->traced - PREFIX_BYTES) {
		rc = transmit(mesh, to, service, data, len_bytes);
		if (rc == 0 && weft__tracestate_load(&weft__trace_this_thread()->current, mesh->traced))
			weft__tracestate_count_loss(TRACESTATE_NO_ROOM);
		return rc;
	}
	weft__span_begin(&span, NULL, WEFT_SPAN_PRODUCER, to ? "send" : "broadcast", "overlay",
			 to ? name_of(mesh, *to) : NULL);
	if (span.context.state != WEFT_TRACE_VALID)
		return transmit(mesh, to, service, data, len_bytes);
	weft__trace_encode(&span.context, mesh->traced);
	rc = send_state(mesh, to, &span.context);
	mesh->traced[TRACE_CONTEXT_BYTES] = (uint8_t)service;
	if (len_bytes)
		memcpy(mesh->traced + PREFIX_BYTES, data, len_bytes);
	rc = rc ?: transmit(mesh, to, WEFT__MESH_TRACE, mesh->traced, PREFIX_BYTES + len_bytes);
	if (rc == -WEFT_EAGAIN)
		return rc;
	mesh->tracestate_sent = 0;
	weft__span_finish(&span, rc);
	return rc;
}

static bool unwrap(struct weft_overlay_message *message, struct weft_trace_context *context)
{
	const uint8_t *bytes = message->data;

	if (message->len_bytes < PREFIX_BYTES || !weft__trace_decode(bytes, context))
		return false;
	message->service = bytes[TRACE_CONTEXT_BYTES];
	message->data = bytes + PREFIX_BYTES;
	message->len_bytes -= PREFIX_BYTES;
	return message->service >= WEFT__MESH_FIRST_APPLICATION && message->service < WEFT_OVERLAY_SERVICES;
}

static struct mesh_tracestate remove_state(struct weft_mesh *mesh, size_t index)
{
	struct mesh_tracestate state = mesh->tracestates[index];

	memmove(&mesh->tracestates[index], &mesh->tracestates[index + 1],
		(--mesh->tracestate_count - index) * sizeof state);
	return state;
}

/* Each origin's broadcasts arrive in order, and so do its other messages. So each of the two has at most one waiting. */
static struct mesh_tracestate take_state(struct weft_mesh *mesh, const struct weft_overlay_message *message)
{
	for (size_t i = 0; i < mesh->tracestate_count; i++)
		if (mesh->tracestates[i].origin == message->origin &&
		    mesh->tracestates[i].is_broadcast == message->is_broadcast)
			return remove_state(mesh, i);
	return (struct mesh_tracestate){0};
}

static void keep_state(struct weft_mesh *mesh, const struct weft_overlay_message *message,
		       struct weft_trace_context context)
{
	if (mesh->tracestate_count == MESH_TRACESTATES) {
		remove_state(mesh, 0);
		weft__tracestate_count_loss(TRACESTATE_CROWDED_OUT);
	}
	weft__tracestate_append(&context, message->data, message->len_bytes);
	mesh->tracestates[mesh->tracestate_count++] = (struct mesh_tracestate){context, message->origin,
									       message->missed, message->is_broadcast};
}

void weft__mesh_receive_traced(struct weft_mesh *mesh, struct weft_overlay_message message,
			       weft_overlay_message_fn *deliver)
{
	struct mesh_tracestate ahead = take_state(mesh, &message);
	struct weft_trace_context parent = {0}, outer;
	struct weft_span span;

	message.missed += ahead.missed;
	if (!unwrap(&message, &parent)) {
		if (message.service == STATE_SERVICE)
			keep_state(mesh, &message, parent);
		else
			mesh->overlay.context.stats.malformed++;
		return;
	}
	if (memcmp(ahead.context.trace_id, parent.trace_id, sizeof parent.trace_id) == 0)
		memcpy(parent.reserved, ahead.context.reserved, sizeof parent.reserved);
	weft__span_begin(&span, &parent, WEFT_SPAN_CONSUMER, "receive", "overlay", name_of(mesh, message.origin));
	weft_trace_current(&outer);
	weft_trace_set_current(&span.context);
	deliver(&message, mesh);
	weft_trace_set_current(&outer);
	weft__span_finish(&span, 0);
}

void weft__mesh_on_relay(const struct weft_overlay_message *message, void *user)
{
	struct weft_overlay_message inner = *message;
	struct weft_trace_context parent;
	struct weft_span span;

	if (message->service != WEFT__MESH_TRACE || !unwrap(&inner, &parent))
		return;
	weft__span_begin(&span, &parent, WEFT_SPAN_INTERNAL, "relay", "overlay", name_of(user, message->origin));
	weft__span_finish(&span, 0);
}
