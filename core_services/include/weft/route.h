/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A route: a channel opened to a registered name (weft/registry.h). It keeps senders to the name's instances as these come and go,
 * on this machine and on others, and picks one for each message. In libweft-control.so.
 *
 * Messages go straight to the instance; picking takes no lock, allocation or system call. Only weft_route_request_retry
 * sends anything again: any other request whose instance dies ends as weft/request.h says. To an instance that drains or
 * unregisters nothing new is sent, and requests under way there are waited for.
 *
 * Instances on other machines are reached over the networks that the node listens on. A node without a listen option joins the
 * network that its member shares (weft_node_join_network). Their addresses are also given to weft_node_set_peer.
 */
#ifndef WEFT_ROUTE_H
#define WEFT_ROUTE_H

#include <weft/guard.h>
#include <weft/registry.h>
#include <weft/request.h>

WEFT_BEGIN_DECLS

struct weft_route;

/* Of a name with more instances each route uses so many, and each route others; with WEFT_PICK_NEAREST the nearest. */
#define WEFT_ROUTE_SENDERS_MAX 64

struct weft_route_opts {
	size_t size;
	enum weft_pick policy; /* default WEFT_PICK_LEAST_OUTSTANDING */
	struct weft_filter filter;
	unsigned int requests_max; /* under way; default 1024, up to 2^20 */
	/* What said -WEFT_EAGAIN or -WEFT_ENOENT, or was refused by the guard, may go now. May be NULL */
	void (*on_ready)(struct weft_route *route, void *user);
	void *user;
	/* Requests must pass it, and it may eject failing instances (docs/guide/registry.md). Kept until close; routes of one worker may
	 * share it. Default: none */
	struct weft_guard *guard;
};

/* Fills in the defaults. Thread: any. */
WEFT_API void weft_route_opts_init(struct weft_route_opts *opts, size_t size);

/*
 * Opens a route on the connection's worker; the name need not be registered yet, and opts may be NULL. Copies name and opts. Keeps
 * control, and channel, which is of its node: close the route before them. Gives. -WEFT_EINVAL, -WEFT_ENOMEM. Thread: owner.
 */
WEFT_API int weft_route_open(struct weft_control *control, struct weft_channel *channel, const char *name,
			     const struct weft_route_opts *opts, struct weft_route **out);
/* As weft_sender_close, also inside a callback. Requests that wait for a retry end before it returns. Sets *route to NULL.
 * Thread: owner. */
WEFT_API void weft_route_close(struct weft_route **route);
/* Turns the worker until there is an instance to send to. -WEFT_ETIMEDOUT, and the last error says what is missing. Not inside a
 * callback. Thread: owner. */
WEFT_API int weft_route_wait(struct weft_route *route, uint64_t deadline_ns);

/*
 * Picks an instance, for any call of weft/send.h. The sender is borrowed until the caller returns to the worker or turns it; token
 * may be NULL. -WEFT_ENOENT (no instance fits), -WEFT_EAGAIN (none is connected; the last error says why); -WEFT_ESTALE unless
 * the filter allows it. Thread: owner.
 */
WEFT_API int weft_route_pick(struct weft_route *route, struct weft_sender **out, uint64_t *token);
/* Picks, and does weft_request, with the errors of both and of weft_guard_acquire. Only these count as outstanding, or pass the
 * guard. Borrows data, keeps user. Thread: owner. */
WEFT_API int weft_route_request(struct weft_route *route, const void *data, size_t len_bytes, uint64_t deadline_ns,
				weft_reply_fn *on_reply, void *user, struct weft_op **op);
/*
 * The same for a request that may safely be carried out twice. After a failure it is sent again as the route's guard allows, to
 * another instance if there is one. on_reply comes once, with the result of the last attempt. Keeps data and user until then.
 * -WEFT_EINVAL if the route has no guard. Thread: owner.
 */
WEFT_API int weft_route_request_retry(struct weft_route *route, const void *data, size_t len_bytes,
				      uint64_t deadline_ns, weft_reply_fn *on_reply, void *user);

WEFT_END_DECLS

#endif
