/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the overlay's protocols share: the member's identity, the time, the links and the application's callbacks. They have
 * no other access to the outside, so a simulator can run them.
 */
#ifndef WEFT_OVERLAY_CONTEXT_H
#define WEFT_OVERLAY_CONTEXT_H

#include "overlay/codec.h"

#include <sys/uio.h>
#include <weft/overlay.h>
#include <weft/random.h>

#define OVERLAY_MS UINT64_C(1000000)
#define OVERLAY_VERSION 1
#define OVERLAY_HEADER_BYTES 18 /* version, type, cluster, the sender's boot id */
#define OVERLAY_FRAME_MAX 65536 /* with that header */

/* Each protocol numbers its own message types from here. */
enum {
	OVERLAY_TYPES_MEMBERSHIP = 0x00,
	OVERLAY_TYPES_BROADCAST = 0x40,
	OVERLAY_TYPES_ROUTING = 0x80,
};

/* A link has one ordered stream for each class, so that probes never wait behind data. */
enum weft__overlay_class {
	OVERLAY_CONTROL,
	OVERLAY_DATA,
	OVERLAY_PRIORITY, /* has no queue: -WEFT_EUNREACHABLE until the peer has accepted it, which version 0.1 never does */
	OVERLAY_CLASS_COUNT,
};

struct weft__overlay_io {
	/*
	 * Copies one frame for a member in the table, or a seed. The link is opened on demand and closed when unused. Frames of
	 * one class arrive once and in order, or weft__overlay_link_down follows. -WEFT_EAGAIN: the link's queue for that class
	 * is full, and weft__overlay_writable follows. Calls nothing in the overlay but weft__overlay_locate and weft__membership_find.
	 */
	int (*send)(void *user, uint64_t to, enum weft__overlay_class class, const struct iovec *iov,
		    unsigned int iov_count);
	/* These may send, broadcast, ping and read the member table. */
	weft_overlay_member_fn *on_member;
	weft_overlay_message_fn *on_message;
	weft_overlay_route_fn *on_route;
	weft_overlay_message_fn *on_relay; /* sees what is passed on, and may only read the member table; or NULL */
	void (*on_undelivered)(uint64_t member, uint64_t count, void *user);
	void (*on_writable)(void *user); /* after -WEFT_EAGAIN from a send or broadcast of the application */
	void *user;
};

struct weft__overlay_context {
	uint64_t id, boot_id;
	uint64_t cluster; /* a hash of its name and id */
	uint64_t now_ns;
	uint64_t deadline_ns;   /* of the next tick */
	uint64_t first_sent_ns; /* no other member can know of this one before its first frame */
	struct weft_random random;
	uint64_t hash_key[2]; /* for tables whose keys peers choose */
	struct weft__overlay_io io;
	struct weft_overlay_stats stats;
};

/* A received frame whose header has been checked. */
struct weft__overlay_frame {
	uint64_t from, boot_id;
	const char *from_name;
	unsigned int type;
	struct weft__decoder body;
};

/* Sends the common header, then fields, then payload; either may be NULL. Errors as io.send. */
int weft__overlay_emit(struct weft__overlay_context *context, uint64_t to, enum weft__overlay_class class,
		       unsigned int type, const struct weft__encoder *fields, const void *payload, size_t len_bytes);

/* Asks for a tick at time_ns or earlier. Each tick clears all requests, so every protocol renews its own in it. */
static inline void weft__overlay_wake_at(struct weft__overlay_context *context, uint64_t time_ns)
{
	if (time_ns < context->deadline_ns)
		context->deadline_ns = time_ns;
}

#endif
