/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks the common header, and hands each input to the protocols that it concerns.
 */
#include "overlay/overlay.h"

#include <weft/clock.h>
#include <weft/hash.h>

#define DRAIN_NS (1000 * OVERLAY_MS)

static void neighbour_up(void *user, uint64_t id)
{
	struct weft__overlay *overlay = user;

	weft__broadcast_neighbour_up(overlay->broadcast, id);
	weft__router_neighbour_up(overlay->router, id);
}

static void neighbour_down(void *user, uint64_t id)
{
	struct weft__overlay *overlay = user;

	weft__broadcast_neighbour_down(overlay->broadcast, id);
	weft__router_neighbour_down(overlay->router, id);
}

static void member_gone(void *user, uint64_t id)
{
	struct weft__overlay *overlay = user;

	weft__broadcast_member_gone(overlay->broadcast, id);
	weft__router_member_gone(overlay->router, id);
}

int weft__overlay_init(struct weft__overlay *overlay, const struct weft__overlay_opts *opts)
{
	struct weft__overlay_context *context = &overlay->context;
	struct weft__membership_opts membership = opts->membership;
	int rc;

	memset(overlay, 0, sizeof *overlay);
	context->id = weft_overlay_id(membership.name);
	context->boot_id = opts->boot_id;
	context->cluster = weft_siphash((uint64_t[2]){opts->cluster_id}, opts->cluster, strlen(opts->cluster));
	context->now_ns = context->deadline_ns = opts->now_ns;
	context->io = opts->io;
	weft_random_seed(&context->random, opts->seed);
	context->hash_key[0] = weft_random_next(&context->random);
	context->hash_key[1] = weft_random_next(&context->random);
	membership.neighbour_up = neighbour_up;
	membership.neighbour_down = neighbour_down;
	membership.member_gone = member_gone;
	membership.user = overlay;
	rc = weft__membership_open(context, &membership, &overlay->membership);
	if (rc == 0)
		rc = weft__broadcast_open(context, overlay->membership, &overlay->broadcast);
	if (rc == 0)
		rc = weft__router_open(context, overlay->membership, &overlay->router);
	if (rc < 0)
		weft__overlay_fini(overlay);
	return rc;
}

void weft__overlay_fini(struct weft__overlay *overlay)
{
	if (overlay->router)
		weft__router_close(&overlay->router);
	if (overlay->broadcast)
		weft__broadcast_close(&overlay->broadcast);
	if (overlay->membership)
		weft__membership_close(&overlay->membership);
}

static bool dispatch(struct weft__overlay *overlay, struct weft__overlay_frame *frame)
{
	if (frame->type >= OVERLAY_TYPES_ROUTING)
		return weft__router_receive(overlay->router, frame);
	if (frame->type >= OVERLAY_TYPES_BROADCAST)
		return weft__broadcast_receive(overlay->broadcast, frame);
	return weft__membership_receive(overlay->membership, frame);
}

void weft__overlay_receive(struct weft__overlay *overlay, const char *from, const void *data, size_t len_bytes)
{
	struct weft__overlay_context *context = &overlay->context;
	struct weft__overlay_frame frame = {.from = weft_overlay_id(from),
					    .from_name = from,
					    .body = {.next = data, .left_bytes = len_bytes}};
	uint64_t version = weft__decode_uint(&frame.body, 1), cluster;
	bool is_valid;

	frame.type = (unsigned int)weft__decode_uint(&frame.body, 1);
	cluster = weft__decode_uint(&frame.body, 8);
	frame.boot_id = overlay->sender_boot_id = weft__decode_uint(&frame.body, 8);
	is_valid = !frame.body.failed && version == OVERLAY_VERSION && len_bytes <= OVERLAY_FRAME_MAX;
	context->stats.received_messages++;
	context->stats.received_bytes += len_bytes;
	if (is_valid && (cluster != context->cluster || frame.from == context->id))
		context->stats.foreign++;
	else if (is_valid && dispatch(overlay, &frame))
		weft__membership_heard(overlay->membership, &frame);
	else
		context->stats.malformed++;
}

void weft__overlay_tick(struct weft__overlay *overlay)
{
	overlay->context.deadline_ns = WEFT_NEVER;
	weft__membership_tick(overlay->membership);
	weft__broadcast_tick(overlay->broadcast);
	weft__router_tick(overlay->router);
}

void weft__overlay_link_down(struct weft__overlay *overlay, uint64_t id)
{
	weft__membership_link_down(overlay->membership, id);
	weft__broadcast_link_down(overlay->broadcast, id);
	weft__router_link_down(overlay->router, id);
}

void weft__overlay_writable(struct weft__overlay *overlay, uint64_t id)
{
	weft__membership_writable(overlay->membership, id);
	/* Either can fill the link, so neither always goes first. */
	if (weft_random_next(&overlay->context.random) & 1) {
		weft__broadcast_writable(overlay->broadcast, id);
		weft__router_writable(overlay->router, id);
	} else {
		weft__router_writable(overlay->router, id);
		weft__broadcast_writable(overlay->broadcast, id);
	}
}

bool weft__overlay_leave(struct weft__overlay *overlay)
{
	uint64_t now_ns = overlay->context.now_ns;

	if (!overlay->drain_deadline_ns)
		overlay->drain_deadline_ns = now_ns + DRAIN_NS;
	if (now_ns < overlay->drain_deadline_ns &&
	    !(weft__broadcast_is_drained(overlay->broadcast) && weft__router_is_drained(overlay->router)))
		return false;
	overlay->drain_deadline_ns = 1; /* the announcement is not taken back */
	if (!weft__membership_leave(overlay->membership))
		return false;
	weft__router_stop(overlay->router);
	return true;
}
